//! OffsetDelete, version 0: delete committed offsets of topics that a group no longer consumes (KIP-496).

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse, TopicName};
use ottla_security::{Operation, Resource};
use uuid::Uuid;

use super::group_events::deleted_by;
use super::group_request::ask;
use super::offset_topics::OffsetTopics;
use super::outcomes::{About, NO_MESSAGE, by_name};
use super::{Errors, Handler, ThrottleTime};

/// The OffsetDelete API.
#[derive(Debug)]
pub(super) struct OffsetDelete;

impl Handler for OffsetDelete {
    type Request = OffsetDeleteRequest;
    const NAME: &'static str = "OffsetDelete";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        for topic in &response.topics {
            for it in &topic.partitions {
                errors.partition(
                    by_name(&topic.name),
                    it.partition_index,
                    it.error_code,
                    NO_MESSAGE,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::member(&request.group_id, None)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        mut request: OffsetDeleteRequest,
    ) -> OffsetDeleteResponse {
        let group = request.group_id.to_string();
        if !broker.authorize(context, Operation::Delete, Resource::Group(&group)) {
            let code = ResponseError::GroupAuthorizationFailed.code();
            return OffsetDeleteResponse::default().with_error_code(code);
        }
        let unknown = without_unknown(broker, context, &mut request);
        let mut change = deleted_by(broker, &request).await;
        let request = GroupRequest::OffsetDelete(request);
        let response = ask(broker, &group, request, |response| match response {
            GroupResponse::OffsetDelete(response) => Some(response),
            _ => None,
        });
        let mut response = response
            .await
            .unwrap_or_else(|error| OffsetDeleteResponse::default().with_error_code(error.code()));
        if response.error_code == 0 {
            let mut deleted = HashSet::new();
            for topic in &response.topics {
                let done = topic.partitions.iter().filter(|it| it.error_code == 0);
                deleted.extend(done.map(|it| (topic.name.as_str(), it.partition_index)));
            }
            (change.offsets)
                .retain(|(topic, it)| deleted.contains(&(topic.as_str(), it.partition)));
            change.record_deleted(broker, context, &group).await;
            response.topics = merge(unknown, response.topics);
        }
        response
    }
}

/// Merge the results for unknown partitions with the coordinator's. Each topic is listed once, unless all partitions
/// exist and the request lists a topic twice (`OffsetDeleteResponse.Builder.merge`).
fn merge(
    unknown: Vec<OffsetDeleteResponseTopic>,
    known: Vec<OffsetDeleteResponseTopic>,
) -> Vec<OffsetDeleteResponseTopic> {
    if unknown.is_empty() {
        return known;
    }
    let mut places: HashMap<TopicName, usize> = HashMap::new();
    let mut topics: Vec<OffsetDeleteResponseTopic> = Vec::new();
    for topic in unknown.into_iter().chain(known) {
        match places.get(&topic.name) {
            Some(place) => topics[*place].partitions.extend(topic.partitions),
            None => {
                places.insert(topic.name.clone(), topics.len());
                topics.push(topic);
            }
        }
    }
    topics
}

/// Remove the partitions whose offsets cannot be changed from the request, and return their results.
fn without_unknown(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &mut OffsetDeleteRequest,
) -> Vec<OffsetDeleteResponseTopic> {
    let image = broker.metadata().image();
    let mut topics = OffsetTopics::new(broker, context, &image, false, None);
    let mut results = Vec::new();
    for wanted in &mut request.topics {
        let partitions = std::mem::take(&mut wanted.partitions);
        let checked = topics.check(&wanted.name, Uuid::nil(), partitions, |it| {
            it.partition_index
        });
        wanted.partitions = checked.accepted.map_or_else(Vec::new, |(_, known)| known);
        let Some(codes) = checked.error_codes else {
            continue;
        };
        // A topic with an error is included in the response even if the request lists none of its partitions.
        if codes.is_empty() || codes.len() > wanted.partitions.len() {
            let unknown = codes.into_iter().filter(|(_, code)| *code != 0);
            let unknown = unknown.map(|(index, code)| {
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(index)
                    .with_error_code(code)
            });
            results.push(
                OffsetDeleteResponseTopic::default()
                    .with_name(wanted.name.clone())
                    .with_partitions(unknown.collect()),
            );
        }
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    results
}
