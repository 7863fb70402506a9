//! How fast each partition is written. No I/O.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_partition::topic::Topic;
use ottla_protocol::declared::ottla_usage::PartitionRate;
use ottla_protocol::ids::TopicId;

use super::meter::{Meter, Periods};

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
