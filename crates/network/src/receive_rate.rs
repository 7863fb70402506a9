//! Measures how fast a request arrives. Only recent progress counts: a client on a slow link is acceptable, but one that
//! has stopped sending is not, however much it had sent before.

use std::time::Duration;

use tokio::time::Instant;

/// A request makes progress whenever this many more of its bytes, or the rest of it, have arrived.
pub(super) const PROGRESS_BYTES: usize = 64 * 1024;
/// Distinguishes clients that keep sending slowly from those that have nearly stopped.
const STEP_BYTES: usize = 4 * 1024;
/// A request without progress for this long is slow.
pub(super) const SLOW_AFTER: Duration = Duration::from_millis(500);

/// When a request last made progress, and how many bytes had arrived by then.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    progress: (Instant, usize),
    step: (Instant, usize),
}

impl Pace {
    /// The pace of a request of which `bytes` have arrived.
    pub(super) fn new(now: Instant, bytes: usize) -> Self {
        Self {
            progress: (now, bytes),
            step: (now, bytes),
        }
    }

    /// Record that `bytes` have arrived in total.
    pub(super) fn advance(&mut self, now: Instant, bytes: usize) {
        for (mark, least) in [
            (&mut self.progress, PROGRESS_BYTES),
            (&mut self.step, STEP_BYTES),
        ] {
            if bytes - mark.1 >= least {
                *mark = (now, bytes);
            }
        }
    }

    /// When the request last made progress.
    pub(super) fn last_progress(&self) -> Instant {
        self.progress.0
    }

    pub(super) fn is_slow(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.progress.0) >= SLOW_AFTER
    }

    /// Sort key for slow requests: those that stopped earliest come first.
    pub(super) fn last_step(&self) -> Instant {
        self.step.0
    }
}
