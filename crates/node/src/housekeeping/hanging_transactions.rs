//! Finds hanging transactions: they are open in a partition that this broker leads, and no coordinator will end them.
//!
//! A coordinator has a partition in its transaction from before the first write until the marker is committed. So a
//! transaction hangs if it is open both before and after *all* coordinators have denied it. While one of them does not answer,
//! for example because its broker is of an earlier release, nothing is concluded.
//!
//! A hanging transaction is a problem for the operator, because its producer may still run. Only those from the backups of a
//! restored cluster are aborted here: their producers are fenced (`coordinator/transaction/restore.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::mirror::batches::is_mirrored;
use ottla_client::{Brokers, Lane};
use ottla_config::topic_name::TRANSACTIONS_TOPIC;
use ottla_coordinator::transaction::markers::Marker;
use ottla_metadata::restore::ClusterRestore;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::declared::ottla_open_transactions::{
    OttlaOpenTransactionsRequest, OttlaOpenTransactionsResponse, PartitionTransaction,
};
use ottla_protocol::ids::{Offset, ProducerEpoch, ProducerId, TopicPartition};
use ottla_protocol::record::EndTxnMarker;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::{Kind, Problem, Problems, Subject};
use ottla_telemetry::{Collect, Page};
use tokio::time::{Instant, sleep, timeout};

use super::search_partitions;
use crate::broker::Broker;

/// The time between two rounds. Most transactions end sooner, and cause no request.
const PERIOD: Duration = Duration::from_secs(2);
/// A transaction that its coordinator has confirmed is checked again after at most this many rounds.
const MAX_ROUNDS_BETWEEN_CHECKS: u32 = 16;
/// How long a round waits for the coordinators, and for its markers.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// Maximum number of transactions in one request.
const MAX_ASKED: usize = 1000;

/// A transaction in one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Transaction {
    partition: TopicPartition,
    producer_id: ProducerId,
    first_offset: Offset,
}

/// The open transactions, each with the marker that would abort it.
type Open = BTreeMap<Transaction, Marker>;

/// What the rounds have shown about an open transaction.
#[derive(Clone, Copy, Debug, Default)]
struct History {
    /// Rounds since the one that has found it.
    age: u32,
    /// The age from which the coordinators are asked again.
    confirmed_until: u32,
    /// How often in a row they have denied it.
    denials: u32,
}

/// The open transactions of the last round.
#[derive(Debug, Default)]
struct Watched(BTreeMap<Transaction, History>);

impl Watched {
    /// Begin a round, and return the transactions to ask about.
    fn begin_round(&mut self, open: impl Iterator<Item = Transaction>) -> Vec<Transaction> {
        let mut before = std::mem::take(&mut self.0);
        for transaction in open {
            let older = before.remove(&transaction).map(|history| History {
                age: history.age.saturating_add(1),
                ..history
            });
            self.0.insert(transaction, older.unwrap_or_default());
        }
        let due = (self.0.iter()).filter(|(_, it)| it.age >= it.confirmed_until.max(1));
        due.map(|(transaction, _)| transaction.clone()).collect()
    }

    fn note_answer(&mut self, transaction: &Transaction, is_known: bool) {
        let Some(history) = self.0.get_mut(transaction) else {
            return;
        };
        if is_known {
            let pause = history.age.min(MAX_ROUNDS_BETWEEN_CHECKS);
            history.confirmed_until = history.age.saturating_add(pause);
            history.denials = 0;
        } else {
            history.denials = history.denials.saturating_add(1);
        }
    }

    /// One denial is not enough: the transaction may have just ended, or its marker may have gone to the next leader.
    fn hanging(&self) -> impl Iterator<Item = &Transaction> {
        let denied = self.0.iter().filter(|(_, history)| history.denials > 1);
        denied.map(|(transaction, _)| transaction)
    }
}

/// The hanging transactions of the last round.
#[derive(Default)]
struct Hanging(Mutex<Vec<Transaction>>);

impl Collect for Hanging {
    fn collect(&self, _: &mut Page) {}

    fn find_problems(&self, found: &mut Problems) {
        found.extend(lock(&self.0).iter().map(problem));
    }
}

