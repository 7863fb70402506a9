//! The data directories that brokers name in their heartbeats: those that have failed (KIP-858), and those that get no
//! new replicas (KIP-1066) (`ReplicationControlManager.handleDirectoriesOffline`, `handleDirectoriesCordoned`).

use std::collections::HashSet;

use ottla_metadata::image::{BrokerRegistration, PartitionRegistration};
use ottla_metadata::record::{
    BrokerRegistrationChangeRecord, MetadataRecord, PartitionChangeRecord, is_directory_id,
};
use ottla_protocol::ids::BrokerId;
use uuid::Uuid;

use super::Controller;
use super::partition_change::BrokerEvent;

impl Controller<'_> {
    /// Whether the directory of a replica allows it to lead.
    ///
    /// A single node has no other replica to elect. It stays the leader of a partition on a failed disk, and tells its
    /// clients what is wrong.
    pub(super) fn is_in_online_directory(
        &self,
        partition: &PartitionRegistration,
        broker: BrokerId,
    ) -> bool {
        let registered = self.image.cluster.broker(broker);
        let is_online = match registered.zip(partition.directory(broker)) {
            Some((registered, directory)) => registered.has_online_dir(directory),
            None => true,
        };
        is_online || self.config.is_single_node()
    }

    /// Take the replicas in directories that have newly failed out of their ISRs, and the directories out of the
    /// registration.
    pub(super) fn fail_directories(
        &self,
        broker: &BrokerRegistration,
        offline: &[Uuid],
    ) -> Vec<MetadataRecord> {
        let offline: HashSet<_> = offline.iter().collect();
        let registered = broker.record().log_dirs.iter();
        let (failed, online): (Vec<Uuid>, Vec<Uuid>) =
            registered.copied().partition(|id| offline.contains(id));
        if failed.is_empty() {
            return Vec::new();
        }
        let event = BrokerEvent::CleanShutdown(broker.id());
        let mut records = self.changes_where(event, None, &|partition, _| {
            let directory = partition.directory(broker.id());
            directory.is_some_and(|id| failed.contains(&id))
        });
        // In this record no directories mean no change. A broker that has none left stops.
        if !online.is_empty() {
            let change = BrokerRegistrationChangeRecord {
                log_dirs: online,
                ..unchanged(broker)
            };
            records.push(change.into());
        }
        records
    }

    /// A broker that does not report its logs registers with these directories. Where it was the last leader and its
    /// directory is gone, another replica that still has its own takes that place, so that an empty log is not elected.
    pub(super) fn replace_last_leader(
        &self,
        broker: BrokerId,
        directories: &[Uuid],
    ) -> Vec<MetadataRecord> {
        let is_gone = |id: Uuid| is_directory_id(id) && !directories.contains(&id);
        if directories.is_empty() || self.config.is_single_node() {
            return Vec::new();
        }
        self.changes_by(&|(topic_id, partition_id), partition, _| {
            let has_lost = partition.last_known_elr == [broker]
                && partition.directory(broker).is_some_and(is_gone);
            let mut others = partition
                .replicas
                .iter()
                .filter(|id| has_lost && **id != broker);
            let other = others.find(|id| self.is_in_online_directory(partition, **id))?;
            Some(PartitionChangeRecord {
                topic_id,
                partition_id,
                last_known_elr: Some(vec![*other]),
                ..Default::default()
            })
        })
    }

    /// Record the cordoned directories if they have changed. `None` is from a broker that does not know them yet.
    pub(super) fn cordon_directories(
        &self,
        broker: &BrokerRegistration,
        cordoned: Option<&[Uuid]>,
    ) -> Option<MetadataRecord> {
        let cordoned = cordoned.filter(|_| self.knows_cordons())?;
        // Only the registered directories count, which bounds the record.
        let cordoned: HashSet<_> = cordoned.iter().collect();
        let registered = broker.record().log_dirs.iter();
        let new: Vec<Uuid> = registered
            .filter(|id| cordoned.contains(id))
            .copied()
            .collect();
        if broker.record().cordoned_log_dirs.as_ref() == Some(&new) {
            return None;
        }
        let change = BrokerRegistrationChangeRecord {
            cordoned_log_dirs: Some(new),
            ..unchanged(broker)
        };
        Some(change.into())
    }
}

fn unchanged(broker: &BrokerRegistration) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.id(),
        broker_epoch: broker.epoch(),
        ..Default::default()
    }
}
