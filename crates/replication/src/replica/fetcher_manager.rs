//! Starts replication, and distributes the followed partitions among fetchers: `num.replica.fetchers` for each leader
//! (`ReplicaFetcherManager`).

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_client::Brokers;
use ottla_metadata::service::MetadataService;
use ottla_partition::Partition;
use ottla_partition::leader_state::IsrProposal;
use ottla_partition::manager::PartitionManager;
use ottla_partition::replication::ReplicaEvent;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId, TopicPartition};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_telemetry::log::Repeats;
use tokio::sync::mpsc;

use crate::replica::alter_partition_manager::AlterPartitionManager;
use crate::replica::fetcher::{FetchSettings, Fetcher};
use crate::replica::fetcher_task::{Command, FetcherTask};
use crate::replica::sync_timeout::SyncTimeout;

/// Pause before a refused or unanswered AlterPartition is sent again.
const ALTER_PARTITION_BACKOFF: Duration = Duration::from_millis(50);
/// Repeated failures of a fetcher are logged at most this often.
const FAILURES_EVERY_MS: i64 = 10_000;

/// What replication needs.
pub struct Dependencies {
    /// The partitions of this broker.
    pub partitions: Arc<PartitionManager>,
    /// The cluster metadata, and the client of the controller.
    pub metadata: MetadataService,
    /// The connections to the other brokers.
    pub brokers: Arc<Brokers>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Ends the replication.
    pub shutdown: Shutdown,
}

/// Identifies a fetcher: its leader, and one of the fetchers for this leader.
type FetcherId = (BrokerId, u32);

/// Assigns followed partitions to fetchers, and starts and stops their tasks.
struct FetcherManager {
    dependencies: Dependencies,
    fetchers_per_leader: u32,
    fetchers: HashMap<FetcherId, mpsc::UnboundedSender<Command>>,
    /// The fetcher of each followed partition.
    assigned: HashMap<(TopicId, PartitionIndex), FetcherId>,
}

/// Start to replicate.
pub fn start(dependencies: Dependencies) {
    let Some(events) = dependencies.partitions.take_replica_events() else {
        return;
    };
    let (isr_changes, proposals) = mpsc::unbounded_channel();
    let (metadata, shutdown) = (dependencies.metadata.clone(), dependencies.shutdown.clone());
    let fetchers = metadata.config.thread_counts().replica_fetchers;
    let manager = FetcherManager {
        dependencies,
        fetchers_per_leader: u32::try_from(fetchers).unwrap_or(1),
        fetchers: HashMap::new(),
        assigned: HashMap::new(),
    };
    let until = shutdown.clone();
    spawn::task(async move {
        tokio::select! {
            () = manager.run(events, isr_changes) => {}
            () = until.requested() => {}
        }
    });
    spawn::task(async move {
        tokio::select! {
            () = alter_partitions(&metadata, proposals) => {}
            () = shutdown.requested() => {}
        }
    });
}

impl FetcherManager {
    async fn run(
        mut self,
        mut events: mpsc::UnboundedReceiver<ReplicaEvent>,
        isr_changes: mpsc::UnboundedSender<(Arc<Partition>, IsrProposal)>,
    ) {
        while let Some(event) = events.recv().await {
            match event {
                ReplicaEvent::Follow {
                    partition,
                    leader,
                    leader_epoch,
                } => {
                    self.stop_following(&partition);
                    if let Some(leader) = leader {
                        self.follow(partition, leader, leader_epoch);
                    }
                }
                ReplicaEvent::StopFollowing(partition) => self.stop_following(&partition),
                ReplicaEvent::AlterPartition(partition, proposal) => {
                    // The other task ends at the same time as this one.
                    let _ = isr_changes.send((partition, proposal));
                }
            }
        }
    }

