//! Limits on the bandwidth of replication (`ReplicationQuotaManager`), which `kafka-reassign-partitions --throttle` sets.
//!
//! One limits what a broker sends as leader, the other what it fetches as follower. Topic configs list the throttled
//! replicas. Only those that are not in sync have to wait, so that a quota never removes a replica from the ISR. And only
//! their traffic counts. Apache Kafka counts that of the ISR too, which can leave nothing of the quota for a reassignment.

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ottla_config::QuotaSettings;
use ottla_protocol::ids::{BrokerId, PartitionIndex};
use ottla_storage::lock::lock;

use super::rate::{Rate, Windows};

/// No limit.
const UNLIMITED: i64 = i64::MAX;
/// A limit counts as the bottleneck for this long after a replica had to wait for it, ms.
const BINDS_MS: i64 = 10_000;

/// The limit of one direction, and what was used of it.
#[derive(Debug)]
pub struct ReplicationQuota {
    windows: Windows,
    /// Bytes per second.
    limit: AtomicI64,
    used: Mutex<Rate>,
    /// When a replica last had to wait, in ms of the monotonic clock.
    exceeded_at: AtomicI64,
}

impl ReplicationQuota {
    /// No limit yet.
    pub fn new(settings: &QuotaSettings) -> Self {
        Self {
            windows: Windows::new(
                settings.replication_quota_window_num,
                settings.replication_quota_window_size_seconds,
            ),
            limit: AtomicI64::new(UNLIMITED),
            used: Mutex::default(),
            exceeded_at: AtomicI64::new(i64::MIN),
        }
    }

    /// Allow this many bytes per second.
    pub(crate) fn set_limit(&self, bytes: i64) {
        self.limit.store(bytes, Ordering::Relaxed);
    }

    /// Whether there is a limit.
    pub fn is_limited(&self) -> bool {
        self.limit.load(Ordering::Relaxed) != UNLIMITED
    }

    /// Count the traffic of a throttled replica, at a reading of the monotonic clock.
    pub fn record(&self, bytes: u64, now: Duration) {
        lock(&self.used).record(&self.windows, bytes as f64, millis(now));
    }

    /// Whether replicas that are not in sync have to wait.
    pub(crate) fn is_exceeded(&self, now: Duration) -> bool {
        let is_exceeded =
            self.is_limited() && self.byte_rate(now) > self.limit.load(Ordering::Relaxed) as f64;
        if is_exceeded {
            self.exceeded_at.store(millis(now), Ordering::Relaxed);
        }
        is_exceeded
    }

    /// The limit, if a replica has just had to wait for it.
    pub(crate) fn binding_limit(&self, now: Duration) -> Option<i64> {
        let until = self
            .exceeded_at
            .load(Ordering::Relaxed)
            .saturating_add(BINDS_MS);
        (self.is_limited() && millis(now) < until).then(|| self.limit.load(Ordering::Relaxed))
    }

    /// The traffic of throttled replicas, bytes per second.
    pub fn byte_rate(&self, now: Duration) -> f64 {
        lock(&self.used).measure_elapsed(&self.windows, millis(now))
    }
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// The partitions of a topic whose replicas on this broker are throttled: `leader.replication.throttled.replicas` or
/// `follower.replication.throttled.replicas`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// `*`
    All,
    /// These; usually none.
    #[default]
    None,
    /// Partition indexes.
    Some(Box<[PartitionIndex]>),
}

impl ThrottledReplicas {
    /// Parse a list of `partition:broker` pairs that has passed its check.
    pub fn for_broker(broker: BrokerId, items: &[String]) -> Self {
        if items.iter().any(|item| item == "*") {
            return Self::All;
        }
        let own = items.iter().filter_map(|item| {
            let (partition, replica) = item.split_once(':')?;
            let is_own = replica.parse() == Ok(broker.0);
            (is_own.then(|| partition.parse().ok()).flatten()).map(PartitionIndex)
        });
        let own: Box<[PartitionIndex]> = own.collect();
        match own.is_empty() {
            true => Self::None,
            false => Self::Some(own),
        }
    }

    /// Whether the replica of this partition is throttled.
    pub fn contains(&self, partition: PartitionIndex) -> bool {
        match self {
            Self::All => true,
            Self::None => false,
            Self::Some(partitions) => partitions.contains(&partition),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_wait_while_the_rate_is_above_the_limit() {
        let quota = ReplicationQuota::new(&QuotaSettings::default());
        let at = Duration::from_secs;
        quota.record(5_000_000, at(100));
        assert!(!quota.is_exceeded(at(100)), "no limit");
        quota.set_limit(1_000_000);
        assert!(quota.is_exceeded(at(100)) && quota.is_exceeded(at(104)));
        assert!(!quota.is_exceeded(at(105)), "5 MB in 5 s");
        quota.record(4_000_000, at(106));
        assert_eq!(quota.byte_rate(at(106)), 1_500_000.0);
        assert!(quota.is_exceeded(at(108)) && !quota.is_exceeded(at(109)));
        quota.set_limit(0);
        assert!(quota.is_exceeded(at(109)));
        assert!(!quota.is_exceeded(at(200)), "nothing was sent for long");
    }

    #[test]
    fn a_limit_is_the_bottleneck_only_while_replicas_wait_for_it() {
        let quota = ReplicationQuota::new(&QuotaSettings::default());
        let at = Duration::from_secs;
        quota.set_limit(1000);
        assert!(!quota.is_exceeded(at(1)) && quota.binding_limit(at(1)).is_none());
        quota.record(5_000_000, at(100));
        assert!(quota.is_exceeded(at(100)));
        assert_eq!(
            [109, 110].map(|it| quota.binding_limit(at(it))),
            [Some(1000), None]
        );
        quota.set_limit(UNLIMITED);
        assert_eq!(quota.binding_limit(at(101)), None);
    }

    #[test]
    fn only_replicas_of_this_broker_are_throttled() {
        let of = |text: &str| {
            let items: Vec<String> = text.split(',').map(str::to_owned).collect();
            ThrottledReplicas::for_broker(BrokerId(2), &items)
        };
        let throttled = of("0:1,0:2,3:2,4:20");
        let found: Vec<i32> = (0..6)
            .filter(|index| throttled.contains(PartitionIndex(*index)))
            .collect();
        assert_eq!(found, [0, 3]);
        assert!(of("*").contains(PartitionIndex(9)));
        for none in ["", "none", "0:1"] {
            assert_eq!(of(none), ThrottledReplicas::None);
        }
    }
}
