//! Tries several addresses, so that one that hangs does not hold up the others.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

/// How long an attempt runs alone before the next one begins beside it.
const HEAD_START: Duration = Duration::from_secs(1);

/// The first of the attempts that succeeds, or the errors of all. The next attempt begins when one has failed, or after
/// [`HEAD_START`].
pub(super) async fn first_answer<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
) -> Result<T, Vec<E>> {
    let (mut waiting, mut running) = (attempts.into_iter(), FuturesUnordered::new());
    let mut errors = Vec::new();
    loop {
        running.extend(waiting.next());
        match timeout(HEAD_START, running.next()).await {
            Ok(Some(Ok(answer))) => return Ok(answer),
            Ok(Some(Err(error))) => errors.push(error),
            Ok(None) => return Err(errors),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    async fn after(seconds: u64, outcome: Result<u8, u8>) -> Result<u8, u8> {
        sleep(Duration::from_secs(seconds)).await;
        outcome
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_hangs_costs_only_its_head_start() {
        let start = Instant::now();
        let attempts = vec![after(30, Ok(1)), after(0, Err(2)), after(0, Ok(3))];
        assert_eq!(first_answer(attempts).await, Ok(3));
        assert!(start.elapsed() < 2 * HEAD_START);
        let slow = vec![after(30, Ok(1)), after(0, Err(2))];
        assert_eq!(first_answer(slow).await, Ok(1));
        let failing = vec![after(0, Err(1)), after(5, Err(2))];
        assert_eq!(first_answer(failing).await, Err(vec![1, 2]));
    }
}
