//! UnregisterBroker: removes a decommissioned broker from the cluster (KIP-500).
//!
//! Version 0. Handled by the controller.

use std::ops::RangeInclusive;

use ottla_metadata::api_error::error_text;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The UnregisterBroker API.
#[derive(Debug)]
pub(super) struct UnregisterBroker;

impl Handler for UnregisterBroker {
    type Request = UnregisterBrokerRequest;
    const NAME: &'static str = "UnregisterBroker";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: UnregisterBrokerRequest,
    ) -> UnregisterBrokerResponse {
        let refused = |error: ResponseError| {
            UnregisterBrokerResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(error_text(error).into()))
        };
        if !broker.authorize(context, Operation::Alter, Resource::Cluster) {
            return refused(ResponseError::ClusterAuthorizationFailed);
        }
        let response = broker.controller(context).unregister_broker(request).await;
        response.unwrap_or_else(|_| refused(ResponseError::NotController))
    }
}
