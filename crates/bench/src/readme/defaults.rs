//! The tables of the loads with the clients' defaults, and the rows of them that the README has.

use super::{found, middle, ratio, short, table};
use crate::case::Outcome;
use crate::error::Result;
use crate::sample::{Metric, ratios};
use crate::stats::median;
use crate::tools::{self, Load};

/// The sides of a case in the order of a cell: Ottla, Apache Kafka, and that when it flushes.
const SIDES: [usize; 3] = [1, 0, 2];

fn measured(outcomes: &[Outcome]) -> Result<Vec<(Load, &Outcome)>> {
    let with_outcome = |load: Load| Ok((load, found(outcomes, load.path, &load.label())?));
    tools::loads().map(with_outcome).collect()
}

/// The figures of the first `sides` that the case has.
fn cell(outcome: &Outcome, sides: usize, metric: Metric, text: fn(f64) -> String) -> String {
    let samples = SIDES[..sides]
        .iter()
        .filter_map(|side| outcome.samples.get(*side));
    let figures = samples.map(
        |samples| match samples.iter().all(|sample| sample.requests > 0) {
            true => text(middle(samples, metric)),
            false => "-".to_owned(),
        },
    );
    figures.collect::<Vec<_>>().join(" / ")
}

/// Three significant digits, in groups.
fn count(value: f64) -> String {
    let step = 10_f64.powf((value.log10().floor() - 2.0).max(0.0));
    let digits = format!("{:.0}", (value / step).round() * step);
    let groups = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(String::from_utf8_lossy);
    groups.collect::<Vec<_>>().join(",")
}

/// One table for full load, and one for latency.
pub(super) fn tables(outcomes: &[Outcome]) -> Result<String> {
    let (mut full, mut latency) = (Vec::new(), Vec::new());
    for (load, outcome) in measured(outcomes)? {
        let times = |metric| ratio(&outcome.samples[0], &outcome.samples[1], metric);
        let cpu = cell(outcome, 3, Metric::CpuPerGib, short);
        if load.has_latency() {
            latency.push(vec![
                load.label(),
                cell(outcome, 3, Metric::P99, |micros| {
                    format!("{:.0}", micros / 1e3)
                }),
                cell(outcome, 3, Metric::Mean, |micros| short(micros / 1e3)),
                cpu.clone(),
                times(Metric::CpuPerGib),
            ]);
        }
        if !load.has_fixed_rate {
            full.push(vec![
                load.label(),
                cell(outcome, 3, Metric::RequestRate, count),
                times(Metric::RequestRate),
                cpu,
                times(Metric::CpuPerGib),
            ]);
        }
    }
    let (corner, ratio) = ("Ottla / Kafka / Kafka, flushing", "Ottla to Kafka (range)");
    Ok(format!(
        "{}\n\nLatency is taken at a rate that both sustain, after the producer's warm-up. The tools round p99 down to whole ms.\n\n{}",
        table(
            &[corner, "records a second", ratio, "CPU s/GiB", ratio],
            &full
        ),
        table(&[corner, "p99 ms", "mean ms", "CPU s/GiB", ratio], &latency),
    ))
}

/// The main loads, and those in which Ottla does worst.
pub(super) fn headline(outcomes: &[Outcome]) -> Result<String> {
    let mut all = measured(outcomes)?;
    all.retain(|(_, outcome)| outcome.samples[1].iter().all(|sample| sample.requests > 0));
    let times = |outcome: &Outcome, metric| {
        median(ratios(&outcome.samples[0], &outcome.samples[1], metric))
    };
    let slowest = all
        .iter()
        .filter(|(load, _)| !load.has_fixed_rate)
        .min_by(|one, other| {
            times(one.1, Metric::RequestRate).total_cmp(&times(other.1, Metric::RequestRate))
        });
    let dearest = all.iter().max_by(|one, other| {
        times(one.1, Metric::CpuPerGib).total_cmp(&times(other.1, Metric::CpuPerGib))
    });
    let mut rows = Vec::new();
    for (load, outcome) in &all {
        let mut label = load.label();
        let mut is_shown = [tools::SEVERAL, tools::REPLICATED, tools::CONSUMER].contains(load);
        for (worst, note) in [(slowest, " (worst rate)"), (dearest, " (worst CPU)")] {
            if worst.is_some_and(|(worst, _)| worst == load) {
                label += note;
                is_shown = true;
            }
        }
        if is_shown {
            rows.push(vec![
                label,
                cell(outcome, 2, Metric::RequestRate, count),
                short(times(outcome, Metric::RequestRate)),
                short(times(outcome, Metric::CpuPerGib)),
            ]);
        }
    }
    Ok(table(
        &[
            "Ottla / Apache Kafka",
            "records a second",
            "ratio",
            "ratio of CPU time",
        ],
        &rows,
    ))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sample::Sample;

    #[test]
    fn the_headline_has_the_worst_loads() {
        let mut outcomes = crate::readme::tests::outcomes();
        for outcome in &mut outcomes {
            let sample = |wall_ms, cpu_ms| Sample {
                wall: Duration::from_millis(wall_ms),
                cpu: Duration::from_millis(cpu_ms),
                requests: 123_456,
                bytes: 1 << 30,
                ..Sample::default()
            };
            let ottla = match outcome.label.as_str() {
                "producer, 1 partition" => sample(2000, 300),
                "producer, 1,000 partitions" => sample(900, 800),
                _ => sample(500, 300),
            };
            outcome.samples = vec![vec![sample(1000, 1000)], vec![ottla]];
        }
        let text = headline(&outcomes).unwrap();
        assert_eq!(text.lines().count(), 2 + 5, "{text}");
        let slowest = "| producer, 1 partition (worst rate) | 61,700 / 123,000 | 0.50 | 0.30 |";
        assert!(text.contains(slowest), "{text}");
        assert!(text.contains("1,000 partitions (worst CPU)"), "{text}");
    }
}
