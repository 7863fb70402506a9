//! DescribeCluster: the brokers, the controller and the cluster id.
//!
//! Versions 0-2. v1: the client specifies the type of endpoint that it expects (KIP-919). v2: fenced brokers, on request.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};

use super::nodes::{Node, nodes};
use super::{Errors, Handler, ThrottleTime, authorized_operations};

/// `EndpointType.BROKER`.
const BROKER: i8 = 1;
/// `EndpointType.CONTROLLER`.
pub(super) const CONTROLLER: i8 = 2;

/// The DescribeCluster API.
#[derive(Debug)]
pub(super) struct DescribeCluster;

impl Handler for DescribeCluster {
    type Request = DescribeClusterRequest;
    const NAME: &'static str = "DescribeCluster";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: DescribeClusterRequest,
    ) -> DescribeClusterResponse {
        if let Some(refusal) = check_endpoint_type(BROKER, request.endpoint_type, version) {
            return refusal;
        }
        let metadata = broker.metadata();
        let image = metadata.image();
        let nodes = nodes(
            metadata,
            &image,
            context.connection,
            request.include_fenced_brokers,
        );
        let controller = nodes
            .iter()
            .find(|node| node.id == metadata.node_id())
            .or(nodes.first());
        let operations = if request.include_cluster_authorized_operations {
            authorized_operations::on_cluster(broker, context)
        } else {
            authorized_operations::NOT_REQUESTED
        };
        DescribeClusterResponse::default()
            .with_error_message(None)
            .with_endpoint_type(BROKER)
            .with_cluster_id(StrBytes::from_string(metadata.cluster_id.to_string()))
            .with_controller_id(BrokerId(controller.map_or(-1, |node| node.id.0)))
            .with_brokers(nodes.iter().map(described).collect())
            .with_cluster_authorized_operations(operations)
    }
}

/// The refusal of a request that asks for another type of endpoint than `own`.
pub(super) fn check_endpoint_type(
    own: i8,
    wanted: i8,
    version: i16,
) -> Option<DescribeClusterResponse> {
    let name = |kind| {
        if kind == BROKER {
            "BROKER"
        } else {
            "CONTROLLER"
        }
    };
    let (error, message) = match wanted {
        _ if wanted == own => return None,
        BROKER | CONTROLLER => (
            ResponseError::MismatchedEndpointType,
            format!(
                "The request was sent to an endpoint of type {}, but we wanted an endpoint of type {}",
                name(own),
                name(wanted)
            ),
        ),
        other => (
            ResponseError::UnsupportedEndpointType,
            format!("Unsupported endpoint type {other}"),
        ),
    };
    let error = if version == 0 {
        ResponseError::InvalidRequest
    } else {
        error
    };
    let refusal = DescribeClusterResponse::default().with_error_code(error.code());
    Some(refusal.with_error_message(Some(StrBytes::from_string(message))))
}

fn described(node: &Node) -> DescribeClusterBroker {
    DescribeClusterBroker::default()
        .with_broker_id(BrokerId(node.id.0))
        .with_host(node.host.clone())
        .with_port(node.port)
        .with_rack(node.rack.clone())
        .with_is_fenced(node.is_fenced)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::call;
    use ottla_controller::testing::service;
    use ottla_node::broker::testing::broker;

    async fn ask(version: i16, request: &DescribeClusterRequest) -> DescribeClusterResponse {
        let broker = broker(service(&[("broker.rack", "r")]));
        call::<DescribeCluster>(&broker, version, request).await
    }

    #[tokio::test]
    async fn the_cluster_is_this_broker() {
        let response = ask(2, &DescribeClusterRequest::default()).await;
        assert_eq!(
            (
                response.error_code,
                response.cluster_id.as_str(),
                response.controller_id.0
            ),
            (0, "cluster", 1)
        );
        assert_eq!(
            (response.brokers.len(), response.endpoint_type),
            (1, BROKER)
        );
        let broker = &response.brokers[0];
        assert_eq!(
            (
                broker.broker_id.0,
                broker.host.as_str(),
                broker.port,
                broker.is_fenced
            ),
            (1, "192.0.2.1", 9092, false)
        );
        assert_eq!(response.cluster_authorized_operations, i32::MIN);
        let request =
            DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        assert_eq!(ask(0, &request).await.cluster_authorized_operations, 8096);
    }

    #[tokio::test]
    async fn a_request_for_a_controller_endpoint_is_refused() {
        for (version, endpoint_type, code) in [
            (0, CONTROLLER, 42),
            (1, CONTROLLER, 114),
            (0, 9, 42),
            (1, 9, 115),
        ] {
            let request = DescribeClusterRequest::default().with_endpoint_type(endpoint_type);
            assert_eq!(
                ask(version, &request).await.error_code,
                code,
                "v{version} {endpoint_type}"
            );
        }
    }
}
