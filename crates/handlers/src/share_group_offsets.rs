//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets: how far share groups have come (KIP-932).
//!
//! *Behaviour*: offsets can only be altered and deleted while the group has no members. All three return
//! UNSUPPORTED_VERSION if the cluster's `share.version` is 0.
//!
//! *Versions*: DescribeShareGroupOffsets v1 has the lag (KIP-1226), for which the leaders of the partitions are asked.
//! With tagged fields of its own, Ottla tells the exact position of a group, and keeps finished records in a reset.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures_util::future::join_all;
use ottla_client::offset_change::MovedOffset;
use ottla_coordinator::group::lag::Position;
use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_coordinator::group::share::DeletedOffsets;
use ottla_coordinator::share::message::{SharePartitionKey, StateSummary};
use ottla_coordinator::share_progress;
use ottla_metadata::api_error::error_text;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::group_position::GroupPosition;
use ottla_protocol::declared::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete,
    describe_share_group_offsets as describe,
};
use ottla_protocol::ids::{Offset, PartitionIndex, TopicId};
use ottla_runtime::computation::in_order::InOrder;
use ottla_security::{Operation, Resource};

use super::group_events::OffsetChange;
use super::group_request::{ask, serves_share_groups};
use super::outcomes::{About, by_name};
use super::{Errors, Handler, ThrottleTime};

/// Partitions whose state is read at the same time.
const CONCURRENT: usize = 64;

/// The DescribeShareGroupOffsets API.
#[derive(Debug)]
pub(super) struct DescribeShareGroupOffsets;

