//! Metrics of the limits on metadata, groups, transactions and producer ids.
//!
//! Nothing keeps an exact count of the metadata and of the producers, so they are measured for a scrape. That takes long on a
//! large broker, and waits for the lock of each log. It therefore runs on a thread of its own, for a small part of the time,
//! and a scrape that it keeps waiting reports the previous result.

use std::sync::{Arc, Mutex, Weak, mpsc};
use std::thread;
use std::time::Duration;

use ottla_controller::size_limit;
use ottla_node::broker::producer_limit::count_producers;
use ottla_node::broker::{Broker, Role};
use ottla_storage::lock::lock;
use ottla_telemetry::problem::Problems;
use ottla_telemetry::{Collect, LimitUsage, Page};

/// How long a scrape waits for a measurement.
const TIMEOUT: Duration = Duration::from_millis(250);
/// After a measurement, the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 20;

const PRODUCERS: &str = "producer_ids_bytes";

/// Collects the use of these limits.
pub(super) struct LimitSamples {
    /// Weak, because the broker owns the telemetry that owns this.
    broker: Weak<Broker>,
    latest: Arc<Mutex<Measurement>>,
}

#[derive(Default)]
struct Measurement {
    limits: Vec<(&'static str, LimitUsage)>,
    /// When the next one may begin, by the monotonic clock.
    next: Duration,
}

impl LimitSamples {
    pub(super) fn new(broker: &Arc<Broker>) -> Self {
        Self {
            broker: Arc::downgrade(broker),
            latest: Arc::default(),
        }
    }

    /// Measures again if it is time to, and waits a little for the result.
    fn refresh(&self, broker: &Broker, now: Duration) {
        {
            let mut latest = lock(&self.latest);
            if now < latest.next {
                return;
            }
            latest.next = Duration::MAX;
        }
        let (config, clock) = (Arc::clone(&broker.config), Arc::clone(&broker.clock));
        let (image, latest) = (broker.metadata.image(), Arc::clone(&self.latest));
        let producers = match &broker.role {
            Role::Broker(parts) => Some((
                Arc::clone(&parts.partitions),
                parts.producer_limit.usage_of(),
            )),
            Role::Controller(_) => None,
        };
        let (done, is_done) = mpsc::channel();
        let measure = move || {
            let mut limits = Vec::new();
            // Each controller reports the limit that it would apply as the active one.
            if !config.joins_cluster() {
                limits.extend(size_limit::usage(&image, &config));
            }
            if let Some((partitions, usage_of)) = producers {
                limits.push((PRODUCERS, usage_of(count_producers(&partitions))));
            }
            let next = now + clock.monotonic().saturating_sub(now) * PAUSE_FACTOR;
            *lock(&latest) = Measurement { limits, next };
            let _unless_too_late = done.send(());
        };
        match thread::Builder::new()
            .name("limits".to_owned())
            .spawn(measure)
        {
            Ok(_) => is_done.recv_timeout(TIMEOUT).unwrap_or_default(),
            Err(_) => lock(&self.latest).next = now,
        }
    }
}

impl Collect for LimitSamples {
    fn collect(&self, page: &mut Page) {
        let Some(broker) = self.broker.upgrade() else {
            return;
        };
        if let Role::Broker(parts) = &broker.role {
            parts.groups.write_limits(page);
            parts.transactions.write_limits(page);
        }
        self.refresh(&broker, page.monotonic);
        for (limit, usage) in &lock(&self.latest).limits {
            let refusal = match &broker.role {
                Role::Broker(parts) if *limit == PRODUCERS => parts.producer_limit.recent_refusal(),
                _ => None,
            };
            usage.write_with_refusal(limit, refusal, page);
        }
    }

    fn find_problems(&self, found: &mut Problems) {
        found.add_limits(|page| self.collect(page));
    }
}
