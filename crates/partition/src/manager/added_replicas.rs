//! Keeps a new replica from leading before it has the records, if its broker is still in the ELR from an earlier replica
//! (`metadata/image/stale_elr.rs`).
//!
//! Such a replica counts as incomplete (`losses.rs`) until it is in sync. That is enough for Ottla's controllers,
//! which compare the logs. Apache Kafka's do not. There the replica reports its directory as lost, so that it is not
//! elected. If it has been elected already, it stays offline: it takes no writes, and no follower truncates its log to it.

use std::collections::HashSet;
use std::sync::Mutex;

use ottla_metadata::features::{controllers_derive_elr, controllers_have_majority_commits};
use ottla_metadata::image::{LeaderRecoveryState, PartitionRegistration};
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use ottla_storage::lock::lock;

use super::PartitionManager;
use crate::offline::Cause;
use crate::topic::Slot;
use crate::topic_rules::TopicRules;
use crate::write_health::DirectoryReport;

/// The replicas that were added while their broker was eligible, and have not been in sync since.
pub(super) type AddedReplicas = Mutex<HashSet<TopicPartition>>;

/// Whether the broker leads a partition with other replicas, or can be elected, without being in sync with any of them.
fn stands_alone(known: &PartitionRegistration, broker: BrokerId) -> bool {
    let is_elected = known.leader == broker
        && known.isr.len() == 1
        && known.leader_recovery_state == LeaderRecoveryState::Recovered;
    known.replicas.len() > 1 && (is_elected || known.eligible_leader_replicas.contains(&broker))
}

/// What a replica that must not lead reports as its directory.
pub(super) fn directory_report(known: &PartitionRegistration, broker: BrokerId) -> DirectoryReport {
    let leads = known.leader == broker;
    // Once it is elected, any change of the partition completes a move, and removes the replicas that have the records.
    // Without a leader, it may be elected while its report is on the way.
    let may_complete_move = !known.removing_replicas.is_empty() && (leads || !known.has_leader());
    if !may_complete_move && (leads || !known.is_directory_lost(broker)) {
        DirectoryReport::Lost
    } else {
        DirectoryReport::Unchanged
    }
}

/// Why such a replica is offline.
pub(super) fn cause() -> Cause {
    Cause::transient(
        "the controllers have elected this new replica before it had the records, so it does not serve: see \
         \"Stale eligible leaders\" in docs/apache-kafka.md",
    )
}

impl PartitionManager {
    /// Note the registration of a partition. `slot` is the one that it had before, unless the partition is new.
    pub(super) fn note_eligibility(
        &self,
        (topic, partition): (&str, PartitionIndex),
        known: &PartitionRegistration,
        slot: Option<&Slot>,
        rules: &TopicRules,
    ) {
        let broker = self.config.node_id();
        let id = || TopicPartition {
            topic: topic.to_owned(),
            partition,
        };
        // At the start, only the metadata say that the replica is new. The last leader is known to have the records.
        let is_found_new = known.adding_replicas.contains(&broker)
            && known.leader != broker
            && known.last_known_elr != [broker];
        if slot.map_or(is_found_new, |slot| !slot.has_replica())
            && known.is_replica(broker)
            && stands_alone(known, broker)
            && !self.config.is_single_node()
            && !controllers_derive_elr(&self.replicas.cluster())
        {
            ottla_runtime::warn!(partition = %id(), "the controllers count the new replica as an eligible leader: it does not lead until it has the records");
            lock(&self.added).insert(id());
            self.note_added(id());
        }
        if !self.must_not_lead((topic, partition), known, rules) {
            self.note_registration(topic, partition, Some(known));
        }
        let mut added = lock(&self.added);
        if !added.is_empty() && !self.is_incomplete(&id()) {
            added.remove(&id());
        }
        drop(added);
        if slot.is_some_and(|slot| slot.is_offline() && slot.assignment().is_leader())
            && known.leader != broker
        {
            // It may have been offline only because it was the leader.
            self.offline.reset_backoff(self.clock.monotonic());
        }
    }

    /// Whether Apache Kafka's controllers have elected this broker's new replica, or could, although it lacks records.
    pub(super) fn must_not_lead(
        &self,
        (topic, partition): (&str, PartitionIndex),
        known: &PartitionRegistration,
        rules: &TopicRules,
    ) -> bool {
        let broker = self.config.node_id();
        if !stands_alone(known, broker) || rules.allows_unclean_election {
            return false;
        }
        let topic = topic.to_owned();
        let id = TopicPartition { topic, partition };
        // After a restart, only the metadata say that the replica is new.
        let is_new = known.adding_replicas.contains(&broker)
            || known.is_directory_lost(broker)
            || lock(&self.added).contains(&id);
        is_new
            && self.is_incomplete(&id)
            && !controllers_have_majority_commits(&self.replicas.cluster())
    }

    /// Whether the replica has been elected although it [must not lead](Self::must_not_lead).
    pub(super) fn must_stay_offline(
        &self,
        id: (&str, PartitionIndex),
        known: &PartitionRegistration,
        rules: &TopicRules,
    ) -> bool {
        known.leader == self.config.node_id() && self.must_not_lead(id, known, rules)
    }
}
