//! SyncGroup, versions 0-5: the leader submits the assignment, and every member receives its part.
//!
//! *Versions*: v3 adds static members (KIP-345); v5 the protocol type and name (KIP-559), which are then required.

use std::ops::RangeInclusive;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use ottla_security::{Operation, Resource};

use super::group_request::ask;
use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime};

/// The SyncGroup API.
#[derive(Debug)]
pub(super) struct SyncGroup;

impl Handler for SyncGroup {
    type Request = SyncGroupRequest;
    const NAME: &'static str = "SyncGroup";
    const VERSIONS: RangeInclusive<i16> = 0..=5;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::member(&request.group_id, request.group_instance_id.as_ref())
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: SyncGroupRequest,
    ) -> SyncGroupResponse {
        let refused =
            |error: ResponseError| SyncGroupResponse::default().with_error_code(error.code());
        if version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
            return refused(ResponseError::InconsistentGroupProtocol);
        }
        let group = request.group_id.to_string();
        if !broker.authorize(context, Operation::Read, Resource::Group(&group)) {
            return refused(ResponseError::GroupAuthorizationFailed);
        }
        let request = GroupRequest::SyncGroup(request);
        let response = ask(broker, &group, request, |response| match response {
            GroupResponse::SyncGroup(response) => Some(response),
            _ => None,
        });
        response.await.unwrap_or_else(refused)
    }
}