fn problem(transaction: &Transaction) -> Problem {
    let Transaction {
        partition,
        producer_id,
        first_offset,
    } = transaction;
    let text = format!("a transaction of producer {producer_id} hangs in {partition}");
    let subject = Subject::Partition(partition.to_string());
    Problem::new(Kind::TransactionHanging, subject, text)
        .with_detail(format!(
            "it is open from offset {first_offset}, and no coordinator knows it"
        ))
        .with_advice(format!(
            "Consumers with read_committed and compaction stop there. Abort it with `ottla transaction abort --hanging \
             {producer_id}`."
        ))
}

/// The job ends when the shutdown of the broker is requested.
pub fn start(broker: &Arc<Broker>, others: Option<Arc<Brokers>>) {
    let hanging = Arc::new(Hanging::default());
    broker.telemetry().add(Arc::clone(&hanging) as _);
    let busy = broker.shutdown().busy();
    let broker = Arc::clone(broker);
    spawn::task(async move {
        let work = async {
            let mut watched = Watched::default();
            loop {
                sleep(PERIOD).await;
                round(&broker, others.as_deref(), &mut watched).await;
                *lock(&hanging.0) = watched.hanging().cloned().collect();
            }
        };
        tokio::select! {
            () = broker.shutdown().requested() => {}
            () = work => {}
        }
        drop((broker, others, busy));
    });
}

async fn round(broker: &Broker, others: Option<&Brokers>, watched: &mut Watched) {
    let due = watched.begin_round(search_partitions(broker, open_in).await.into_keys());
    let mut denied = Vec::new();
    for asked in due.chunks(MAX_ASKED) {
        let answer = timeout(TIME_LIMIT, ask_coordinators(broker, others, asked)).await;
        let Ok(Some(known)) = answer else {
            break;
        };
        for (index, transaction) in (0..).zip(asked) {
            let is_known = known.contains(&index);
            watched.note_answer(transaction, is_known);
            if !is_known {
                denied.push(transaction);
            }
        }
    }
    if others.is_some()
        && !denied.is_empty()
        && let Some(restore) = ClusterRestore::from_image(&broker.metadata().image())
    {
        denied.retain(|it| restore.may_follow(it.producer_id));
        abort(broker, &denied).await;
    }
}

/// Waits for the lock of each led log that has an open transaction.
fn open_in(partitions: &PartitionManager) -> Open {
    let mut open = Open::new();
    for topic in partitions.topics() {
        for partition in topic.partitions() {
            if partition.reader().first_unstable_offset().is_none()
                || !partition.assignment().is_leader()
            {
                continue;
            }
            let log = partition.log().lock();
            for (producer_id, entry) in log.producers().open_transactions() {
                // The coordinator of a mirrored transaction is in another cluster.
                let first = entry.txn_first_offset.filter(|_| !is_mirrored(producer_id));
                open.extend(first.map(|first_offset| {
                    let transaction = Transaction {
                        partition: partition.id.clone(),
                        producer_id,
                        first_offset,
                    };
                    let marker = abort_marker(producer_id, entry.epoch, entry.coordinator_epoch);
                    (transaction, marker)
                }));
            }
        }
    }
    open
}

fn abort_marker(id: ProducerId, epoch: ProducerEpoch, coordinator_epoch: i32) -> Marker {
    Marker {
        id,
        epoch,
        content: EndTxnMarker {
            committed: false,
            coordinator_epoch: coordinator_epoch.max(0),
        },
        ends_epoch: false,
    }
}

/// The indexes of the transactions that a coordinator knows; `None` unless all coordinators have answered.
async fn ask_coordinators(
    broker: &Broker,
    others: Option<&Brokers>,
    asked: &[Transaction],
) -> Option<BTreeSet<i32>> {
    let transactions = asked.iter().map(|it| PartitionTransaction {
        topic: it.partition.topic.clone(),
        partition: it.partition.partition,
        producer_id: it.producer_id.0,
    });
    let request = OttlaOpenTransactionsRequest {
        transactions: transactions.collect(),
    };
    let image = broker.metadata().image();
    let topic = image.topics.by_name(TRANSACTIONS_TOPIC).into_iter();
    let leaders = Vec::from_iter(topic.flat_map(|it| it.partitions().map(|(_, it)| it.leader)));
    let mut answers = Vec::new();
    for leader in BTreeSet::from_iter(leaders.iter().copied()) {
        let request = &request;
        answers.push(async move {
            if leader == broker.config().node_id() {
                // A single node starts its coordinator for the first client that needs it.
                broker.transactions().start();
                return Some(broker.transactions().find_open(&request.transactions).await);
            }
            others?.call(leader, Lane::Status, request, 0).await.ok()
        });
    }
    let answers = join_all(answers).await;
    known_if_complete(
        &Vec::from_iter(answers.into_iter().flatten()),
        leaders.len(),
    )
}

