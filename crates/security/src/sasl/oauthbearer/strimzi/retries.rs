//! The attempts of `oauth.http.retries`. They share the time of one login.
//!
//! An attempt that has used up its share stays open beside the next one, because the provider may only be slow.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

/// The least share of an attempt. A healthy provider gets no request twice.
const MIN_SHARE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(super) struct Retries {
    pub(super) count: u64,
    /// Between a failure and the next attempt.
    pub(super) pause: Duration,
}

impl Retries {
    /// The first outcome that `is_final`, or else the last one. It is up to the caller to give up at the `deadline`.
    pub(super) async fn run<F: Future>(
        self,
        deadline: Instant,
        attempt: impl Fn() -> F,
        is_final: impl Fn(&F::Output) -> bool,
    ) -> F::Output {
        let attempts = u32::try_from(self.count.saturating_add(1)).unwrap_or(u32::MAX);
        let time = deadline.saturating_duration_since(Instant::now());
        let share = MIN_SHARE.max(time / attempts);
        let mut open = FuturesUnordered::from_iter([attempt()]);
        let mut left = self.count;
        let mut next = Instant::now() + share;
        loop {
            tokio::select! {
                biased;
                Some(outcome) = open.next() => {
                    if is_final(&outcome) || (left == 0 && open.is_empty()) {
                        return outcome;
                    }
                    next = Instant::now() + self.pause;
                }
                () = sleep_until(next), if left > 0 => {
                    left -= 1;
                    open.push(attempt());
                    next = Instant::now() + share;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use ottla_protocol::testing::{Random, seeds};
    use tokio::time::{sleep, timeout_at};

    use super::*;

    const HANGS: (u64, bool) = (1_000_000, false);

    /// Whether a login succeeds, and its attempts. Each attempt takes some milliseconds and then succeeds or fails.
    async fn play(attempts: &[(u64, bool)]) -> (bool, usize) {
        let retries = Retries {
            count: attempts.len() as u64 - 1,
            pause: Duration::from_millis(100),
        };
        let made = Cell::new(0);
        let attempt = || {
            let (ms, succeeds) = attempts[made.replace(made.get() + 1)];
            async move {
                sleep(Duration::from_millis(ms)).await;
                succeeds
            }
        };
        let deadline = Instant::now() + Duration::from_secs(8);
        let outcome = timeout_at(deadline, retries.run(deadline, attempt, |it| *it)).await;
        (outcome == Ok(true), made.get())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_answer_still_counts() {
        assert_eq!(play(&[(7000, true), HANGS, (10, false)]).await, (true, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn each_failure_and_hang_is_followed_by_an_attempt() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let kinds = [HANGS, (10, false), (500, false), (200, true)];
            let count = 1 + random.below(6);
            let attempts = Vec::from_iter((0..count).map(|_| kinds[random.below(4) as usize]));
            let good = attempts.iter().position(|(_, succeeds)| *succeeds);
            let expected = (good.is_some(), good.map_or(attempts.len(), |at| at + 1));
            assert_eq!(play(&attempts).await, expected, "seed {seed}");
        }
    }
}
