//! Checks the offset index and the time index of a segment that an earlier process has written.
//!
//! A wrong entry of the offset index is noticed by each read that uses it. A time index that lacks entries is not: it
//! hides records from a search by time, and lets retention delete them early. A power cut can leave such a file, and older
//! releases went on with it. Checking all segments would make a start slow, so each is checked when its timestamps first
//! decide something.
//!
//! The check reads both indexes. It reads batch headers only where the time index has fewer entries than the offset index,
//! because only there an entry can be missing.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_protocol::ids::Offset;

use super::Segment;
use super::batch_scan::BatchScan;
use super::offset_index::OffsetPosition;
use super::time_index::TimestampOffset;
use crate::error::ReadError;
use crate::fs::Source;

/// Batches between two entries of the time index are read if they are at least the segment's size divided by this. A busy
/// partition has several batches in each millisecond, so reading all shorter stretches would mean reading all of it.
const SHORTEST_STRETCH: u64 = 1024;

/// The cause of a read's failure, with the base offset of the segment.
#[derive(Debug, thiserror::Error)]
#[error("the transaction index of the segment {0} does not agree with its batches")]
pub(crate) struct WrongTxnIndex(pub(crate) Offset);

/// What is known about the indexes of a segment. Those that this process writes are right.
#[derive(Default)]
pub(super) struct IndexTrust {
    is_unchecked: AtomicBool,
    is_wrong: AtomicBool,
    /// The same for the transaction index, which `log/read/abort_check.rs` checks.
    is_txn_index_inherited: AtomicBool,
    is_txn_index_wrong: AtomicBool,
    was_probed: AtomicBool,
}

impl Clone for IndexTrust {
    fn clone(&self) -> Self {
        let copy = |flag: &AtomicBool| flag.load(Ordering::Acquire).into();
        Self {
            is_unchecked: copy(&self.is_unchecked),
            is_wrong: copy(&self.is_wrong),
            is_txn_index_inherited: copy(&self.is_txn_index_inherited),
            is_txn_index_wrong: copy(&self.is_txn_index_wrong),
            was_probed: copy(&self.was_probed),
        }
    }
}

impl Segment {
    /// The indexes were found on disk, and need [`Self::check_indexes`].
    pub(crate) fn doubt_indexes(&self) {
        (self.index_trust.is_unchecked).store(self.size() > 0, Ordering::Release);
        (self.index_trust.is_txn_index_inherited).store(self.size() > 0, Ordering::Release);
    }

    pub(crate) fn has_inherited_txn_index(&self) -> bool {
        (self.index_trust.is_txn_index_inherited).load(Ordering::Acquire)
    }

    /// The transaction index does not agree with the batches. Unless this process has written it, mark it and return an
    /// error.
    pub(crate) fn reject_txn_index(&self) -> Result<(), ReadError> {
        if !self.has_inherited_txn_index() {
            return Ok(());
        }
        (self.index_trust.is_txn_index_wrong).store(true, Ordering::Release);
        // Clients retry after an error of the storage, and give up at a corrupt message.
        Err(io::Error::new(io::ErrorKind::InvalidData, WrongTxnIndex(self.base)).into())
    }

    /// Whether the transaction index was rejected, or its file was removed or cut while the log was open.
    pub(crate) fn has_wrong_txn_index(&self) -> bool {
        self.index_trust.is_txn_index_wrong.load(Ordering::Acquire) || self.txn_index.is_cut()
    }

    /// Whether a reader has looked for transactions in some of its batches.
    pub(crate) fn was_probed_for_transactions(&self) -> bool {
        self.index_trust.was_probed.load(Ordering::Relaxed)
    }

    pub(crate) fn set_probed_for_transactions(&self) {
        self.index_trust.was_probed.store(true, Ordering::Relaxed);
    }

    /// The indexes were just built from all batches.
    pub(crate) fn trust_indexes(&self) {
        (self.index_trust.is_unchecked).store(false, Ordering::Release);
        self.index_trust.is_wrong.store(false, Ordering::Release);
    }

    /// Whether [`Self::check_indexes`] has work.
    pub(crate) fn has_unchecked_indexes(&self) -> bool {
        self.index_trust.is_unchecked.load(Ordering::Acquire)
    }

    /// Whether the indexes are known to be wrong. The time index must then not be used to skip batches.
    pub(crate) fn has_wrong_indexes(&self) -> bool {
        self.index_trust.is_wrong.load(Ordering::Acquire)
    }

    /// Check the indexes unless that was done before. Afterwards the largest timestamp is that of the batches, and
    /// [`Self::has_wrong_indexes`] has the result. No file is changed, so this needs no lock.
    pub(crate) fn check_indexes(&self) -> Result<(), ReadError> {
        if !self.has_unchecked_indexes() {
            return Ok(());
        }
        if !self.indexes_agree()? {
            self.observe_timestamp(self.max_between(0..self.size().into())?)?;
            self.index_trust.is_wrong.store(true, Ordering::Release);
            tracing::warn!(segment = %self.log.path().display(), "the indexes of the segment do not agree with its batches, and will be rebuilt");
        }
        (self.index_trust.is_unchecked).store(false, Ordering::Release);
        Ok(())
    }

    /// Whether the entry of the time index names a batch that has its timestamp.
    pub(crate) fn has_batch_for(&self, entry: TimestampOffset) -> Result<bool, ReadError> {
        match self.find(entry.offset, self.size(), Source::Disk) {
            Ok(batch) => Ok(batch.is_some_and(|it| it.header.max_timestamp() == entry.timestamp)),
            Err(ReadError::Io(error)) => Err(error.into()),
            Err(_) => Ok(false),
        }
    }

    fn indexes_agree(&self) -> Result<bool, ReadError> {
        // Batches may be appended meanwhile. Each is published after its timestamp and its entries.
        let size = u64::from(self.size());
        let max = self.max_timestamp()?;
        let positions = self.offset_index.ascending_entries()?;
        let (Some(positions), Some(times)) = (positions, self.time_index.ascending_entries()?)
        else {
            return Ok(false);
        };
        let before = |offset: Offset| positions.partition_point(|entry| entry.offset < offset);
        // The position of the batch of the last one among so many entries.
        let position = |entries: usize| {
            let last = entries.checked_sub(1).map(|slot| positions[slot]);
            last.map_or(0, |entry: OffsetPosition| size.min(entry.position.into()))
        };
        let mut from = 0;
        for entry in &times {
            let to = before(entry.offset);
            let stretch = position(from)..position(to);
            let may_lack_entries = to > from + 1 || from == 0 && to == 1;
            if may_lack_entries
                && stretch.end - stretch.start >= size / SHORTEST_STRETCH
                && self.max_between(stretch.start..stretch.end + 1)?.timestamp > entry.timestamp
            {
                return Ok(false);
            }
            from = to;
        }
        Ok(self.max_between(position(from)..size)?.timestamp <= max.timestamp)
    }

    /// The largest timestamp of the batches that begin at these positions, up to the first that cannot be read.
    fn max_between(&self, positions: Range<u64>) -> Result<TimestampOffset, ReadError> {
        let file = self.log.get()?;
        let mut scan = BatchScan::headers(&*file, positions.start, self.size().into());
        let mut max = TimestampOffset::none(self.base);
        while scan.position() < positions.end
            && let Some(batch) = scan.next()?
        {
            max = max.or_later(TimestampOffset::of(&batch.header));
        }
        Ok(max)
    }
}
