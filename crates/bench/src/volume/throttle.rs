//! When the model of a volume completes a request.
//!
//! Bandwidth and IOPS are those of Amazon's gp3. The latency and the burst are assumptions.

use std::time::Duration;

pub(crate) const BYTES_PER_SECOND: u64 = 125 << 20;
const IOPS: u32 = 3000;
const LATENCY: Duration = Duration::from_millis(1);
/// A volume that was idle makes up for at most this much time.
const BURST: Duration = Duration::from_millis(50);

/// Two token buckets, each stored as the time at which it is full again. Times count from any start.
#[derive(Default)]
pub(super) struct Throttle {
    bandwidth_full_at: Duration,
    iops_full_at: Duration,
}

impl Throttle {
    /// When a read or write that arrives `now` is complete. That is never before an earlier one.
    pub(super) fn admit(&mut self, now: Duration, bytes: usize) -> Duration {
        let transfer = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND as f64);
        self.bandwidth_full_at = self.bandwidth_full_at.max(now) + transfer;
        self.iops_full_at = self.iops_full_at.max(now) + Duration::from_secs(1) / IOPS;
        let full_at = self.bandwidth_full_at.max(self.iops_full_at);
        now.max(full_at.saturating_sub(BURST)) + LATENCY
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn requests_complete_in_order_and_within_both_limits() {
        for seed in seeds(50) {
            let mut random = Random(seed);
            let mut throttle = Throttle::default();
            let largest = random.one_of(&[4 << 10, 256 << 10]);
            // Idle time beyond the burst earns nothing.
            let start = Duration::from_secs(random.below(100));
            let mut now = start;
            let mut last = start;
            let mut total = 0;
            for count in 1..=2000 {
                now += Duration::from_micros(random.below(300));
                let bytes = 1 + random.index(largest);
                total += bytes;
                let done = throttle.admit(now, bytes);
                assert!(done >= last.max(now + LATENCY), "seed {seed}");
                let seconds = (done - start + BURST).as_secs_f64();
                assert!(total as f64 <= seconds * BYTES_PER_SECOND as f64);
                assert!(f64::from(count) <= seconds * f64::from(IOPS));
                last = done;
            }
        }
    }

    #[test]
    fn a_busy_volume_reaches_its_limits_and_an_idle_one_has_only_its_latency() {
        for (count, bytes) in [(500, 256 << 10), (3000, 4096)] {
            let mut throttle = Throttle::default();
            let done = Vec::from_iter((0..count).map(|_| throttle.admit(Duration::ZERO, bytes)));
            assert_eq!(done[0], LATENCY);
            let expected = Duration::from_secs(1) - BURST + LATENCY;
            assert!(done[count - 1].abs_diff(expected) < Duration::from_micros(10));
        }
    }
}
