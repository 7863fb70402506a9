//! Notices that new replicas do not catch up with their leaders, and finds out whether the throttle is the cause. No I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_protocol::ids::TopicPartition;
use ottla_text::size;

/// How long the lag may stay without a new minimum. A throttled broker pauses for up to 11 s after a large response.
const LIMIT: Duration = Duration::from_secs(25);
/// The share of the throttle from which the producers count as the cause. Their rate is an estimate.
const NEAR: f64 = 0.8;

/// A new replica at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewReplica {
    pub(super) leader: i32,
    pub(super) leader_bytes: u64,
    pub(super) bytes: u64,
}

/// The new replicas of the running moves, by partition and broker.
pub(super) type NewReplicas = BTreeMap<(TopicPartition, i32), NewReplica>;

/// Watches the running moves.
#[derive(Debug, Default)]
pub(super) struct StallDetector {
    last: NewReplicas,
    /// The lowest total lag in bytes, and when that was seen.
    least_lag: u64,
    since: Duration,
    /// The bytes that producers have added since then to what each broker has to send, and to receive.
    to_send: BTreeMap<i32, u64>,
    to_receive: BTreeMap<i32, u64>,
}

/// The moves have come no closer to their end for a while.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Stall {
    /// The bytes that the new replicas lack.
    lag: u64,
    /// The bytes per second that the busiest broker needs only to keep up with the producers.
    needed: f64,
}

impl StallDetector {
    /// Takes a sample. A stall that lasts is returned again after each [`LIMIT`].
    pub(super) fn observe(&mut self, now: Duration, replicas: NewReplicas) -> Option<Stall> {
        let lags = replicas
            .values()
            .map(|it| it.leader_bytes.saturating_sub(it.bytes));
        let lag: u64 = lags.sum();
        let before = std::mem::replace(&mut self.last, replicas);
        if lag == 0 || lag < self.least_lag || !before.keys().eq(self.last.keys()) {
            self.restart(now, lag);
            return None;
        }
        for (((_, broker), new), old) in self.last.iter().zip(before.values()) {
            let written = new.leader_bytes.saturating_sub(old.leader_bytes);
            *self.to_send.entry(new.leader).or_default() += written;
            *self.to_receive.entry(*broker).or_default() += written;
        }
        let elapsed = now.saturating_sub(self.since);
        if elapsed < LIMIT {
            return None;
        }
        let most = self.to_send.values().chain(self.to_receive.values()).max();
        let needed = most.copied().unwrap_or(0) as f64 / elapsed.as_secs_f64();
        self.restart(now, lag);
        Some(Stall { lag, needed })
    }

    fn restart(&mut self, now: Duration, lag: u64) {
        self.least_lag = lag;
        self.since = now;
        self.to_send.clear();
        self.to_receive.clear();
    }
}

impl Stall {
    /// The warning for a command with this `throttle` in bytes per second, or 0 for none.
    pub(super) fn warning(self, throttle: u64) -> String {
        let lag = size(self.lag as f64);
        if throttle == 0 || self.needed < NEAR * throttle as f64 {
            return format!(
                "The new replicas are not catching up: they lack {lag}. Check the disks and the network of their \
                 brokers, and whether a rate other than this command's limits them: *.replication.throttled.rate or \
                 ottla.heal.bytes.per.second."
            );
        }
        format!(
            "The throttle of {}/s is too low: the new replicas lack {lag}, and a broker needs {}/s only to keep up with \
             the producers. Press Ctrl-C, and run the command again with a higher --throttle.",
            size(throttle as f64),
            size(self.needed)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::topic_partition;

    const MB: u64 = 1_000_000;

    /// The stalls within a minute in which `brokers` copy a partition of 100 MB. The rates are in MB/s.
    fn stalls(brokers: &[i32], written: u64, copied: impl Fn(u64) -> u64) -> Vec<Stall> {
        let mut detector = StallDetector::default();
        let samples = (0..=60).step_by(5).filter_map(|second| {
            let replica = NewReplica {
                leader: 1,
                leader_bytes: (100 + written * second) * MB,
                bytes: copied(second) * MB,
            };
            let replicas = brokers
                .iter()
                .map(|id| ((topic_partition("t", 0), *id), replica));
            detector.observe(Duration::from_secs(1000 + second), replicas.collect())
        });
        samples.collect()
    }

    #[test]
    fn moves_that_catch_up_are_no_stall_even_in_bursts() {
        assert_eq!(stalls(&[2], 1, |second| 2 * second), []);
        assert_eq!(stalls(&[2], 1, |second| second / 12 * 24), []);
        assert_eq!(stalls(&[2], 1, |second| 100 + second), []);
        assert_eq!(stalls(&[], 1, |_| 0), []);
    }

    #[test]
    fn a_throttle_below_the_write_rate_of_all_copies_is_named() {
        let found = stalls(&[2, 3], 3, |second| 2 * second);
        assert_eq!(found.len(), 2);
        let warning = found[0].warning(4 * MB);
        assert!(
            warning.contains("throttle of 4.0 MB/s is too low"),
            "{warning}"
        );
        assert!(
            warning.contains("lack 250 MB, and a broker needs 6.0 MB/s"),
            "{warning}"
        );
    }

    #[test]
    fn a_throttle_that_would_suffice_is_not_blamed() {
        for (written, throttle) in [(0, MB), (3, 50 * MB), (3, 0)] {
            let warning = stalls(&[2], written, |_| 1)[0].warning(throttle);
            assert!(warning.contains("not catching up"), "{warning}");
        }
    }
}
