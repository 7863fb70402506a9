//! SaslHandshake and SaslAuthenticate. On a listener without SASL both get ILLEGAL_SASL_STATE, as in Apache Kafka
//! (`KafkaApis.handleSaslHandshakeRequest`, `handleSaslAuthenticateRequest`).
//!
//! SaslHandshake has versions 0-1, SaslAuthenticate 0-2. v1 of the latter: session lifetime (KIP-368); v2: flexible.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::client_usage::handles;
use ottla_node::client_usage::note::Note;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use super::{Errors, Handler, ThrottleTime};

const ILLEGAL_STATE: i16 = ResponseError::IllegalSaslState.code();

/// SaslHandshake.
#[derive(Debug)]
pub(crate) struct SaslHandshake;

impl Handler for SaslHandshake {
    type Request = SaslHandshakeRequest;
    const NAME: &'static str = "SaslHandshake";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    // The response has no throttle time, but its clients are throttled as well.
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        _: SaslHandshakeRequest,
    ) -> SaslHandshakeResponse {
        let listener = &context.connection.listener;
        let reason = if broker.config().sasl_listener(listener).is_none() {
            format!("it tries SASL on listener {listener}, which has no SASL")
        } else {
            "it is logged in already, and starts over within a second, or although its session never expires".to_owned()
        };
        handles::explain(Note::new(ResponseError::IllegalSaslState, reason));
        SaslHandshakeResponse::default().with_error_code(ILLEGAL_STATE)
    }
}

/// SaslAuthenticate.
#[derive(Debug)]
pub(crate) struct SaslAuthenticate;

impl Handler for SaslAuthenticate {
    type Request = SaslAuthenticateRequest;
    const NAME: &'static str = "SaslAuthenticate";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    // The response has no throttle time, but its clients are throttled as well.
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        _: &Broker,
        _: &RequestContext<'_>,
        _: i16,
        _: SaslAuthenticateRequest,
    ) -> SaslAuthenticateResponse {
        let message = "SaslAuthenticate request received after successful authentication";
        SaslAuthenticateResponse::default()
            .with_error_code(ILLEGAL_STATE)
            .with_error_message(Some(StrBytes::from_static_str(message)))
    }
}
