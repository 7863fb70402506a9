//! Blocking requests to one node of a registry, on a connection that stays open between them.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Request, Response};
use ottla_http::{Client, read_body};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_schema::limits::MAX_LIST_BYTES;
use ottla_security::http_get::HttpError;
use rustls::ClientConfig;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, timeout_at};

use crate::still_trying;
use crate::still_trying::UNANSWERED;

/// A connection that was idle for longer is not used again. A firewall may have dropped it without a word, and a request
/// on it would wait until its timeout.
const MAX_IDLE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Channel {
    /// It has a thread of its own, because the caller may be inside a runtime, which cannot run another one.
    runtime: Option<Runtime>,
    /// The client with the last connection, and the time until which that may be used.
    kept: Option<(Client, Instant)>,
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
        let kept = self.kept.take().and_then(|(client, until)| {
            (is_repeatable(request.method()) && Instant::now() < until).then_some(client)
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
            let _ = sender.send(exchange(kept, request, tls, timeout).await);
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
        let (client, response) = answer.map_err(|_| Failure {
            reason: "the request has failed".to_owned(),
            was_sent: true,
        })??;
        self.kept = Some((client, Instant::now() + MAX_IDLE));
        Ok(response)
    }
}

/// A server closes a connection that is idle, so a request that fails on one that was kept is sent again on a new one.
async fn exchange(
    kept: Option<Client>,
    request: Request<Bytes>,
    tls: Option<Arc<ClientConfig>>,
    timeout: Duration,
) -> Result<(Client, Response<Bytes>), Failure> {
    let deadline = Instant::now() + timeout;
    let too_late = || "no answer in time".to_owned();
    let had_connection = kept.is_some();
    if let Some(client) = kept {
        match timeout_at(deadline, attempt(&client, request.clone())).await {
            Ok(Ok(response)) => return Ok((client, response)),
            Ok(Err(_)) => {}
            Err(_) => {
                return Err(Failure {
                    reason: too_late(),
                    was_sent: true,
                });
            }
        }
    }
    let client = Client::new(tls, None);
    let reason = match timeout_at(deadline, attempt(&client, request)).await {
        Ok(Ok(response)) => return Ok((client, response)),
        Ok(Err(error)) => match HttpError::from(error) {
            HttpError::Tls(reason) => format!("the TLS handshake failed: {reason}"),
            error => error.to_string(),
        },
        Err(_) => too_late(),
    };
    Err(Failure {
        reason,
        was_sent: had_connection || client.has_connected(),
    })
}

async fn attempt(
    client: &Client,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, ottla_http::Error> {
    read_body(client.send(request).await?, 2 * MAX_LIST_BYTES).await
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
