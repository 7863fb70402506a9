//! The events of a group's offsets. They depend on the connection, which a coordinator's shard does not know.

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequest;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_telemetry::events::words::{listed, quoted};
use ottla_telemetry::events::{Action, NewEvent};

/// The offset of a partition before and after a commit.
pub(super) struct MovedOffset {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// `None` if it is unknown, and negative if there was none.
    pub(super) from: Option<i64>,
    pub(super) to: i64,
}

/// The offsets of a commit that an administrator seems to make, in the order of the request; else none.
///
/// A consumer that assigns its own partitions sends the same request as a tool that resets offsets, but again and again.
/// So a later commit of a connection counts only if it goes back, unless the client calls itself an admin. Most
/// consumers name the leader epoch of their records, and their commits are not looked at.
pub(super) async fn reset_by(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &OffsetCommitRequest,
) -> Vec<MovedOffset> {
    if request.generation_id_or_member_epoch >= 0 || !request.member_id.is_empty() {
        return Vec::new();
    }
    let (group, now) = (&request.group_id, broker.clock().monotonic());
    let commits = &broker.parts().committed_from_outside;
    let is_repeated = commits.insert(context.connection.peer_addr, group, now);
    let is_admin = context.client().to_ascii_lowercase().contains("admin");
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    let has_epochs = partitions.any(|it| it.committed_leader_epoch >= 0);
    if is_repeated && has_epochs && !is_admin {
        return Vec::new();
    }
    let topics = request.topics.iter().map(|topic| {
        OffsetFetchRequestTopics::default()
            .with_name(topic.name.clone())
            .with_partition_indexes(
                topic
                    .partitions
                    .iter()
                    .map(|it| it.partition_index)
                    .collect(),
            )
    });
    let fetch = OffsetFetchRequestGroup::default()
        .with_group_id(group.clone())
        .with_topics(Some(topics.collect()));
    // An OffsetFetch would wait until the commits of all other clients are replicated.
    let fetched = broker.groups().latest_offsets(fetch).await;
    let fetched = fetched.map(|group| group.topics).unwrap_or_default();
    let mut before = fetched.iter().flat_map(|topic| &topic.partitions);
    let mut offsets = Vec::new();
    for topic in &request.topics {
        offsets.extend(topic.partitions.iter().map(|partition| MovedOffset {
            topic: topic.name.to_string(),
            partition: partition.partition_index,
            from: before.next().map(|it| it.committed_offset),
            to: partition.committed_offset,
        }));
    }
    let goes_back = |it: &MovedOffset| it.from.is_some_and(|from| from > it.to);
    let is_first_of_consumer = has_epochs
        && offsets
            .iter()
            .all(|it| it.from.is_some_and(|from| from < 0));
    let may_be_routine = !is_admin && (is_repeated || is_first_of_consumer);
    if may_be_routine && !offsets.iter().any(goes_back) {
        offsets.clear();
    }
    offsets
}

/// Record offsets that a client has set, with an event for each topic.
pub(super) fn offsets_set(
    broker: &Broker,
    context: &RequestContext<'_>,
    group: &str,
    mut offsets: Vec<MovedOffset>,
) {
    offsets.retain(|it| it.from != Some(it.to));
    for of_topic in offsets.chunk_by(|one, next| one.topic == next.topic) {
        let moves = of_topic.iter().map(
            |MovedOffset {
                 partition,
                 from,
                 to,
                 ..
             }| match from {
                None => format!("partition {partition} to {to}"),
                Some(..0) => format!("partition {partition} from none to {to}"),
                Some(from) => format!("partition {partition} from {from} to {to}"),
            },
        );
        let (topic, moves) = (&of_topic[0].topic, listed(&Vec::from_iter(moves)));
        let text = format!(
            "set the offsets of group {} in topic {}: {moves}",
            quoted(group),
            quoted(topic)
        );
        broker.record(
            context,
            NewEvent::new(Action::OffsetsSet, &text)
                .group(group)
                .topic(topic),
        );
    }
}

/// Record that a client has deleted the offsets of a group in a topic. Without `partitions`, in all of them.
pub(super) fn offsets_deleted(
    broker: &Broker,
    context: &RequestContext<'_>,
    group: &str,
    topic: &str,
    partitions: Option<&[i32]>,
) {
    let partitions = partitions.map_or_else(String::new, |it| {
        format!(", in the partitions {}", listed(it))
    });
    let text = format!(
        "deleted the offsets of group {} in topic {}{partitions}",
        quoted(group),
        quoted(topic)
    );
    broker.record(
        context,
        NewEvent::new(Action::OffsetsDeleted, &text)
            .group(group)
            .topic(topic),
    );
}
