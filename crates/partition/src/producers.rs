//! Producer state of a partition, for DescribeProducers and for the limit on producer ids.

use ottla_protocol::ids::{ProducerEpoch, ProducerId};
use ottla_storage::producer_state::ProducerEntry;

use super::Partition;

impl Partition {
    /// Whether the partition has state of this producer.
    pub fn has_producer(&self, id: ProducerId) -> bool {
        self.lock_log().producers().get(id).is_some()
    }

    /// The latest epoch of this producer in the partition.
    pub fn producer_epoch(&self, id: ProducerId) -> Option<ProducerEpoch> {
        self.lock_log().producers().get(id).map(|it| it.epoch)
    }

    /// Number of producers with state in this partition.
    pub fn producer_count(&self) -> usize {
        self.lock_log().producers().producers().len()
    }

    /// All idempotent producers with state in this partition, sorted by id.
    pub fn producers(&self) -> Vec<(ProducerId, ProducerEntry)> {
        let log = self.lock_log();
        let producers = log.producers().producers();
        let mut producers: Vec<_> = producers.map(|(id, entry)| (id, entry.clone())).collect();
        producers.sort_by_key(|(id, _)| *id);
        producers
    }
}
