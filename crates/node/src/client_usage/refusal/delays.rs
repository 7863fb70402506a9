//! The requests that succeed, but take long. No I/O.

use std::time::Duration;

use ottla_telemetry::problem::streak::Pattern;

use super::{Cause, Refusal, span_of};
use crate::client_usage::STALLED;

impl<'a> Refusal<'a> {
    /// The broker has worked on a request for `local`, and the response has waited for `remote`.
    pub fn for_slow_response(
        api: &'static str,
        topic: &'a str,
        local: Duration,
        remote: Duration,
    ) -> Self {
        let phase = if api == "Produce" && remote > local {
            "waiting for replication and fsync"
        } else {
            "in the broker"
        };
        let reason = format!("the last one spent {} {phase}", span_of(local + remote));
        let (cause, pattern) = if local + remote >= STALLED {
            // Such responses are too far apart for a dense run.
            (Cause::Stalled(api), Pattern::Fenced)
        } else {
            (Cause::Slow(api), Pattern::Occasional)
        };
        Self {
            pattern,
            ..Self::new(cause, topic, reason)
        }
    }

    /// The quota with this key mutes a client for `time`.
    pub(crate) fn for_quota_delay(api: &'static str, key: &str, time: Duration) -> Self {
        let reason = format!(
            "its quota {key} has delayed the last one by {}",
            span_of(time)
        );
        Self {
            pattern: Pattern::Fenced,
            advice: Some(
                "If that is not intended, raise the quota, which `ottla quota list` shows.",
            ),
            ..Self::new(Cause::Slow(api), "", reason)
        }
    }
}