fn known_if_complete(
    answers: &[OttlaOpenTransactionsResponse],
    coordinators: usize,
) -> Option<BTreeSet<i32>> {
    let answered = BTreeSet::from_iter(answers.iter().flat_map(|it| &it.coordinators));
    let known = answers.iter().flat_map(|it| &it.known);
    let is_complete = (0..).take(coordinators).all(|it| answered.contains(&it));
    is_complete.then(|| known.copied().collect())
}

/// Abort those of the `denied` transactions that are still open. What fails is tried again in the next round.
async fn abort(broker: &Broker, denied: &[&Transaction]) {
    let open = search_partitions(broker, open_in).await;
    let mut aborted = Vec::new();
    let mut markers = Vec::new();
    for transaction in denied {
        if let Some(marker) = open.get(transaction) {
            let TopicPartition { topic, partition } = &transaction.partition;
            markers.push((*marker, topic.as_str(), partition.0));
            aborted.push(transaction);
        }
    }
    let writer = broker.transactions().marker_writer();
    let deadline = Some(Instant::now() + TIME_LIMIT);
    let results = writer.write_together(&markers, deadline).await;
    for (transaction, result) in aborted.into_iter().zip(results) {
        if result.is_ok() {
            ottla_runtime::warn!(partition = %transaction.partition, producer = %transaction.producer_id,
                offset = %transaction.first_offset, "aborted a transaction that was open in the restored backup");
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::PartitionIndex;

    use super::*;

    fn at(first_offset: i64) -> Transaction {
        Transaction {
            partition: TopicPartition {
                topic: "t".to_owned(),
                partition: PartitionIndex(0),
            },
            producer_id: ProducerId(1),
            first_offset: Offset(first_offset),
        }
    }

    /// Returns whether the coordinators were asked, and whether the transaction hangs.
    fn play(watched: &mut Watched, first_offset: i64, is_known: bool) -> (bool, bool) {
        let due = watched.begin_round([at(first_offset)].into_iter());
        due.iter().for_each(|it| watched.note_answer(it, is_known));
        (!due.is_empty(), watched.hanging().count() > 0)
    }

    #[test]
    fn a_transaction_hangs_once_it_has_outlasted_a_denial() {
        let mut watched = Watched::default();
        let rounds = [5, 5, 6, 6, 6, 7].map(|offset| play(&mut watched, offset, false));
        let new = (false, false);
        let denied = (true, false);
        let hangs = (true, true);
        assert_eq!(rounds, [new, denied, new, denied, hangs, new]);
    }

    #[test]
    fn a_long_transaction_is_checked_less_and_less_often() {
        let mut watched = Watched::default();
        let asked = Vec::from_iter((0..50).filter(|_| play(&mut watched, 5, true).0));
        assert_eq!(asked, [1, 2, 4, 8, 16, 32, 48]);
    }

    #[test]
    fn nothing_is_concluded_without_the_answer_of_every_coordinator() {
        let answer = |coordinators: &[i32], known: &[i32]| OttlaOpenTransactionsResponse {
            error_code: 0,
            coordinators: coordinators.to_vec(),
            known: known.to_vec(),
        };
        let incomplete = [answer(&[0, 2], &[]), answer(&[2], &[4])];
        assert_eq!(known_if_complete(&incomplete, 3), None);
        let complete = [answer(&[0, 2], &[]), answer(&[1], &[4])];
        assert_eq!(known_if_complete(&complete, 3), Some(BTreeSet::from([4])));
    }
}