impl Handler for DescribeShareGroupOffsets {
    type Request = describe::DescribeShareGroupOffsetsRequest;
    const NAME: &'static str = "DescribeShareGroupOffsets";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> = |response, errors| {
        for group in &response.groups {
            errors.group(&group.group_id, group.error_code, &group.error_message);
            for topic in &group.topics {
                for it in &topic.partitions {
                    errors.partition(
                        by_name(&topic.topic_name),
                        it.partition_index,
                        it.error_code,
                        &it.error_message,
                    );
                }
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: describe::DescribeShareGroupOffsetsRequest,
    ) -> describe::DescribeShareGroupOffsetsResponse {
        let mut groups = Vec::new();
        let with_positions = request.with_positions;
        for group in request.groups {
            let id = group.group_id.clone();
            let described = match serves_share_groups(broker) {
                false => Err(ResponseError::UnsupportedVersion),
                true if !broker.authorize(context, Operation::Describe, Resource::Group(&id)) => {
                    Err(ResponseError::GroupAuthorizationFailed)
                }
                true => describe_group(broker, context, group).await,
            };
            let (mut topics, error) = match described {
                Ok(topics) => (topics, None),
                Err(error) => (Vec::new(), Some(error)),
            };
            if with_positions {
                add_positions(broker, &id, &mut topics).await;
            }
            groups.push(describe::DescribeShareGroupOffsetsResponseGroup {
                group_id: id,
                topics,
                error_code: error.map_or(0, |error| error.code()),
                error_message: error.map(error_text),
            });
        }
        describe::DescribeShareGroupOffsetsResponse {
            groups,
            ..Default::default()
        }
    }
}

type DescribedTopics = Vec<describe::DescribeShareGroupOffsetsResponseTopic>;

/// The offsets of a group: of the requested partitions, or of all that have any.
async fn describe_group(
    broker: &Broker,
    context: &RequestContext<'_>,
    group: describe::DescribeShareGroupOffsetsRequestGroup,
) -> Result<DescribedTopics, ResponseError> {
    let may_describe =
        |topic: &str| broker.authorize(context, Operation::Describe, Resource::Topic(topic));
    let image = broker.metadata().image().clone();
    // Topics with the partitions to read, and those that do not exist or may not be described.
    let (mut wanted, mut others) = (Vec::new(), Vec::new());
    match group.topics {
        None => {
            let request = GroupRequest::SharePartitions(group.group_id.as_str().into());
            let partitions = ask(
                broker,
                &group.group_id,
                request,
                |response| match response {
                    GroupResponse::SharePartitions(partitions) => Some(partitions),
                    _ => None,
                },
            );
            let by_topic: Vec<(TopicId, Vec<i32>)> = partitions.await?.into_iter().grouped();
            let topics = by_topic.into_iter().filter_map(|(id, partitions)| {
                let topic = image.topics.get(id)?;
                let resource = Resource::Topic(topic.name());
                broker
                    .authorize_quietly(context, Operation::Describe, resource)
                    .then(|| (id, topic.name().to_string(), partitions))
            });
            wanted.extend(topics);
        }
        Some(topics) => {
            for topic in topics {
                match image.topics.by_name(&topic.topic_name) {
                    _ if !may_describe(&topic.topic_name) => {
                        let error = ResponseError::TopicAuthorizationFailed;
                        others.push(without_offsets(topic, Some(error)));
                    }
                    Some(found) => {
                        let partitions: BTreeSet<i32> = topic.partitions.into_iter().collect();
                        let partitions = partitions.into_iter().collect();
                        wanted.push((found.id(), topic.topic_name, partitions));
                    }
                    None => others.push(without_offsets(topic, None)),
                }
            }
        }
    }
    let mut described = Vec::new();
    // Where the group stands in the partitions that have a lag, and their places in `described`.
    let (mut positions, mut places) = (Vec::new(), Vec::new());
    for (topic_id, topic_name, partitions) in wanted {
        let mut results = Vec::new();
        for partitions in partitions.chunks(CONCURRENT) {
            let summaries = partitions.iter().map(|partition| {
                broker.shares().summarize(SharePartitionKey {
                    group: group.group_id.as_str().into(),
                    topic_id,
                    partition: *partition,
                })
            });
            for (index, summary) in partitions.iter().zip(join_all(summaries).await) {
                // A partition whose state cannot be read is described like one without state, as in Kafka.
                let summary = summary.unwrap_or(StateSummary::NONE);
                let complete = summary.delivery_complete_count;
                if summary.start_offset != -1 && complete != -1 {
                    places.push((described.len(), results.len(), complete));
                    positions.push(Position {
                        topic: topic_id,
                        partition: PartitionIndex(*index),
                        offset: Offset(summary.start_offset),
                    });
                }
                results.push(describe::DescribeShareGroupOffsetsResponsePartition {
                    partition_index: *index,
                    start_offset: summary.start_offset,
                    leader_epoch: summary.leader_epoch,
                    ..Default::default()
                });
            }
        }
        described.push(describe::DescribeShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id,
            partitions: results,
        });
    }
    let answers = broker.leaders().ask_all(&positions).await;
    for ((topic, partition, complete), answer) in places.into_iter().zip(answers) {
        let partition = &mut described[topic].partitions[partition];
        match answer {
            Ok(found) => {
                let offsets = found.end.0.saturating_sub(partition.start_offset);
                partition.lag = lag(offsets, found.lag.records, complete.into());
            }
            Err(error) => {
                partition.start_offset = 0;
                partition.leader_epoch = 0;
                partition.error_code = error.code();
                partition.error_message = Some(error_text(error));
            }
        }
    }
    described.extend(others);
    Ok(described)
}

async fn add_positions(broker: &Broker, group: &str, topics: &mut DescribedTopics) {
    let group: Arc<str> = group.into();
    for topic in topics {
        let started = topic.partitions.iter_mut();
        let started =
            Vec::from_iter(started.filter(|it| it.error_code == 0 && it.start_offset >= 0));
        let keys = Vec::from_iter(started.iter().map(|it| SharePartitionKey {
            group: Arc::clone(&group),
            topic_id: topic.topic_id,
            partition: it.partition_index,
        }));
        for (partition, position) in started.into_iter().zip(positions(broker, &keys).await) {
            partition.position = position;
        }
    }
}

/// The position in each partition; `None` where it cannot be read.
async fn positions(broker: &Broker, keys: &[SharePartitionKey]) -> Vec<Option<GroupPosition>> {
    let mut found = Vec::new();
    for keys in keys.chunks(CONCURRENT) {
        let asked = keys.iter().map(|key| broker.shares().position(key.clone()));
        found.extend(join_all(asked).await.into_iter().map(Result::ok));
    }
    found
}

/// The lag of a share group that has this many offsets and records from its start offset on, and is done with `complete` of
/// the offsets. Its state does not tell how many of those are transaction markers, so this is the most that can be left.
fn lag(offsets: i64, records: i64, complete: i64) -> i64 {
    offsets.saturating_sub(complete).min(records)
}

