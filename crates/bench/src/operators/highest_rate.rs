//! Searches for the highest rate of the load at which p99 stays under a limit. Each attempt has a new cluster.

use std::time::Duration;

use super::schedule::Schedule;
use super::{Site, run_steady, summary};
use crate::error::Result;

const LIMIT: Duration = Duration::from_millis(250);
/// The range between the last rate that held and the first that did not is halved this many times.
const HALVINGS: usize = 2;
const MAX_RATE: u32 = 1_000_000;

/// The result for the side `name`, in words. The search begins at the rate of `schedule`.
pub(super) fn measure(name: &'static str, site: &Site<'_>, schedule: Schedule) -> Result<String> {
    let holds = |rate| {
        eprintln!("{name}: trying {rate} records a second");
        let side = run_steady(name, site, Schedule { rate, ..schedule }, false);
        let checked = side.and_then(|side| {
            println!("{rate} records a second{}", summary::details(&side));
            side.check().map(|()| side.latencies.one_in(100.0) < LIMIT)
        });
        // A cluster that cannot keep up fails in many ways.
        checked.inspect_err(|error| println!("{name}, {rate} records a second: {error}"))
    };
    let (held, failed) = search(schedule.rate, holds)?;
    Ok(format!(
        "p99 is under {LIMIT:?} at {held} records a second, and not at {failed}"
    ))
}

/// The highest rate that holds and the lowest that does not. An error counts as the latter, except at the first rate.
fn search(first: u32, holds: impl Fn(u32) -> Result<bool>) -> Result<(u32, u32)> {
    if !holds(first)? {
        return Ok((0, first));
    }
    let (mut held, holds) = (first, |rate| holds(rate).unwrap_or(false));
    while held < MAX_RATE && holds(2 * held) {
        held *= 2;
    }
    let mut failed = 2 * held;
    for _ in 0..HALVINGS {
        match held.midpoint(failed) {
            rate if holds(rate) => held = rate,
            rate => failed = rate,
        }
    }
    Ok((held, failed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_encloses_the_highest_rate() {
        let up_to = |most| search(1000, |rate| Ok(rate <= most)).unwrap();
        assert_eq!(up_to(5500), (5000, 6000));
        assert_eq!(up_to(1000), (1000, 1250));
        assert_eq!(up_to(999), (0, 1000));
    }
}
