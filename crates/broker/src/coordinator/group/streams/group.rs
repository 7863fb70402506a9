//! A streams group: its epochs, topology, members and assignments, and the records that store them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ottla_protocol::ResponseError;

use super::current_assignment::Holders;
use super::member::{Member, TaskOffsets};
use super::tasks::{self, CurrentTasks, Tasks, each, each_active};
use super::topology::sources;
use super::{LEAVE, LEAVE_STATIC, member};
use crate::coordinator::group::draft::Replay;
use crate::coordinator::group::kind::INITIAL_EPOCH;
use crate::coordinator::group::member_state::MemberState;
use crate::coordinator::group::records::{
    GroupRecord, StreamsGroupKey, StreamsGroupMemberKey, StreamsGroupMetadataValue,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyValue,
};
use crate::coordinator::group::shard_state::ShardState;
use crate::coordinator::group::timer::TimerKey;

/// A streams group.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::coordinator::group) struct StreamsGroup {
    pub(super) id: Arc<str>,
    /// Epoch, hash of the topics, and the configs of the last assignment.
    pub(super) metadata: StreamsGroupMetadataValue,
    pub(super) topology: Option<Arc<StreamsGroupTopologyValue>>,
    /// The epoch for which the target assignment was computed; -1 if it was deleted.
    pub(super) target_epoch: i32,
    /// When the target assignment was computed, ms since the Unix epoch; 0 if the next one need not wait.
    pub(super) target_timestamp: i64,
    pub(super) target: BTreeMap<Arc<str>, Tasks>,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    /// Member id by `group.instance.id`.
    pub(super) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// The members that have each task.
    holders: HashMap<Arc<str>, BTreeMap<i32, Holders>>,
    /// What only this broker knows; lost when another one takes over.
    pub(super) volatile: Volatile,
}

/// State of a group that is not in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Volatile {
    /// Increases whenever a member that answers interactive queries gets other tasks.
    pub(super) endpoint_epoch: i32,
    /// The member that asked all others to shut down.
    pub(super) shutdown_requested_by: Option<Arc<str>>,
    pub(super) offsets: BTreeMap<Arc<str>, TaskOffsets>,
}

impl Replay for StreamsGroup {
    fn replay(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::StreamsGroupMetadata(_, Some(value)) => self.metadata = value,
            GroupRecord::StreamsGroupTopology(_, value) => self.topology = value.map(Arc::new),
            GroupRecord::StreamsGroupMemberMetadata(key, Some(value)) => {
                self.update_member(key.member_id.into(), |member| member.replay_metadata(value));
            }
            GroupRecord::StreamsGroupMemberMetadata(key, None) => {
                self.remove_member(&key.member_id);
            }
            GroupRecord::StreamsGroupTargetAssignmentMetadata(_, value) => {
                self.target_epoch = value.as_ref().map_or(-1, |value| value.assignment_epoch);
                self.target_timestamp = value.map_or(0, |value| value.assignment_timestamp);
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, Some(value)) => {
                let target = Tasks {
                    active: tasks::from_target_record(value.active_tasks),
                    standby: tasks::from_target_record(value.standby_tasks),
                    warmup: tasks::from_target_record(value.warmup_tasks),
                };
                self.target.insert(key.member_id.into(), target);
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, None) => {
                self.target.remove(&*key.member_id);
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(value)) => {
                self.update_member(key.member_id.into(), |member| member.replay_current(&value));
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, None)
                if self.members.contains_key(&*key.member_id) =>
            {
                self.update_member(key.member_id.into(), |member| {
                    member.epoch = LEAVE;
                    member.previous_epoch = LEAVE;
                    member.assigned = CurrentTasks::default();
                    member.pending_revocation = CurrentTasks::default();
                });
            }
            _ => {}
        }
    }
}

