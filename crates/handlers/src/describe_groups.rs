//! DescribeGroups, versions 0-6: the state and members of classic groups.
//!
//! *Behaviour*: an unknown group is reported as `Dead`; from version 6 on it gets GROUP_ID_NOT_FOUND (KIP-1043).
//!
//! *Versions*: v3 adds authorized operations (KIP-430); v4 static members (KIP-345).

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::{Message, StrBytes};
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use ottla_security::{Operation, Resource};

use super::group_request::{by_shard, origin};
use super::{Errors, Handler, ThrottleTime, authorized_operations};

/// The DescribeGroups API.
#[derive(Debug)]
pub(super) struct DescribeGroups;

impl Handler for DescribeGroups {
    type Request = DescribeGroupsRequest;
    const NAME: &'static str = "DescribeGroups";
    const VERSIONS: RangeInclusive<i16> = 0..=6;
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
        request: DescribeGroupsRequest,
    ) -> DescribeGroupsResponse {
        let ids = request.groups.iter().map(|id| Arc::<str>::from(&***id));
        let (ids, denied): (Vec<_>, Vec<_>) =
            ids.partition(|id| broker.authorize(context, Operation::Describe, Resource::Group(id)));
        let denied = denied.iter();
        let mut groups: Vec<_> = denied
            .map(|id| refused(id, ResponseError::GroupAuthorizationFailed))
            .collect();
        let Some(shards) = by_shard(broker, &ids) else {
            let refused = |id: &Arc<str>| refused(id, ResponseError::NotCoordinator);
            groups.extend(ids.iter().map(refused));
            return DescribeGroupsResponse::default().with_groups(groups);
        };
        let mut budget = ResponseBudget::default();
        for (shard, ids) in shards {
            let origin = origin(context, version);
            let request = GroupRequest::DescribeGroups(origin, ids.clone(), budget);
            match broker.groups().ask_shard(shard, request).await {
                Ok(GroupResponse::DescribeGroups(response)) => {
                    budget.spend(&response, DescribeGroupsResponse::VERSIONS.max);
                    groups.extend(response.groups);
                }
                Ok(_) => {}
                Err(error) => groups.extend(ids.iter().map(|id| refused(id, error))),
            }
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
        }
        DescribeGroupsResponse::default().with_groups(groups)
    }
}

fn refused(id: &str, error: ResponseError) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(StrBytes::from_string(id.to_owned()).into())
        .with_error_code(error.code())
}
