//! Limits how fast a broker copies from a source (`ottla.mirror.NAME.max.bytes.per.second`).

use std::sync::Mutex;
use std::time::Duration;

use crate::lock::lock;

/// Bytes in a response, unless a single batch is larger.
const MAX_RESPONSE: u64 = 8 << 20;
/// Live partitions may run this far ahead of the limit, so the others only get what they leave.
const HEAD_START: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct RateLimit {
    bytes_per_second: Option<u64>,
    /// When the bytes so far would have arrived at that rate.
    due: Mutex<Duration>,
}

impl RateLimit {
    pub(super) fn new(bytes_per_second: Option<u64>) -> Self {
        Self {
            bytes_per_second,
            due: Mutex::default(),
        }
    }

    pub(super) fn response_bytes(&self) -> i32 {
        self.bytes_per_second
            .map_or(MAX_RESPONSE, |rate| (rate / 8).clamp(1, MAX_RESPONSE)) as i32
    }

    /// Counts the response to a request that was sent at `asked_at`.
    pub(super) fn record(&self, bytes: usize, asked_at: Duration) {
        if let Some(rate) = self.bytes_per_second {
            let mut due = lock(&self.due);
            *due = asked_at.max(*due) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        }
    }

    /// How long a fetcher waits before its next request.
    pub(super) fn pause(&self, is_live: bool, now: Duration) -> Duration {
        lock(&self.due).saturating_sub(if is_live { now + HEAD_START } else { now })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_is_not_saved_up_and_live_partitions_go_first() {
        let (limit, now) = (RateLimit::new(Some(1000)), Duration::from_secs(60));
        limit.record(500, now);
        assert_eq!(
            [true, false].map(|is_live| limit.pause(is_live, now).as_millis()),
            [0, 500]
        );
        limit.record(2000, now);
        assert_eq!(
            [true, false].map(|is_live| limit.pause(is_live, now).as_millis()),
            [1500, 2500]
        );
    }
}
