//! ListGroups, versions 0-5: the groups that this broker coordinates.
//!
//! *Versions*: v4 adds a filter by state (KIP-518); v5 a filter by type (KIP-848).

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_coordinator::group::message::{GroupFilter, GroupRequest, GroupResponse};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The ListGroups API.
#[derive(Debug)]
pub(super) struct ListGroups;

impl Handler for ListGroups {
    type Request = ListGroupsRequest;
    const NAME: &'static str = "ListGroups";
    const VERSIONS: RangeInclusive<i16> = 0..=5;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: ListGroupsRequest,
    ) -> ListGroupsResponse {
        let filter = Arc::new(GroupFilter::from_request(&request));
        let mut groups = Vec::new();
        for shard in broker.groups().led_shards() {
            let request = GroupRequest::ListGroups(Arc::clone(&filter));
            match broker.groups().ask_shard(shard, request).await {
                Ok(GroupResponse::ListGroups(response)) => groups.extend(response.groups),
                Ok(_) => {}
                Err(error) => {
                    return ListGroupsResponse::default().with_error_code(error.code());
                }
            }
        }
        // A client that may describe the cluster sees all groups.
        if !broker.authorize_quietly(context, Operation::Describe, Resource::Cluster) {
            groups.retain(|group: &ListedGroup| {
                broker.authorize_quietly(
                    context,
                    Operation::Describe,
                    Resource::Group(&group.group_id),
                )
            });
        }
        ListGroupsResponse::default().with_groups(groups)
    }
}
