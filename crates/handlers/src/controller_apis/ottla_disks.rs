//! OttlaDisks, version 1: what the active controller needs to know of a broker to heal the cluster. It needs ClusterAction.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::declared::ottla_disks::{OttlaDisksRequest, OttlaDisksResponse};

use super::cluster_action;
use crate::{Errors, Handler, ThrottleTime};

/// The OttlaDisks API.
#[derive(Debug)]
pub(super) struct OttlaDisks;

impl Handler for OttlaDisks {
    type Request = OttlaDisksRequest;
    const NAME: &'static str = "OttlaDisks";
    const VERSIONS: RangeInclusive<i16> = 1..=1;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaDisksRequest,
    ) -> OttlaDisksResponse {
        match cluster_action(broker, context) {
            Ok(server) => server.take_disk_report(request),
            Err(error_code) => OttlaDisksResponse {
                error_code,
                ..Default::default()
            },
        }
    }
}
