//! Warm-up tasks (KIP-1071): a task with state stays with its owner while the next owner copies the state.
//!
//! The assignor's result is only the goal. The stored target assignment holds back the tasks whose next owners are not
//! ready, and has warm-up tasks for at most `streams.num.warmup.replicas` of them. When one has caught up, the heartbeat of
//! its member starts a new epoch, whose target is a step closer to the goal. As long as a task is held back, the target
//! has a warm-up task, so another coordinator continues from the log alone.
//!
//! No task waits for ever. It moves at once to a member that reports no offsets, as clients before 4.4 do. It also moves
//! when its lag has not shrunk for two intervals of reports. That includes an unknown lag, which clients report for an
//! empty changelog.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_runtime::computation;

use super::draft::Draft;
use super::group::StreamsGroup;
use super::member::Member;
use super::tasks::{Assignment, Tasks, has};
use super::topology::ConfiguredTopology;
use super::warmup_state::{Goal, Progress, Task};
use super::{footprint, tasks};
use crate::group::config::StreamsSettings;
use crate::group::modern_group::LEAVE_STATIC;
use crate::group::shard_state::ShardState;
use crate::shard::Deadline;

/// What clients report for an offset that they do not know.
const UNKNOWN_OFFSET: i64 = i64::MAX;

/// A task that the goal gives to another process, which is not ready for it.
struct HeldTask {
    task: Task,
    owner: Arc<str>,
    next_owner: Arc<str>,
}

impl Draft {
    /// After a heartbeat of the member `id`: start a new epoch if one of its warm-up tasks is over.
    pub(super) fn end_warmups(
        &mut self,
        shard: &mut ShardState,
        settings: &StreamsSettings,
        topology: &ConfiguredTopology,
        id: &Arc<str>,
    ) {
        let target = self.group.target.get(id).into_iter();
        let warming = target.flat_map(|target| tasks::each(&target.warmup));
        let warming: Vec<Task> = warming.map(|(sub, at)| (sub.clone(), at)).collect();
        if warming.is_empty() {
            return;
        }
        let now = shard.now.monotonic;
        for task in &warming {
            self.group.note_progress(id, task, now);
        }
        let group = &self.group;
        let is_over = shard.dynamic.num_warmup_replicas(&group.id) == 0
            || (warming.iter()).any(|task| group.may_take_over(id, task, settings, now));
        if !is_over
            || group.needs_assignment()
            || !group.may_assign(shard, settings.assignment_interval_ms)
        {
            return;
        }
        // Without the goal, the new epoch has the assignor run again.
        let goal = group.specific.volatile.warmups.goal.clone();
        let goal = goal.filter(|goal| {
            goal.epoch == group.epoch && goal.assignment.keys().eq(group.members.keys())
        });
        self.push(self.group.epoch_record(|_| ()));
        if let Some(goal) = goal {
            computation::run_long(|| {
                self.approach(shard, settings, Some(topology), goal.assignment.clone());
            });
        }
    }

    /// Store the target assignment of the group epoch: the `goal`, except for the tasks that have to wait.
    pub(super) fn approach(
        &mut self,
        shard: &mut ShardState,
        settings: &StreamsSettings,
        topology: Option<&ConfiguredTopology>,
        goal: Assignment,
    ) {
        self.group.specific.volatile.warmups.goal = None;
        let limit = shard.dynamic.num_warmup_replicas(&self.group.id);
        let held = topology.filter(|_| limit > 0).map_or_else(Vec::new, |it| {
            (self.group).held_tasks(&goal, it, settings, shard.now.monotonic)
        });
        let mut target = goal;
        if !held.is_empty() {
            let bytes = footprint::assignment_bytes(&target);
            let mut wanted = self.group.footprint();
            wanted.members += bytes;
            // Without memory for the goal, the tasks move at once.
            if shard.memory.admit(&self.group.id, wanted).is_ok() {
                self.group.specific.volatile.warmups.goal = Some(Arc::new(Goal {
                    epoch: self.group.epoch,
                    assignment: target.clone(),
                    bytes,
                }));
                self.group.hold_back(&mut target, &held, limit);
            }
        }
        let progress = &mut self.group.specific.volatile.warmups.progress;
        progress.retain(|(id, (sub, at)), _| {
            target.get(id).is_some_and(|of| has(&of.warmup, sub, *at))
        });
        for (id, tasks) in target {
            if self.group.target.get(&id) != Some(&tasks) {
                self.push(self.group.target_record(&id, &tasks));
            }
        }
        self.push(self.group.target_epoch_record(shard.now.wall.0));
    }
}

