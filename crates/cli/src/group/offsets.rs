//! `ottla group reset-offsets` and `delete-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use ottla_client::{Client, GroupMember, Selection, check, group_id, topic_name, topic_partition};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, TopicPartition};
use ottla_protocol::messages::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use serde_json::{Value, json};

use super::share;
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::place::{Place, Readers};
use crate::surroundings::hint;
use crate::table::Table;
use crate::{place, visibility};

/// Where a group is to continue.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct Target {
    /// Reset target: `beginning` or `earliest`, `end` or `latest`, an offset, -N for the last N records per partition,
    /// or a time: 2026-01-31T12:30:00Z (UTC), @MILLISECONDS since the epoch, or relative, such as -2h
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = place::parse)]
    to: Option<Place>,
    /// Shift the committed offsets forward by N or back by -N, clamped to the log's range. To skip one record, use
    /// --shift-by 1 with --topic TOPIC:PARTITION
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Comma-separated offsets per partition, such as orders:0=17,orders:1=20
    #[arg(long, value_name = "TOPIC:PARTITION=OFFSET", value_delimiter = ',', value_parser = exact_offset, conflicts_with = "topics")]
    offsets: Vec<(TopicPartition, Offset)>,
}

fn exact_offset(text: &str) -> Result<(TopicPartition, Offset), &'static str> {
    let parse = || {
        let (partition, offset) = text.trim().split_once('=')?;
        let (topic, index) = partition.split_once(':')?;
        let offset = offset.parse().ok().filter(|it| *it >= 0)?;
        Some((topic_partition(topic, index.parse().ok()?), Offset(offset)))
    };
    parse().ok_or("it must be TOPIC:PARTITION=OFFSET")
}

/// The partitions of `--topic`, by topic. `None` stands for all of a topic.
struct Selected(BTreeMap<String, Option<Vec<i32>>>);

impl Selected {
    /// Each of `topics` is `TOPIC` or `TOPIC:PARTITION`. Names of topics have no colon.
    fn parse(topics: &[String]) -> Result<Self, CommandError> {
        let mut selected = BTreeMap::new();
        for text in topics {
            let Some((topic, partition)) = text.split_once(':') else {
                selected.insert(text.clone(), None);
                continue;
            };
            let invalid = || {
                CommandError::Config(format!(
                    "--topic {text}: it must be TOPIC or TOPIC:PARTITION"
                ))
            };
            let partition = partition.parse().map_err(|_| invalid())?;
            if let Some(partitions) = selected.entry(topic.to_owned()).or_insert(Some(Vec::new())) {
                partitions.push(partition);
            }
        }
        Ok(Self(selected))
    }

    fn selection(&self) -> Selection {
        let mut whole = Vec::new();
        let mut partitions = BTreeSet::new();
        for (topic, only) in &self.0 {
            match only {
                None => whole.push(topic.clone()),
                Some(only) => partitions.extend(only.iter().map(|it| topic_partition(topic, *it))),
            }
        }
        Selection::new(&whole, partitions)
    }

    fn has(&self, partition: &TopicPartition) -> bool {
        let selected = self.0.get(&partition.topic);
        selected.is_some_and(|only| {
            only.as_ref()
                .is_none_or(|it| it.contains(&partition.partition.0))
        })
    }

    /// The first `--topic` that names none of the partitions of `offsets`.
    fn unmatched(&self, offsets: &BTreeMap<TopicPartition, Offset>) -> Option<String> {
        self.0.iter().find_map(|(topic, only)| {
            let of_topic = offsets.keys().filter(|it| it.topic == *topic);
            let found: Vec<_> = of_topic.map(|it| it.partition.0).collect();
            match only {
                None => found.is_empty().then(|| topic.clone()),
                Some(only) => {
                    let missing = only.iter().find(|it| !found.contains(it))?;
                    Some(format!("{topic}:{missing}"))
                }
            }
        })
    }
}

/// Whether it is a share group, and its offsets.
async fn committed(
    client: &Client,
    group: &str,
) -> Result<(bool, BTreeMap<TopicPartition, Offset>), CommandError> {
    Ok(match share::describe(client, group).await? {
        Some(share) => (true, share.offsets),
        None => (false, client.committed_offsets(group).await?),
    })
}

fn none_committed(group: &str, place: &str) -> CommandError {
    CommandError::Failed(format!(
        "group {group} has committed no offsets in {place}; `ottla group describe` shows where it has"
    ))
}

