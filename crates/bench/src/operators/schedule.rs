//! When each batch is due. The batches of all producers are numbered in that order.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::RECORDS;
use crate::clock::now;

#[derive(Clone, Copy)]
pub(super) struct Schedule {
    /// Records a second.
    pub(super) rate: u32,
    pub(super) warm_up: Duration,
    pub(super) measured: Duration,
}

impl Schedule {
    /// The time from the start of the warm-up at which the batch `number` is due.
    pub(super) fn due(&self, number: u32) -> Duration {
        Duration::from_secs(RECORDS as u64) * number / self.rate
    }

    pub(super) fn end(&self) -> Duration {
        self.warm_up + self.measured
    }

    pub(super) fn batches(&self) -> u32 {
        (self.end().as_secs() * u64::from(self.rate) / RECORDS as u64) as u32
    }

    /// The age at which a segment rolls at the latest, and for which its records are kept after that.
    pub(super) fn segment_age(&self) -> Duration {
        self.measured / 3
    }
}

/// The time of a running load, which all clients share.
pub(super) struct Timeline {
    pub(super) schedule: Schedule,
    start: Instant,
    is_over: AtomicBool,
}

impl Timeline {
    pub(super) fn start(schedule: Schedule) -> Self {
        Self {
            schedule,
            start: now(),
            is_over: AtomicBool::new(false),
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        now() - self.start
    }

    /// Sleeps until `time`. Returns false if the load has ended.
    pub(super) fn reach(&self, time: Duration) -> bool {
        while let Some(left) = time
            .checked_sub(self.elapsed())
            .filter(|_| self.is_running())
        {
            std::thread::sleep(left.min(Duration::from_secs(2)));
        }
        self.is_running()
    }

    pub(super) fn is_running(&self) -> bool {
        !self.is_over.load(Ordering::Relaxed)
    }

    pub(super) fn stop(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}
