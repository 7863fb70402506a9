//! Serves a connection on a thread of its own while it causes nearly all flushes.
//!
//! That thread reads a window of requests, writes the journal and sends the answers. A worker of the runtime would have to
//! hand each group commit to another thread, because it must not wait for the disk: other connections would wait with it. For one
//! Java producer with its defaults and records of 1 KiB, this saves 17 % of the broker's CPU time at the same rate (medians
//! of 6 repeats on two CPUs).
//!
//! The connection runs the same code as on a worker. Only its socket moves to a small runtime on that thread. Its timers,
//! and the tasks that it starts, stay with the main runtime.

use std::future::poll_fn;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ottla_node::client_usage::handles;
use ottla_partition::flusher::own_group_commits::OwnGroupCommits;
use ottla_runtime::computation;
use ottla_runtime::computation::{relay, spawn};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::runtime::{Builder, Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::coop::unconstrained;

use super::sole_producer::{MAX_WINDOW, Window};
use super::{Closed, Connection};
use crate::frame_reader::direct_read;

/// A connection keeps its thread for a moment after it has become idle, so the next one may need another.
static THREADS: Semaphore = Semaphore::const_new(4);

/// A group commit waits at most this often for more bytes. A connection that is muted does not read them.
const MAX_WAITS: usize = 12;

/// The connection, and the reason if it is to be closed.
type Returned = (Box<Connection>, Result<(), Closed>);

impl Connection {
    /// Returns when the connection no longer needs the thread, or at once if it cannot have one. `None` after a panic.
    pub(super) async fn serve_on_own_thread(self: Box<Self>) -> Option<Returned> {
        relay::return_to_runtime().await;
        let main = Handle::current();
        // With one thread, tasks may rely on running one at a time.
        let (RuntimeFlavor::MultiThread, Ok(permit)) =
            (main.runtime_flavor(), THREADS.try_acquire())
        else {
            return Some((self, Ok(())));
        };
        // The thread ends if this task is dropped.
        let (_is_wanted, abandoned) = oneshot::channel::<()>();
        let served = spawn::blocking(move || {
            let _permit = permit;
            let (Ok(runtime), Ok(socket)) = (
                Builder::new_current_thread().enable_io().build(),
                self.stream.as_fd().try_clone_to_owned(),
            ) else {
                return Some((self, Ok(())));
            };
            // A task is woken on its own thread without a system call.
            let task = runtime.spawn(unconstrained(self.visit(main, socket)));
            computation::without_workers(|| {
                runtime.block_on(async {
                    tokio::select! {
                        returned = task => returned.ok(),
                        _ = abandoned => None,
                    }
                })
            })
        });
        served.await.ok()?
    }

    /// `socket` is a second descriptor of the connection's socket. It is also the one for the way back, which therefore
    /// needs no free descriptor.
    async fn visit(mut self: Box<Self>, main: Handle, socket: OwnedFd) -> Returned {
        if socket
            .try_clone()
            .and_then(|copy| self.register(copy))
            .is_err()
        {
            return (self, Ok(()));
        }
        self.has_own_thread = true;
        // With room to spare, a read also shows that the socket is empty.
        self.reader.set_read_ahead(MAX_WINDOW + 1);
        let served = self.serve_with_group_commits(&main, &socket).await;
        self.reader.set_read_ahead(0);
        self.has_own_thread = false;
        let _entered = main.enter();
        let returned = self.register(socket).map_err(Closed::Send);
        (self, returned.and(served))
    }

    /// Has the current runtime watch the socket, instead of the one that did so far.
    fn register(&mut self, socket: OwnedFd) -> io::Result<()> {
        let socket = tokio::net::TcpStream::from_std(socket.into())?;
        self.lent.move_to(&socket);
        *self.stream.socket_mut() = socket;
        Ok(())
    }

    /// Serves requests, and runs a group commit whenever that cannot go on.
    async fn serve_with_group_commits(
        &mut self,
        main: &Handle,
        socket: &OwnedFd,
    ) -> Result<(), Closed> {
        let mut group_commits =
            OwnGroupCommits::new(Arc::clone(self.broker.partitions().flusher()));
        let requests = pin!(self.serve_requests());
        let mut work = pin!(handles::keep(requests));
        let (mut window, mut waits) = (Window::default(), 0);
        loop {
            let ended = poll_fn(|context| {
                let _entered = main.enter();
                if let Poll::Ready(outcome) = group_commits.collect(|| work.as_mut().poll(context))
                {
                    return Poll::Ready(Some(outcome));
                }
                while let requests @ 1.. = group_commits.requests() {
                    waits += 1;
                    let patience = window.patience(requests).filter(|_| waits <= MAX_WAITS);
                    if !patience.is_some_and(|limit| is_readable_within(socket, limit)) {
                        waits = 0;
                        if let Some(time) = group_commits.run() {
                            window.learn(requests, time);
                        }
                        break;
                    }
                    match direct_read::offer(|| {
                        group_commits.collect(|| work.as_mut().poll(context))
                    }) {
                        (Poll::Ready(outcome), _) => return Poll::Ready(Some(outcome)),
                        (Poll::Pending, false) => return Poll::Ready(None),
                        (Poll::Pending, true) => {}
                    }
                }
                Poll::Pending
            });
            match ended.await {
                Some(outcome) => return outcome,
                // The runtime has to learn that the socket is readable.
                None => tokio::task::yield_now().await,
            }
        }
    }
}

/// The runtime's timers count whole milliseconds, which is longer than a group commit. So does `poll` on other systems than Linux.
fn is_readable_within(socket: &OwnedFd, limit: Duration) -> bool {
    let limit = Timespec::try_from(limit)
        .ok()
        .filter(|_| cfg!(target_os = "linux"))
        .unwrap_or_default();
    poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&limit)) == Ok(1)
}
