//! DescribeCluster on a controller listener: the cluster id, the registered controllers and the active one (KIP-919).
//!
//! Versions 0-2, of which 0 cannot ask for controllers. Unlike on a broker, it needs Alter on the cluster. Below
//! `metadata.version` 3.7 no controllers are registered, so only Ottla's nodes get an answer: they ask for the cluster id.

use std::ops::RangeInclusive;

use ottla_metadata::api_error::error_text;
use ottla_metadata::record::MetadataVersion;
use ottla_node::broker::Broker;
use ottla_node::client_usage::is_of_ottla;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use ottla_security::{Operation, Resource};

use crate::describe_cluster::{CONTROLLER, check_endpoint_type};
use crate::{Errors, Handler, ThrottleTime, authorized_operations};

/// The DescribeCluster API.
#[derive(Debug)]
pub(super) struct DescribeCluster;

impl Handler for DescribeCluster {
    type Request = DescribeClusterRequest;
    const NAME: &'static str = "DescribeCluster";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: DescribeClusterRequest,
    ) -> DescribeClusterResponse {
        let server = broker.controller_server();
        let Some(server) = server.filter(|server| server.cluster_id().is_some()) else {
            return DescribeClusterResponse::default()
                .with_error_code(ResponseError::NotController.code())
                .with_error_message(Some(
                    "This controller has not joined its cluster yet.".into(),
                ));
        };
        let metadata = broker.metadata();
        let image = metadata.image();
        let is_ottla = is_of_ottla(context.connection);
        if image.features.metadata_version() < MetadataVersion::IBP_3_7_IV0 && !is_ottla {
            return DescribeClusterResponse::default()
                .with_error_code(ResponseError::UnsupportedVersion.code())
                .with_error_message(Some(
                    "Clients can connect to controllers only from metadata.version 3.7-IV0 on."
                        .into(),
                ));
        }
        let leader = server.leadership().borrow().leader;
        if !broker.authorize(context, Operation::Alter, Resource::Cluster) {
            let error = ResponseError::ClusterAuthorizationFailed;
            return DescribeClusterResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(error_text(error).into()));
        }
        if let Some(refusal) = check_endpoint_type(CONTROLLER, request.endpoint_type, version) {
            return refusal;
        }
        let controllers = image.cluster.controllers().filter_map(|controller| {
            let mut endpoints = controller.end_points.iter();
            let endpoint = endpoints.find(|one| *one.name == *context.connection.listener)?;
            let described = DescribeClusterBroker::default()
                .with_broker_id(BrokerId(controller.controller_id))
                .with_host(StrBytes::from_string(endpoint.host.clone()))
                .with_port(endpoint.port.into())
                .with_rack(None);
            Some(described)
        });
        let operations = match request.include_cluster_authorized_operations {
            true => authorized_operations::on_cluster(broker, context),
            false => authorized_operations::NOT_REQUESTED,
        };
        DescribeClusterResponse::default()
            .with_error_message(None)
            .with_endpoint_type(CONTROLLER)
            .with_cluster_id(StrBytes::from_string(broker.cluster_id().to_owned()))
            .with_controller_id(BrokerId(leader.map_or(-1, |leader| leader.0)))
            .with_brokers(controllers.collect())
            .with_cluster_authorized_operations(operations)
    }
}
