//! OffsetCommit, versions 1-10: stores the offsets that a group has consumed.
//!
//! *Behaviour*: partitions that do not exist or that the client may not read get an error; the others are sent to the
//! coordinator.
//!
//! *Versions*: v1 has a timestamp per partition, which is ignored; v2-4 a retention time; v6 the leader epoch (KIP-320);
//! v7 static members (KIP-345); v9 member epochs of the consumer protocol, and v10 topic ids (KIP-848).

use std::mem;
use std::ops::RangeInclusive;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use ottla_security::{Operation, Resource};

use super::group_request::{ask, before_commit, offsets_of, origin};
use super::offset_topics::OffsetTopics;
use super::outcomes::{About, NO_MESSAGE, copy, either};
use super::{Errors, Handler, ThrottleTime, group_events};

/// First version with topic ids.
const TOPIC_IDS_FROM: i16 = 10;

/// The OffsetCommit API.
#[derive(Debug)]
pub(super) struct OffsetCommit;

impl Handler for OffsetCommit {
    type Request = OffsetCommitRequest;
    const NAME: &'static str = "OffsetCommit";
    const VERSIONS: RangeInclusive<i16> = 1..=10;
    const ERRORS: Errors<Self> = |response, errors| {
        for topic in &response.topics {
            for it in &topic.partitions {
                errors.partition(
                    either(&topic.name, topic.topic_id),
                    it.partition_index,
                    it.error_code,
                    NO_MESSAGE,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About {
            instance_id: request.group_instance_id.as_deref().map(copy),
            ..About::group(&request.group_id)
        }
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let (known, mut response) = sort_out(broker, context, version, request);
        if known.topics.is_empty() {
            return response;
        }
        let group = known.group_id.clone();
        before_commit(broker, &group, &offsets_of!(known)).await;
        let mut reset = group_events::reset_by(broker, context, &known).await;
        let request = GroupRequest::OffsetCommit(origin(context, version), known);
        let committed = ask(broker, &group, request, |response| match response {
            GroupResponse::OffsetCommit(response) => Some(response),
            _ => None,
        });
        let (results, error) = match committed.await {
            Ok(committed) => (committed.topics, ResponseError::UnknownServerError),
            Err(error) => (Vec::new(), error),
        };
        // The coordinator answers in the order of its request.
        let mut results = results.iter().flat_map(|topic| &topic.partitions);
        if !reset.offsets.is_empty() {
            let mut results = results.clone();
            (reset.offsets).retain(|_| results.next().is_some_and(|it| it.error_code == 0));
            reset.record_set(broker, context, &group).await;
        }
        let partitions = (response.topics.iter_mut()).flat_map(|topic| &mut topic.partitions);
        for sent in partitions.filter(|partition| partition.error_code == 0) {
            sent.error_code = (results.next()).map_or(error.code(), |result| result.error_code);
        }
        response
    }
}

/// The request for the coordinator, with the offsets that can be changed, and a response in which the others have their
/// error.
fn sort_out(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    mut request: OffsetCommitRequest,
) -> (OffsetCommitRequest, OffsetCommitResponse) {
    let may_commit = broker.authorize(context, Operation::Read, Resource::Group(&request.group_id));
    let refusal = (!may_commit).then_some(ResponseError::GroupAuthorizationFailed);
    let image = broker.metadata().image();
    let mut topics = OffsetTopics::new(broker, context, &image, version >= TOPIC_IDS_FROM, refusal);
    let mut response = OffsetCommitResponse::default();
    request.topics.retain_mut(|wanted| {
        let partitions = mem::take(&mut wanted.partitions);
        let checked = topics.check(&wanted.name, wanted.topic_id, partitions, |it| {
            it.partition_index
        });
        if let Some(codes) = checked.error_codes {
            let result = |(index, code)| {
                OffsetCommitResponsePartition::default()
                    .with_partition_index(index)
                    .with_error_code(code)
            };
            response.topics.push(
                OffsetCommitResponseTopic::default()
                    .with_name(wanted.name.clone())
                    .with_topic_id(wanted.topic_id)
                    .with_partitions(codes.into_iter().map(result).collect()),
            );
        }
        let Some((topic, partitions)) = checked.accepted else {
            return false;
        };
        // The coordinator stores both, and the request has only one of them.
        wanted.name = copy(topic.name()).into();
        wanted.topic_id = topic.id().0;
        wanted.partitions = partitions;
        true
    });
    (request, response)
}
