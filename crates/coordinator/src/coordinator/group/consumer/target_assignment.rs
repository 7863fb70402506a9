//! The target assignment of a group epoch: runs the assignor and creates records for the members whose assignment
//! changed.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::ids::TopicId;

use super::group::ConsumerGroup;
use crate::coordinator::group::assignor::{AssignorMember, AssignorMembers};
use crate::coordinator::group::heartbeat_error::HeartbeatError;
use crate::coordinator::group::records::{
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue,
    GroupRecord, TargetTopicPartitions,
};
use crate::coordinator::group::shard_state::ShardState;

impl ConsumerGroup {
    /// The records that update the target assignment to the group epoch.
    ///
    /// # Errors
    /// The assignment would not fit into a batch, or into the broker's memory. It is not computed then.
    pub(super) fn target_records(
        &self,
        shard: &mut ShardState,
    ) -> Result<Vec<GroupRecord>, HeartbeatError> {
        let mut sizes: BTreeMap<TopicId, i32> = BTreeMap::new();
        for name in self.subscribed_names() {
            sizes.extend((shard.topics.by_name(name)).map(|topic| (topic.id, topic.partitions)));
        }
        self.admit_assignment(shard, &sizes)?;
        let mut members = AssignorMembers::new();
        for (id, member) in &self.members {
            let subscribed = self.topics_of(member, &*shard.topics);
            sizes.extend(subscribed.iter().map(|topic| (topic.id, topic.partitions)));
            let member = AssignorMember {
                topics: subscribed.iter().map(|topic| topic.id).collect(),
                previous: self.target.get(id).cloned().unwrap_or_default(),
            };
            members.insert(id.clone(), member);
        }
        let mut records = Vec::new();
        for (id, assignment) in self.assignor(shard).assign(&members, &sizes) {
            if self.target.get(&id) != Some(&assignment) {
                let value = ConsumerGroupTargetAssignmentMemberValue {
                    topic_partitions: TargetTopicPartitions::from_assignment(&assignment),
                };
                let key = self.member_key(&id);
                records.push(GroupRecord::ConsumerGroupTargetAssignmentMember(
                    key,
                    Some(value),
                ));
            }
        }
        records.push(self.target_epoch_record(shard.now.wall.0));
        Ok(records)
    }

    fn admit_assignment(
        &self,
        shard: &mut ShardState,
        sizes: &BTreeMap<TopicId, i32>,
    ) -> Result<(), HeartbeatError> {
        let sizes_of = sizes
            .values()
            .map(|size| usize::try_from(*size).unwrap_or(0));
        let assigned = self.target.values().flat_map(BTreeMap::values);
        let assigned: usize = assigned.map(BTreeSet::len).sum();
        let more = sizes_of.sum::<usize>().saturating_sub(assigned);
        shard.check_assignment(&self.id, more, assigned == 0 && self.members.len() == 1)?;
        Ok(shard.memory.admit(&self.id, self.footprint_with(sizes))?)
    }

    /// The record with which the target assignment belongs to the group epoch, computed at `timestamp`.
    pub(super) fn target_epoch_record(&self, timestamp: i64) -> GroupRecord {
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.epoch,
            assignment_timestamp: timestamp,
        };
        GroupRecord::ConsumerGroupTargetAssignmentMetadata(self.key(), Some(value))
    }
}
