//! The target assignment of a group epoch: runs the assignor and creates records for the members whose assignment
//! changed.

use std::collections::{BTreeMap, HashMap};

use ottla_protocol::ids::TopicId;

use super::group::ConsumerGroup;
use crate::group::assignor::{GroupSpec, partition_count};
use crate::group::heartbeat_error::HeartbeatError;
use crate::group::records::{
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue,
    GroupRecord, TargetTopicPartitions,
};
use crate::group::shard_state::ShardState;
use crate::group::topics::Topic;

impl ConsumerGroup {
    /// The records that update the target assignment to the group epoch.
    ///
    /// # Errors
    /// The assignment would not fit into a batch, or into the broker's memory. It is not computed then.
    pub(super) fn target_records(
        &self,
        shard: &mut ShardState,
    ) -> Result<Vec<GroupRecord>, HeartbeatError> {
        // One view of each topic, whatever changes in the meantime.
        let topics = self.subscribed_names().into_iter();
        let topics: HashMap<&str, Topic> = topics
            .filter_map(|name| Some((name, shard.topics.by_name(name)?)))
            .collect();
        let sizes = topics.values().map(|topic| (topic.id, topic.partitions));
        let sizes: BTreeMap<TopicId, i32> = sizes.collect();
        self.admit_assignment(shard, &sizes)?;
        let members = self.members.iter().map(|(id, member)| {
            let subscription = (&member.topics, member.regex.as_deref());
            (subscription, self.target.get(id))
        });
        let spec = GroupSpec::new(members, |(names, regex)| {
            let by_regex = regex.into_iter().flat_map(|regex| self.matched_by(regex));
            let names = names.iter().map(|name| &**name).chain(by_regex);
            (names.filter_map(|name| Some(topics.get(name)?.id))).collect()
        });
        let assigned = self.assignor(shard).assign_to(&spec, &sizes);
        let mut records = Vec::new();
        for (id, assignment) in self.members.keys().zip(assigned) {
            if self.target.get(id) != Some(&assignment) {
                let value = ConsumerGroupTargetAssignmentMemberValue {
                    topic_partitions: TargetTopicPartitions::from_assignment(&assignment),
                };
                let key = self.member_key(id);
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
        let assigned: usize = self.target.values().map(partition_count).sum();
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
