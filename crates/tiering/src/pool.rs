//! Threads for jobs that wait for the store. They start when there is a job and none is idle.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;

use ottla_storage::lock::{lock, unpoisoned};

type Job = Box<dyn FnOnce() + Send>;

/// A bounded number of threads with a queue.
pub(crate) struct Pool {
    name: &'static str,
    max_threads: usize,
    prepare_thread: fn(),
    shared: Arc<(Mutex<State>, Condvar)>,
}

#[derive(Default)]
struct State {
    /// Jobs that somebody waits for, and the others.
    queues: [VecDeque<Job>; 2],
    threads: Vec<JoinHandle<()>>,
    idle: usize,
    is_closed: bool,
}

impl Pool {
    /// A pool whose threads call `prepare_thread` first.
    pub(crate) fn new(name: &'static str, max_threads: usize, prepare_thread: fn()) -> Self {
        Self {
            name,
            max_threads,
            prepare_thread,
            shared: Arc::default(),
        }
    }

    /// Queue a job; urgent ones go first. After [`Self::close`] it is dropped.
    pub(crate) fn run(&self, is_urgent: bool, job: Job) {
        let mut state = lock(&self.shared.0);
        if state.is_closed {
            return;
        }
        state.queues[usize::from(!is_urgent)].push_back(job);
        let queued = state.queues.iter().map(VecDeque::len).sum::<usize>();
        if state.idle < queued && state.threads.len() < self.max_threads {
            let (shared, prepare) = (Arc::clone(&self.shared), self.prepare_thread);
            let thread = std::thread::Builder::new().name(self.name.into());
            match thread.spawn(move || work(&shared, prepare)) {
                Ok(thread) => state.threads.push(thread),
                Err(error) => tracing::error!(%error, "cannot start a thread for tiered storage"),
            }
        }
        self.shared.1.notify_one();
    }

    /// Number of urgent jobs that have not started.
    pub(crate) fn waiting(&self) -> usize {
        lock(&self.shared.0).queues[0].len()
    }

    /// Drop the jobs that have not started. Returns the threads, which end after the others.
    pub(crate) fn close(&self) -> Vec<JoinHandle<()>> {
        let mut state = lock(&self.shared.0);
        state.is_closed = true;
        let (jobs, threads) = (
            std::mem::take(&mut state.queues),
            std::mem::take(&mut state.threads),
        );
        drop(state);
        self.shared.1.notify_all();
        drop(jobs);
        threads
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.close();
    }
}

fn work((state, changed): &(Mutex<State>, Condvar), prepare: fn()) {
    prepare();
    let mut locked = lock(state);
    while !locked.is_closed {
        match locked.queues.iter_mut().find_map(VecDeque::pop_front) {
            Some(job) => {
                drop(locked);
                // The panic hook has reported it.
                let _panic = catch_unwind(AssertUnwindSafe(job));
                locked = lock(state);
            }
            None => {
                locked.idle += 1;
                locked = unpoisoned(changed.wait(locked));
                locked.idle -= 1;
            }
        }
    }
}
