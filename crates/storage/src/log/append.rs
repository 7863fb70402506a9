//! The append path: validates the producer's epoch and sequence, sets offset and leader epoch in the batch header,
//! rolls the segment if it is full, writes header and body with one call, and makes the batch visible to readers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp};
use ottla_protocol::record::{BatchHeader, EndTxnMarker, ValidBatch};

use crate::error::AppendError;
use crate::fs::{File, write_all_at};
use crate::log::Log;
pub use crate::log::append_origin::AppendOrigin;
use crate::log::position_cache::Boundary;
use crate::log::producer_append::{Verdict, validate};
use crate::log::producer_state::BatchMetadata;
use crate::segment::batch_scan::parse_marker;
use crate::segment::time_index::TimestampOffset;

/// The space that is preallocated after the write position is at most this many bytes, and at most this part of what the
/// segment holds.
const MAX_RESERVE: u64 = 8 << 20;
const RESERVE_DIVISOR: u64 = 8;
/// A segment must have grown by this many bytes before space is preallocated, so that idle partitions use none.
pub(super) const RESERVE_AFTER: u64 = 1 << 20;

/// Result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// Log append time, or [`Timestamp::NONE`] if the records keep the producer's timestamps.
    pub log_append_time: Timestamp,
    /// Log start offset.
    pub log_start_offset: Offset,
    /// The batch was already in the log. The offsets are those of the original batch.
    pub duplicate: bool,
}

impl Log {
    /// Append a batch at the end of the log.
    ///
    /// The leader epoch `epoch` is written into the batch, except for [`AppendOrigin::Replication`]. `now` is used for
    /// rolls if the batches have no timestamps. If this returns an error, the batch is not in the log.
    pub fn append(
        &mut self,
        mut batch: ValidBatch,
        epoch: LeaderEpoch,
        origin: AppendOrigin,
        now: Timestamp,
    ) -> Result<AppendInfo, AppendError> {
        self.append_batch(&mut batch, epoch, origin, now)
    }

    /// As [`Self::append`], for a batch that the caller makes durable next. It stays in memory until then, so that the
    /// journal need not read it back.
    pub fn append_to_flush(
        &mut self,
        mut batch: ValidBatch,
        epoch: LeaderEpoch,
        origin: AppendOrigin,
        now: Timestamp,
    ) -> Result<AppendInfo, AppendError> {
        let info = self.append_batch(&mut batch, epoch, origin, now)?;
        if !info.duplicate
            && let Some(mark) = &mut self.mark
        {
            mark.keep(&self.active, batch);
        }
        Ok(info)
    }

    fn append_batch(
        &mut self,
        batch: &mut ValidBatch,
        epoch: LeaderEpoch,
        origin: AppendOrigin,
        now: Timestamp,
    ) -> Result<AppendInfo, AppendError> {
        self.check_online()?;
        let marker = parse_marker_of(batch);
        let mut verdict = validate(&self.producers, batch.header(), marker.as_ref(), origin);
        if matches!(verdict, Err(AppendError::OutOfOrderSequence { .. }))
            && self.producers.may_lack_original_of(batch.header())
        {
            self.recall_older_batches()?;
            verdict = validate(&self.producers, batch.header(), marker.as_ref(), origin);
        }
        if let Verdict::Duplicate(known) = verdict? {
            return Ok(self.duplicate(batch, &known));
        }
        self.assign_offsets(batch, epoch, origin)?;
        let (header, size) = (*batch.header(), batch.size());
        if size > self.config.segment_bytes as usize {
            let limit = self.config.segment_bytes;
            return Err(AppendError::BatchTooLarge { size, limit });
        }
        if self
            .should_roll(&header, size as u32, 0, now)
            .map_err(|e| self.io_error(e))?
        {
            self.roll_for(header.base_offset(), now)?;
        }
        let position = self.write(&[header.as_bytes(), batch.body()])?;
        self.after_write(&header, marker, position, size as u32)
            .map_err(|error| self.fail(error))?;
        Ok(AppendInfo {
            base_offset: header.base_offset(),
            last_offset: header.last_offset(),
            log_append_time: append_time(&header),
            log_start_offset: self.reader.log_start_offset(),
            duplicate: false,
        })
    }

    fn duplicate(&self, batch: &ValidBatch, known: &BatchMetadata) -> AppendInfo {
        let by_broker = batch.header().is_log_append_time();
        AppendInfo {
            base_offset: known.first_offset(),
            last_offset: known.last_offset,
            log_append_time: if by_broker {
                known.timestamp
            } else {
                Timestamp::NONE
            },
            log_start_offset: self.reader.log_start_offset(),
            duplicate: true,
        }
    }

