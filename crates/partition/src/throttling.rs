//! Replicas whose bandwidth is limited while partitions are reassigned: which ones the leader serves, and a follower fetches,
//! only within the quota (`ReplicaManager.shouldLeaderThrottle`, `RemoteLeaderEndPoint.shouldFollowerThrottle`).

use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_config::QuotaSettings;
use ottla_config::dynamic::{Layers, dynamic_only};
use ottla_protocol::ids::BrokerId;

use crate::Partition;
use crate::quota::ReplicationQuota;

pub(super) const LEADER_RATE: &str = "leader.replication.throttled.rate";
pub(super) const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";

/// The quotas of a broker.
#[derive(Debug)]
pub struct ReplicationQuotas {
    /// For what it sends as leader.
    pub leader: ReplicationQuota,
    /// For what it fetches as follower.
    pub follower: ReplicationQuota,
}

impl ReplicationQuotas {
    /// No limits yet.
    pub(super) fn new(settings: &QuotaSettings) -> Self {
        Self {
            leader: ReplicationQuota::new(settings),
            follower: ReplicationQuota::new(settings),
        }
    }

    /// Take over the limits from the dynamic configs.
    pub(super) fn set_limits(&self, layers: &Layers<'_>) {
        for (quota, key) in [(&self.leader, LEADER_RATE), (&self.follower, FOLLOWER_RATE)] {
            quota.set_limit(dynamic_only(key, layers).unwrap_or(i64::MAX));
        }
    }
}

impl Partition {
    /// Whether this leader throttles the followers that are not in sync.
    pub(crate) fn is_throttled_leader(&self) -> bool {
        (self.rules().throttled_leaders).contains(self.id.partition)
    }

    /// Whether this follower is throttled while it is not in sync.
    pub fn is_throttled_follower(&self) -> bool {
        (self.rules().throttled_followers).contains(self.id.partition)
    }

    /// Whether what this leader sends to `follower` counts against its quota.
    pub fn throttles(&self, follower: BrokerId) -> bool {
        self.is_throttled_leader() && !self.is_in_sync(follower)
    }

    /// Whether `follower` gets no records now. A replica in the ISR always gets them, or it would have to leave.
    pub fn holds_back(&self, follower: BrokerId) -> bool {
        let context = self.context();
        self.throttles(follower) && context.quotas.leader.is_exceeded(context.now())
    }

    /// Whether this follower must not fetch at `now`, unless it is in sync.
    pub fn must_pause(&self, now: Duration) -> bool {
        self.fetch_quota()
            .is_some_and(|quota| quota.is_exceeded(now))
    }

    /// The quota against which this follower's fetches count while it is not in sync. A move without a throttle has the
    /// rate of healing.
    pub fn fetch_quota(&self) -> Option<&ReplicationQuota> {
        let context = self.context();
        let throttle = self
            .is_throttled_follower()
            .then_some(&context.quotas.follower);
        let is_added = self.replication.is_being_added.load(Ordering::Relaxed);
        if is_added
            && context.healing_quota.is_limited()
            && !throttle.is_some_and(ReplicationQuota::is_limited)
        {
            return Some(&context.healing_quota);
        }
        throttle
    }
}
