//! The open transactions that this broker coordinates, and their clients. They may hold `read_committed` consumers back.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::Duration;

use ottla_coordinator::transaction::message::Description;
use ottla_coordinator::transaction::state::TransactionState;
use ottla_protocol::declared::ottla_problems::OpenTransaction;
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_protocol::ids::{ProducerEpoch, Timestamp};
use ottla_storage::lock::lock;
use ottla_telemetry::events::words::rough_span;
use ottla_telemetry::problem::{Kind, Problem, Subject, Text, named};
use ottla_text::first_of;
use tokio::time::timeout;

use super::Broker;
use super::stalled_partitions::MAX_STALLS;
use crate::request::RequestContext;

/// Maximum number of transactions in an answer. The oldest are kept.
const MAX_TRANSACTIONS: usize = 1000;
/// Maximum number of transactional ids whose client is remembered.
const MAX_CLIENTS: usize = 10_000;

/// A transaction is old after this time, ms. It is the default of `transaction.timeout.ms`.
const OLD_MS: i64 = 60_000;
/// How long an evaluation waits for the transaction coordinator.
const LIST_LIMIT: Duration = Duration::from_millis(500);
/// Number of topics that a note names.
const NAMED_TOPICS: usize = 3;

/// The clients that have initialized the latest transactional ids on this broker.
#[derive(Debug, Default)]
pub struct TransactionalClients {
    hasher: RandomState,
    /// By the hash of the id, which may be long; and these hashes, the oldest first.
    clients: Mutex<(HashMap<u64, Initialization>, VecDeque<u64>)>,
}

/// The last InitProducerId of a transactional id.
#[derive(Clone, Debug)]
pub(super) struct Initialization {
    pub(super) client: Text,
    pub(super) epoch: ProducerEpoch,
}

impl TransactionalClients {
    pub fn note(&self, id: &str, epoch: ProducerEpoch, context: &RequestContext<'_>) {
        let client = Text::name(context.client_id.as_deref().unwrap_or_default());
        let address = context.connection.peer_addr.ip().to_canonical();
        let client = "client " + client + " at " + Text::words(address);
        let key = self.hasher.hash_one(id);
        let (clients, order) = &mut *lock(&self.clients);
        if clients
            .insert(key, Initialization { client, epoch })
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

    pub(super) fn initialization(&self, id: &str) -> Option<Initialization> {
        lock(&self.clients)
            .0
            .get(&self.hasher.hash_one(id))
            .cloned()
    }

    /// The client as an addition to its transactional id in a sentence. Empty if it is unknown.
    pub(super) fn in_brackets(&self, id: &str) -> Text {
        self.initialization(id)
            .map_or_else(Text::default, |it| " (" + it.client + ")")
    }
}

impl Broker {
    /// A note for each old transaction that this broker coordinates. Consumers that wait for it get no error, and
    /// those without committed offsets have no lag either.
    pub async fn old_transactions(&self) -> Vec<Problem> {
        let listed = timeout(LIST_LIMIT, self.transactions().list()).await;
        let mut listed = listed.ok().and_then(Result::ok).unwrap_or_default();
        let now = self.now();
        listed.retain(|(_, it)| is_old(it, now));
        listed.sort_by_key(|(_, it)| it.started_at);
        let clients = &self.transactional_clients;
        let notes = listed
            .iter()
            .map(|(id, it)| note_of_old(id, clients.in_brackets(id), it, now));
        notes.collect()
    }

    /// The open transactions that this broker coordinates and that include a partition of `stalls`.
    pub async fn open_transactions(&self, stalls: &[OffsetStatus]) -> Vec<OpenTransaction> {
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
            client: self
                .transactional_clients
                .initialization(&id)
                .map(|it| it.client.to_string())
                .unwrap_or_default(),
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

fn is_old(transaction: &Description, now: Timestamp) -> bool {
    transaction.state == TransactionState::Ongoing
        && now.0.saturating_sub(transaction.started_at.0) >= OLD_MS
}

fn note_of_old(id: &str, client: Text, transaction: &Description, now: Timestamp) -> Problem {
    let topics = Vec::from_iter(transaction.partitions.keys().map(|it| named(it)));
    let text = "the transaction of transactional id " + Text::name(id) + client + " is still open";
    let detail = format!(
        "it has held back {} for {}, and times out after {}",
        first_of(&topics, NAMED_TOPICS),
        rough_span(now.0.saturating_sub(transaction.started_at.0)),
        rough_span(transaction.timeout_ms.into())
    );
    Problem::from_text(Kind::TransactionOpen, Subject::Client(id.to_owned()), text)
        .with_detail(detail)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{ProducerEpoch, ProducerId};

    use super::*;

    #[test]
    fn only_an_ongoing_transaction_is_noted_after_a_minute() {
        let mut transaction = Description {
            state: TransactionState::Ongoing,
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(0),
            timeout_ms: 900_000,
            started_at: Timestamp(1000),
            partitions: [("pay".into(), [0].into())].into(),
        };
        let later = Timestamp(1000 + OLD_MS);
        assert!(!is_old(&transaction, Timestamp(later.0 - 1)) && is_old(&transaction, later));
        let note = note_of_old("sink", " (client flink)".into(), &transaction, later);
        assert!(
            note.line()
                .contains("sink (client flink) is still open: it has held back pay")
        );
        assert!(note.subject.is_private());
        transaction.state = TransactionState::CompleteCommit;
        assert!(!is_old(&transaction, later));
    }
}
