//! Reconciles the current assignment of a member with its target assignment, one step at a time
//! (`CurrentAssignmentBuilder`).
//!
//! A member first revokes the partitions that are not in its target, and keeps its epoch until its heartbeat no longer
//! reports them. It then moves to the target epoch and receives the target partitions that have no owner; those that
//! other members still own follow later. This way no partition ever has two owners.
//!
//! A member revokes the topics that it has unsubscribed from at once, without waiting for the next target.

use std::collections::BTreeSet;

use ottla_protocol::ids::TopicId;
use ottla_runtime::computation::in_order::InOrder;

use super::member::Member;
use crate::group::assignor::Assignment;
use crate::group::member_state::MemberState;

/// The inputs of a reconciliation step.
pub(super) struct CurrentAssignmentBuilder<'a> {
    /// The epoch of the target assignment.
    pub(super) target_epoch: i32,
    /// The target assignment of the member.
    pub(super) target: &'a Assignment,
    /// The topics of its target or current assignment that it no longer subscribes to.
    pub(super) unsubscribed: &'a BTreeSet<TopicId>,
    /// The partitions that the member reports as owned; `None` if the request does not have them.
    pub(super) owned: Option<&'a Assignment>,
    /// Whether any member owns the partition, including this one.
    pub(super) has_owner: &'a dyn Fn(TopicId, i32) -> bool,
}

impl CurrentAssignmentBuilder<'_> {
    /// The member after the next step; unchanged if there is nothing to do.
    pub(super) fn build(&self, member: &Member) -> Member {
        let has_unsubscribed =
            (self.unsubscribed.iter()).any(|id| member.assigned.contains_key(id));
        match member.state {
            MemberState::Stable if member.epoch == self.target_epoch && !has_unsubscribed => {
                member.clone()
            }
            MemberState::Unrevoked if self.owns_any(&member.pending_revocation) => {
                self.revoke_unsubscribed(member)
            }
            MemberState::Unknown => self.next(member, self.target_epoch),
            MemberState::Stable | MemberState::Unrevoked | MemberState::Unreleased => {
                self.next(member, member.epoch)
            }
        }
    }

    /// Add to a revocation in progress. A classic consumer ignores an assignment with other topics than its own, and so
    /// would never revoke anything.
    fn revoke_unsubscribed(&self, member: &Member) -> Member {
        let mut member = member.clone();
        for topic in self.unsubscribed {
            if let Some(partitions) = member.assigned.remove(topic) {
                let pending = member.pending_revocation.entry(*topic).or_default();
                pending.extend(partitions);
            }
        }
        member
    }

    /// Whether the member still owns any of the partitions. If it does not report what it owns, it may own all of them.
    fn owns_any(&self, partitions: &Assignment) -> bool {
        let Some(owned) = self.owned else { return true };
        (partitions.iter()).any(|(topic, indexes)| {
            owned
                .get(topic)
                .is_some_and(|owned| !owned.is_disjoint(indexes))
        })
    }

    fn next(&self, member: &Member, epoch: i32) -> Member {
        let mut assigned = Assignment::new();
        let mut revoked = Assignment::new();
        let mut added = Assignment::new();
        let mut unreleased = false;
        let topics = self.target.keys().chain(member.assigned.keys()).distinct();
        let none = BTreeSet::new();
        for topic in topics {
            let target = self.target.get(topic);
            let target = target.filter(|_| !self.unsubscribed.contains(topic));
            let target = target.unwrap_or(&none);
            let current = member.assigned.get(topic).unwrap_or(&none);
            let add = |to: &mut Assignment, partitions: BTreeSet<i32>| {
                if !partitions.is_empty() {
                    to.entry(*topic).or_default().extend(partitions);
                }
            };
            add(
                &mut assigned,
                current.intersection(target).copied().collect(),
            );
            add(&mut revoked, current.difference(target).copied().collect());
            // It need not wait for what it has just revoked itself (KAFKA-19449).
            let released = member.pending_revocation.get(topic).unwrap_or(&none);
            let (owned, free): (BTreeSet<i32>, BTreeSet<i32>) = (target.difference(current))
                .partition(|index| (self.has_owner)(*topic, **index) && !released.contains(*index));
            unreleased |= !owned.is_empty();
            add(&mut added, free);
        }
        if !revoked.is_empty() && self.owns_any(&revoked) {
            return Member {
                state: MemberState::Unrevoked,
                assigned,
                pending_revocation: revoked,
                ..with_epoch(member, epoch)
            };
        }
        let mut member = with_epoch(member, self.target_epoch);
        for (topic, partitions) in added {
            for index in &partitions {
                member.assignment_epochs.remove(&(topic, *index));
            }
            assigned.entry(topic).or_default().extend(partitions);
        }
        Member {
            state: match unreleased {
                true => MemberState::Unreleased,
                false => MemberState::Stable,
            },
            assigned,
            pending_revocation: Assignment::new(),
            ..member
        }
    }
}

/// The member with a new epoch, and its old one as the previous epoch.
fn with_epoch(member: &Member, epoch: i32) -> Member {
    Member {
        epoch,
        previous_epoch: member.epoch,
        ..member.clone()
    }
}
