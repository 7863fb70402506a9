//! What a streams group keeps in memory about its warm-up tasks. `warmup.rs` has the rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::tasks::Assignment;
use crate::shard::Deadline;

/// Subtopology and partition.
pub(super) type Task = (Arc<str>, i32);

/// The state of a group's warm-up tasks that is not in the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Warmups {
    pub(super) goal: Option<Arc<Goal>>,
    /// By member and task; only for warm-up tasks of the target assignment.
    pub(super) progress: BTreeMap<(Arc<str>, Task), Progress>,
}

/// The assignor's result while tasks are held back. Because it is kept, every step moves a task for good.
#[derive(Debug, PartialEq)]
pub(super) struct Goal {
    /// The epoch of the target assignment that leads to it.
    pub(super) epoch: i32,
    pub(super) assignment: Assignment,
    pub(super) bytes: usize,
}

/// The smallest lag that a warm-up task has had, and since when.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Progress {
    pub(super) lag: i64,
    pub(super) since: Deadline,
}

impl Warmups {
    /// The memory of the goal. That of the progress is within the allowance for each task.
    pub(super) fn bytes(&self) -> usize {
        self.goal.as_ref().map_or(0, |goal| goal.bytes)
    }
}
