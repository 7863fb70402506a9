//! Aborts copied transactions that are open in a topic that is no longer a mirror. No coordinator knows them, so they
//! would hold back `read_committed` consumers for ever.
//!
//! Their producer ids are the only evidence needed. So any leader does this, also after a crash or an election.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::mirror::batches::is_mirrored;
use ottla_partition::Partition;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::{ProducerId, Timestamp};
use ottla_protocol::record::{EndTxnMarker, ValidBatch};
use ottla_runtime::computation::spawn;

use super::dependencies::Dependencies;

/// The partitions are looked at after changes of the metadata, but at most this often.
const MIN_PERIOD: Duration = Duration::from_secs(1);
/// Without a change they are looked at this often, because a log can come back online.
const MAX_PERIOD: Duration = Duration::from_secs(60);

/// The producers whose transactions are open in the partition.
pub(super) fn open_producers(partition: &Partition) -> Vec<ProducerId> {
    if partition.reader().first_unstable_offset().is_none() {
        return Vec::new();
    }
    let log = partition.log().lock();
    log.producers()
        .open_transactions()
        .map(|(id, _)| id)
        .collect()
}

/// A marker for each copied transaction that is open in the partition.
pub(super) fn abort_markers(partition: &Partition, now: Timestamp) -> Vec<ValidBatch> {
    if partition.reader().first_unstable_offset().is_none() {
        return Vec::new();
    }
    let log = partition.log().lock();
    let open = log
        .producers()
        .open_transactions()
        .filter(|(id, _)| is_mirrored(*id));
    let markers = open.filter_map(|(id, producer)| {
        let marker = EndTxnMarker {
            committed: false,
            coordinator_epoch: producer.coordinator_epoch.max(0),
        };
        marker.batch(id, producer.epoch, now).ok()
    });
    markers.collect()
}

pub(super) async fn abort_after_promotions(broker: Arc<Dependencies>) {
    let mut published = broker.metadata.cache.subscribe();
    loop {
        tokio::time::sleep(MIN_PERIOD).await;
        published.mark_unchanged();
        let (partitions, busy) = (Arc::clone(&broker.partitions), broker.shutdown.busy());
        let is_done = spawn::blocking(move || {
            let _busy = busy;
            abort_all(&partitions)
        });
        if is_done.await.unwrap_or(false) {
            let _changed_or_late = tokio::time::timeout(MAX_PERIOD, published.changed()).await;
        }
    }
}

/// False if it has to be tried again.
pub(super) fn abort_all(partitions: &PartitionManager) -> bool {
    let (mut is_done, now) = (partitions.is_loaded(), partitions.now());
    for topic in partitions
        .topics()
        .iter()
        .filter(|topic| topic.rules().mirror.is_none())
    {
        for partition in topic.partitions().filter(|it| it.assignment().is_leader()) {
            for marker in abort_markers(partition, now) {
                let producer = marker.header().producer_id();
                let Ok(produced) = partition.append_marker(marker, now) else {
                    is_done = false;
                    continue;
                };
                ottla_runtime::warn!(partition = %partition.id, %producer, "aborted a transaction that was open when its mirror was promoted");
                if let Some(records) = produced.commit_upto {
                    partition.commit_soon(records);
                }
            }
        }
    }
    is_done
}
