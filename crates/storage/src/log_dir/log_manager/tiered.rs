//! Tiered logs: opens them without raising their start, and deletes local segments that are in the remote tier.
//!
//! No checkpoint says where the local segments begin. So they go one at a time, the oldest first, and each only when the
//! deletion of the one before is on disk: a power failure leaves no gap.

use std::io;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};

use super::{LogManager, PartitionLog};
use crate::error::{AppendError, ReadError};
use crate::lock::lock;
use crate::log::closed_segment::ClosedSegment;
use crate::log::local_start::RemoteEnd;

impl PartitionLog {
    /// Flush and open the segment with base offset `base`. `None` if there is none, or it is the active one.
    pub fn closed_segment(
        &self,
        base: Offset,
        now: Timestamp,
    ) -> Result<Option<ClosedSegment>, ReadError> {
        // The copy in the tier expires by its largest timestamp, and its indexes are never rebuilt.
        self.reader.segment_set().from(base)[0].check_indexes()?;
        self.lock().rebuild_wrong_indexes()?;
        let mut segments = self.lock().closed_segments();
        let Some(segment) = segments.open(base, now)? else {
            return Ok(None);
        };
        let is_flushed = self.lock().recovery_point() >= segment.meta.end_offset;
        if !is_flushed {
            self.flush().map_err(io::Error::other)?;
        }
        Ok(Some(segment))
    }
}

impl LogManager {
    /// Say whether the logs of a topic are tiered, before they are opened. For those that are open, see
    /// [`Log::set_tiered`](crate::Log::set_tiered).
    pub fn set_tiered(&self, topic: &str, is_tiered: bool) {
        let mut tiered = lock(&self.tiered);
        match is_tiered {
            true => tiered.insert(topic.to_owned()),
            false => tiered.remove(topic),
        };
    }

    pub(super) fn is_tiered(&self, partition: &TopicPartition) -> bool {
        lock(&self.tiered).contains(&partition.topic)
    }

    /// Delete all records of a follower, and continue after a remote segment of a log that starts at `log_start`.
    pub fn continue_after_remote(
        &self,
        log: &Arc<PartitionLog>,
        log_start: Offset,
        remote: &RemoteEnd,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        self.truncate_fully(log, log_start, now)?;
        self.truncate(log, |log| {
            let continued = log.continue_after(remote, now);
            continued.map(|()| true).map_err(|error| log.fail(error))
        })
    }

    /// Delete the local segments of a tiered log that end at or below `below`. The log start offset stays. Returns their
    /// number.
    pub fn drop_local_segments(
        &self,
        log: &Arc<PartitionLog>,
        below: Offset,
        now: Timestamp,
    ) -> Result<usize, ReadError> {
        let _names = log.hold_names();
        let (fs, dir) = (&self.fs, log.lock().dir());
        // Recovery must not need these segments, and the files below the log start offset must be gone.
        let checkpoints = &self.dirs[log.dir_index()].checkpoints;
        let recovery_point = (lock(checkpoints).recovery_points)
            .get(log.topic_partition())
            .copied();
        let has_hidden = log.lock().has_segments_below_start();
        if has_hidden || recovery_point.is_none_or(|point| point < below) {
            // It has nothing to do while a checkpoint of many logs waits for their shared sync.
            if !log.checkpoint().map_err(io::Error::other)? {
                log.flush().map_err(io::Error::other)?;
            }
            self.checkpoint_log(log)?;
        }
        let mut dropped = 0;
        while self.is_current(log) {
            let next = log.reader.segment_set().all().get(1).map(|s| s.base());
            let Some(next) = next.filter(|next| *next <= below) else {
                break;
            };
            let mut segments = log.lock().closed_segments();
            segments.sync_snapshot(next, now)?;
            log.lock().add_snapshot(next);
            fs.sync_dir(&dir)?;
            let Some(segment) = log.lock().drop_first_segment(next)? else {
                break;
            };
            fs.sync_dir(&dir)?;
            log.lock().discard_indexes(&segment)?;
            dropped += 1;
        }
        Ok(dropped)
    }
}