fn without_offsets(
    topic: describe::DescribeShareGroupOffsetsRequestTopic,
    error: Option<ResponseError>,
) -> describe::DescribeShareGroupOffsetsResponseTopic {
    let partitions = topic.partitions.into_iter();
    let partitions =
        partitions.map(
            |partition_index| describe::DescribeShareGroupOffsetsResponsePartition {
                partition_index,
                start_offset: -1,
                error_code: error.map_or(0, |error| error.code()),
                error_message: error.map(error_text),
                ..Default::default()
            },
        );
    describe::DescribeShareGroupOffsetsResponseTopic {
        topic_name: topic.topic_name,
        partitions: partitions.collect(),
        ..Default::default()
    }
}

/// The AlterShareGroupOffsets API.
#[derive(Debug)]
pub(super) struct AlterShareGroupOffsets;

impl Handler for AlterShareGroupOffsets {
    type Request = alter::AlterShareGroupOffsetsRequest;
    const NAME: &'static str = "AlterShareGroupOffsets";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add_with(response.error_code, &response.error_message);
        for topic in &response.responses {
            for it in &topic.partitions {
                errors.partition(
                    by_name(&topic.topic_name),
                    it.partition_index,
                    it.error_code,
                    &it.error_message,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::group(&request.group_id)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        mut request: alter::AlterShareGroupOffsetsRequest,
    ) -> alter::AlterShareGroupOffsetsResponse {
        let refused = |error: ResponseError| alter::AlterShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: Some(error_text(error)),
            ..Default::default()
        };
        let group = request.group_id.clone();
        if let Some(error) = refusal(broker, context, &group, Operation::Read) {
            return refused(error);
        }
        let (allowed, denied): (Vec<_>, Vec<_>) = request.topics.into_iter().partition(|topic| {
            broker.authorize(context, Operation::Read, Resource::Topic(&topic.topic_name))
        });
        let image = broker.metadata().image().clone();
        let mut finished = HashMap::new();
        for topic in &allowed {
            let Some(known) = image.topics.by_name(&topic.topic_name) else {
                continue;
            };
            for it in topic.partitions.iter().filter(|it| !it.finished.is_empty()) {
                finished.insert((known.id(), it.partition_index), it.finished.clone());
            }
        }
        request.topics = allowed;
        let request = GroupRequest::AlterShareGroupOffsets(request);
        let altered = ask(broker, &group, request, |response| match response {
            GroupResponse::AlterShareGroupOffsets(altered) => Some(altered),
            _ => None,
        });
        let altered = match altered.await.and_then(|altered| altered) {
            Ok(altered) => altered,
            Err(error) => return refused(error),
        };
        let mut response = altered.response;
        let (keys, starts): (Vec<_>, Vec<_>) = altered.initialize.keys().unzip();
        let before = positions(broker, &keys).await;
        let mut errors =
            share_progress::initialize(broker.groups(), broker.shares(), &altered.initialize).await;
        let mut change = OffsetChange::default();
        for ((key, after), before) in keys.iter().zip(starts).zip(before) {
            let partition = key.partition;
            if let Some(topic) = image.topics.get(key.topic_id)
                && !errors.contains_key(&(key.topic_id, partition))
            {
                let moved = MovedOffset {
                    partition,
                    before,
                    after,
                };
                change.offsets.push((topic.name().to_string(), moved));
            }
        }
        change.record_set(broker, context, &group).await;
        let epoch = altered.initialize.state_epoch;
        for keys in keys.chunks(CONCURRENT) {
            let marked = keys.iter().filter_map(|key| {
                let partition = (key.topic_id, key.partition);
                let ranges = finished.get(&partition);
                let ranges = ranges.filter(|_| !errors.contains_key(&partition))?;
                let marked = broker.shares().mark_finished(key.clone(), epoch, ranges);
                Some(async move { Some((partition, marked.await.err()?)) })
            });
            let failed = join_all(Vec::from_iter(marked)).await;
            errors.extend(failed.into_iter().flatten());
        }
        // A member that has not closed its session may still hold the old state.
        for key in &keys {
            broker.share_partitions().deleted(key);
        }
        for topic in &mut response.responses {
            for partition in &mut topic.partitions {
                if let Some(error) = errors.get(&(topic.topic_id, partition.partition_index)) {
                    partition.error_code = error.code().code();
                    partition.error_message = Some(error.to_string());
                }
            }
        }
        let error = ResponseError::TopicAuthorizationFailed;
        response.responses.extend(denied.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter();
            let partitions =
                partitions.map(|partition| alter::AlterShareGroupOffsetsResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                    error_message: Some(error_text(error)),
                });
            alter::AlterShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name,
                partitions: partitions.collect(),
                ..Default::default()
            }
        }));
        response
    }
}

