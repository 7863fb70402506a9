//! BrokerHeartbeat: a broker keeps its session, and asks to be unfenced or to shut down. It needs ClusterAction.
//!
//! Versions 0-2. v1: failed directories (KIP-858); v2: cordoned directories (KIP-1066).

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::declared::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use super::cluster_action;
use crate::{Errors, Handler, ThrottleTime};

/// The BrokerHeartbeat API.
#[derive(Debug)]
pub(super) struct BrokerHeartbeat;

impl Handler for BrokerHeartbeat {
    type Request = BrokerHeartbeatRequest;
    const NAME: &'static str = "BrokerHeartbeat";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: BrokerHeartbeatRequest,
    ) -> BrokerHeartbeatResponse {
        match cluster_action(broker, context) {
            Ok(server) => server.heartbeat(request).await,
            Err(error_code) => BrokerHeartbeatResponse {
                error_code,
                ..Default::default()
            },
        }
    }
}
