//! Repeats what fails because a leader or coordinator moves or a broker restarts.

use std::time::Duration;

use super::error::ClientError;
use crate::clock::{Clock, SystemClock};

/// The first pause; it doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Attempts until a deadline, with growing pauses.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    limit: Duration,
    /// Set by the first failure.
    deadline: Option<Duration>,
    pause: Duration,
}

impl Retry {
    /// Attempts for this long after the first failure.
    pub fn within(limit: Duration) -> Self {
        Self {
            limit,
            deadline: None,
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
        match error.is_retriable() && self.wait().await {
            true => Ok(()),
            false => Err(error),
        }
    }

    /// Wait before the next attempt; `false` if the deadline has come.
    pub async fn wait(&mut self) -> bool {
        let now = SystemClock.monotonic();
        let deadline = *self.deadline.get_or_insert(now + self.limit);
        let pause = self.pause;
        if now + pause > deadline {
            return false;
        }
        self.pause = (2 * pause).min(MAX_PAUSE);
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
    use crate::client::check;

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
