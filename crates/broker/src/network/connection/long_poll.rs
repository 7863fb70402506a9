//! Finds the requests that wait in the socket behind their own client's long poll. The broker answers them quickly once it
//! has read them, so its request times do not show what the client sees.

use std::sync::OnceLock;
use std::time::Duration;

use ottla_protocol::messages::ApiKey;
use tokio::time::Instant;

use super::Connection;
use crate::client_usage::error_class::Work;
use crate::client_usage::refusal::Refusal;
use crate::client_usage::{SLOW, is_of_ottla};

/// Some libraries always commit and send heartbeats between their fetches, which wait for half of this by default.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// The long polls of one connection.
#[derive(Debug, Default)]
pub(super) struct LongPolls {
    /// Its last fetch was one. Only then is the next one watched, so that a busy consumer pays nothing.
    is_waiting_long: bool,
    /// When the next request has arrived, if that was during a watched fetch.
    blocked_since: OnceLock<Instant>,
}

impl LongPolls {
    /// A request has waited for `time` before it was answered.
    #[inline]
    pub(super) fn answered(&mut self, key: i16, time: Duration) {
        if is_fetch(key) {
            self.is_waiting_long = time >= SLOW;
        }
    }

    #[inline]
    pub(super) const fn watches(&self, key: i16) -> bool {
        self.is_waiting_long && is_fetch(key)
    }

    /// A request has been read. Returns how long it has waited in the socket, if that is unusual for its API.
    #[inline]
    pub(super) fn take_wait(&mut self, key: i16, api: &str, now: Instant) -> Option<Duration> {
        let time = now.saturating_duration_since(self.blocked_since.take()?);
        let limit = match Work::of(api) {
            Work::Write => SLOW,
            // Every consumer sends these on the connection of its fetches, and nothing waits for them.
            Work::Discovery => return None,
            _ if is_fetch(key) || api.contains("Telemetry") => return None,
            _ => LONG_WAIT,
        };
        (time >= limit).then_some(time)
    }
}

pub(super) const fn is_fetch(key: i16) -> bool {
    key == ApiKey::Fetch as i16 || key == ApiKey::ShareFetch as i16
}

impl Connection {
    /// Wait for the response to a fetch, and note when the next request arrives meanwhile.
    pub(super) async fn watch_long_poll<F: Future>(&self, response: F) -> F::Output {
        let mut response = std::pin::pin!(response);
        let next_request = async {
            self.reader.is_receiving()
                || matches!(self.stream.socket().peek(&mut [0]).await, Ok(1..))
        };
        let has_arrived = tokio::select! {
            biased;
            response = &mut response => return response,
            has_arrived = next_request => has_arrived,
        };
        if has_arrived {
            self.long_polls.blocked_since.get_or_init(Instant::now);
        }
        response.await
    }

    #[cold]
    pub(super) fn note_blocked_request(&self, api: &'static str, time: Duration) {
        if !is_of_ottla(&self.context) {
            let refusal = Refusal::of_blocked_request(api, time);
            self.broker.usage.add_to_streak(&self.client(), &refusal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_are_reported_behind_the_default_wait() {
        let is_reported = |key: ApiKey, ms| {
            let (mut polls, now) = (LongPolls::default(), Instant::now());
            polls.blocked_since = now.into();
            let later = now + Duration::from_millis(ms);
            let wait = polls.take_wait(key as i16, &format!("{key:?}"), later);
            assert!(polls.blocked_since.get().is_none());
            wait.is_some()
        };
        assert!(is_reported(ApiKey::Produce, 500) && !is_reported(ApiKey::Produce, 100));
        for key in [ApiKey::Heartbeat, ApiKey::OffsetCommit, ApiKey::ListOffsets] {
            assert!(is_reported(key, 5000) && !is_reported(key, 500), "{key:?}");
        }
        for key in [ApiKey::Fetch, ApiKey::Metadata, ApiKey::PushTelemetry] {
            assert!(!is_reported(key, 5000), "{key:?}");
        }
    }
}
