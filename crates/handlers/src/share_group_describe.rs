//! ShareGroupDescribe, version 1: epochs, members and assignments of share groups (KIP-932).
//!
//! *Behaviour*: a group of another type gets GROUP_ID_NOT_FOUND. All groups get UNSUPPORTED_VERSION if the cluster's
//! `share.version` is 0.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::share_group_describe::{
    DescribedGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use ottla_protocol::kafka_protocol::protocol::Message;
use ottla_security::{Operation, Resource};

use super::group_request::{by_shard, serves_share_groups};
use super::{Errors, Handler, ThrottleTime, authorized_operations};

/// The error message for a group with topics that the client may not describe.
const HIDDEN_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

/// The ShareGroupDescribe API.
#[derive(Debug)]
pub(super) struct ShareGroupDescribe;

impl Handler for ShareGroupDescribe {
    type Request = ShareGroupDescribeRequest;
    const NAME: &'static str = "ShareGroupDescribe";
    const VERSIONS: RangeInclusive<i16> = 1..=1;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.groups {
            errors.group(&it.group_id, it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: ShareGroupDescribeRequest,
    ) -> ShareGroupDescribeResponse {
        let may_describe =
            |id: &str| broker.authorize(context, Operation::Describe, Resource::Group(id));
        let is_served = serves_share_groups(broker);
        let (mut groups, mut named) = (Vec::new(), Vec::new());
        for id in request.group_ids {
            let error = match &*id {
                _ if !is_served => ResponseError::UnsupportedVersion,
                id if !may_describe(id) => ResponseError::GroupAuthorizationFailed,
                "" => ResponseError::InvalidGroupId,
                id => {
                    named.push(Arc::from(id));
                    continue;
                }
            };
            groups.push(refused(&id, error));
        }
        let mut budget = ResponseBudget::default();
        let shards = by_shard(broker, &named).unwrap_or_else(|| {
            let refused = |id: &Arc<str>| refused(id, ResponseError::NotCoordinator);
            groups.extend(named.iter().map(refused));
            Vec::new()
        });
        for (shard, ids) in shards {
            let request = GroupRequest::ShareGroupDescribe(ids.clone(), budget);
            match broker.groups().ask_shard(shard, request).await {
                Ok(GroupResponse::ShareGroupDescribe(response)) => {
                    budget.spend(&response, ShareGroupDescribeResponse::VERSIONS.max);
                    groups.extend(response.groups);
                }
                Ok(_) => {}
                Err(error) => groups.extend(ids.iter().map(|id| refused(id, error))),
            }
        }
        for group in &mut groups {
            if !shows_all_topics(broker, context, group) {
                *group = DescribedGroup {
                    error_message: Some(HIDDEN_TOPICS.to_owned()),
                    ..refused(&group.group_id, ResponseError::TopicAuthorizationFailed)
                };
            }
            if request.include_authorized_operations && group.error_code == 0 {
                let resource = Resource::Group(&group.group_id);
                group.authorized_operations =
                    authorized_operations::bit_field(broker, context, resource);
            }
        }
        ShareGroupDescribeResponse {
            groups,
            ..Default::default()
        }
    }
}

/// Whether the client may describe all topics assigned to the members.
fn shows_all_topics(broker: &Broker, context: &RequestContext<'_>, group: &DescribedGroup) -> bool {
    let members = group.members.iter();
    let assigned = members.flat_map(|member| &member.assignment.topic_partitions);
    let topics: std::collections::BTreeSet<&str> =
        assigned.map(|topic| topic.topic_name.as_str()).collect();
    let mut topics = topics.into_iter();
    topics.all(|topic| broker.authorize(context, Operation::Describe, Resource::Topic(topic)))
}

fn refused(id: &str, error: ResponseError) -> DescribedGroup {
    DescribedGroup {
        group_id: id.to_owned(),
        error_code: error.code(),
        ..DescribedGroup::default()
    }
}
