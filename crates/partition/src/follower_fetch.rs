//! Reads the log for a follower (`Partition.fetchRecords`): up to its end, whether the records are committed or not. If the
//! follower's log differs from this one, the answer says from where on.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset};
use ottla_storage::error::ReadError;
use ottla_storage::fs::Source;
use ottla_storage::read::LogSlice;

use crate::replica::ReplicaFetch;
use crate::{Partition, PartitionOffsets};

/// What a follower asks for.
#[derive(Clone, Copy, Debug)]
pub struct FollowerQuery {
    /// The follower.
    pub follower: BrokerId,
    /// Epoch of its registration, or -1.
    pub broker_epoch: i64,
    /// The leader epoch that it knows, or -1.
    pub leader_epoch: LeaderEpoch,
    /// Its log end offset.
    pub offset: Offset,
    /// Epoch of its last record, or -1.
    pub last_epoch: LeaderEpoch,
    /// Its log start offset.
    pub log_start: Offset,
    /// Maximum number of bytes.
    pub max_bytes: u32,
    /// Return the first batch even if it is larger than `max_bytes`.
    pub whole_first_batch: bool,
}

/// The answer for a follower.
pub struct FollowerRead {
    /// The offsets before the read.
    pub offsets: PartitionOffsets,
    /// The batches. Empty if the logs differ.
    pub records: Option<LogSlice>,
    /// Set if the logs differ: the largest epoch of this log that is not above the follower's last one, and where it ends.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// To be passed to [`Partition::follower_fetched`] once, unless the logs differ.
    pub fetch: ReplicaFetch,
}

impl Partition {
    /// Read for a follower that has received the records below `from`, and may still be appending them. The outer error is
    /// one of reading from `source`; see [`ReadError::needs_disk`].
    ///
    /// # Errors
    /// The errors of [`Self::check_leader`]; UNKNOWN_LEADER_EPOCH or NOT_LEADER_OR_FOLLOWER if the broker has no replica, as
    /// far as this leader knows; OFFSET_OUT_OF_RANGE if the follower has to ask for the offsets of this log;
    /// OFFSET_MOVED_TO_TIERED_STORAGE if it has to start from the remote tier.
    pub fn read_for_follower(
        &self,
        query: &FollowerQuery,
        from: Offset,
        source: Source,
    ) -> Result<Result<FollowerRead, ResponseError>, ReadError> {
        if let Err(error) = self.check_leader(query.leader_epoch) {
            return Ok(Err(error));
        }
        let leader_epoch = self.leader_epoch();
        if !self.replication.is_follower(query.follower) {
            // A follower that knows the current epoch may have been added by newer metadata.
            return Ok(Err(match query.leader_epoch {
                LeaderEpoch::NONE => ResponseError::NotLeaderOrFollower,
                _ => ResponseError::UnknownLeaderEpoch,
            }));
        }
        // The end before the read, so that later appends do not keep the follower out of the ISR.
        let (offsets, end) = (self.offsets(), self.reader().log_end_offset());
        let mut read = FollowerRead {
            offsets,
            records: None,
            diverging: None,
            fetch: ReplicaFetch {
                offset: query.offset,
                log_start: query.log_start,
                broker_epoch: query.broker_epoch,
                leader_epoch,
                leader_end: end,
                at: self.context().now(),
            },
        };
        if query.last_epoch >= LeaderEpoch(0) {
            let known = self.end_offset_for_epoch(query.last_epoch);
            let Some((epoch, epoch_end)) = known.filter(|_| query.offset >= offsets.log_start)
            else {
                return Ok(Err(ResponseError::OffsetOutOfRange));
            };
            if epoch < query.last_epoch || epoch_end < query.offset {
                read.diverging = Some((epoch, epoch_end));
                return Ok(Ok(read));
            }
        }
        // A follower that is Apache Kafka refuses an answer that does not fit in one segment.
        let max_bytes = query.max_bytes.min(self.rules().log.segment_bytes);
        let whole_first = query.whole_first_batch;
        let slice = (self.reader()).read_via(source, from, end, max_bytes, whole_first);
        match slice {
            Ok(slice) => read.records = Some(slice),
            Err(ReadError::OffsetOutOfRange { .. }) if self.is_remote(from) => {
                return Ok(Err(ResponseError::OffsetMovedToTieredStorage));
            }
            Err(ReadError::OffsetOutOfRange { .. }) => {
                return Ok(Err(ResponseError::OffsetOutOfRange));
            }
            Err(error) => return Err(error),
        }
        Ok(Ok(read))
    }

    /// As [`Self::read_for_follower`], on a thread that may wait for the disk, if necessary.
    ///
    /// # Errors
    /// As [`Self::read_for_follower`].
    pub async fn fetch_for_follower(
        self: &Arc<Self>,
        query: FollowerQuery,
        from: Offset,
    ) -> Result<FollowerRead, ResponseError> {
        let read = self.without_blocking(move |partition, source| {
            partition.read_for_follower(&query, from, source)
        });
        read.await
            .unwrap_or_else(|error| Err(self.report_read_failure(from, &error)))
    }
}