/// Forget the state that members still hold of partitions whose progress was deleted.
pub(super) fn forget(broker: &Broker, deleted: &DeletedOffsets) {
    let keys = deleted.topics.values().flat_map(|(_, keys)| keys);
    keys.for_each(|key| broker.share_partitions().deleted(key));
}

/// The DeleteShareGroupOffsets API.
#[derive(Debug)]
pub(super) struct DeleteShareGroupOffsets;

impl Handler for DeleteShareGroupOffsets {
    type Request = delete::DeleteShareGroupOffsetsRequest;
    const NAME: &'static str = "DeleteShareGroupOffsets";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add_with(response.error_code, &response.error_message);
        for it in &response.responses {
            errors.topic(by_name(&it.topic_name), it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::group(&request.group_id)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: delete::DeleteShareGroupOffsetsRequest,
    ) -> delete::DeleteShareGroupOffsetsResponse {
        let group: Arc<str> = request.group_id.as_str().into();
        let refused = |error: ResponseError| delete::DeleteShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: Some(match error {
                ResponseError::GroupIdNotFound => format!("Group {group} not found."),
                other => error_text(other),
            }),
            ..Default::default()
        };
        if let Some(error) = refusal(broker, context, &group, Operation::Delete) {
            return refused(error);
        }
        let names = request.topics.into_iter().map(|topic| topic.topic_name);
        let (names, denied): (Vec<_>, Vec<_>) = names
            .partition(|name| broker.authorize(context, Operation::Read, Resource::Topic(name)));
        let request = GroupRequest::DeleteShareGroupOffsets(Arc::clone(&group), Some(names));
        let deleted = ask(broker, &group, request, |response| match response {
            GroupResponse::DeleteShareGroupOffsets(deleted) => Some(deleted),
            _ => None,
        });
        let deleted = match deleted.await.and_then(|deleted| deleted) {
            Ok(deleted) => deleted,
            Err(error) => return refused(error),
        };
        let mut before = HashMap::new();
        for (topic, (_, keys)) in &deleted.topics {
            before.insert(*topic, positions(broker, keys).await);
        }
        let errors =
            share_progress::delete(broker.groups(), broker.shares(), &group, &deleted).await;
        forget(broker, &deleted);
        let mut change = OffsetChange::default();
        for (topic, (name, keys)) in &deleted.topics {
            let before = before.remove(topic).filter(|_| !errors.contains_key(topic));
            for (key, before) in keys.iter().zip(before.unwrap_or_default()) {
                let moved = MovedOffset {
                    partition: key.partition,
                    before,
                    after: -1,
                };
                change.offsets.push((name.to_string(), moved));
            }
        }
        change.record_deleted(broker, context, &group).await;
        let result = |name: &str, topic_id, error: Option<ResponseError>| {
            delete::DeleteShareGroupOffsetsResponseTopic {
                topic_name: name.to_owned(),
                topic_id,
                error_code: error.map_or(0, |error| error.code()),
                error_message: error.map(error_text),
            }
        };
        let done = deleted.topics.iter().map(|(topic, (name, _))| {
            result(name, *topic, errors.get(topic).map(|error| error.code()))
        });
        let mut responses: Vec<_> = done.collect();
        responses.extend(deleted.refused);
        let error = Some(ResponseError::TopicAuthorizationFailed);
        responses.extend(denied.iter().map(|name| result(name, TopicId::ZERO, error)));
        delete::DeleteShareGroupOffsetsResponse {
            responses,
            ..Default::default()
        }
    }
}

/// Why the client may not change the offsets of the group.
fn refusal(
    broker: &Broker,
    context: &RequestContext<'_>,
    group: &str,
    operation: Operation,
) -> Option<ResponseError> {
    match group {
        _ if !serves_share_groups(broker) => Some(ResponseError::UnsupportedVersion),
        group if !broker.authorize(context, operation, Resource::Group(group)) => {
            Some(ResponseError::GroupAuthorizationFailed)
        }
        "" => Some(ResponseError::InvalidGroupId),
        _ => None,
    }
}
