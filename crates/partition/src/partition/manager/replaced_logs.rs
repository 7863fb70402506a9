//! Replaces a log that has disappeared, or that is too damaged to be opened, by an empty one, which copies its leader. That happens
//! only once nothing depends on the replica.

use std::sync::Arc;

use ottla_protocol::ids::TopicPartition;

use super::PartitionManager;
use crate::metadata::image::PartitionRegistration;
use crate::partition::Partition;
use crate::partition::offline::Cause;
use crate::partition::role::{Assignment, Role};
use crate::partition::topic::Slot;

impl PartitionManager {
    /// Have a new log created for a failed one whose directory has disappeared.
    pub(super) fn replace_vanished(&self, partition: &Arc<Partition>) {
        let _guard = self.lock_updates();
        let (index, broker) = (partition.id.partition, self.config.node_id());
        let Some(topic) = self.topic_by_id(partition.topic_id) else {
            return;
        };
        let Some(slot) = topic.slot(index) else {
            return;
        };
        // The mark has raised the partition epoch, so that no earlier request of the leader can add it to the ISR.
        let marked = slot
            .registration()
            .filter(|it| it.is_directory_lost(broker));
        let Some(registration) = marked.filter(|it| self.has_given_way(it)) else {
            return;
        };
        if !self.logs.forget_vanished(partition.log()) {
            return;
        }
        ottla_runtime::warn!(partition = %partition.id, "the directory of the log has disappeared: copying the partition from its leader again");
        let assignment = slot.assignment();
        let role = Role::None;
        slot.apply(Assignment { role, ..assignment }, None);
        let empty = Slot::new(assignment, Some(registration));
        empty.set_offline();
        self.write().put(&Arc::new(topic.with_slot(index, empty)));
        let cause = Cause::transient("the directory of the log has disappeared");
        (self.offline).add(&partition.id, cause, self.clock.monotonic());
    }

    /// Rename one of the `retried` logs that is still damaged, so that a new one is created. The next one waits until
    /// that is in sync. Otherwise a disk that reads nothing for a moment would be filled with copies.
    pub(super) fn set_aside_damaged<'a>(&self, retried: impl Iterator<Item = &'a TopicPartition>) {
        let registration =
            |id: &TopicPartition| self.topic(&id.topic)?.slot(id.partition)?.registration();
        let last = self.offline.last_replaced();
        if last
            .as_ref()
            .and_then(registration)
            .is_some_and(|it| self.has_given_way(&it))
        {
            return;
        }
        for id in retried.filter(|id| self.offline.is_damaged(id)) {
            let _guard = self.lock_updates();
            // The replica has never fetched with this broker epoch, so no request of the leader can add it to the ISR.
            // A leader that is alone in the ISR stays the leader even if it cannot read its own log.
            if !registration(id).is_some_and(|it| self.has_given_way(&it) && it.isr.len() > 1) {
                continue;
            }
            match self.logs.set_aside(id) {
                Ok(kept) => {
                    self.note_incomplete(&|other| other == id);
                    self.offline.set_last_replaced(id, self.clock.monotonic());
                    ottla_runtime::warn!(partition = %id, kept = %kept.unwrap_or_default().display(), "the log is damaged and cannot be opened: copying the partition from its leader again");
                    return;
                }
                Err(error) => {
                    ottla_runtime::warn!(partition = %id, %error, "cannot replace the damaged log");
                }
            }
        }
    }

    /// Whether another replica leads, and this one cannot be elected before it has caught up.
    fn has_given_way(&self, known: &PartitionRegistration) -> bool {
        let broker = self.config.node_id();
        known.has_leader()
            && !known.isr.contains(&broker)
            && !known.eligible_leader_replicas.contains(&broker)
    }
}
