//! The partitions that a command needs. It does not wait for the leaders of others.

use std::collections::BTreeSet;

use ottla_protocol::ids::TopicPartition;
use ottla_runtime::computation::in_order::InOrder;

/// Whole topics, or some of their partitions.
#[derive(Clone, Debug)]
pub struct Selection {
    pub(super) topics: Vec<String>,
    whole: BTreeSet<String>,
    partitions: BTreeSet<TopicPartition>,
}

impl Selection {
    /// All partitions of the topics `whole`, and `partitions` of others.
    pub fn new(whole: &[String], partitions: BTreeSet<TopicPartition>) -> Self {
        let others = partitions.iter().map(|one| &one.topic);
        Self {
            topics: whole.iter().chain(others).cloned().distinct(),
            whole: whole.iter().cloned().collect(),
            partitions,
        }
    }

    /// All partitions of `topics`.
    pub fn from_topics(topics: &[String]) -> Self {
        Self::new(topics, BTreeSet::new())
    }

    /// Only these partitions.
    pub fn from_partitions(partitions: BTreeSet<TopicPartition>) -> Self {
        Self::new(&[], partitions)
    }

    /// Whether it has this partition.
    pub(super) fn has(&self, partition: &TopicPartition) -> bool {
        self.whole.contains(&partition.topic) || self.partitions.contains(partition)
    }
}
