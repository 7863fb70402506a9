//! Derives the state of partitions again when its premises change without an event of a broker: after a change of
//! `min.insync.replicas`, and when a controller takes over metadata that another one has written.

use std::collections::BTreeSet;

use ottla_metadata::features::controllers_derive_elr;
use ottla_metadata::image::{ConfigResourceType, PartitionRegistration};
use ottla_metadata::record::{MetadataRecord, PartitionChangeRecord};
use ottla_protocol::ids::{PartitionIndex, TopicId};

use super::Controller;
use super::partition_change::{BrokerEvent, ELR_FEATURE, ElectionRules};
use super::update_features::MIN_INSYNC_REPLICAS;

impl Controller<'_> {
    /// The partition changes that follow from these records of configs and features. They take the place of Apache Kafka's
    /// ClearElrRecord, which also erases the ELR of partitions without a leader.
    ///
    /// The ELR is right only if the leader commits under the same minimum. So a partition gets a new epoch when the controller
    /// begins to rely on a higher one, and its leader can change the ISR again only after it has read these records.
    pub(super) fn changes_after_configs(&self, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
        let mut names = BTreeSet::new();
        let mut affects_all = false;
        for record in records {
            match record {
                MetadataRecord::Config(config) if config.name == MIN_INSYNC_REPLICAS => {
                    if ConfigResourceType(config.resource_type) == ConfigResourceType::TOPIC {
                        names.insert(config.resource_name.as_str());
                    } else {
                        affects_all = true;
                    }
                }
                MetadataRecord::FeatureLevel(feature) if feature.name == ELR_FEATURE => {
                    affects_all |= feature.feature_level > 0;
                }
                _ => {}
            }
        }
        if names.is_empty() && !affects_all {
            return Vec::new();
        }
        let image = self.image_after(records);
        let after = Controller {
            image: &image,
            ..*self
        };
        let topics = if affects_all {
            Vec::from_iter(image.topics.iter())
        } else {
            Vec::from_iter(names.iter().filter_map(|name| image.topics.by_name(name)))
        };
        let mut changes = Vec::new();
        for topic in topics {
            let rules = after.rules(topic);
            let is_raised = rules.min_isr_of_elr() > self.rules(topic).min_isr_of_elr();
            for (index, partition) in topic.partitions().filter(|(_, it)| it.has_leader()) {
                let depends_on_min_isr =
                    partition.is_reassigning() || !partition.eligible_leader_replicas.is_empty();
                let derive =
                    || after.reconciled((topic.id(), index), partition, BrokerEvent::None, rules);
                let new_epoch =
                    (is_raised && partition.replicas.len() > 1).then(|| PartitionChangeRecord {
                        topic_id: topic.id(),
                        partition_id: index,
                        ..Default::default()
                    });
                let change = depends_on_min_isr.then(derive).flatten().or(new_epoch);
                changes.extend(change.map(MetadataRecord::from));
            }
        }
        changes
    }

    /// The changes that follow the `first` records of a new active controller. They remove former replicas from the ELR, and
    /// give a leader to partitions that waited for such a replica, or whose ELR was erased.
    pub(crate) fn repair_partitions(&self, first: &[MetadataRecord]) -> Vec<MetadataRecord> {
        let event = if controllers_derive_elr(&self.image.cluster) {
            BrokerEvent::None
        } else {
            BrokerEvent::Inherited
        };
        let image = self.image_after(first);
        let after = Controller {
            image: &image,
            ..*self
        };
        after.changes_by(&|id, partition, rules| {
            let is_suspect =
                !partition.has_leader() || !partition.eligible_leader_replicas.is_empty();
            is_suspect.then(|| after.reconciled(id, partition, event, rules))?
        })
    }

    fn reconciled(
        &self,
        (topic_id, index): (TopicId, PartitionIndex),
        partition: &PartitionRegistration,
        event: BrokerEvent,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        self.change(topic_id, index, partition, event, rules.without_unclean())
    }
}
