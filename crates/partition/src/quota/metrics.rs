//! Quota metrics, for the busiest entities of each type.

use std::cmp::Ordering;

use ottla_telemetry::{Collect, Name, Page};

use super::rate::Windows;
use super::{ClientQuotas, QuotaEntity, QuotaKind, lock};

/// Windows for the average throttle time (`metrics.num.samples`, `metrics.sample.window.ms`).
pub(super) const WINDOWS: Windows = Windows {
    count: 2,
    size_ms: 30_000,
};

/// Maximum number of exported entities per quota type.
const MAX_SERIES: usize = 100;

impl Collect for ClientQuotas {
    fn collect(&self, page: &mut Page) {
        for kind in QuotaKind::ALL {
            for (entity, rate, throttle_ms) in self.busiest(kind) {
                let labels = [kind.name(), &*entity.user, &*entity.client_id];
                page.float(Name::QuotaThrottleTime, &labels, throttle_ms);
                let (by_resource, own, own_throttle) = match kind {
                    QuotaKind::Produce => (
                        Name::QuotaByteRate,
                        Name::ProduceByteRate,
                        Name::ProduceThrottleTime,
                    ),
                    QuotaKind::Fetch => (
                        Name::QuotaByteRate,
                        Name::FetchByteRate,
                        Name::FetchThrottleTime,
                    ),
                    QuotaKind::Request => (
                        Name::QuotaRequestTime,
                        Name::RequestRequestTime,
                        Name::RequestThrottleTime,
                    ),
                    QuotaKind::ControllerMutation => continue,
                };
                page.float(by_resource, &labels, rate);
                page.float(own, &labels[1..], rate);
                page.float(own_throttle, &labels[1..], throttle_ms);
            }
        }
    }
}

impl ClientQuotas {
    /// The entities with the highest rates, each with its rate and average throttle time. Requests wait for the lock
    /// during this call, so only the exported entities are sorted and copied.
    fn busiest(&self, kind: QuotaKind) -> Vec<(QuotaEntity, f64, f64)> {
        let now_ms = self.now_ms();
        let mut sensors = lock(&self.sensors[kind as usize]);
        sensors.purge(now_ms);
        let measured = sensors.iter_mut().map(|(entity, sensor)| {
            let rate = sensor.used.measure(&self.windows, now_ms);
            (rate, entity, sensor)
        });
        let mut measured: Vec<_> = measured.collect();
        if measured.len() > MAX_SERIES {
            measured.select_nth_unstable_by(MAX_SERIES, by_rate);
            measured.truncate(MAX_SERIES);
        }
        measured.sort_by(by_rate);
        let shown = measured.into_iter().map(|(rate, entity, sensor)| {
            let throttle_ms = sensor.throttled_ms.average(&WINDOWS, now_ms);
            (entity.clone(), rate, throttle_ms)
        });
        shown.collect()
    }
}

/// Orders entities by descending rate.
fn by_rate<S>(a: &(f64, &QuotaEntity, S), b: &(f64, &QuotaEntity, S)) -> Ordering {
    b.0.total_cmp(&a.0).then_with(|| a.1.cmp(b.1))
}
