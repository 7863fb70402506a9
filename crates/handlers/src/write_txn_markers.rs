//! WriteTxnMarkers, versions 1-2: writes the markers that end transactions (KIP-98). Sent by transaction coordinators
//! and, to end hanging transactions, by operators (`kafka-transactions abort`, KIP-664).
//!
//! *Behaviour*: all markers of a request are appended first, and then committed together.
//!
//! *Versions*: v2 adds the level of `transaction.version`. From level 2 on, each transaction ends with a new epoch, so a
//! marker with the epoch of an open transaction is refused, as it is older than that transaction (KIP-1228).

use std::ops::RangeInclusive;
use std::time::Duration;

use ottla_coordinator::transaction::markers::Marker;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};
use ottla_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use ottla_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use ottla_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use ottla_protocol::record::EndTxnMarker;
use ottla_security::{Operation, Resource};
use tokio::time::Instant;

use super::outcomes::{NO_MESSAGE, by_name};
use super::{Errors, Handler, ThrottleTime};

/// First level of `transaction.version` at which each transaction has an epoch of its own.
const EPOCH_PER_TRANSACTION: i8 = 2;

/// How long a request may wait until its markers are committed. Coordinators give up after 30 s, and other requests of their
/// connection wait meanwhile.
const LIMIT: Duration = Duration::from_secs(20);

/// The WriteTxnMarkers API.
#[derive(Debug)]
pub(super) struct WriteTxnMarkers;

impl Handler for WriteTxnMarkers {
    type Request = WriteTxnMarkersRequest;
    const NAME: &'static str = "WriteTxnMarkers";
    const VERSIONS: RangeInclusive<i16> = 1..=2;
    const ERRORS: Errors<Self> = |response, errors| {
        for marker in &response.markers {
            for topic in &marker.topics {
                for it in &topic.partitions {
                    errors.partition(
                        by_name(&topic.name),
                        it.partition_index,
                        it.error_code,
                        NO_MESSAGE,
                    );
                }
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: WriteTxnMarkersRequest,
    ) -> WriteTxnMarkersResponse {
        // Operators may end hanging transactions, brokers any transaction.
        let is_allowed = broker.authorize_quietly(context, Operation::Alter, Resource::Cluster)
            || broker.authorize(context, Operation::ClusterAction, Resource::Cluster);
        let mut wanted = Vec::new();
        for transaction in &request.markers {
            let marker = marker(transaction);
            for topic in &transaction.topics {
                let indexes = topic.partition_indexes.iter();
                wanted.extend(indexes.map(|index| (marker, topic.name.as_str(), *index)));
            }
        }
        let results = match is_allowed {
            true => {
                let writer = broker.transactions().marker_writer();
                let deadline = Some(Instant::now() + LIMIT);
                writer.write_together(&wanted, deadline).await
            }
            false => vec![Err(ResponseError::ClusterAuthorizationFailed); wanted.len()],
        };
        let mut results = results.into_iter();
        let markers = request.markers.iter();
        let markers = markers.map(|marker| respond(marker, &mut results));
        // A marker without partitions has no result, unless the request is refused.
        let markers = markers.filter(|result| !is_allowed || !result.topics.is_empty());
        WriteTxnMarkersResponse::default().with_markers(markers.collect())
    }
}

fn marker(wanted: &WritableTxnMarker) -> Marker {
    Marker {
        id: ProducerId(wanted.producer_id.0),
        epoch: ProducerEpoch(wanted.producer_epoch),
        content: EndTxnMarker {
            committed: wanted.transaction_result,
            coordinator_epoch: wanted.coordinator_epoch,
        },
        ends_epoch: wanted.transaction_version >= EPOCH_PER_TRANSACTION,
    }
}

/// The response for one marker, whose partitions have the next of the `results`.
fn respond(
    wanted: &WritableTxnMarker,
    results: &mut impl Iterator<Item = Result<(), ResponseError>>,
) -> WritableTxnMarkerResult {
    let mut topics = Vec::with_capacity(wanted.topics.len());
    for topic in &wanted.topics {
        let written = topic.partition_indexes.iter().zip(&mut *results);
        let partitions: Vec<_> = written
            .map(|(index, written)| {
                let code = written
                    .err()
                    .map_or(0, |error| for_coordinator(error).code());
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(*index)
                    .with_error_code(code)
            })
            .collect();
        if !partitions.is_empty() {
            topics.push(
                WritableTxnMarkerTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions),
            );
        }
    }
    WritableTxnMarkerResult::default()
        .with_producer_id(wanted.producer_id)
        .with_topics(topics)
}

/// Replace the errors of the group coordinator. Apache Kafka's transaction coordinator does not expect them, and would leave
/// the transaction open instead of trying again (`TransactionMarkerRequestCompletionHandler`).
fn for_coordinator(error: ResponseError) -> ResponseError {
    match error {
        ResponseError::NotCoordinator
        | ResponseError::CoordinatorNotAvailable
        | ResponseError::CoordinatorLoadInProgress => ResponseError::NotLeaderOrFollower,
        error => error,
    }
}
