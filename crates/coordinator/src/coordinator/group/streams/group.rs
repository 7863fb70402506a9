//! A streams group: its epochs, topology, members and assignments, and the records that store them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ottla_protocol::ResponseError;

use super::current_assignment::Holders;
use super::member::{self, Member, TaskOffsets};
use super::tasks::{self, CurrentTasks, Tasks, each, each_active};
use super::topology::sources;
use crate::coordinator::group::member_state::MemberState;
use crate::coordinator::group::modern_group::{GroupType, LEAVE, ModernGroup};
use crate::coordinator::group::records::{
    GroupRecord, StreamsGroupKey, StreamsGroupMemberKey, StreamsGroupMetadataValue,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyValue,
};
use crate::coordinator::group::shard_state::ShardState;
use crate::coordinator::group::timer::TimerKey;

/// A streams group.
pub(in crate::coordinator::group) type StreamsGroup = ModernGroup<Streams>;

/// The state that only streams groups have.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::coordinator::group) struct Streams {
    /// The record of the group epoch, which also says which topology and configs the epoch was validated with.
    pub(super) metadata: StreamsGroupMetadataValue,
    pub(super) topology: Option<Arc<StreamsGroupTopologyValue>>,
    /// The members that have each task.
    holders: HashMap<Arc<str>, BTreeMap<i32, Holders>>,
    /// What only this broker knows; lost when another one takes over.
    pub(super) volatile: TransientState,
}

impl GroupType for Streams {
    type Member = Member;
    type Assignment = Tasks;

    fn replay(group: &mut StreamsGroup, record: GroupRecord) {
        match record {
            GroupRecord::StreamsGroupMetadata(_, Some(value)) => {
                group.epoch = value.epoch;
                group.metadata_hash = value.metadata_hash;
                group.specific.metadata = value;
            }
            GroupRecord::StreamsGroupTopology(_, value) => {
                group.specific.topology = value.map(Arc::new)
            }
            GroupRecord::StreamsGroupMemberMetadata(key, Some(value)) => {
                group.update_member(key.member_id.into(), |member| member.replay_metadata(value));
            }
            GroupRecord::StreamsGroupMemberMetadata(key, None) => {
                group.remove_member(&key.member_id);
            }
            GroupRecord::StreamsGroupTargetAssignmentMetadata(_, value) => {
                let value = value.map(|value| (value.assignment_epoch, value.assignment_timestamp));
                group.replay_target_epoch(value);
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, value) => {
                let target = value.map(|value| Tasks {
                    active: tasks::from_target_record(value.active_tasks),
                    standby: tasks::from_target_record(value.standby_tasks),
                    warmup: tasks::from_target_record(value.warmup_tasks),
                });
                group.replay_target(key.member_id, target);
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(value)) => {
                group.update_member(key.member_id.into(), |member| member.replay_current(&value));
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, None)
                if group.members.contains_key(&*key.member_id) =>
            {
                group.update_member(key.member_id.into(), |member| {
                    member.epoch = LEAVE;
                    member.previous_epoch = LEAVE;
                    member.assigned = CurrentTasks::default();
                    member.pending_revocation = CurrentTasks::default();
                });
            }
            _ => {}
        }
    }

    fn member_tombstones(group: &StreamsGroup, id: &str) -> [GroupRecord; 3] {
        [
            GroupRecord::StreamsGroupCurrentMemberAssignment(group.streams_member_key(id), None),
            GroupRecord::StreamsGroupTargetAssignmentMember(group.streams_member_key(id), None),
            GroupRecord::StreamsGroupMemberMetadata(group.streams_member_key(id), None),
        ]
    }
}

/// State of a group that is not in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TransientState {
    /// Increases whenever a member that answers interactive queries gets other tasks.
    pub(super) endpoint_epoch: i32,
    /// The member that asked all others to shut down.
    pub(super) shutdown_requested_by: Option<Arc<str>>,
    pub(super) offsets: BTreeMap<Arc<str>, TaskOffsets>,
}

