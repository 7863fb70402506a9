//! Completes the return of deleted topics that was interrupted by a stop of the broker, or by an unavailable group
//! coordinator.

use std::sync::Arc;
use std::time::Duration;

use ottla_runtime::computation::spawn;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::broker::Broker;

/// Interval between two attempts.
const PERIOD: Duration = Duration::from_secs(5);

/// Try to complete the returns periodically until the shutdown is requested.
pub(super) fn start(broker: &Arc<Broker>) {
    let (partitions, groups) = (
        Arc::clone(&broker.parts().partitions),
        Arc::clone(&broker.parts().groups),
    );
    let shutdown = broker.shutdown().clone();
    spawn::task(async move {
        let mut ticks = interval_at(Instant::now() + PERIOD, PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = shutdown.requested() => return,
                _ = ticks.tick() => {}
            }
            for id in partitions.returning() {
                if let Err(error) = groups.complete_return(id).await {
                    ottla_runtime::debug!(topic = %id, %error, "the return of a deleted topic is not complete yet");
                }
            }
        }
    });
}
