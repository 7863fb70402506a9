//! Reads partitions for the brokers that copy them. A follower gets all records, committed or not, and its fetch tells the
//! leader what it has already.

use std::sync::Arc;

use ottla_partition::Partition;
use ottla_partition::delayed_fetch::FetchedRecords;
use ottla_partition::follower_fetch::FollowerQuery;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::replica_fields::FollowerProgress;

use super::fetcher::Follower;
use super::partition_status::PartitionStatus;
use super::read::PartitionRead;

impl Follower {
    /// What it asks for.
    pub(super) fn query(
        self,
        wanted: &FetchPartition,
        max_bytes: u32,
        whole_first_batch: bool,
    ) -> FollowerQuery {
        FollowerQuery {
            follower: self.broker,
            broker_epoch: self.epoch,
            leader_epoch: LeaderEpoch(wanted.current_leader_epoch.max(-1)),
            offset: Offset(wanted.fetch_offset),
            last_epoch: LeaderEpoch(wanted.last_fetched_epoch),
            log_start: Offset(wanted.log_start_offset),
            max_bytes,
            whole_first_batch,
        }
    }
}

impl PartitionRead {
    /// Read a partition for a follower.
    ///
    /// # Errors
    /// Those of [`Partition::fetch_for_follower`] and [`Partition::follower_fetched`].
    pub(super) async fn for_follower(
        partition: &Arc<Partition>,
        index: i32,
        query: FollowerQuery,
        progress: FollowerProgress,
    ) -> Result<Self, ResponseError> {
        let from = progress.read_from.unwrap_or(query.offset);
        let read = partition.fetch_for_follower(query, from).await?;
        let mut status = PartitionStatus::new(index, read.offsets);
        if read.diverging.is_some() {
            status.diverging_epoch = read.diverging;
            return Ok(Self::new(status, FetchedRecords::default()));
        }
        partition.follower_fetched(query.follower, &read.fetch, progress)?;
        // What it has may have committed more.
        let high_watermark = partition.offsets().high_watermark;
        let is_held_back = read.records.is_some() && partition.holds_back(query.follower);
        let sent = read.records.filter(|_| !is_held_back);
        let records = sent.map(|slice| FetchedRecords {
            ranges: slice.ranges,
            len: slice.len,
            aborted: None,
        });
        status.high_watermark = high_watermark.0;
        let mut read_for_it = Self::new(status, records.unwrap_or_default());
        read_for_it.is_held_back = is_held_back;
        read_for_it.is_throttled = partition.throttles(query.follower);
        let end = read.fetch.leader_end;
        // A follower outside of the ISR joins with one of its fetches.
        read_for_it.is_idle =
            query.offset >= end && high_watermark >= end && partition.is_in_sync(query.follower);
        Ok(read_for_it)
    }
}
