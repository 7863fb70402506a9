//! `ottla healthcheck`: requests `/readyz` from the broker that the configuration describes. For containers without a
//! shell.

use std::io;
use std::time::Duration;

use hyper::StatusCode;
use tokio::runtime::Builder;
use tokio::time::timeout;

use super::exit::{Exit, fail};
use super::{ConfigArgs, load, print};
use crate::clock::{Clock, SystemClock};
use crate::config::Endpoint;
use crate::security::http_get;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two requests while the command waits.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) fn run(args: &ConfigArgs, wait_seconds: u32) -> Exit {
    let config = match load::of_running_node(args)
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
    let deadline = SystemClock.monotonic() + Duration::from_secs(wait_seconds.into());
    let mut answer = request(&endpoint);
    while !matches!(answer, Ok((true, _))) && SystemClock.monotonic() < deadline {
        std::thread::sleep(PAUSE);
        answer = request(&endpoint);
    }
    match answer {
        Ok((true, body)) => print(&body),
        Ok((false, body)) => fail(Exit::Failure, body.trim_end()),
        Err(error) => fail(
            Exit::Failure,
            &format!("no response from {endpoint}: {error}"),
        ),
    }
}

/// Whether the broker is ready, and the body of the response.
fn request(endpoint: &Endpoint) -> io::Result<(bool, String)> {
    let Endpoint { host, port } = endpoint.local();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let get = http_get::get_local(&host, port, "/readyz?verbose");
    let response = runtime.block_on(async { timeout(TIMEOUT, get).await });
    // A thread may still wait for the name of the host.
    runtime.shutdown_background();
    let response = response
        .map_err(|_| io::ErrorKind::TimedOut)?
        .map_err(io::Error::other)?;
    let body = String::from_utf8_lossy(response.body()).into_owned();
    Ok((response.status() == StatusCode::OK, body))
}
