//! Finds the clients whose requests succeed, but keep taking long. They get no error code until they time out.

use std::time::Duration;

use ottla_node::client_usage::error_class::Work;
use ottla_node::client_usage::refusal::Refusal;
use ottla_node::client_usage::{SLOW, STALLED, handles, is_of_ottla};
use ottla_protocol::messages::ApiKey;

use super::{Connection, Request};

/// Number of slow responses in a row that are more than tail latency.
const IN_A_ROW: u8 = 3;

/// The latest slow responses of a connection, which are all of one API.
#[derive(Debug, Default)]
pub(super) struct SlowResponses {
    key: i16,
    count: u8,
}

impl SlowResponses {
    /// Add the time that the broker has needed for a response. Returns whether this API keeps being slow.
    #[inline]
    pub(super) fn add(&mut self, key: i16, api: &str, time: Duration) -> bool {
        if time < SLOW {
            if key == self.key {
                self.count = 0;
            }
            return false;
        }
        if may_wait(api) {
            return false;
        }
        let earlier = if key == self.key { self.count } else { 0 };
        self.key = key;
        self.count = earlier.saturating_add(1);
        self.count >= IN_A_ROW || time >= STALLED
    }
}

/// Whether a request waits for records or for other clients by design, or is an admin request of any size.
fn may_wait(api: &str) -> bool {
    matches!(api, "Fetch" | "ShareFetch" | "JoinGroup" | "SyncGroup")
        || matches!(Work::from_api(api), Work::Inquiry | Work::Change)
}

impl Connection {
    #[cold]
    pub(super) fn note_slow_response(&self, request: &Request) {
        if request.is_of_node || is_of_ottla(&self.context) {
            return;
        }
        let topic = handles::last_topic().filter(|_| request.api.key == ApiKey::Produce as i16);
        let topic = topic.as_deref().unwrap_or_default();
        let refusal =
            Refusal::for_slow_response(request.api.name, topic, request.local, request.remote);
        self.broker.usage.add_to_streak(&self.client(), &refusal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fast_response_of_the_same_api_ends_a_series() {
        let mut responses = SlowResponses::default();
        let mut commit = |time| {
            assert!(!responses.add(1, "Fetch", SLOW));
            assert!(!responses.add(12, "Heartbeat", Duration::ZERO));
            responses.add(8, "OffsetCommit", time)
        };
        let times = [SLOW, SLOW, Duration::ZERO, SLOW, SLOW, SLOW, SLOW];
        assert_eq!(
            times.map(&mut commit),
            [false, false, false, false, false, true, true]
        );
        assert_eq!([Duration::ZERO, STALLED].map(commit), [false, true]);
    }
}
