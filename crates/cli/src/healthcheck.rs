//! `ottla healthcheck`: requests `/readyz` from the broker that the configuration describes. For containers without a
//! shell.

use std::io;
use std::time::Duration;

use hyper::header::HOST;
use hyper::{Request, StatusCode};
use ottla_client::still_trying;
use ottla_config::Endpoint;
use ottla_http::{Client, read_body};
use ottla_runtime::clock::{Clock, SystemClock};
use tokio::runtime::Builder;
use tokio::time::timeout;

use super::connect::notice;
use super::exit::{Exit, fail};
use super::{ConfigArgs, load, print};

const TIMEOUT: Duration = Duration::from_secs(5);
/// Largest response, bytes.
const MAX_BODY: usize = 1024 * 1024;
/// The pause between two requests while the command waits.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) fn run(args: &ConfigArgs, wait_seconds: u32) -> Exit {
    let config = match load::running_node_config(args)
        .and_then(|loaded| loaded.config.map_err(|error| error.to_string()))
    {
        Ok(config) => config,
        Err(error) => return fail(Exit::Config, &error),
    };
    let Some(endpoint) = config.http_listener() else {
        return fail(
            Exit::Config,
            "ottla.http.listener is empty: the broker has no health endpoint",
        );
    };
    let limit = Duration::from_secs(wait_seconds.into());
    match still_trying::telling(notice, || wait_until_ready(&endpoint, limit)) {
        Ok(body) => print(&body),
        Err(reason) => fail(Exit::Failure, &reason),
    }
}

/// The response of the ready broker, or why it is not ready after `limit`.
fn wait_until_ready(endpoint: &Endpoint, limit: Duration) -> Result<String, String> {
    let start = SystemClock.monotonic();
    loop {
        let reason = match request(endpoint) {
            Ok((true, body)) => return Ok(body),
            Ok((false, body)) => body.trim_end().to_owned(),
            Err(error) => format!("no response from {endpoint}: {error}"),
        };
        let waited = SystemClock.monotonic().saturating_sub(start);
        if waited >= limit {
            return Err(reason);
        }
        if waited >= still_trying::QUIET {
            still_trying::report(start, &reason.replace('\n', "; "));
        }
        std::thread::sleep(PAUSE);
    }
}

/// Whether the broker is ready, and the body of the response.
fn request(endpoint: &Endpoint) -> io::Result<(bool, String)> {
    let local = endpoint.local();
    let request = Request::get(format!("http://{local}/readyz?verbose"))
        .header(HOST, format!("localhost:{}", local.port))
        .body(Default::default())
        .map_err(io::Error::other)?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let client = Client::new(None, None);
    let get = async { read_body(client.send(request).await?, MAX_BODY).await };
    let response = runtime.block_on(async { timeout(TIMEOUT, get).await });
    // A thread may still wait for the name of the host.
    runtime.shutdown_background();
    let response = response
        .map_err(|_| io::ErrorKind::TimedOut)?
        .map_err(io::Error::other)?;
    let body = String::from_utf8_lossy(response.body()).into_owned();
    Ok((response.status() == StatusCode::OK, body))
}
