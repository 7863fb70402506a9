//! Sets of tasks. A task is one partition of a subtopology, in one of three roles: an active task processes records, a
//! standby task keeps a copy of its state, and a warm-up task copies the state before the active task moves there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::declared::streams_group_heartbeat::TaskIds;

use crate::group::records::{CurrentTaskIds, TargetTaskIds};

/// Partitions by subtopology; subtopologies without tasks are left out.
pub(super) type TaskSet = BTreeMap<Arc<str>, BTreeSet<i32>>;

/// Active tasks with the epoch at which each was assigned.
pub(super) type ActiveTasks = BTreeMap<Arc<str>, BTreeMap<i32, i32>>;

/// The tasks of all members.
pub(super) type Assignment = BTreeMap<Arc<str>, Tasks>;

/// Tasks by role, as in a target assignment (`TasksTuple`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct Tasks {
    /// Active tasks.
    pub(super) active: TaskSet,
    /// Standby tasks.
    pub(super) standby: TaskSet,
    /// Warm-up tasks.
    pub(super) warmup: TaskSet,
}

/// Tasks by role that a member has, or still has to revoke (`TasksTupleWithEpochs`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CurrentTasks {
    /// Active tasks.
    pub(super) active: ActiveTasks,
    /// Standby tasks.
    pub(super) standby: TaskSet,
    /// Warm-up tasks.
    pub(super) warmup: TaskSet,
}

/// Whether the set has the task.
pub(super) fn has(tasks: &TaskSet, subtopology: &str, partition: i32) -> bool {
    tasks
        .get(subtopology)
        .is_some_and(|partitions| partitions.contains(&partition))
}

/// Add a task.
pub(super) fn insert(tasks: &mut TaskSet, subtopology: &Arc<str>, partition: i32) {
    if let Some(partitions) = tasks.get_mut(subtopology) {
        partitions.insert(partition);
    } else {
        tasks.insert(subtopology.clone(), BTreeSet::from([partition]));
    }
}

/// Remove a task; returns whether the set had it.
pub(super) fn remove(tasks: &mut TaskSet, subtopology: &str, partition: i32) -> bool {
    let Some(partitions) = tasks.get_mut(subtopology) else {
        return false;
    };
    let had = partitions.remove(&partition);
    if partitions.is_empty() {
        tasks.remove(subtopology);
    }
    had
}

/// The tasks of a set one by one.
pub(super) fn each(tasks: &TaskSet) -> impl Iterator<Item = (&Arc<str>, i32)> {
    tasks
        .iter()
        .flat_map(|(subtopology, partitions)| partitions.iter().map(move |at| (subtopology, *at)))
}

/// The active tasks one by one, with their assignment epochs.
pub(super) fn each_active(tasks: &ActiveTasks) -> impl Iterator<Item = (&Arc<str>, i32, i32)> {
    tasks.iter().flat_map(|(subtopology, partitions)| {
        let partitions = partitions.iter();
        partitions.map(move |(at, epoch)| (subtopology, *at, *epoch))
    })
}

/// The active tasks without their epochs.
pub(super) fn without_epochs(tasks: &ActiveTasks) -> TaskSet {
    let tasks = tasks.iter();
    tasks
        .map(|(subtopology, partitions)| {
            (subtopology.clone(), partitions.keys().copied().collect())
        })
        .collect::<BTreeMap<_, _>>()
}

fn sizes(tasks: &TaskSet) -> impl Iterator<Item = (&Arc<str>, usize)> + Clone {
    (tasks.iter()).map(|(subtopology, partitions)| (subtopology, partitions.len()))
}

impl Tasks {
    /// The number of tasks for each role and subtopology.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&Arc<str>, usize)> + Clone {
        (sizes(&self.active).chain(sizes(&self.standby))).chain(sizes(&self.warmup))
    }
}

