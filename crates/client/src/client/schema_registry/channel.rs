//! Blocking requests to one node of a registry, on a connection that stays open between them.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Request, Response};
use ottla_schema::limits::MAX_LIST_BYTES;
use rustls::ClientConfig;
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

use crate::client::still_trying::{self, UNANSWERED};
use crate::clock::{Clock, SystemClock};
use crate::security::http_get::{Connection, HttpError};

/// A connection that was idle for longer is not used again. A firewall may have dropped it without a word, and a request
/// on it would wait until its timeout.
const MAX_IDLE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Channel {
    /// It has a thread of its own, because the caller may be inside a runtime, which cannot run another one.
    runtime: Option<Runtime>,
    /// The last connection, and the time until which it may be used.
    kept: Option<(Connection, Instant)>,
}

/// Why a request has no response.
pub(super) struct Failure {
    pub(super) reason: String,
    /// Whether the node may have received the request.
    pub(super) was_sent: bool,
}

impl Failure {
    pub(super) fn unsent(reason: impl ToString) -> Self {
        Self {
            reason: reason.to_string(),
            was_sent: false,
        }
    }
}

/// Whether a request may reach a registry twice. A schema that is registered again gets the same id. But a second
/// deletion is refused, or deletes what was registered in between.
pub(super) fn is_repeatable(method: &Method) -> bool {
    method != Method::DELETE
}

impl Channel {
    pub(super) fn send(
        &mut self,
        request: Request<Bytes>,
        tls: Option<Arc<ClientConfig>>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, Failure> {
        // The server may close a kept connection at any moment, and then nobody knows whether the request has arrived.
        let kept = self.kept.take().and_then(|(connection, until)| {
            (is_repeatable(request.method()) && Instant::now() < until).then_some(connection)
        });
        let runtime = match &mut self.runtime {
            Some(runtime) => runtime,
            none => {
                let built = Builder::new_multi_thread()
                    .worker_threads(1)
                    .thread_name("registry-client")
                    .enable_all()
                    .build();
                none.insert(built.map_err(Failure::unsent)?)
            }
        };
        let since = SystemClock.monotonic();
        let node = request.uri().authority().cloned();
        let (sender, receiver) = mpsc::channel();
        runtime.spawn(async move {
            let mut was_sent = false;
            let sent = exchange(kept, &request, tls.as_ref(), &mut was_sent);
            let outcome = match tokio::time::timeout(timeout, sent).await {
                Ok(Err(HttpError::Tls(error))) => Err(format!("the TLS handshake failed: {error}")),
                Ok(outcome) => outcome.map_err(|error| error.to_string()),
                Err(_) => Err("no answer in time".to_owned()),
            };
            let _ = sender.send(outcome.map_err(|reason| Failure { reason, was_sent }));
        });
        let answer = receiver.recv_timeout(UNANSWERED).or_else(|_| {
            if let Some(node) = node {
                still_trying::report(
                    since,
                    &format!("the schema registry at {node} has not answered yet"),
                );
            }
            receiver.recv()
        });
        let (connection, response) = answer.map_err(|_| Failure {
            reason: "the request has failed".to_owned(),
            was_sent: true,
        })??;
        self.kept = Some((connection, Instant::now() + MAX_IDLE));
        Ok(response)
    }
}

/// A server closes a connection that is idle, so a request that fails on one that was kept is sent again on a new one.
async fn exchange(
    mut kept: Option<Connection>,
    request: &Request<Bytes>,
    tls: Option<&Arc<ClientConfig>>,
    was_sent: &mut bool,
) -> Result<(Connection, Response<Bytes>), HttpError> {
    loop {
        let (mut connection, is_new) = match kept.take() {
            Some(connection) => (connection, false),
            None => (Connection::open(request.uri(), tls).await?, true),
        };
        *was_sent = true;
        match connection.send(request.clone(), 2 * MAX_LIST_BYTES).await {
            Ok(response) => return Ok((connection, response)),
            Err(error) if is_new => return Err(error),
            Err(_) => {}
        }
    }
}

impl Drop for Channel {
    /// A plain drop of a runtime waits, which is not allowed within another runtime.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests;
