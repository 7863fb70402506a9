//! Starts tasks and blocking work with their types erased.
//!
//! tokio compiles its whole machinery for every type of future and closure, about 9 KB for each call of `tokio::spawn`
//! or `spawn_blocking`. These functions box the work first, so that all callers share one copy.

use std::any::Any;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

/// The result of any blocking work.
type Outcome = Box<dyn Any + Send>;

/// As `tokio::spawn`.
pub fn task(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    boxed_task(None, Box::pin(future))
}

/// As [`Handle::spawn`].
pub fn task_on(
    runtime: &Handle,
    future: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    boxed_task(Some(runtime), Box::pin(future))
}

#[inline(never)]
fn boxed_task(
    runtime: Option<&Handle>,
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
) -> JoinHandle<()> {
    match runtime {
        Some(runtime) => runtime.spawn(future),
        None => tokio::spawn(future),
    }
}

/// As `tokio::task::spawn_blocking`: the work runs whether its result is awaited or not.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking {
        task: boxed_blocking(Box::new(|| Box::new(work()) as Outcome)),
        result: PhantomData,
    }
}

#[inline(never)]
fn boxed_blocking(work: Box<dyn FnOnce() -> Outcome + Send>) -> JoinHandle<Outcome> {
    tokio::task::spawn_blocking(work)
}

/// The result of [`blocking`] work; an error if it has panicked, or the runtime has ended before it.
#[derive(Debug)]
pub struct Blocking<T> {
    task: JoinHandle<Outcome>,
    result: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = Pin::new(&mut self.task).poll(context);
        outcome.map_ok(|outcome| *outcome.downcast().expect("invariant: the work returns a T"))
    }
}

/// As [`Handle::block_on`].
pub fn block_on<T>(runtime: &Handle, future: impl Future<Output = T>) -> T {
    let mut result = None;
    block_on_any(runtime, pin!(async { result = Some(future.await) }));
    result.expect("invariant: the future has completed")
}

#[inline(never)]
fn block_on_any(runtime: &Handle, future: Pin<&mut dyn Future<Output = ()>>) {
    runtime.block_on(future);
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn work_runs_without_being_awaited() {
        let (first, second) = (oneshot::channel(), oneshot::channel());
        task(async { first.0.send(1).unwrap() });
        blocking(|| second.0.send(2));
        assert_eq!((first.1.await, second.1.await), (Ok(1), Ok(2)));
    }

    #[tokio::test]
    async fn blocking_work_returns_its_result_or_its_panic() {
        let runtime = Handle::current();
        let text = blocking(move || block_on(&runtime, async { "result".to_owned() }));
        assert_eq!(text.await.unwrap(), "result");
        let panicked = blocking::<u8>(|| panic!("as the test wants"));
        assert!(panicked.await.unwrap_err().is_panic());
    }
}
