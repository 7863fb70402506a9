//! Members of a share group that wait for records of a partition.
//!
//! A record goes to one member only, so an append wakes one of them, the *watcher*. When it has taken its records, it
//! wakes the next one, which looks for more and becomes the watcher if there are none.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};

use ottla_partition::waiters::{Waiters, Wakeup};
use ottla_storage::lock::lock;

/// The requests that wait for records of a share partition.
#[derive(Debug, Default)]
pub(super) struct WaitingMembers(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// In the order in which they came.
    waiting: VecDeque<Weak<Wakeup>>,
    /// The one that the log wakes.
    watcher: Weak<Wakeup>,
}

impl WaitingMembers {
    /// Wake `wakeup` when records may be available. The caller must look again afterwards, because changes before this
    /// call do not wake it. [`Self::leave`] must follow.
    pub(super) fn join(&self, wakeup: &Arc<Wakeup>, log: &Waiters) {
        let mut queue = lock(&self.0);
        let me = Arc::downgrade(wakeup);
        // It may have joined before.
        (queue.waiting).retain(|other| other.strong_count() > 0 && !other.ptr_eq(&me));
        queue.waiting.push_back(Weak::clone(&me));
        if queue.watcher.strong_count() == 0 || queue.watcher.ptr_eq(&me) {
            queue.watcher = me;
            log.register(wakeup);
        }
    }

    /// Stop waiting. If there is no other watcher, the next member looks for records.
    pub(super) fn leave(&self, wakeup: &Arc<Wakeup>) {
        let mut queue = lock(&self.0);
        let me = Arc::downgrade(wakeup);
        if queue.watcher.ptr_eq(&me) {
            queue.watcher = Weak::new();
        }
        if queue.watcher.strong_count() == 0 {
            queue.wake_next(&me);
        }
    }

    /// Wake the member that has waited longest.
    pub(crate) fn wake_next(&self) {
        lock(&self.0).wake_next(&Weak::new());
    }
}

impl Queue {
    fn wake_next(&mut self, except: &Weak<Wakeup>) {
        while let Some(next) = self.waiting.pop_front() {
            if let Some(wakeup) = next.upgrade().filter(|_| !next.ptr_eq(except)) {
                wakeup.wake();
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn is_woken(wakeup: &Wakeup) -> bool {
        wakeup.woken().now_or_never().is_some()
    }

    #[test]
    fn an_append_wakes_one_member_after_the_other() {
        let (members, log) = (WaitingMembers::default(), Waiters::default());
        let wakeups: Vec<Arc<Wakeup>> = (0..4).map(|_| Arc::default()).collect();
        for wakeup in &wakeups {
            members.join(wakeup, &log);
        }
        log.wake_all();
        for (at, wakeup) in wakeups.iter().enumerate() {
            let woken: Vec<bool> = wakeups.iter().map(|wakeup| is_woken(wakeup)).collect();
            let expected: Vec<bool> = (0..4).map(|index| index == at).collect();
            assert_eq!(woken, expected);
            members.leave(wakeup);
        }
    }

    #[test]
    fn a_member_that_disappears_is_replaced() {
        let (members, log) = (WaitingMembers::default(), Waiters::default());
        let (gone, next): (Arc<Wakeup>, Arc<Wakeup>) = Default::default();
        members.join(&gone, &log);
        members.join(&next, &log);
        log.wake_all();
        assert!(!is_woken(&next));
        members.leave(&gone);
        assert!(is_woken(&next));
        members.join(&next, &log);
        log.wake_all();
        assert!(is_woken(&next));
        members.wake_next();
        members.wake_next();
    }
}
