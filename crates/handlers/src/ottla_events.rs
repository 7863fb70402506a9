//! OttlaEvents, version 0: asks for the recent events that this node knows. They name principals, so that needs
//! ClusterAction or Alter on the cluster. The rebalances of one group need only Describe on that group.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_events::{OttlaEventsRequest, OttlaEventsResponse};
use ottla_security::{Operation, Resource};
use ottla_telemetry::events::{Kind, is_of_group};

use super::{Errors, Handler, ThrottleTime};

/// The OttlaEvents API.
#[derive(Debug)]
pub(super) struct OttlaEvents;

impl Handler for OttlaEvents {
    type Request = OttlaEventsRequest;
    const NAME: &'static str = "OttlaEvents";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaEventsRequest,
    ) -> OttlaEventsResponse {
        let group = request.rebalances_of.as_deref();
        let (is_allowed, denial) = match group {
            Some(group) => (
                broker.authorize(context, Operation::Describe, Resource::Group(group)),
                ResponseError::GroupAuthorizationFailed,
            ),
            None => (
                broker.authorize_quietly(context, Operation::ClusterAction, Resource::Cluster)
                    || broker.authorize(context, Operation::Alter, Resource::Cluster),
                ResponseError::ClusterAuthorizationFailed,
            ),
        };
        if !is_allowed {
            return OttlaEventsResponse {
                error_code: denial.code(),
                events: Vec::new(),
            };
        }
        let known = request.known.iter().map(|it| (it.process, it.number));
        let known: HashMap<_, _> = known.collect();
        let events = broker.telemetry().events.list(&|event| {
            known
                .get(&event.process)
                .is_none_or(|known| event.number > *known)
                && group.is_none_or(|id| {
                    Kind::from_event(event) == Kind::Rebalance && is_of_group(event, id)
                })
        });
        OttlaEventsResponse {
            error_code: 0,
            events,
        }
    }
}
