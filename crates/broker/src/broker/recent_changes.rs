//! The latest admin changes. Many incidents begin with one, so the problem of a client or a group quotes the last change of
//! what it uses. No I/O.

use ottla_protocol::ids::Timestamp;

use crate::telemetry::events::words::rough_span;
use crate::telemetry::events::{Action, Event, EventLog};
use crate::telemetry::problem::{Kind, named};

/// The changes that can break a running application.
const ACTIONS: [Action; 7] = [
    Action::TopicDeleted,
    Action::RecordsDeleted,
    Action::PartitionsAdded,
    Action::ConfigChanged,
    Action::OffsetsSet,
    Action::OffsetsDeleted,
    Action::GroupDeleted,
];
/// Older changes are not quoted, ms. Clients refresh their metadata every five minutes.
const RECENT_MS: i64 = 10 * 60_000;
/// Number of changes that are compared with each problem.
const MAX_CHANGES: usize = 50;

#[derive(Debug, Default)]
pub(crate) struct RecentChanges {
    /// The newest comes first.
    events: Vec<Event>,
    /// The latest change that has taken a permission away.
    restriction: Option<Event>,
    user: Option<Event>,
    now_ms: i64,
}

impl RecentChanges {
    pub(crate) fn of(log: &EventLog, now: Timestamp) -> Self {
        let now_ms = now.0;
        let is_of_user = |it: &Event| it.action == Action::UserChanged.name();
        let is_quoted = |it: &Event| ACTIONS.iter().any(|action| action.name() == it.action);
        let recent = log.list(&|it| {
            now_ms.saturating_sub(it.time_ms) <= RECENT_MS
                && (is_quoted(it) || is_restriction(it) || is_of_user(it))
        });
        Self {
            restriction: recent.iter().find(|it| is_restriction(it)).cloned(),
            user: recent.iter().find(|it| is_of_user(it)).cloned(),
            events: recent
                .into_iter()
                .filter(is_quoted)
                .take(MAX_CHANGES)
                .collect(),
            now_ms,
        }
    }

    /// The last change that may explain a denial or a failed login. Its text names a principal, so it is not quoted.
    pub(crate) fn of_access(&self, kind: Kind) -> Option<String> {
        let (event, what) = match kind {
            Kind::AccessDenied => (&self.restriction, "removed an ACL or added a denial"),
            Kind::LoginFailing => (&self.user, "changed a SCRAM user"),
            _ => return None,
        };
        let what = format!("{what}, as the events show");
        Some(self.words(event.as_ref()?, &what))
    }

    /// The last change of `group`, or of a topic that `is_used`. A change of another group's offsets is none of the topic.
    pub(crate) fn evidence(
        &self,
        group: Option<&str>,
        is_used: impl Fn(&str) -> bool,
    ) -> Option<String> {
        let event = self.events.iter().find(|it| match &it.group {
            Some(changed) => group == Some(changed),
            None => it.topic.as_deref().is_some_and(&is_used),
        })?;
        Some(self.words(event, &event.text))
    }

    /// The last deletion of any topic, for a client that sends a topic id which is gone.
    pub(crate) fn of_deletion(&self) -> Option<String> {
        let mut events = self.events.iter();
        let event = events.find(|it| it.action == Action::TopicDeleted.name())?;
        Some(self.words(event, &event.text))
    }

    fn words(&self, event: &Event, what: &str) -> String {
        let client = event.client.as_ref().filter(|it| !it.id.is_empty());
        format!(
            "a change that may be related: {} ago, {} {what}",
            rough_span(self.now_ms.saturating_sub(event.time_ms)),
            client.map_or_else(
                || "a client".to_owned(),
                |it| format!("client {}", named(&it.id))
            )
        )
    }
}

fn is_restriction(event: &Event) -> bool {
    event.action == Action::AclChanged.name()
        && (event.before.as_deref() == Some("allow") || event.after.as_deref() == Some("deny"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_the_group_or_of_its_topics_is_quoted() {
        let change = |text: &str, topic: &str, group: Option<&str>| Event {
            text: text.to_owned(),
            topic: Some(topic.to_owned()),
            group: group.map(str::to_owned),
            ..Event::default()
        };
        let changes = RecentChanges {
            events: vec![change("reset", "t", Some("g")), change("grew", "t", None)],
            now_ms: 5_000,
            ..RecentChanges::default()
        };
        let quoted = |group, topic| {
            changes
                .evidence(group, |it| it == topic)
                .unwrap_or_default()
        };
        assert!(quoted(Some("g"), "t").ends_with("5 s ago, a client reset"));
        assert!(
            quoted(Some("other"), "t").ends_with("grew") && quoted(None, "t").ends_with("grew")
        );
        assert_eq!(quoted(Some("other"), "u"), "");
    }
}
