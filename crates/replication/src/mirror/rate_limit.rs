//! Limits how fast a broker copies from a source (`ottla.mirror.NAME.max.bytes.per.second`).

use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;

use super::catch_up::MAX_CONNECTIONS;

/// Bytes in a response, unless a single batch is larger.
const MAX_RESPONSE: u64 = 8 << 20;
/// The same for the many connections that catch up.
const MAX_CATCH_UP_RESPONSE: u64 = 2 << 20;

#[derive(Debug)]
pub(super) struct RateLimit {
    bytes_per_second: Option<u64>,
    /// When all bytes so far would have arrived at that rate, and when those of live partitions. Live partitions wait only
    /// for the latter, so the others get what they leave.
    due: Mutex<[Duration; 2]>,
}

impl RateLimit {
    pub(super) fn new(bytes_per_second: Option<u64>) -> Self {
        Self {
            bytes_per_second,
            due: Mutex::default(),
        }
    }

    pub(super) fn response_bytes(&self, is_live: bool) -> i32 {
        let max = if is_live {
            MAX_RESPONSE
        } else {
            MAX_CATCH_UP_RESPONSE
        };
        self.bytes_per_second
            .map_or(max, |rate| (rate / 8).clamp(1, max)) as i32
    }

    /// How many connections may catch up. One response on each stays within the bytes of a second.
    pub(super) fn catch_up_connections(&self) -> usize {
        let responses = self.bytes_per_second.unwrap_or(u64::MAX) / MAX_CATCH_UP_RESPONSE;
        responses.clamp(1, MAX_CONNECTIONS as u64) as usize
    }

    /// Counts the response to a request that was sent at `asked_at`.
    pub(super) fn record(&self, bytes: usize, is_live: bool, asked_at: Duration) {
        if let Some(rate) = self.bytes_per_second {
            for due in &mut lock(&self.due)[..=usize::from(is_live)] {
                *due = asked_at.max(*due) + Duration::from_secs_f64(bytes as f64 / rate as f64);
            }
        }
    }

    /// How long a fetcher waits before its next request.
    pub(super) fn pause(&self, is_live: bool, now: Duration) -> Duration {
        lock(&self.due)[usize::from(is_live)].saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_rate_needs_fewer_connections() {
        let connections = [Some(1000), Some(10 << 20), Some(1 << 30), None]
            .map(|rate| RateLimit::new(rate).catch_up_connections());
        assert_eq!(connections, [1, 5, 16, 16]);
    }

    #[test]
    fn idle_time_is_not_saved_up_and_live_partitions_go_first() {
        let (limit, now) = (RateLimit::new(Some(1000)), Duration::from_secs(60));
        limit.record(500, false, now);
        assert_eq!(
            [true, false].map(|is_live| limit.pause(is_live, now).as_millis()),
            [0, 500]
        );
        limit.record(2000, true, now);
        assert_eq!(
            [true, false].map(|is_live| limit.pause(is_live, now).as_millis()),
            [2000, 2500]
        );
    }
}
