//! Upgrade of a classic group with members to a consumer group (`ConsumerGroup.fromClassicGroup`).

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;

use super::draft::Draft;
use super::group::ConsumerGroup;
use super::member::Member;
use crate::group::assignor::Assignment;
use crate::group::classic::ClassicGroup;
use crate::group::consumer_protocol::{Subscription, TopicIndexes, decode_assignment};
use crate::group::heartbeat_error::{HeartbeatError, reject};
use crate::group::member_state::MemberState;
use crate::group::modern_group::INITIAL_EPOCH;
use crate::group::records::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupTargetAssignmentMemberValue, GroupRecord,
    MemberMetadata, TargetTopicPartitions,
};
use crate::group::shard_state::ShardState;
use crate::group::topics::Topics;

type Partitions = BTreeSet<(TopicId, i32)>;

const CUSTOM_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default assignor before re-attempting the upgrade";

impl ConsumerGroup {
    /// The upgraded group with the records that create it. Every member gets the generation as its epoch, and keeps the
    /// partitions that the leader assigned to it.
    pub(in crate::group) fn from_classic(
        id: &str,
        classic: &ClassicGroup,
        shard: &ShardState,
    ) -> Result<(Self, Vec<GroupRecord>), HeartbeatError> {
        check(id, classic, shard)?;
        let mut draft = Draft::new(&Self::new(Arc::from(id)));
        let epoch = classic.generation();
        let mut members = Vec::new();
        for (record, protocols) in classic.member_records() {
            members.push(member(id, record, protocols, epoch, &*shard.topics)?);
        }
        let mut assigned = Partitions::new();
        let all_distinct = (members.iter())
            .flat_map(|member| &member.assigned)
            .flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)))
            .all(|partition| assigned.insert(partition));
        if !all_distinct {
            // Apache Kafka cannot load a consumer group in which a partition has two owners.
            return upgrade_error(id, CUSTOM_ASSIGNOR);
        }
        withhold_owned_partitions(&mut members, assigned.clone());
        for member in &members {
            let key = draft.group.member_key(&member.id);
            let value = member.metadata_record();
            draft.push(GroupRecord::ConsumerGroupMemberMetadata(key, Some(value)));
        }
        let hash = draft.group.compute_metadata_hash(&*shard.topics);
        // A topic may have grown since the leader's assignment, or members may have changed. Without the hash, the group
        // gets a new assignment even if the upgrade only replaces a static member.
        let is_complete =
            !classic.is_rebalancing() && draft.group.is_covered_by(&assigned, &*shard.topics);
        let hash = if is_complete { hash } else { 0 };
        // The generation is 0 during the first rebalance, and a member with that epoch would not have joined.
        draft.push(draft.group.epoch_record(epoch.max(INITIAL_EPOCH), hash));
        for member in &members {
            let key = draft.group.member_key(&member.id);
            let value = ConsumerGroupTargetAssignmentMemberValue {
                topic_partitions: TargetTopicPartitions::from_assignment(&member.assigned),
            };
            draft.push(GroupRecord::ConsumerGroupTargetAssignmentMember(
                key,
                Some(value),
            ));
        }
        draft.push(draft.group.target_epoch_record(0));
        for member in &members {
            draft.push(draft.group.current_record(member));
        }
        Ok((draft.group, draft.records))
    }

    /// Whether `assigned` has all partitions of the subscribed topics.
    fn is_covered_by(&self, assigned: &Partitions, topics: &dyn Topics) -> bool {
        let names = self.subscribed_names().into_iter();
        names
            .filter_map(|name| topics.by_name(name))
            .all(|topic| (0..topic.partitions).all(|index| assigned.contains(&(topic.id, index))))
    }
}

/// Whether the group can be upgraded (`GroupMetadataManager.validateOnlineUpgrade`).
fn check(id: &str, classic: &ClassicGroup, shard: &ShardState) -> Result<(), HeartbeatError> {
    let reason = if !shard.config.migration_policy.allows_upgrade() {
        "online upgrade is disabled"
    } else if !classic.is_consumer_group() {
        "the group does not use the consumer embedded protocol"
    } else if classic.member_count() > shard.config.consumer_max_size {
        "the group size exceeds the consumer group maximum size"
    } else {
        return Ok(());
    };
    upgrade_error(id, reason)
}

fn upgrade_error<T>(id: &str, reason: &str) -> Result<T, HeartbeatError> {
    let message = format!("Cannot upgrade classic group {id} to consumer group because {reason}.");
    reject(ResponseError::GroupIdNotFound, message)
}

fn member(
    group: &str,
    record: MemberMetadata,
    supported_protocols: Vec<ClassicProtocol>,
    epoch: i32,
    topics: &dyn Topics,
) -> Result<Member, HeartbeatError> {
    let malformed = "the embedded consumer protocol is malformed";
    let Some(subscription) = Subscription::decode(&record.subscription.0) else {
        return upgrade_error(group, malformed);
    };
    let (assigned, has_user_data) = match &*record.assignment.0 {
        // It has just joined.
        [] => (Vec::new(), false),
        assignment => match decode_assignment(assignment) {
            Some(decoded) => decoded,
            None => return upgrade_error(group, malformed),
        },
    };
    if has_user_data {
        // A custom assignor keeps state in the user data, which would be lost.
        return upgrade_error(group, CUSTOM_ASSIGNOR);
    }
    let assigned = by_id(assigned, topics);
    let owned = by_id(subscription.owned, topics);
    Ok(Member {
        id: record.member_id.into(),
        instance_id: record.group_instance_id.map(Arc::from),
        rack_id: subscription
            .rack_id
            .filter(|rack| !rack.is_empty())
            .map(Arc::from),
        client_id: record.client_id.into(),
        client_host: record.client_host.into(),
        topics: subscription
            .topics
            .iter()
            .map(|name| Arc::from(&**name))
            .collect(),
        regex: None,
        rebalance_timeout_ms: record.rebalance_timeout,
        server_assignor: None,
        classic: Some(ClassicMemberMetadata {
            session_timeout_ms: record.session_timeout,
            supported_protocols,
        }),
        epoch,
        previous_epoch: epoch,
        state: MemberState::Stable,
        assigned,
        pending_revocation: owned,
        ..Member::default()
    })
}

fn by_id(named: Vec<TopicIndexes>, topics: &dyn Topics) -> Assignment {
    let mut assignment = Assignment::new();
    for (name, indexes) in named {
        if let Some(topic) = topics.by_name(&name).filter(|_| !indexes.is_empty()) {
            assignment.entry(topic.id).or_default().extend(indexes);
        }
    }
    assignment
}

/// A cooperative consumer may not know yet that the generation revokes partitions from it. Partitions that it reported
/// as owned, and that no member was assigned, are therefore held back until it has revoked them.
/// `ConsumerGroup.fromClassicGroup` only considers the assignments; the simulation with cooperative consumers shows
/// that partitions then get two owners. If several members report a partition, the first one counts as its owner.
fn withhold_owned_partitions(members: &mut [Member], mut taken: Partitions) {
    for member in members {
        member.pending_revocation.retain(|topic, indexes| {
            indexes.retain(|index| taken.insert((*topic, *index)));
            !indexes.is_empty()
        });
        if !member.pending_revocation.is_empty() {
            member.state = MemberState::Unrevoked;
        }
    }
}
