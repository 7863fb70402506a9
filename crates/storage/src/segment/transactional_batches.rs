//! Knows whether a segment can have batches of transactions. One without any needs no check of the transaction indexes, which
//! would slow down its cold reads (`log/read/abort_check.rs`).
//!
//! Only the batches tell, so the segment's stamp keeps the answer for the next process (`index_stamp.rs`).

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_protocol::record::BatchHeader;

use super::Segment;
use super::batch_scan::BatchScan;
use super::index_check::BRIEF_BYTES;
use crate::error::ReadError;
use crate::fs::Source;

/// Whether there may be such batches.
#[derive(Default)]
pub(super) struct TransactionalBatches {
    /// Among those that this process has written.
    appended: AtomicBool,
    /// Among the others.
    inherited: OnceLock<bool>,
}

impl Clone for TransactionalBatches {
    fn clone(&self) -> Self {
        Self {
            appended: self.appended.load(Ordering::Acquire).into(),
            inherited: self.inherited.clone(),
        }
    }
}

impl Segment {
    /// This process has written the batch to the segment.
    pub(crate) fn note_written(&self, header: &BatchHeader, position: u32) {
        if header.is_transactional() {
            self.transactional.appended.store(true, Ordering::Release);
        }
        if header.is_control() {
            self.markers.add(position, header.base_offset());
        }
    }

    /// False only if no batch is part of a transaction. The first call reads the batches that the stamp does not cover,
    /// if they are few.
    pub(crate) fn may_have_transactions(&self, source: Source) -> Result<bool, ReadError> {
        let known = &self.transactional;
        if known.appended.load(Ordering::Acquire) {
            return Ok(true);
        }
        let end = u64::from(self.appended_from.min(self.size()));
        if let Some(found) = known
            .inherited
            .get()
            .copied()
            .or((end == 0).then_some(false))
        {
            return Ok(found);
        }
        source.needs_disk()?;
        // The check of the indexes reports what keeps the batches from being read.
        let found = !self.has_no_transactions_below(end).unwrap_or(false);
        Ok(*known.inherited.get_or_init(|| found))
    }

    fn has_no_transactions_below(&self, end: u64) -> Result<bool, ReadError> {
        let from = if end > BRIEF_BYTES {
            self.stamped_without_transactions()?
        } else {
            0
        };
        if end.saturating_sub(from) > BRIEF_BYTES {
            return Ok(false);
        }
        let file = self.log.get_once()?;
        let mut scan = BatchScan::before_sending(&*file, from, end);
        while let Some(batch) = scan.next()? {
            if batch.header.is_transactional() {
                return Ok(false);
            }
        }
        Ok(scan.position() >= end)
    }
}