    /// Assign offsets and leader epoch to the batch, or validate the existing ones if it is replicated.
    fn assign_offsets(
        &self,
        batch: &mut ValidBatch,
        epoch: LeaderEpoch,
        origin: AppendOrigin,
    ) -> Result<(), AppendError> {
        let end = self.end;
        if origin == AppendOrigin::Replication {
            let found = batch.header().base_offset();
            if found < end {
                return Err(AppendError::OffsetsOutOfOrder { found, end });
            }
        } else {
            batch.header_mut().set_base_offset(end);
            batch.header_mut().set_leader_epoch(epoch);
        }
        Ok(())
    }

    /// Write batches at the end of the active segment, and return the position of the first one. If the write fails, the
    /// file is truncated to its previous length.
    pub(super) fn write(&mut self, bytes: &[&[u8]]) -> Result<u32, AppendError> {
        let position = self.active.size();
        let file = self.active.log.get().map_err(|e| self.io_error(e))?;
        let size: usize = bytes.iter().map(|piece| piece.len()).sum();
        self.reserve(&*file, u64::from(position), size as u64);
        match write_all_at(&*file, bytes, position.into()) {
            Ok(()) => Ok(position),
            Err(error) => Err(self.undo_write(&*file, position, error)),
        }
    }

    fn undo_write(&mut self, file: &dyn File, position: u32, error: io::Error) -> AppendError {
        let undone = file.set_len(position.into());
        self.disk.undone_in = Some(self.active.base());
        self.reserved = position.into();
        if undone.is_ok() && crate::fs::is_no_space(&error) {
            return AppendError::NoSpace(Arc::new(error));
        }
        self.fail(error)
    }

    /// Preallocate disk space once the segment has grown by [`RESERVE_AFTER`], which makes writes cheaper. If the file
    /// system does not support it or has no space, the segment is written without.
    fn reserve(&mut self, file: &dyn File, position: u64, size: u64) {
        let grown = position.saturating_sub(self.active.appended_from.into());
        if position + size <= self.reserved || grown < RESERVE_AFTER {
            return;
        }
        let limit = u64::from(self.config.segment_bytes);
        let from = self.reserved.max(position);
        let ahead = (position / RESERVE_DIVISOR).min(MAX_RESERVE);
        let upto = (position + size + ahead).min(limit.max(position + size));
        self.reserved = match file.reserve(from, upto.saturating_sub(from)) {
            Ok(()) => upto,
            Err(_) => u64::MAX,
        };
    }

    /// Update indexes, leader epochs and producer state for a batch that was written, and make it visible to readers.
    pub(super) fn after_write(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
        position: u32,
        size: u32,
    ) -> io::Result<()> {
        debug_assert_eq!(
            position,
            self.active.size(),
            "invariant: a batch follows the last one"
        );
        let last_offset = header.last_offset();
        self.active.observe_timestamp(TimestampOffset {
            timestamp: header.max_timestamp(),
            offset: last_offset,
        })?;
        if self.roll.bytes_since_index_entry > self.config.index_interval_bytes {
            self.active.offset_index.append(last_offset, position)?;
            let max = self.active.max_timestamp()?;
            self.active.time_index.maybe_append(max)?;
            self.roll.bytes_since_index_entry = 0;
        }
        self.roll.bytes_since_index_entry = self.roll.bytes_since_index_entry.saturating_add(size);
        if position == 0 {
            self.roll.first_timestamp = Some(header.max_timestamp());
        }
        self.assign_epoch(header.leader_epoch(), header.base_offset());
        self.update_producers(header, marker)?;
        self.active.note_written(header, position);
        if header.is_control() {
            self.reader.note_transactions();
        }
        self.end = header.next_offset();
        self.disk.changed = true;
        let reader = &self.reader;
        reader.appended.fetch_add(size.into(), Ordering::Relaxed);
        let boundary = |offset, position| Boundary {
            offset,
            segment: self.active.base(),
            segment_id: self.active.id(),
            position,
        };
        let generation = reader.newest.generation();
        reader
            .newest
            .remember(boundary(header.base_offset(), position), generation);
        self.active.publish(position + size, self.end);
        if self.needs_writeback() {
            self.writeback.raise();
        }
        self.assert_invariants();
        Ok(())
    }

    /// Update the producer state for a batch, and add the transaction to the index if it was aborted.
    fn update_producers(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> io::Result<()> {
        let completed = self.producers.apply(header, marker);
        if header.producer_id() == ProducerId::NONE {
            return Ok(());
        }
        if let Some(txn) = completed.and_then(|txn| txn.index_entry()) {
            // The first entry creates the index file.
            self.disk.dir_changes += u64::from(self.active.txn_index.is_empty()?);
            self.active.txn_index.append(&txn)?;
        }
        self.publish_first_unstable();
        Ok(())
    }
}

fn parse_marker_of(batch: &ValidBatch) -> Option<EndTxnMarker> {
    let header = batch.header();
    let transactional = header.is_control() && header.producer_id() != ProducerId::NONE;
    transactional
        .then(|| parse_marker(header, batch.body()))
        .flatten()
}

fn append_time(header: &BatchHeader) -> Timestamp {
    if header.is_log_append_time() {
        header.max_timestamp()
    } else {
        Timestamp::NONE
    }
}
