//! One table of the broker's CPU time for the same work among N and among 10 N members, partitions, segments or groups.
//! It shows what walks over all of them.
//!
//! Each figure has a broker of its own, so the sides run one after the other.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::caveats::Caveats;
use crate::client::Client;
use crate::clock::now;
use crate::error::{Context, Result};
use crate::groups::consumer;
use crate::kafka::Kafka;
use crate::markdown::{count, short, table};
use crate::operators::Site;
use crate::server::{Server, free_address};
use crate::stats::median;
use crate::testbed::Settings;
use crate::versus::KAFKA;
use crate::versus::groups::idle::{ShareMember, StreamsMember};

mod logs;
mod members;
mod scrapes;

/// The same for all brokers.
const PROPERTIES: [&str; 6] = [
    "offsets.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=3000",
    "group.streams.initial.rebalance.delay.ms=0",
    "group.share.max.size=1000",
    "log.cleaner.backoff.ms=500",
    "log.cleaner.dedupe.buffer.size=8388608",
];
const ONE_MORE_MEMBER: &str = "one more member, for each member";
/// The rows of a group whose coordinator assigns the work.
const HEARTBEATS: &[&str] = &[
    "idle heartbeat",
    "heartbeat in a rebalance",
    ONE_MORE_MEMBER,
];

/// Rows of the table that are measured together. Each figure stays the same if nothing walks over everything.
struct Subject {
    name: &'static str,
    /// What there are N of, and how many for each member of the smaller group.
    counted: (&'static str, usize),
    rows: &'static [&'static str],
    /// Returns the CPU time of each row, in seconds.
    measure: fn(&Run<'_>) -> Result<Vec<f64>>,
    is_only_ottla: bool,
}

impl Subject {
    const fn new(
        name: &'static str,
        counted: (&'static str, usize),
        rows: &'static [&'static str],
        measure: fn(&Run<'_>) -> Result<Vec<f64>>,
    ) -> Self {
        Self {
            name,
            counted,
            rows,
            measure,
            is_only_ottla: false,
        }
    }

    const fn only_ottla(self) -> Self {
        Self {
            is_only_ottla: true,
            ..self
        }
    }
}

const MEMBERS: (&str, usize) = ("members", 1);
const PARTITIONS: (&str, usize) = ("partitions", 10);
const SUBJECTS: [Subject; 9] = [
    Subject::new(
        "consumer group",
        MEMBERS,
        HEARTBEATS,
        members::heartbeats::<consumer::Member>,
    ),
    Subject::new(
        "share group",
        MEMBERS,
        HEARTBEATS,
        members::heartbeats::<ShareMember>,
    ),
    Subject::new(
        "streams group",
        MEMBERS,
        HEARTBEATS,
        members::heartbeats::<StreamsMember>,
    ),
    Subject::new(
        "classic group",
        MEMBERS,
        &[ONE_MORE_MEMBER],
        members::classic,
    ),
    Subject::new(
        "compaction",
        PARTITIONS,
        &["for each partition"],
        logs::compaction,
    ),
    Subject::new(
        "read_committed",
        ("segments", 10),
        &["fetch of the oldest batch"],
        logs::read_committed,
    ),
    Subject::new(
        "three idle nodes",
        PARTITIONS,
        &["a second, for each replica"],
        logs::idle_cluster,
    ),
    Subject::new(
        "scrape",
        PARTITIONS,
        &["for each partition"],
        scrapes::of_partitions,
    )
    .only_ottla(),
    Subject::new(
        "scrape",
        ("groups", 10),
        &["for each group"],
        scrapes::of_groups,
    )
    .only_ottla(),
];

/// One measurement of a subject.
struct Run<'a> {
    side: &'static str,
    site: Site<'a>,
    /// The number of members, partitions, segments or groups.
    size: usize,
    settings: &'a Settings,
}

/// A broker that is killed when it is dropped: a clean shutdown with thousands of partitions takes long.
struct Node {
    server: Server,
    data: PathBuf,
    /// Apache Kafka does not listen there.
    http: SocketAddr,
}

impl Node {
    fn client(&self) -> Result<Client> {
        Client::connect(self.server.address)
    }

