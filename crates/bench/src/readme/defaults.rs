//! The tables of the loads with the clients' defaults, and the rows of them that the README has.

use super::{figure, found, ratio};
use crate::case::{Outcome, Path};
use crate::error::Result;
use crate::markdown::{quotient, short, table, wrapped};
use crate::sample::{Metric, Sample, middle};
use crate::tools::{self, CACHED, DURABLE, FLOOR, Load};
use crate::versus::{KAFKA, KAFKA_FLUSHING};

/// The groups of these loads.
pub(super) const PATHS: [Path; 3] = [Path::VersusTools, Path::Floor, Path::VersusReplicas];
const CORNER: &str = "Ottla / Apache Kafka";

/// Two sides that a table compares.
struct Comparison {
    title: &'static str,
    conditions: &'static str,
    /// Ottla's side and the other one, if the table has the load.
    sides: fn(&Load) -> Option<[&'static str; 2]>,
    /// The loads that the README always has.
    main: &'static [Load],
}

const WITH_KAFKA: [Comparison; 3] = [
    Comparison {
        title: "The defaults: Ottla on disk, Apache Kafka in the page cache",
        conditions: "Only Ottla waits for the disk here.",
        sides: |load| load.has_side(CACHED).then_some([DURABLE, KAFKA]),
        main: &[tools::SEVERAL, tools::STEADY],
    },
    Comparison {
        title: "Both in the page cache",
        conditions: "Neither broker waits for the disk. That is Apache Kafka's default. For acks=all, Ottla has \
                     `ottla.flush.on.acks.all=false`.",
        sides: |load| Some([load.cached_side(), KAFKA]),
        main: &[tools::SEVERAL, tools::CONSUMER],
    },
    Comparison {
        title: "Both on disk",
        conditions: "Each record is on disk before the broker answers, on every replica. That is Ottla's default. \
                     Apache Kafka has `flush.messages=1`.",
        sides: |load| {
            load.has_side(KAFKA_FLUSHING)
                .then_some([DURABLE, KAFKA_FLUSHING])
        },
        main: &[tools::SEVERAL],
    },
];

pub(super) const FLOOR_TITLE: &str = "The floor";

const WITH_FLOOR: Comparison = Comparison {
    title: FLOOR_TITLE,
    conditions: "The floor is the least that a durable broker can do under these clients. One thread checks the CRCs, \
                 appends the batches, writes its receive buffer to a journal, and answers. Unless there is a consumer, \
                 it first waits up to 0.3 ms for each further request of the producer's five. Ottla has its defaults.",
    sides: |load| load.has_side(FLOOR).then_some([DURABLE, FLOOR]),
    main: &[],
};

/// A load with the samples of Ottla and of the other side.
struct Row<'a> {
    load: Load,
    sides: [&'a [Sample]; 2],
}

impl Comparison {
    fn rows<'a>(&self, outcomes: &'a [Outcome]) -> Result<Vec<Row<'a>>> {
        let loads = tools::loads().filter_map(|load| Some((load, (self.sides)(&load)?)));
        let row = |(load, names): (Load, [&str; 2])| {
            let outcome = found(outcomes, load.path_with_floor(), &load.label())?;
            Ok(Row {
                load,
                sides: names.map(|name| outcome.side(name)),
            })
        };
        loads.map(row).collect()
    }

    fn text(&self, level: &str, corner: &str, outcomes: &[Outcome]) -> Result<String> {
        let rows: Vec<_> = self.rows(outcomes)?.iter().map(Row::cells).collect();
        let ratio = "ratio (range)";
        let head = [
            corner,
            "records a second",
            ratio,
            "CPU s/GiB",
            ratio,
            "p99 ms",
            "mean ms",
        ];
        Ok(format!(
            "{level} {}\n\n{}\n\n{}",
            self.title,
            wrapped(self.conditions),
            table(&head, &rows)
        ))
    }
}

impl Row<'_> {
    fn is_measured(&self) -> bool {
        self.sides
            .iter()
            .all(|side| side.iter().any(|sample| sample.requests > 0))
    }

    fn figures(&self, metric: Metric) -> [String; 2] {
        self.sides.map(|side| figure(side, metric))
    }

    fn times(&self, metric: Metric) -> f64 {
        let [ours, theirs] = self.figures(metric);
        quotient(&ours, &theirs)
    }

    fn cells(&self) -> Vec<String> {
        let mut cells = vec![self.load.label()];
        for metric in [Metric::RequestRate, Metric::CpuPerGib] {
            cells.extend([
                self.figures(metric).join(" / "),
                ratio(self.sides[1], self.sides[0], metric),
            ]);
        }
        cells.extend([
            self.latencies(Metric::P99, 0),
            self.latencies(Metric::Mean, 2),
        ]);
        cells
    }

    /// Those of both sides in ms, if they say something about the brokers.
    fn latencies(&self, metric: Metric, decimals: usize) -> String {
        if !self.load.has_latency() || !self.is_measured() {
            return String::new();
        }
        let millis = |side| format!("{:.decimals$}", middle(side, metric) / 1e3);
        self.sides.map(millis).join(" / ")
    }
}

