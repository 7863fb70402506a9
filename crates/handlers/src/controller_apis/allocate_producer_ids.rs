//! AllocateProducerIds, version 0: a block of producer ids for a broker. It needs ClusterAction.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use super::{NOT_CONTROLLER, cluster_action};
use crate::{Errors, Handler, ThrottleTime};

/// The AllocateProducerIds API.
#[derive(Debug)]
pub(super) struct AllocateProducerIds;

impl Handler for AllocateProducerIds {
    type Request = AllocateProducerIdsRequest;
    const NAME: &'static str = "AllocateProducerIds";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: AllocateProducerIdsRequest,
    ) -> AllocateProducerIdsResponse {
        let refused = |code| AllocateProducerIdsResponse::default().with_error_code(code);
        if let Err(code) = cluster_action(broker, context) {
            return refused(code);
        }
        let response = broker
            .metadata()
            .controller
            .allocate_producer_ids(request)
            .await;
        response.unwrap_or_else(|_| refused(NOT_CONTROLLER))
    }
}
