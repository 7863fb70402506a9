//! What a controller does from time to time (`PeriodicTaskControlManager`). Most are for the active one.

use std::sync::Arc;
use std::time::Duration;

use ottla_controller::server::ControllerServer;
use ottla_runtime::computation::spawn;
use ottla_telemetry::events::words::counted;
use ottla_telemetry::events::{Action, NewEvent};
use tokio::time::sleep;

use crate::broker::Broker;

/// Number of checks for expired sessions within `broker.session.timeout.ms`.
const CHECKS_PER_SESSION: u32 = 8;
/// The longest time between two checks for brokers that have failed.
const MAX_CHECK_PERIOD: Duration = Duration::from_millis(100);
/// The shortest time between two comparisons of the logs that brokers report.
const COMPARISON_PERIOD: Duration = Duration::from_millis(20);
/// The time between two looks for something to heal.
const HEALING_PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Task {
    FenceStaleBrokers,
    ElectByLogs,
    ElectPreferred,
    ElectUnclean,
    Heal,
    /// Brokers measure their lag by the age of the last record.
    WriteNoOp,
    Snapshot,
}

/// Starts the tasks of a voter. They end when its shutdown is requested.
pub(super) fn start(broker: &Broker) {
    let Some(server) = broker.controller_server() else {
        return;
    };
    let config = broker.config();
    let snapshot_ms = config.quorum.metadata_log_max_snapshot_interval_ms;
    let snapshots = (snapshot_ms > 0).then(|| Duration::from_millis(snapshot_ms.unsigned_abs()));
    let check = server.session_timeout() / CHECKS_PER_SESSION;
    let check = check.clamp(Duration::from_millis(1), MAX_CHECK_PERIOD);
    let tasks = [
        (Task::FenceStaleBrokers, Some(check)),
        (Task::ElectByLogs, Some(COMPARISON_PERIOD)),
        (
            Task::ElectPreferred,
            config.leader_imbalance_check_interval(),
        ),
        (Task::ElectUnclean, Some(config.unclean_election_interval())),
        (Task::Heal, Some(HEALING_PERIOD)),
        (Task::WriteNoOp, config.metadata_max_idle_interval()),
        (Task::Snapshot, snapshots),
    ];
    for (task, period) in tasks {
        let Some(period) = period else { continue };
        let (server, shutdown) = (Arc::clone(server), broker.shutdown().clone());
        spawn::task(async move {
            tokio::select! {
                biased;
                () = shutdown.requested() => {}
                () = task.repeat(period, &server) => {}
            }
        });
    }
}

impl Task {
    /// A round that is not committed is made up for by the next one.
    async fn repeat(self, period: Duration, server: &Arc<ControllerServer>) {
        let end = || server.replica.applied().map(|applied| applied.end);
        loop {
            let before = end();
            let expiry = match self {
                Self::FenceStaleBrokers => server.until_next_expiry(),
                _ => None,
            };
            sleep(expiry.map_or(period, |expiry| expiry.min(period))).await;
            match self {
                Self::Snapshot => server.quorum.request_snapshot(),
                // Only the active controller gets reports.
                Self::ElectByLogs => server.elect_by_logs().await,
                Self::Heal => server.heal().await,
                _ if !server.is_active() => {}
                Self::FenceStaleBrokers => server.fence_stale_brokers().await,
                Self::ElectPreferred => {
                    if let Ok(partitions @ 1..) = server.elect_preferred_leaders().await {
                        ottla_runtime::info!(
                            partitions,
                            "gave leaderships back to the preferred replicas"
                        );
                    }
                }
                Self::ElectUnclean => {
                    let elected = server.decide(|it| it.elect_unclean_leaders());
                    if let Ok(partitions @ 1..) = elected.await {
                        let text = format!(
                            "elected leaders that may lack records (unclean.leader.election.enable) in {}",
                            counted(partitions, "partition")
                        );
                        (server.event_log).record(NewEvent::new(Action::UncleanElection, &text));
                    }
                }
                Self::WriteNoOp if end() == before => {
                    let _ = server.decide(|it| it.write_no_op()).await;
                }
                Self::WriteNoOp => {}
            }
        }
    }
}
