//! A streams group: its epochs, topology, members and assignments, and the records that store them.

use std::sync::Arc;

use ottla_protocol::ResponseError;

use super::current_assignment::Holders;
use super::footprint::{member_bytes, topology_bytes};
use super::member::Member;
use super::missed_tasks::MissedTasks;
use super::reported_offsets::ReportedOffsets;
use super::tasks::{CurrentTasks, Tasks, each, each_active};
use super::topology::{required_topics, sources};
use super::warmup_state::Warmups;
use super::{member, tasks};
use crate::group::assigned_counts::{AssignedCounts, Side};
use crate::group::member_state::MemberState;
use crate::group::modern_group::{GroupType, LEAVE, ModernGroup};
use crate::group::records::{
    GroupRecord, StreamsGroupKey, StreamsGroupMemberKey, StreamsGroupMetadataValue,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyValue,
};
use crate::group::shard_state::ShardState;
use crate::group::shared_map::SharedMap;
use crate::group::timer::TimerKey;
use crate::group::topics::{Topics, metadata_hash};
use crate::group::topics_cache::TopicsCache;

/// A streams group.
pub(in crate::group) type StreamsGroup = ModernGroup<Streams>;

/// The state that only streams groups have.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct Streams {
    /// The record of the group epoch, which also says which topology and configs the epoch was validated with.
    pub(super) metadata: StreamsGroupMetadataValue,
    pub(super) topology: Option<Arc<StreamsGroupTopologyValue>>,
    /// The memory of the topology.
    pub(super) topology_bytes: usize,
    /// The hash of its topics as they are now.
    hash: TopicsCache<i64>,
    /// The members that have each task.
    holders: SharedMap<Arc<str>, SharedMap<i32, Holders>>,
    /// Numbers of tasks by subtopology, in all roles together.
    pub(super) tasks: AssignedCounts<Arc<str>>,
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
                group.specific.topology_bytes = value.as_ref().map_or(0, topology_bytes);
                group.specific.topology = value.map(Arc::new);
                group.specific.hash.reset();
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

    fn count_member(&mut self, before: Option<&Member>, after: Option<&Member>) {
        let [old, new] = [before, after].map(|it| it.into_iter().flat_map(Member::sizes));
        self.tasks.replace(Side::Current, old, new);
        let [old, new] = [before, after].map(|member| member.into_iter().flat_map(held));
        if !old.eq(new) {
            before.into_iter().for_each(|it| self.remove_holder(it));
            after.into_iter().for_each(|it| self.add_holder(it));
        }
    }

    fn count_target(&mut self, before: Option<&Tasks>, after: Option<&Tasks>) {
        let [old, new] = [before, after].map(|tasks| tasks.into_iter().flat_map(Tasks::sizes));
        self.tasks.replace(Side::Target, old, new);
    }

    fn member_bytes(group: &str, _: &str, member: &Member, _: Option<&Tasks>) -> usize {
        member_bytes(group, member)
    }

    fn size(tasks: &Tasks) -> usize {
        tasks.sizes().map(|(_, size)| size).sum()
    }
}

impl Streams {
    fn add_holder(&mut self, member: &Member) {
        for (role, subtopology, partition) in held(member) {
            self.change_holders(subtopology, partition, |holders| {
                holders.for_role(role).push(member.id.clone());
            });
        }
    }

    fn remove_holder(&mut self, member: &Member) {
        for (role, subtopology, partition) in held(member) {
            self.change_holders(subtopology, partition, |holders| {
                let of_role = holders.for_role(role);
                if let Some(at) = of_role.iter().position(|id| *id == member.id) {
                    of_role.swap_remove(at);
                }
            });
        }
    }

    fn change_holders(
        &mut self,
        subtopology: &Arc<str>,
        partition: i32,
        change: impl FnOnce(&mut Holders),
    ) {
        if !self.holders.contains_key(subtopology) {
            (self.holders).insert(subtopology.clone(), SharedMap::default());
        }
        let Some(partitions) = self.holders.get_mut(subtopology) else {
            return;
        };
        let mut holders = partitions.get(&partition).cloned().unwrap_or_default();
        change(&mut holders);
        partitions.set(
            partition,
            Some(holders).filter(|it| *it != Holders::default()),
        );
        if partitions.is_empty() {
            self.holders.remove(subtopology);
        }
    }
}

