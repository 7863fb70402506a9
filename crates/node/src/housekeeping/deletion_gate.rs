//! Holds back retention and compaction after a start, until the node knows what they go by: its configs and the time.
//!
//! The configs are current once the controller has let the broker in. The clock is known once other brokers have told
//! theirs. These may be down, so the gate does not wait for them longer than one interval between two retention checks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_metadata::cache::MetadataCache;
use ottla_metadata::incarnation::is_ottla;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::BrokerId;
use ottla_telemetry::Telemetry;
use tokio::time::Instant;

use crate::broker::Broker;

/// The number of other clocks that can overrule this broker's.
const WITNESSES: usize = 2;
/// Brokers that run are waited for at least this long. They are asked again every ten seconds.
const ANSWER_TIME: Duration = Duration::from_secs(15);
/// Interval between two looks at a closed gate.
const PERIOD: Duration = Duration::from_millis(50);

/// It opens once, and then stays open.
pub(super) struct DeletionGate {
    telemetry: Arc<Telemetry>,
    metadata: Arc<MetadataCache>,
    partitions: Arc<PartitionManager>,
    own_id: BrokerId,
    check_interval: Duration,
    running_since: OnceLock<Instant>,
    is_open: AtomicBool,
}

impl DeletionGate {
    pub(super) fn for_broker(broker: &Broker) -> Self {
        let interval_ms = broker.config().log.log_retention_check_interval_ms;
        Self {
            telemetry: Arc::clone(broker.telemetry()),
            metadata: Arc::clone(&broker.metadata().cache),
            partitions: Arc::clone(broker.partitions()),
            own_id: broker.config().node_id(),
            check_interval: Duration::from_millis(interval_ms.unsigned_abs()),
            running_since: OnceLock::new(),
            is_open: AtomicBool::new(false),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        if !self.is_open.load(Ordering::Relaxed) && self.telemetry.is_running() {
            let waited = self.running_since.get_or_init(Instant::now).elapsed();
            if waited >= self.witnesses().patience(self.check_interval) {
                self.is_open.store(true, Ordering::Relaxed);
            }
        }
        self.is_open.load(Ordering::Relaxed)
    }

    /// Wait until it is open.
    pub(super) async fn opened(self) {
        while !self.is_open() {
            tokio::time::sleep(PERIOD).await;
        }
    }

    fn witnesses(&self) -> Witnesses {
        let image = self.metadata.image();
        let others =
            || (image.cluster.brokers()).filter(|it| it.id() != self.own_id && is_ottla(it));
        Witnesses {
            registered: others().count(),
            running: others().filter(|it| !it.record().fenced).count(),
            heard: self.partitions.cluster_clock().known().len(),
        }
    }
}

/// The numbers of other brokers that can tell the time.
struct Witnesses {
    registered: usize,
    running: usize,
    heard: usize,
}

impl Witnesses {
    /// How long to wait for more of them.
    fn patience(&self, check_interval: Duration) -> Duration {
        if self.heard < self.running.min(WITNESSES) {
            check_interval.max(ANSWER_TIME)
        } else if self.heard == 0 && self.registered > 0 {
            check_interval
        } else {
            Duration::ZERO
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_waits_for_the_clocks_of_others_but_not_for_ever() {
        let patience_s = |registered, running, heard, interval_s| {
            let witnesses = Witnesses {
                registered,
                running,
                heard,
            };
            (witnesses.patience(Duration::from_secs(interval_s))).as_secs()
        };
        assert_eq!(patience_s(0, 0, 0, 300), 0, "a single node");
        assert_eq!(patience_s(5, 5, 2, 300), 0, "enough have answered");
        assert_eq!(patience_s(2, 1, 1, 300), 0, "the third node is down");
        assert_eq!(patience_s(2, 2, 1, 300), 300, "an answer is missing");
        assert_eq!(patience_s(2, 0, 0, 300), 300, "the first node to start");
        assert_eq!(patience_s(2, 2, 0, 1), 15);
        assert_eq!(patience_s(2, 0, 0, 1), 1);
    }
}
