//! Finds the offsets that a group had before their last reset or deletion, in the events.

use std::collections::BTreeMap;

use ottla_client::offset_change::{Author, ChangePart, MovedOffset};
use ottla_client::{Client, topic_partition};
use ottla_protocol::ids::{Timestamp, TopicId, TopicPartition};
use ottla_telemetry::events::{Action, Event};
use ottla_telemetry::log::rfc3339;

use super::positions::Positions;
use super::selected::Selected;
use crate::cluster::events;
use crate::connect::{CommandError, notice};

/// Why nothing can be undone.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Obstacle {
    #[error("the events have no reset of these offsets")]
    NoChange,
    #[error("the group was deleted after its last reset")]
    GroupDeleted,
    #[error("the event of its last reset lacks the previous offsets")]
    NoData,
    #[error(
        "some events of its last reset are missing, or are about topics that this user may not see; --topic undoes the rest"
    )]
    Incomplete,
}

/// The selected partitions of one change.
#[derive(Debug, Default)]
struct Change {
    time_ms: i64,
    topic_ids: BTreeMap<String, String>,
    offsets: BTreeMap<TopicPartition, MovedOffset>,
    author: Author,
    /// The events have an earlier change in a selected partition.
    has_earlier: bool,
}

impl Change {
    /// The number of partitions whose offset is no longer the one that this change has set.
    fn moved_on(&self, current: &Positions) -> usize {
        let offsets = self.offsets.iter();
        let offset = |partition| current.get(partition).map_or(-1, |it| it.offset);
        (offsets.filter(|(partition, moved)| offset(*partition) != moved.after)).count()
    }

    /// Whether another reset may be the last one. A step forward by an unknown client may be a consumer's commit, and
    /// only its first steps forward have events.
    fn is_doubtful(&self, current: &Positions) -> bool {
        let goes_back =
            |it: &MovedOffset| it.before.as_ref().is_some_and(|at| at.offset > it.after);
        let may_hide_earlier = self.has_earlier && !self.offsets.values().any(goes_back);
        self.author == Author::Unknown && (may_hide_earlier || self.moved_on(current) > 0)
    }
}

/// The last change in a `selected` partition up to `until_ms`. The newest of the `events` comes first.
fn last_change(events: &[Event], selected: &Selected, until_ms: i64) -> Result<Change, Obstacle> {
    let parts = Vec::from_iter(events.iter().map(|event| {
        let part = event.data.as_ref().and_then(|it| ChangePart::parse(&it.0));
        (event, event.topic.as_deref().unwrap_or_default(), part)
    }));
    let is_candidate = |topic: &str, part: &ChangePart| {
        let is_selected = |it: &MovedOffset| selected.has(&topic_partition(topic, it.partition));
        part.author != Author::Consumer && part.offsets.iter().any(is_selected)
    };
    let mut last = None;
    for (event, topic, part) in &parts {
        if event.action == Action::GroupDeleted.name() {
            return Err(Obstacle::GroupDeleted);
        }
        if event.time_ms > until_ms {
            continue;
        }
        let part = part.as_ref().ok_or(Obstacle::NoData)?;
        if is_candidate(topic, part) {
            last = Some((event.time_ms, part));
            break;
        }
    }
    let (time_ms, last) = last.ok_or(Obstacle::NoChange)?;
    let mut change = Change {
        time_ms,
        author: last.author,
        ..Change::default()
    };
    let mut missing = BTreeMap::new();
    for (_, topic, part) in &parts {
        let Some(part) = part else { continue };
        if part.change != last.change {
            change.has_earlier |= is_candidate(topic, part);
            continue;
        }
        let left = missing.entry(*topic).or_insert(part.partitions);
        *left = left.saturating_sub(part.offsets.len());
        for moved in &part.offsets {
            let partition = topic_partition(topic, moved.partition);
            if selected.has(&partition) {
                let ids = &mut change.topic_ids;
                ids.insert(partition.topic.clone(), part.topic_id.clone());
                change.offsets.insert(partition, moved.clone());
            }
        }
    }
    let lacks_partitions = change.topic_ids.keys().any(|it| missing[it.as_str()] > 0);
    if lacks_partitions || (selected.is_empty() && missing.len() < last.topics) {
        return Err(Obstacle::Incomplete);
    }
    Ok(change)
}

