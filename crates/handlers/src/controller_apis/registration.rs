//! BrokerRegistration and ControllerRegistration: a node enters the cluster. Both need ClusterAction.
//!
//! BrokerRegistration has versions 0-4. v2: the ids of the data directories (KIP-858); v3: the epoch of a clean shutdown
//! (KIP-966); v4: features whose lowest level is 0. ControllerRegistration has version 0 (KIP-919).

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, ControllerRegistrationRequest,
    ControllerRegistrationResponse,
};
use ottla_telemetry::problem::outsider;
use ottla_telemetry::problem::streak::Pattern;

use super::{NOT_CONTROLLER, cluster_action};
use crate::{Errors, Handler, ThrottleTime};

/// The BrokerRegistration API.
#[derive(Debug)]
pub(super) struct BrokerRegistration;

impl Handler for BrokerRegistration {
    type Request = BrokerRegistrationRequest;
    const NAME: &'static str = "BrokerRegistration";
    const VERSIONS: RangeInclusive<i16> = 0..=4;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: BrokerRegistrationRequest,
    ) -> BrokerRegistrationResponse {
        let id = request.broker_id.0;
        let response = match cluster_action(broker, context) {
            Ok(server) => server.register_broker(request).await,
            Err(code) => BrokerRegistrationResponse::default().with_error_code(code),
        };
        // A broker that is restarted gets this error too, but only until its old session has expired.
        if response.error_code == ResponseError::DuplicateBrokerRegistration.code() {
            let address = context.connection.peer_addr.ip().to_canonical();
            broker.telemetry().own_failures.failed(
                Self::NAME,
                &id.to_string(),
                Pattern::Occasional,
                outsider::duplicate(id, &address.to_string()),
                broker.clock().monotonic(),
            );
        }
        response
    }
}

/// The ControllerRegistration API.
#[derive(Debug)]
pub(super) struct ControllerRegistration;

impl Handler for ControllerRegistration {
    type Request = ControllerRegistrationRequest;
    const NAME: &'static str = "ControllerRegistration";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: ControllerRegistrationRequest,
    ) -> ControllerRegistrationResponse {
        let response = ControllerRegistrationResponse::default().with_error_message(None);
        let server = match cluster_action(broker, context) {
            Ok(server) => server,
            Err(code) => return response.with_error_code(code),
        };
        match server
            .decide(move |it| it.register_controller(&request))
            .await
        {
            Ok(Ok(())) => response,
            Ok(Err(refusal)) => response
                .with_error_code(refusal.error.code())
                .with_error_message(refusal.text()),
            Err(_) => response.with_error_code(NOT_CONTROLLER),
        }
    }
}
