//! Reports a client that has deleted an internal topic. That is created again, so nothing looks wrong afterwards. No I/O.

use super::group_troubles::RECENT_MS;
use crate::metadata::topic_name::is_internal;
use crate::telemetry::events::{Action, Event};
use crate::telemetry::problem::{Kind, Problem, Subject, named};

/// Whether [`problem`] is to be called for this event.
pub(super) fn is_evidence(event: &Event, now_ms: i64) -> bool {
    now_ms.saturating_sub(event.time_ms) < RECENT_MS
        && event.action == Action::TopicDeleted.name()
        && event.topic.as_deref().is_some_and(is_internal)
}

pub(super) fn problem(event: &Event) -> Option<Problem> {
    let client = event.client.as_ref()?;
    let text = format!(
        "client {} has deleted the internal topic {}",
        named(&client.id),
        event.topic.as_ref()?
    );
    let advice =
        "Check the positions of the groups, and correct them with `ottla group reset-offsets`.";
    let problem = Problem::new(
        Kind::GroupMissedRecords,
        Subject::Client(client.id.clone()),
        text,
    );
    Some(
        problem
            .with_detail(format!("last from {}", client.address))
            .with_advice(advice),
    )
}
