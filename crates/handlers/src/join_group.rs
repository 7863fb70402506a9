//! JoinGroup, versions 0-9: joins or rejoins a classic group; the response is sent once all members have joined.
//!
//! *Versions*: v1 adds the rebalance timeout; v4 requires new members to rejoin with the member id they receive
//! (KIP-394); v5 static members (KIP-345); v7 the protocol type in the response; v8 a reason (KIP-800); v9
//! `skip_assignment` (KIP-814).

use std::ops::RangeInclusive;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use ottla_security::{Operation, Resource};

use super::group_membership::note_membership;
use super::group_request::{ask, origin};
use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime};

/// The JoinGroup API.
#[derive(Debug)]
pub(super) struct JoinGroup;

impl Handler for JoinGroup {
    type Request = JoinGroupRequest;
    const NAME: &'static str = "JoinGroup";
    const VERSIONS: RangeInclusive<i16> = 0..=9;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::member(&request.group_id, request.group_instance_id.as_ref())
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: JoinGroupRequest,
    ) -> JoinGroupResponse {
        let group = request.group_id.to_string();
        let member_id = request.member_id.clone();
        let refused = |error: ResponseError| {
            JoinGroupResponse::default()
                .with_error_code(error.code())
                .with_protocol_name(None)
        };
        let mut response = match broker.authorize(context, Operation::Read, Resource::Group(&group))
        {
            true => {
                let request = GroupRequest::JoinGroup(origin(context, version), request);
                note_membership(broker, context, &group, &request);
                let response = ask(broker, &group, request, |response| match response {
                    GroupResponse::JoinGroup(response) => Some(response),
                    _ => None,
                });
                let response = response.await;
                response.unwrap_or_else(|error| refused(error).with_member_id(member_id))
            }
            false => refused(ResponseError::GroupAuthorizationFailed),
        };
        if version < 7 && response.protocol_name.is_none() {
            response.protocol_name = Some(Default::default());
        }
        response
    }
}
