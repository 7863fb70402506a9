//! Logs that were found in the data directories and are not open yet.
//!
//! A log waits until a thread opens it. It is then open or was renamed as a stray; if opening failed, it waits again. A
//! log that is deleted while waiting is never opened. A log that is deleted while being opened is deleted once that has
//! finished.

use std::collections::HashMap;
use std::sync::{Condvar, Mutex};

use ottla_protocol::ids::TopicPartition;

use crate::lock::{lock, unpoisoned};
use crate::log::recovery::Opening;

/// The logs that wait to be opened, and those that are being opened.
#[derive(Default)]
pub(super) struct Unopened {
    state: Mutex<State>,
    /// Notified when a log is no longer being opened.
    opened: Condvar,
}

#[derive(Default)]
struct State {
    waiting: HashMap<TopicPartition, Found>,
    being_opened: HashMap<TopicPartition, OnceOpened>,
    /// The log manager is closing, and no more logs are opened.
    stopped: bool,
}

/// Where a log was found and how to open it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// Index of the data directory.
    pub(super) dir: usize,
    pub(super) opening: Opening,
}

/// What to do with a log after it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnceOpened {
    Serve,
    Delete,
}

impl Unopened {
    pub(super) fn new(waiting: HashMap<TopicPartition, Found>) -> Self {
        let state = State {
            waiting,
            ..State::default()
        };
        Self {
            state: Mutex::new(state),
            opened: Condvar::new(),
        }
    }

    /// The waiting logs, in no particular order.
    pub(super) fn waiting(&self) -> Vec<TopicPartition> {
        lock(&self.state).waiting.keys().cloned().collect()
    }

    pub(super) fn waiting_count(&self) -> usize {
        lock(&self.state).waiting.len()
    }

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        let state = lock(&self.state);
        state.waiting.contains_key(partition) || state.being_opened.contains_key(partition)
    }

    /// Where a waiting log was found.
    pub(super) fn get(&self, partition: &TopicPartition) -> Option<Found> {
        lock(&self.state).waiting.get(partition).copied()
    }

    /// Replace the location of a waiting log.
    pub(super) fn replace(&self, partition: &TopicPartition, found: Found) {
        let mut state = lock(&self.state);
        if let Some(waiting) = state.waiting.get_mut(partition) {
            *waiting = found;
        }
    }

    /// Start opening a log. `None` if it is no longer waiting, or if the log manager is closing.
    pub(super) fn begin(&self, partition: &TopicPartition) -> Option<Found> {
        let mut state = lock(&self.state);
        if state.stopped {
            return None;
        }
        let found = state.waiting.remove(partition)?;
        state
            .being_opened
            .insert(partition.clone(), OnceOpened::Serve);
        Some(found)
    }

    /// Finish opening a log. If that failed, `again` says how to open it at the next attempt. A log that was deleted in
    /// the meantime still counts as being opened until [`Self::forget`].
    pub(super) fn end(&self, partition: &TopicPartition, again: Option<Found>) -> OnceOpened {
        let mut state = lock(&self.state);
        if state.being_opened.get(partition) == Some(&OnceOpened::Delete) {
            return OnceOpened::Delete;
        }
        state.being_opened.remove(partition);
        if let Some(found) = again {
            state.waiting.insert(partition.clone(), found);
        }
        self.opened.notify_all();
        OnceOpened::Serve
    }

    /// Add a log that could not be opened, for the next attempt.
    pub(super) fn put_back(&self, partition: &TopicPartition, found: Found) {
        lock(&self.state).waiting.insert(partition.clone(), found);
    }

    /// Remove a log that was deleted while it was being opened.
    pub(super) fn forget(&self, partition: &TopicPartition) {
        lock(&self.state).being_opened.remove(partition);
        self.opened.notify_all();
    }

    /// Handle the deletion of a log: a waiting log is removed, and a log that is being opened is marked for deletion.
    pub(super) fn delete(&self, partition: &TopicPartition) -> Deleted {
        let mut state = lock(&self.state);
        if let Some(found) = state.waiting.remove(partition) {
            return Deleted::Waiting(found);
        }
        match state.being_opened.get_mut(partition) {
            Some(once_opened) => {
                *once_opened = OnceOpened::Delete;
                Deleted::Later
            }
            None => Deleted::Unknown,
        }
    }

    /// Remove a waiting log. If the log is being opened, this blocks until that has finished.
    pub(super) fn take(&self, partition: &TopicPartition) -> Option<Found> {
        let state = lock(&self.state);
        let being_opened = |state: &mut State| state.being_opened.contains_key(partition);
        let waited = self.opened.wait_while(state, being_opened);
        unpoisoned(waited).waiting.remove(partition)
    }

    /// Prevent further logs from being opened, and wait for those that are being opened.
    pub(super) fn stop(&self) {
        let mut state = lock(&self.state);
        state.stopped = true;
        let waited = self
            .opened
            .wait_while(state, |state| !state.being_opened.is_empty());
        drop(waited);
    }
}

/// Result of [`Unopened::delete`].
pub(super) enum Deleted {
    /// The log was waiting, and was removed.
    Waiting(Found),
    /// The log is being opened, and must be deleted afterwards.
    Later,
    /// There is no such unopened log.
    Unknown,
}
