//! Computes throttle times for clients that exceed a quota.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::entity::QuotaKind;

/// The time until a rate of `value` over `window_ms` has dropped to `bound`, if nothing more is recorded: the window
/// has to grow by `(value - bound) / bound` (`QuotaUtils.throttleTime`). 0 if the rate is within the bound.
pub fn rate_throttle_ms(value: f64, bound: f64, window_ms: i64) -> i32 {
    if value <= bound {
        return 0;
    }
    round((value - bound) / bound * window_ms as f64)
}

/// The time until a token bucket with a negative balance is refilled to zero, at `bound` tokens per second
/// (`ControllerMutationQuotaManager.throttleTimeMs`). 0 if the balance is not negative.
pub(crate) fn bucket_throttle_ms(tokens: f64, bound: f64) -> i32 {
    if tokens >= 0.0 {
        return 0;
    }
    round(-tokens / bound * 1000.0)
}

/// Rounds half up, and limits the result to the range of the protocol's field.
fn round(ms: f64) -> i32 {
    (ms + 0.5).floor().clamp(0.0, f64::from(i32::MAX)) as i32
}

/// The throttle time of a request, which is the longest of its quotas.
#[derive(Debug, Default)]
pub struct Throttle {
    /// The time in ms, and in the lowest byte its quota type.
    longest: AtomicU64,
    is_of_node: AtomicBool,
    is_of_denied_node: AtomicBool,
}

impl Throttle {
    /// Applies a throttle time of `ms` for the quota type `kind`.
    pub fn raise(&self, kind: QuotaKind, ms: i32) {
        if let Some(ms) = u64::try_from(ms).ok().filter(|ms| *ms > 0) {
            self.longest
                .fetch_max(ms << 8 | kind as u64, Ordering::Relaxed);
        }
    }

    /// The `throttle_time_ms` of the response.
    #[inline]
    pub fn ms(&self) -> i32 {
        i32::try_from(self.longest.load(Ordering::Relaxed) >> 8).unwrap_or(i32::MAX)
    }

    /// How long to mute the connection, and the quota type that causes it; `None` without throttling.
    pub fn mute(&self) -> Option<(QuotaKind, Duration)> {
        let packed = self.longest.load(Ordering::Relaxed);
        let kind = QuotaKind::ALL
            .into_iter()
            .find(|kind| *kind as u64 == packed & 0xff)?;
        (packed > 0).then(|| (kind, Duration::from_millis(packed >> 8)))
    }

    /// Note that a node has sent the request for itself, so the quotas for bytes and for request time do not apply.
    pub fn set_of_node(&self) {
        self.is_of_node.store(true, Ordering::Relaxed);
    }

    /// See [`Self::set_of_node`].
    pub fn is_of_node(&self) -> bool {
        self.is_of_node.load(Ordering::Relaxed)
    }

    /// Note that the sender says that it is a node, but lacks the permission. Quotas apply, but it is no refused client.
    pub fn set_of_denied_node(&self) {
        self.is_of_denied_node.store(true, Ordering::Relaxed);
    }

    /// See [`Self::set_of_denied_node`].
    pub fn is_of_denied_node(&self) -> bool {
        self.is_of_denied_node.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttle_times_are_rounded_and_limited() {
        assert_eq!(rate_throttle_ms(10.0, 10.0, 1000), 0);
        assert_eq!(rate_throttle_ms(10.0005, 10.0, 10_000), 1, "half up");
        assert_eq!(rate_throttle_ms(10.0004, 10.0, 10_000), 0);
        assert_eq!(rate_throttle_ms(1e300, 1e-9, 10_000), i32::MAX);
        assert_eq!(rate_throttle_ms(1.0, 0.0, 10_000), i32::MAX);
        assert_eq!(bucket_throttle_ms(0.0, 5.0), 0);
        assert_eq!(bucket_throttle_ms(-60.0, 5.0), 12_000);
        assert_eq!(bucket_throttle_ms(-1.0, 0.0), i32::MAX);
    }

    #[test]
    fn longest_throttle_time_wins() {
        let throttle = Throttle::default();
        assert_eq!((throttle.ms(), throttle.mute()), (0, None));
        throttle.raise(QuotaKind::Produce, 0);
        assert_eq!(throttle.mute(), None);
        throttle.raise(QuotaKind::Request, 5);
        throttle.raise(QuotaKind::Produce, 7);
        throttle.raise(QuotaKind::Request, 6);
        assert_eq!(throttle.ms(), 7);
        let mute = (QuotaKind::Produce, Duration::from_millis(7));
        assert_eq!(throttle.mute(), Some(mute));
        throttle.raise(QuotaKind::Fetch, i32::MAX);
        assert_eq!(throttle.ms(), i32::MAX);
    }
}
