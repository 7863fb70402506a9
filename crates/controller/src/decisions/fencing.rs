//! Fences the brokers that have failed (`ReplicationControlManager.maybeFenceOneStaleBroker`).
//!
//! Apache Kafka waits until a session has expired. For Ottla's brokers there is earlier evidence (`liveness.rs`). Acting on
//! wrong evidence costs an election and nothing else, because every election is safe whether the old leader runs or not.
//!
//! Brokers that have failed together leave the ISRs in one step. No leader can then have committed a record without any of
//! them, so all of them stay eligible, and whichever returns can lead.

use std::fmt;
use std::time::Duration;

use ottla_metadata::features::{PRESENCE_FEATURE, has_feature};
use ottla_metadata::image::{BrokerRegistration, ClusterImage};
use ottla_protocol::ids::BrokerId;

use super::heartbeat_manager::BrokerHeartbeatManager;
use super::liveness::Absence;
use super::partition_change::Target;
use super::registration::fencing_record;
use super::{Controller, Decision};

/// Why a broker counts as failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    SessionExpired,
    Closed,
    Silent,
    Restarted,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SessionExpired => "has sent no heartbeat for broker.session.timeout.ms",
            Self::Closed => "has closed its connection and has not opened another one",
            Self::Silent => "has sent no sign of life for 3 s",
            Self::Restarted => "has been started again",
        })
    }
}

impl BrokerHeartbeatManager {
    /// Why the process of this registration counts as failed, and since when at the latest.
    pub(super) fn failure(
        &self,
        broker: &BrokerRegistration,
        now: Duration,
    ) -> Option<(Failure, Duration)> {
        let (session, is_valid) = (self.session(broker), self.has_valid_session(broker, now));
        let heard_at = self.heard_at(broker);
        if let Some(at) = session.succeeded_at.filter(|at| heard_at <= Some(*at)) {
            // Its successor ranks last among those that are fenced, so it keeps this reason when the session ends.
            return Some((Failure::Restarted, at));
        }
        if !is_valid {
            return Some((Failure::SessionExpired, now));
        }
        let liveness = self.liveness();
        let is_watched = self.fences_early()
            && has_feature(broker, PRESENCE_FEATURE)
            && !liveness.is_missed(broker, session.last_heartbeat);
        match liveness.absence(broker, now).filter(|_| is_watched)? {
            Absence::Closed(at) => Some((Failure::Closed, at)),
            Absence::Silent(since) => Some((Failure::Silent, since)),
        }
    }

    /// The brokers to fence now. The one that is most likely to return with all records comes last.
    ///
    /// Before a session has expired, this waits until each other broker has shown that it has outlived the failed ones.
    pub(crate) fn failed_brokers(
        &self,
        cluster: &ClusterImage,
        now: Duration,
    ) -> Vec<(BrokerId, Failure)> {
        let (mut failed, mut others, mut first) = (Vec::new(), Vec::new(), now);
        for broker in cluster.brokers().filter(|it| !it.record().fenced) {
            match self.failure(broker, now) {
                Some((failure, since)) => {
                    first = first.min(since);
                    failed.push((broker, failure));
                }
                None => others.push(broker),
            }
        }
        let has_outlived = |broker: &&BrokerRegistration| {
            let closed_at = self.liveness().process(broker).and_then(|it| it.closed_at);
            self.heard_at(broker) > closed_at.max(Some(first))
        };
        let is_overdue = (failed.iter()).any(|(broker, _)| !self.has_valid_session(broker, now));
        if !is_overdue && !others.iter().all(has_outlived) {
            return Vec::new();
        }
        failed.sort_by_key(|(broker, failure)| {
            let last_contact = self.session(broker).last_contact;
            (*failure == Failure::Restarted, last_contact)
        });
        let ids = failed.into_iter();
        ids.map(|(broker, failure)| (broker.id(), failure))
            .collect()
    }
}

impl Controller<'_> {
    /// Fence one broker that has failed, and return it. The elections for the next one depend on these records, so the
    /// caller asks again until there is none.
    pub fn fence_stale_broker(
        &self,
        heartbeats: &BrokerHeartbeatManager,
        now: Duration,
    ) -> Decision<Option<BrokerId>> {
        heartbeats.retain_registered(&self.image.cluster);
        match heartbeats.failed_brokers(&self.image.cluster, now).first() {
            Some((broker, _)) => self.fence_broker(*broker).map(|()| Some(*broker)),
            None => Decision::without_records(None),
        }
    }

    /// Fence brokers that have failed, and return them. The caller asks again until there is none.
    pub fn fence_failed_brokers(
        &self,
        heartbeats: &BrokerHeartbeatManager,
        now: Duration,
    ) -> Decision<Vec<(BrokerId, Failure)>> {
        let mut failed = heartbeats.failed_brokers(&self.image.cluster, now);
        // Without eligible leader replicas, only the last member of an ISR is remembered.
        if failed.len() <= 1 || !self.has_elr() {
            failed.truncate(1);
            return self.fence_stale_broker(heartbeats, now).map(|_| failed);
        }
        let has_failed = |broker: &BrokerId| failed.iter().any(|(id, _)| id == broker);
        let brokers = self.image.cluster.brokers();
        let fencing = brokers
            .filter(|it| has_failed(&it.id()))
            .map(fencing_record);
        let fencing: Vec<_> = fencing.collect();
        let image = self.image_after(&fencing);
        let after = Controller {
            image: &image,
            ..*self
        };
        let mut records = after.changes_by(&|id, partition, rules| {
            partition.isr.iter().find(|broker| has_failed(broker))?;
            let mut target = Target::from_partition(partition);
            target.isr.retain(|broker| !has_failed(broker));
            after.reassigned_change(id, partition, target, rules)
        });
        records.extend(fencing);
        Decision {
            records,
            response: failed,
        }
    }
}
