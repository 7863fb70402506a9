//! Finds out why a broker cannot be reached or has no controller, and tells the user of a command. A short wait is normal,
//! so nothing is said about it. All other waits are reported by `still_trying`.

use std::collections::HashMap;
use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::time::Duration;

use ottla_config::Endpoint;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::lock::lock;

use super::error::ClientError;
use super::still_trying;
use super::waiting_node::{Silence, silence_of};

/// Why a bootstrap server may not answer.
const SILENT_BOOTSTRAP: &str =
    "Check the address, and whether a firewall is between here and there";

/// After this time, a connection that has neither succeeded nor failed is reported.
const SILENT: Duration = Duration::from_secs(2);
/// An address is reported when it fails again after this time. A command that gives up at once only prints its error.
const FAILING: Duration = Duration::from_secs(1);

/// Finds out why there is no answer.
pub(super) type Explanation<'a> = Pin<Box<dyn Future<Output = Option<String>> + Send + 'a>>;

/// What a client is waiting for. The default says nothing.
#[derive(Debug, Default)]
pub(super) struct Notices {
    say: Option<fn(&str)>,
    /// Whether the connections have neither TLS nor a login.
    is_plaintext: bool,
    /// By subject, such as an address.
    waits: Mutex<HashMap<String, Wait>>,
}

#[derive(Debug)]
struct Wait {
    since: Duration,
    is_reported: bool,
}

impl Notices {
    /// Notices that are passed to `say`.
    pub(super) fn to(say: fn(&str), is_plaintext: bool) -> Self {
        Self {
            say: Some(say),
            is_plaintext,
            waits: Mutex::default(),
        }
    }

    /// Runs an attempt to connect, and reports it if it is slow or keeps failing. `cause` is the likely cause of silence;
    /// a bootstrap server has none.
    pub(super) async fn connecting<T>(
        &self,
        endpoint: &Endpoint,
        cause: Option<&str>,
        attempt: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let (subject, start) = (endpoint.to_string(), SystemClock.monotonic());
        let explanation = Box::pin(async move {
            let accepted = "It has accepted the connection, so it may be starting or waiting for its quorum: see its log";
            Some(
                match (silence_of(endpoint, self.is_plaintext).await, cause) {
                    (Silence::Waiting(reason), _) => {
                        format!("{endpoint} is still starting: {reason}")
                    }
                    (Silence::Unreached, _) => format!(
                        "no answer from {endpoint} yet. {}",
                        cause.unwrap_or(SILENT_BOOTSTRAP)
                    ),
                    (Silence::Unexplained, None) => {
                        format!("no answer from {endpoint} yet. {accepted}")
                    }
                    (Silence::Unexplained, Some(cause)) => {
                        format!("no answer from {endpoint} yet. {accepted}. {cause}")
                    }
                },
            )
        });
        let outcome = self.explained(&subject, explanation, attempt).await;
        self.note(&subject, start, FAILING, outcome.as_ref().err());
        outcome
    }

    /// Runs `attempt`. If that is slow, `explanation` is reported, and is added to the error of a timeout.
    pub(super) async fn explained<T>(
        &self,
        subject: &str,
        explanation: Explanation<'_>,
        attempt: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let (mut attempt, start) = (pin!(attempt), SystemClock.monotonic());
        let explained = async {
            tokio::time::sleep(SILENT).await;
            explanation.await
        };
        let text = tokio::select! {
            outcome = &mut attempt => return outcome,
            Some(text) = explained, if self.say.is_some() => text,
        };
        self.report(subject, start, Duration::ZERO, &text);
        attempt.await.map_err(|error| match error {
            ClientError::Timeout { seconds, .. } => {
                ClientError::NotAvailable(format!("gave up after {seconds} s: {text}"))
            }
            error => error,
        })
    }

    /// Notes how an attempt has ended that began at `start`. An `error` that will be retried is reported once `subject`
    /// has been failing for the time `quiet`.
    fn note(&self, subject: &str, start: Duration, quiet: Duration, error: Option<&ClientError>) {
        match error.filter(|error| error.is_retriable()) {
            Some(error) => self.report(subject, start, quiet, &error.to_string()),
            None => drop(lock(&self.waits).remove(subject)),
        }
    }

    fn report(&self, subject: &str, start: Duration, quiet: Duration, text: &str) {
        if let Some(say) = self.say
            && self.is_due(subject, start, quiet, SystemClock.monotonic())
        {
            still_trying::note_said(text);
            say(&still_trying::line(text));
        }
    }

    /// Whether the wait for `subject` is to be reported `now`. That is so only once.
    fn is_due(&self, subject: &str, start: Duration, quiet: Duration, now: Duration) -> bool {
        let mut waits = lock(&self.waits);
        let wait = waits.entry(subject.to_owned()).or_insert(Wait {
            since: start,
            is_reported: false,
        });
        now >= wait.since + quiet && !std::mem::replace(&mut wait.is_reported, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_reported_once_when_it_has_become_long() {
        let notices = Notices::default();
        let is_due = |subject, ms| {
            let now = Duration::from_millis(ms);
            notices.is_due(subject, now, FAILING, now)
        };
        assert_eq!(
            [0, 999, 1000, 5000].map(|ms| is_due("a", ms)),
            [false, false, true, false]
        );
        assert!(!is_due("b", 5000));
        notices.note("a", Duration::ZERO, FAILING, None);
        assert_eq!([6000, 7000].map(|ms| is_due("a", ms)), [false, true]);
    }
}
