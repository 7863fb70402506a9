//! Wakes tasks from threads outside of the runtime, such as those that wait for the disk, through the I/O driver.
//!
//! A worker of the runtime that is woken from outside wakes a second one to look for more work, and they take turns at
//! the driver: two more switches of threads for each response, which cost more than a small request. A worker that
//! finds a readable pipe just goes on with the task.

use std::fs::File;
use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::runtime::Handle;

use crate::computation::spawn;
use crate::lock::lock;

/// The writing end of the pipe. Its task ends when it is dropped.
#[derive(Debug)]
pub(super) struct Relay {
    pipe: File,
    /// The tasks to wake. Whoever adds the first one writes a byte.
    woken: Arc<Mutex<Vec<Waker>>>,
}

impl Relay {
    /// Start the task that reads the pipe on the current runtime.
    pub(super) fn start() -> io::Result<Arc<Self>> {
        let (sender, mut receiver) = pipe::pipe()?;
        let relay = Arc::new(Self {
            pipe: sender.into_nonblocking_fd()?.into(),
            woken: Arc::default(),
        });
        let woken = Arc::clone(&relay.woken);
        spawn::task(async move {
            let (mut bytes, mut tasks) = ([0; 64], Vec::new());
            while !matches!(receiver.read(&mut bytes).await, Ok(0) | Err(_)) {
                std::mem::swap(&mut tasks, &mut *lock(&woken));
                tasks.drain(..).for_each(Waker::wake);
            }
        });
        Ok(relay)
    }

    /// Run `work` to its end, with a waker that other threads reach through the pipe.
    pub(super) async fn run<F: Future>(self: Arc<Self>, mut work: Pin<&mut F>) -> F::Output {
        // A spawned task keeps its waker.
        let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let waker = Waker::from(Arc::new(Relayed { relay: self, task }));
        poll_fn(|_| work.as_mut().poll(&mut Context::from_waker(&waker))).await
    }

    fn wake(&self, task: &Waker) {
        let mut woken = lock(&self.woken);
        woken.push(task.clone());
        let is_first = woken.len() == 1;
        drop(woken);
        if is_first && (&self.pipe).write_all(&[0]).is_err() {
            let tasks = std::mem::take(&mut *lock(&self.woken));
            tasks.into_iter().for_each(Waker::wake);
        }
    }
}

/// The waker of a task.
struct Relayed {
    relay: Arc<Relay>,
    task: Waker,
}

impl Wake for Relayed {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        match Handle::try_current() {
            Ok(_) => self.task.wake_by_ref(),
            Err(_) => self.relay.wake(&self.task),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_wake_up_from_another_thread_is_lost() {
        let relay = Relay::start().unwrap();
        let (ask, asked) = mpsc::channel::<oneshot::Sender<()>>();
        let thread =
            std::thread::spawn(move || asked.iter().flat_map(|answer| answer.send(())).count());
        let tasks = [0; 8].map(|_| {
            let (relay, ask) = (Arc::clone(&relay), ask.clone());
            tokio::spawn(async move {
                let work = pin!(async move {
                    for _ in 0..200 {
                        let (answer, answered) = oneshot::channel();
                        ask.send(answer).unwrap();
                        answered.await.unwrap();
                        tokio::task::yield_now().await;
                    }
                });
                relay.run(work).await;
            })
        });
        drop(ask);
        for task in tasks {
            task.await.unwrap();
        }
        assert_eq!(thread.join().unwrap(), 8 * 200);
    }
}
