//! What this broker knows of the transactions that may hold consumers back. The leader of a partition knows where the oldest
//! one begins, and only its coordinator knows its name.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;

use ottla_protocol::declared::ottla_problems::{OpenTransaction, StalledPartition};
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_protocol::ids::PartitionIndex;

use super::Broker;
use crate::coordinator::transaction::state::TransactionState;
use crate::lock::lock;
use crate::request::RequestContext;
use crate::telemetry::problem::named;

/// Maximum number of offsets that one request may ask about.
pub(crate) const MAX_STALLS: usize = 1000;
/// Maximum number of transactions in an answer. The oldest are kept.
const MAX_TRANSACTIONS: usize = 1000;
/// Maximum number of transactional ids whose client is remembered.
const MAX_CLIENTS: usize = 10_000;

/// The clients that have initialized the latest transactional ids on this broker.
#[derive(Debug, Default)]
pub(crate) struct TransactionalClients {
    hasher: RandomState,
    /// By the hash of the id, which may be long; and these hashes, the oldest first.
    clients: Mutex<(HashMap<u64, String>, VecDeque<u64>)>,
}

impl TransactionalClients {
    pub(crate) fn note(&self, id: &str, context: &RequestContext<'_>) {
        let client = named(context.client_id.as_deref().unwrap_or_default());
        let address = context.connection.peer_addr.ip().to_canonical();
        let key = self.hasher.hash_one(id);
        let (clients, order) = &mut *lock(&self.clients);
        if clients
            .insert(key, format!("client {client} at {address}"))
            .is_none()
        {
            order.push_back(key);
        }
        if order.len() > MAX_CLIENTS
            && let Some(oldest) = order.pop_front()
        {
            clients.remove(&oldest);
        }
    }

    fn of(&self, id: &str) -> Option<String> {
        lock(&self.clients)
            .0
            .get(&self.hasher.hash_one(id))
            .cloned()
    }
}

impl Broker {
    /// The partitions of `stalls` that this broker leads. May block.
    pub(crate) fn stalled_partitions(&self, stalls: &[OffsetStatus]) -> Vec<StalledPartition> {
        let led = stalls.iter().take(MAX_STALLS).filter_map(|stall| {
            let topic = self.partitions().topic(&stall.topic)?;
            let partition = topic.partition(PartitionIndex(stall.partition)).ok()?;
            let first = partition.reader().first_unstable_offset();
            // Without a producer, the marker has been written and waits for the other replicas.
            let producer = first.and_then(|first| {
                let mut producers = partition.producers().into_iter();
                producers.find(|(_, entry)| entry.txn_first_offset.is_some_and(|at| at <= first))
            });
            Some(StalledPartition {
                topic: stall.topic.clone(),
                partition: stall.partition,
                first_open_offset: first.map_or(-1, |offset| offset.0),
                producer_id: producer.map_or(-1, |(id, _)| id.0),
                local_start_offset: partition.reader().local_start_offset().0,
                is_damaged: !partition.damage().is_empty(),
            })
        });
        led.collect()
    }

    /// The open transactions that this broker coordinates and that include a partition of `stalls`.
    pub(crate) async fn open_transactions(&self, stalls: &[OffsetStatus]) -> Vec<OpenTransaction> {
        let (listed, now) = (self.transactions().list().await, self.now());
        let open = listed.unwrap_or_default().into_iter().filter(|(_, it)| {
            use TransactionState::{Ongoing, PrepareAbort, PrepareCommit};
            let includes = |stall: &OffsetStatus| {
                let indexes = it.partitions.get(stall.topic.as_str());
                indexes.is_some_and(|all| all.contains(&stall.partition))
            };
            matches!(it.state, Ongoing | PrepareCommit | PrepareAbort)
                && stalls.iter().take(MAX_STALLS).any(includes)
        });
        let open = open.map(|(id, it)| OpenTransaction {
            client: self.transactional_clients.of(&id).unwrap_or_default(),
            id: id.to_string(),
            producer_id: it.producer_id.0,
            open_ms: now.0.saturating_sub(it.started_at.0),
            timeout_ms: it.timeout_ms,
        });
        let mut open: Vec<_> = open.collect();
        open.sort_by_key(|it| std::cmp::Reverse(it.open_ms));
        open.truncate(MAX_TRANSACTIONS);
        open
    }
}
