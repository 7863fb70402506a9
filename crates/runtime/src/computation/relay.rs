//! Lets threads outside of the runtime, such as those that wait for the disk, go on with the tasks that wait for them.
//!
//! A switch of threads costs more than a small request. A worker of the runtime that is woken from outside wakes a second
//! one to look for more work, and they take turns at the I/O driver. So such a thread writes to a pipe instead, and the
//! worker that finds it readable just goes on with the task. If the thread has nothing else to do, it needs no worker at
//! all: it polls the task inline, until the response is sent.
//!
//! It helps most with a few producers. With two that each wait for the answer to a batch of 16 KiB, the broker takes 0.80
//! of the CPU time that it takes without this module, and with four 0.86 (medians of 9 repeats on two CPUs). Nearly all of
//! that is due to inline polling. It gains nothing with 16 producers, and a single one has `network/connection/own_thread.rs`.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::io::Write;
use std::mem::{replace, swap, take};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use ottla_storage::lock::lock;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::computation::spawn;

/// More tasks than this are left to the workers, which run them side by side.
const MAX_INLINE: usize = 4;
/// The most partitions that an inline poll reads for a response, and the most bytes that it sends. The next write to its disk
/// may be waiting.
pub const MAX_INLINE_PARTITIONS: usize = 32;
pub const MAX_INLINE_BYTES: u64 = 128 << 10;

thread_local! {
    /// Set during [`hold_back`].
    static HELD_BACK: RefCell<Option<Woken>> = const { RefCell::new(None) };
    static IS_INLINE: Cell<bool> = const { Cell::new(false) };
}

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The writing end of the pipe. Its task ends when it is dropped.
#[derive(Debug)]
pub struct Relay {
    runtime: Handle,
    pipe: File,
    /// The tasks to wake. Whoever adds the first one writes a byte.
    woken: Arc<Mutex<Vec<Waker>>>,
}

impl Relay {
    /// Start the task that reads the pipe on the current runtime.
    pub fn start() -> io::Result<Arc<Self>> {
        let (sender, mut receiver) = pipe::pipe()?;
        let relay = Arc::new(Self {
            runtime: Handle::current(),
            pipe: sender.into_nonblocking_fd()?.into(),
            woken: Arc::default(),
        });
        let woken = Arc::clone(&relay.woken);
        spawn::task(async move {
            let (mut bytes, mut tasks) = ([0; 64], Vec::new());
            while !matches!(receiver.read(&mut bytes).await, Ok(0) | Err(_)) {
                swap(&mut tasks, &mut *lock(&woken));
                tasks.drain(..).for_each(Waker::wake);
            }
        });
        Ok(relay)
    }

    /// Run `work` to its end, so that other threads can go on with it. It is dropped with the returned future, or by a
    /// thread that polls it inline just then.
    pub async fn run(self: Arc<Self>, work: Work) {
        // A spawned task keeps its waker.
        let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let owner = Owner(Arc::new(Relayed {
            relay: self,
            task,
            state: Mutex::new(State::Waiting(work)),
            polls: AtomicU64::new(0),
        }));
        let waker = Waker::from(Arc::clone(&owner.0));
        poll_fn(|_| owner.0.poll(&waker)).await;
    }

    fn wake(&self, task: &Waker) {
        let mut woken = lock(&self.woken);
        woken.push(task.clone());
        let is_first = woken.len() == 1;
        drop(woken);
        if is_first && (&self.pipe).write_all(&[0]).is_err() {
            let tasks = take(&mut *lock(&self.woken));
            tasks.into_iter().for_each(Waker::wake);
        }
    }
}

/// The work of a task, and its waker.
struct Relayed {
    relay: Arc<Relay>,
    task: Waker,
    state: Mutex<State>,
    /// How often the work has been taken out of `state`.
    polls: AtomicU64,
}

enum State {
    Waiting(Work),
    /// A thread has the work. If another one has wanted it meanwhile, it must be polled once more.
    Polled {
        is_wanted: bool,
    },
    Ended,
}

