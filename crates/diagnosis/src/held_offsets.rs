//! Finds the partitions whose last stable offset stands still for longer than a transaction may be open. No I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_protocol::ids::Offset;
use ottla_telemetry::events::words::rough_span;
use ottla_telemetry::problem::{Kind, Problem, Subject};

/// Time between two samples.
const PERIOD: Duration = Duration::from_secs(60);
/// The time that a coordinator gets to abort a transaction after its timeout, as for Kafka's late transactions.
const GRACE: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub struct HeldOffsets {
    /// The last stable offset of each partition with an open transaction, and since when it has been that.
    held: BTreeMap<String, (Offset, Duration)>,
    sampled_at: Duration,
}

impl HeldOffsets {
    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.sampled_at + PERIOD
    }

    /// Take the last stable offsets of all led partitions in which they are below the high watermark.
    pub fn sample(&mut self, now: Duration, offsets: Vec<(String, Offset)>) {
        let held = offsets.into_iter().map(|(partition, offset)| {
            let earlier = self.held.get(&partition).filter(|(at, _)| *at == offset);
            let since = earlier.map_or(now, |(_, since)| *since);
            (partition, (offset, since))
        });
        (self.held, self.sampled_at) = (held.collect(), now);
    }

    /// `timeout_ms` is `transaction.max.timeout.ms`.
    pub fn problems(&self, timeout_ms: i32) -> impl Iterator<Item = Problem> {
        let limit = Duration::from_millis(timeout_ms.unsigned_abs().into()) + GRACE;
        self.held
            .iter()
            .filter_map(move |(partition, (offset, since))| {
                let time = Some(self.sampled_at.saturating_sub(*since)).filter(|it| *it > limit)?;
                let text = format!("a transaction does not end in {partition}");
                let time = rough_span(i64::try_from(time.as_millis()).unwrap_or(i64::MAX));
                let problem = Problem::new(
                    Kind::TransactionHanging,
                    Subject::Partition(partition.clone()),
                    text,
                );
                Some(problem.with_detail(format!("it has been open at offset {offset} for {time}")))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_offset_that_stays_beyond_the_longest_timeout_is_reported() {
        let mut held = HeldOffsets::default();
        let mut after = |minutes: u64, offset: Option<i64>| {
            let offsets = offset.map(|it| ("t-0".to_owned(), Offset(it)));
            held.sample(Duration::from_secs(60 * minutes), Vec::from_iter(offsets));
            held.problems(900_000).count()
        };
        assert_eq!(
            [after(0, Some(7)), after(20, Some(7)), after(21, Some(7))],
            [0, 0, 1]
        );
        assert_eq!(
            [after(22, Some(8)), after(30, None), after(60, Some(8))],
            [0, 0, 0]
        );
    }
}
