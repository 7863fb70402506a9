//! The lag in the partitions that one broker leads, for programs that use this library.
#![allow(deprecated)]

use std::sync::Arc;

use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp};

use super::PartitionLag;
use crate::clock::SystemClock;
use crate::partition::manager::PartitionManager;
use crate::partition::record_count::MarkerSearch;

/// Computes lags in the partitions that this broker leads.
#[deprecated(
    note = "it knows no partitions of other brokers; the metric kafka_consumergroup_lag has all"
)]
#[derive(Debug)]
pub struct Lags<'a> {
    partitions: &'a PartitionManager,
    now: Timestamp,
}

impl<'a> Lags<'a> {
    /// Lags in these partitions.
    pub fn new(partitions: &'a PartitionManager) -> Self {
        let now = partitions.now();
        Self { partitions, now }
    }

    /// The lag of a group that has committed `committed`; `None` if this broker does not serve the partition.
    pub fn of(&mut self, topic: &Arc<str>, index: i32, committed: Offset) -> Option<PartitionLag> {
        let topic = self.partitions.topic(topic)?;
        let partition = topic.partition(PartitionIndex(index)).ok()?;
        PartitionLag::in_log(
            partition,
            committed,
            self.now,
            &mut MarkerSearch::new(&SystemClock),
        )
        .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::testing::{Node, batch};

    #[test]
    fn the_lag_is_known_while_this_broker_leads() {
        let mut node = Node::new();
        node.create_topic("t", 1);
        let topic = node.partitions.topic("t").unwrap();
        for _ in 0..3 {
            let partition = topic.partition(PartitionIndex(0)).unwrap();
            partition
                .produce(batch(), None, false, Timestamp(5))
                .unwrap();
        }
        let lag = |node: &Node| Lags::new(&node.partitions).of(&"t".into(), 0, Offset(1));
        assert_eq!(
            lag(&node).map(|it| (it.end, it.lag.records)),
            Some((Offset(3), 2))
        );
        node.elect("t", 2);
        assert!(lag(&node).is_none());
    }
}
