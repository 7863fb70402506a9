//! What consumer, share and streams groups have in common (`ModernGroup`): the coordinator assigns their work.
//!
//! Each change of the group bumps its epoch. A target assignment is computed for that epoch, and each member moves
//! towards its part of it with its heartbeats. The state is the result of the group's records.
//!
//! Only the computation of a target assignment walks the members. What else depends on all of them is counted as records
//! are replayed, and a copy of the group shares its maps with the original.

use std::fmt::Debug;
use std::sync::Arc;

use ottla_protocol::ResponseError;

use super::heartbeat_error::{HeartbeatError, reject};
use super::many_partitions::MANY_PARTITIONS;
use super::member_state::MemberState;
use super::rebalances::member_name;
use super::records::{ConsumerGroupKey, ConsumerGroupMemberKey, GroupRecord};
use super::shard_state::ShardState;
use super::shared_map::SharedMap;
use super::tally::Tally;

/// Epoch of a new group. Its first member joins in the next one.
pub(super) const INITIAL_EPOCH: i32 = 1;
/// Epoch of a member that has left, and of a request to leave.
pub(super) const LEAVE: i32 = -1;
/// Epoch of a static member that has left temporarily, and of the request to do so.
pub(super) const LEAVE_STATIC: i32 = -2;

/// A type of group. Its value is the state that only groups of this type have.
pub(super) trait GroupType: Clone + Default {
    /// A member.
    type Member: ModernMember + Clone + Debug + PartialEq;
    /// What a member is assigned.
    type Assignment: Clone + Debug + PartialEq;

    /// Apply a record of the group, except for the tombstone of the group itself.
    fn replay(group: &mut ModernGroup<Self>, record: GroupRecord);

    /// The records that delete a member.
    fn member_tombstones(group: &ModernGroup<Self>, id: &str) -> [GroupRecord; 3];

    /// A member joins, changes or leaves.
    fn count_member(&mut self, before: Option<&Self::Member>, after: Option<&Self::Member>);

    /// The target assignment of a member changes.
    fn count_target(&mut self, before: Option<&Self::Assignment>, after: Option<&Self::Assignment>);

    /// The memory that counts for the member `id` of `group` alone.
    fn member_bytes(
        group: &str,
        id: &str,
        member: &Self::Member,
        target: Option<&Self::Assignment>,
    ) -> usize;

    /// Number of partitions or tasks.
    fn size(assignment: &Self::Assignment) -> usize;
}

/// A member of any of these groups.
pub(super) trait ModernMember {
    /// The member epoch.
    fn epoch(&self) -> i32;

    /// The epoch before; a delayed or retried request may still carry it.
    #[cfg(test)]
    fn previous_epoch(&self) -> i32;

    /// Its client id and its host.
    fn client(&self) -> (&str, &str);

    /// Its progress towards the target assignment.
    fn state(&self) -> MemberState;

    /// Number of partitions or tasks that it has, or still has to revoke.
    fn size(&self) -> usize;

    /// Validate the member epoch in a request for offsets.
    fn check_epoch(&self, epoch: i32) -> Result<(), ResponseError> {
        match epoch == self.epoch() {
            true => Ok(()),
            false => Err(ResponseError::StaleMemberEpoch),
        }
    }
}

/// A consumer, share or streams group.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ModernGroup<T: GroupType> {
    pub(super) id: Arc<str>,
    /// Bumped on every change that needs a new assignment.
    pub(super) epoch: i32,
    /// Hash of the group's topics at that epoch.
    pub(super) metadata_hash: i64,
    /// The epoch for which the target assignment was computed; -1 if it was deleted.
    pub(super) target_epoch: i32,
    /// When it was computed, ms since the Unix epoch; 0 if the next one need not wait.
    target_timestamp: i64,
    /// Changed only by [`Self::replay_target`].
    pub(super) target: SharedMap<Arc<str>, T::Assignment>,
    /// Changed only by [`Self::set_member`].
    pub(super) members: SharedMap<Arc<str>, T::Member>,
    /// The epochs of the members that are stable.
    stable: Tally<i32>,
    /// The sum of [`GroupType::member_bytes`].
    pub(super) member_bytes: usize,
    /// Member id by `group.instance.id`. Share groups have no static members.
    pub(super) static_members: SharedMap<Arc<str>, Arc<str>>,
    pub(super) specific: T,
}