impl StreamsGroup {
    fn update_member(&mut self, id: Arc<str>, update: impl FnOnce(&mut Member)) {
        let before = self.members.remove(&id);
        if let Some(before) = &before {
            self.remove_holder(before);
            self.release_instance(before.instance_id.as_deref(), &id);
        }
        let mut member = before.unwrap_or_else(|| Member::new(id.clone()));
        update(&mut member);
        for (role, subtopology, partition) in held(&member) {
            let partitions = self
                .specific
                .holders
                .entry(subtopology.clone())
                .or_default();
            let holders = partitions.entry(partition).or_default();
            holders.of(role).push(id.clone());
        }
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), id.clone());
        }
        self.members.insert(id, member);
    }

    fn remove_member(&mut self, id: &str) {
        if let Some(member) = self.members.remove(id) {
            self.remove_holder(&member);
            self.release_instance(member.instance_id.as_deref(), id);
        }
        self.specific.volatile.offsets.remove(id);
        if self.members.is_empty() {
            self.specific.volatile.shutdown_requested_by = None;
        }
    }

    fn remove_holder(&mut self, member: &Member) {
        for (role, subtopology, partition) in held(member) {
            let Some(partitions) = self.specific.holders.get_mut(subtopology) else {
                continue;
            };
            let Some(holders) = partitions.get_mut(&partition) else {
                continue;
            };
            let of_role = holders.of(role);
            if let Some(at) = of_role.iter().position(|id| *id == member.id) {
                of_role.swap_remove(at);
            }
            if *holders == Holders::default() {
                partitions.remove(&partition);
            }
            if partitions.is_empty() {
                self.specific.holders.remove(subtopology);
            }
        }
    }

    /// Free the memory of members and tasks that the group no longer has.
    pub(in crate::coordinator::group) fn release_unused(&mut self) {
        let members = &self.members;
        (self.specific.volatile.offsets).retain(|id, _| members.contains_key(id));
        if self.release_empty_maps() {
            self.specific.holders.shrink_to_fit();
            self.specific.volatile.offsets.clear();
        }
    }

    /// The group without what only this broker knows.
    #[cfg(test)]
    pub(in crate::coordinator::group) fn stored(&self) -> Self {
        let mut stored = self.clone();
        stored.specific.volatile = TransientState::default();
        stored
    }

    /// The members that have a task or still have to revoke it.
    pub(super) fn holders(&self, subtopology: &str, partition: i32) -> Option<&Holders> {
        self.specific.holders.get(subtopology)?.get(&partition)
    }

    /// Epoch of the topology; -1 if there is none.
    pub(super) fn topology_epoch(&self) -> i32 {
        self.specific
            .topology
            .as_ref()
            .map_or(-1, |topology| topology.epoch)
    }

    /// Whether all topics of the topology exist with the right number of partitions.
    pub(super) fn is_ready(&self) -> bool {
        self.specific.topology.is_some()
            && self.specific.metadata.validated_topology_epoch == self.topology_epoch()
    }

    /// Set the timers of a group that was loaded from the log.
    pub(in crate::coordinator::group) fn handle_loaded(&self, shard: &mut ShardState) {
        for member in self.members.values() {
            self.set_timers(shard, member, false);
        }
    }

    /// Restart the member's session timeout; while it has to revoke tasks, also start its rebalance timeout, which starts
    /// again with each member epoch.
    pub(super) fn set_timers(&self, shard: &mut ShardState, member: &Member, new_epoch: bool) {
        let session_ms = shard.dynamic.streams(&self.id).session_timeout_ms;
        let key = TimerKey::StreamsSession(self.id.clone(), member.id.clone());
        shard.set_timer(key, session_ms.into());
        let key = TimerKey::StreamsRebalance(self.id.clone(), member.id.clone());
        if member.state != MemberState::Unrevoked {
            shard.timers.cancel(&key);
        } else if new_epoch || shard.timers.get(&key).is_none() {
            shard.set_timer(key, member.rebalance_timeout_ms.into());
        }
    }

    /// State name as returned by the APIs.
    pub(in crate::coordinator::group) fn state_name(&self) -> &'static str {
        match self.is_empty() || self.is_ready() {
            true => self.assignment_state(),
            false => "NotReady",
        }
    }

    /// Whether the application reads the topic, as long as the group has members.
    pub(in crate::coordinator::group) fn is_subscribed(&self, topic: &str) -> bool {
        !self.is_empty() && self.subtopology_of(topic).is_some()
    }

    /// The subtopology that reads the topic.
    fn subtopology_of(&self, topic: &str) -> Option<&str> {
        let mut subtopologies = self.specific.topology.as_ref()?.subtopologies.iter();
        let reads = subtopologies.find(|of| sources(of).any(|name| name == topic));
        reads.map(|subtopology| &*subtopology.subtopology_id)
    }

    /// Validate an offset commit (`StreamsGroup.validateOffsetCommit`). A member may commit with an older epoch if it has
    /// had the tasks since then.
    pub(in crate::coordinator::group) fn check_offset_commit<'a>(
        &self,
        member_id: &str,
        epoch: i32,
        partitions: impl IntoIterator<Item = (&'a str, i32)>,
    ) -> Result<(), ResponseError> {
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let unknown = ResponseError::UnknownMemberId;
        let member = self.members.get(member_id).ok_or(unknown)?;
        let has_since = |topic: &str, partition: i32| {
            let subtopology = self.subtopology_of(topic)?;
            let of = [&member.assigned, &member.pending_revocation];
            let mut of = of
                .into_iter()
                .filter_map(|tasks| tasks.active.get(subtopology));
            of.find_map(|partitions| partitions.get(&partition).copied())
        };
        let mut partitions = partitions.into_iter();
        let is_valid = epoch == member.epoch
            || epoch < member.epoch
                && partitions.all(|(topic, at)| has_since(topic, at).is_some_and(|of| epoch >= of));
        match is_valid {
            true => Ok(()),
            false => Err(ResponseError::StaleMemberEpoch),
        }
    }

    /// The records that delete the group.
    pub(in crate::coordinator::group) fn tombstones(&self) -> Vec<GroupRecord> {
        let mut records = self.tombstones_of_members();
        records.push(GroupRecord::StreamsGroupTargetAssignmentMetadata(
            self.streams_key(),
            None,
        ));
        records.push(GroupRecord::StreamsGroupTopology(self.streams_key(), None));
        records.push(GroupRecord::StreamsGroupMetadata(self.streams_key(), None));
        records
    }

    /// The record of the group's next epoch; `update` changes its other fields.
    pub(super) fn epoch_record(
        &self,
        update: impl FnOnce(&mut StreamsGroupMetadataValue),
    ) -> GroupRecord {
        let mut value = self.specific.metadata.clone();
        value.epoch = self.epoch.saturating_add(1);
        update(&mut value);
        GroupRecord::StreamsGroupMetadata(self.streams_key(), Some(value))
    }

    /// The record of a target assignment for the current group epoch.
    pub(super) fn target_epoch_record(&self, timestamp: i64) -> GroupRecord {
        let value = StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.epoch,
            assignment_timestamp: timestamp,
        };
        GroupRecord::StreamsGroupTargetAssignmentMetadata(self.streams_key(), Some(value))
    }

    /// The record of a member's target assignment.
    pub(super) fn target_record(&self, id: &str, target: &Tasks) -> GroupRecord {
        let value = member::target_record(target);
        GroupRecord::StreamsGroupTargetAssignmentMember(self.streams_member_key(id), Some(value))
    }

    /// The record of a member's identity.
    pub(super) fn member_record(&self, member: &Member) -> GroupRecord {
        let key = self.streams_member_key(&member.id);
        GroupRecord::StreamsGroupMemberMetadata(key, Some(member.metadata_record()))
    }

    /// The record of a member's epoch and current assignment.
    pub(super) fn current_record(&self, member: &Member) -> GroupRecord {
        let key = self.streams_member_key(&member.id);
        GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(member.current_record()))
    }

    pub(super) fn streams_key(&self) -> StreamsGroupKey {
        StreamsGroupKey {
            group_id: self.id.to_string(),
        }
    }

    fn streams_member_key(&self, id: &str) -> StreamsGroupMemberKey {
        StreamsGroupMemberKey {
            group_id: self.id.to_string(),
            member_id: id.to_owned(),
        }
    }
}

/// The role that a member has a task in.
#[derive(Clone, Copy)]
enum Role {
    Active,
    Standby,
    Warmup,
}

impl Holders {
    fn of(&mut self, role: Role) -> &mut Vec<Arc<str>> {
        match role {
            Role::Active => &mut self.active,
            Role::Standby => &mut self.standby,
            Role::Warmup => &mut self.warmup,
        }
    }
}

/// The tasks that a member has or still has to revoke.
fn held(member: &Member) -> impl Iterator<Item = (Role, &Arc<str>, i32)> {
    let both = [&member.assigned, &member.pending_revocation];
    both.into_iter().flat_map(|tasks| {
        let active = each_active(&tasks.active).map(|(sub, at, _)| (Role::Active, sub, at));
        let standby = each(&tasks.standby).map(|(sub, at)| (Role::Standby, sub, at));
        let warmup = each(&tasks.warmup).map(|(sub, at)| (Role::Warmup, sub, at));
        active.chain(standby).chain(warmup)
    })
}
