//! Reconciles the current tasks of a member with its target assignment, one step at a time
//! (`CurrentAssignmentBuilder`).
//!
//! A member first revokes the tasks that are not in its target, and keeps its epoch until its heartbeat no longer reports
//! them. It then moves to the target epoch and receives the target tasks that are free; the others follow later. So a
//! task is never active twice, and no process has it in two roles. The exception is a member that changes the role of a
//! task itself: it keeps the state, and nothing has to be released.

use std::sync::Arc;

use super::member::Member;
use super::tasks;
use super::tasks::{ActiveTasks, CurrentTasks, TaskSet, Tasks, has};
use crate::group::member_state::MemberState;

/// The members that have a task, or still have to revoke it, by role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Holders {
    pub(super) active: Vec<Arc<str>>,
    pub(super) standby: Vec<Arc<str>>,
    pub(super) warmup: Vec<Arc<str>>,
}

/// The inputs of a reconciliation step.
pub(super) struct CurrentAssignmentBuilder<'a> {
    /// The epoch of the target assignment.
    pub(super) target_epoch: i32,
    /// The target assignment of the member.
    pub(super) target: &'a Tasks,
    /// The tasks that the member reports as owned; `None` if the request does not have them.
    pub(super) owned: Option<&'a Tasks>,
    /// Who has a task.
    pub(super) holders: &'a dyn Fn(&str, i32) -> Option<&'a Holders>,
    /// Whether the process of this member runs the member with this id.
    pub(super) is_on_process: &'a dyn Fn(&str) -> bool,
}

/// The changes from the current tasks of one role to its target.
#[derive(Default)]
struct Difference {
    kept: TaskSet,
    revoked: TaskSet,
    /// Free tasks of the target.
    added: TaskSet,
}