impl StreamsGroup {
    /// The tasks that cannot move yet. Those that are warming up already come first, then those with a standby task.
    fn held_tasks(
        &self,
        goal: &Assignment,
        topology: &ConfiguredTopology,
        settings: &StreamsSettings,
        now: Deadline,
    ) -> Vec<HeldTask> {
        let none = Tasks::default();
        let mut held = Vec::new();
        for (id, tasks) in goal {
            let Some(next) = self.members.get(id) else {
                continue;
            };
            let target = self.target.get(id).unwrap_or(&none);
            // A new coordinator has not had the report of a member that is warming up.
            let reports =
                self.specific.volatile.offsets.get(id).is_some() || !target.warmup.is_empty();
            for (sub, at) in tasks::each(&tasks.active) {
                let task = (sub.clone(), at);
                let waits = reports
                    && (topology.subtopologies.get(sub)).is_some_and(|of| of.is_stateful)
                    // A hand-over that has begun is not reversed.
                    && !has(&target.active, sub, at)
                    && !self.may_take_over(id, &task, settings, now);
                let owner = self.running_owner(&task);
                let owner = owner.filter(|owner| waits && owner.process_id != next.process_id);
                if let Some(owner) = owner {
                    let rank = (
                        !has(&target.warmup, sub, at),
                        !has(&target.standby, sub, at),
                    );
                    let task = HeldTask {
                        task,
                        owner: owner.id.clone(),
                        next_owner: id.clone(),
                    };
                    held.push((rank, task));
                }
            }
        }
        held.sort_by_key(|(rank, _)| *rank);
        held.into_iter().map(|(_, task)| task).collect()
    }

    /// Leave the `held` tasks with their owners, and have the first `limit` of them warmed up.
    fn hold_back(&self, target: &mut Assignment, held: &[HeldTask], limit: usize) {
        let mut threads: HashMap<&Arc<str>, Vec<&Arc<str>>> = HashMap::new();
        for member in self.members.values() {
            let of_process = threads.entry(&member.process_id).or_default();
            of_process.push(&member.id);
        }
        for (rank, held) in held.iter().enumerate() {
            let (sub, at) = &held.task;
            // The owner's process cannot have a standby task as well, so the next owner has it instead.
            let owner = self.members.get(&held.owner);
            let siblings = owner.and_then(|owner| threads.get(&owner.process_id));
            let has_lost_standby = siblings.into_iter().flatten().any(|id| {
                let of_sibling = target.get_mut(*id);
                of_sibling.is_some_and(|of| tasks::remove(&mut of.standby, sub, *at))
            });
            let of_owner = target.entry(held.owner.clone()).or_default();
            tasks::insert(&mut of_owner.active, sub, *at);
            let of_next = target.entry(held.next_owner.clone()).or_default();
            tasks::remove(&mut of_next.active, sub, *at);
            if rank < limit {
                tasks::insert(&mut of_next.warmup, sub, *at);
            } else if has_lost_standby {
                tasks::insert(&mut of_next.standby, sub, *at);
            }
        }
    }

    /// The member that processes a task, and has not been told to stop.
    fn running_owner(&self, (sub, at): &Task) -> Option<&Member> {
        let holders = self.holders(sub, *at)?.active.iter();
        let mut holders = holders.filter_map(|id| self.members.get(id));
        holders.find(|member| {
            let partitions = member.assigned.active.get(sub);
            member.epoch != LEAVE_STATIC && partitions.is_some_and(|of| of.contains_key(at))
        })
    }

    /// Whether the member's copy of a task has caught up, or no longer gets any closer.
    fn may_take_over(
        &self,
        id: &Arc<str>,
        task: &Task,
        settings: &StreamsSettings,
        now: Deadline,
    ) -> bool {
        let patience_ms = 2 * i64::from(settings.task_offset_interval_ms);
        let progress = &self.specific.volatile.warmups.progress;
        let progress = progress.get(&(id.clone(), task.clone()));
        (self.lag(id, task)).is_some_and(|lag| lag <= settings.acceptable_recovery_lag)
            || progress.is_some_and(|progress| progress.since.after_ms(patience_ms) <= now)
    }

    fn note_progress(&mut self, id: &Arc<str>, task: &Task, now: Deadline) {
        let current = Progress {
            lag: self.lag(id, task).unwrap_or(i64::MAX),
            since: now,
        };
        let progress = &mut self.specific.volatile.warmups.progress;
        let best = progress
            .entry((id.clone(), task.clone()))
            .or_insert(current);
        if current.lag < best.lag {
            *best = current;
        }
    }

    /// How far the member's standby or warm-up task is behind its changelogs, as of its last report.
    fn lag(&self, id: &str, task: &Task) -> Option<i64> {
        let assigned = &self.members.get(id)?.assigned;
        let copies = [&assigned.standby, &assigned.warmup];
        let has_copy = copies.into_iter().any(|of| has(of, &task.0, task.1));
        let offsets = self.specific.volatile.offsets.get(id)?;
        let current = *offsets.current.get(task)?;
        let end = *offsets.end.get(task)?;
        let is_known = has_copy && current != UNKNOWN_OFFSET && end != UNKNOWN_OFFSET;
        is_known.then(|| end.saturating_sub(current))
    }
}
