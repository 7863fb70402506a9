//! Starts the jobs that find damaged replicas and a wrong clock, and that repair the replicas.

use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_client::Brokers;
use ottla_partition::disk_health::Ailment;
use ottla_partition::manager::PartitionManager;
use ottla_replication::replica::health_exchange::HealthExchange;
use ottla_replication::replica::removed_replicas::RemovedReplicaCheck;
use ottla_replication::replica::repair::{Repair, fetch_from};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::catalogue::Name;
use ottla_telemetry::problem::Problems;
use ottla_telemetry::{Collect, Page};

use super::scheduler;
use crate::broker::Broker;

const PERIOD: Duration = Duration::from_secs(1);

/// The jobs end when the shutdown of the broker is requested. `brokers` are the others in a cluster.
pub fn start(broker: &Arc<Broker>, brokers: Option<Arc<Brokers>>) {
    let (partitions, shutdown) = (broker.partitions(), broker.shutdown());
    let (metadata, own_id) = (&broker.metadata().cache, broker.metadata().node_id());
    let metrics = HealthMetrics(Arc::downgrade(partitions));
    broker.telemetry().add(Arc::new(metrics));
    let scrubbing = Arc::clone(broker);
    scheduler::every("scrub", PERIOD, shutdown, move || {
        let image = scrubbing.metadata().cache.image();
        let epoch = &scrubbing.metadata().broker_epoch;
        let own = image.cluster.broker(own_id);
        // A broker that starts or is cut off may still see itself in ISRs that it has left.
        if own.is_some_and(|it| it.epoch() == epoch.get() && it.is_active())
            && epoch.lease().is_valid(scrubbing.clock().monotonic())
            && !epoch.lease().is_given_up()
        {
            scrubbing.partitions().note_current_replicas();
        }
        (scrubbing.partitions()).scrub(&image, &|| scrubbing.shutdown().is_requested());
    });
    let repair = Repair {
        partitions: Arc::clone(partitions),
        metadata: Arc::clone(metadata),
        own_id,
        fetch: fetch_from(brokers.clone(), shutdown.clone()),
        events: Arc::clone(&broker.telemetry().events),
        shutdown: shutdown.clone(),
    };
    scheduler::every("repair", PERIOD, shutdown, move || repair.run());
    let Some(brokers) = brokers else { return };
    let removed = RemovedReplicaCheck {
        partitions: Arc::clone(partitions),
        metadata: Arc::clone(metadata),
        own_id,
        brokers: Arc::clone(&brokers),
        runtime: tokio::runtime::Handle::current(),
        shutdown: shutdown.clone(),
    };
    scheduler::every("removed replicas", PERIOD, shutdown, move || removed.run());
    let exchange = HealthExchange {
        partitions: Arc::clone(partitions),
        metadata: Arc::clone(metadata),
        own_id,
        brokers,
        clock: Arc::clone(broker.clock()),
    };
    let (shutdown, busy) = (shutdown.clone(), shutdown.busy());
    spawn::task(async move {
        tokio::select! {
            () = exchange.run() => {}
            () = shutdown.requested() => {}
        }
        drop(exchange);
        drop(busy);
    });
}

/// Weak, because the partitions own the telemetry that owns this.
struct HealthMetrics(Weak<PartitionManager>);

impl Collect for HealthMetrics {
    fn collect(&self, page: &mut Page) {
        let Some(partitions) = self.0.upgrade() else {
            return;
        };
        let health = partitions.replica_health();
        let clock_error = health.clock_error_ms.unwrap_or(0) / 1000;
        page.labelled(Name::DamagedReplicas, &[], health.damaged as i64);
        page.labelled(
            Name::MendedSegments,
            &[],
            health.mended_segments.cast_signed(),
        );
        page.labelled(Name::ClockError, &[], clock_error);
        for (path, ailment) in lock(partitions.disk_health()).ailments() {
            let (path, is_hung) = (path.to_string_lossy(), ailment == Some(Ailment::Hung));
            let is_slow = ailment.is_some() && !is_hung;
            page.labelled(Name::LogDirHung, &[&path], is_hung.into());
            page.labelled(Name::LogDirSlow, &[&path], is_slow.into());
        }
    }

    fn find_problems(&self, found: &mut Problems) {
        if let Some(partitions) = self.0.upgrade() {
            partitions.find_problems(found);
        }
    }
}
