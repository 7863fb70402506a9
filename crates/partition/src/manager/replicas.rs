//! Partitions with replicas on other brokers: their events, and the periodic jobs for them.

use std::sync::Arc;

use ottla_storage::lock::lock;
use ottla_telemetry::sample::ReplicationSample;
use tokio::sync::mpsc;

use super::PartitionManager;
use crate::Partition;
use crate::replication::ReplicaEvent;
use crate::throttling::ReplicationQuotas;

impl PartitionManager {
    /// What the partitions want from other brokers. `None` if somebody has taken it already.
    pub fn take_replica_events(&self) -> Option<mpsc::UnboundedReceiver<ReplicaEvent>> {
        lock(&self.replica_events).take()
    }

    /// The open partitions with replicas on other brokers, too.
    pub(super) fn with_other_replicas(&self) -> Vec<Arc<Partition>> {
        let topics = self.topics();
        let partitions = topics.iter().flat_map(|topic| topic.with_other_replicas());
        partitions.cloned().collect()
    }

    /// The limits on the bandwidth of replication.
    pub fn replication_quotas(&self) -> &ReplicationQuotas {
        &self.replicas.quotas
    }

    /// Count record bytes that were fetched from a leader.
    pub fn count_replicated(&self, bytes: u64) {
        self.telemetry.topics.replicated_in(bytes);
    }

    /// The state of replication, for metrics.
    pub fn replication_sample(&self) -> ReplicationSample {
        let partitions = self.with_other_replicas();
        let lags = partitions.iter().map(|partition| partition.lag());
        ReplicationSample {
            max_lag: lags.max().unwrap_or(0),
            ..self.replicas.isr_updates()
        }
    }

    /// Remove replicas from the ISR that are not caught up. To be called at least twice per `replica.lag.time.max.ms`.
    pub fn shrink_isrs(&self) {
        (self.with_other_replicas().iter()).for_each(|partition| partition.shrink_isr());
    }

    /// Note that the compacted replicas in the ISR are current, also those that get no records. To be called every second
    /// while the broker's metadata are up to date.
    pub fn note_current_replicas(&self) {
        for topic in self.compacted_topics() {
            for partition in topic.with_other_replicas() {
                let known = (topic.slot(partition.id.partition)).and_then(|it| it.registration());
                if known.is_some_and(|it| it.isr.contains(&self.config.node_id())) {
                    partition.note_current(self.now());
                }
            }
        }
    }

    /// Have replicas that cannot be written reported to the controller, and those that can be written again. Slow ones
    /// give way. To be called every second. While all is well, it looks at no replica.
    pub fn check_replicas(&self) {
        self.note_lost_records();
        self.kept_tails.check(&self.logs);
        let slow = &self.replicas.slow_brokers;
        let (have_changed, slow) = (slow.check(self.clock.monotonic()), slow.ids().to_vec());
        let is_slow = slow.contains(&self.config.node_id());
        let failures = self.logs.dir_failures().map(|dir| dir.count()).sum();
        if !self.replicas.take_check(failures) && !have_changed && slow.is_empty() {
            return;
        }
        for topic in self.topics() {
            let mut is_due = topic.has_offline_replica() || have_changed || is_slow;
            for partition in topic.with_other_replicas() {
                if !slow.is_empty() {
                    partition.shrink_isr();
                }
                if have_changed {
                    // A follower that has recovered joins the ISR at its next fetch, also if there are no new records.
                    partition.waiters().wake_all();
                }
                is_due |= partition.check_write_health();
                if partition.log().failure().is_some() {
                    // Within a fetch session the leader would go on seeing the last offset that was reported.
                    let event = ReplicaEvent::StopFollowing(Arc::clone(partition));
                    self.replicas.send(event);
                    self.replace_vanished(partition);
                }
            }
            if is_due {
                self.check_directories([topic.id]);
                self.replicas.request_check();
            }
        }
    }

    /// Panic if the next [`Self::check_replicas`] would pass over a replica that cannot be written.
    #[cfg(any(test, feature = "testing"))]
    pub fn assert_no_replica_is_missed(&self) {
        let failures = self.logs.dir_failures().map(|dir| dir.count()).sum();
        if self.replicas.take_check(failures) {
            return self.replicas.request_check();
        }
        for topic in self.topics() {
            assert!(!topic.has_offline_replica());
            assert!(
                !topic
                    .with_other_replicas()
                    .any(|it| it.check_write_health())
            );
        }
    }

    /// Checkpoint the high watermarks of partitions with several replicas. In a cluster, also those of the others: they
    /// may get replicas while this broker is down, and it must still know what was committed. Idle partitions commit
    /// their last records with acks=1, for the next checkpoint.
    pub fn checkpoint_high_watermarks(&self) {
        let partitions = if self.config.is_single_node() {
            self.with_other_replicas()
        } else {
            let topics = self.topics();
            let all = topics.iter().flat_map(|topic| topic.partitions());
            all.cloned().collect()
        };
        let offsets: Vec<_> = (partitions.iter())
            .map(|partition| {
                (
                    Arc::clone(partition.log()),
                    partition.offsets().high_watermark,
                )
            })
            .collect();
        if let Err(error) = self.logs.checkpoint_high_watermarks(&offsets) {
            ottla_runtime::error!(%error, "cannot checkpoint high watermarks");
        }
    }
}
