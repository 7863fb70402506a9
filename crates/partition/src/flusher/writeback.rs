//! Paces the flushes of the logs that have grown (`log/writeback.rs` in `crates/storage`).
//!
//! Each flush has the file system commit its own log, which takes a part of the disk. That pays while producers leave room
//! for it. The faster they fill the journal, the more of the disk they want, so the flushes become rarer and larger.

use std::thread;
use std::time::Duration;

use ottla_runtime::clock::Clock;
use ottla_storage::Writeback;

/// The least time from one flush to the next, and the most.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
const MAX_INTERVAL: Duration = Duration::from_millis(100);
/// If the journal gets more bytes a second than this, the interval grows with the square of that rate.
const CALM_RATE: f64 = 20e6;
/// A writeback ends after this time, in case that nobody waits for the disk any more.
const TURN: Duration = Duration::from_secs(1);

/// Work off a backlog for a while. The next group commit takes it up again.
pub(super) fn write_back(writeback: Writeback, clock: &dyn Clock) {
    let journaled = || writeback.journal().stats().written;
    let (before, mut spent) = (journaled(), Duration::ZERO);
    while spent < TURN {
        let started = clock.monotonic();
        if !writeback.flush_next() {
            return;
        }
        let took = clock.monotonic().saturating_sub(started);
        // The rate during a flush alone would say little, because group commits may have waited for it.
        thread::sleep(MIN_INTERVAL.saturating_sub(took));
        let passed = took.max(MIN_INTERVAL);
        let rate = (journaled() - before) as f64 / (spent + passed).as_secs_f64();
        let rest = interval(rate).saturating_sub(passed);
        thread::sleep(rest);
        spent += passed + rest;
    }
}

/// The time from one flush to the next, if the journal gets this many bytes a second.
fn interval(rate: f64) -> Duration {
    let most = MAX_INTERVAL.div_duration_f64(MIN_INTERVAL);
    MIN_INTERVAL.mul_f64((rate / CALM_RATE).powi(2).clamp(1.0, most))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busier_journal_makes_flushes_rarer() {
        let millis = [0.0, 10e6, 40e6, 1e18].map(|rate| interval(rate).as_millis());
        assert_eq!(millis, [5, 5, 20, 100]);
    }
}
