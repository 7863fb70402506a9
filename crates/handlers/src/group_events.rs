//! The events of a group's offsets. They depend on the connection, which a coordinator's shard does not know.
//!
//! Each has the previous offsets as data (`offset_change.rs` in `ottla-client`), so that a change can be undone.

use std::collections::{BTreeMap, HashMap};

use ottla_client::CLIENT_ID;
use ottla_client::offset_change::{Author, ChangePart, MovedOffset};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_node::trail;
use ottla_protocol::declared::group_position::GroupPosition;
use ottla_protocol::declared::ottla_restore::RESTORING_CLIENT_ID;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequest;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::{GroupId, OffsetDeleteRequest, TopicName};
use ottla_telemetry::events::outbox::ACTIVITY;
use ottla_telemetry::events::words::{listed, quoted};
use ottla_telemetry::events::{Action, NewEvent};
use uuid::Uuid;

/// What one request does to the offsets of a group.
#[derive(Default)]
pub(super) struct OffsetChange {
    /// Each with its topic.
    pub(super) offsets: Vec<(String, MovedOffset)>,
    pub(super) author: Author,
}

/// The offsets of a commit that an administrator seems to make, in the order of the request; else none.
///
/// A consumer that assigns its own partitions sends the same request as a tool that resets offsets, but again and again.
/// So unless the client is known as a tool, a later commit of a connection counts only if it goes back, or is the first
/// step forward after that. This step tells an undo that more may have followed. Most consumers name the leader epoch of
/// their records, and their commits are not looked at.
pub(super) async fn reset_by(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &OffsetCommitRequest,
) -> OffsetChange {
    if request.generation_id_or_member_epoch >= 0 || !request.member_id.is_empty() {
        return OffsetChange::default();
    }
    let (group, now) = (&request.group_id, broker.clock().monotonic());
    let commits = &broker.parts().committed_from_outside;
    let is_repeated = commits.insert(context.connection.peer_addr, group, now);
    let client = context.client().to_ascii_lowercase();
    let is_tool = client.contains("admin") || [CLIENT_ID, RESTORING_CLIENT_ID].contains(&&*client);
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    let is_by_consumer = !is_tool && partitions.any(|it| it.committed_leader_epoch >= 0);
    if is_repeated && is_by_consumer {
        return OffsetChange::default();
    }
    let wanted = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|it| (it.partition_index, it.committed_offset));
        (&topic.name, partitions.collect())
    });
    let mut offsets = moves(broker, group, wanted.collect()).await;
    let before = |(_, it): &(String, MovedOffset)| Some((it.before.as_ref()?.offset, it.after));
    let mut pairs = offsets.iter().map(before);
    let is_first_of_consumer =
        is_by_consumer && pairs.clone().all(|it| it.is_some_and(|(from, _)| from < 0));
    let going_forward = (context.connection.peer_addr, "forward");
    if pairs.any(|it| it.is_some_and(|(from, to)| from > to)) {
        commits.remove(going_forward, group, now);
    } else if is_first_of_consumer
        || !is_tool && is_repeated && commits.insert(going_forward, group, now)
    {
        offsets.clear();
    }
    let author = if is_tool {
        Author::Tool
    } else if is_by_consumer {
        Author::Consumer
    } else {
        Author::Unknown
    };
    OffsetChange { offsets, author }
}

/// The offsets that a request is going to delete.
pub(super) async fn deleted_by(broker: &Broker, request: &OffsetDeleteRequest) -> OffsetChange {
    let wanted = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| (it.partition_index, -1));
        (&topic.name, partitions.collect())
    });
    OffsetChange {
        offsets: moves(broker, &request.group_id, wanted.collect()).await,
        author: Author::Tool,
    }
}

