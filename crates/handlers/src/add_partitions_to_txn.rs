//! AddPartitionsToTxn, versions 0-5: adds partitions to a producer's transaction before it writes to them (KIP-98).
//!
//! *Behaviour*: either all partitions of a transaction are added or none. If one does not exist, the others get
//! OPERATION_NOT_ATTEMPTED.
//!
//! *Versions*: v2 supports PRODUCER_FENCED; v4 and v5 are sent by brokers, for several transactions at once, and can be
//! limited to verifying that the partitions have been added (KIP-890).

use std::collections::{BTreeSet, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures_util::future::join_all;
use ottla_config::topic_name;
use ottla_coordinator::transaction::state::Partitions;
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::PartitionIndex;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use ottla_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use ottla_security::{Operation, Resource};

use super::outcomes::{About, NO_MESSAGE, Outcomes, by_name};
use super::transaction_request::{
    EMPTY_ID, TRANSACTIONS_V1, TRANSACTIONS_V2, fenced_before, producer,
};
use super::{Errors, Handler, ThrottleTime};

/// First version with several transactions per request.
const BATCHED_FROM: i16 = 4;
/// First version that supports PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;
/// How many transactions of a request are handled at a time, so that they wait for their commits together.
const CONCURRENT: usize = 1_024;

/// The AddPartitionsToTxn API.
#[derive(Debug)]
pub(super) struct AddPartitionsToTxn;

impl Handler for AddPartitionsToTxn {
    type Request = AddPartitionsToTxnRequest;
    const NAME: &'static str = "AddPartitionsToTxn";
    const VERSIONS: RangeInclusive<i16> = 0..=5;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        for result in &response.results_by_transaction {
            errors.turn_to(About::transaction(Some(&result.transactional_id)));
            list_errors(&result.topic_results, errors);
        }
        list_errors(&response.results_by_topic_v3_and_below, errors);
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::producer(
            &request.v3_and_below_transactional_id,
            request.v3_and_below_producer_epoch,
        )
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        if version < BATCHED_FROM {
            let transaction = AddPartitionsToTxnTransaction::default()
                .with_transactional_id(request.v3_and_below_transactional_id)
                .with_producer_id(request.v3_and_below_producer_id)
                .with_producer_epoch(request.v3_and_below_producer_epoch)
                .with_topics(request.v3_and_below_topics);
            let results = add(broker, context, version, &transaction).await;
            return AddPartitionsToTxnResponse::default()
                .with_results_by_topic_v3_and_below(results);
        }
        if !broker.authorize(context, Operation::ClusterAction, Resource::Cluster) {
            let code = ResponseError::ClusterAuthorizationFailed.code();
            return AddPartitionsToTxnResponse::default().with_error_code(code);
        }
        let mut results = Vec::with_capacity(request.transactions.len());
        for transactions in request.transactions.chunks(CONCURRENT) {
            let mut added = Vec::with_capacity(transactions.len());
            for transaction in transactions {
                added.push(add(broker, context, version, transaction));
            }
            let added = join_all(added).await;
            for (transaction, topics) in transactions.iter().zip(added) {
                results.push(
                    AddPartitionsToTxnResult::default()
                        .with_transactional_id(transaction.transactional_id.clone())
                        .with_topic_results(topics),
                );
            }
        }
        AddPartitionsToTxnResponse::default().with_results_by_transaction(results)
    }
}

fn list_errors(topics: &[AddPartitionsToTxnTopicResult], errors: &mut Outcomes<'_>) {
    for topic in topics {
        for it in &topic.results_by_partition {
            errors.partition(
                by_name(&topic.name),
                it.partition_index,
                it.partition_error_code,
                NO_MESSAGE,
            );
        }
    }
}

async fn add(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    request: &AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    // Later versions are sent by brokers, which may write to all topics.
    let is_client = version < BATCHED_FROM;
    let id = &request.transactional_id;
    if is_client && !broker.authorize(context, Operation::Write, Resource::TransactionalId(id)) {
        let error = ResponseError::TransactionalIdAuthorizationFailed;
        return respond(&request.topics, |_, _| Some(error));
    }
    let unknown = unknown_partitions(broker, &request.topics);
    let may_write = |topic: &str| {
        !topic_name::is_internal(topic)
            && broker.authorize(context, Operation::Write, Resource::Topic(topic))
    };
    let names = request.topics.iter().map(|topic| topic.name.as_str());
    let denied: BTreeSet<_> = names.filter(|name| is_client && !may_write(name)).collect();
    if !denied.is_empty() || !unknown.is_empty() {
        return respond(&request.topics, |topic, index| {
            Some(match unknown.contains(&(topic, index)) {
                _ if denied.contains(topic) => ResponseError::TopicAuthorizationFailed,
                true => ResponseError::UnknownTopicOrPartition,
                false => ResponseError::OperationNotAttempted,
            })
        });
    }
    if request.transactional_id.is_empty() {
        return respond(&request.topics, |_, _| Some(invalid_request(EMPTY_ID)));
    }
    let producer = producer(
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let mut partitions = Partitions::new();
    for topic in &request.topics {
        let name: Arc<str> = topic.name.as_str().into();
        partitions
            .entry(name)
            .or_default()
            .extend(&topic.partitions);
    }
    let transactions = broker.transactions();
    if request.verify_only {
        let missing = transactions.verify_partitions(producer, partitions).await;
        return respond(&request.topics, |topic, index| match &missing {
            Ok(missing) => missing
                .contains(&(topic.into(), index))
                .then_some(ResponseError::TransactionAbortable),
            Err(error) => Some(*error),
        });
    }
    let client_version = match version < BATCHED_FROM {
        true => TRANSACTIONS_V1,
        false => TRANSACTIONS_V2,
    };
    let added = transactions.add_partitions(producer, partitions, client_version);
    let error = added.await.err();
    respond(&request.topics, |_, _| {
        error.map(|error| fenced_before(error, version, FENCED_FROM))
    })
}

/// The requested partitions that do not exist.
fn unknown_partitions<'a>(
    broker: &Broker,
    topics: &'a [AddPartitionsToTxnTopic],
) -> HashSet<(&'a str, i32)> {
    let image = broker.metadata().image();
    let mut unknown = HashSet::new();
    for wanted in topics {
        let topic = image.topics.by_name(&wanted.name);
        for index in &wanted.partitions {
            let index = PartitionIndex(*index);
            if topic.is_none_or(|topic| topic.partition(index).is_none()) {
                unknown.insert((wanted.name.as_str(), index.0));
            }
        }
    }
    unknown
}

fn respond(
    topics: &[AddPartitionsToTxnTopic],
    error: impl Fn(&str, i32) -> Option<ResponseError>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|index| {
            let code = error(&topic.name, *index).map_or(0, |error| error.code());
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*index)
                .with_partition_error_code(code)
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    topics.collect()
}
