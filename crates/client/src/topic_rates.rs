//! Which partitions of a topic are hot, by the rates that the brokers have reported. No I/O.

use std::collections::HashMap;

use ottla_protocol::declared::ottla_usage::PartitionRate;

/// A hot partition gets at least this many times the mean of the other partitions.
const HOT_FACTOR: f64 = 3.0;
/// It also gets this many bytes a second. Below that, a producer that fills one batch after the other makes any partition
/// look hot.
const HOT_RATE: f64 = 2000.0;

/// The rates of all partitions of a topic, as the brokers have reported them.
#[derive(Clone, Debug, Default)]
pub struct TopicRates {
    by_index: HashMap<i32, f64>,
    total: f64,
}

impl TopicRates {
    pub fn add(&mut self, reported: &[PartitionRate]) {
        for PartitionRate { index, rate_in } in reported {
            *self.by_index.entry(*index).or_default() += rate_in;
            self.total += rate_in;
        }
    }

    pub fn is_idle(&self) -> bool {
        self.by_index.is_empty()
    }

    /// Bytes per second.
    pub fn partition_rate(&self, index: i32) -> f64 {
        self.by_index.get(&index).copied().unwrap_or(0.0)
    }

    /// The hot ones among the topic's `partitions`, the hottest first.
    pub fn hot(&self, partitions: usize) -> Vec<i32> {
        let all = self.by_index.iter();
        let hot = all.filter(|(_, rate)| is_hot(**rate, self.total, partitions));
        let mut hot: Vec<_> = hot.map(|(index, _)| *index).collect();
        hot.sort_by(|a, b| {
            self.partition_rate(*b)
                .total_cmp(&self.partition_rate(*a))
                .then(a.cmp(b))
        });
        hot
    }

    /// The hottest partition in words, if there is a hot one.
    pub fn explain_hot(&self, partitions: usize) -> Option<String> {
        let index = *self.hot(partitions).first()?;
        Some(format!(
            "Partition {index} is hot: it gets {:.0} % of the bytes that are written to the {partitions} partitions. \
             Look for a frequent key, or a producer that chooses this partition.",
            100.0 * self.partition_rate(index) / self.total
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
