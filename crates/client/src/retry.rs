//! Repeats what fails because a leader or coordinator moves or a broker restarts.

use std::time::Duration;

use ottla_runtime::clock::{Clock, SystemClock};

use super::error::ClientError;
use super::still_trying;
use super::still_trying::QUIET;

/// The first pause; it doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Attempts until a deadline, with growing pauses. The user of a command is told the reason if they take long.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    limit: Duration,
    /// The time of the first failure.
    since: Option<Duration>,
    pause: Duration,
}

impl Retry {
    /// Attempts for this long after the first failure.
    pub fn within(limit: Duration) -> Self {
        Self {
            limit,
            since: None,
            pause: FIRST_PAUSE,
        }
    }

    /// Run `attempt` until it succeeds, fails permanently, or the deadline has come.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn run<T>(
        mut self,
        mut attempt: impl AsyncFnMut() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        loop {
            match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => self.after(error).await?,
            }
        }
    }

    /// Wait before the next attempt.
    ///
    /// # Errors
    /// Returns `error` if it is final, or the deadline has come.
    pub async fn after(&mut self, error: ClientError) -> Result<(), ClientError> {
        if error.is_retriable() && self.wait_because(&error.to_string()).await {
            return Ok(());
        }
        Err(error)
    }

    /// Wait before the next attempt; `false` if the deadline has come. The caller tells the user why.
    pub async fn wait(&mut self) -> bool {
        self.pause(None).await
    }

    /// As [`Self::wait`], but tells the user of a command the `reason` once the attempts have taken long.
    pub async fn wait_because(&mut self, reason: &str) -> bool {
        self.pause(Some(reason)).await
    }

    async fn pause(&mut self, reason: Option<&str>) -> bool {
        let now = SystemClock.monotonic();
        let since = *self.since.get_or_insert(now);
        let mut pause = self.pause;
        if now + pause > since + self.limit {
            return false;
        }
        self.pause = (2 * pause).min(MAX_PAUSE);
        let quiet = (since + QUIET).saturating_sub(now);
        if let Some(reason) = reason.filter(|_| quiet < pause) {
            tokio::time::sleep(quiet).await;
            still_trying::report(since, reason);
            pause -= quiet;
        }
        tokio::time::sleep(pause).await;
        true
    }

    /// Start again after a success.
    pub fn reset(&mut self) {
        *self = Self::within(self.limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check;

    /// The number of attempts for an operation that always fails with `code`.
    async fn attempts(code: i16, limit: Duration) -> usize {
        let mut count = 0;
        let outcome = Retry::within(limit).run(async || {
            count += 1;
            check(code, None, "test")
        });
        assert_eq!(outcome.await.is_ok(), code == 0);
        count
    }

    #[tokio::test]
    async fn only_what_can_pass_is_repeated() {
        const NOT_LEADER: i16 = 6;
        const UNKNOWN_TOPIC: i16 = 3;
        const INVALID_TOPIC: i16 = 17;
        let limit = Duration::from_millis(200);
        assert_eq!(attempts(0, limit).await, 1);
        assert_eq!(attempts(INVALID_TOPIC, limit).await, 1);
        assert_eq!(attempts(UNKNOWN_TOPIC, limit).await, 1);
        assert!(attempts(NOT_LEADER, limit).await > 1);
    }
}
