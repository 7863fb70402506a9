//! The load that operators have, in the manner of the OpenMessaging benchmark: many producers and consumers at a fixed
//! rate on three brokers, while segments roll and expire, a topic is compacted, and a consumer reads from the disk.
//!
//! A measurement takes minutes, so the sides run one after the other, once, each on a cluster of its own.
//! The same clusters serve the other loads of [`Load`].

use std::path::{Path as FilePath, PathBuf};
use std::time::Duration;

use crate::affinity::Placement;
use crate::case::{Outcome, Path};
use crate::caveats::Caveats;
use crate::error::{BenchError, Context, Result};
use crate::sample::{Metric, Target};
use crate::tools::CACHED;
use crate::versus::KAFKA;

mod backlog;
mod chart;
mod cluster;
mod consumer;
mod fetcher;
mod highest_rate;
mod killed_node;
mod latencies;
mod measurement;
mod producer;
mod schedule;
mod summary;
mod syncs;
mod upkeep;
mod wide_writes;

pub(crate) use cluster::Cluster;
use measurement::Measured;
use schedule::Schedule;

/// Each has a group of consumers. The first one is compacted.
const TOPICS: usize = 10;
/// Partitions of each topic.
const PARTITIONS: usize = 100;
/// The number of producers of each topic, and also of its consumers.
const CLIENTS: usize = 10;
/// Records in a batch. They are due at the same time.
const RECORDS: usize = 10;
/// Ottla with its defaults.
const ON_DISK: &str = "ottla, on disk";
/// In a run with Apache Kafka all sides get its warm-up, so that their segments have the same age.
const WARM_UP: Duration = Duration::from_secs(150);
const SHORT_WARM_UP: Duration = Duration::from_secs(15);

/// What the clusters have to do.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Load {
    /// Producers and consumers at the rate of --rate
    Steady,
    /// The same, and count the syncs of the brokers with perf
    Syncs,
    /// The same at rising rates from --rate on, while p99 stays under 250 ms
    HighestRate,
    /// All partitions of a topic get their first write or roll at once, while another topic is written
    WideWrites,
    /// A node with 10,000 partitions, or 1,000 with --quick, is killed and started again
    KilledNode,
}

/// The options of this group.
#[derive(clap::Args, Clone)]
pub(crate) struct Options {
    /// With `--only operators`: what the clusters have to do
    #[arg(long, value_enum, default_value_t = Load::Steady, conflicts_with = "page")]
    load: Load,
    /// With `--only operators`: minutes that each side is measured, after its warm-up; --case chooses sides, and may
    /// list several, as in "Kafka|page cache"
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=600))]
    minutes: u32,
    /// With `--only operators`: records a second
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(100..=1_000_000))]
    rate: u32,
    /// With `--only operators`: write the table to this page (docs/performance.md), and latency.svg beside it
    #[arg(long, value_name = "FILE", requires = "only")]
    page: Option<PathBuf>,
}

/// What the clusters are made of.
pub(crate) struct Site<'a> {
    pub(crate) program: &'a FilePath,
    pub(crate) jars: Option<&'a FilePath>,
    pub(crate) scratch: &'a FilePath,
    pub(crate) placement: Placement,
}

/// Measures the chosen sides and prints their figures. If a side fails, the others still run, but the page stays as it is.
pub(crate) fn run(
    options: &Options,
    site: &Site<'_>,
    is_quick: bool,
    is_chosen: impl Fn(&str) -> bool,
    caveats: &Caveats,
) -> Result<Outcome> {
    let mut names = vec![CACHED, KAFKA, ON_DISK];
    names.retain(|name| is_chosen(name) && (*name != KAFKA || site.jars.is_some()));
    if names.is_empty() {
        return Err(BenchError::Usage(format!(
            "the sides are {CACHED:?}, {ON_DISK:?}, and with --kafka {KAFKA:?}"
        )));
    }
    if let Some(page) = &options.page {
        summary::writable(page)?;
    }
    let schedule = Schedule {
        rate: options.rate,
        warm_up: if names.contains(&KAFKA) && !is_quick {
            WARM_UP
        } else {
            SHORT_WARM_UP
        },
        measured: Duration::from_secs(60) * options.minutes,
    };
    let mut sides = Vec::new();
    for &name in &names {
        let words = match options.load {
            Load::Steady | Load::Syncs => None,
            Load::HighestRate => Some(highest_rate::measure(name, site, schedule)),
            Load::WideWrites => Some(on_cluster(name, site, schedule, |it| {
                wide_writes::measure(it)
            })),
            Load::KilledNode => Some(on_cluster(name, site, schedule, |it| {
                killed_node::measure(it, is_quick)
            })),
        };
        let checked = match words {
            Some(words) => words.map(|words| println!("{name}: {words}")),
            None => {
                run_steady(name, site, schedule, options.load == Load::Syncs).and_then(|side| {
                    println!("{}", summary::details(&side));
                    side.check().map(|()| sides.push(side))
                })
            }
        };
        if let Err(error) = checked {
            caveats.fail(name, &error);
        }
    }
    if !sides.is_empty() {
        println!("{}", summary::for_terminal(&sides, schedule));
    }
    if let Some(page) = options.page.as_ref().filter(|_| sides.len() == names.len()) {
        summary::write(page, &sides, schedule, site)?;
    }
    Ok(Outcome {
        path: Path::Operators,
        label: format!("{} records a second", options.rate),
        sides: sides.iter().map(|side| side.name).collect(),
        targets: vec![Target::AtMostTimes([CACHED, KAFKA], Metric::P999, 1.0)],
        samples: sides.iter().map(|side| vec![side.sample]).collect(),
    })
}

/// Runs `work` on a new cluster of the side `name`.
fn on_cluster<T>(
    name: &str,
    site: &Site<'_>,
    schedule: Schedule,
    work: impl FnOnce(&mut Cluster) -> Result<T>,
) -> Result<T> {
    eprintln!("{name}: starting three brokers");
    let dir = tempfile::tempdir_in(site.scratch).context("creating a directory")?;
    let mut cluster = Cluster::start(name, site, dir.path(), schedule)?;
    work(&mut cluster)
}

fn run_steady(
    name: &'static str,
    site: &Site<'_>,
    schedule: Schedule,
    counts_syncs: bool,
) -> Result<Measured> {
    on_cluster(name, site, schedule, |cluster| {
        measurement::measure(name, cluster, schedule, counts_syncs)
    })
}
