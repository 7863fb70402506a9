//! Flushes the logs of a data directory that have grown, one at a time. `log/writeback.rs` says why.
//!
//! It has no thread. Those who write the journal look at [`Journal::take_writeback`], so nothing is flushed early unless
//! somebody waits for this disk. If the disk cannot keep up, the logs wait longer for their turn, and the pieces grow.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use super::{Journal, PartitionLog};
use crate::lock::lock;

/// The logs that have asked for a flush, each of them once.
#[derive(Default)]
pub(super) struct Backlog {
    logs: Mutex<VecDeque<Weak<PartitionLog>>>,
    is_taken: AtomicBool,
}

/// The turn of one thread to work off the backlog of a data directory.
#[derive(Debug)]
pub struct Writeback(Arc<Journal>);

impl PartitionLog {
    /// Let this log join the backlog of the data directory that it is in at that time.
    pub(super) fn join_writeback(self: &Arc<Self>) {
        let weak = Arc::downgrade(self);
        self.lock().on_writeback_needed(Box::new(move || {
            if let Some(log) = weak.upgrade() {
                let mut logs = lock(&log.journal().backlog.logs);
                if logs.len() == logs.capacity() {
                    logs.retain(|log| log.strong_count() > 0);
                }
                logs.push_back(Weak::clone(&weak));
            }
        }));
    }
}

impl Journal {
    /// The turn, if logs wait for their writeback and nobody else has it.
    pub fn take_writeback(self: &Arc<Self>) -> Option<Writeback> {
        let Backlog { logs, is_taken } = &self.backlog;
        let is_due = self.is_ready() && !is_taken.load(Ordering::Relaxed) && !lock(logs).is_empty();
        (is_due && !is_taken.swap(true, Ordering::Acquire)).then(|| Writeback(Arc::clone(self)))
    }
}

impl Writeback {
    /// The journal of its data directory.
    pub fn journal(&self) -> &Journal {
        &self.0
    }

    /// Flush the log that has waited longest. False if none waits.
    pub fn flush_next(&self) -> bool {
        let next = || lock(&self.0.backlog.logs).pop_front();
        let mut logs = std::iter::from_fn(next).filter_map(|log| log.upgrade());
        let Some(log) = logs.find(|log| log.lock().begin_writeback()) else {
            return false;
        };
        // A failed sync takes the log offline. After any other error, its next append asks again.
        let _ = log.flush();
        self.0.is_ready()
    }
}

impl Drop for Writeback {
    fn drop(&mut self) {
        self.0.backlog.is_taken.store(false, Ordering::Release);
    }
}
