//! Large consumer groups: the duration of a rebalance with 500 members, and the memory for 10,000 members.
//!
//! Each member has its own connection and implements the protocol directly, so that only the broker is measured.
//! Members rejoin immediately, which takes real clients up to a heartbeat interval.

use std::path::Path as FilePath;
use std::time::Duration;

use crate::affinity::Placement;
use crate::case::{Case, Measure, Path};
use crate::client::Client;
use crate::clock::now;
use crate::error::{Context, Result};
use crate::sample::{Metric, Sample, Target};
use crate::server::Server;

pub(crate) mod classic;
pub(crate) mod consumer;

/// A member of a group.
pub(crate) trait Member: Send {
    /// The kind of group, for names.
    const KIND: &'static str;

    /// A member that has not joined yet.
    fn new(client: Client, group: &str, topics: &[String]) -> Self;

    /// Sends a heartbeat. True if the member has an assignment, and nothing has changed.
    fn heartbeat(&mut self) -> Result<bool>;

    /// Its member epoch.
    fn epoch(&self) -> i32;

    /// Leaves the group.
    fn leave(self) -> Result<()>;
}

/// Number of groups in the memory case, and members per group.
const MANY: (usize, usize) = (1000, 10);
/// Number of members in the group that rebalances, and of partitions.
const LARGE: usize = 500;
const PARTITIONS: usize = 1000;
const TOPIC: &str = "bench-groups";

/// Cases with a new broker for every sample.
pub(crate) fn cases<'a>(
    program: &'a FilePath,
    placement: &'a Placement,
    scratch: &'a FilePath,
) -> Vec<Case<'a>> {
    let case = |label, partitions, work: Work, targets| Case {
        path: Path::Groups,
        label,
        sides: vec![(
            "ottla",
            measure(program, placement, scratch, partitions, work),
        )],
        targets,
    };
    let at_most_5_s = vec![Target::AtMost(Metric::Millis, 5000.0)];
    vec![
        case(
            format!("member {LARGE} joins, classic"),
            PARTITIONS,
            classic::rebalance,
            at_most_5_s.clone(),
        ),
        case(
            format!("member {LARGE} joins, KIP-848"),
            PARTITIONS,
            consumer::rebalance,
            at_most_5_s,
        ),
        case(
            format!("{} groups of {} members, classic", MANY.0, MANY.1),
            MANY.1,
            |server| classic::many(server, MANY.0, MANY.1),
            vec![Target::AtMost(Metric::Rss, 200.0)],
        ),
    ]
}

/// The work of a case. Returns the open connections of the members and the duration.
type Work = fn(&Server) -> Result<(Vec<Client>, Duration)>;

/// Measures `work` on a new broker with one topic. What it returns stays open until the memory is measured.
pub(crate) fn measure<'a, Open>(
    program: &'a FilePath,
    placement: &'a Placement,
    scratch: &'a FilePath,
    partitions: usize,
    work: impl Fn(&Server) -> Result<(Open, Duration)> + 'a,
) -> Measure<'a> {
    Box::new(move || {
        let dir = tempfile::tempdir_in(scratch).context("creating a data directory")?;
        let server = Server::broker(program, &dir.path().join("data"), placement)?;
        Client::connect(server.address)?.create_topic(TOPIC, partitions)?;
        let before = server.clock.read()?;
        let (_members, wall) = work(&server)?;
        server.with_usage(Sample {
            cpu: server.clock.read()? - before,
            wall,
            requests: 1,
            ..Sample::default()
        })
    })
}

/// Whether clients retry after this error code, because the coordinator is still being created or loaded.
pub(crate) fn is_starting(code: i16) -> bool {
    matches!(code, 14..=16)
}

/// Waits until the coordinator of `group` is available.
pub(crate) fn await_coordinator(client: &mut Client, group: &str) -> Result<()> {
    use ottla_protocol::kafka_protocol::protocol::StrBytes;
    use ottla_protocol::messages::FindCoordinatorRequest;
    let request =
        FindCoordinatorRequest::default().with_key(StrBytes::from_string(group.to_owned()));
    let start = now();
    loop {
        let code = client.call(3, &request)?.error_code;
        if !is_starting(code) || now() - start > Duration::from_secs(20) {
            return crate::client::check_error_code("FindCoordinator", code);
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}
