//! What the active controller of a cluster does from time to time (`PeriodicTaskControlManager`).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::broker::Broker;
use crate::computation::spawn;
use crate::metadata::controller_client::ControllerClient;
use crate::metadata::controller_server::ControllerServer;

/// Interval between checks for partitions that need an unclean election, as in Apache Kafka.
const UNCLEAN_PERIOD: Duration = Duration::from_secs(300);
/// Number of checks for expired sessions within `broker.session.timeout.ms`.
const CHECKS_PER_SESSION: u32 = 8;

#[derive(Clone, Copy, Debug)]
enum Task {
    FenceStaleBrokers,
    ElectPreferred,
    ElectUnclean,
    /// Brokers measure their lag by the age of the last record.
    WriteNoOp,
}

/// Starts the tasks if this node controls a cluster. They end when the shutdown is requested.
pub(super) fn start(broker: &Broker) {
    let Some(server) = broker.controller_server() else {
        return;
    };
    let (replication, quorum) = (&broker.config().replication, &broker.config().quorum);
    let seconds = replication
        .leader_imbalance_check_interval_seconds
        .unsigned_abs();
    let idle = Duration::from_millis(quorum.metadata_max_idle_interval_ms.unsigned_abs().into());
    let check = (server.session_timeout() / CHECKS_PER_SESSION).max(Duration::from_millis(1));
    let tasks = [
        (Task::FenceStaleBrokers, check, true),
        (
            Task::ElectPreferred,
            Duration::from_secs(seconds),
            replication.auto_leader_rebalance_enable,
        ),
        (Task::ElectUnclean, UNCLEAN_PERIOD, true),
        (Task::WriteNoOp, idle, !idle.is_zero()),
    ];
    for (task, period, _) in tasks.into_iter().filter(|(.., is_enabled)| *is_enabled) {
        let (server, controller) = (Arc::clone(server), broker.metadata().controller.clone());
        let shutdown = broker.shutdown().clone();
        spawn::task(async move {
            tokio::select! {
                biased;
                () = shutdown.requested() => {}
                () = task.repeat(period, &server, &controller) => {}
            }
        });
    }
}

impl Task {
    /// A round that is not committed is made up for by the next one.
    async fn repeat(
        self,
        period: Duration,
        server: &ControllerServer,
        controller: &ControllerClient,
    ) {
        loop {
            let before = server.log.high_watermark();
            sleep(period).await;
            match self {
                Self::FenceStaleBrokers => server.fence_stale_brokers().await,
                Self::ElectPreferred => {
                    if let Ok(partitions @ 1..) = controller.elect_preferred_leaders().await {
                        tracing::info!(
                            partitions,
                            "gave leaderships back to the preferred replicas"
                        );
                    }
                }
                Self::ElectUnclean => {
                    if let Ok(partitions @ 1..) = controller.elect_unclean_leaders().await {
                        tracing::warn!(
                            partitions,
                            "elected leaders that may lack records (unclean.leader.election.enable)"
                        );
                    }
                }
                Self::WriteNoOp if server.log.high_watermark() == before => {
                    let _ = controller.write_no_op().await;
                }
                Self::WriteNoOp => {}
            }
        }
    }
}
