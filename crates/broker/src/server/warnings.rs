//! Warnings in `/readyz`: partitions and coordinators that the broker cannot serve although it is running.

use std::sync::Arc;

use ottla_node::broker::Broker;

/// Registers warning checks for partitions and coordinators.
pub(super) fn register(broker: &Broker) {
    let health = &broker.telemetry.health;
    health.add_warning(
        "partitions",
        check(&broker.parts().partitions, |partitions| {
            partitions.offline_summary()
        }),
    );
    let lost = check(&broker.parts().partitions, |it| it.lost_metadata_summary());
    if lost().is_err() {
        health.add_warning("metadata", lost);
    }
    if !broker.config.is_single_node() {
        let truncated = check(&broker.parts().partitions, |it| it.truncation_summary());
        health.add_warning("replicas", truncated);
    }
    health.add_warning(
        "groups",
        check(&broker.parts().groups, |groups| groups.failure()),
    );
    let shares = check(&broker.parts().shares, |shares| shares.failure());
    health.add_warning("share groups", shares);
    let transactions = check(&broker.parts().transactions, |transactions| {
        transactions.failure()
    });
    health.add_warning("transactions", transactions);
}

/// Weak, because the partitions own the telemetry that owns this.
fn check<T: Send + Sync + 'static>(
    of: &Arc<T>,
    failure: fn(&T) -> Option<String>,
) -> impl Fn() -> Result<(), String> + Send + Sync + 'static {
    let of = Arc::downgrade(of);
    move || match of.upgrade().and_then(|of| failure(&of)) {
        None => Ok(()),
        Some(failure) => Err(failure),
    }
}
