//! DescribeQuorum: the leader of the metadata log, and the progress of its voters.
//!
//! Versions 0-2. In a cluster, the active controller answers. A single node is the only voter, and there are no observers,
//! so all offsets equal the end of the log. v1: the time of each voter's last fetch, which for the leader is the current time, as in Kafka. v2: the voters' directory
//! ids and the endpoints of their controllers.

use std::ops::RangeInclusive;

use ottla_config::topic_name;
use ottla_metadata::api_error::error_text;
use ottla_metadata::record::control::VoterEndpoint;
use ottla_metadata::service::MetadataService;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use ottla_protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse};
use ottla_protocol::{ResponseError, ids};
use ottla_security::{Operation, Resource};

use super::outcomes::by_name;
use super::{Errors, Handler, ThrottleTime};

/// The DescribeQuorum API.
#[derive(Debug)]
pub(super) struct DescribeQuorum;

impl Handler for DescribeQuorum {
    type Request = DescribeQuorumRequest;
    const NAME: &'static str = "DescribeQuorum";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add_with(response.error_code, &response.error_message);
        errors.uncounted(|errors| {
            for topic in &response.topics {
                for it in &topic.partitions {
                    errors.partition(
                        by_name(&topic.topic_name),
                        it.partition_index,
                        it.error_code,
                        &it.error_message,
                    );
                }
            }
        });
    };
    // The response has no throttle time, but its clients are throttled as well.
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: DescribeQuorumRequest,
    ) -> DescribeQuorumResponse {
        if let Some(denial) = denial(broker, context, version) {
            return denial;
        }
        let controller = broker.controller(context);
        match controller.describe_quorum(request.clone(), version).await {
            Ok(Some(description)) => return description,
            Err(_) if broker.forwards() => {
                let error = ResponseError::NotController;
                return DescribeQuorumResponse::default().with_error_code(error.code());
            }
            _ => {}
        }
        if !is_of_metadata(&request) {
            return refused(version, &request, ResponseError::UnknownTopicOrPartition);
        }
        let metadata = broker.metadata();
        let partition = partition(metadata, version, broker.now());
        let endpoints = metadata.cache.voter().map(|voter| &voter.endpoints[..]);
        let own = node(metadata.node_id(), endpoints.unwrap_or_default());
        described(version, &request, partition, vec![own])
    }
}

/// The response for a client that may not describe the cluster.
pub(super) fn denial(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
) -> Option<DescribeQuorumResponse> {
    let error = ResponseError::ClusterAuthorizationFailed;
    (!broker.authorize(context, Operation::Describe, Resource::Cluster)).then(|| {
        DescribeQuorumResponse::default()
            .with_error_code(error.code())
            .with_error_message((version >= 2).then(|| error_text(error).into()))
    })
}

/// Whether the request names the single partition of the metadata log, and nothing else.
pub(super) fn is_of_metadata(request: &DescribeQuorumRequest) -> bool {
    matches!(&request.topics[..], [topic] if topic.topic_name.as_str() == topic_name::CLUSTER_METADATA
        && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0))
}

/// The response with the state of the metadata log, and the voters as `nodes`.
pub(super) fn described(
    version: i16,
    request: &DescribeQuorumRequest,
    partition: PartitionData,
    nodes: Vec<Node>,
) -> DescribeQuorumResponse {
    let topics = request.topics.iter().map(|topic| {
        TopicData::default()
            .with_topic_name(topic.topic_name.clone())
            .with_partitions(vec![partition.clone()])
    });
    // The error messages are empty and not null, as in Apache Kafka.
    DescribeQuorumResponse::default()
        .with_topics(topics.collect())
        .with_nodes(if version >= 2 { nodes } else { Vec::new() })
}

