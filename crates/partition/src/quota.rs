//! Client quotas: limits on the resources that clients use, and throttling of clients that exceed them.
//!
//! A client that exceeds a quota gets its response at once, with the throttle time in `throttle_time_ms`, and no
//! further request is read from its connection during that time (KIP-219). Usage is measured per group of clients that
//! share a quota ([`QuotaEntity`]), and only if there is a quota. Without quotas a request costs a single check for a
//! null pointer.
//!
//! The submodules use neither clocks nor locks: [`entity`] finds the quota of a client, [`rate`] and [`token_bucket`]
//! measure usage, [`throttle`] computes throttle times, and [`sensors`] expires unused measurements. Rules and
//! arithmetic are those of Apache Kafka 4.1 (`ClientQuotaManager`, `ClientRequestQuotaManager`,
//! `ControllerMutationQuotaManager`, `ConnectionQuotas`).

use std::fmt;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use ottla_config::QuotaSettings;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_runtime::clock::Clock;
use ottla_storage::lock::lock;

mod entity;
mod metrics;
mod mutation;
pub mod rate;
mod replication;
mod sensors;
pub mod throttle;
mod token_bucket;

pub use entity::{QuotaClient, QuotaEntity, QuotaIndex, QuotaKind};
pub use mutation::MutationQuota;
pub use replication::{ReplicationQuota, ThrottledReplicas};
pub use throttle::Throttle;

use rate::{Rate, Windows};
use sensors::Sensors;
use token_bucket::TokenBucket;

/// Maximum number of entities per quota type that are measured. Beyond that, the least recently used ones start again
/// from zero.
const MAX_SENSORS: usize = 10_000;

/// The quota that applies to a client.
#[derive(Clone, Debug)]
pub struct Limit {
    kind: QuotaKind,
    entity: QuotaEntity,
    /// Allowed usage per second.
    bound: f64,
}

/// The measurements for an entity.
#[derive(Debug)]
struct Sensor {
    used: Rate,
    /// Only for controller mutation quotas.
    tokens: TokenBucket,
    throttled_ms: Rate,
}

/// All client quotas, and their current usage.
pub struct ClientQuotas {
    clock: Arc<dyn Clock>,
    windows: Windows,
    mutation_windows: Windows,
    /// `None` if no quota is set.
    index: ArcSwapOption<QuotaIndex>,
    /// Whether there is an index. Every request asks this several times.
    is_any_set: AtomicBool,
    sensors: [Mutex<Sensors<QuotaEntity, Sensor>>; QuotaKind::ALL.len()],
    connections: Mutex<Sensors<IpAddr, Rate>>,
}