impl CurrentAssignmentBuilder<'_> {
    /// The member after the next step; unchanged if there is nothing to do. `None` if the member is in a state that only
    /// a later release knows, and has to join again.
    pub(super) fn build(&self, member: &Member) -> Option<Member> {
        Some(match member.state {
            MemberState::Stable if member.epoch == self.target_epoch => member.clone(),
            MemberState::Unrevoked
                if self.owns_any(&member.pending_revocation, &member.assigned.standby) =>
            {
                member.clone()
            }
            MemberState::Unrevoked => self.next(member, member.epoch.saturating_add(1)),
            MemberState::Unknown if self.owned.is_some_and(|owned| *owned == Tasks::default()) => {
                self.next(member, self.target_epoch)
            }
            MemberState::Unknown => return None,
            MemberState::Stable | MemberState::Unreleased => self.next(member, member.epoch),
        })
    }

    /// Whether the member still owns any of the tasks. If it does not report what it owns, it may own all of them.
    ///
    /// A member that is slow to make a copy its active task still reports the copy. That counts, unless it is to keep the
    /// task as one of `standby`.
    fn owns_any(&self, tasks: &CurrentTasks, standby: &TaskSet) -> bool {
        self.owned.is_none_or(|owned| {
            let is_copy =
                |sub: &str, at| has(&owned.standby, sub, at) || has(&owned.warmup, sub, at);
            tasks.overlaps(owned)
                || tasks::each_active(&tasks.active)
                    .any(|(sub, at, _)| is_copy(sub, at) && !has(standby, sub, at))
        })
    }

    fn next(&self, member: &Member, epoch: i32) -> Member {
        let current = &member.assigned;
        let mut unreleased = false;
        let mut active = difference(
            &tasks::without_epochs(&current.active),
            &self.target.active,
            |sub, at| self.is_active_taken(member, sub, at),
            &mut unreleased,
        );
        let mut standby = difference(
            &current.standby,
            &self.target.standby,
            |sub, at| self.is_standby_taken(member, sub, at),
            &mut unreleased,
        );
        let mut warmup = difference(
            &current.warmup,
            &self.target.warmup,
            |sub, at| self.is_warmup_taken(member, sub, at),
            &mut unreleased,
        );
        // An active task that becomes a standby task keeps its state.
        for (sub, at, _) in tasks::each_active(&current.active) {
            grant(&mut standby, sub, at);
        }
        for (sub, at) in tasks::each(&current.standby) {
            if grant(&mut warmup, sub, at) {
                tasks::remove(&mut standby.revoked, sub, at);
            }
        }
        for (sub, at) in tasks::each(&current.warmup) {
            if grant(&mut standby, sub, at) {
                tasks::remove(&mut warmup.revoked, sub, at);
            }
        }
        // A copy of the state is not revoked if the member will process the task.
        for (of, role) in [
            (&current.standby, &mut standby),
            (&current.warmup, &mut warmup),
        ] {
            for (sub, at) in tasks::each(of) {
                if has(&self.target.active, sub, at) {
                    tasks::remove(&mut role.revoked, sub, at);
                }
            }
        }
        let revoked = CurrentTasks {
            active: self.with_epochs(&active.revoked, &current.active),
            standby: std::mem::take(&mut standby.revoked),
            warmup: std::mem::take(&mut warmup.revoked),
        };
        let must_revoke = !revoked.is_empty() && self.owns_any(&revoked, &standby.kept);
        // It keeps the copy until it becomes the active task.
        for (of, role) in [
            (&current.standby, &mut standby),
            (&current.warmup, &mut warmup),
        ] {
            for (sub, at) in tasks::each(of) {
                let is_promoted = !must_revoke && has(&active.added, sub, at);
                if has(&self.target.active, sub, at) && !is_promoted {
                    tasks::insert(&mut role.kept, sub, at);
                }
            }
        }
        if !must_revoke {
            for role in [&mut active, &mut standby, &mut warmup] {
                for (sub, at) in tasks::each(&role.added) {
                    tasks::insert(&mut role.kept, sub, at);
                }
            }
        }
        let assigned = CurrentTasks {
            active: self.with_epochs(&active.kept, &current.active),
            standby: standby.kept,
            warmup: warmup.kept,
        };
        let (state, epoch, pending_revocation) = match (must_revoke, unreleased) {
            (true, _) => (MemberState::Unrevoked, epoch, revoked),
            (false, true) => (
                MemberState::Unreleased,
                self.target_epoch,
                CurrentTasks::default(),
            ),
            (false, false) => (
                MemberState::Stable,
                self.target_epoch,
                CurrentTasks::default(),
            ),
        };
        Member {
            epoch,
            previous_epoch: member.epoch,
            state,
            assigned,
            pending_revocation,
            ..member.clone()
        }
    }

    /// Active tasks with the epochs at which they were assigned; new ones have the target epoch.
    fn with_epochs(&self, set: &TaskSet, current: &ActiveTasks) -> ActiveTasks {
        let mut active = ActiveTasks::new();
        for (sub, at) in tasks::each(set) {
            let epoch = current.get(sub).and_then(|partitions| partitions.get(&at));
            let epoch = epoch.copied().unwrap_or(self.target_epoch);
            active.entry(sub.clone()).or_default().insert(at, epoch);
        }
        active
    }

    /// A task can only become active here once no member processes it, and no other thread of this process has a copy.
    fn is_active_taken(&self, member: &Member, sub: &str, at: i32) -> bool {
        (self.holders)(sub, at).is_some_and(|holders| {
            !holders.active.is_empty()
                || self.is_copied(
                    &holders.standby,
                    member,
                    has(&member.assigned.standby, sub, at),
                )
                || self.is_copied(
                    &holders.warmup,
                    member,
                    has(&member.assigned.warmup, sub, at),
                )
        })
    }

    /// A process has at most one copy of a task, and none while it processes the task.
    fn is_standby_taken(&self, member: &Member, sub: &str, at: i32) -> bool {
        let partitions = member.assigned.active.get(sub);
        let is_active_here = partitions.is_some_and(|partitions| partitions.contains_key(&at));
        (self.holders)(sub, at).is_some_and(|holders| {
            self.is_copied(&holders.active, member, is_active_here)
                || self.is_copied(&holders.standby, member, false)
                || self.is_copied(
                    &holders.warmup,
                    member,
                    has(&member.assigned.warmup, sub, at),
                )
        })
    }

    fn is_warmup_taken(&self, member: &Member, sub: &str, at: i32) -> bool {
        (self.holders)(sub, at).is_some_and(|holders| {
            self.is_copied(&holders.active, member, false)
                || self.is_copied(
                    &holders.standby,
                    member,
                    has(&member.assigned.standby, sub, at),
                )
                || self.is_copied(&holders.warmup, member, false)
        })
    }

    /// Whether a thread of this process is among the holders; not counting the member itself if it `has_it` now.
    fn is_copied(&self, holders: &[Arc<str>], member: &Member, has_it: bool) -> bool {
        let mut holders = holders.iter();
        holders.any(|id| (!has_it || *id != member.id) && (self.is_on_process)(id))
    }
}

fn difference(
    current: &TaskSet,
    target: &TaskSet,
    is_taken: impl Fn(&str, i32) -> bool,
    unreleased: &mut bool,
) -> Difference {
    let mut difference = Difference::default();
    for (sub, at) in tasks::each(current) {
        match has(target, sub, at) {
            true => tasks::insert(&mut difference.kept, sub, at),
            false => tasks::insert(&mut difference.revoked, sub, at),
        }
    }
    for (sub, at) in tasks::each(target) {
        if has(current, sub, at) {
            continue;
        }
        match is_taken(sub, at) {
            true => *unreleased = true,
            false => tasks::insert(&mut difference.added, sub, at),
        }
    }
    difference
}

/// Assign a free task immediately; returns whether it was one.
fn grant(role: &mut Difference, sub: &Arc<str>, at: i32) -> bool {
    let is_free = tasks::remove(&mut role.added, sub, at);
    if is_free {
        tasks::insert(&mut role.kept, sub, at);
    }
    is_free
}