impl Relayed {
    fn poll(&self, waker: &Waker) -> Poll<()> {
        let mut state = lock(&self.state);
        let mut work = match replace(&mut *state, State::Polled { is_wanted: true }) {
            State::Waiting(work) => work,
            State::Polled { .. } => return Poll::Pending,
            State::Ended => {
                *state = State::Ended;
                return Poll::Ready(());
            }
        };
        *state = State::Polled { is_wanted: false };
        self.polls.fetch_add(1, Ordering::Relaxed);
        drop(state);
        let polled = work.as_mut().poll(&mut Context::from_waker(waker));
        let mut state = lock(&self.state);
        let (Poll::Pending, &State::Polled { is_wanted }) = (polled, &*state) else {
            *state = State::Ended;
            return Poll::Ready(());
        };
        *state = State::Waiting(work);
        drop(state);
        if is_wanted {
            self.wake_task();
        }
        Poll::Pending
    }

    /// Poll the work that was woken after this many `polls`.
    fn poll_inline(self: Arc<Self>, polls: u64) {
        // A worker has gone on meanwhile, and may be in the middle of the next request.
        if self.polls.load(Ordering::Relaxed) != polls {
            return self.wake_task();
        }
        let _entered = self.relay.runtime.enter();
        let waker = Waker::from(Arc::clone(&self));
        IS_INLINE.set(true);
        let polled = catch_unwind(AssertUnwindSafe(|| self.poll(&waker)));
        IS_INLINE.set(false);
        if !matches!(polled, Ok(Poll::Pending)) {
            self.end();
            self.task.wake_by_ref();
        }
    }

    fn end(&self) {
        let _dropped_without_the_lock = replace(&mut *lock(&self.state), State::Ended);
    }

    fn wake_task(&self) {
        match !IS_INLINE.get() && Handle::try_current().is_ok() {
            true => self.task.wake_by_ref(),
            false => self.relay.wake(&self.task),
        }
    }
}

impl Wake for Relayed {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let hold = |held: &RefCell<Option<Woken>>| {
            (held.borrow_mut().as_mut()).is_some_and(|woken| woken.add(self))
        };
        if HELD_BACK.try_with(hold) != Ok(true) {
            self.wake_task();
        }
    }
}

/// Drops the work with its task: the wakers that the work holds would keep it alive.
struct Owner(Arc<Relayed>);

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Tasks that were woken but do not know it yet. When this is dropped, the workers go on with them.
#[derive(Default)]
pub struct Woken {
    /// With the number of their polls so far.
    tasks: Vec<(Arc<Relayed>, u64)>,
    /// There were too many, and the workers have begun.
    has_overflowed: bool,
}

impl Woken {
    /// False if the task has to be woken at once.
    fn add(&mut self, task: &Arc<Relayed>) -> bool {
        if self.tasks.iter().any(|(held, _)| Arc::ptr_eq(held, task)) {
            return true;
        }
        // With one thread, tasks may rely on running one at a time.
        let allows_inline_polling =
            task.relay.runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
        self.has_overflowed |= self.tasks.len() == MAX_INLINE || !allows_inline_polling;
        match self.has_overflowed {
            true => self.leave_to_workers(),
            false => (self.tasks).push((Arc::clone(task), task.polls.load(Ordering::Relaxed))),
        }
        !self.has_overflowed
    }

    /// Poll the tasks on this thread, which must hold no lock.
    pub fn run_here(mut self) {
        for (task, polls) in self.tasks.drain(..) {
            task.poll_inline(polls);
        }
    }

    fn leave_to_workers(&mut self) {
        self.tasks.drain(..).for_each(|(task, _)| task.wake_task());
    }
}

impl Drop for Woken {
    fn drop(&mut self) {
        self.leave_to_workers();
    }
}

/// Run `work`, and return the first few tasks that it wakes instead of waking them. It must not wait for them.
pub fn hold_back<T>(work: impl FnOnce() -> T) -> (T, Woken) {
    /// Also after a panic.
    struct Release;
    impl Drop for Release {
        fn drop(&mut self) {
            drop(HELD_BACK.take());
        }
    }
    let _release = Release;
    HELD_BACK.set(Some(Woken::default()));
    (work(), HELD_BACK.take().unwrap_or_default())
}

/// Go on with a worker of the runtime. An inline poll only sends small responses, and begins no new request.
pub fn return_to_runtime() -> impl Future<Output = ()> {
    poll_fn(|context| {
        if !IS_INLINE.get() {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

/// Work that may be slow calls this first. In an inline poll, it would delay the next write to the disk.
#[track_caller]
pub fn assert_not_inline() {
    debug_assert!(
        !IS_INLINE.get(),
        "invariant: an inline poll does no slow work"
    );
}

#[cfg(test)]
mod tests;
