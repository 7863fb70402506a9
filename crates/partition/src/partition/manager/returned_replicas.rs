//! The replicas that have not been in sync since this broker has started, and the reports about their logs.
//!
//! The metadata may count such a replica as complete although its disk was replaced or set back. So while a partition has
//! no leader, the controller gets the end of each log, and compares them (`metadata/controller/log_comparison.rs`).

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Mutex;

use ottla_protocol::declared::ottla_presence::{
    INCOMPLETE, OttlaEpochStart, OttlaReplicaLog, RESTARTED, UNINTERRUPTED, UNREADABLE,
};
use ottla_protocol::ids::{PartitionIndex, TopicPartition};

use super::PartitionManager;
use crate::lock::lock;
use crate::metadata::image::{MetadataImage, PartitionRegistration};
use crate::partition::role::Assignment;
use crate::partition::topic::{Slot, Topic};
use crate::telemetry::log::Repeats;

/// The number of leader epochs in a report.
const REPORTED_EPOCHS: usize = 8;

/// The list is written again every second until that works.
static FAILED_SAVES: Repeats = Repeats::new(60_000);

/// Replicas of partitions with other replicas, from the start of the broker until they are in sync.
#[derive(Debug, Default)]
pub(super) struct ReturnedReplicas {
    /// [`RESTARTED`] or [`INCOMPLETE`]. It is not held while a disk is used.
    histories: Mutex<HashMap<TopicPartition, i8>>,
    /// The incomplete ones that the data directories list; `None` if that is not known.
    saved: Mutex<Option<BTreeSet<TopicPartition>>>,
}

impl PartitionManager {
    /// Note the replicas that this broker has at its start. Those without a log are saved as incomplete, before empty logs
    /// are created for them.
    pub(super) fn note_returned_replicas(&self, image: &MetadataImage) {
        if self.config.is_single_node() {
            return;
        }
        let listed = self.logs.incomplete_replicas().inspect_err(|error| {
            ottla_runtime::warn!(%error, "cannot read which replicas are incomplete, so all count as that until they are in sync");
        });
        let (broker, listed) = (self.config.node_id(), listed.ok());
        let (mut histories, mut local) = (HashMap::new(), HashSet::new());
        for topic in image.topics.iter() {
            // The first segments of a topic that is or was tiered are missing on purpose.
            let mut keys = image.configs.topic(topic.name()).keys();
            let is_local = !keys.any(|key| key.starts_with("remote."));
            let replicas = (topic.partitions())
                .filter(|(_, known)| known.is_replica(broker) && known.replicas.len() > 1);
            for (partition, _) in replicas {
                let topic = topic.name().to_string();
                let id = TopicPartition { topic, partition };
                let is_complete = self.logs.is_waiting(&id)
                    && !self.logs.is_found_empty(&id)
                    && listed.as_ref().is_some_and(|listed| !listed.contains(&id));
                local.extend(is_local.then(|| id.clone()));
                histories.insert(id, if is_complete { RESTARTED } else { INCOMPLETE });
            }
        }
        self.logs.set_replicated(local);
        *lock(&self.returned.histories) = histories;
        *lock(&self.returned.saved) = listed;
        self.save_incomplete_replicas();
    }

    /// Note that returned replicas lack records that they had acknowledged, or may. True if that is on disk.
    pub(super) fn note_incomplete(&self, is_affected: &dyn Fn(&TopicPartition) -> bool) -> bool {
        let mut histories = lock(&self.returned.histories);
        let affected = histories.iter_mut().filter(|(id, _)| is_affected(id));
        affected.for_each(|(_, history)| *history = INCOMPLETE);
        drop(histories);
        self.save_incomplete_replicas()
    }

    /// Take over what recovery has found: after damage, any replica that was not in sync since may lack records.
    pub(super) fn note_lost_records(&self) {
        if self.config.is_single_node() || !self.logs.may_have_lost_records() {
            return;
        }
        if self.note_incomplete(&|_| true) {
            // If the note stays, the next start marks the replicas once more.
            let _ = self.logs.forget_lost_records();
        }
    }

