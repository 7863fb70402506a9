//! Paces the flushes of the logs that have grown (`log/writeback.rs` in `crates/storage`).
//!
//! Each flush has the file system commit its own log, which takes a part of the disk. That pays while the rounds are
//! small, and would otherwise wait for much more than their own bytes. Large rounds show that producers want all of the
//! disk, so the flushes become rarer and larger.

use std::thread;
use std::time::Duration;

use ottla_storage::Writeback;

use crate::clock::Clock;

/// The least time from one flush to the next, which holds for rounds of up to `SMALL_ROUND` bytes, and the most.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
const MAX_INTERVAL: Duration = Duration::from_millis(100);
const SMALL_ROUND: u64 = 48 << 10;
/// A writeback ends after this time, in case that nobody waits for the disk any more.
const TURN: Duration = Duration::from_secs(1);

/// Work off a backlog for a while. The next round takes it up again.
pub(super) fn write_back(writeback: Writeback, clock: &dyn Clock) {
    let (mut before, mut round_bytes) = (writeback.journal().stats(), 0);
    let mut spent = Duration::ZERO;
    while spent < TURN {
        let started = clock.monotonic();
        if !writeback.flush_next() {
            return;
        }
        let now = writeback.journal().stats();
        let mean = (now.written - before.written).checked_div(now.writes - before.writes);
        (before, round_bytes) = (now, mean.unwrap_or(round_bytes));
        let (took, interval) = (
            clock.monotonic().saturating_sub(started),
            interval(round_bytes),
        );
        thread::sleep(interval.saturating_sub(took));
        spent += interval.max(took);
    }
}

/// The time from one flush to the next, if rounds have this size.
fn interval(round_bytes: u64) -> Duration {
    let times = u32::try_from(round_bytes / SMALL_ROUND).unwrap_or(u32::MAX);
    MIN_INTERVAL
        .saturating_mul(times)
        .clamp(MIN_INTERVAL, MAX_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn larger_rounds_make_flushes_rarer() {
        let millis = [0, 16 << 10, 480 << 10, u64::MAX].map(|bytes| interval(bytes).as_millis());
        assert_eq!(millis, [5, 5, 50, 100]);
    }
}