fn partition(metadata: &MetadataService, version: i16, now: Timestamp) -> PartitionData {
    let provenance = metadata.image().provenance;
    let end = provenance.last_contained_offset.0 + 1;
    let leader = BrokerId(metadata.node_id().0);
    let mut voter = ReplicaState::default()
        .with_replica_id(leader)
        .with_log_end_offset(end);
    if version >= 1 {
        voter = voter
            .with_last_fetch_timestamp(now.0)
            .with_last_caught_up_timestamp(now.0);
    }
    if let Some(named) = metadata.cache.voter().filter(|_| version >= 2) {
        voter = voter.with_replica_directory_id(named.voter_directory_id);
    }
    PartitionData::default()
        .with_leader_id(leader)
        .with_leader_epoch(provenance.last_contained_epoch.0)
        .with_high_watermark(end)
        .with_current_voters(vec![voter])
}

pub(super) fn node(id: ids::BrokerId, endpoints: &[VoterEndpoint]) -> Node {
    let listeners = endpoints.iter().map(|endpoint| {
        Listener::default()
            .with_name(StrBytes::from_string(endpoint.name.clone()))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(endpoint.port)
    });
    Node::default()
        .with_node_id(BrokerId(id.0))
        .with_listeners(listeners.collect())
}

/// The response with this error for every partition.
pub(super) fn refused(
    version: i16,
    request: &DescribeQuorumRequest,
    error: ResponseError,
) -> DescribeQuorumResponse {
    let message = (version >= 2).then(|| StrBytes::from_string(error_text(error)));
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
                .with_error_message(message.clone())
        });
        TopicData::default()
            .with_topic_name(topic.topic_name.clone())
            .with_partitions(partitions.collect())
    });
    DescribeQuorumResponse::default()
        .with_error_message(None)
        .with_topics(topics.collect())
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::TopicName;
    use ottla_protocol::messages::describe_quorum_request::{self, PartitionData};
    use uuid::Uuid;

    use super::*;
    use crate::testing::call;
    use ottla_controller::testing::service;
    use ottla_node::broker::testing::{NOW, broker};

    fn ask(topic: &'static str, partition: i32) -> DescribeQuorumRequest {
        let partition = PartitionData::default().with_partition_index(partition);
        let topic = describe_quorum_request::TopicData::default()
            .with_topic_name(TopicName(StrBytes::from_static_str(topic)))
            .with_partitions(vec![partition]);
        DescribeQuorumRequest::default().with_topics(vec![topic])
    }

    #[tokio::test]
    async fn this_node_is_the_quorum() {
        let broker = broker(service(&[]));
        for version in 0..=2 {
            let response =
                call::<DescribeQuorum>(&broker, version, &ask("__cluster_metadata", 0)).await;
            let partition = &response.topics[0].partitions[0];
            let end = broker.metadata().image().provenance.last_contained_offset.0 + 1;
            assert_eq!(
                (
                    partition.error_code,
                    partition.leader_id.0,
                    partition.leader_epoch
                ),
                (0, 1, 1)
            );
            assert_eq!(
                (partition.high_watermark, partition.observers.len()),
                (end, 0)
            );
            let messages = [&response.error_message, &partition.error_message];
            assert_eq!(messages.map(Option::as_deref), [Some(""); 2]);
            let [voter] = &partition.current_voters[..] else {
                panic!("one voter")
            };
            let time = if version == 0 { -1 } else { NOW.0 };
            assert_eq!(
                (
                    voter.replica_id.0,
                    voter.log_end_offset,
                    voter.last_fetch_timestamp
                ),
                (1, end, time)
            );
            let directory = if version < 2 {
                Uuid::nil()
            } else {
                Uuid::from_u128(500)
            };
            assert_eq!(
                (voter.replica_directory_id, response.nodes.len()),
                (directory, usize::from(version >= 2))
            );
        }
    }

    #[tokio::test]
    async fn no_other_partition_has_a_quorum() {
        let broker = broker(service(&[]));
        for (topic, partition) in [("t", 0), ("__cluster_metadata", 1)] {
            for version in 0..=2 {
                let response =
                    call::<DescribeQuorum>(&broker, version, &ask(topic, partition)).await;
                assert_eq!(response.topics[0].partitions[0].error_code, 3);
            }
        }
    }
}
