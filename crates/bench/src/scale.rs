//! Many things at once: connections, groups and partitions. The first side of each case has a tenth of them, which shows
//! whether the cost grows faster than the work.

use std::path::Path as FilePath;
use std::rc::Rc;

use crate::case::{Case, Measure, Path};
use crate::clock::now;
use crate::drive::{Until, drive};
use crate::error::Result;
use crate::produce::ToBroker;
use crate::recovery::{Shape, Start};
use crate::sample::{Metric, Sample, Target};
use crate::testbed::Testbed;
use crate::{groups, latency, recovery, startup};

const CONNECTIONS: usize = 10_000;
const GROUPS: usize = 10_000;
const PARTITIONS: u64 = 100_000;
/// CPU time for ten times the work, with a margin for the differences between two measurements.
const LINEAR: Target = Target::RequestTimesRaw(11.0);
/// CPU time for the same work, with the same margin.
const CONSTANT: Target = Target::RequestTimesRaw(1.1);

/// Cases with a new broker for every sample.
pub(crate) fn cases<'a>(program: &'a FilePath, testbed: &'a Testbed) -> Vec<Case<'a>> {
    let (placement, scratch) = (&testbed.placement, testbed.scratch.as_path());
    let connections = [CONNECTIONS / 10, CONNECTIONS].map(|count| {
        groups::measure(program, placement, scratch, 1, move |server| {
            let start = now();
            Ok((startup::idle_connections(server, count)?, now() - start))
        })
    });
    let groups = [GROUPS / 10, GROUPS].map(|count| {
        groups::measure(program, placement, scratch, 1, move |server| {
            groups::classic::many(server, count, 1)
        })
    });
    let directories = [PARTITIONS / 10, PARTITIONS].map(|count| {
        Rc::new(Start::new(
            program,
            placement,
            &scratch.join("scale"),
            Shape::many(count),
            false,
        ))
    });
    let starts = directories
        .clone()
        .map(|start| Box::new(move || start.measure()) as _);
    let last_topics = directories
        .clone()
        .map(|start| Box::new(move || start.measure_last_topic()) as _);
    let produces = directories.map(|start| Box::new(move || produce(&start, testbed)) as _);
    vec![
        case(
            format!("{CONNECTIONS} idle connections"),
            connections,
            &[LINEAR, Target::AtMost(Metric::Rss, 100.0)],
        ),
        case(
            format!("{GROUPS} groups join and commit"),
            groups,
            &[LINEAR],
        ),
        case(
            format!("{PARTITIONS} partitions, start after a kill"),
            starts,
            &[LINEAR],
        ),
        case(
            format!("{PARTITIONS} partitions, one topic after a kill"),
            last_topics,
            &[LINEAR],
        ),
        case(
            format!("{PARTITIONS} partitions, a record to one"),
            produces,
            &[CONSTANT],
        ),
    ]
}

fn case<'a>(label: String, [tenth, all]: [Measure<'a>; 2], targets: &[Target]) -> Case<'a> {
    Case {
        path: Path::Scale,
        label,
        sides: vec![("a tenth", tenth), ("all", all)],
        targets: targets.into(),
    }
}

fn produce(start: &Start<'_>, testbed: &Testbed) -> Result<Sample> {
    let (server, _) = start.broker(&testbed.placement)?;
    let producer =
        ToBroker::one_at_a_time_to(server.address, latency::one_record(&recovery::topic(0))?)?;
    // Long enough to include the jobs that the broker runs every second.
    let until = Until::Elapsed(10 * testbed.settings.slice);
    let sample = server.with_usage(drive(server.clock, vec![Box::new(producer)], until)?)?;
    server.kill()?;
    Ok(sample)
}
