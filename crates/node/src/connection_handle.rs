//! Lets other parts of the broker see when a connection was last used, and close it.

use std::future::poll_fn;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use nix::sys::socket;
use ottla_runtime::shutdown::Shutdown;
use ottla_security::sasl::Revocable;
use ottla_storage::lock::lock;
use tokio::time::{Duration, Instant};

/// Why the broker closes a connection that is still in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Eviction {
    /// A new connection on the inter-broker listener took its place.
    #[error("least recently used when max.connections was exceeded by the inter-broker listener")]
    LeastRecentlyUsed,
    /// Its request held memory that other requests were waiting for.
    #[error(
        "its request arrived too slowly while others waited for memory (ottla.receive.memory.bytes)"
    )]
    SlowRequest,
    /// It had not authenticated when too many others wanted to.
    #[error(
        "not authenticated when others needed its place (ottla.handshake.max.connections, max.connections)"
    )]
    NotAuthenticated,
    /// What it has logged in with is no longer valid.
    #[error("its user was removed, its password was changed, or its delegation token was revoked")]
    Revoked,
}

/// Longest client id that is kept of a connection, characters. Clients may send thousands.
const MAX_CLIENT_ID: usize = 255;

/// What a client calls itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientName {
    /// `client.id`, cut to 255 characters; empty if not set.
    pub id: Box<str>,
    /// Name and version of its library; empty if it did not send them.
    pub software: Box<str>,
}

/// Shared by a connection's task and the tasks that may close it.
#[derive(Debug)]
pub struct ConnectionHandle {
    opened: Instant,
    /// Milliseconds from `opened` to the latest request.
    used_after: AtomicU64,
    client: OnceLock<ClientName>,
    /// What the client has last logged in with.
    pub credential: Mutex<Option<Revocable>>,
    eviction: OnceLock<Eviction>,
    task: AtomicWaker,
    /// The connection's own descriptor, because a copy would halve the number of possible connections.
    socket: Mutex<Option<RawFd>>,
}

/// Lets [`ConnectionHandle::cut`] reach a socket. It must be dropped or moved on before that socket is closed.
#[derive(Debug)]
pub struct LentSocket(Arc<ConnectionHandle>);

impl LentSocket {
    pub fn new(handle: &Arc<ConnectionHandle>, socket: &impl AsFd) -> Self {
        let lent = Self(Arc::clone(handle));
        lent.move_to(socket);
        lent
    }

    pub fn move_to(&self, socket: &impl AsFd) {
        *lock(&self.0.socket) = Some(socket.as_fd().as_raw_fd());
    }
}

impl Drop for LentSocket {
    fn drop(&mut self) {
        *lock(&self.0.socket) = None;
    }
}

impl ConnectionHandle {
    /// The handle of a connection that was accepted at `now`.
    pub fn new(now: Instant) -> Self {
        Self {
            opened: now,
            used_after: AtomicU64::new(0),
            client: OnceLock::new(),
            credential: Mutex::new(None),
            eviction: OnceLock::new(),
            task: AtomicWaker::new(),
            socket: Mutex::new(None),
        }
    }

    /// Record that a request arrived at `now`.
    #[inline]
    pub fn used(&self, now: Instant) {
        let after = now.saturating_duration_since(self.opened).as_millis();
        let after = u64::try_from(after).unwrap_or(u64::MAX);
        self.used_after.store(after, Ordering::Relaxed);
    }

    /// When the latest request arrived, or when the connection was accepted if there was none.
    pub fn last_used(&self) -> Instant {
        self.opened + Duration::from_millis(self.used_after.load(Ordering::Relaxed))
    }

    /// Record the client's name at its first request. All requests of a connection have the same client id.
    pub fn name(&self, id: Option<&str>, software: Option<&str>) {
        self.client.get_or_init(|| ClientName {
            id: id.unwrap_or_default().chars().take(MAX_CLIENT_ID).collect(),
            software: software.unwrap_or_default().into(),
        });
    }

    /// The client's name; `None` before its first request.
    pub fn client(&self) -> Option<&ClientName> {
        self.client.get()
    }

    /// When the connection was accepted.
    pub fn opened(&self) -> Instant {
        self.opened
    }

    /// Request that the connection be closed as soon as it waits for its client. Only the first reason is kept.
    pub fn evict(&self, reason: Eviction) {
        if self.eviction.set(reason).is_ok() {
            self.task.wake();
        }
    }

