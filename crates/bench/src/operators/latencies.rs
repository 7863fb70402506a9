//! The times from when batches were due until their consumers had them.

use std::cmp::Reverse;
use std::time::Duration;

use super::schedule::Schedule;
use crate::error::{BenchError, Result};
use crate::stats::median;

/// The number of a batch, and the time from the start of the warm-up at which it arrived.
pub(super) type Arrival = (u32, Duration);

pub(super) struct Latencies {
    sorted: Vec<Duration>,
    /// The maximum of the batches that were due in each second after the warm-up.
    by_second: Vec<Duration>,
}

impl Latencies {
    /// Leaves out the warm-up. Fails unless each batch has arrived exactly once.
    pub(super) fn of(mut arrivals: Vec<Arrival>, schedule: Schedule) -> Result<Self> {
        arrivals.sort_unstable();
        if !arrivals.iter().map(|it| it.0).eq(0..schedule.batches()) {
            return Err(BenchError::Server(format!(
                "not each of {} batches arrived once; there were {} arrivals",
                schedule.batches(),
                arrivals.len()
            )));
        }
        let (mut sorted, mut by_second) = (
            Vec::new(),
            vec![Duration::ZERO; schedule.measured.as_secs() as usize],
        );
        for (number, arrived) in arrivals {
            let due = schedule.due(number);
            if let Some(since) = due.checked_sub(schedule.warm_up) {
                let (latency, worst) = (
                    arrived.saturating_sub(due),
                    &mut by_second[since.as_secs() as usize],
                );
                *worst = latency.max(*worst);
                sorted.push(latency);
            }
        }
        sorted.sort_unstable();
        Ok(Self { sorted, by_second })
    }

    /// The latency that at most one in `count` exceeds: p99 for 100, and the maximum for infinity.
    pub(super) fn one_in(&self, count: f64) -> Duration {
        let above = (self.sorted.len() as f64 / count) as usize;
        self.sorted
            .iter()
            .nth_back(above)
            .or(self.sorted.first())
            .copied()
            .unwrap_or_default()
    }

    /// The seconds with the highest latencies, the worst first.
    pub(super) fn worst_seconds(&self, count: usize) -> Vec<(usize, Duration)> {
        let mut seconds: Vec<_> = self.by_second.iter().copied().enumerate().collect();
        seconds.sort_by_key(|(_, latency)| Reverse(*latency));
        seconds.truncate(count);
        seconds
    }

    /// Whether the consumers were less than a second behind for most of the last half minute.
    pub(super) fn kept_up(&self) -> bool {
        median(
            self.by_second
                .iter()
                .rev()
                .take(30)
                .map(Duration::as_secs_f64),
        ) < 1.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const SCHEDULE: Schedule = Schedule {
        rate: 1000,
        warm_up: Duration::from_secs(1),
        measured: Duration::from_secs(10),
    };

    fn arrivals(step: Duration) -> Vec<Arrival> {
        (0..1100)
            .map(|number| (number, SCHEDULE.due(number) + step * (1100 - number)))
            .collect()
    }

    #[test]
    fn latency_counts_from_the_due_time_after_the_warm_up() {
        let latencies = Latencies::of(arrivals(MS), SCHEDULE).unwrap();
        let figures =
            [1.0, 2.0, 1000.0, f64::INFINITY].map(|count| latencies.one_in(count).as_millis());
        assert_eq!(figures, [1, 500, 999, 1000]);
        assert_eq!(latencies.worst_seconds(2), [(0, 1000 * MS), (1, 900 * MS)]);
        assert!(latencies.kept_up());
        assert!(!Latencies::of(arrivals(9 * MS), SCHEDULE).unwrap().kept_up());
    }

    #[test]
    fn a_duplicate_does_not_hide_a_loss() {
        let mut arrivals = arrivals(MS);
        arrivals[5].0 = 6;
        assert!(Latencies::of(arrivals, SCHEDULE).is_err());
    }
}
