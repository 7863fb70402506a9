//! Loads Apache Kafka until its CPU time for the same work no longer falls, that is, until its code is compiled.
//!
//! The loads take turns, because a new one makes the JVM compile again what another has used.

use crate::case::{Case, Path};
use crate::clock::now;
use crate::error::Result;
use crate::sample::{Metric, Sample};
use crate::testbed::Settings;

/// A sample is an improvement if it costs less than this part of the cheapest one before it.
const IMPROVEMENT: f64 = 0.95;
/// The broker is warm after this number of samples without an improvement.
const STEADY: usize = 2;

/// Warms up the other broker in each case that has one, and runs the remaining sides of these cases once.
pub(crate) fn warm_up(cases: &mut [Case<'_>], settings: &Settings) -> Result<()> {
    let sides = cases.iter().enumerate();
    let sides = sides.filter_map(|(at, case)| Some((at, other_broker(case)?, Vec::new())));
    let mut sides: Vec<(usize, usize, Vec<f64>)> = sides.collect();
    let start = now();
    loop {
        let elapsed = now() - start;
        let mut is_warm = true;
        for (case, side, costs) in &mut sides {
            if elapsed < settings.warm_up || (!is_steady(costs) && elapsed < 5 * settings.warm_up) {
                is_warm = false;
                costs.push(cost(&(cases[*case].sides[*side].1)()?));
            }
        }
        if is_warm {
            break;
        }
    }
    for (case, warmed, costs) in sides {
        let case = &mut cases[case];
        let state = if is_steady(&costs) {
            "warm"
        } else {
            "NOT YET WARM"
        };
        eprintln!("{state}: {}: CPU {costs:.2?}", case.label);
        for (side, (_, measure)) in case.sides.iter_mut().enumerate() {
            if side != warmed {
                measure()?;
            }
        }
    }
    Ok(())
}

/// The side that needs the warm-up.
fn other_broker(case: &Case<'_>) -> Option<usize> {
    match case.path {
        Path::VersusTools | Path::Versus | Path::VersusGroups | Path::VersusReplicas => Some(0),
        Path::Journal => case
            .sides
            .iter()
            .position(|(name, _)| *name == crate::versus::KAFKA_FLUSHING),
        _ => None,
    }
}

fn cost(sample: &Sample) -> f64 {
    match sample.bytes {
        0 => sample.get(Metric::CpuPerRequest),
        _ => sample.get(Metric::CpuPerGib),
    }
}

fn is_steady(costs: &[f64]) -> bool {
    let (earlier, last) = costs.split_at(costs.len().saturating_sub(STEADY));
    let cheapest = earlier.iter().copied().fold(f64::INFINITY, f64::min);
    !last.is_empty() && last.iter().all(|cost| *cost >= IMPROVEMENT * cheapest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_warm_when_its_cost_no_longer_falls() {
        for falling in [
            &[][..],
            &[9.0],
            &[9.0, 9.0],
            &[9.0, 5.0, 5.0],
            &[9.0, 5.0, 6.0, 4.0],
        ] {
            assert!(!is_steady(falling), "{falling:?}");
        }
        assert!(is_steady(&[9.0, 5.0, 6.0, 4.9]));
    }
}
