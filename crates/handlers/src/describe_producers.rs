//! DescribeProducers, version 0: the active producers of a partition, and where their transactions started (KIP-664).
//!
//! *Behaviour*: errors of a topic have a message, errors of a partition do not. Followers answer, too:
//! `kafka-transactions find-hanging --broker-id` asks a broker about all its replicas.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_config::topic_name;
use ottla_metadata::api_error::error_text;
use ottla_metadata::response_budget;
use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_partition::topic::Topic;
use ottla_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId};
use ottla_protocol::kafka_protocol::protocol::{Message, StrBytes};
use ottla_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use ottla_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use ottla_protocol::{ResponseError, messages};
use ottla_security::{Operation, Resource};
use ottla_storage::producer_state::ProducerEntry;

use super::outcomes::by_name;
use super::{Errors, Handler, ThrottleTime};

/// The DescribeProducers API.
#[derive(Debug)]
pub(super) struct DescribeProducers;

impl Handler for DescribeProducers {
    type Request = DescribeProducersRequest;
    const NAME: &'static str = "DescribeProducers";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        for topic in &response.topics {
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
        request: DescribeProducersRequest,
    ) -> DescribeProducersResponse {
        let mut budget = ResponseBudget::default();
        let topics = request.topics.into_iter().map(|wanted| {
            let topic = find(broker, context, &wanted.name);
            let partitions = wanted.partition_indexes.into_iter().map(|index| {
                let response = PartitionResponse::default().with_partition_index(index);
                let described = budget.put(PartitionResponse::VERSIONS.max, || match &topic {
                    Ok(topic) => partition(topic, response.clone()),
                    Err((error, message)) => response
                        .clone()
                        .with_error_code(error.code())
                        .with_error_message(Some(StrBytes::from_string(message.clone()))),
                });
                described.unwrap_or_else(|error| {
                    response
                        .with_error_code(error.code())
                        .with_error_message(Some(StrBytes::from_static_str(
                            response_budget::TOO_LARGE,
                        )))
                })
            });
            let partitions = partitions.collect();
            TopicResponse::default()
                .with_name(wanted.name)
                .with_partitions(partitions)
        });
        DescribeProducersResponse::default().with_topics(topics.collect())
    }
}

fn find(
    broker: &Broker,
    context: &RequestContext<'_>,
    name: &str,
) -> Result<Arc<Topic>, (ResponseError, String)> {
    topic_name::validate(name).map_err(|why| (ResponseError::InvalidTopicException, why))?;
    if !broker.authorize(context, Operation::Read, Resource::Topic(name)) {
        let denied = ResponseError::TopicAuthorizationFailed;
        return Err((denied, error_text(denied)));
    }
    let unknown = ResponseError::UnknownTopicOrPartition;
    let topic = broker.partitions().topic(name);
    topic.ok_or_else(|| (unknown, error_text(unknown)))
}

fn partition(topic: &Topic, response: PartitionResponse) -> PartitionResponse {
    match topic.replica_in(LeaderEpoch::NONE, PartitionIndex(response.partition_index)) {
        Ok(partition) => {
            let producers = partition.producers();
            let producers = producers.iter().map(|(id, entry)| describe(*id, entry));
            response.with_active_producers(producers.collect())
        }
        Err(error) => response.with_error_code(error.code()),
    }
}

fn describe(id: ProducerId, entry: &ProducerEntry) -> ProducerState {
    ProducerState::default()
        .with_producer_id(messages::ProducerId(id.0))
        .with_producer_epoch(entry.epoch.0.into())
        .with_last_sequence(entry.last_sequence().0)
        .with_last_timestamp(entry.last_timestamp.0)
        .with_coordinator_epoch(entry.coordinator_epoch)
        .with_current_txn_start_offset(entry.txn_first_offset.map_or(-1, |Offset(at)| at))
}
