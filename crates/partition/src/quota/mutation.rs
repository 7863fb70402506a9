//! The quota on partition creations and deletions, for a single request (KIP-599, `StrictControllerMutationQuota`,
//! `PermissiveControllerMutationQuota`).

use std::sync::{Arc, Mutex};

use super::throttle::bucket_throttle_ms;
use super::{ClientQuotas, Limit, lock};

/// The quota for a request. The controller thread takes from it for each topic.
#[derive(Debug)]
pub struct MutationQuota {
    quotas: Arc<ClientQuotas>,
    limit: Limit,
    is_strict: bool,
    /// The throttle time, and when it started.
    throttle: Mutex<Option<(i32, i64)>>,
}

impl MutationQuota {
    pub(super) fn new(quotas: Arc<ClientQuotas>, limit: Limit, is_strict: bool) -> Self {
        Self {
            quotas,
            limit,
            is_strict,
            throttle: Mutex::default(),
        }
    }

    /// Whether `partitions` may be created or deleted. A strict quota rejects them only if earlier mutations have used
    /// it up, and never throttles for accepted ones. Otherwise all are accepted, and the client is throttled as soon as
    /// the quota is used up.
    pub fn take(&self, partitions: usize) -> bool {
        let now_ms = self.quotas.now_ms();
        let (windows, bound) = (self.quotas.mutation_windows, self.limit.bound);
        let left = self.quotas.with_sensor(&self.limit, now_ms, |sensor| {
            let left = sensor.tokens.refill(&windows, bound, now_ms);
            if self.is_strict && left < 0.0 {
                return left;
            }
            sensor
                .tokens
                .take(&windows, bound, partitions as f64, now_ms);
            match self.is_strict {
                true => left,
                false => sensor.tokens.refill(&windows, bound, now_ms),
            }
        });
        if left < 0.0 {
            *lock(&self.throttle) = Some((bucket_throttle_ms(left, bound), now_ms));
        }
        !self.is_strict || left >= 0.0
    }

    /// The remaining throttle time, ms.
    pub fn throttle_ms(&self) -> i32 {
        let Some((ms, since_ms)) = *lock(&self.throttle) else {
            return 0;
        };
        let left = i64::from(ms) - (self.quotas.now_ms() - since_ms);
        i32::try_from(left.max(0)).unwrap_or(i32::MAX)
    }
}