/// The comparisons with Apache Kafka, that of the defaults first.
pub(super) fn tables(outcomes: &[Outcome]) -> Result<String> {
    let texts = WITH_KAFKA.iter().map(|it| it.text("###", CORNER, outcomes));
    Ok(texts.collect::<Result<Vec<_>>>()?.join("\n\n"))
}

/// The comparison with the floor, and the counts of both.
pub(super) fn floor(outcomes: &[Outcome]) -> Result<String> {
    let counts = |row: &Row<'_>| {
        let [ours, theirs] = row
            .sides
            .map(|side| side.first().map(|it| it.counts).unwrap_or_default().cells());
        let cells = ours
            .iter()
            .zip(theirs)
            .map(|(ours, theirs)| format!("{ours} / {theirs}"));
        [row.load.label()].into_iter().chain(cells).collect()
    };
    let rows: Vec<_> = WITH_FLOOR.rows(outcomes)?.iter().map(counts).collect();
    let corner = "Ottla / floor";
    Ok([
        WITH_FLOOR.text("##", corner, outcomes)?,
        "These counts are for each Produce request. They come from one more run, because counting takes time.".into(),
        table(&[corner, "journal writes", "thread switches", "system calls"], &rows),
    ].join("\n\n"))
}

/// The main loads of each comparison, and the rows of all comparisons with Ottla's worst rate and worst CPU time.
pub(super) fn headline(outcomes: &[Outcome]) -> Result<String> {
    let head = [
        CORNER,
        "records a second",
        "ratio",
        "CPU s/GiB",
        "ratio",
        "p99 ms",
    ];
    let mut tables = Vec::new();
    for comparison in &WITH_KAFKA {
        let mut rows = comparison.rows(outcomes)?;
        rows.retain(Row::is_measured);
        tables.push(rows);
    }
    let by = |metric| {
        move |one: &&Row<'_>, other: &&Row<'_>| one.times(metric).total_cmp(&other.times(metric))
    };
    let slowest = tables
        .iter()
        .flatten()
        .filter(|row| !row.load.has_fixed_rate)
        .min_by(by(Metric::RequestRate));
    let dearest = tables.iter().flatten().max_by(by(Metric::CpuPerGib));
    let mut lines = Vec::new();
    for (comparison, rows) in WITH_KAFKA.iter().zip(&tables) {
        let mut title = vec![format!("**{}**", comparison.title)];
        title.resize(head.len(), String::new());
        lines.push(title);
        for row in rows {
            let is_worst =
                [slowest, dearest].map(|worst| worst.is_some_and(|it| std::ptr::eq(it, row)));
            let note = match is_worst {
                [true, true] => " (worst rate and CPU)",
                [true, false] => " (worst rate)",
                [false, true] => " (worst CPU)",
                _ if comparison.main.contains(&row.load) => "",
                _ => continue,
            };
            let mut cells = vec![row.load.label() + note];
            for metric in [Metric::RequestRate, Metric::CpuPerGib] {
                cells.extend([row.figures(metric).join(" / "), short(row.times(metric))]);
            }
            cells.push(row.latencies(Metric::P99, 0));
            lines.push(cells);
        }
    }
    Ok(table(&head, &lines))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_headline_has_the_worst_loads() {
        let mut outcomes = crate::readme::tests::outcomes();
        for outcome in &mut outcomes {
            let sample = |wall_ms, cpu_ms: u64| Sample {
                wall: Duration::from_millis(wall_ms),
                cpu: Duration::from_millis(cpu_ms),
                requests: 123_456,
                bytes: 1 << 30,
                p99: cpu_ms as u32 * 10_000,
                ..Sample::default()
            };
            let ottla = match outcome.label.as_str() {
                "producer, 1 partition" => sample(2000, 300),
                "producer, 1,000 partitions" => sample(900, 800),
                _ => sample(500, 300),
            };
            outcome.sides = vec![KAFKA, CACHED, DURABLE, KAFKA_FLUSHING];
            outcome.samples = [
                sample(1000, 1000),
                ottla,
                sample(800, 400),
                sample(8000, 4000),
            ]
            .map(|it| vec![it])
            .into();
        }
        let text = headline(&outcomes).unwrap();
        let several = text
            .lines()
            .filter_map(|line| line.strip_prefix("| producer, 24 partitions | "));
        let rates: Vec<_> = several
            .filter_map(|rest| rest.split(" | ").next())
            .collect();
        assert_eq!(
            rates,
            ["154,000 / 123,000", "247,000 / 123,000", "154,000 / 15,400"]
        );
        let slowest =
            "| producer, 1 partition (worst rate) | 61,700 / 123,000 | 0.50 | 0.30 / 1.00 | 0.30 |";
        assert!(text.contains(slowest), "{text}");
        let steady = text.lines().find(|line| line.contains("10,000 a second"));
        assert!(steady.unwrap().ends_with("| 4 / 10 |"), "{text}");
        assert!(text.contains("1,000 partitions (worst CPU)"), "{text}");
        assert_eq!(text.matches("(worst").count(), 2, "{text}");
    }
}
