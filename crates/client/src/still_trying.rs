//! Tells the user of a command why it takes long. Retries and unanswered requests report here by themselves.
//!
//! Only the thread that runs a command has a user. In a broker, nothing is reported.

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use ottla_config::Endpoint;
use ottla_protocol::messages::ApiKey;
use ottla_runtime::clock::{Clock, SystemClock};

/// A shorter wait is normal, and is not reported.
pub const QUIET: Duration = Duration::from_secs(2);
/// The same for a response. It is longer, so that a caller that can find the cause comes first.
pub(super) const UNANSWERED: Duration = Duration::from_millis(2500);
/// The same for a rebalance. By default, the first one of a group takes 3 s.
const REBALANCING: Duration = Duration::from_secs(4);
/// For this long, a line is not repeated, and explains all waits that had begun before it.
const VALID: Duration = Duration::from_secs(30);

thread_local! {
    static USER: RefCell<Option<User>> = const { RefCell::new(None) };
}

struct User {
    say: fn(&str),
    /// The lines that are still valid, with their times.
    recent: Vec<(Duration, String)>,
}

impl User {
    /// Whether `reason` is to be said `now` about a wait that began at `since`. If so, it counts as said.
    fn is_due(&mut self, reason: &str, since: Duration, now: Duration) -> bool {
        self.recent.retain(|(at, _)| now < *at + VALID);
        let mut recent = self.recent.iter();
        let is_due = recent.all(|(at, said)| *at < since && said != reason);
        if is_due {
            self.recent.push((now, reason.to_owned()));
        }
        is_due
    }
}

/// Runs `command`, and passes the reasons for the long waits of this thread to `say`.
pub fn telling<T>(say: fn(&str), command: impl FnOnce() -> T) -> T {
    let recent = Vec::new();
    let outer = USER.replace(Some(User { say, recent }));
    let outcome = command();
    USER.set(outer);
    outcome
}

pub(super) fn has_user() -> bool {
    USER.with_borrow(Option::is_some)
}

/// Gives the reason for a wait that began at the monotonic time `since`, unless the user already has one.
pub fn report(since: Duration, reason: &str) {
    let now = SystemClock.monotonic();
    let say = USER.with_borrow_mut(|user| {
        let user = user.as_mut()?;
        user.is_due(reason, since, now).then_some(user.say)
    });
    if let Some(say) = say {
        say(&line(reason));
    }
}

/// Whether a long wait has been reported recently.
pub fn has_reported() -> bool {
    let now = SystemClock.monotonic();
    USER.with_borrow(|user| {
        let mut recent = user.iter().flat_map(|it| &it.recent);
        recent.any(|(at, _)| now < *at + VALID)
    })
}

/// Notes that the user has been given this reason in another way.
pub(crate) fn note_said(reason: &str) {
    USER.with_borrow_mut(|user| {
        if let Some(user) = user {
            (user.recent).push((SystemClock.monotonic(), reason.to_owned()));
        }
    });
}

pub(super) fn line(reason: &str) -> String {
    format!("still trying: {reason}")
}

/// Waits for the `response` of a broker to a request of `api`, and reports if it is late. Ottla's own APIs are `None`.
pub(super) async fn response<T>(
    endpoint: Endpoint,
    api: Option<ApiKey>,
    response: impl Future<Output = T>,
) -> T {
    let since = SystemClock.monotonic();
    let is_rebalance = matches!(api, Some(ApiKey::JoinGroup | ApiKey::SyncGroup));
    let quiet = if is_rebalance {
        REBALANCING
    } else {
        UNANSWERED
    };
    let mut response = pin!(response);
    if let Ok(outcome) = tokio::time::timeout(quiet, &mut response).await {
        return outcome;
    }
    let reason = match api {
        Some(ApiKey::Produce) => format!(
            "{endpoint} has not confirmed the records yet. It may be waiting for a replica or its disk, or a quota holds \
             this client back"
        ),
        _ if is_rebalance => "the group is rebalancing, and waits for its other members".to_owned(),
        Some(api) => format!("{endpoint} has not answered the request {api:?} yet"),
        None => format!("{endpoint} has not answered yet"),
    };
    report(since, &reason);
    response.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_explains_all_waits_for_a_while() {
        let mut user = User {
            say: |_| {},
            recent: Vec::new(),
        };
        let mut is_due = |reason, since, now| {
            user.is_due(reason, Duration::from_secs(since), Duration::from_secs(now))
        };
        assert!(is_due("t-0", 0, 2));
        assert!(!is_due("t-0", 0, 3), "the same wait");
        assert!(!is_due("t-1", 1, 3), "a wait beside it");
        assert!(!is_due("t-0", 5, 7), "a new wait for the same reason");
        assert!(is_due("t-1", 5, 7), "a new wait for another reason");
        assert!(!is_due("t-0", 0, 36));
        assert!(is_due("t-0", 0, 37), "a reminder");
    }

    #[test]
    fn only_a_command_has_a_user() {
        assert!(telling(|_| {}, has_user));
        assert!(!has_user());
    }
}
