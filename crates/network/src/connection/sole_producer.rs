//! Decides whether a connection is the one that causes nearly all flushes, and how long its rounds wait for more requests.

use std::time::Duration;

use tokio::time::Instant;

/// The decision is made anew after this many Produce requests.
const SAMPLE: u64 = 64;
/// A slower producer saves too little to be worth a thread.
pub(super) const MAX_SAMPLE_TIME: Duration = Duration::from_secs(1);
/// With larger requests on average, it pays to receive the next ones while the disk writes.
const MAX_REQUEST_BYTES: usize = 64 << 10;
/// The most requests that an idempotent producer has in flight.
pub(super) const MAX_WINDOW: usize = 5;
/// The longest wait for the next request, however slow the disk is.
const MAX_WAIT: Duration = Duration::from_micros(500);
/// The most rounds between two attempts at a larger window.
const MAX_PAUSE: u32 = 256;

/// Compares the Produce requests of a connection with the flushes that all connections have asked for.
#[derive(Debug, Default)]
pub(super) struct FlushShare {
    /// When the sample began, and the number of all flush requests until then.
    begun: Option<(Instant, u64)>,
    requests: u64,
    bytes: usize,
    pub(super) is_sole: bool,
}

impl FlushShare {
    /// Counts a request that waits for its commit.
    pub(super) fn count(&mut self, bytes: usize, now: Instant, flushes: impl Fn() -> u64) {
        let (since, before) = *self.begun.get_or_insert_with(|| (now, flushes()));
        self.requests += 1;
        self.bytes += bytes;
        if self.requests == SAMPLE {
            let is_sole = (flushes() - before).abs_diff(SAMPLE) <= SAMPLE / 4
                && now < since + MAX_SAMPLE_TIME
                && self.bytes / SAMPLE as usize <= MAX_REQUEST_BYTES;
            *self = Self {
                is_sole,
                ..Self::default()
            };
        }
    }
}

/// How many requests a producer sends before it waits for an answer. One round should serve all of them.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// What the last rounds had.
    expected: usize,
    /// Rounds until the next attempt to wait for more than that, and the length of the pause after a failed one.
    left: u32,
    pause: u32,
    round_time: Duration,
}

impl Window {
    /// How long to wait for another request, when this many are there.
    pub(super) fn patience(&self, requests: usize) -> Option<Duration> {
        let wanted = if self.left == 0 {
            MAX_WINDOW
        } else {
            self.expected
        };
        (requests < wanted).then(|| self.round_time.min(MAX_WAIT))
    }

    /// A round has served `requests`.
    pub(super) fn learn(&mut self, requests: usize, round_time: Duration) {
        let requests = requests.min(MAX_WINDOW);
        if self.left == 0 || requests == MAX_WINDOW {
            let has_paid = requests > self.expected || requests == MAX_WINDOW;
            self.pause = if has_paid {
                0
            } else {
                (2 * self.pause).clamp(1, MAX_PAUSE)
            };
            self.left = self.pause;
        } else {
            self.left -= 1;
        }
        self.expected = requests.max(self.expected.saturating_sub(1));
        self.round_time = round_time;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_producer_of_small_requests_that_is_alone_counts() {
        for (bytes, gap_ms, flushes_each, is_sole) in [
            (16 << 10, 1, 1, true),
            (80 << 10, 1, 1, false),
            (1 << 20, 1, 1, false),
            (100, 50, 1, false),
            (100, 1, 2, false),
            (100, 1, 0, false),
        ] {
            let (mut share, start) = (FlushShare::default(), Instant::now());
            for request in 0..SAMPLE {
                assert!(!share.is_sole);
                share.count(
                    bytes,
                    start + Duration::from_millis(request * gap_ms),
                    || request * flushes_each,
                );
            }
            assert_eq!(share.is_sole, is_sole);
        }
    }

    #[test]
    fn rounds_take_whole_windows_and_seldom_wait_in_vain() {
        let mut window = Window::default();
        for in_flight in [1, 5, 3, 1, 2] {
            let (mut whole, mut in_vain) = (0, 0);
            for _ in 0..4000 {
                let requests = (1..in_flight)
                    .find(|it| window.patience(*it).is_none())
                    .unwrap_or(in_flight);
                whole += u32::from(requests == in_flight);
                in_vain += u32::from(window.patience(requests).is_some());
                window.learn(requests, Duration::from_millis(1));
            }
            assert!(
                whole >= 4000 - MAX_PAUSE && in_vain < 40,
                "{in_flight}: {whole}, {in_vain}"
            );
        }
    }
}