impl<T: GroupType> ModernGroup<T> {
    /// A group without members.
    pub(super) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: INITIAL_EPOCH,
            metadata_hash: 0,
            target_epoch: INITIAL_EPOCH,
            target_timestamp: 0,
            target: SharedMap::default(),
            members: SharedMap::default(),
            stable: Tally::default(),
            member_bytes: 0,
            static_members: SharedMap::default(),
            specific: T::default(),
        }
    }

    /// Apply a record of the group, except for the tombstone of the group itself.
    pub(super) fn replay(&mut self, record: GroupRecord) {
        T::replay(self, record);
    }

    /// Apply the record of the target assignment's epoch and timestamp, or its tombstone.
    pub(super) fn replay_target_epoch(&mut self, value: Option<(i32, i64)>) {
        (self.target_epoch, self.target_timestamp) = value.unwrap_or((-1, 0));
    }

    /// Apply the record of a member's target assignment, or its tombstone.
    pub(super) fn replay_target(&mut self, member: String, target: Option<T::Assignment>) {
        let (before, after) = (self.target.get(&*member), target.as_ref());
        if let Some(known) = self.members.get(&*member) {
            self.member_bytes += T::member_bytes(&self.id, &member, known, after);
            self.member_bytes -= T::member_bytes(&self.id, &member, known, before);
        }
        self.specific.count_target(before, after);
        self.target.set(member.into(), target);
    }

    /// Add or replace a member, or with `None` remove it.
    pub(super) fn set_member(&mut self, id: Arc<str>, member: Option<T::Member>) {
        let (before, after) = (self.members.get(&id), member.as_ref());
        let target = self.target.get(&id);
        let bytes = |member| T::member_bytes(&self.id, &id, member, target);
        self.member_bytes = self.member_bytes + after.map_or(0, bytes) - before.map_or(0, bytes);
        let epochs = [before, after].map(|member| member.and_then(stable_epoch));
        self.stable.replace(epochs[0].as_ref(), epochs[1].as_ref());
        self.specific.count_member(before, after);
        self.members.set(id, member);
    }

    /// Whether the member has, or is to get, so much that a step towards its target is a long computation.
    pub(super) fn is_member_large(&self, id: &str) -> bool {
        let current = self.members.get(id).map_or(0, ModernMember::size);
        current + self.target.get(id).map_or(0, T::size) >= MANY_PARTITIONS
    }

    /// Panic unless the counts that all types of groups have are what a walk over the members finds.
    #[cfg(test)]
    pub(super) fn recount_members(&self) {
        let members = || self.members.values();
        self.stable
            .assert_counts(members().filter_map(stable_epoch));
        let is_reconciled = members().all(|member| self.has_target(member));
        assert_eq!(self.is_reconciled(), is_reconciled);
        let bytes = (self.members.iter())
            .map(|(id, member)| T::member_bytes(&self.id, id, member, self.target.get(id)));
        assert_eq!(self.member_bytes, bytes.sum::<usize>());
    }

    /// Forget the instance id of `member`, unless a new instance has taken it over.
    pub(super) fn release_instance(&mut self, instance_id: Option<&str>, member: &str) {
        let Some(instance_id) = instance_id else {
            return;
        };
        if (self.static_members.get(instance_id)).is_some_and(|current| **current == *member) {
            self.static_members.remove(instance_id);
        }
    }

    /// Whether the group has no members.
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Number of members.
    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Whether the group has a member with this id.
    pub(super) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    /// Whether a member that joins would exceed `max_size`. The new instance of a static member takes the place of the
    /// old one (KAFKA-20601).
    pub(super) fn is_full_for(&self, id: &str, instance_id: Option<&str>, max_size: usize) -> bool {
        let is_known = self.members.contains_key(id)
            || instance_id.is_some_and(|id| self.static_members.contains_key(id));
        !is_known && self.members.len() >= max_size
    }

    /// The member, if it exists and no other one has its instance id.
    pub(super) fn known_member(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Result<&T::Member, HeartbeatError> {
        let unknown = |message| HeartbeatError(ResponseError::UnknownMemberId, message);
        if let Some(instance_id) = instance_id {
            let current = self.static_members.get(instance_id);
            let current =
                current.ok_or_else(|| unknown(format!("Instance id {instance_id} is unknown.")))?;
            if **current != *id {
                let message = format!(
                    "Static member {id} with instance id {instance_id} was fenced by member {current}."
                );
                return reject(ResponseError::FencedInstanceId, message);
            }
        }
        let (member, group) = (self.members.get(id), &self.id);
        member.ok_or_else(|| unknown(format!("Member {id} is not a member of group {group}.")))
    }

    /// The current and the previous epoch of a member.
    #[cfg(test)]
    pub(super) fn epochs_of(&self, id: &str) -> Option<(i32, i32)> {
        let member = self.members.get(id)?;
        Some((member.epoch(), member.previous_epoch()))
    }

    /// Whether the member has yet to confirm a revocation.
    pub(super) fn is_revoking(&self, id: &str) -> bool {
        let member = self.members.get(id);
        // A static member that restarts has its session timeout to come back.
        let member = member.filter(|member| member.epoch() != LEAVE_STATIC);
        member.is_some_and(|member| member.state() == MemberState::Unrevoked)
    }

    fn has_target(&self, member: &T::Member) -> bool {
        member.state() == MemberState::Stable && member.epoch() == self.target_epoch
    }

    /// Whether the target assignment is that of the group epoch, and `member` has its whole part of it.
    pub(super) fn is_up_to_date(&self, member: &T::Member) -> bool {
        self.epoch == self.target_epoch && self.has_target(member)
    }

    /// Whether all members have their complete target assignment.
    pub(super) fn is_reconciled(&self) -> bool {
        self.stable.get(&self.target_epoch) == self.members.len()
    }

    /// Whether a member still lacks its part of the assignment for the group epoch.
    pub(super) fn is_rebalancing(&self) -> bool {
        !self.is_empty() && (self.needs_assignment() || !self.is_reconciled())
    }

    /// A member, for events.
    pub(super) fn member_name(&self, id: &str) -> Option<String> {
        let (client_id, host) = self.members.get(id)?.client();
        Some(member_name(id, client_id, host))
    }

    /// A member that has yet to confirm a revocation, and how it does that, for events.
    pub(super) fn late_member(&self) -> Option<String> {
        let name = self.member_name(self.members.keys().find(|id| self.is_revoking(id))?)?;
        Some(format!("{name} to poll"))
    }

    /// Whether the target assignment is older than the group epoch.
    pub(super) fn needs_assignment(&self) -> bool {
        self.epoch > self.target_epoch
    }

    /// Whether the last target assignment is at least `interval_ms` old.
    pub(super) fn may_assign(&self, shard: &ShardState, interval_ms: i32) -> bool {
        let passed_ms = shard.now.wall.0.saturating_sub(self.target_timestamp);
        // The wall clock may have been set back.
        self.target_timestamp == 0 || !(0..i64::from(interval_ms)).contains(&passed_ms)
    }

    /// The name in the APIs of the state of a group whose members revoke before others receive.
    pub(super) fn assignment_state(&self) -> &'static str {
        if self.is_empty() {
            "Empty"
        } else if self.needs_assignment() {
            "Assigning"
        } else if self.is_reconciled() {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Validate an offset fetch (`validateOffsetFetch`).
    pub(super) fn check_offset_fetch(
        &self,
        member_id: Option<&str>,
        epoch: i32,
    ) -> Result<(), ResponseError> {
        let Some(member_id) = member_id.filter(|id| !id.is_empty() || epoch >= 0) else {
            return Ok(());
        };
        let member = self.members.get(member_id);
        member
            .ok_or(ResponseError::UnknownMemberId)?
            .check_epoch(epoch)
    }

    /// The records that delete all members.
    pub(super) fn tombstones_of_members(&self) -> Vec<GroupRecord> {
        let ids = self.members.keys();
        ids.flat_map(|id| T::member_tombstones(self, id)).collect()
    }

    /// The key of the records of a consumer or share group.
    pub(super) fn key(&self) -> ConsumerGroupKey {
        ConsumerGroupKey {
            group_id: self.id.to_string(),
        }
    }

    /// The key of the records of a member of a consumer or share group.
    pub(super) fn member_key(&self, id: &str) -> ConsumerGroupMemberKey {
        ConsumerGroupMemberKey {
            group_id: self.id.to_string(),
            member_id: id.to_owned(),
        }
    }
}

fn stable_epoch(member: &impl ModernMember) -> Option<i32> {
    (member.state() == MemberState::Stable).then(|| member.epoch())
}
