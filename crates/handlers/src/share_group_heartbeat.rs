//! ShareGroupHeartbeat, version 1: members join, stay in and leave share groups (KIP-932).
//!
//! *Behaviour*: returns UNSUPPORTED_VERSION if the cluster's `share.version` is 0. When a group subscribes to a new topic,
//! the share coordinator creates its state after the response; the next heartbeats assign the partitions.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_coordinator::share_progress;
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use ottla_runtime::computation::spawn;
use ottla_security::{Operation, Resource};

use super::group_request::{ask, origin, serves_share_groups};
use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime};

/// Maximum length of a member id, that of a UUID as text.
const MAX_MEMBER_ID_LEN: usize = 36;

/// The ShareGroupHeartbeat API.
#[derive(Debug)]
pub(super) struct ShareGroupHeartbeat;

impl Handler for ShareGroupHeartbeat {
    type Request = ShareGroupHeartbeatRequest;
    const NAME: &'static str = "ShareGroupHeartbeat";
    const VERSIONS: RangeInclusive<i16> = 1..=1;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::group(&request.group_id)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: ShareGroupHeartbeatRequest,
    ) -> ShareGroupHeartbeatResponse {
        if !serves_share_groups(broker) {
            return refused(ResponseError::UnsupportedVersion);
        }
        let group = request.group_id.clone();
        if !broker.authorize(context, Operation::Read, Resource::Group(&group)) {
            return refused(ResponseError::GroupAuthorizationFailed);
        }
        if !is_valid_member_id(&request.member_id) {
            return refused(invalid_request("its member id is empty or too long"));
        }
        let may_describe =
            |topic: &String| broker.authorize(context, Operation::Describe, Resource::Topic(topic));
        if !(request.subscribed_topic_names.iter().flatten()).all(may_describe) {
            return refused(ResponseError::TopicAuthorizationFailed);
        }
        let request = GroupRequest::ShareGroupHeartbeat(origin(context, version), request);
        let response = ask(broker, &group, request, |response| match response {
            GroupResponse::ShareGroupHeartbeat(response, initialize) => {
                Some((response, initialize))
            }
            _ => None,
        });
        let (response, initialize) = match response.await {
            Ok(answered) => answered,
            Err(error) => return refused(error),
        };
        if let Some(initialize) = initialize {
            let (groups, shares) = (
                Arc::clone(&broker.parts().groups),
                Arc::clone(&broker.parts().shares),
            );
            spawn::task(async move {
                share_progress::initialize_in_turn(&groups, &shares, &initialize).await;
            });
        }
        response
    }
}

/// Whether this can be the id of a share group member (`KafkaApis.isMemberIdValid`).
pub(super) fn is_valid_member_id(id: &str) -> bool {
    !id.is_empty() && id.encode_utf16().count() <= MAX_MEMBER_ID_LEN
}

fn refused(error: ResponseError) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse {
        error_code: error.code(),
        ..Default::default()
    }
}
