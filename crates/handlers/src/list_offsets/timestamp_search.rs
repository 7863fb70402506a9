//! Searches logs by timestamp. That may read the disk and decompress batches, so it runs on the blocking pool. A switch of
//! threads costs more than a search in the page cache, so the searches of a request share one.

use std::sync::Arc;

use ottla_partition::{Partition, error_code};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_runtime::computation::spawn;
use ottla_storage::read::TimestampMatch;
use ottla_telemetry::log::Repeats;

use super::{Found, MAX_TIMESTAMP};

/// Maximum number of searches in one blocking task, which a shutdown cannot interrupt.
const SEARCHES_PER_TASK: usize = 128;

/// Rate-limits the log line, because clients retry.
static FAILURES: Repeats = Repeats::new(1000);

/// The search in one partition.
pub(super) struct TimestampSearch {
    pub(super) partition: Arc<Partition>,
    pub(super) end: Offset,
    /// A time, or [`MAX_TIMESTAMP`].
    pub(super) timestamp: i64,
    /// This leader may not count all committed records as such yet.
    pub(super) is_behind: bool,
    /// The epoch since which this broker must lead, unless a follower may answer.
    pub(super) leader_epoch: Option<LeaderEpoch>,
}

impl TimestampSearch {
    /// The result for a tiered topic. `None` if only the local log has to be searched.
    pub(super) async fn in_tiers(&self) -> Option<Result<Found, ResponseError>> {
        if self.timestamp == MAX_TIMESTAMP {
            return None;
        }
        let at = Timestamp(self.timestamp);
        let found = self.partition.search_tiers(at, self.end).await?;
        Some(found.and_then(|found| self.answer(found)))
    }

    fn in_local_log(&self, now: Timestamp) -> Result<Found, ResponseError> {
        let partition = &self.partition;
        let reader = partition.reader();
        let found = match self.timestamp {
            MAX_TIMESTAMP if partition.delivery_delay_ms() > 0 => {
                reader.max_timestamp_offset_below(self.end)
            }
            MAX_TIMESTAMP => reader.max_timestamp_offset(self.end),
            at => reader.offset_for_timestamp(Timestamp(at), self.end),
        };
        let found = found.map_err(|error| {
            if let Some(suppressed) = FAILURES.pass(now) {
                ottla_runtime::warn!(partition = %partition.id, timestamp = self.timestamp, %error, suppressed, "offset lookup failed");
            }
            partition.report_damage(reader.log_start_offset(), &error);
            error_code::for_read_error(&error)
        })?;
        self.answer(found)
    }

    fn answer(&self, found: Option<TimestampMatch>) -> Result<Found, ResponseError> {
        if let Some(epoch) = self.leader_epoch {
            self.partition.check_leader_since(epoch)?;
        }
        match found {
            // The record may be one that this leader does not count as committed yet.
            None if self.is_behind => Err(ResponseError::OffsetNotAvailable),
            found => Ok(found.map(|it| (it.timestamp, it.offset, it.leader_epoch))),
        }
    }
}

/// Search the local logs. The results are in the same order.
pub(super) async fn run_all(
    searches: Vec<TimestampSearch>,
    now: Timestamp,
) -> Vec<Result<Found, ResponseError>> {
    let mut results = Vec::with_capacity(searches.len());
    let mut searches = searches.into_iter();
    while searches.len() > 0 {
        let some = Vec::from_iter(searches.by_ref().take(SEARCHES_PER_TASK));
        let count = some.len();
        let search = move || Vec::from_iter(some.iter().map(|it| it.in_local_log(now)));
        let found = spawn::blocking(search).await;
        results
            .extend(found.unwrap_or_else(|_| vec![Err(ResponseError::UnknownServerError); count]));
    }
    results
}
