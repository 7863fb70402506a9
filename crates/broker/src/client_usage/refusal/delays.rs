//! The requests that succeed, but take long. No I/O.

use std::time::Duration;

use super::{Cause, Refusal, span_of};
use crate::client_usage::STALLED;
use crate::telemetry::problem::streak::Pattern;

impl<'a> Refusal<'a> {
    /// The broker has worked on a request for `local`, and the response has waited for `remote`.
    pub(crate) fn of_slow_response(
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
            advice: advice_on_size(api),
            ..Self::new(cause, topic, reason)
        }
    }

    /// The quota with this key mutes a client for `time`.
    pub(crate) fn of_quota_delay(api: &'static str, key: &str, time: Duration) -> Self {
        let reason = format!(
            "its quota {key} has delayed the last one by {}",
            span_of(time)
        );
        Self {
            pattern: Pattern::Fenced,
            advice: Some(
                "If that is not intended, raise the quota, which `ottla quota list` shows. All clients that match a \
                 quota's user and client id share it. A throttled fetch gets no records, which some libraries take for an error.",
            ),
            ..Self::new(Cause::Slow(api), "", reason)
        }
    }
}

/// The advice for an API whose cost depends on what the client asks for.
fn advice_on_size(api: &str) -> Option<&'static str> {
    Some(match api {
        "ListOffsets" => {
            "This client may cause the load itself. A lookup by timestamp searches the log of each partition, also in the \
             remote tier, so check whether it has to repeat that. Otherwise look at the CPU and the disks of the broker."
        }
        "Metadata" => {
            "This client may cause the load itself, if it asks for all topics or keeps creating new ones. Otherwise look at \
             the CPU of the broker, and at the controllers."
        }
        _ => return None,
    })
}
