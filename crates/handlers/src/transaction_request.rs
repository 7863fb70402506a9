//! Shared by the handlers of the transaction APIs: the producer of a request, error codes for old clients, and the
//! verification that a write needs before it can be part of a transaction.

use std::sync::Arc;

use ottla_coordinator::transaction::message::Producer;
use ottla_coordinator::transaction::state::Partitions;
use ottla_coordinator::transaction::verification::{AddPartition, Refused, TransactionGuard};
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_partition::Partition;
use ottla_protocol::ids::{ProducerEpoch, ProducerId, Sequence};
use ottla_protocol::messages::TransactionalId;
use ottla_protocol::{ResponseError, messages};

/// The reason of INVALID_REQUEST for an empty id.
pub(super) const EMPTY_ID: &str =
    "its transactional.id is an empty string, instead of being unset or a name";

/// The transaction version of clients that do not bump the epoch for every transaction.
pub(super) const TRANSACTIONS_V1: i16 = 0;
/// The transaction version of KIP-890, with a new epoch for every transaction.
pub(super) const TRANSACTIONS_V2: i16 = 2;

/// The producer identified by a request.
pub(super) fn producer(
    transactional_id: &TransactionalId,
    id: messages::ProducerId,
    epoch: i16,
) -> Producer {
    Producer {
        transactional_id: transactional_id.as_str().into(),
        id: ProducerId(id.0),
        epoch: ProducerEpoch(epoch),
    }
}

/// Replace PRODUCER_FENCED by INVALID_PRODUCER_EPOCH for request versions before `since`, whose clients do not know it.
pub(super) fn fenced_before(error: ResponseError, version: i16, since: i16) -> ResponseError {
    match error {
        ResponseError::ProducerFenced if version < since => ResponseError::InvalidProducerEpoch,
        error => error,
    }
}

/// A partition to write to, and the first sequence of the write.
pub(super) type Write = (Arc<Partition>, Sequence);

/// Obtain permission for `writes` within the transaction of `producer`, with one request to its coordinator. Returns for
/// each the permission or the refusal: TRANSACTION_ABORTABLE when the client has not added the partition to the
/// transaction, otherwise the coordinator's error.
pub(super) async fn begin_writes(
    broker: &Broker,
    producer: &Producer,
    writes: &[Write],
    add: AddPartition,
) -> Vec<Result<TransactionGuard, ResponseError>> {
    let permissions = verify(broker, producer, writes, add).await;
    // Version 1 of WriteTxnMarkers does not say that a marker has a new epoch, so that of the last transaction revokes
    // the guards of this one. Adding the partitions again is harmless.
    match add == AddPartition::Implicit && is_any_revoked(&permissions) {
        true => verify(broker, producer, writes, add).await,
        false => permissions,
    }
}

fn is_any_revoked(permissions: &[Result<TransactionGuard, ResponseError>]) -> bool {
    (permissions.iter().flatten()).any(TransactionGuard::is_revoked)
}

async fn verify(
    broker: &Broker,
    producer: &Producer,
    writes: &[Write],
    add: AddPartition,
) -> Vec<Result<TransactionGuard, ResponseError>> {
    if producer.transactional_id.is_empty() {
        // The error that the coordinator returns when it verifies such a request (`TransactionCoordinator`).
        let refuse = |_| Err(invalid_request(EMPTY_ID));
        return (0..writes.len()).map(refuse).collect();
    }
    let (mut guards, mut unverified) = (Vec::with_capacity(writes.len()), Partitions::new());
    for (partition, first) in writes {
        let guard = TransactionGuard::begin(partition, producer, *first, add);
        if guard.guard().is_some() {
            let (topic, index) = name(partition);
            unverified.entry(topic).or_default().insert(index);
        }
        guards.push(guard);
    }
    let verify_only = add == AddPartition::Explicit;
    let refused = match unverified.is_empty() || verify_only && !verification_enabled(broker) {
        true => Ok(Refused::new()),
        false => {
            let (transactions, producer) = (broker.transactions(), producer.clone());
            let joined = transactions.join_each(producer, unverified, TRANSACTIONS_V2, verify_only);
            joined.await
        }
    };
    let permit = |(guard, (partition, _)): (TransactionGuard, &Write)| {
        let refusal = match &refused {
            _ if guard.guard().is_none() => None,
            Ok(refused) => refused.get(&name(partition)),
            Err(error) => Some(error),
        };
        refusal.map_or(Ok(guard), |refusal| Err(*refusal))
    };
    guards.into_iter().zip(writes).map(permit).collect()
}

fn name(partition: &Partition) -> (Arc<str>, i32) {
    (partition.id.topic.as_str().into(), partition.id.partition.0)
}

/// The current value of `transaction.partition.verification.enable`.
fn verification_enabled(broker: &Broker) -> bool {
    const KEY: &str = "transaction.partition.verification.enable";
    let image = broker.metadata().image();
    let layers = broker.metadata().layers(&image, &());
    let dynamic = layers.broker.text(KEY).or_else(|| layers.cluster.text(KEY));
    let settings = &broker.config().transactions;
    dynamic.map_or(settings.transaction_partition_verification_enable, |text| {
        text.trim().eq_ignore_ascii_case("true")
    })
}
