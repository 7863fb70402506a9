//! Blocking requests to one node of a registry, on a connection that stays open between them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, Response};
use ottla_schema::limits::MAX_LIST_BYTES;
use rustls::ClientConfig;
use tokio::runtime::{Builder, Runtime};

use crate::security::http_get::{Connection, HttpError};

#[derive(Default)]
pub(super) struct Channel {
    runtime: Option<Runtime>,
    connection: Option<Connection>,
}

impl Channel {
    /// The caller may be inside a runtime, which cannot run another one, so this takes a thread.
    pub(super) fn send(
        &mut self,
        request: &Request<Bytes>,
        tls: Option<&Arc<ClientConfig>>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, String> {
        let runtime = match &mut self.runtime {
            Some(runtime) => runtime,
            none => {
                let built = Builder::new_current_thread().enable_all().build();
                none.insert(built.map_err(|error| error.to_string())?)
            }
        };
        let sent = exchange(&mut self.connection, request, tls);
        let wait = || runtime.block_on(async { tokio::time::timeout(timeout, sent).await });
        let outcome = std::thread::scope(|scope| scope.spawn(wait).join());
        match outcome
            .map_err(|_| "the request has failed")?
            .map_err(|_| "no answer in time")?
        {
            Err(HttpError::Tls(error)) => Err(format!("the TLS handshake failed: {error}")),
            response => response.map_err(|error| error.to_string()),
        }
    }
}

/// A server closes a connection that is idle, so a request that fails on one that was kept is sent again on a new one.
async fn exchange(
    kept: &mut Option<Connection>,
    request: &Request<Bytes>,
    tls: Option<&Arc<ClientConfig>>,
) -> Result<Response<Bytes>, HttpError> {
    loop {
        let (mut connection, is_new) = match kept.take() {
            Some(connection) => (connection, false),
            None => (Connection::open(request.uri(), tls).await?, true),
        };
        match connection.send(request.clone(), 2 * MAX_LIST_BYTES).await {
            Ok(response) => {
                *kept = Some(connection);
                return Ok(response);
            }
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
