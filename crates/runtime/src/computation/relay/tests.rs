//! Tasks that wait for a thread outside of the runtime.

use std::sync::mpsc;
use std::thread;

use tokio::sync::oneshot;

use super::*;

/// Start a task that runs `then` once it is woken through the returned sender.
async fn waiting_task(
    then: impl Future<Output = ()> + Send + 'static,
) -> (oneshot::Sender<()>, tokio::task::JoinHandle<()>) {
    let (wake, woken) = oneshot::channel();
    let work = Box::pin(async move {
        woken.await.unwrap();
        then.await;
    });
    let (has_waited, waits) = oneshot::channel();
    let mut run = Box::pin(Relay::start().unwrap().run(work));
    let mut has_waited = Some(has_waited);
    let task = tokio::spawn(poll_fn(move |context| {
        let polled = run.as_mut().poll(context);
        has_waited.take().map(|sender| sender.send(()));
        polled
    }));
    waits.await.unwrap();
    (wake, task)
}

fn wake_inline(wake: oneshot::Sender<()>) -> thread::ThreadId {
    let inline_task = thread::spawn(|| hold_back(|| wake.send(())).1.run_here());
    let id = inline_task.thread().id();
    inline_task.join().unwrap();
    id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_wake_up_from_another_thread_is_lost() {
    let relay = Relay::start().unwrap();
    let (ask, asked) = mpsc::channel::<oneshot::Sender<()>>();
    let thread = thread::spawn(move || {
        let mut answered = 0;
        while let Ok(first) = asked.recv() {
            let all = std::iter::once(first).chain(asked.try_iter());
            let answer = || all.flat_map(|answer| answer.send(())).count();
            answered += match answered % 3 {
                0 => answer(),
                1 => hold_back(answer).0,
                _ => {
                    let (count, woken) = hold_back(answer);
                    woken.run_here();
                    count
                }
            };
        }
        answered
    });
    let tasks = [0; 8].map(|_| {
        let ask = ask.clone();
        tokio::spawn(Arc::clone(&relay).run(Box::pin(async move {
            for _ in 0..500 {
                let (answer, answered) = oneshot::channel();
                ask.send(answer).unwrap();
                answered.await.unwrap();
                tokio::task::yield_now().await;
            }
        })))
    });
    drop(ask);
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(thread.join().unwrap(), 8 * 500);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guest_goes_on_until_the_task_returns_to_the_runtime() {
    let (report, threads) = mpsc::channel();
    let (wake, task) = waiting_task(async move {
        report.send(thread::current().id()).unwrap();
        return_to_runtime().await;
        report.send(thread::current().id()).unwrap();
    })
    .await;
    let inline_task = wake_inline(wake);
    task.await.unwrap();
    let by_inline_poll: Vec<bool> = threads.iter().map(|id| id == inline_task).collect();
    assert_eq!(by_inline_poll, [true, false]);
}

#[tokio::test]
async fn a_runtime_with_one_thread_has_no_guests() {
    let here = thread::current().id();
    let (report, ran_on) = mpsc::channel();
    let then = async move { report.send(thread::current().id()).unwrap() };
    let (wake, task) = waiting_task(then).await;
    wake_inline(wake);
    task.await.unwrap();
    assert_eq!(ran_on.recv(), Ok(here));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_ends_the_task_but_not_its_guest() {
    let (wake, task) = waiting_task(async { panic!("a fault in a handler") }).await;
    wake_inline(wake);
    task.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_work_is_dropped_with_its_task_although_a_waker_is_left() {
    let (wake, task) = waiting_task(async {}).await;
    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
    assert!(wake.is_closed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_a_worker_has_gone_on_with_is_left_to_the_workers() {
    let (report, polls) = mpsc::channel();
    let note = poll_fn(move |context| {
        report.send((IS_INLINE.get(), context.waker().clone())).ok();
        Poll::Pending
    });
    let task = tokio::spawn(Relay::start().unwrap().run(Box::pin(note)));
    let inline_task = thread::spawn(move || {
        let (_, waker) = polls.recv().unwrap();
        let ((), woken) = hold_back(|| waker.wake_by_ref());
        waker.wake();
        polls.recv().unwrap();
        woken.run_here();
        polls.recv().unwrap().0
    });
    assert!(!inline_task.join().unwrap(), "it was polled inline");
    task.abort();
}
