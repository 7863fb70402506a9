//! Rolls a segment before `segment.ms`, for the deprecated retention mode `grace`, so that a slow log frees the space of its
//! expired records soon. A segment is rolled early when it is a tenth of `retention.ms` old.
//!
//! Retention by size must not delete more often because of these small segments. So a log that is about to reach
//! `retention.bytes` is not rolled early, and segments that were rolled early count as one for that limit.

use ottla_protocol::ids::{Offset, Timestamp};

use crate::error::ReadError;
use crate::log::log_config::LogConfig;
use crate::log::read::LogReader;
use crate::log::roll::first_timestamp;

/// The number of segments that a slow log gets within `retention.ms`.
const SEGMENTS: u32 = 10;

/// The age at which segments are rolled early, if records expire by time.
fn roll_age_ms(config: &LogConfig) -> Option<i64> {
    (config.retention_ms >= 0).then(|| config.retention_ms / i64::from(SEGMENTS))
}

impl LogReader {
    /// The base offsets of the first local segment and of the active one.
    pub fn first_and_active_base(&self) -> (Offset, Offset) {
        let set = self.segments.load();
        (set.first().base(), set.active().base())
    }

    /// Whether the active segment is old enough to be rolled early. This may read from disk.
    pub fn is_early_roll_due(&self, config: &LogConfig, now: Timestamp) -> Result<bool, ReadError> {
        let Some(age_ms) = roll_age_ms(config) else {
            return Ok(false);
        };
        let is_old = |time: Timestamp| now.0.saturating_sub(time.0) > age_ms;
        self.retry_if_replaced(|set| {
            let active = set.active();
            let expected_size = u64::from(active.size()) * u64::from(SEGMENTS);
            let limit = u64::try_from(config.retention_bytes).unwrap_or(u64::MAX);
            if active.size() == 0 || expected_size.max(self.size()) >= limit {
                return Ok(false);
            }
            // Records that are already old when they arrive must not cause a roll at each check.
            if let [.., previous, _] = set.all()
                && !is_old(previous.log.modified()?)
            {
                return Ok(false);
            }
            // The retention check that comes first has cached the first batch of a log, which spares an idle one a read.
            let cached = self.remembered.first_timestamp_of(active);
            Ok(is_old(cached.map_or_else(|| first_timestamp(active), Ok)?))
        })
    }

    /// The last offset up to `offset` at which a segment would also begin without early rolls. This may read from disk.
    pub fn last_regular_roll(
        &self,
        config: &LogConfig,
        offset: Offset,
    ) -> Result<Offset, ReadError> {
        let is_inside = self.local_start_offset() < offset && offset < self.log_end_offset();
        let Some(age_ms) = roll_age_ms(config).filter(|_| is_inside) else {
            return Ok(offset);
        };
        let regular_age_ms = config.segment_ms.saturating_sub(config.segment_jitter_ms);
        self.retry_if_replaced(|set| {
            let mut regular = set.first();
            let mut size = u64::from(regular.size());
            for next in set.all()[1..]
                .iter()
                .take_while(|next| next.base() <= offset)
            {
                size += u64::from(next.size());
                let span_ms =
                    (next.newest_timestamp()?.0).saturating_sub(first_timestamp(regular)?.0);
                let is_early = size <= config.segment_bytes.into()
                    && (age_ms..=regular_age_ms).contains(&span_ms);
                if !is_early {
                    (regular, size) = (next, next.size().into());
                }
            }
            Ok(regular.base())
        })
    }
}
