//! Totals, and rates of the last seconds. No I/O.
//!
//! The owner of some meters has one [`Periods`]. Every few seconds it begins a new period in that, and in each meter.

use std::time::Duration;

/// A rate covers the current period and the three before it.
const PERIODS: usize = 4;

/// Counts something.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Meter {
    total: u64,
    /// The current period first.
    periods: [u64; PERIODS],
}

impl Meter {
    pub(super) fn add(&mut self, amount: u64) {
        self.total += amount;
        self.periods[0] += amount;
    }

    pub(super) fn begin_period(&mut self) {
        self.periods.rotate_right(1);
        self.periods[0] = 0;
    }

    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// The amount in the periods that a rate covers.
    pub(super) fn recent(&self) -> u64 {
        self.periods.iter().sum()
    }
}

/// When the periods have begun on the monotonic clock, the current one first.
#[derive(Clone, Copy, Debug)]
pub(super) struct Periods([Duration; PERIODS]);

impl Periods {
    pub(super) fn new(now: Duration) -> Self {
        Self([now; PERIODS])
    }

    pub(super) fn begin(&mut self, now: Duration) {
        self.0.rotate_right(1);
        self.0[0] = now;
    }

    /// The amount per second.
    pub(super) fn rate(&self, meter: &Meter, now: Duration) -> f64 {
        let seconds = now.saturating_sub(self.0[PERIODS - 1]).as_secs_f64();
        meter.recent() as f64 / seconds.max(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_exact_at_any_moment_and_then_fades() {
        let (mut meter, mut periods) = (Meter::default(), Periods::new(Duration::ZERO));
        for second in 1..=60 {
            let now = Duration::from_secs(second);
            meter.add(if second <= 40 { 100 } else { 0 });
            if second % 5 == 0 {
                meter.begin_period();
                periods.begin(now);
            }
            match second {
                ..=40 => assert_eq!(periods.rate(&meter, now), 100.0),
                55.. => assert_eq!(periods.rate(&meter, now), 0.0),
                _ => assert!(periods.rate(&meter, now) < 100.0),
            }
        }
        assert_eq!(meter.total(), 4000);
    }
}
