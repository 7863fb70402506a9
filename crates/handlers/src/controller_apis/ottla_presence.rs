//! OttlaPresence, version 0: the signs of life of Ottla's brokers. Every voter takes them, not only the active controller.
//! It needs ClusterAction.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::declared::ottla_presence::{OttlaPresenceRequest, OttlaPresenceResponse};

use super::any_cluster_action;
use crate::{Errors, Handler, ThrottleTime};

/// The OttlaPresence API.
#[derive(Debug)]
pub(super) struct OttlaPresence;

impl Handler for OttlaPresence {
    type Request = OttlaPresenceRequest;
    const NAME: &'static str = "OttlaPresence";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaPresenceRequest,
    ) -> OttlaPresenceResponse {
        match any_cluster_action(broker, context) {
            Ok(server) => server.liveness(request, context.connection.peer_addr),
            Err(error_code) => OttlaPresenceResponse {
                error_code,
                ..Default::default()
            },
        }
    }
}