    /// End the connection for its client now, also if its task is stuck.
    pub fn cut(&self) {
        if let Some(descriptor) = *lock(&self.socket) {
            // It fails only if the client has gone already.
            let _ = socket::shutdown(descriptor, socket::Shutdown::Both);
        }
    }

    /// Whether the connection is about to be closed.
    pub fn is_evicted(&self) -> bool {
        self.eviction.get().is_some()
    }

    /// Why the connection is about to be closed.
    #[inline]
    pub fn eviction(&self) -> Option<Eviction> {
        self.eviction.get().copied()
    }

    /// Resolves when the connection is to be closed. Only the connection's own task may await this.
    pub async fn evicted(&self) -> Eviction {
        poll_fn(|context| self.poll_evicted(context)).await
    }

    /// As [`Self::evicted`], and `None` when the broker shuts down. Costs less than waiting for `shutdown` itself, which
    /// all connections share; the listener has to [`wake`](Self::wake) the task.
    pub async fn evicted_or(&self, shutdown: &Shutdown) -> Option<Eviction> {
        poll_fn(|context| match self.poll_evicted(context) {
            Poll::Ready(reason) => Poll::Ready(Some(reason)),
            Poll::Pending if shutdown.is_requested() => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        })
        .await
    }

    /// Have the connection's task check again whether it should end.
    pub fn wake(&self) {
        self.task.wake();
    }

    #[inline]
    fn poll_evicted(&self, context: &Context<'_>) -> Poll<Eviction> {
        if self.eviction.get().is_none() {
            self.task.register(context.waker());
        }
        self.eviction
            .get()
            .map_or(Poll::Pending, |reason| Poll::Ready(*reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_cut_only_while_it_is_lent() {
        use std::io::{Read, Write};
        let handle = Arc::new(ConnectionHandle::new(Instant::now()));
        let (mut server, mut client) = std::os::unix::net::UnixStream::pair().unwrap();
        drop(LentSocket::new(&handle, &server));
        handle.cut();
        server.write_all(b"open").unwrap();
        let _lent = LentSocket::new(&handle, &server);
        handle.cut();
        let mut received = String::new();
        client.read_to_string(&mut received).unwrap();
        assert_eq!(received, "open");
    }

    #[tokio::test]
    async fn the_first_reason_reaches_the_waiting_task() {
        let handle = Arc::new(ConnectionHandle::new(Instant::now()));
        let task = tokio::spawn({
            let handle = Arc::clone(&handle);
            async move { handle.evicted().await }
        });
        tokio::task::yield_now().await;
        assert!(!handle.is_evicted());
        handle.evict(Eviction::SlowRequest);
        handle.evict(Eviction::LeastRecentlyUsed);
        assert_eq!(task.await.unwrap(), Eviction::SlowRequest);
    }

    #[tokio::test]
    async fn a_shutdown_reaches_the_waiting_task() {
        let handle = Arc::new(ConnectionHandle::new(Instant::now()));
        let shutdown = Shutdown::new();
        let task = tokio::spawn({
            let (handle, shutdown) = (Arc::clone(&handle), shutdown.clone());
            async move { handle.evicted_or(&shutdown).await }
        });
        tokio::task::yield_now().await;
        shutdown.request();
        handle.wake();
        assert_eq!(task.await.unwrap(), None);
        assert_eq!(handle.evicted_or(&shutdown).await, None);
        handle.evict(Eviction::SlowRequest);
        let reason = handle.evicted_or(&shutdown).await;
        assert_eq!(reason, Some(Eviction::SlowRequest));
    }

    #[test]
    fn the_first_request_names_the_client() {
        let handle = ConnectionHandle::new(Instant::now());
        assert_eq!(handle.client(), None);
        handle.name(Some(&"ä".repeat(300)), None);
        handle.name(Some("other"), Some("library 1"));
        let name = handle.client().unwrap();
        assert_eq!((&*name.id, &*name.software), (&*"ä".repeat(255), ""));
    }

    #[test]
    fn last_use_is_recorded_to_the_millisecond() {
        let opened = Instant::now();
        let handle = ConnectionHandle::new(opened);
        assert_eq!(handle.last_used(), opened);
        let later = opened + Duration::from_millis(1500);
        handle.used(later);
        assert_eq!(handle.last_used(), later);
    }
}
