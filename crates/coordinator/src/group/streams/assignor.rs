//! The sticky task assignor (KIP-1071), which decides which member runs which task.
//!
//! An active task stays with the member that runs it, or moves to one that has a copy of its state, unless that member
//! already has its share. All other tasks go to the process with the fewest tasks per member. Standby tasks are placed
//! likewise, each on a process that does not have the task yet. A pure function, and deterministic.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use super::tasks::{self, TaskSet, Tasks};

/// The assignor's view of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AssignorMember {
    /// The process that the member is a thread of.
    pub(super) process: Arc<str>,
    /// Its current active tasks.
    pub(super) active: TaskSet,
    /// Its current standby tasks.
    pub(super) standby: TaskSet,
    /// Tasks whose state it has on disk, with the sums of their changelog offsets.
    pub(super) offsets: BTreeMap<(Arc<str>, i32), i64>,
}

/// The assignor's view of a subtopology.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AssignorSubtopology {
    /// Number of tasks.
    pub(super) tasks: i32,
    /// Whether its tasks have state that standby tasks can copy.
    pub(super) is_stateful: bool,
}

/// Assign every task to one member, and up to `standby_replicas` copies of each task with state to other processes.
/// Every member is in the result; without members it is empty.
pub(super) fn assign(
    members: &BTreeMap<Arc<str>, AssignorMember>,
    subtopologies: &BTreeMap<Arc<str>, AssignorSubtopology>,
    standby_replicas: usize,
) -> BTreeMap<Arc<str>, Tasks> {
    if members.is_empty() {
        return BTreeMap::new();
    }
    let mut state = State::new(members, subtopologies, standby_replicas);
    state.assign_active(all_tasks(subtopologies, false));
    if standby_replicas > 0 {
        state.assign_standby(all_tasks(subtopologies, true), standby_replicas);
    }
    let members = members.keys().cloned();
    members
        .zip(state.members.into_iter().map(|member| member.tasks))
        .collect::<BTreeMap<_, _>>()
}

type Task<'a> = (&'a Arc<str>, i32);

fn all_tasks(
    subtopologies: &BTreeMap<Arc<str>, AssignorSubtopology>,
    only_stateful: bool,
) -> Vec<Task<'_>> {
    let subtopologies = subtopologies.iter();
    subtopologies
        .filter(|(_, of)| of.is_stateful || !only_stateful)
        .flat_map(|(subtopology, of)| (0..of.tasks).map(move |at| (subtopology, at)))
        .collect()
}

/// Number of tasks per member of a process. The fractions are compared exactly.
#[derive(Clone, Copy, Debug)]
struct Load {
    tasks: u64,
    members: u64,
}

impl Ord for Load {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.tasks * other.members).cmp(&(other.tasks * self.members))
    }
}

impl PartialOrd for Load {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Load {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Load {}

/// The share of tasks that each member may take because it had them before. Whenever a member has its share, the others
/// share the rest.
#[derive(Clone, Copy, Debug)]
struct Quota {
    tasks: usize,
    members: usize,
}

impl Quota {
    fn per_member(self) -> usize {
        match self.members {
            0 => 0,
            members => self.tasks.div_ceil(members),
        }
    }

    /// A member now has `count` tasks.
    fn update(&mut self, count: usize) {
        if self.members > 0 && count == self.per_member() {
            self.members -= 1;
            self.tasks = self.tasks.saturating_sub(count);
        }
    }
}

#[derive(Debug, Default)]
struct MemberState {
    process: usize,
    count: usize,
    tasks: Tasks,
}

#[derive(Debug)]
struct ProcessState<'a> {
    load: Load,
    /// Its members, by number of tasks.
    members: BTreeSet<(usize, usize)>,
    tasks: HashSet<Task<'a>>,
}

/// A member that could continue a task without copying its whole state.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// False sorts first.
    is_not_standby: bool,
    /// Negative, so that the most complete state sorts first.
    missing: i64,
    member: usize,
}

#[derive(Debug)]
struct State<'a> {
    members: Vec<MemberState>,
    processes: Vec<ProcessState<'a>>,
    /// The processes, by load.
    by_load: BTreeSet<(Load, usize)>,
    previous_active: HashMap<Task<'a>, usize>,
    candidates: HashMap<Task<'a>, Vec<Candidate>>,
    active_quota: Quota,
    total_quota: Quota,
}

impl<'a> State<'a> {
    fn new(
        members: &'a BTreeMap<Arc<str>, AssignorMember>,
        subtopologies: &BTreeMap<Arc<str>, AssignorSubtopology>,
        standby_replicas: usize,
    ) -> Self {
        let (mut active, mut total) = (0, 0);
        for of in subtopologies.values() {
            let tasks = usize::try_from(of.tasks).unwrap_or(0);
            active += tasks;
            total += match of.is_stateful {
                true => tasks * (1 + standby_replicas),
                false => tasks,
            };
        }
        let quota = |tasks| Quota {
            tasks,
            members: members.len(),
        };
        let mut state = Self {
            members: Vec::with_capacity(members.len()),
            processes: Vec::new(),
            by_load: BTreeSet::new(),
            previous_active: HashMap::new(),
            candidates: HashMap::new(),
            active_quota: quota(active),
            total_quota: quota(total),
        };
        let mut processes: HashMap<&Arc<str>, usize> = HashMap::new();
        for (at, member) in members.values().enumerate() {
            let process = *processes.entry(&member.process).or_insert_with(|| {
                state.processes.push(ProcessState {
                    load: Load {
                        tasks: 0,
                        members: 0,
                    },
                    members: BTreeSet::new(),
                    tasks: HashSet::new(),
                });
                state.processes.len() - 1
            });
            state.processes[process].load.members += 1;
            state.processes[process].members.insert((0, at));
            state.members.push(MemberState {
                process,
                ..MemberState::default()
            });
            for task in tasks::each(&member.active) {
                state.previous_active.insert(task, at);
            }
            state.add_candidates(at, member);
        }
        for candidates in state.candidates.values_mut() {
            candidates.sort();
        }
        let processes = state.processes.iter().enumerate();
        state.by_load = processes
            .map(|(at, process)| (process.load, at))
            .collect::<BTreeSet<_>>();
        state
    }

