//! The signal for a controlled shutdown.
//!
//! `Shutdown` is cheap to clone. Tasks hold a clone and end when `requested` resolves. Work that the shutdown has to
//! wait for holds a [`Busy`] token; `drained` resolves when the last token is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{Notify, watch};

use crate::computation::spawn;

/// The shutdown signal, and the number of [`Busy`] tokens.
#[derive(Clone, Debug)]
pub struct Shutdown {
    requested: Arc<watch::Sender<bool>>,
    /// The same, for those who only ask: reading a `watch` channel locks it.
    is_requested: Arc<AtomicBool>,
    /// Set if the node stops by itself although nothing has failed.
    is_planned: Arc<AtomicBool>,
    busy: Arc<watch::Sender<usize>>,
}

/// Held by work that a controlled shutdown waits for.
#[derive(Debug)]
pub struct Busy(Arc<watch::Sender<usize>>);

impl Default for Shutdown {
    fn default() -> Self {
        Self::new()
    }
}

impl Shutdown {
    /// A signal that has not been sent.
    pub fn new() -> Self {
        Self {
            requested: Arc::new(watch::Sender::new(false)),
            is_requested: Arc::new(AtomicBool::new(false)),
            is_planned: Arc::default(),
            busy: Arc::new(watch::Sender::new(0)),
        }
    }

    /// Requests the shutdown. Further calls do nothing.
    pub fn request(&self) {
        self.is_requested.store(true, Ordering::Release);
        self.requested.send_replace(true);
    }

    /// Requests a shutdown that is no failure, so that no supervisor starts the node again.
    pub fn request_as_planned(&self) {
        self.is_planned.store(true, Ordering::Release);
        self.request();
    }

    /// Whether [`Self::request_as_planned`] was called.
    pub fn is_planned(&self) -> bool {
        self.is_planned.load(Ordering::Acquire)
    }

    /// Whether the shutdown has been requested.
    #[inline]
    pub fn is_requested(&self) -> bool {
        self.is_requested.load(Ordering::Acquire)
    }

    /// Resolves when the shutdown is requested, at once if it already was.
    pub async fn requested(&self) {
        let mut receiver = self.requested.subscribe();
        // The sender lives in `self`, so waiting cannot fail.
        let _ = receiver.wait_for(|requested| *requested).await;
    }

    /// Registers work that the shutdown has to wait for.
    pub fn busy(&self) -> Busy {
        self.busy.send_modify(|count| *count += 1);
        Busy(Arc::clone(&self.busy))
    }

    /// Resolves when no [`Busy`] token is left.
    pub async fn drained(&self) {
        let mut receiver = self.busy.subscribe();
        let _ = receiver.wait_for(|count| *count == 0).await;
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Handles SIGTERM and SIGINT: the first requests a controlled shutdown, the second ends the process at once.
#[derive(Debug)]
pub struct Signals {
    second: Arc<Notify>,
    /// The exit code for the latest signal; 0 before the first.
    exit_code: Arc<watch::Sender<u8>>,
}

impl Signals {
    /// Listens for both signals on the current runtime; the first one requests `shutdown`.
    pub fn install(shutdown: Shutdown) -> std::io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        let (mut terminate, mut interrupt) = (
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
        );
        let signals = Self {
            second: Arc::new(Notify::new()),
            exit_code: Arc::new(watch::Sender::new(0)),
        };
        let (second, exit_code) = (Arc::clone(&signals.second), Arc::clone(&signals.exit_code));
        spawn::task(async move {
            loop {
                let code = tokio::select! {
                    _ = terminate.recv() => 143,
                    _ = interrupt.recv() => 130,
                };
                if exit_code.send_replace(code) != 0 {
                    second.notify_one();
                    return;
                }
                shutdown.request();
            }
        });
        Ok(signals)
    }

    /// Whether a signal was received. If not, the broker stops because of an error.
    pub fn any_received(&self) -> bool {
        *self.exit_code.borrow() != 0
    }

    /// Resolves at the second signal, with the exit code of a process that it ends: 143 or 130.
    pub async fn second(&self) -> u8 {
        self.second.notified().await;
        *self.exit_code.borrow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requested_resolves_for_early_and_late_listeners() {
        let shutdown = Shutdown::new();
        let early = tokio::spawn({
            let shutdown = shutdown.clone();
            async move { shutdown.requested().await }
        });
        assert!(!shutdown.is_requested());
        shutdown.request();
        early.await.unwrap();
        shutdown.requested().await;
        assert!(shutdown.is_requested());
    }

    #[tokio::test]
    async fn drained_resolves_after_the_last_token_is_dropped() {
        let shutdown = Shutdown::new();
        shutdown.drained().await;
        let (first, second) = (shutdown.busy(), shutdown.busy());
        drop(first);
        let waiting = shutdown.drained();
        tokio::pin!(waiting);
        tokio::select! {
            biased;
            () = &mut waiting => panic!("one token is left"),
            () = std::future::ready(()) => {}
        }
        drop(second);
        waiting.await;
    }
}
