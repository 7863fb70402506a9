//! Finds a cluster whose load rests on some of its brokers. Automatic leader balancing does not correct that, because it only
//! elects the preferred leaders. No I/O.

use std::collections::BTreeMap;

use ottla_config::topic_name::is_internal;
use ottla_telemetry::problem::broker_ids::named_brokers;
use ottla_telemetry::problem::{Kind, Subject};

use super::{ClusterState, Finding, Standing, replica_counts};

/// With fewer partitions, an imbalance hardly matters.
const MIN_PARTITIONS: usize = 20;

/// The note, unless brokers are down, topics are hidden, or partitions are being moved already.
pub(super) fn imbalance_finding(cluster: &ClusterState) -> Option<Finding> {
    if cluster.moving > 0
        || cluster.may_lack_topics
        || cluster.brokers.iter().any(|it| it.is_absent())
    {
        return None;
    }
    let topics = cluster.topics.iter().filter(|it| !is_internal(&it.name));
    let mut preferred = BTreeMap::<i32, usize>::new();
    for leader in topics
        .flat_map(|it| &it.partitions)
        .filter_map(|it| it.replicas.first())
    {
        *preferred.entry(*leader).or_default() += 1;
    }
    let total: usize = preferred.values().sum();
    let (busiest, most) = preferred.into_iter().max_by_key(|(_, count)| *count)?;
    let usable = cluster
        .brokers
        .iter()
        .filter(|it| it.standing == Standing::Running);
    let mut usable = Vec::from_iter(usable.map(|it| it.id));
    let text = if total < MIN_PARTITIONS {
        return None;
    } else if usable.len() >= 3 && 4 * most >= 3 * total {
        format!("broker {busiest} is the preferred leader of {most} of {total} partitions")
    } else {
        let counts = replica_counts(&cluster.topics);
        usable.retain(|id| !counts.contains_key(id));
        usable.first()?;
        format!("no partition has a replica on {}", named_brokers(&usable))
    };
    Some(Finding::new(Kind::Unbalanced, Subject::Cluster, text))
}