    /// Forget the history of a replica that is in sync with a leader, or is not on this broker any more.
    pub(super) fn note_registration(
        &self,
        topic: &str,
        partition: PartitionIndex,
        registration: Option<&PartitionRegistration>,
    ) {
        let broker = self.config.node_id();
        let is_settled = registration
            .is_none_or(|it| !it.is_replica(broker) || it.has_leader() && it.isr.contains(&broker));
        let mut histories = lock(&self.returned.histories);
        if is_settled && !histories.is_empty() {
            let topic = topic.to_owned();
            histories.remove(&TopicPartition { topic, partition });
        }
    }

    /// Write the list of incomplete replicas to the data directories, if it has changed. False if that has failed.
    pub(super) fn save_incomplete_replicas(&self) -> bool {
        if self.config.is_single_node() {
            return true;
        }
        let mut saved = lock(&self.returned.saved);
        let histories = lock(&self.returned.histories);
        let incomplete = histories.iter().filter(|(_, it)| **it == INCOMPLETE);
        let incomplete = Some(BTreeSet::from_iter(incomplete.map(|(id, _)| id.clone())));
        drop(histories);
        let Some(listed) = incomplete.as_ref().filter(|_| *saved != incomplete) else {
            return true;
        };
        if let Err(error) = self.logs.save_incomplete_replicas(listed) {
            if let Some(suppressed) = FAILED_SAVES.pass(self.now()) {
                ottla_runtime::warn!(%error, suppressed, "cannot save which replicas are incomplete");
            }
            return false;
        }
        *saved = incomplete;
        true
    }

    /// The logs of this broker's replicas of partitions without a leader. This waits neither for a disk nor for a log.
    pub fn leaderless_logs(&self) -> Vec<OttlaReplicaLog> {
        let topics: Vec<_> = self.read().leaderless.values().cloned().collect();
        let mut logs = Vec::new();
        for topic in topics {
            let slots = (0..).map(PartitionIndex).zip(&topic.slots);
            logs.extend(slots.filter_map(|(index, slot)| self.log_of(&topic, index, slot)));
        }
        logs
    }

    fn log_of(&self, topic: &Topic, index: PartitionIndex, slot: &Slot) -> Option<OttlaReplicaLog> {
        let registration = slot.registration().filter(|it| !it.has_leader())?;
        let unreadable = OttlaReplicaLog {
            topic_id: topic.id,
            partition: index,
            leader_epoch: registration.leader_epoch,
            history: UNREADABLE,
            ..Default::default()
        };
        let Ok(partition) = topic.replica(index) else {
            return Some(unreadable);
        };
        // Once the partition knows that it has no leader, nothing is appended to its log or removed from its end.
        if partition.assignment() != Assignment::of(&registration, self.config.node_id()) {
            return None;
        }
        let (reader, histories) = (partition.reader(), &self.returned.histories);
        let (end_offset, epochs) = (reader.log_end_offset(), reader.leader_epochs());
        let entries = epochs.entries();
        // An epoch without records says nothing about the others, unless all records are deleted.
        let count = entries.partition_point(|it| it.start_offset < end_offset);
        let count = count.max(entries.len().min(1));
        let entries = entries[count.saturating_sub(REPORTED_EPOCHS)..count].iter();
        let epochs = entries.map(|it| OttlaEpochStart {
            epoch: it.epoch,
            start_offset: it.start_offset,
        });
        let history = lock(histories).get(&partition.id).copied();
        Some(OttlaReplicaLog {
            history: history.unwrap_or(UNINTERRUPTED),
            end_offset,
            high_watermark: partition.offsets().high_watermark,
            epochs: epochs.collect(),
            ..unreadable
        })
    }
}
