//! Replicas whose bandwidth is limited while partitions are reassigned: which ones the leader serves, and a follower fetches,
//! only within the quota (`ReplicaManager.shouldLeaderThrottle`, `RemoteLeaderEndPoint.shouldFollowerThrottle`).

use std::time::Duration;

use ottla_protocol::ids::BrokerId;

use crate::config::QuotaSettings;
use crate::config::dynamic::{Layers, dynamic_only};
use crate::partition::Partition;
use crate::quota::ReplicationQuota;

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
        for (quota, key) in [
            (&self.leader, "leader.replication.throttled.rate"),
            (&self.follower, "follower.replication.throttled.rate"),
        ] {
            quota.set_limit(dynamic_only(key, layers).unwrap_or(i64::MAX));
        }
    }
}

impl Partition {
    /// Whether what this leader sends to followers counts against its quota.
    pub fn is_throttled_leader(&self) -> bool {
        (self.rules().throttled_leaders).contains(self.id.partition)
    }

    /// Whether what this follower fetches counts against its quota.
    pub fn is_throttled_follower(&self) -> bool {
        (self.rules().throttled_followers).contains(self.id.partition)
    }

    /// Whether `follower` gets no records now. A replica in the ISR always gets them, or it would have to leave.
    pub fn holds_back(&self, follower: BrokerId) -> bool {
        let context = self.context();
        self.is_throttled_leader()
            && context.quotas.leader.is_exceeded(context.now())
            && !self.is_in_sync(follower)
    }

    /// Whether this follower must not fetch at `now`, unless it is in sync.
    pub fn must_pause(&self, now: Duration) -> bool {
        self.is_throttled_follower() && self.context().quotas.follower.is_exceeded(now)
    }
}
