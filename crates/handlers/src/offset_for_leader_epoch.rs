//! OffsetForLeaderEpoch, versions 2-4: the end offset of a leader epoch.
//!
//! When a consumer sees a new leader epoch, as after each restart of this broker, it sends this request to check that the
//! log still contains the records it has read (KIP-320). The response contains the latest epoch with records that is not
//! above the requested one, and its end offset. Both are -1, without an error, if that is unknown: when no epoch is
//! requested, or a future one. The current leader epoch ends at the log end offset, even if it has no records yet.
//!
//! *Versions*: v2 adds the client's epoch; v3 the replica id; v4 flexible.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_partition::topic::Topic;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use ottla_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use ottla_security::{Operation, Resource};

use super::outcomes::{NO_MESSAGE, by_name};
use super::{Errors, Handler, ThrottleTime};

/// The OffsetForLeaderEpoch API.
#[derive(Debug)]
pub(super) struct OffsetForLeaderEpoch;

impl Handler for OffsetForLeaderEpoch {
    type Request = OffsetForLeaderEpochRequest;
    const NAME: &'static str = "OffsetForLeaderEpoch";
    const VERSIONS: RangeInclusive<i16> = 2..=4;
    const ERRORS: Errors<Self> = |response, errors| {
        for topic in &response.topics {
            for it in &topic.partitions {
                errors.partition(
                    by_name(&topic.topic),
                    it.partition,
                    it.error_code,
                    NO_MESSAGE,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let is_broker =
            broker.authorize_quietly(context, Operation::ClusterAction, Resource::Cluster);
        let may_describe = |topic: &str| {
            is_broker || broker.authorize(context, Operation::Describe, Resource::Topic(topic))
        };
        let topics = request.topics.into_iter().map(|wanted| {
            let topic = match may_describe(&wanted.topic) {
                true => (broker.partitions().topic(&wanted.topic))
                    .ok_or(ResponseError::UnknownTopicOrPartition),
                false => Err(ResponseError::TopicAuthorizationFailed),
            };
            let partitions =
                Vec::from_iter(wanted.partitions.iter().map(|query| respond(&topic, query)));
            OffsetForLeaderTopicResult::default()
                .with_partitions(partitions)
                .with_topic(wanted.topic)
        });
        OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
    }
}

fn respond(
    topic: &Result<Arc<Topic>, ResponseError>,
    query: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let (error, found) = match find(topic, query) {
        Ok(found) => (0, found),
        Err(error) => (error.code(), None),
    };
    let (epoch, end) = found.unwrap_or((LeaderEpoch::NONE, Offset(-1)));
    EpochEndOffset::default()
        .with_error_code(error)
        .with_partition(query.partition)
        .with_leader_epoch(epoch.0)
        .with_end_offset(end.0)
}

fn find(
    topic: &Result<Arc<Topic>, ResponseError>,
    query: &OffsetForLeaderPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ResponseError> {
    let topic = topic.as_ref().map_err(|error| *error)?;
    let epoch = LeaderEpoch(query.current_leader_epoch);
    let partition = topic.partition_in(epoch, PartitionIndex(query.partition))?;
    Ok(partition.end_offset_for_epoch(LeaderEpoch(query.leader_epoch)))
}
