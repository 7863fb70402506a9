//! The transactional batches of a Produce request. Their partitions join the transaction together, with one request to
//! its coordinator, before any of them is appended (`ReplicaManager.handleProduceAppend`).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::transaction::message::Producer;
use ottla_coordinator::transaction::verification::{AddPartition, TransactionGuard};
use ottla_node::broker::Broker;
use ottla_partition::Partition;
use ottla_partition::topic::Topic;
use ottla_partition::verification::VerificationGuard;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, Sequence};
use ottla_protocol::messages::produce_request::TopicProduceData;
use ottla_protocol::record::{BatchHeader, validate};

use crate::transaction_request::begin_writes;

/// How often a request that waits for the coordinator checks whether this broker still leads its partitions.
const DEPOSED_CHECK: Duration = Duration::from_millis(250);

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
            let begun = tokio::select! {
                biased;
                begun = begin_writes(broker, &producer, &writes, add) => begun,
                () = until_deposed(broker, &writes) => {
                    let refused = writes.iter().map(|_| Err(ResponseError::NetworkException));
                    refused.collect()
                }
            };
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

/// Returns when this broker may have lost the leadership of one of the partitions. If it is cut off from the cluster, its
/// request to the coordinator fails only after the transaction has timed out. The client must find the new leader earlier.
async fn until_deposed(broker: &Broker, writes: &[(Arc<Partition>, Sequence)]) {
    loop {
        tokio::time::sleep(DEPOSED_CHECK).await;
        let lease = broker.metadata().broker_epoch.lease();
        let now = broker.clock().monotonic();
        let mut partitions = writes.iter().map(|(partition, _)| partition);
        if partitions.any(|partition| partition.may_be_deposed(lease, now)) {
            return;
        }
    }
}