impl CurrentTasks {
    /// The number of tasks for each role and subtopology.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&Arc<str>, usize)> + Clone {
        let active = self.active.iter().map(|(id, tasks)| (id, tasks.len()));
        (active.chain(sizes(&self.standby))).chain(sizes(&self.warmup))
    }

    /// Whether there is no task.
    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }

    /// Whether any of these tasks is among `owned`, in the same role.
    pub(super) fn overlaps(&self, owned: &Tasks) -> bool {
        each_active(&self.active).any(|(sub, at, _)| has(&owned.active, sub, at))
            || each(&self.standby).any(|(sub, at)| has(&owned.standby, sub, at))
            || each(&self.warmup).any(|(sub, at)| has(&owned.warmup, sub, at))
    }

    /// Whether all of `owned` are among these tasks, in the same role.
    pub(super) fn contains_all(&self, owned: &Tasks) -> bool {
        let is_active = |sub: &str, at| {
            let partitions = self.active.get(sub);
            partitions.is_some_and(|partitions| partitions.contains_key(&at))
        };
        each(&owned.active).all(|(sub, at)| is_active(sub, at))
            && each(&owned.standby).all(|(sub, at)| has(&self.standby, sub, at))
            && each(&owned.warmup).all(|(sub, at)| has(&self.warmup, sub, at))
    }

    /// The same tasks as a target assignment.
    pub(super) fn to_tasks(&self) -> Tasks {
        Tasks {
            active: without_epochs(&self.active),
            standby: self.standby.clone(),
            warmup: self.warmup.clone(),
        }
    }
}

/// Tasks from a request.
pub(super) fn from_request(tasks: &[TaskIds]) -> TaskSet {
    let mut set = TaskSet::new();
    for of in tasks.iter().filter(|of| !of.partitions.is_empty()) {
        let partitions = set.entry(Arc::from(&*of.subtopology_id)).or_default();
        partitions.extend(&of.partitions);
    }
    set
}

/// Tasks for a response.
pub(super) fn to_response(tasks: &TaskSet) -> Vec<TaskIds> {
    let tasks = tasks.iter().map(|(subtopology, partitions)| TaskIds {
        subtopology_id: subtopology.to_string(),
        partitions: partitions.iter().copied().collect(),
    });
    tasks.collect()
}

/// Tasks for a target assignment record.
pub(super) fn to_target_record(tasks: &TaskSet) -> Vec<TargetTaskIds> {
    let tasks = tasks.iter().map(|(subtopology, partitions)| TargetTaskIds {
        subtopology_id: subtopology.to_string(),
        partitions: partitions.iter().copied().collect(),
    });
    tasks.collect()
}

/// Tasks from a target assignment record.
pub(super) fn from_target_record(tasks: Vec<TargetTaskIds>) -> TaskSet {
    let tasks = tasks.into_iter().map(|of| {
        let partitions = of.partitions.into_iter().collect();
        (of.subtopology_id.into(), partitions)
    });
    tasks.collect::<BTreeMap<_, _>>()
}

/// Standby or warm-up tasks for a current assignment record.
pub(super) fn to_current_record(tasks: &TaskSet) -> Vec<CurrentTaskIds> {
    let tasks = tasks
        .iter()
        .map(|(subtopology, partitions)| CurrentTaskIds {
            subtopology_id: subtopology.to_string(),
            partitions: partitions.iter().copied().collect(),
            assignment_epochs: None,
        });
    tasks.collect()
}

/// Active tasks for a current assignment record.
pub(super) fn active_to_record(tasks: &ActiveTasks) -> Vec<CurrentTaskIds> {
    let tasks = tasks
        .iter()
        .map(|(subtopology, partitions)| CurrentTaskIds {
            subtopology_id: subtopology.to_string(),
            partitions: partitions.keys().copied().collect(),
            assignment_epochs: Some(partitions.values().copied().collect()),
        });
    tasks.collect()
}

/// Standby or warm-up tasks from a current assignment record.
pub(super) fn from_current_record(tasks: &[CurrentTaskIds]) -> TaskSet {
    let tasks = tasks.iter().map(|of| {
        let partitions = of.partitions.iter().copied().collect();
        (Arc::from(&*of.subtopology_id), partitions)
    });
    tasks.collect::<BTreeMap<_, _>>()
}

/// Active tasks from a current assignment record. Releases before 4.2 did not write the epochs; the member's epoch then
/// takes their place.
pub(super) fn active_from_record(tasks: &[CurrentTaskIds], member_epoch: i32) -> ActiveTasks {
    let tasks = tasks.iter().map(|of| {
        let epochs = of.assignment_epochs.as_deref().unwrap_or_default();
        let partitions = of.partitions.iter().enumerate();
        let partitions =
            partitions.map(|(at, index)| (*index, *epochs.get(at).unwrap_or(&member_epoch)));
        (
            Arc::from(&*of.subtopology_id),
            partitions.collect::<BTreeMap<_, _>>(),
        )
    });
    tasks.collect::<BTreeMap<_, _>>()
}
