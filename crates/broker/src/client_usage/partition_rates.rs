//! How fast each partition is written, and which partitions of a topic are hot. No I/O.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_protocol::declared::ottla_usage::PartitionRate;
use ottla_protocol::ids::TopicId;

use super::meter::{Meter, Periods};
use crate::partition::topic::Topic;

/// A hot partition gets at least this many times the mean of the other partitions.
const HOT_FACTOR: f64 = 3.0;
/// It also gets this many bytes a second. Below that, a producer that fills one batch after the other makes any partition
/// look hot.
const HOT_RATE: f64 = 2000.0;

/// The bytes that producers have written to this broker in the last seconds. Idle partitions have no entry.
#[derive(Debug)]
pub(super) struct PartitionRates {
    topics: HashMap<TopicId, HashMap<i32, Meter>>,
    periods: Periods,
}

impl PartitionRates {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            topics: HashMap::new(),
            periods: Periods::new(now),
        }
    }

    /// Take over what the partitions of a topic have counted.
    fn collect(&mut self, topic: &Topic) {
        for partition in topic.partitions() {
            let bytes = partition.produced_bytes.swap(0, Ordering::Relaxed);
            if bytes > 0 {
                let meters = self.topics.entry(topic.id).or_default();
                let index = partition.id.partition.0;
                meters.entry(index).or_default().add(bytes);
            }
        }
    }

    /// End the current period.
    pub(super) fn sample(&mut self, written: &[Arc<Topic>], now: Duration) {
        written.iter().for_each(|topic| self.collect(topic));
        self.periods.begin(now);
        self.topics.retain(|_, meters| {
            meters.values_mut().for_each(Meter::begin_period);
            meters.retain(|_, meter| meter.recent() > 0);
            !meters.is_empty()
        });
    }

    pub(super) fn report(&mut self, topic: &Topic, now: Duration) -> Vec<PartitionRate> {
        self.collect(topic);
        let meters = self.topics.get(&topic.id).into_iter().flatten();
        let rates = meters.map(|(index, meter)| PartitionRate {
            index: *index,
            rate_in: self.periods.rate(meter, now),
        });
        rates.collect()
    }
}

/// The rates of all partitions of a topic, as the brokers have reported them.
#[derive(Clone, Debug, Default)]
pub(crate) struct TopicRates {
    by_index: HashMap<i32, f64>,
    total: f64,
}

impl TopicRates {
    pub(crate) fn add(&mut self, reported: &[PartitionRate]) {
        for PartitionRate { index, rate_in } in reported {
            *self.by_index.entry(*index).or_default() += rate_in;
            self.total += rate_in;
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.by_index.is_empty()
    }

    /// Bytes per second.
    pub(crate) fn of(&self, index: i32) -> f64 {
        self.by_index.get(&index).copied().unwrap_or(0.0)
    }

    /// The hot ones among the topic's `partitions`, the hottest first.
    pub(crate) fn hot(&self, partitions: usize) -> Vec<i32> {
        let all = self.by_index.iter();
        let hot = all.filter(|(_, rate)| is_hot(**rate, self.total, partitions));
        let mut hot: Vec<_> = hot.map(|(index, _)| *index).collect();
        hot.sort_by(|a, b| self.of(*b).total_cmp(&self.of(*a)).then(a.cmp(b)));
        hot
    }

    /// The hottest partition in words, if there is a hot one.
    pub(crate) fn explain_hot(&self, partitions: usize) -> Option<String> {
        let index = *self.hot(partitions).first()?;
        Some(format!(
            "Partition {index} is hot: it gets {:.0} % of the bytes that are written to the {partitions} partitions. \
             Look for a frequent key, or a producer that chooses this partition.",
            100.0 * self.of(index) / self.total
        ))
    }
}

/// Whether a partition with this rate is hot, in a topic whose `partitions` together have the rate `total`.
fn is_hot(rate: f64, total: f64, partitions: usize) -> bool {
    partitions > 1
        && rate >= HOT_RATE
        && rate >= HOT_FACTOR * (total - rate) / (partitions - 1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_partition_far_above_the_others_is_hot() {
        assert!(is_hot(9000.0, 10_000.0, 2) && is_hot(4000.0, 10_000.0, 6));
        assert!(!is_hot(6000.0, 10_000.0, 2) && !is_hot(3000.0, 10_000.0, 6));
        assert!(!is_hot(9000.0, 9000.0, 1), "it has no others");
        assert!(!is_hot(900.0, 900.0, 6), "a trickle");
    }
}