    fn add_candidates(&mut self, at: usize, member: &'a AssignorMember) {
        let standby = tasks::each(&member.standby).map(|(subtopology, partition)| {
            let offset = member.offsets.get(&(subtopology.clone(), partition));
            (
                (subtopology, partition),
                false,
                offset.copied().unwrap_or(0),
            )
        });
        let on_disk = member.offsets.iter();
        let on_disk = on_disk
            .filter(|((subtopology, partition), _)| {
                !tasks::has(&member.standby, subtopology, *partition)
            })
            .map(|((subtopology, partition), offset)| ((subtopology, *partition), true, *offset));
        for (task, is_not_standby, offset) in standby.chain(on_disk) {
            self.candidates.entry(task).or_default().push(Candidate {
                is_not_standby,
                missing: offset.saturating_neg(),
                member: at,
            });
        }
    }

    fn assign_active(&mut self, mut tasks: Vec<Task<'a>>) {
        tasks.sort_by_key(|(subtopology, partition)| (*partition, *subtopology));
        tasks.retain(|task| {
            let member = self.previous_active.get(task).copied();
            !self.take_active(*task, member)
        });
        tasks.retain(|task| {
            let member = self.least_loaded_candidate(*task, false);
            !self.take_active(*task, member)
        });
        tasks.sort();
        for task in tasks {
            if let Some(process) = self.by_load.first().map(|(_, process)| *process) {
                self.add_to_process(process, task, true);
            }
        }
    }

    /// Let a member keep an active task, if it has less than its share.
    fn take_active(&mut self, task: Task<'a>, member: Option<usize>) -> bool {
        let quota = self.active_quota.per_member();
        let member = member.filter(|at| self.members[*at].count < quota);
        if let Some(at) = member {
            self.add(at, task, true);
        }
        member.is_some()
    }

    fn assign_standby(&mut self, mut tasks: Vec<Task<'a>>, replicas: usize) {
        tasks.sort_by_key(|(subtopology, partition)| (*partition, *subtopology));
        let mut rest = Vec::new();
        for task in tasks.into_iter().rev() {
            let kept = (0..replicas)
                .take_while(|_| self.keep_standby(task))
                .count();
            if kept < replicas {
                rest.push((task, replicas - kept));
            }
        }
        rest.sort();
        for (task, replicas) in rest.into_iter().rev() {
            for _ in 0..replicas {
                let mut by_load = self.by_load.iter().map(|(_, process)| *process);
                let free = by_load.find(|process| !self.processes[*process].tasks.contains(&task));
                // There are fewer processes than replicas.
                let Some(process) = free else { break };
                self.add_to_process(process, task, false);
            }
        }
    }

    /// Place a standby task where its state is, if a member there has less than its share.
    fn keep_standby(&mut self, task: Task<'a>) -> bool {
        let quota = self.total_quota.per_member();
        let has_task = |state: &Self, at: usize| {
            let process = &state.processes[state.members[at].process];
            process.tasks.contains(&task)
        };
        let previous = self.previous_active.get(&task).copied();
        let previous = previous
            .filter(|at| !has_task(self, *at) && self.members[*at].count < quota)
            .or_else(|| {
                let candidate = self.least_loaded_candidate(task, true);
                candidate.filter(|at| self.members[*at].count < quota)
            });
        if let Some(at) = previous {
            self.add(at, task, false);
        }
        previous.is_some()
    }

    /// The member with a copy of the task's state that has the fewest tasks; for a standby task only on a process that
    /// does not have the task.
    fn least_loaded_candidate(&self, task: Task<'a>, is_standby: bool) -> Option<usize> {
        let mut best: Option<(usize, Load, usize)> = None;
        for candidate in self.candidates.get(&task)? {
            let member = &self.members[candidate.member];
            let process = &self.processes[member.process];
            if is_standby && process.tasks.contains(&task) {
                continue;
            }
            let is_better =
                best.is_none_or(|(_, load, count)| process.load < load && member.count < count);
            if is_better {
                best = Some((candidate.member, process.load, member.count));
            }
        }
        best.map(|(member, ..)| member)
    }

    /// Add a task to the member of a process with the fewest tasks.
    fn add_to_process(&mut self, process: usize, task: Task<'a>, is_active: bool) {
        if let Some((_, member)) = self.processes[process].members.first().copied() {
            self.add(member, task, is_active);
        }
    }

    fn add(&mut self, at: usize, task: Task<'a>, is_active: bool) {
        let member = &mut self.members[at];
        let of_role = match is_active {
            true => &mut member.tasks.active,
            false => &mut member.tasks.standby,
        };
        tasks::insert(of_role, task.0, task.1);
        let process = &mut self.processes[member.process];
        process.tasks.insert(task);
        process.members.remove(&(member.count, at));
        process.members.insert((member.count + 1, at));
        self.by_load.remove(&(process.load, member.process));
        process.load.tasks += 1;
        self.by_load.insert((process.load, member.process));
        member.count += 1;
        if is_active {
            self.active_quota.update(member.count);
        }
        self.total_quota.update(member.count);
    }
}

#[cfg(test)]
mod tests;
