//! Reports readiness and shutdown to systemd, or another supervisor that implements `sd_notify`.
//!
//! The crate `sd-notify` is not used, because it cannot reach a socket in the abstract namespace.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use ottla_runtime::computation::spawn;
use ottla_runtime::platform;
use tokio::task::JoinHandle;

/// Interval at which a long start or shutdown extends the supervisor's timeout, each time to three intervals from then.
const EXTEND_INTERVAL: Duration = Duration::from_secs(20);

/// A state to report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Recovery has finished and the listeners are bound.
    Ready,
    /// The shutdown has begun.
    Stopping,
    /// The start or shutdown is still in progress: extends the supervisor's timeout to a minute from now.
    Busy,
}

/// Sends the state to the socket in `NOTIFY_SOCKET`, if that is set.
pub(crate) fn notify(state: State) {
    if let Some(socket) = socket() {
        notify_at(&socket, state);
    }
}

/// Keeps the supervisor from killing a long start or shutdown until the guard is dropped. A recovery that is killed
/// starts over.
pub(crate) fn busy() -> Busy {
    Busy(socket().map(extend_timeout_at))
}

/// The guard of [`busy`].
#[derive(Debug)]
pub(crate) struct Busy(Option<JoinHandle<()>>);

impl Drop for Busy {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

fn extend_timeout_at(socket: OsString) -> JoinHandle<()> {
    notify_at(&socket, State::Busy);
    spawn::task(async move {
        loop {
            tokio::time::sleep(EXTEND_INTERVAL).await;
            notify_at(&socket, State::Busy);
        }
    })
}

fn socket() -> Option<OsString> {
    std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty())
}

fn notify_at(socket: &OsStr, state: State) {
    if let Err(error) = send(socket, state) {
        tracing::warn!(%error, "cannot notify the supervisor through NOTIFY_SOCKET");
    }
}

fn send(socket: &OsStr, state: State) -> io::Result<()> {
    let message: &[u8] = match state {
        State::Ready => b"READY=1",
        State::Stopping => b"STOPPING=1",
        State::Busy => b"EXTEND_TIMEOUT_USEC=60000000",
    };
    UnixDatagram::unbound()?
        .send_to_addr(message, &address(socket)?)
        .map(|_| ())
}

/// A path, or, after an `@`, a name in the abstract namespace.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => platform::current().abstract_address(name),
        None => SocketAddr::from_pathname(socket),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_is_sent_to_the_socket() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        for (state, message) in [
            (State::Ready, &b"READY=1"[..]),
            (State::Stopping, b"STOPPING=1"),
            (State::Busy, b"EXTEND_TIMEOUT_USEC=60000000"),
        ] {
            send(path.as_os_str(), state).unwrap();
            let mut buffer = [0; 64];
            let length = socket.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], message);
        }
        assert!(send(dir.path().join("missing").as_os_str(), State::Ready).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_is_extended_until_the_guard_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_nonblocking(true).unwrap();
        let received = || std::iter::from_fn(|| socket.recv(&mut [0; 64]).ok()).count();
        let busy = Busy(Some(extend_timeout_at(path.into_os_string())));
        tokio::time::sleep(Duration::from_secs(90)).await;
        assert_eq!(received(), 5, "at 0, 20, 40, 60 and 80 seconds");
        drop(busy);
        tokio::time::sleep(Duration::from_secs(90)).await;
        assert_eq!(received(), 0);
    }
}
