//! Measures how long one request keeps threads busy, excluding the time it waits.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;
use tokio::time::Instant;

/// Sums up the time spent polling the futures of one request.
#[derive(Debug, Default)]
pub struct ThreadTime(Mutex<PollTime>);

#[derive(Clone, Copy, Debug, Default)]
struct PollTime {
    before: Duration,
    /// Start of the current poll.
    since: Option<Instant>,
}

impl ThreadTime {
    /// Run `work` and add the duration of its polls.
    pub async fn measure<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|context| {
            self.with(|spent| spent.since = Some(Instant::now()));
            let polled = work.as_mut().poll(context);
            self.with(|spent| {
                *spent = PollTime {
                    before: spent.total(),
                    since: None,
                }
            });
            polled
        })
        .await
    }

    /// Time spent so far, including the current poll.
    pub fn total(&self) -> Duration {
        self.with(|spent| spent.total())
    }

    fn with<R>(&self, change: impl FnOnce(&mut PollTime) -> R) -> R {
        change(&mut lock(&self.0))
    }
}

impl PollTime {
    fn total(&self) -> Duration {
        self.before + self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiting_is_not_counted() {
        let time = ThreadTime::default();
        let work = async {
            tokio::time::sleep(Duration::from_secs(5)).await;
            // The paused clock advances within this poll.
            let mut advance = pin!(tokio::time::advance(Duration::from_millis(30)));
            poll_fn(|context| advance.as_mut().poll(context)).await;
            time.total()
        };
        let within = time.measure(work).await;
        assert!(within <= Duration::from_millis(30), "{within:?}");
        assert_eq!(time.total(), within);
    }
}
