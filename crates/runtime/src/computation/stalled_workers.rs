//! Keeps the runtime going while one of its workers waits for a disk.
//!
//! Workers append to the page cache themselves, which blocks if the file system is frozen or its disk hangs. The other
//! workers may be asleep then, so that nobody watches the sockets and timers. A thread outside of the runtime notices
//! this, and wakes one of them. Until the stall ends, workers hand over their tasks before they use a log.
//!
//! To the runtime, a worker with a long task looks stalled too. Each hand-over can start a thread, so they begin only if
//! some thread is also stuck in one use of a log.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use std::{io, thread};

use ottla_storage::lock::lock;
use tokio::runtime::Handle;

use super::spawn;

/// A worker is stalled if it has neither slept nor reported progress for this long.
const INTERVAL: Duration = Duration::from_millis(100);

static IS_ANY_STALLED: AtomicBool = AtomicBool::new(false);

/// A thread does not use a log, has begun to, or was already doing so when the watcher looked last.
const IDLE: u8 = 0;
const BEGUN: u8 = 1;
const SEEN: u8 = 2;

static DISK_USES: Mutex<Vec<Weak<AtomicU8>>> = Mutex::new(Vec::new());

thread_local! {
    static DISK_USE: Arc<AtomicU8> = {
        let (own, mut all) = (Arc::new(AtomicU8::new(IDLE)), lock(&DISK_USES));
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&own));
        own
    };
}

/// Run `work`, which may wait for a disk, so that the watcher can tell if it does.
pub(super) fn watched<T>(work: impl FnOnce() -> T) -> T {
    DISK_USE.with(|state| state.store(BEGUN, Ordering::Relaxed));
    let outcome = work();
    DISK_USE.with(|state| state.store(IDLE, Ordering::Relaxed));
    outcome
}

/// Whether the thread with this state is in the same use of a log as at the last call.
fn is_stuck(state: &AtomicU8) -> bool {
    state.compare_exchange(BEGUN, SEEN, Ordering::Relaxed, Ordering::Relaxed) == Err(SEEN)
}

#[inline]
pub(super) fn is_any_stalled() -> bool {
    IS_ANY_STALLED.load(Ordering::Relaxed)
}

/// Watch the workers of `runtime` until it shuts down. A process has one such runtime.
pub fn watch(runtime: Handle) -> io::Result<()> {
    let lifetime = spawn::task_on(&runtime, std::future::pending());
    let work = move || {
        let mut before = Vec::new();
        while !lifetime.is_finished() {
            thread::sleep(INTERVAL);
            let now = progress(&runtime);
            let is_stalled = now
                .iter()
                .zip(&before)
                .any(|(now, before)| now.is_some() && now == before);
            let stuck = (lock(&DISK_USES).iter().filter_map(Weak::upgrade))
                .filter(|state| is_stuck(state))
                .count();
            IS_ANY_STALLED.store(is_stalled && stuck > 0, Ordering::Relaxed);
            if is_stalled {
                spawn::task_on(&runtime, async {});
            }
            before = now;
        }
        IS_ANY_STALLED.store(false, Ordering::Relaxed);
    };
    thread::Builder::new()
        .name("ottla-watch".to_owned())
        .spawn(work)
        .map(drop)
}

/// Figures that change while a worker gets on with its tasks, or `None` for one that sleeps.
fn progress(runtime: &Handle) -> Vec<Option<(u64, Duration)>> {
    let metrics = runtime.metrics();
    let of_worker = |worker| {
        let turns = metrics.worker_park_unpark_count(worker);
        turns
            .is_multiple_of(2)
            .then(|| (turns, metrics.worker_total_busy_duration(worker)))
    };
    (0..metrics.num_workers()).map(of_worker).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::{RwLock, mpsc};

    use super::*;
    use crate::computation::use_disk;

    #[test]
    fn a_thread_is_stuck_only_within_one_use_of_a_log() {
        let look = || DISK_USE.with(|state| is_stuck(state));
        assert!(watched(|| look() || look()));
        assert!(!look() && !look());
    }

    #[test]
    fn timers_fire_although_more_tasks_wait_for_a_disk_than_there_are_workers() {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();
        watch(runtime.handle().clone()).unwrap();
        let (disk, (began, beginnings)) = (Arc::new(RwLock::new(())), mpsc::channel());
        let _frozen = disk.write().unwrap();
        for task in 0..4 {
            let (disk, began) = (Arc::clone(&disk), began.clone());
            runtime.spawn(async move {
                tokio::time::sleep(INTERVAL / 10).await;
                while task > 0 && !is_any_stalled() {
                    tokio::time::sleep(INTERVAL).await;
                }
                use_disk(false, || {
                    began.send(()).unwrap();
                    drop(disk.read());
                });
            });
            beginnings.recv_timeout(Duration::from_secs(60)).unwrap();
        }
    }
}
