//! The transactional batches of a Produce request. Their partitions join the transaction together, with one request to
//! its coordinator, before any of them is appended (`ReplicaManager.handleProduceAppend`).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::PartitionIndex;
use ottla_protocol::messages::produce_request::TopicProduceData;
use ottla_protocol::record::{BatchHeader, validate};

use crate::broker::Broker;
use crate::coordinator::transaction::message::Producer;
use crate::coordinator::transaction::verification::{AddPartition, TransactionGuard};
use crate::handlers::transaction_request::begin_writes;
use crate::partition::topic::Topic;
use crate::partition::verification::VerificationGuard;

/// The index of a batch's topic in the request, and of its partition in that topic's entry.
pub(super) type Position = (usize, usize);

/// What a request with a transactional id may write.
#[derive(Debug)]
pub(super) struct TransactionalWrites {
    /// The topics of the request, in its order.
    pub(super) topics: Vec<Result<Arc<Topic>, ResponseError>>,
    permissions: HashMap<Position, Result<TransactionGuard, ResponseError>>,
}

impl TransactionalWrites {
    /// Obtain the permissions for all transactional batches in `data`, whose topics are `topics`.
    pub(super) async fn begin(
        broker: &Broker,
        transactional_id: &str,
        data: &[TopicProduceData],
        topics: Vec<Result<Arc<Topic>, ResponseError>>,
        add: AddPartition,
    ) -> Self {
        // No client mixes producers in a request, but the format allows it.
        let mut by_producer = BTreeMap::<_, (Vec<Position>, Vec<_>)>::new();
        for (topic_at, (data, topic)) in data.iter().zip(&topics).enumerate() {
            let Ok(topic) = topic else { continue };
            for (at, data) in data.partition_data.iter().enumerate() {
                let records = data.records.as_deref().unwrap_or_default();
                if matches!(validate::begins_transactional(records), Ok(true))
                    && let Some(header) = BatchHeader::read(records)
                    && let Ok(partition) = topic.partition(PartitionIndex(data.index))
                {
                    let producer = (header.producer_id(), header.producer_epoch());
                    let (positions, writes) = by_producer.entry(producer).or_default();
                    positions.push((topic_at, at));
                    writes.push((Arc::clone(partition), header.base_sequence()));
                }
            }
        }
        let transactional_id: Arc<str> = transactional_id.into();
        let mut permissions = HashMap::new();
        for ((id, epoch), (positions, writes)) in by_producer {
            let producer = Producer {
                transactional_id: Arc::clone(&transactional_id),
                id,
                epoch,
            };
            let begun = begin_writes(broker, &producer, &writes, add).await;
            permissions.extend(positions.into_iter().zip(begun));
        }
        Self {
            topics,
            permissions,
        }
    }

    /// The guard for the append of a transactional batch.
    ///
    /// # Errors
    /// The coordinator's refusal.
    pub(super) fn guard(&self, at: Position) -> Result<Option<VerificationGuard>, ResponseError> {
        match self.permissions.get(&at) {
            Some(Ok(permission)) => Ok(permission.guard()),
            Some(Err(refusal)) => Err(*refusal),
            // This broker has become the partition's leader while the coordinator was asked about the others.
            None => Err(ResponseError::NotLeaderOrFollower),
        }
    }
}
