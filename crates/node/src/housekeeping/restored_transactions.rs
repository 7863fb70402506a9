//! Reports the open transactions in a restored broker's logs if the cluster has not fenced their producers.
//!
//! Such a transaction may have been aborted after the backup, and its producer's next commit would make its records
//! visible. The coordinator cannot tell, so the transaction is a problem until it ends.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_client::mirror::batches::is_mirrored;
use ottla_metadata::restore::ClusterRestore;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::{Offset, ProducerId, TopicPartition};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::{Kind, Problem, Problems, Subject};
use ottla_telemetry::{Collect, Page};
use tokio::time::sleep;

use super::search_partitions;
use crate::broker::Broker;

/// The time between two checks for transactions that have ended.
const PERIOD: Duration = Duration::from_secs(1);

/// A partition, a producer, and the first offset of its transaction there.
type Transaction = (TopicPartition, ProducerId, Offset);

/// The transactions from the backup that are still open.
struct Restored(Mutex<BTreeSet<Transaction>>);

impl Collect for Restored {
    fn collect(&self, _: &mut Page) {}

    fn find_problems(&self, found: &mut Problems) {
        found.extend(lock(&self.0).iter().map(problem));
    }
}

fn problem((partition, producer_id, first_offset): &Transaction) -> Problem {
    let text = format!(
        "a transaction of producer {producer_id} is open in the restored backup of {partition}"
    );
    let subject = Subject::Partition(partition.to_string());
    Problem::new(Kind::TransactionHanging, subject, text)
        .with_detail(format!(
            "it is open from offset {first_offset}, and its producer is not fenced"
        ))
        .with_advice(
            "If the backup is of a running cluster, the producer's next commit can make aborted records visible. Keep the \
             producer stopped, and recover the quorum again with `--transactions abort`: see docs/backup.md. If the whole \
             cluster was stopped for its backups, wait until the transaction ends.",
        )
}

/// Call this when the logs are open, and before the broker leads any of them.
pub async fn start(broker: &Arc<Broker>) {
    if ClusterRestore::from_image(&broker.metadata().image()).is_some() {
        return;
    }
    let open = search_partitions(broker, open_in).await;
    if open.is_empty() {
        return;
    }
    ottla_runtime::warn!(
        transactions = open.len(),
        "the restored backup has open transactions whose producers are not fenced: see `ottla cluster status`"
    );
    let restored = Arc::new(Restored(Mutex::new(open)));
    broker.telemetry().add(Arc::clone(&restored) as _);
    let busy = broker.shutdown().busy();
    let broker = Arc::clone(broker);
    spawn::task(async move {
        let work = async {
            while !lock(&restored.0).is_empty() {
                sleep(PERIOD).await;
                let open = search_partitions(&broker, open_in).await;
                lock(&restored.0).retain(|it| open.contains(it));
            }
        };
        tokio::select! {
            () = broker.shutdown().requested() => {}
            () = work => {}
        }
        drop((broker, busy));
    });
}

/// Those of followers count too, because any restored replica can be elected.
fn open_in(partitions: &PartitionManager) -> BTreeSet<Transaction> {
    let mut open = BTreeSet::new();
    for replica in partitions.logs().list() {
        let log = replica.lock();
        for (producer_id, entry) in log.producers().open_transactions() {
            let first = entry.txn_first_offset.filter(|_| !is_mirrored(producer_id));
            open.extend(first.map(|it| (replica.topic_partition().clone(), producer_id, it)));
        }
    }
    open
}
