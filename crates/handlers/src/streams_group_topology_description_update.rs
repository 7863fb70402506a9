//! StreamsGroupTopologyDescriptionUpdate, version 0: stores the description of a topology in a plugin (KIP-1331).
//!
//! *Behaviour*: there are no plugins, so every description is refused, as by Apache Kafka without a plugin. Clients only
//! send one if a heartbeat asks for it.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use ottla_security::{Operation, Resource};

use super::group_request::serves_streams_protocol;
use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime};

/// The StreamsGroupTopologyDescriptionUpdate API.
#[derive(Debug)]
pub(super) struct StreamsGroupTopologyDescriptionUpdate;

impl Handler for StreamsGroupTopologyDescriptionUpdate {
    type Request = StreamsGroupTopologyDescriptionUpdateRequest;
    const NAME: &'static str = "StreamsGroupTopologyDescriptionUpdate";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::group(&request.group_id)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> StreamsGroupTopologyDescriptionUpdateResponse {
        let group = Resource::Group(&request.group_id);
        let (error, message) = if !serves_streams_protocol(broker) {
            (ResponseError::UnsupportedVersion, None)
        } else if !broker.authorize(context, Operation::Read, group) {
            (ResponseError::GroupAuthorizationFailed, None)
        } else {
            let message = "The broker has no streams group topology description plugin configured.";
            (ResponseError::UnsupportedVersion, Some(message.to_owned()))
        };
        StreamsGroupTopologyDescriptionUpdateResponse {
            throttle_time_ms: 0,
            error_code: error.code(),
            error_message: message,
        }
    }
}
