//! Computations that may take longer than other connections can wait, such as assignments and regular expressions, and
//! the ways to start and wake tasks and to collect in order that all modules share.

use std::cell::Cell;

use tokio::runtime::{Handle, RuntimeFlavor};

pub mod idle_workers;
pub mod in_order;
pub mod relay;
pub mod spawn;
pub mod stalled_workers;

thread_local! {
    static IS_ALONE: Cell<bool> = const { Cell::new(false) };
}

/// Run `work`, which serves a single connection on a thread outside of the runtime's workers. A long computation there
/// has no other tasks to hand over.
pub fn without_workers<T>(work: impl FnOnce() -> T) -> T {
    IS_ALONE.set(true);
    let outcome = work();
    IS_ALONE.set(false);
    outcome
}

/// Run `work` on this thread, after another one has taken over the runtime's tasks and sockets. That costs some tens of
/// microseconds. The callers limit how many of them run at once.
pub fn run_long<T>(work: impl FnOnce() -> T) -> T {
    relay::assert_not_inline();
    hand_over(work)
}

/// Run `work`, which locks or writes a log. It counts as long if it `may_sync`, and while a worker is stalled.
pub fn use_disk<T>(may_sync: bool, work: impl FnOnce() -> T) -> T {
    let work = || stalled_workers::watched(work);
    match stalled_workers::is_any_stalled() {
        true => hand_over(work),
        false => run(may_sync, work),
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the work borrows the state of its caller, so it cannot move to another thread"
)]
fn hand_over<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) if !IS_ALONE.get() => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// As [`run_long`] if the work `is_long`; otherwise it is just run.
pub fn run<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    match is_long {
        true => run_long(work),
        false => work(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_in_the_meantime() {
        let computing = tokio::spawn(async {
            let (done, wait) = mpsc::channel();
            tokio::spawn(async move { done.send(7) });
            run_long(|| run_long(|| wait.recv_timeout(Duration::from_secs(60))))
        });
        assert_eq!(computing.await.unwrap(), Ok(7));
    }

    #[tokio::test]
    async fn a_runtime_with_one_thread_runs_it_in_place() {
        assert_eq!(run_long(|| 7), 7);
    }
}
