//! UnregisterController: removes a controller that has left the cluster.
//!
//! Version 0. Handled by the controller.

use std::ops::RangeInclusive;

use ottla_metadata::api_error::error_text;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The UnregisterController API.
#[derive(Debug)]
pub(super) struct UnregisterController;

impl Handler for UnregisterController {
    type Request = UnregisterControllerRequest;
    const NAME: &'static str = "UnregisterController";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: UnregisterControllerRequest,
    ) -> UnregisterControllerResponse {
        let refused = |error: ResponseError| {
            UnregisterControllerResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(error_text(error).into()))
        };
        if !broker.authorize(context, Operation::Alter, Resource::Cluster) {
            return refused(ResponseError::ClusterAuthorizationFailed);
        }
        let controller = broker.controller(context);
        let response = controller.unregister_controller(request).await;
        response.unwrap_or_else(|_| refused(ResponseError::NotController))
    }
}