/// The positions before the last change, or the last one up to `until`. A partition that had none gets a negative offset.
pub(super) async fn previous(
    client: &Client,
    group: &str,
    selected: &Selected,
    until: Option<Timestamp>,
    current: &Positions,
) -> Result<Positions, CommandError> {
    let failed = |reason: &dyn std::fmt::Display| {
        CommandError::Failed(format!("nothing to undo in group {group}: {reason}"))
    };
    let events = events::offset_changes(client, group).await?;
    let until_ms = until.map_or(i64::MAX, |it| it.0);
    let change = last_change(&events, selected, until_ms).map_err(|it| failed(&it))?;
    let time = rfc3339(Timestamp(change.time_ms));
    if until.is_none() && change.is_doubtful(current) {
        return Err(CommandError::Failed(format!(
            "it is unclear which reset of group {group} was the last: the client that set its offsets at {time} may be a \
             tool or a consumer. Undo that change with --undo={time}, or take the time of another one from \
             `ottla cluster events --group {group}`"
        )));
    }
    let names = Vec::from_iter(change.topic_ids.keys().cloned());
    for topic in client.metadata(Some(&names), false).await?.topics {
        let name = topic.name.unwrap_or_default().0.to_string();
        if change.topic_ids.get(&name) != Some(&TopicId(topic.topic_id).to_string()) {
            return Err(failed(&format_args!(
                "topic {name} was deleted after the last reset; --topic undoes it in other topics"
            )));
        }
    }
    notice(&format!(
        "the new offsets of group {group} are those from before its reset at {time}"
    ));
    if let count @ 1.. = change.moved_on(current) {
        notice(&format!(
            "the group has moved on since then in {count} of the partitions, and that is undone too"
        ));
    }
    let before = change.offsets.into_iter();
    let before = before.map(|(partition, moved)| Some((partition, moved.before?)));
    (before.collect::<Option<_>>()).ok_or_else(|| failed(&Obstacle::NoData))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::declared::group_position::GroupPosition;
    use ottla_protocol::schema::Blob;

    use super::*;

    /// An event of a change of two topics with two partitions each.
    fn event(change: i64, topic: &str, partitions: &[i32]) -> Event {
        let moved = |partition: &i32| MovedOffset {
            partition: *partition,
            before: Some(GroupPosition::at(change)),
            after: 100,
        };
        let part = ChangePart {
            change: change.to_string(),
            topics: 2,
            partitions: 2,
            author: if change < 0 {
                Author::Consumer
            } else {
                Author::Tool
            },
            offsets: partitions.iter().map(moved).collect(),
            ..ChangePart::default()
        };
        Event {
            time_ms: change,
            topic: Some(topic.to_owned()),
            data: Some(Blob(part.to_json().to_string().into_bytes().into())),
            ..Event::default()
        }
    }

    #[test]
    fn only_a_whole_change_is_undone() {
        let found = |events: &[Event], topics: &[&str]| {
            let topics = Vec::from_iter(topics.iter().map(|it| it.to_string()));
            let change = last_change(events, &Selected::parse(&topics).unwrap(), i64::MAX)?;
            Ok((change.time_ms, change.offsets.len()))
        };
        let events = [
            event(-1, "a", &[0, 1]),
            event(2, "a", &[0, 1]),
            event(2, "b", &[0]),
            event(2, "b", &[1]),
            event(1, "c", &[0, 1]),
        ];
        assert_eq!(found(&events, &[]), Ok((2, 4)));
        assert_eq!(found(&events, &["b:1"]), Ok((2, 1)));
        assert_eq!(found(&events, &["c"]), Ok((1, 2)));
        assert_eq!(found(&events, &["d"]), Err(Obstacle::NoChange));
        assert_eq!(found(&events[..3], &[]), Err(Obstacle::Incomplete));
        assert_eq!(found(&events[..2], &[]), Err(Obstacle::Incomplete));
        assert_eq!(found(&events[..3], &["a"]), Ok((2, 2)));
        let mut newest = Event::default();
        let after = |newest: &Event| found(&[newest.clone(), events[1].clone()], &["a"]);
        assert_eq!(after(&newest), Err(Obstacle::NoData));
        newest.action = Action::GroupDeleted.name().to_owned();
        assert_eq!(after(&newest), Err(Obstacle::GroupDeleted));
    }
}
