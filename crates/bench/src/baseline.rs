//! Measures a second build of the broker beside the first one, in the same repeats, so that the machine's load affects
//! both alike.

use crate::case::{Case, Outcome, Path};
use crate::report::aligned;
use crate::sample::{Metric, Sample, ratios};
use crate::stats::{median, spread};

/// Marks a row that takes more CPU time or more time than the baseline.
const SLOWER: &str = "SLOWER";

/// Cases that also measure the baseline.
pub(crate) struct Baseline {
    /// Number of sides per case that do not belong to the baseline.
    own_sides: Vec<usize>,
}

impl Path {
    /// Whether the first side of its cases is not a broker.
    const fn begins_with_raw_server(self) -> bool {
        matches!(
            self,
            Self::Consume
                | Self::Produce
                | Self::Durability
                | Self::Journal
                | Self::Latency
                | Self::Tls
        )
    }
}

impl Baseline {
    /// Adds the sides of `baseline` to the same cases in `cases`.
    pub(crate) fn join<'a>(cases: &mut [Case<'a>], baseline: Vec<Case<'a>>) -> Self {
        let own_sides = cases.iter().map(|case| case.sides.len()).collect();
        for other in baseline {
            let mut same = cases.iter_mut();
            let Some(case) = same.find(|it| it.path == other.path && it.label == other.label)
            else {
                continue;
            };
            let raw = usize::from(case.path.begins_with_raw_server());
            case.sides.extend(other.sides.into_iter().skip(raw));
        }
        Self { own_sides }
    }

    /// Removes the baseline from `outcomes`. Returns a table that compares it with the rest.
    pub(crate) fn table(&self, outcomes: &mut [Outcome]) -> String {
        let own_sides = self.own_sides.iter();
        let cases = outcomes.iter_mut().zip(own_sides);
        let rows: Vec<_> = cases
            .flat_map(|(outcome, own)| rows(outcome, *own))
            .collect();
        if rows.is_empty() {
            return String::new();
        }
        let head = ["case", "side", "CPU", "(min-max)", "time", "p50", "p99", ""];
        let title = "COMPARED WITH THE BASELINE (per request, x baseline: below 1 is less)";
        let slower = rows
            .iter()
            .filter(|row| row.last().is_some_and(|word| word == SLOWER));
        let verdict = match slower.count() {
            0 => "met".to_owned(),
            count => format!("MISSED in {count} of {} rows", rows.len()),
        };
        let table = aligned(&head, &rows);
        format!("\n{title}\n\n{table}\nno slower than the baseline: {verdict}")
    }
}

/// Whether ratios are above 1 by more than noise: in every repeat, and by a twentieth in the median.
fn is_more(ratios: &[f64]) -> bool {
    ratios.iter().all(|ratio| *ratio > 1.0) && median(ratios.iter().copied()) > 1.05
}

fn rows(outcome: &mut Outcome, own: usize) -> Vec<Vec<String>> {
    outcome.sides.truncate(own);
    let baseline = outcome.samples.split_off(own);
    let raw = usize::from(outcome.path.begins_with_raw_server());
    let pairs = outcome.samples.iter().zip(&outcome.sides).skip(raw);
    let row = |((samples, name), before): ((&Vec<Sample>, &&str), &Vec<Sample>)| {
        let cpu = ratios(before, samples, Metric::CpuPerRequest);
        let (low, high) = spread(&cpu);
        let ratio = |metric| match median(ratios(before, samples, metric)) {
            ratio if ratio.is_finite() => format!("{ratio:.2}"),
            _ => String::new(),
        };
        let times = ratios(samples, before, Metric::RequestRate);
        let time = match median(times.iter().copied()) {
            ratio if ratio.is_finite() => format!("{ratio:.2}"),
            _ => ratio(Metric::Millis),
        };
        vec![
            outcome.label.clone(),
            (*name).to_owned(),
            ratio(Metric::CpuPerRequest),
            match low.is_finite() && high.is_finite() {
                true => format!("({low:.2}-{high:.2})"),
                false => String::new(),
            },
            time,
            ratio(Metric::P50),
            ratio(Metric::P99),
            if is_more(&cpu) || is_more(&times) {
                SLOWER
            } else {
                ""
            }
            .to_owned(),
        ]
    };
    pairs.zip(&baseline).map(row).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::case::{self, Measure};
    use crate::clock::now;
    use crate::stats::Shuffler;

    fn case<'a>(path: Path, sides: &[(&'static str, u64)]) -> Case<'a> {
        let side = |(name, cpu_ms): &(&'static str, u64)| -> (&'static str, Measure<'a>) {
            let sample = Sample {
                cpu: Duration::from_millis(*cpu_ms),
                wall: Duration::from_secs(1),
                requests: 10,
                ..Sample::default()
            };
            (name, Box::new(move || Ok(sample)))
        };
        Case {
            path,
            label: "one".into(),
            sides: sides.iter().map(side).collect(),
            targets: Vec::new(),
        }
    }

    #[test]
    fn each_side_is_compared_with_the_same_side_of_the_baseline() {
        let mut cases = vec![
            case(Path::Consume, &[("raw", 7), ("ottla", 30)]),
            case(Path::Sessions, &[("full", 50), ("session", 10)]),
        ];
        let baseline = vec![
            case(Path::Consume, &[("raw", 7), ("ottla", 20)]),
            case(Path::Sessions, &[("full", 100), ("session", 40)]),
        ];
        let baseline = Baseline::join(&mut cases, baseline);
        assert_eq!(cases[0].sides.len(), 3, "the raw server is measured once");
        let mut outcomes = case::run(cases, 3, now(), &mut Shuffler::new(1)).unwrap();
        let table = baseline.table(&mut outcomes);
        for (side, ratio) in [("ottla", "1.50"), ("full", "0.50"), ("session", "0.25")] {
            let line = table.lines().find(|line| line.contains(side)).unwrap();
            assert!(line.contains(ratio), "{line}");
            assert_eq!(line.ends_with(SLOWER), side == "ottla", "{line}");
        }
        assert!(outcomes.iter().all(|outcome| outcome.samples.len() == 2));
        assert!(outcomes.iter().all(|outcome| outcome.sides.len() == 2));
    }
}
