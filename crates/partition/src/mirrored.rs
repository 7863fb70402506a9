//! The leader of a mirror appends batches that bring their offsets from another cluster, and nothing else.
//!
//! Whether a topic is a mirror is checked with the log's lock held, here and for producers. So after a promotion no
//! copied batch follows one of a producer.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::BatchHeader;
use ottla_storage::Log;
use ottla_storage::append::AppendInfo;
use ottla_storage::error::{AppendError, ReadError};
use ottla_storage::fs::{Source, read_up_to};
use ottla_storage::read::LogSlice;

use super::role::{Assignment, Role};
use super::{Isolation, NotAppended, Partition, Produced, Uncommitted};

impl Partition {
    pub fn is_mirror(&self) -> bool {
        self.rules().mirror.is_some()
    }

    fn leads_mirror(&self, leader_epoch: LeaderEpoch) -> bool {
        self.assignment()
            == Assignment {
                role: Role::Leader,
                leader_epoch,
            }
            && self.is_mirror()
    }

    /// Append whole batches of `leader_epoch` if the log ends at `end`. The caller has them committed as with acks=all.
    pub fn append_mirrored(
        &self,
        batches: &[u8],
        leader_epoch: LeaderEpoch,
        end: Offset,
        now: Timestamp,
    ) -> Result<Uncommitted, NotAppended> {
        let mut log = self.lock_log();
        if !self.leads_mirror(leader_epoch) {
            return Err(NotAppended::NotLeader);
        }
        if log.log_end_offset() != end {
            return Err(NotAppended::NotAtEnd);
        }
        self.replication.check_min_isr(self.min_isr())?;
        self.check_space(batches.len())?;
        let appended = log.append_as_follower(batches, leader_epoch, now);
        appended.inspect_err(|error| self.write_failed(error))?;
        self.replication.appended(end);
        let upto = log.log_end_offset();
        let must_flush = self.rules().flush_on_acks_all || log.flush_messages_reached();
        let is_raised = !must_flush && self.commit(&mut log, upto);
        drop(log);
        if is_raised || self.has_followers() {
            self.waiters.wake_all();
        }
        Ok(Uncommitted {
            upto,
            leader_epoch,
            must_flush,
            must_replicate: true,
        })
    }

    /// Move the log start towards that of the source, but not past the high watermark. True if the caller must
    /// checkpoint it.
    pub fn follow_log_start(&self, start: Offset, leader_epoch: LeaderEpoch) -> bool {
        let mut log = self.lock_log();
        let start = start.min(self.offsets().high_watermark);
        let may_move = self.leads_mirror(leader_epoch)
            && log.failure().is_none()
            && start > log.log_start_offset();
        let has_moved = may_move && log.advance_start(start).is_ok();
        drop(log);
        if has_moved {
            self.waiters.wake_all();
        }
        has_moved
    }

    /// The batch that ends at `end`, committed or not. Empty if it was removed. May wait for the disk or the remote tier.
    pub fn batch_before(&self, end: Offset) -> Result<Bytes, ReadError> {
        let last = end.plus(-1);
        if last < self.reader().log_start_offset() {
            return Ok(Bytes::new());
        }
        let slice = match self.is_remote(last) {
            true => self.read(last, Isolation::ReadUncommitted, 1, true, Source::Disk)?,
            false => self.local_batch_before(end)?,
        };
        let Some(range) = slice.ranges.first() else {
            return Ok(Bytes::new());
        };
        let mut bytes = vec![0; range.len as usize];
        match read_up_to(&*range.file, &mut bytes, range.position)? == bytes.len() {
            true => Ok(bytes.into()),
            false => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
        }
    }

    /// The timestamp of the last batch, if that is on the local disk.
    pub fn last_timestamp(&self) -> Option<Timestamp> {
        let end = self.reader().log_end_offset();
        let batches = self
            .local_batch_before(end)
            .ok()?
            .batches_via(Source::Disk, end)
            .ok()?;
        Some(batches.last()?.header.max_timestamp())
    }

    fn local_batch_before(&self, end: Offset) -> Result<LogSlice, ReadError> {
        self.reader().read(end.plus(-1), end, 1, true)
    }

    /// Have the records committed that a failed append has left in the log.
    pub fn commit_mirrored(self: &Arc<Self>, upto: Offset, leader_epoch: LeaderEpoch) {
        if self.offsets().high_watermark < upto && self.leads_mirror(leader_epoch) {
            self.commit_soon(Uncommitted {
                upto,
                leader_epoch,
                must_flush: true,
                must_replicate: false,
            });
        }
    }
}

/// The answer of a mirror to a batch from this cluster, which would take an offset of the source.
///
/// A producer that was moved early can have added the partition to a transaction, without any record. The marker of that
/// transaction is acknowledged but not written, so that the coordinator can finish.
pub(super) fn turn_away(header: &BatchHeader, log: &Log) -> Result<Produced, NotAppended> {
    let id = header.producer_id();
    if !header.is_control() {
        // Producers retry after this error, so one that was moved early waits for the promotion instead of failing.
        return Err(NotAppended::NotEnoughReplicas);
    }
    if log
        .producers()
        .get(id)
        .is_some_and(|it| it.txn_first_offset.is_some())
    {
        return Err(AppendError::InvalidTxnState(id).into());
    }
    let last = log.log_end_offset().plus(-1);
    let info = AppendInfo {
        base_offset: last,
        last_offset: last,
        log_append_time: Timestamp::NONE,
        log_start_offset: log.log_start_offset(),
        duplicate: true,
    };
    Ok(Produced {
        info,
        commit_upto: None,
    })
}
