//! The metrics of tiered storage, and its warning on `/readyz` and the status page.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use ottla_telemetry::{Collect, Name, Page, Telemetry};
use ottla_tiering::{Host, RemoteLogManager};

use super::{BrokerHost, upkeep};

/// Weak, because the partitions own the telemetry that owns this.
struct Monitor {
    manager: Weak<RemoteLogManager>,
    host: Weak<BrokerHost>,
}

pub(super) fn register(
    telemetry: &Telemetry,
    manager: &Arc<RemoteLogManager>,
    host: &Arc<BrokerHost>,
) {
    let monitor = Arc::new(Monitor {
        manager: Arc::downgrade(manager),
        host: Arc::downgrade(host),
    });
    telemetry.add(Arc::clone(&monitor) as _);
    let check = move || monitor.problem().map_or(Ok(()), Err);
    telemetry.health.add_warning("tiered storage", check);
}

impl Monitor {
    fn problem(&self) -> Option<String> {
        let (manager, host) = (self.manager.upgrade()?, self.host.upgrade()?);
        if host.is_read_only() {
            let what = "the broker runs on a backup, so it copies and deletes nothing until `ottla remote adopt`";
            return Some(what.into());
        }
        manager
            .problem()
            .or_else(|| upkeep::problem(&host.metadata))
    }
}

impl Collect for Monitor {
    fn collect(&self, page: &mut Page) {
        let Some(manager) = self.manager.upgrade() else {
            return;
        };
        let (status, tier) = (manager.status(), manager.tier());
        let (counters, (cache_bytes, cache_files)) = (tier.counters(), tier.cache_usage());
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        for (name, value) in [
            (Name::CopyBytes, count(&counters.copy_bytes)),
            (Name::CopyRequests, count(&counters.copy_requests)),
            (Name::CopyErrors, count(&counters.copy_errors)),
            (Name::CopyLagBytes, status.lag_bytes),
            (Name::CopyLagSegments, status.lag_segments),
            (Name::FetchBytes, count(&counters.fetch_bytes)),
            (Name::FetchRequests, count(&counters.fetch_requests)),
            (Name::FetchErrors, count(&counters.fetch_errors)),
            (Name::DeleteRequests, count(&counters.delete_requests)),
            (Name::DeleteErrors, count(&counters.delete_errors)),
            (Name::LogSizeBytes, status.bytes),
            (Name::LogMetadataCount, status.segments),
            (Name::CacheBytes, cache_bytes),
            (Name::CacheFiles, cache_files),
            (Name::FailingPartitions, status.failing_partitions),
            (Name::InvalidRecords, count(&counters.invalid_records)),
        ] {
            page.integer(name, &[], value);
        }
    }
}
