//! Transactions that span brokers. Their coordinator writes markers to partitions that others lead
//! (`TransactionMarkerChannelManager`), and a broker that gets transactional records asks the coordinator whether they belong
//! to the transaction (`AddPartitionsToTxnManager`).
//!
//! Both requests wait for replicas. Each has a connection of its own, so that a slow partition holds up only the
//! transactions that need it.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_client::{Brokers, Lane};
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::record::NO_LEADER;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, PartitionIndex};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::{
    AddPartitionsToTxnRequest, ProducerId as WireId, TopicName, TransactionalId,
    WriteTxnMarkersRequest,
};
use ottla_runtime::computation::in_order::InOrder;

use super::message::{Markers, Producer};
use super::state::Partitions;
use super::verification::Refused;

/// The newest version of AddPartitionsToTxn, with which brokers add partitions for their clients.
const ADD_PARTITIONS: i16 = 5;
/// The newest version of WriteTxnMarkers.
const WRITE_MARKERS: i16 = 2;

/// Sends transaction markers and verification requests to other brokers.
#[derive(Clone, Debug)]
pub struct OtherBrokers {
    /// Id of this broker.
    pub node_id: BrokerId,
    /// The cluster metadata.
    pub metadata: Arc<MetadataCache>,
    /// The connections.
    pub brokers: Arc<Brokers>,
}

/// A partition, and the result of writing a marker to it.
pub(super) type Written<'a> = ((&'a Arc<str>, i32), Result<(), ResponseError>);

impl OtherBrokers {
    /// The leader of a partition, if it is another broker.
    pub(super) fn leader_of(&self, topic: &str, index: i32) -> Option<BrokerId> {
        let image = self.metadata.load();
        let partition = image.topics.by_name(topic)?;
        let leader = partition.partition(PartitionIndex(index))?.leader;
        (leader != NO_LEADER && leader != self.node_id).then_some(leader)
    }

    /// Have `coordinator` add partitions to the producer's transaction, or verify that they have been added. Returns
    /// those that it refuses.
    ///
    /// # Errors
    /// The coordinator's error, or NETWORK_EXCEPTION if it does not answer.
    pub(super) async fn add_partitions(
        &self,
        coordinator: BrokerId,
        producer: &Producer,
        partitions: &Partitions,
        verify_only: bool,
    ) -> Result<Refused, ResponseError> {
        let topics = partitions.iter().map(|(topic, indexes)| {
            AddPartitionsToTxnTopic::default()
                .with_name(TopicName(StrBytes::from_string(topic.to_string())))
                .with_partitions(indexes.iter().copied().collect())
        });
        let id = StrBytes::from_string(producer.transactional_id.to_string());
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(TransactionalId(id))
            .with_producer_id(WireId(producer.id.0))
            .with_producer_epoch(producer.epoch.0)
            .with_verify_only(verify_only)
            .with_topics(topics.collect());
        let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
        let answer = self
            .brokers
            .call(coordinator, Lane::Transactions, &request, ADD_PARTITIONS);
        let response = answer.await.map_err(|error| {
            ottla_runtime::warn!(%coordinator, "cannot ask the transaction coordinator: {}", error.for_log());
            ResponseError::NetworkException
        })?;
        match ResponseError::try_from_code(response.error_code) {
            None => {}
            // The client cannot do anything about this broker's permissions.
            Some(ResponseError::ClusterAuthorizationFailed) => {
                ottla_runtime::warn!(%coordinator, "the transaction coordinator refuses this broker: allow its principal ClusterAction on the cluster, or add it to super.users");
                return Err(ResponseError::InvalidTxnState);
            }
            Some(error) => return Err(error),
        }
        let mut refused = Refused::new();
        let results = response.results_by_transaction.iter();
        for topic in results.flat_map(|result| &result.topic_results) {
            for result in &topic.results_by_partition {
                if let Some(error) = ResponseError::try_from_code(result.partition_error_code) {
                    refused.insert((topic.name.as_str().into(), result.partition_index), error);
                }
            }
        }
        Ok(refused)
    }

    /// Have `leader` write markers to partitions that it leads.
    pub(super) async fn write_markers<'a>(
        &self,
        leader: BrokerId,
        markers: &Markers,
        coordinator_epoch: i32,
        partitions: Vec<(&'a Arc<str>, i32)>,
    ) -> Vec<Written<'a>> {
        let by_topic = partitions
            .iter()
            .map(|(topic, index)| (topic.to_string(), *index));
        let topics = by_topic.grouped().into_iter();
        let topics = topics.map(|(name, indexes)| {
            WritableTxnMarkerTopic::default()
                .with_name(TopicName(name.into()))
                .with_partition_indexes(indexes)
        });
        let marker = WritableTxnMarker::default()
            .with_producer_id(WireId(markers.producer.id.0))
            .with_producer_epoch(markers.producer.epoch.0)
            .with_transaction_result(markers.committed)
            .with_topics(topics.collect())
            .with_coordinator_epoch(coordinator_epoch)
            .with_transaction_version(i8::try_from(markers.client_version).unwrap_or(0));
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let response = self
            .brokers
            .call(leader, Lane::Markers, &request, WRITE_MARKERS)
            .await;
        let results = response.map(|response| {
            let topics = response.markers.into_iter().flat_map(|one| one.topics);
            let results = topics.flat_map(|topic| {
                let partitions = topic.partitions.into_iter();
                partitions.map(move |one| {
                    (
                        (topic.name.to_string(), one.partition_index),
                        one.error_code,
                    )
                })
            });
            results.collect::<HashMap<_, _>>()
        });
        let result = |topic: &Arc<str>, index| match &results {
            Err(_) => Err(ResponseError::NetworkException),
            Ok(results) => match results.get(&(topic.to_string(), index)) {
                None => Err(ResponseError::UnknownServerError),
                Some(code) => ResponseError::try_from_code(*code).map_or(Ok(()), Err),
            },
        };
        let written = partitions.into_iter();
        written
            .map(|(topic, index)| ((topic, index), result(topic, index)))
            .collect()
    }
}
