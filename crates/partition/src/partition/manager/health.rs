//! What is wrong with the replicas, the disks and the clock of this broker. `ottla cluster status`, the status page and the metrics all
//! take it from here.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::TopicPartition;
use ottla_storage::scrub::Damage;

use super::PartitionManager;
use crate::lock::lock;
use crate::partition::Partition;
use crate::partition::cluster_clock::ClusterClock;
use crate::partition::damage::Outlook;
use crate::partition::disk_health::DiskHealth;
use crate::partition::replica_context::ReplicaContext;

/// Number of damaged replicas that are described.
const LISTED: usize = 10;

/// The state of this broker's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaHealth {
    /// Each begins in lower case, and has no full stop.
    pub problems: Vec<String>,
    pub damaged: usize,
    pub mended_segments: u64,
    pub clock_error_ms: Option<i64>,
}

impl PartitionManager {
    /// This broker's clock, checked against the others.
    pub fn cluster_clock(&self) -> &Arc<ClusterClock> {
        &self.cluster_clock
    }

    /// The speed of this broker's disks, which is only measured in a cluster.
    pub fn disk_health(&self) -> &Arc<Mutex<DiskHealth>> {
        &self.disk_health
    }

    /// What the partitions share.
    pub fn replica_context(&self) -> &ReplicaContext {
        &self.replicas
    }

    /// The replicas that are damaged, or may be.
    pub(crate) fn suspect_replicas(&self) -> Vec<Arc<Partition>> {
        let suspects = self.replicas.suspects();
        suspects.iter().filter_map(|id| self.replica(id)).collect()
    }

    /// This needs no disk.
    pub fn replica_health(&self) -> ReplicaHealth {
        let suspects = self.suspect_replicas().into_iter();
        let damaged = suspects.map(|partition| (partition.id.clone(), partition.damage()));
        let damaged: Vec<_> = damaged.filter(|(_, damage)| !damage.is_empty()).collect();
        let listed = damaged.iter().take(LISTED);
        let mut problems: Vec<_> = listed.map(|(id, damage)| describe(id, damage)).collect();
        if damaged.len() > LISTED {
            problems.push(format!(
                "{} more replicas are damaged",
                damaged.len() - LISTED
            ));
        }
        problems.extend(lock(&self.disk_health).problem());
        let clock_error_ms = self.cluster_clock.error_ms();
        problems.extend(clock_error_ms.map(describe_clock));
        ReplicaHealth {
            problems,
            damaged: damaged.len(),
            mended_segments: self.replicas.mended_segments.load(Ordering::Relaxed),
            clock_error_ms,
        }
    }
}

fn describe(partition: &TopicPartition, damage: &[(Damage, Outlook)]) -> String {
    let (first, outlook) = damage[0];
    let more = match damage.len() - 1 {
        0 => String::new(),
        more => format!(", and it has {more} more such places"),
    };
    let ways_out = "you can read these records from a backup with `ottla restore --topic`, or give them up with `ottla log repair` on the stopped broker";
    let outlook = match outlook {
        Outlook::Unknown | Outlook::Mending => "It is being mended".to_owned(),
        Outlook::Waiting => format!(
            "No replica that answers has a good copy. Start the other replicas; if all are running, {ways_out}"
        ),
        Outlook::NoCopy => {
            format!("No replica has a good copy, so nothing was changed; {ways_out}")
        }
    };
    format!("the replica of {partition} is damaged: {first}{more}. {outlook}")
}

/// The problem of a clock that is ahead by `error_ms`.
pub fn describe_clock(error_ms: i64) -> String {
    let seconds = error_ms.unsigned_abs() / 1000;
    match error_ms > 0 {
        true => format!(
            "its clock is {seconds} s ahead of the other brokers, so it deletes nothing by its own time"
        ),
        false => format!("its clock is {seconds} s behind the other brokers"),
    }
}