pub(super) async fn reset(
    client: &Client,
    group: &str,
    target: Target,
    topics: &[String],
    execute: bool,
    json: bool,
) -> Result<Exit, CommandError> {
    let (is_share, committed) = committed(client, group).await?;
    let exact = BTreeMap::from_iter(target.offsets);
    let named = exact
        .keys()
        .map(|it| format!("{}:{}", it.topic, it.partition));
    let topics: Vec<_> = topics.iter().cloned().chain(named).collect();
    let mut wanted = Selected::parse(&topics)?;
    if topics.is_empty() {
        // The group's offsets in a hidden topic would stay as they are. A preview only lists what it would change.
        if execute {
            visibility::require_all_topics_or_names(client).await?;
        }
        wanted
            .0
            .extend(committed.keys().map(|it| (it.topic.clone(), None)));
    }
    if wanted.0.is_empty() {
        return Err(match target.to {
            Some(_) => CommandError::Failed(format!(
                "group {group} has committed no offsets: name the topics with --topic"
            )),
            None => none_committed(group, "any topic"),
        });
    }
    let to = target.to.unwrap_or(Place::End);
    let selection = wanted.selection();
    let located = place::locate_for(to, client, &selection, Readers::Unknown, &|_| true).await?;
    let mut table = Table::new(
        json,
        &[
            "group",
            "topic",
            "partition",
            "committedOffset",
            "newOffset",
        ],
    );
    let mut offsets = BTreeMap::new();
    for (partition, located) in located {
        let old = committed.get(&partition).map(|offset| offset.0);
        let new = match (target.shift_by, old) {
            (None, _) => exact
                .get(&partition)
                .map_or(located.offset, |it| located.end.min(*it).max(located.start)),
            (Some(shift), Some(old)) => Offset(old.saturating_add(shift))
                .min(located.end)
                .max(located.start),
            (Some(_), None) => continue,
        };
        table.row([
            group.into(),
            partition.topic.clone().into(),
            partition.partition.0.into(),
            json!(old),
            Value::from(new.0),
        ]);
        offsets.insert(partition, new);
    }
    let unmatched = wanted.unmatched(&offsets);
    if let Some(name) = unmatched.filter(|_| !topics.is_empty() || offsets.is_empty()) {
        return Err(match target.shift_by {
            None => CommandError::Failed(format!("{name}: there is no such partition")),
            Some(_) => none_committed(group, &name),
        });
    }
    if execute && is_share {
        share::set_offsets(client, group, &offsets).await?;
    } else if execute {
        client
            .commit_offsets(group, &GroupMember::NONE, &offsets)
            .await?;
    }
    table.print()?;
    if !execute {
        hint("Nothing is changed yet; --execute commits these offsets.");
    }
    Ok(Exit::Success)
}

pub(super) async fn delete(
    client: &Client,
    group: &str,
    topics: &[String],
    execute: bool,
    json: bool,
) -> Result<Exit, CommandError> {
    let wanted = Selected::parse(topics)?;
    let (is_share, mut committed) = committed(client, group).await?;
    if is_share && wanted.0.values().any(Option::is_some) {
        return Err(CommandError::Config(
            "the offsets of a share group are deleted for whole topics only".to_owned(),
        ));
    }
    committed.retain(|partition, _| wanted.has(partition));
    if let Some(name) = wanted.unmatched(&committed) {
        return Err(none_committed(group, &name));
    }
    for topic in wanted.0.keys() {
        let (mut table, mut indexes) = (
            Table::new(json, &["group", "topic", "partition", "committedOffset"]),
            Vec::new(),
        );
        for (partition, offset) in committed.iter().filter(|(it, _)| it.topic == *topic) {
            table.row([
                group.into(),
                topic.as_str().into(),
                partition.partition.0.into(),
                offset.0.into(),
            ]);
            indexes.push(partition.partition.0);
        }
        if execute && is_share {
            share::delete_offsets(client, group, topic).await?;
        } else if execute {
            delete_in(client, group, topic, &indexes).await?;
        }
        table.print()?;
    }
    if !execute {
        hint("Nothing is changed yet; --execute deletes these offsets.");
    }
    Ok(Exit::Success)
}

async fn delete_in(
    client: &Client,
    group: &str,
    topic: &str,
    indexes: &[i32],
) -> Result<(), CommandError> {
    let partitions = indexes
        .iter()
        .map(|it| OffsetDeleteRequestPartition::default().with_partition_index(*it));
    let of_topic = OffsetDeleteRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(partitions.collect());
    let request = OffsetDeleteRequest::default()
        .with_group_id(group_id(group))
        .with_topics(vec![of_topic]);
    let response = client.coordinator(group).await?.call(&request, 0).await?;
    check(response.error_code, None, format!("group {group}"))?;
    for result in response.topics.iter().flat_map(|it| &it.partitions) {
        if result.error_code == ResponseError::GroupSubscribedToTopic.code() {
            return Err(CommandError::Failed(format!(
                "group {group} has members that read {topic}: stop them first"
            )));
        }
        check(result.error_code, None, format!("topic {topic}"))?;
    }
    Ok(())
}
