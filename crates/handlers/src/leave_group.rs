//! LeaveGroup, versions 0-5: removes members from a classic group or a consumer group.
//!
//! *Versions*: v3 supports several members per request, so that an operator can remove static members (KIP-345); v5 adds
//! a reason (KIP-800).

use std::ops::RangeInclusive;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};
use ottla_security::{Operation, Resource};

use super::group_membership::note_membership;
use super::group_request::{ask, origin};
use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime};

/// The LeaveGroup API.
#[derive(Debug)]
pub(super) struct LeaveGroup;

impl Handler for LeaveGroup {
    type Request = LeaveGroupRequest;
    const NAME: &'static str = "LeaveGroup";
    const VERSIONS: RangeInclusive<i16> = 0..=5;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        errors.uncounted(|errors| {
            errors.add_all(response.members.iter().map(|it| it.error_code));
        });
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::member(&request.group_id, None)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: LeaveGroupRequest,
    ) -> LeaveGroupResponse {
        let group = request.group_id.to_string();
        let refused =
            |error: ResponseError| LeaveGroupResponse::default().with_error_code(error.code());
        if !broker.authorize(context, Operation::Read, Resource::Group(&group)) {
            return refused(ResponseError::GroupAuthorizationFailed);
        }
        let request = GroupRequest::LeaveGroup(origin(context, version), request);
        note_membership(broker, context, &group, &request);
        let response = ask(broker, &group, request, |response| match response {
            GroupResponse::LeaveGroup(response) => Some(response),
            _ => None,
        });
        response.await.unwrap_or_else(refused)
    }
}
