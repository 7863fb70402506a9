//! Removes expired delegation tokens from the metadata.

use std::sync::Arc;
use std::time::Duration;

use ottla_runtime::computation::spawn;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::broker::Broker;

/// Checks for expired tokens every `delegation.token.expiry.check.interval.ms` until the shutdown is requested.
pub(super) fn start(broker: &Arc<Broker>) {
    if !broker.metadata().image().delegation_tokens.is_enabled() {
        return;
    }
    let settings = &broker.config().security;
    let ms = settings.delegation_token_expiry_check_interval_ms;
    let period = Duration::from_millis(ms.unsigned_abs());
    let (controller, shutdown) = (
        broker.metadata().controller.clone(),
        broker.shutdown().clone(),
    );
    spawn::task(async move {
        let mut ticks = interval_at(Instant::now() + period, period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = shutdown.requested() => return,
                _ = ticks.tick() => {}
            }
            // One change does not remove any number of tokens.
            while let Ok(count @ 1..) = controller.remove_expired_delegation_tokens().await {
                ottla_runtime::info!(count, "removed expired delegation tokens");
            }
        }
    });
}
