//! How long a broker can take it that it still leads what its metadata says.
//!
//! A leader that is cut off from the cluster, but not from clients, is replaced without knowing it. It commits nothing
//! more, but would go on telling its old end offsets. Kafka Streams takes such an offset for the end of a changelog, and
//! then works with a state that lacks committed changes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Renewed by the controller's answers to heartbeats, and by the fetches of followers, so either of them may fail. All
/// times are those of the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Lease {
    /// 0 until it is first renewed.
    end_ms: AtomicU64,
}

impl Lease {
    /// Something that repeats after `interval` at the latest has shown at `now` that the broker is part of the cluster.
    pub(crate) fn renew(&self, now: Duration, interval: Duration) {
        let end = (now + 2 * interval).as_millis() as u64;
        self.end_ms.fetch_max(end, Ordering::Relaxed);
    }

    /// Whether other brokers may lead its partitions by now.
    pub(crate) fn has_expired(&self, now: Duration) -> bool {
        (1..now.as_millis() as u64).contains(&self.end_ms.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_renewal_counts() {
        let (lease, seconds) = (Lease::default(), Duration::from_secs);
        assert!(!lease.has_expired(seconds(100)));
        lease.renew(seconds(100), seconds(2));
        lease.renew(seconds(101), seconds(1));
        assert!(!lease.has_expired(seconds(104)));
        assert!(lease.has_expired(seconds(105)));
    }
}