    /// The CPU time of the broker during `work`, in seconds.
    fn cpu(&self, work: impl FnOnce() -> Result<()>) -> Result<f64> {
        let before = self.server.clock.read()?;
        work()?;
        Ok((self.server.clock.read()?.saturating_sub(before)).as_secs_f64())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        nix::sys::signal::kill(self.server.pid, nix::sys::signal::Signal::SIGKILL).ok();
    }
}

impl Run<'_> {
    fn start(&self) -> Result<Node> {
        let (site, http) = (&self.site, free_address()?);
        if let Some(jars) = site.jars {
            let kafka = Kafka::format_with(jars, site.scratch, None, &PROPERTIES.join("\n"))?;
            let (server, data) = (kafka.start(&site.placement)?, kafka.data());
            return Ok(Node { server, data, http });
        }
        let (address, data) = (free_address()?, site.scratch.join("data"));
        let mut properties = Vec::from(PROPERTIES.map(String::from));
        properties.push(format!("listeners=PLAINTEXT://{address}"));
        properties.push(format!("ottla.http.listener={http}"));
        let server =
            Server::broker_with(properties, address, site.program, &data, &site.placement)?;
        Ok(Node { server, data, http })
    }

    /// How long a JVM works before it is measured.
    fn warm_up(&self) -> Duration {
        match self.site.jars {
            Some(_) => self.settings.warm_up / 2,
            None => Duration::ZERO,
        }
    }

    /// The medians of the figures of `sample`, after a warm-up.
    fn medians<const N: usize>(
        &self,
        mut sample: impl FnMut() -> Result<[f64; N]>,
    ) -> Result<Vec<f64>> {
        let start = now();
        sample()?;
        while now() - start < self.warm_up() {
            sample()?;
        }
        let samples = (0..self.settings.repeats).map(|_| sample());
        let samples = samples.collect::<Result<Vec<_>>>()?;
        Ok(Vec::from_iter(
            (0..N).map(|row| median(samples.iter().map(|it| it[row]))),
        ))
    }
}

/// Measures the chosen subjects with groups of `size` members and of ten times as many, and prints the table.
pub(crate) fn run(
    site: &Site<'_>,
    baseline: Option<&Path>,
    size: usize,
    settings: &Settings,
    is_chosen: impl Fn(&str) -> bool,
    caveats: &Caveats,
) {
    let mut sides = vec![("ottla", site.program, None)];
    sides.extend(baseline.map(|program| ("baseline", program, None)));
    sides.extend(site.jars.map(|jars| (KAFKA, site.program, Some(jars))));
    let mut rows = Vec::new();
    for subject in SUBJECTS.iter().filter(|subject| is_chosen(subject.name)) {
        let (unit, size) = (subject.counted.0, subject.counted.1 * size);
        let mut cells = Vec::from_iter(subject.rows.iter().map(|row| {
            vec![
                format!("{}: {row}", subject.name),
                format!("{} {unit}", count(size as f64)),
            ]
        }));
        for &(side, program, jars) in &sides {
            let measure = |size| {
                eprintln!("{side}: {} with {size} {unit}", subject.name);
                let dir = tempfile::tempdir_in(site.scratch).context("creating a directory")?;
                let site = Site {
                    program,
                    jars,
                    scratch: dir.path(),
                    placement: site.placement,
                };
                (subject.measure)(&Run {
                    side,
                    site,
                    size,
                    settings,
                })
            };
            let [few, many] = [size, 10 * size].map(|size| {
                let measured = (jars.is_none() || !subject.is_only_ottla).then(|| measure(size))?;
                let what = format!("{} with {size} {unit} on {side}", subject.name);
                measured
                    .inspect_err(|error| caveats.fail(&what, error))
                    .ok()
            });
            for (at, row) in cells.iter_mut().enumerate() {
                let [few, many] = [&few, &many].map(|it| it.as_ref().map_or(f64::NAN, |it| it[at]));
                row.extend([few * 1e6, many * 1e6, many / few].map(short));
            }
        }
        rows.extend(cells);
    }
    let columns = sides.iter().flat_map(|(side, ..)| {
        [
            format!("{side} at N"),
            "at 10 N".to_owned(),
            "factor".to_owned(),
        ]
    });
    let columns = Vec::from_iter(columns);
    let head = ["CPU time of the broker, µs", "N"].into_iter();
    let head = Vec::from_iter(head.chain(columns.iter().map(String::as_str)));
    println!("\n{}\n", table(&head, &rows));
}
