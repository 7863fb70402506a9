//! Startup time with an empty data directory, until the first response. Resident memory when idle, with idle
//! connections, and with connections that announce large requests but do not send them.

use std::io::Write;
use std::net::TcpStream;
use std::path::Path as FilePath;
use std::time::Duration;

use crate::affinity::Placement;
use crate::case::{Case, Measure, Path};
use crate::client::{Client, connect};
use crate::clock::now;
use crate::error::{Context, Result};
use crate::sample::{Metric, Sample, Target};
use crate::server::Server;

/// The label of the case with a raw side.
const EMPTY_START: &str = "startup without data until the first response, then idle";
/// Time before the memory is measured, so that temporary allocations are freed.
const SETTLE: Duration = Duration::from_millis(300);
/// Number of idle connections, each after one request; below the usual limit of 1024 file descriptors.
const IDLE_CONNECTIONS: usize = 500;
/// Number of connections with an incomplete request.
const INCOMPLETE_REQUESTS: usize = 64;
/// Announced size of these requests: the default maximum of brokers (`socket.request.max.bytes`).
const ANNOUNCED: u32 = 100 << 20;
/// Bytes sent of each of these requests.
const SENT: usize = 64 << 10;

/// Cases with a new process for every sample.
pub(crate) fn cases<'a>(
    program: &'a FilePath,
    placement: &'a Placement,
    scratch: &'a FilePath,
) -> Vec<Case<'a>> {
    let broker = move |load: Load| -> Measure<'a> {
        Box::new(move || {
            let dir = tempfile::tempdir_in(scratch).context("creating a data directory")?;
            let data = dir.path().join("data");
            let start = now();
            let server = Server::broker(program, &data, placement)?;
            let wall = now() - start;
            let _held = load.apply(&server)?;
            idle_sample(&server, wall)
        })
    };
    let raw: Measure<'a> = Box::new(move || {
        let start = now();
        let server = Server::raw(placement)?;
        idle_sample(&server, now() - start)
    });
    let case = |label: String, sides, targets| Case {
        path: Path::Startup,
        label,
        sides,
        targets,
    };
    vec![
        case(
            EMPTY_START.into(),
            vec![("raw server", raw), ("ottla", broker(Load::None))],
            vec![Target::AtMost(Metric::Millis, 30.0)],
        ),
        case(
            format!("with {IDLE_CONNECTIONS} idle connections"),
            vec![("ottla", broker(Load::Idle))],
            Vec::new(),
        ),
        case(
            format!(
                "with {INCOMPLETE_REQUESTS} requests of {} MiB, {} KiB of each sent",
                ANNOUNCED >> 20,
                SENT >> 10
            ),
            vec![("ottla", broker(Load::IncompleteRequests))],
            Vec::new(),
        ),
    ]
}

/// The connections to a server when its memory is measured.
#[derive(Clone, Copy)]
enum Load {
    None,
    Idle,
    IncompleteRequests,
}

impl Load {
    /// Opens the connections. They stay open until they are dropped.
    fn apply(self, server: &Server) -> Result<Vec<TcpStream>> {
        match self {
            Self::None => Ok(Vec::new()),
            Self::Idle => idle_connections(server, IDLE_CONNECTIONS),
            Self::IncompleteRequests => (0..INCOMPLETE_REQUESTS)
                .map(|_| {
                    let mut socket = connect(server.address)?;
                    socket
                        .write_all(&incomplete_request())
                        .context("sending a request")?;
                    Ok(socket)
                })
                .collect(),
        }
    }
}

/// Opens connections that are idle after one request.
pub(crate) fn idle_connections(server: &Server, count: usize) -> Result<Vec<TcpStream>> {
    let connect = |_| {
        let mut client = Client::connect(server.address)?;
        client.api_versions()?;
        Ok(client.into_socket())
    };
    (0..count).map(connect).collect()
}

/// The beginning of a Produce request of version 9.
fn incomplete_request() -> Vec<u8> {
    let mut start = ANNOUNCED.to_be_bytes().to_vec();
    start.extend([0, 0, 0, 9, 0, 0, 0, 1]);
    start.resize(SENT, 0);
    start
}

/// A sample of a server that has just been started, after its memory usage has settled.
pub(crate) fn idle_sample(server: &Server, wall: Duration) -> Result<Sample> {
    std::thread::sleep(SETTLE);
    server.with_usage(Sample {
        cpu: server.clock.read()?,
        wall,
        requests: 1,
        ..Sample::default()
    })
}
