//! How far a partition of a mirror has come, and why it waits or has stopped. Only its leader has this, in memory.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use ottla_client::mirror::batches::ProducerIds;
use ottla_config::mirror_topic::{Mirror, Origin};
use ottla_partition::Partition;
use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp};
use ottla_storage::lock::lock;
use ottla_telemetry::TopicCounters;

/// Why a partition could no longer be an exact copy. The cause is checked again and again, so a stop ends by itself if
/// the right source comes back.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Stop {
    #[error("the source has lost records: it ends at offset {source_end}, and the mirror at {end}")]
    Shorter { source_end: Offset, end: Offset },
    #[error("the source has lost records: it has another record at offset {0} than the mirror")]
    Differs(Offset),
    #[error("the source seems to have lost records, and offset {0} can no longer be compared")]
    Unproven(Offset),
    #[error("the source has deleted the offsets {first} to {last} before they were copied")]
    Overtaken { first: Offset, last: Offset },
    #[error(
        "the mirror was behind for longer than delete.retention.ms, so tombstones from offset {0} on may be gone"
    )]
    Compacted(Offset),
    #[error(
        "the mirror was behind for longer than delete.retention.ms, so the marker that ends an open transaction may be gone from offset {0} on. Save what the source no longer has, delete the mirror, and start it again"
    )]
    MarkerGone(Offset),
    #[error(
        "more transactions are open than the source has deleted offsets from {0} on, so they cannot all be aborted there. Delete the mirror and start it again, or resume it when the source has deleted more"
    )]
    NoRoomForAborts(Offset),
    #[error("the source has a message in the format of Kafka before 0.11 at offset {0}")]
    OldFormat(Offset),
    #[error(
        "the address of the source leads to another cluster: its id is {found}, not {expected}"
    )]
    OtherCluster { found: String, expected: String },
    #[error("the source has another topic of this name: it was deleted and created again")]
    OtherTopic,
    #[error("the source no longer tells topic ids, so it may have another topic of this name")]
    NoTopicId,
    #[error("the source does not have this partition: its topic was deleted")]
    Deleted,
}

