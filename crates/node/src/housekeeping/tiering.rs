//! Runs the [`RemoteLogManager`] of a broker with a remote tier, and gives it the partitions.

use std::io;
use std::sync::Arc;

use ottla_client::Brokers;
use ottla_config::dynamic::broker_number;
use ottla_config::key_name;
use ottla_metadata::service::MetadataService;
use ottla_partition::Partition;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::{LeaderEpoch, Offset, TopicId};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::backup::read_only_tier;
use ottla_storage::fs::Source;
use ottla_storage::retention::RetainedLog;
use ottla_storage::{Expiry, LogManager, OsFs, PartitionLog};
use ottla_tiering::host::Limits;
use ottla_tiering::owner::Node;
use ottla_tiering::{Host, PartitionId, Policy, RemoteLogManager, Replica, Tier};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::deletion_gate::DeletionGate;
use crate::broker::Broker;

mod metadata_topic;
mod monitoring;
mod upkeep;

/// If the broker has a tier, start its manager once all logs are `loaded`. The shutdown waits for its end.
pub fn start(broker: &Broker, brokers: Option<Arc<Brokers>>, mut loaded: watch::Receiver<bool>) {
    let Some(tier) = broker.partitions().tier() else {
        return;
    };
    let host = Arc::new(BrokerHost {
        tier: Arc::clone(tier),
        partitions: Arc::clone(broker.partitions()),
        metadata: broker.metadata().clone(),
        brokers,
        clock: Arc::clone(broker.partitions().cluster_clock()) as _,
        gate: DeletionGate::for_broker(broker),
        shutdown: broker.shutdown().clone(),
        runtime: Handle::current(),
    });
    let manager = RemoteLogManager::new(Arc::clone(tier), Arc::clone(&host) as _);
    monitoring::register(broker.telemetry(), &manager, &host);
    let (shutdown, busy) = (broker.shutdown().clone(), broker.shutdown().busy());
    drop(host);
    upkeep::start(
        broker.metadata().clone(),
        tier.settings().task_interval,
        shutdown.clone(),
    );
    spawn::task(async move {
        let is_loaded = tokio::select! {
            loaded = loaded.wait_for(|loaded| *loaded) => loaded.is_ok(),
            () = shutdown.requested() => false,
        };
        if is_loaded && let Err(error) = manager.start() {
            ottla_runtime::error!(%error, "cannot start tiered storage, stopping the broker");
            shutdown.request();
        }
        shutdown.requested().await;
        drop(spawn::blocking(move || manager.stop()).await);
        drop(busy);
    });
}

/// The broker as the tier sees it.
struct BrokerHost {
    tier: Arc<Tier>,
    partitions: Arc<PartitionManager>,
    metadata: MetadataService,
    /// In a cluster, the others.
    brokers: Option<Arc<Brokers>>,
    clock: Arc<dyn Clock>,
    gate: DeletionGate,
    shutdown: Shutdown,
    runtime: Handle,
}

impl Host for BrokerHost {
    fn tiered_partitions(&self) -> Vec<PartitionId> {
        let mut tiered = Vec::new();
        for topic in self.partitions.topics() {
            if topic.rules().tier().is_some() {
                tiered.extend(topic.partitions().map(|partition| partition.remote_id()));
            }
        }
        tiered
    }

    fn replica(&self, partition: PartitionId) -> Option<Box<dyn Replica>> {
        let topic = self.partitions.topic_by_id(partition.topic)?;
        let partition = Arc::clone(topic.replica(partition.index).ok()?);
        let policy = partition.rules().remote.as_ref()?.policy;
        Some(Box::new(TieredReplica {
            partition,
            policy,
            clock: Arc::clone(&self.clock),
            may_expire: self.gate.is_open(),
        }))
    }

    fn has_topic(&self, topic: TopicId) -> Option<bool> {
        if self.metadata.image().topics.get(topic).is_some() || self.partitions.has_in_trash(topic)
        {
            return Some(true);
        }
        // A part of the trash may be on a disk that has failed.
        let has_whole_trash =
            !self.metadata.config.is_single_node() || self.partitions.dirs().offline() == 0;
        (has_whole_trash && self.partitions.knows_deletion(topic)).then_some(false)
    }

    fn is_unknown(&self, topic: TopicId) -> bool {
        let is_current = self.metadata.config.is_single_node()
            || (self.metadata.cache.observed()).is_some_and(|quorum| quorum.is_answering);
        is_current && self.has_topic(topic).is_none() && !self.partitions.knows_deletion(topic)
    }

    fn logs(&self) -> &LogManager {
        self.partitions.logs()
    }

    fn is_read_only(&self) -> bool {
        (self.logs().dirs()).any(|dir| read_only_tier::is_marked(&OsFs, dir.path()))
    }

    fn node(&self) -> Node {
        Node {
            cluster: self.metadata.cluster_id.to_string(),
            id: self.metadata.node_id(),
            dirs: self.metadata.config.log_dirs(),
        }
    }

    fn limits(&self) -> Limits {
        let image = self.metadata.image();
        let layers = self.metadata.layers(&image, &());
        let rate = |name| broker_number(name, &layers).unsigned_abs();
        let mut dirs = self.logs().dirs().enumerate();
        let is_disk_tight = dirs.any(|(index, dir)| {
            let is_tight = |free| self.partitions.dirs().space(index).is_tight(free);
            self.tier.settings().cache_dir.starts_with(dir.path())
                && dir.available().is_ok_and(is_tight)
        });
        Limits {
            copy_rate: rate(key_name!("remote.log.manager.copy.max.bytes.per.second")),
            fetch_rate: rate(key_name!("remote.log.manager.fetch.max.bytes.per.second")),
            is_disk_tight,
        }
    }
}

/// A partition for one turn.
struct TieredReplica {
    partition: Arc<Partition>,
    policy: Policy,
    clock: Arc<dyn Clock>,
    may_expire: bool,
}

impl Replica for TieredReplica {
    fn log(&self) -> &Arc<PartitionLog> {
        self.partition.log()
    }

    fn report_damage(&self, base: Offset) -> bool {
        self.partition.suspect(base);
        self.partition.is_beyond_repair(base)
    }

    fn policy(&self) -> Policy {
        self.policy
    }

    fn leads_in(&self) -> Option<LeaderEpoch> {
        let assignment = self.partition.assignment();
        assignment.is_leader().then_some(assignment.leader_epoch)
    }

    fn high_watermark(&self) -> Offset {
        self.partition.offsets().high_watermark
    }

    fn last_stable_offset(&self) -> Offset {
        self.partition.offsets().last_stable
    }

    fn visible_end(&self) -> io::Result<Offset> {
        let visible = self.partition.visible_via(Source::Disk, self.clock.now());
        Ok(visible.map_err(io::Error::other)?.offsets.high_watermark)
    }

    fn expire(&self, expiry: Expiry) -> io::Result<()> {
        self.partition.expire_tiered(expiry, self.clock.now())
    }

    fn apply_retention(&self, records: &dyn RetainedLog) -> io::Result<()> {
        if !self.may_expire {
            return Ok(());
        }
        (self.partition.apply_retention(records, self.clock.now())).map_err(io::Error::other)
    }
}
