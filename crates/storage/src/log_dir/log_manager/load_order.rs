//! The order in which logs are opened: those of the topics that clients wait for, then the others by name. Names are
//! roughly in the order of creation, and so of the location on disk.

use std::collections::{BTreeSet, HashSet};

use ottla_protocol::ids::{PartitionIndex, TopicPartition};

/// The topics that clients wait for, in the order of their first requests.
#[derive(Default)]
pub(super) struct RequestedTopics {
    in_order: Vec<String>,
    all: HashSet<String>,
}

impl RequestedTopics {
    pub(super) fn add(&mut self, topic: &str) {
        if self.all.insert(topic.to_owned()) {
            self.in_order.push(topic.to_owned());
        }
    }
}

/// The logs that one call of [`LogManager::load`](super::LogManager::load) has yet to open.
pub(super) struct LoadOrder {
    left: BTreeSet<TopicPartition>,
    /// So many of the requested topics have no logs left.
    finished: usize,
}

impl LoadOrder {
    pub(super) fn new(logs: Vec<TopicPartition>) -> Self {
        Self {
            left: logs.into_iter().collect(),
            finished: 0,
        }
    }

    /// Remove the log that is to be opened next.
    pub(super) fn pop(&mut self, requested: &RequestedTopics) -> Option<TopicPartition> {
        while let Some(topic) = requested.in_order.get(self.finished) {
            let first = TopicPartition {
                topic: topic.clone(),
                partition: PartitionIndex(0),
            };
            let next = self.left.range(first..).next();
            if let Some(next) = next.filter(|next| next.topic == *topic).cloned() {
                return self.left.take(&next);
            }
            self.finished += 1;
        }
        self.left.pop_first()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(names: &[(&str, i32)]) -> LoadOrder {
        let logs = names.iter().map(|(topic, partition)| TopicPartition {
            topic: (*topic).to_owned(),
            partition: PartitionIndex(*partition),
        });
        LoadOrder::new(logs.collect())
    }

    fn rest(order: &mut LoadOrder, requested: &RequestedTopics) -> Vec<String> {
        let logs = std::iter::from_fn(|| order.pop(requested));
        logs.map(|log| log.to_string()).collect()
    }

    #[test]
    fn requested_topics_go_first_in_the_order_of_their_requests() {
        let mut order = order(&[("d", 1), ("d", 0), ("cc", 0), ("b", 7), ("a", 1), ("a", 0)]);
        let mut requested = RequestedTopics::default();
        assert_eq!(order.pop(&requested).unwrap().to_string(), "a-0");
        for topic in ["d", "c", "b", "d"] {
            requested.add(topic);
        }
        assert_eq!(
            rest(&mut order, &requested),
            ["d-0", "d-1", "b-7", "a-1", "cc-0"]
        );
    }

    #[test]
    fn a_request_counts_for_every_load() {
        let mut requested = RequestedTopics::default();
        requested.add("c");
        assert_eq!(rest(&mut order(&[("a", 0)]), &requested), ["a-0"]);
        let mut later = order(&[("b", 0), ("c", 0)]);
        assert_eq!(rest(&mut later, &requested), ["c-0", "b-0"]);
    }
}
