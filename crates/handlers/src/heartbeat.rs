//! Heartbeat, versions 0-4: extends the session of a classic group member, and notifies the member of a rebalance.
//!
//! *Behaviour*: while the group is being loaded the response has no error, so that members do not rejoin needlessly.
//!
//! *Versions*: v3 adds static members (KIP-345).

use std::ops::RangeInclusive;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{HeartbeatRequest, HeartbeatResponse};
use ottla_security::{Operation, Resource};

use super::group_request::ask;
use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime};

/// The Heartbeat API.
#[derive(Debug)]
pub(super) struct Heartbeat;

impl Handler for Heartbeat {
    type Request = HeartbeatRequest;
    const NAME: &'static str = "Heartbeat";
    const VERSIONS: RangeInclusive<i16> = 0..=4;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::member(&request.group_id, request.group_instance_id.as_ref())
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: HeartbeatRequest,
    ) -> HeartbeatResponse {
        let group = request.group_id.to_string();
        let refused =
            |error: ResponseError| HeartbeatResponse::default().with_error_code(error.code());
        if !broker.authorize(context, Operation::Read, Resource::Group(&group)) {
            return refused(ResponseError::GroupAuthorizationFailed);
        }
        let request = GroupRequest::Heartbeat(request);
        let response = ask(broker, &group, request, |response| match response {
            GroupResponse::Heartbeat(response) => Some(response),
            _ => None,
        });
        response.await.unwrap_or_else(|error| match error {
            ResponseError::CoordinatorLoadInProgress => HeartbeatResponse::default(),
            error => refused(error),
        })
    }
}
