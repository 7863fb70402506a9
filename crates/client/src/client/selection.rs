//! The partitions that a command needs. It does not wait for the leaders of others.

use std::collections::BTreeSet;

use ottla_protocol::ids::TopicPartition;

use crate::computation::in_order::InOrder;

/// Whole topics, or some of their partitions.
#[derive(Clone, Debug)]
pub struct Selection {
    pub(super) topics: Vec<String>,
    /// `None` for all partitions.
    only: Option<BTreeSet<TopicPartition>>,
}

impl Selection {
    /// All partitions of `topics`.
    pub fn of_topics(topics: &[String]) -> Self {
        Self {
            topics: topics.to_vec(),
            only: None,
        }
    }

    /// Only these partitions.
    pub fn of_partitions(partitions: BTreeSet<TopicPartition>) -> Self {
        Self {
            topics: partitions.iter().map(|one| one.topic.clone()).distinct(),
            only: Some(partitions),
        }
    }

    /// Whether it has this partition of one of its topics.
    pub(super) fn has(&self, partition: &TopicPartition) -> bool {
        (self.only.as_ref()).is_none_or(|only| only.contains(partition))
    }
}
