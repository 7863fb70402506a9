//! Rates of counters, for the metrics that Kafka exports as rates.

use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;

/// Rates cover at least this much time, and at most twice as much if scraped more often.
const WINDOW: Duration = Duration::from_secs(30);

/// Earlier readings of `N` counters.
#[derive(Debug)]
pub struct Rates<const N: usize>(Mutex<Window<N>>);

#[derive(Debug)]
struct Window<const N: usize> {
    older: Reading<N>,
    newer: Reading<N>,
}

#[derive(Clone, Copy, Debug)]
struct Reading<const N: usize> {
    at: Duration,
    counts: [u64; N],
}

impl<const N: usize> Rates<N> {
    /// Rates of counters that had the values `counts` when the monotonic clock started.
    pub const fn new(counts: [u64; N]) -> Self {
        let at = Duration::ZERO;
        let start = Reading { at, counts };
        Self(Mutex::new(Window {
            older: start,
            newer: start,
        }))
    }

    /// The increase per second of each counter. `counts` are their values at `now`, a reading of the monotonic clock.
    pub fn per_second(&self, now: Duration, counts: [u64; N]) -> [f64; N] {
        let mut window = lock(&self.0);
        let since = window.older;
        let seconds = now.saturating_sub(since.at).as_secs_f64().max(1.0);
        if now.saturating_sub(window.newer.at) >= WINDOW {
            window.older = window.newer;
            window.newer = Reading { at: now, counts };
        }
        std::array::from_fn(|index| {
            counts[index].saturating_sub(since.counts[index]) as f64 / seconds
        })
    }
}

impl<const N: usize> Default for Rates<N> {
    fn default() -> Self {
        Self::new([0; N])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_the_last_30_to_60_seconds() {
        let rates = Rates::new([10, 0]);
        let at = |seconds, counts| rates.per_second(Duration::from_secs(seconds), counts);
        assert_eq!(at(0, [10, 1]), [0.0, 1.0]);
        assert_eq!(at(10, [110, 5]), [10.0, 0.5]);
        assert_eq!(at(40, [110, 80]), [2.5, 2.0]);
        assert_eq!(at(50, [110, 100]), [2.0, 2.0]);
        assert_eq!(at(80, [110, 120]), [1.25, 1.5]);
        assert_eq!(at(90, [110, 130]), [0.0, 1.0], "since 40");
    }
}
