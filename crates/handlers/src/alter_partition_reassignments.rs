//! AlterPartitionReassignments: starts or cancels the reassignment of partitions to other replicas.
//!
//! Versions 0-1. v1: the request can forbid changes of the replication factor (KIP-860).

use std::ops::RangeInclusive;

use ottla_metadata::api_error::error_text;
use ottla_metadata::image::stale_elr;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, PartitionIndex};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use ottla_security::{Operation, Resource};

use super::outcomes::by_name;
use super::{Errors, Handler, ThrottleTime};

/// The AlterPartitionReassignments API.
#[derive(Debug)]
pub(super) struct AlterPartitionReassignments;

impl Handler for AlterPartitionReassignments {
    type Request = AlterPartitionReassignmentsRequest;
    const NAME: &'static str = "AlterPartitionReassignments";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add_with(response.error_code, &response.error_message);
        for topic in &response.responses {
            for it in &topic.partitions {
                errors.partition(
                    by_name(&topic.name),
                    it.partition_index,
                    it.error_code,
                    &it.error_message,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        mut request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        if !broker.authorize(context, Operation::Alter, Resource::Cluster) {
            return refused(&request, ResponseError::ClusterAuthorizationFailed);
        }
        let asked = request.clone();
        let dangerous = take_dangerous(broker, &mut request);
        let controller = broker.controller(context);
        let Ok(mut response) = controller.alter_partition_reassignments(request).await else {
            return refused(&asked, ResponseError::NotController);
        };
        for topic in dangerous {
            match (response.responses.iter_mut()).find(|it| it.name == topic.name) {
                Some(answered) => answered.partitions.extend(topic.partitions),
                None => response.responses.push(topic),
            }
        }
        response
    }
}

/// Remove the partitions from the request that could lose records under its controllers, and return their errors.
fn take_dangerous(
    broker: &Broker,
    request: &mut AlterPartitionReassignmentsRequest,
) -> Vec<ReassignableTopicResponse> {
    let image = broker.metadata().image();
    let config = &broker.metadata().config;
    let mut responses = Vec::new();
    for topic in &mut request.topics {
        let mut errors = Vec::new();
        topic.partitions.retain(|partition| {
            let index = partition.partition_index;
            let target = partition.replicas.iter().flatten();
            let target = Vec::from_iter(target.map(|id| BrokerId(id.0)));
            let id = (topic.name.as_str(), PartitionIndex(index));
            let Err(error) = stale_elr::check_reassignment(&image, config, id, &target) else {
                return true;
            };
            let response = ReassignablePartitionResponse::default()
                .with_partition_index(index)
                .with_error_code(error.error.code())
                .with_error_message(error.text());
            errors.push(response);
            false
        });
        if !errors.is_empty() {
            let response = ReassignableTopicResponse::default().with_name(topic.name.clone());
            responses.push(response.with_partitions(errors));
        }
    }
    responses
}

/// The error for the whole request and for each partition.
fn refused(
    request: &AlterPartitionReassignmentsRequest,
    error: ResponseError,
) -> AlterPartitionReassignmentsResponse {
    let message = Some(StrBytes::from_string(error_text(error)));
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
                .with_error_message(message.clone())
        });
        ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    AlterPartitionReassignmentsResponse::default()
        .with_error_code(error.code())
        .with_error_message(message.clone())
        .with_responses(topics.collect())
}