/// Adds the present offset to each partition of `wanted` and its new offset, in their order.
async fn moves(
    broker: &Broker,
    group: &GroupId,
    wanted: Vec<(&TopicName, Vec<(i32, i64)>)>,
) -> Vec<(String, MovedOffset)> {
    let topics = wanted.iter().map(|(name, partitions)| {
        OffsetFetchRequestTopics::default()
            .with_name((*name).clone())
            .with_partition_indexes(partitions.iter().map(|(index, _)| *index).collect())
    });
    let fetch = OffsetFetchRequestGroup::default()
        .with_group_id(group.clone())
        .with_topics(Some(topics.collect()));
    // An OffsetFetch would wait until the commits of all other clients are replicated.
    let fetched = broker.groups().latest_offsets(fetch).await;
    let fetched = fetched.map(|group| group.topics).unwrap_or_default();
    let mut before = HashMap::new();
    for topic in &fetched {
        let known = topic.partitions.iter().filter(|it| it.error_code == 0);
        before.extend(known.map(|it| ((&topic.name, it.partition_index), it.committed_offset)));
    }
    let mut offsets = Vec::new();
    for (name, partitions) in wanted {
        offsets.extend(partitions.into_iter().map(|(partition, after)| {
            let before = before.get(&(name, partition)).copied();
            let moved = MovedOffset {
                partition,
                before: before.map(GroupPosition::at),
                after,
            };
            (name.to_string(), moved)
        }));
    }
    offsets
}

impl OffsetChange {
    /// Record that a client has set these offsets.
    pub(super) async fn record_set(
        self,
        broker: &Broker,
        context: &RequestContext<'_>,
        group: &str,
    ) {
        let shown = |offset: i64| match offset {
            ..0 => "none".to_owned(),
            _ => offset.to_string(),
        };
        self.record(broker, context, group, |place, offsets| {
            let moves = offsets.iter().map(|it| {
                let from = it.before.as_ref().map(|it| shown(it.offset));
                let from = from.map_or_else(String::new, |it| format!(" from {it}"));
                format!("partition {}{from} to {}", it.partition, shown(it.after))
            });
            let moves = listed(&Vec::from_iter(moves));
            NewEvent::new(Action::OffsetsSet, &format!("set {place}: {moves}"))
        })
        .await;
    }

    /// Record that a client has deleted these offsets.
    pub(super) async fn record_deleted(
        self,
        broker: &Broker,
        context: &RequestContext<'_>,
        group: &str,
    ) {
        self.record(broker, context, group, |place, offsets| {
            let partitions = listed(&Vec::from_iter(offsets.iter().map(|it| it.partition)));
            let text = format!("deleted {place}, in the partitions {partitions}");
            NewEvent::new(Action::OffsetsDeleted, &text)
        })
        .await;
    }

    /// If a crash lost these events, an undo would revert the change before this one. So the response waits for them.
    async fn record(
        self,
        broker: &Broker,
        context: &RequestContext<'_>,
        group: &str,
        describe: impl Fn(&str, &[MovedOffset]) -> NewEvent,
    ) {
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for (topic, moved) in self.offsets {
            if !moved.is_unchanged() {
                by_topic.entry(topic).or_default().push(moved);
            }
        }
        if by_topic.is_empty() {
            return;
        }
        let change = Uuid::new_v4().to_string();
        let topics = by_topic.len();
        let image = broker.metadata().image();
        for (topic, offsets) in by_topic {
            let id = image.topics.by_name(&topic).map(|it| it.id().to_string());
            let whole = ChangePart {
                change: change.clone(),
                topics,
                topic_id: id.unwrap_or_default(),
                partitions: offsets.len(),
                author: self.author,
                offsets,
            };
            let place = format!(
                "the offsets of group {} in topic {}",
                quoted(group),
                quoted(&topic)
            );
            for part in whole.split() {
                let event = describe(&place, &part.offsets).data(part.to_json());
                broker.record(context, event.group(group).topic(&topic));
            }
        }
        if self.author != Author::Consumer {
            trail::wait_until_stored(broker, ACTIVITY).await;
        }
    }
}