    fn stop_following(&mut self, partition: &Arc<Partition>) {
        let key = (partition.topic_id, partition.id.partition);
        let fetcher = self.assigned.remove(&key);
        if let Some(fetcher) = fetcher.and_then(|fetcher| self.fetchers.get(&fetcher)) {
            let _ = fetcher.send(Command::StopFollowing(Arc::clone(partition)));
        }
    }

    fn follow(&mut self, partition: Arc<Partition>, leader: BrokerId, epoch: LeaderEpoch) {
        let id = (
            leader,
            fetcher_index(&partition.id, self.fetchers_per_leader),
        );
        let key = (partition.topic_id, partition.id.partition);
        self.assigned.insert(key, id);
        let dependencies = &self.dependencies;
        let fetcher = self.fetchers.entry(id);
        let fetcher = fetcher.or_insert_with(|| start_fetcher(dependencies, leader));
        let _ = fetcher.send(Command::Follow(partition, epoch));
    }
}

fn start_fetcher(from: &Dependencies, leader: BrokerId) -> mpsc::UnboundedSender<Command> {
    let (commands, received) = mpsc::unbounded_channel();
    let config = &from.metadata.config.replication;
    let settings = FetchSettings::new(from.metadata.node_id(), config);
    let fetcher = Fetcher::new(settings, Arc::clone(&from.partitions));
    let limit = u64::try_from(config.replica_socket_timeout_ms).unwrap_or(0);
    let task = FetcherTask {
        leader,
        metadata: from.metadata.clone(),
        brokers: Arc::clone(&from.brokers),
        fetcher: Arc::new(Mutex::new(fetcher)),
        commands: received,
        own_commands: commands.downgrade(),
        clock: Arc::clone(&from.clock),
        request_limit: Duration::from_millis(limit),
        connection: None,
        failures: Repeats::new(FAILURES_EVERY_MS),
        failing_since: None,
        sync_timeout: SyncTimeout::default(),
        shutdown: from.shutdown.clone(),
    };
    let busy = from.shutdown.busy();
    spawn::task(async move {
        task.run().await;
        drop(busy);
    });
    commands
}

/// The fetcher of a partition (`AbstractFetcherManager.getFetcherId`).
fn fetcher_index(partition: &TopicPartition, count: u32) -> u32 {
    let hash = ottla_text::java_hash(&partition.topic);
    let hash = hash.wrapping_mul(31).wrapping_add(partition.partition.0);
    // As in Java, the lowest number has no positive counterpart.
    hash.checked_abs().map_or(0, i32::unsigned_abs) % count
}

/// Send the changes of the ISR to the controller.
async fn alter_partitions(
    metadata: &MetadataService,
    mut proposals: mpsc::UnboundedReceiver<(Arc<Partition>, IsrProposal)>,
) {
    let mut manager = AlterPartitionManager::default();
    while let Some((partition, proposal)) = proposals.recv().await {
        manager.submit(partition, proposal);
        loop {
            while let Ok((partition, proposal)) = proposals.try_recv() {
                manager.submit(partition, proposal);
            }
            let next = manager.next_request(metadata.node_id(), metadata.broker_epoch.get());
            let Some((request, pending)) = next else {
                break;
            };
            let is_done = match metadata.controller.alter_partition(request).await {
                Ok(response) => manager.handle_response(pending, &response),
                Err(_) => {
                    manager.handle_failure(pending);
                    false
                }
            };
            if !is_done {
                tokio::time::sleep(ALTER_PARTITION_BACKOFF).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_distributed_as_in_apache_kafka() {
        let index = |topic: &str, partition, count| {
            let id = TopicPartition {
                topic: topic.to_owned(),
                partition: PartitionIndex(partition),
            };
            fetcher_index(&id, count)
        };
        // "t".hashCode() is 116.
        assert_eq!(index("t", 3, 1000), (31 * 116 + 3) % 1000);
        assert_eq!(index("t", 3, 1), 0);
        let used: std::collections::BTreeSet<u32> =
            (0..8).map(|at| index("orders", at, 4)).collect();
        assert_eq!(used.len(), 4);
    }
}
