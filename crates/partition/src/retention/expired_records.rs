//! Finds out whether a partition holds records that are older than `retention.ms`, and when their segment will be deleted.

use std::sync::Mutex;

use ottla_metadata::expired_records::ExpiredRecords;
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::error::ReadError;
use ottla_storage::lock::lock;
use ottla_storage::retention::{RetainedLog, Retention};

use crate::Partition;
use crate::retention_rules::RetentionMode;

/// The log start offset and the `retention.ms` with which a retention check has last found the first batch in the remote tier
/// to have expired. So a question about expired records never waits for the object store.
#[derive(Default)]
pub(crate) struct ExpiredInTier(Mutex<Option<(Offset, i64)>>);

impl Partition {
    /// `None` unless the log begins with expired records that stay until their whole segment has expired. This may read from
    /// the local disk.
    pub fn expired_records(&self, now: Timestamp) -> Result<Option<ExpiredRecords>, ReadError> {
        let (rules, reader) = (self.rules.load_full(), self.reader());
        let (start, ms) = (reader.log_start_offset(), rules.retention_limits().ms);
        if rules.retention.mode != RetentionMode::Kafka || ms < 0 {
            return Ok(None);
        }
        let (newest, active_since) = if self.is_remote(start) {
            let has_expired = *lock(&self.expired_in_tier.0) == Some((start, ms));
            match self.timestamp_at(start)?.filter(|_| has_expired) {
                Some(newest) => (newest, None),
                None => return Ok(None),
            }
        } else {
            let committed = self.offsets().high_watermark;
            let first_kept = reader.expired(&by_time(ms), committed, now)?.start;
            if first_kept <= start {
                return Ok(None);
            }
            reader.segment_times(first_kept.plus(-1))?
        };
        let time_left = |newest: i64| {
            let until_expiry = newest.saturating_add(ms).saturating_sub(now.0).max(0);
            until_expiry.saturating_add(rules.retention.check_interval_ms)
        };
        // An active segment takes records until one is `segment.ms` newer than its first.
        let last_possible = active_since.map_or(newest.0, |first| {
            newest.0.max(first.0.saturating_add(rules.log.segment_ms))
        });
        Ok(Some(ExpiredRecords {
            if_idle_ms: time_left(newest.0),
            // Compaction can merge the segment with newer ones again and again.
            at_most_ms: (!rules.compact).then(|| time_left(last_possible)),
        }))
    }

    /// The manager of the tier reports a store that does not answer, so an error is ignored here.
    pub(super) fn look_for_expired_remote_records(&self, records: &dyn RetainedLog, ms: i64) {
        let start = self.reader().log_start_offset();
        if ms >= 0
            && self.is_remote(start)
            && *lock(&self.expired_in_tier.0) != Some((start, ms))
            && (records.first_batch(&by_time(ms))).is_ok_and(|first| first > start)
        {
            *lock(&self.expired_in_tier.0) = Some((start, ms));
        }
    }
}

const fn by_time(ms: i64) -> Retention {
    Retention { ms, bytes: -1 }
}