impl StreamsGroup {
    /// A group without members.
    pub(in crate::coordinator::group) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            metadata: StreamsGroupMetadataValue {
                epoch: INITIAL_EPOCH,
                ..StreamsGroupMetadataValue::default()
            },
            topology: None,
            target_epoch: INITIAL_EPOCH,
            target_timestamp: 0,
            target: BTreeMap::new(),
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            holders: HashMap::new(),
            volatile: Volatile::default(),
        }
    }

    fn update_member(&mut self, id: Arc<str>, update: impl FnOnce(&mut Member)) {
        let before = self.members.remove(&id);
        if let Some(before) = &before {
            self.remove_holder(before);
            self.remove_instance(before);
        }
        let mut member = before.unwrap_or_else(|| Member::new(id.clone()));
        update(&mut member);
        for (role, subtopology, partition) in held(&member) {
            let partitions = self.holders.entry(subtopology.clone()).or_default();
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
            self.remove_instance(&member);
        }
        self.volatile.offsets.remove(id);
        if self.members.is_empty() {
            self.volatile.shutdown_requested_by = None;
        }
    }

    fn remove_holder(&mut self, member: &Member) {
        for (role, subtopology, partition) in held(member) {
            let Some(partitions) = self.holders.get_mut(subtopology) else {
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
                self.holders.remove(subtopology);
            }
        }
    }

    /// Forget the member's instance id, unless a new instance has taken it over.
    fn remove_instance(&mut self, member: &Member) {
        let Some(instance_id) = &member.instance_id else {
            return;
        };
        if self.static_members.get(instance_id) == Some(&member.id) {
            self.static_members.remove(instance_id);
        }
    }

    /// Free the memory of members and tasks that the group no longer has.
    pub(in crate::coordinator::group) fn release_unused(&mut self) {
        let members = &self.members;
        (self.volatile.offsets).retain(|id, _| members.contains_key(id));
        if self.members.is_empty() && self.target.is_empty() {
            self.members.clear();
            self.static_members.clear();
            self.target.clear();
            self.holders.shrink_to_fit();
            self.volatile.offsets.clear();
        }
    }

    /// Whether the group has a member with this id.
    pub(in crate::coordinator::group) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    /// The current and the previous epoch of a member.
    #[cfg(test)]
    pub(in crate::coordinator::group) fn epochs_of(&self, id: &str) -> Option<(i32, i32)> {
        let member = self.members.get(id)?;
        Some((member.epoch, member.previous_epoch))
    }

    /// The group without what only this broker knows.
    #[cfg(test)]
    pub(in crate::coordinator::group) fn stored(&self) -> Self {
        Self {
            volatile: Volatile::default(),
            ..self.clone()
        }
    }

    /// The members that have a task or still have to revoke it.
    pub(super) fn holders(&self, subtopology: &str, partition: i32) -> Option<&Holders> {
        self.holders.get(subtopology)?.get(&partition)
    }

    /// Epoch of the topology; -1 if there is none.
    pub(super) fn topology_epoch(&self) -> i32 {
        self.topology.as_ref().map_or(-1, |topology| topology.epoch)
    }

    /// Whether all topics of the topology exist with the right number of partitions.
    pub(super) fn is_ready(&self) -> bool {
        self.topology.is_some() && self.metadata.validated_topology_epoch == self.topology_epoch()
    }

    /// Whether the member has yet to confirm the revocation of tasks.
    pub(in crate::coordinator::group) fn is_revoking(&self, id: &str) -> bool {
        let member = self.members.get(id);
        // A static member that restarts has its session timeout to come back.
        let member = member.filter(|member| member.epoch != LEAVE_STATIC);
        member.is_some_and(|member| member.state == MemberState::Unrevoked)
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

    /// Whether the group has no members.
    pub(in crate::coordinator::group) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Number of members.
    pub(in crate::coordinator::group) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// State name as returned by the APIs.
    pub(in crate::coordinator::group) fn state_name(&self) -> &'static str {
        let mut members = self.members.values();
        if self.is_empty() {
            "Empty"
        } else if !self.is_ready() {
            "NotReady"
        } else if self.metadata.epoch > self.target_epoch {
            "Assigning"
        } else if members.all(|member| member.is_reconciled_to(self.target_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether the application reads the topic, as long as the group has members.
    pub(in crate::coordinator::group) fn is_subscribed(&self, topic: &str) -> bool {
        !self.is_empty() && self.subtopology_of(topic).is_some()
    }

    /// The subtopology that reads the topic.
    fn subtopology_of(&self, topic: &str) -> Option<&str> {
        let mut subtopologies = self.topology.as_ref()?.subtopologies.iter();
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

    /// Validate an offset fetch (`StreamsGroup.validateOffsetFetch`).
    pub(in crate::coordinator::group) fn check_offset_fetch(
        &self,
        member_id: Option<&str>,
        epoch: i32,
    ) -> Result<(), ResponseError> {
        let Some(member_id) = member_id.filter(|id| !id.is_empty() || epoch >= 0) else {
            return Ok(());
        };
        match self.members.get(member_id) {
            None => Err(ResponseError::UnknownMemberId),
            Some(member) if member.epoch != epoch => Err(ResponseError::StaleMemberEpoch),
            Some(_) => Ok(()),
        }
    }

    /// The records that delete the group.
    pub(in crate::coordinator::group) fn tombstones(&self) -> Vec<GroupRecord> {
        let mut records = Vec::new();
        for id in self.members.keys() {
            records.extend(self.member_tombstones(id));
        }
        records.push(GroupRecord::StreamsGroupTargetAssignmentMetadata(
            self.key(),
            None,
        ));
        records.push(GroupRecord::StreamsGroupTopology(self.key(), None));
        records.push(GroupRecord::StreamsGroupMetadata(self.key(), None));
        records
    }

    /// The records that delete a member.
    pub(super) fn member_tombstones(&self, id: &str) -> [GroupRecord; 3] {
        [
            GroupRecord::StreamsGroupCurrentMemberAssignment(self.member_key(id), None),
            GroupRecord::StreamsGroupTargetAssignmentMember(self.member_key(id), None),
            GroupRecord::StreamsGroupMemberMetadata(self.member_key(id), None),
        ]
    }

    /// The record of the group's next epoch; `update` changes its other fields.
    pub(super) fn epoch_record(
        &self,
        update: impl FnOnce(&mut StreamsGroupMetadataValue),
    ) -> GroupRecord {
        let mut value = self.metadata.clone();
        value.epoch = value.epoch.saturating_add(1);
        update(&mut value);
        GroupRecord::StreamsGroupMetadata(self.key(), Some(value))
    }

    /// The record of a target assignment for the current group epoch.
    pub(super) fn target_epoch_record(&self, timestamp: i64) -> GroupRecord {
        let value = StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.metadata.epoch,
            assignment_timestamp: timestamp,
        };
        GroupRecord::StreamsGroupTargetAssignmentMetadata(self.key(), Some(value))
    }

    /// The record of a member's target assignment.
    pub(super) fn target_record(&self, id: &str, target: &Tasks) -> GroupRecord {
        let value = member::target_record(target);
        GroupRecord::StreamsGroupTargetAssignmentMember(self.member_key(id), Some(value))
    }

    /// The record of a member's identity.
    pub(super) fn member_record(&self, member: &Member) -> GroupRecord {
        let key = self.member_key(&member.id);
        GroupRecord::StreamsGroupMemberMetadata(key, Some(member.metadata_record()))
    }

    /// The record of a member's epoch and current assignment.
    pub(super) fn current_record(&self, member: &Member) -> GroupRecord {
        let key = self.member_key(&member.id);
        GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(member.current_record()))
    }

    pub(super) fn key(&self) -> StreamsGroupKey {
        StreamsGroupKey {
            group_id: self.id.to_string(),
        }
    }

    fn member_key(&self, id: &str) -> StreamsGroupMemberKey {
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