impl Stop {
    /// Whether the operator can choose to go on.
    pub(super) fn can_resume(&self) -> bool {
        matches!(
            self,
            Self::Overtaken { .. } | Self::Compacted(_) | Self::Unproven(_)
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// The log has not been compared with the source yet.
    Starting,
    Copying,
    Waiting(String),
    Stopped(Stop),
}

#[derive(Debug)]
pub(super) struct Progress {
    pub(super) condition: Condition,
    /// The source was seen to have lost records. Copying goes on only if the last record is found to be equal. This is
    /// kept in a topic config, because compaction and retention at the source can remove the evidence.
    pub(super) has_diverged: bool,
    /// The operator has resumed the partition. That holds until it has caught up.
    pub(super) accepts_loss: bool,
    /// It has never caught up. Until then, records may expire at the source before they are copied. A topic config keeps
    /// this once the copy has taken a while.
    pub(super) is_first_copy: bool,
    /// The offsets that the first copy has passed over for that reason, under this leader.
    pub(super) expired: i64,
    /// The source's high watermark when the first copy began.
    pub(super) first_source_end: Option<Offset>,
    /// For each open transaction, the last time at which the source was seen to have records of it.
    pub(super) transactions_seen: HashMap<ProducerId, Timestamp>,
    /// The source's high watermark.
    pub(super) source_end: Option<Offset>,
    /// The log start offset that the mirror is to have.
    pub(super) start: Offset,
    /// The mirror has all records that the source got before this time, or it was empty at this time.
    pub(super) complete_at: Timestamp,
    /// Whether it is at the end of the source or close to it.
    pub(super) is_live: bool,
    /// The source's `delete.retention.ms` while the partition catches up. The copied config may be out of date then.
    pub(super) delete_retention_ms: Option<i64>,
    /// When its fetcher sent the last request that the source has answered.
    pub(super) answered_at: Timestamp,
}

impl Progress {
    /// Whether nothing was written to the source since the first copy began. Its compaction then has nothing new to do.
    pub(super) fn is_source_idle(&self) -> bool {
        self.is_first_copy
            && self.first_source_end.is_some()
            && self.first_source_end == self.source_end
    }

    /// Takes the timestamp of a copied batch as a bound: the source got all later batches after it.
    pub(super) fn record_batch_time(&mut self, timestamp: Timestamp, now: Timestamp) {
        if timestamp <= now {
            self.complete_at = self.complete_at.max(timestamp);
        }
    }
}

/// A partition of a mirror during one leader epoch of this broker.
#[derive(Debug)]
pub(super) struct LedPartition {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) led_since: Timestamp,
    pub(super) origin: Origin,
    pub(super) producer_ids: ProducerIds,
    pub(super) counters: Arc<TopicCounters>,
    progress: Mutex<Progress>,
}

impl LedPartition {
    /// May wait for the disk.
    pub(super) fn new(
        partition: &Arc<Partition>,
        mirror: &Mirror,
        counters: &Arc<TopicCounters>,
        now: Timestamp,
    ) -> Self {
        let mut progress = Progress {
            condition: Condition::Starting,
            has_diverged: mirror.diverged.contains(&partition.id.partition.0),
            accepts_loss: false,
            is_first_copy: mirror.first_copy.contains(&partition.id.partition.0)
                || partition.reader().log_end_offset() == Offset(0),
            expired: 0,
            first_source_end: None,
            transactions_seen: HashMap::new(),
            source_end: None,
            start: Offset(0),
            complete_at: mirror.origin.started.min(now),
            is_live: false,
            delete_retention_ms: None,
            answered_at: now,
        };
        progress.record_batch_time(partition.last_timestamp().unwrap_or(Timestamp::NONE), now);
        Self {
            partition: Arc::clone(partition),
            leader_epoch: partition.leader_epoch(),
            led_since: now,
            origin: mirror.origin.clone(),
            producer_ids: ProducerIds::for_cluster(&mirror.origin.cluster_id),
            counters: Arc::clone(counters),
            progress: Mutex::new(progress),
        }
    }

    /// Whether this still describes `partition`.
    pub(super) fn is_current(&self, partition: &Arc<Partition>, mirror: &Mirror) -> bool {
        Arc::ptr_eq(&self.partition, partition)
            && self.leader_epoch == partition.leader_epoch()
            && self.origin == mirror.origin
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    /// A stopped partition keeps the reason for its stop.
    pub(super) fn wait(&self, reason: &str) {
        let mut progress = self.progress();
        if !matches!(progress.condition, Condition::Stopped(_)) {
            progress.condition = Condition::Waiting(reason.to_owned());
        }
    }

    pub(super) fn stop(&self, stop: Stop) {
        let mut progress = self.progress();
        if !matches!(progress.condition, Condition::Stopped(_)) {
            ottla_runtime::error!(partition = %self.partition.id, "the mirror has stopped and keeps its records: {stop}");
        }
        progress.has_diverged |= match stop {
            Stop::Shorter { .. } | Stop::Differs(_) | Stop::Unproven(_) => true,
            // Without an id, only the records can show that a topic of this name is the same one.
            Stop::Deleted => self.origin.topic_id.is_empty(),
            _ => false,
        };
        progress.accepts_loss = false;
        progress.condition = Condition::Stopped(stop);
    }

    pub(super) fn resume(&self) {
        let mut progress = self.progress();
        if let Condition::Stopped(stop) = &progress.condition
            && stop.can_resume()
        {
            ottla_runtime::warn!(partition = %self.partition.id, "the operator has resumed the mirror, although {stop}");
            (progress.accepts_loss, progress.condition) = (true, Condition::Starting);
        }
    }
}
