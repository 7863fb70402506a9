//! OttlaRestore, version 0: tells `ottla restore` whether its records are exempt from the rules of a topic.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_restore::{OttlaRestoreRequest, OttlaRestoreResponse};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The OttlaRestore API.
#[derive(Debug)]
pub(super) struct OttlaRestore;

impl Handler for OttlaRestore {
    type Request = OttlaRestoreRequest;
    const NAME: &'static str = "OttlaRestore";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaRestoreRequest,
    ) -> OttlaRestoreResponse {
        let topic = Resource::Topic(&request.topic);
        let error_code = if broker.authorize(context, Operation::AlterConfigs, topic) {
            0
        } else {
            ResponseError::TopicAuthorizationFailed.code()
        };
        OttlaRestoreResponse { error_code }
    }
}