/// State of a group that is not in the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TransientState {
    /// Increases whenever a member that answers interactive queries gets other tasks.
    pub(super) endpoint_epoch: i32,
    /// The member that asked all others to shut down.
    pub(super) shutdown_requested_by: Option<Arc<str>>,
    pub(super) offsets: ReportedOffsets,
    pub(super) missed_tasks: MissedTasks,
    pub(super) warmups: Warmups,
}

impl StreamsGroup {
    fn update_member(&mut self, id: Arc<str>, update: impl FnOnce(&mut Member)) {
        let known = self.members.get(&id).cloned();
        let mut member = known.unwrap_or_else(|| Member::new(id));
        self.release_instance(member.instance_id.as_deref(), &member.id);
        update(&mut member);
        if let Some(instance_id) = member.instance_id.clone() {
            self.static_members.insert(instance_id, member.id.clone());
        }
        self.set_member(member.id.clone(), Some(member));
    }

    fn remove_member(&mut self, id: &str) {
        let instance_id = self.members.get(id).and_then(|it| it.instance_id.clone());
        self.release_instance(instance_id.as_deref(), id);
        self.set_member(id.into(), None);
        self.specific.volatile.offsets.remove(id);
        self.specific.volatile.missed_tasks.remove(id);
        if self.members.is_empty() {
            self.specific.volatile.shutdown_requested_by = None;
            self.specific.volatile.warmups = Warmups::default();
        }
    }

    /// Forget the offsets of a member whose join could not be stored.
    pub(in crate::group) fn release_unused(&mut self) {
        (self.specific.volatile.offsets).forget_stranger(|id| self.members.contains_key(id));
    }

    /// A hash that changes whenever a topic of the topology is created, deleted or gets more partitions.
    pub(super) fn compute_metadata_hash(&self, topics: &dyn Topics) -> i64 {
        (self.specific.hash).get(topics, || self.hash_topics(topics))
    }

    fn hash_topics(&self, topics: &dyn Topics) -> i64 {
        let names = self.specific.topology.as_deref().map(required_topics);
        metadata_hash(names.into_iter().flatten(), topics)
    }

    /// Panic unless all that the group counts or caches is what a walk over its members finds.
    #[cfg(test)]
    pub(in crate::group) fn recount(&self, topics: &dyn Topics) {
        self.recount_members();
        let (specific, members) = (&self.specific, || self.members.values());
        let target = self.target.values().flat_map(Tasks::sizes);
        (specific.tasks).assert_counts(members().flat_map(Member::sizes), target);
        (specific.volatile.offsets).recount(|id| self.has_member(id));
        let bytes = specific.topology.as_deref().map_or(0, topology_bytes);
        assert_eq!(specific.topology_bytes, bytes);
        assert_eq!(self.compute_metadata_hash(topics), self.hash_topics(topics));
        let (mut expected, mut listed) = (Vec::new(), Vec::new());
        for member in members() {
            expected.extend(held(member).map(|(role, of, at)| (role as usize, of, at, &member.id)));
        }
        for (of, partitions) in specific.holders.iter() {
            for (at, holders) in partitions.iter() {
                for (role, ids) in (0..).zip([&holders.active, &holders.standby, &holders.warmup]) {
                    listed.extend(ids.iter().map(|id| (role, of, *at, id)));
                }
            }
        }
        expected.sort();
        listed.sort();
        assert_eq!(listed, expected);
    }

    /// The group without what only this broker knows.
    #[cfg(test)]
    pub(in crate::group) fn stored(&self) -> Self {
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
    pub(in crate::group) fn handle_loaded(&self, shard: &mut ShardState) {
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
    pub(in crate::group) fn state_name(&self) -> &'static str {
        match self.is_empty() || self.is_ready() {
            true => self.assignment_state(),
            false => "NotReady",
        }
    }

    /// Whether the application reads the topic, as long as the group has members.
    pub(in crate::group) fn is_subscribed(&self, topic: &str) -> bool {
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
    pub(in crate::group) fn check_offset_commit<'a>(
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
    pub(in crate::group) fn tombstones(&self) -> Vec<GroupRecord> {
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

    /// Whether the record of an epoch changes nothing else, as at the end of a warm-up task.
    pub(in crate::group) fn changes_only_epoch(&self, record: &GroupRecord) -> bool {
        *record == self.epoch_record(|_| ())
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
#[derive(Clone, Copy, PartialEq)]
enum Role {
    Active,
    Standby,
    Warmup,
}

impl Holders {
    fn for_role(&mut self, role: Role) -> &mut Vec<Arc<str>> {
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
