//! ConsumerGroupDescribe, versions 0-1: epochs, members and assignments of groups that use the consumer protocol
//! (KIP-848).
//!
//! *Behaviour*: a classic group gets GROUP_ID_NOT_FOUND; admin clients then send DescribeGroups. All groups get
//! UNSUPPORTED_VERSION if the broker does not serve the consumer protocol.
//!
//! *Versions*: v1 shows which members use the classic protocol (KIP-1099).

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::{Message, StrBytes};
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use ottla_security::{Operation, Resource};

use super::group_request::{by_shard, serves_consumer_protocol};
use super::{Errors, Handler, ThrottleTime, authorized_operations};

/// The error message for a group with topics that the client may not describe.
const HIDDEN_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";
/// First version with the member type.
const MEMBER_TYPE_FROM: i16 = 1;

/// The ConsumerGroupDescribe API.
#[derive(Debug)]
pub(super) struct ConsumerGroupDescribe;

impl Handler for ConsumerGroupDescribe {
    type Request = ConsumerGroupDescribeRequest;
    const NAME: &'static str = "ConsumerGroupDescribe";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.groups {
            errors.group(&it.group_id, it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let ids: Vec<Arc<str>> = request
            .group_ids
            .iter()
            .map(|id| Arc::from(&***id))
            .collect();
        if !serves_consumer_protocol(broker) {
            let refused = |id: &Arc<str>| refused(id, ResponseError::UnsupportedVersion);
            return ConsumerGroupDescribeResponse::default()
                .with_groups(ids.iter().map(refused).collect());
        }
        let (ids, denied): (Vec<_>, Vec<_>) = ids
            .into_iter()
            .partition(|id| broker.authorize(context, Operation::Describe, Resource::Group(id)));
        let (named, empty): (Vec<_>, Vec<_>) = ids.into_iter().partition(|id| !id.is_empty());
        let denied = (denied.iter()).map(|id| refused(id, ResponseError::GroupAuthorizationFailed));
        let empty = (empty.iter()).map(|id| refused(id, ResponseError::InvalidGroupId));
        let mut groups: Vec<DescribedGroup> = denied.chain(empty).collect();
        let Some(shards) = by_shard(broker, &named) else {
            groups.extend(
                named
                    .iter()
                    .map(|id| refused(id, ResponseError::NotCoordinator)),
            );
            return ConsumerGroupDescribeResponse::default().with_groups(groups);
        };
        let mut budget = ResponseBudget::default();
        for (shard, ids) in shards {
            let request = GroupRequest::ConsumerGroupDescribe(ids.clone(), budget);
            match broker.groups().ask_shard(shard, request).await {
                Ok(GroupResponse::ConsumerGroupDescribe(response)) => {
                    budget.spend(&response, ConsumerGroupDescribeResponse::VERSIONS.max);
                    groups.extend(response.groups)
                }
                Ok(_) => {}
                Err(error) => groups.extend(ids.iter().map(|id| refused(id, error))),
            }
        }
        if broker.has_authorizer() {
            hide_topics(broker, context, &mut groups);
        }
        for group in &mut groups {
            group.authorized_operations = match request.include_authorized_operations {
                true if group.error_code == 0 => authorized_operations::bit_field(
                    broker,
                    context,
                    Resource::Group(&group.group_id),
                ),
                _ => authorized_operations::NOT_REQUESTED,
            };
            if version < MEMBER_TYPE_FROM {
                group
                    .members
                    .iter_mut()
                    .for_each(|member| member.member_type = -1);
            }
        }
        ConsumerGroupDescribeResponse::default().with_groups(groups)
    }
}

/// Replace groups by an error if the client may not describe all topics assigned to their members.
fn hide_topics(broker: &Broker, context: &RequestContext<'_>, groups: &mut [DescribedGroup]) {
    let mut is_visible = HashMap::new();
    for group in groups {
        let members = group.members.iter();
        let assignments =
            members.flat_map(|member| [&member.assignment, &member.target_assignment]);
        let mut topics = assignments
            .flat_map(|assignment| &assignment.topic_partitions)
            .map(|topic| &topic.topic_name);
        let shows_all = topics.all(|topic| {
            *is_visible.entry(topic.clone()).or_insert_with(|| {
                broker.authorize(context, Operation::Describe, Resource::Topic(topic))
            })
        });
        drop(topics);
        if !shows_all {
            let message = StrBytes::from_static_str(HIDDEN_TOPICS);
            *group = refused(&group.group_id, ResponseError::TopicAuthorizationFailed)
                .with_error_message(Some(message));
        }
    }
}

fn refused(id: &str, error: ResponseError) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(StrBytes::from_string(id.to_owned()).into())
        .with_error_code(error.code())
}