impl ClientQuotas {
    /// Starts without quotas, until a metadata image with quotas is published.
    pub fn new(settings: &QuotaSettings, clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            windows: Windows::new(
                settings.quota_window_num,
                settings.quota_window_size_seconds,
            ),
            mutation_windows: Windows::new(
                settings.controller_quota_window_num,
                settings.controller_quota_window_size_seconds,
            ),
            index: ArcSwapOption::empty(),
            is_any_set: AtomicBool::new(false),
            sensors: std::array::from_fn(|_| Mutex::new(Sensors::new(MAX_SENSORS))),
            connections: Mutex::new(Sensors::new(MAX_SENSORS)),
        }
    }

    /// The current time of the clock with which quotas are measured, ms.
    pub fn now_ms(&self) -> i64 {
        i64::try_from(self.clock.monotonic().as_millis()).unwrap_or(i64::MAX)
    }

    /// Whether any client has a quota of this type.
    #[inline]
    pub fn is_set(&self, kind: QuotaKind) -> bool {
        if !self.is_any_set.load(Ordering::Relaxed) {
            return false;
        }
        let index = self.index.load();
        index
            .as_ref()
            .is_some_and(|index| index.levels(kind).is_some())
    }

    /// The quota of type `kind` that applies to `client`.
    pub fn limit(&self, kind: QuotaKind, client: &QuotaClient<'_>) -> Option<Limit> {
        if !self.is_any_set.load(Ordering::Relaxed) {
            return None;
        }
        let index = self.index.load();
        let (entity, bound) = index.as_ref()?.levels(kind)?.find(client)?;
        Some(Limit {
            kind,
            entity,
            bound,
        })
    }

    /// Records usage of `value` and returns the resulting throttle time, ms.
    pub fn record(&self, limit: &Limit, value: f64, now_ms: i64) -> i32 {
        self.with_sensor(limit, now_ms, |sensor| {
            sensor.used.record(&self.windows, value, now_ms);
            let used = sensor.used.measure(&self.windows, now_ms);
            let window_ms = sensor.used.window_ms(&self.windows, now_ms);
            let throttle_ms = throttle::rate_throttle_ms(used, limit.bound, window_ms);
            match limit.kind {
                QuotaKind::Request => throttle_ms.min(self.window_limit_ms()),
                _ => throttle_ms,
            }
        })
    }

    /// Records that a request of `client` has used the threads for `time`.
    pub fn record_request(&self, client: &QuotaClient<'_>, time: Duration, throttle: &Throttle) {
        if let Some(limit) = self.limit(QuotaKind::Request, client) {
            let ms = self.record(&limit, percent(time), self.now_ms());
            throttle.raise(QuotaKind::Request, ms);
        }
    }

    /// Records that sending a response to `client` has used the threads for `time`. This can only throttle the next
    /// request.
    pub fn record_send(&self, client: &QuotaClient<'_>, time: Duration) {
        self.record_request(client, time, &Throttle::default());
    }

    /// Reverts recorded usage that did not take place.
    pub fn unrecord(&self, limit: &Limit, value: f64, now_ms: i64) {
        self.with_sensor(limit, now_ms, |sensor| {
            sensor.used.record(&self.windows, -value, now_ms);
        });
    }

    /// The maximum usage at once without throttling (`getMaxValueInQuotaWindow`).
    pub fn most_at_once(&self, limit: &Limit) -> f64 {
        limit.bound * self.windows.complete_seconds()
    }

    /// The controller mutation quota for a request of `client`. A strict quota rejects mutations that exceed it;
    /// otherwise the client is only throttled.
    pub fn mutations(
        self: &Arc<Self>,
        client: &QuotaClient<'_>,
        is_strict: bool,
    ) -> Option<Arc<MutationQuota>> {
        let limit = self.limit(QuotaKind::ControllerMutation, client)?;
        Some(Arc::new(MutationQuota::new(
            Arc::clone(self),
            limit,
            is_strict,
        )))
    }

    /// Records for the metrics that `client` is throttled for `time` by its quota of type `kind`.
    pub fn throttled(&self, kind: QuotaKind, client: &QuotaClient<'_>, time: Duration) {
        if let Some(limit) = self.limit(kind, client) {
            let now_ms = self.now_ms();
            self.with_sensor(&limit, now_ms, |sensor| {
                let ms = time.as_secs_f64() * 1000.0;
                sensor.throttled_ms.record(&metrics::WINDOWS, ms, now_ms);
            });
        }
    }

    /// Records a new connection from `ip`. Returns `None` if it is accepted. Otherwise the connection must not be
    /// served, and must be closed after the returned time (`ConnectionQuotas.recordIpConnectionMaybeThrottle`,
    /// KIP-612).
    pub fn connection_opened(&self, ip: IpAddr) -> Option<Duration> {
        let rate = self.index.load().as_ref()?.connection_rate(ip)?;
        let (now_ms, ip) = (self.now_ms(), ip.to_canonical());
        let mut connections = lock(&self.connections);
        let sensor = connections.get(&ip, now_ms, Rate::default);
        sensor.record(&self.windows, 1.0, now_ms);
        let opened = sensor.measure(&self.windows, now_ms);
        let window_ms = sensor.window_ms(&self.windows, now_ms);
        // Kafka only counts whole connections.
        let throttle_ms = throttle::rate_throttle_ms(opened, rate.floor(), window_ms);
        let ms = u64::try_from(throttle_ms.min(self.window_limit_ms())).unwrap_or(0);
        if ms == 0 {
            return None;
        }
        sensor.record(&self.windows, -1.0, now_ms);
        Some(Duration::from_millis(ms))
    }

    /// The maximum throttle time for request and connection quotas, which is one window.
    fn window_limit_ms(&self) -> i32 {
        i32::try_from(self.windows.size_ms).unwrap_or(i32::MAX)
    }

    fn with_sensor<R>(
        &self,
        limit: &Limit,
        now_ms: i64,
        update: impl FnOnce(&mut Sensor) -> R,
    ) -> R {
        let mut sensors = lock(&self.sensors[limit.kind as usize]);
        update(sensors.get(&limit.entity, now_ms, || Sensor {
            used: Rate::default(),
            tokens: TokenBucket::full(now_ms),
            throttled_ms: Rate::default(),
        }))
    }

    /// Replaces all quotas. The recorded usage is kept for quotas that still exist, even with a different value.
    fn set(&self, index: QuotaIndex) {
        let index = (!index.is_empty()).then(|| Arc::new(index));
        self.index.store(index.clone());
        self.is_any_set.store(index.is_some(), Ordering::Relaxed);
        for kind in QuotaKind::ALL {
            let levels = index.as_ref().and_then(|index| index.levels(kind));
            let still_applies = |entity: &QuotaEntity| {
                let found = levels.and_then(|levels| levels.find(&entity.client()));
                found.is_some_and(|(found, _)| found == *entity)
            };
            lock(&self.sensors[kind as usize]).retain(still_applies);
        }
        let has_rate = |ip: &IpAddr| {
            let rate = index.as_ref().and_then(|index| index.connection_rate(*ip));
            rate.is_some()
        };
        lock(&self.connections).retain(has_rate);
    }
}

impl MetadataPublisher for ClientQuotas {
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        if delta.client_quotas_changed() {
            self.set(QuotaIndex::new(&image.client_quotas));
        }
    }
}

impl fmt::Debug for ClientQuotas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientQuotas")
            .field("windows", &self.windows)
            .field("index", &self.index.load())
            .finish_non_exhaustive()
    }
}

/// Converts thread time to the unit of request quotas: percent of one thread, times seconds.
fn percent(time: Duration) -> f64 {
    time.as_secs_f64() * 100.0
}

#[cfg(test)]
mod tests;
