//! What is wrong with a cluster. `ottla cluster status` and the status page each find out a [`ClusterState`] in their own
//! way, and both take their verdict from [`assess`]. No I/O.

use std::collections::BTreeMap;

use ottla_storage::TailKind;
use ottla_tiering::record::TOPIC as TIER_MAP;

pub(crate) use self::controllers::{Controllers, MAX_LAG_MS, Voter};
pub(crate) use self::state::{
    BrokerState, ClusterState, DefaultReplicas, KeptTails, PartitionState, Standing, TopicState,
    replica_counts,
};

mod controllers;
mod state;

/// Number of partitions or topics that a finding names.
const NAMED: usize = 10;

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// The cluster is unhealthy.
    Problem,
    /// The cluster is healthy, but somebody should act.
    Warning,
    /// Something could not be checked.
    Unknown,
    /// Good to know.
    Note,
}

/// One line of the verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) severity: Severity,
    /// Begins in lower case, and has no full stop.
    pub(crate) text: String,
    /// What follows from it and what to do, in sentences. Empty if the text says all.
    pub(crate) advice: &'static str,
    /// Whether it is about the partitions of one topic. A broker that is down can cause thousands of these.
    pub(crate) is_of_topic: bool,
}

impl Finding {
    fn new(severity: Severity, text: String, advice: &'static str) -> Self {
        Self {
            severity,
            text,
            advice,
            is_of_topic: false,
        }
    }
}

/// The findings: about brokers, about controllers, and about topics, of which the worst come first.
pub(crate) fn assess(cluster: &ClusterState) -> Vec<Finding> {
    let mut findings = Vec::new();
    let counts = replica_counts(&cluster.topics);
    for broker in &cluster.brokers {
        of_broker(broker, counts.contains_key(&broker.id), &mut findings);
    }
    findings.extend(of_shared_addresses(&cluster.brokers));
    of_controllers(&cluster.controllers, &mut findings);
    of_partitions(&cluster.topics, &mut findings);
    findings.extend(of_tier_map(cluster));
    findings.extend(of_default_replicas(cluster));
    for what in &cluster.unchecked {
        let text = format!("not checked: {what}");
        findings.push(Finding::new(Severity::Unknown, text, ""));
    }
    if cluster.moving > 0 {
        let text = match cluster.moving {
            1 => "1 partition is moving".to_owned(),
            count => format!("{count} partitions are moving"),
        };
        findings.push(Finding::new(Severity::Note, text, ""));
    }
    findings
}

fn of_broker(broker: &BrokerState, has_replicas: bool, findings: &mut Vec<Finding>) {
    let id = broker.id;
    let mut problem = |text, advice| findings.push(Finding::new(Severity::Problem, text, advice));
    match &broker.standing {
        Standing::Running | Standing::Cordoned => {}
        // It has told the others why it has left.
        Standing::Down if !broker.problems.is_empty() => {}
        Standing::Down if has_replicas => problem(
            format!("broker {id} is not running"),
            "Start it. If its process runs, it cannot reach the controllers.",
        ),
        Standing::Down => problem(
            format!(
                "broker {id} is not running; if it has left for good: `ottla cluster unregister {id}`"
            ),
            "",
        ),
        Standing::Unreachable(reason) => problem(
            format!("broker {id} does not answer: {reason}"),
            "Look at its process, its disks, and the network between the brokers.",
        ),
    }
    for path in &broker.offline_dirs {
        problem(
            format!("directory {path} of broker {id} is offline"),
            "So are its replicas. Repair the disk, then restart the broker.",
        );
    }
    for text in &broker.problems {
        problem(format!("broker {id}: {text}"), "");
    }
    for text in &broker.warnings {
        let text = format!("broker {id}: {text}");
        findings.push(Finding::new(Severity::Warning, text, ""));
    }
    for KeptTails { kind, named, count } in &broker.kept_tails {
        let (severity, what) = match kind {
            TailKind::Committed => (Severity::Problem, "committed records"),
            TailKind::Doubtful => (Severity::Note, "records that may have been committed"),
        };
        let (partitions, suffix) = (with_rest(named.join(", "), *count), kind.suffix());
        let text = format!(
            "broker {id} has removed {what} from {partitions}, because the leader did not have them. They are in the \
             files *{suffix} of these replicas; delete the files when you no longer need them"
        );
        findings.push(Finding::new(severity, text, ""));
    }
}

/// Brokers that were started with a copy of another one's `advertised.listeners`.
fn of_shared_addresses(brokers: &[BrokerState]) -> impl Iterator<Item = Finding> {
    let mut by_address = BTreeMap::<&str, Vec<String>>::new();
    for broker in brokers.iter().filter(|it| it.standing != Standing::Down) {
        if let Some(address) = &broker.address {
            by_address
                .entry(address)
                .or_default()
                .push(broker.id.to_string());
        }
    }
    let shared = by_address.into_iter().filter(|(_, ids)| ids.len() > 1);
    shared.map(|(address, ids)| {
        let text = format!(
            "brokers {} advertise the same address {address}; give each its own advertised.listeners",
            ids.join(", ")
        );
        Finding::new(Severity::Problem, text, "Clients and followers can reach only one of them.")
    })
}

fn of_controllers(controllers: &Controllers, findings: &mut Vec<Finding>) {
    let mut problem = |text, advice| findings.push(Finding::new(Severity::Problem, text, advice));
    match controllers {
        Controllers::Unchecked => {}
        Controllers::Inactive(reason) => problem(
            match reason {
                Some(reason) => format!("no controller is active: {reason}"),
                None => "no controller is active".to_owned(),
            },
            "No leaders are elected, and no topics are created. A majority of the voters must run and reach each other.",
        ),
        Controllers::Active(voters) => {
            for Voter { id, .. } in voters.iter().filter(|voter| voter.is_behind) {
                problem(
                    format!("controller {id} is down or behind"),
                    "The cluster needs a majority of its voters.",
                );
            }
        }
    }
}

fn of_partitions(topics: &[TopicState], findings: &mut Vec<Finding>) {
    const KINDS: [(&str, &str); 3] = [
        ("no leader", "Clients can neither write nor read there."),
        (
            "fewer replicas in sync than min.insync.replicas",
            "Producers with acks=all are refused.",
        ),
        (
            "replicas that are not in sync",
            "A broker is down or cannot keep up.",
        ),
    ];
    let mut by_kind: [Vec<Finding>; 3] = Default::default();
    for topic in topics {
        let mut indexes: [Vec<i32>; 3] = Default::default();
        for partition in topic.partitions.iter().filter(|one| one.is_ill()) {
            let kind = match partition.leader {
                ..0 => 0,
                _ if partition.in_sync.len() < topic.min_in_sync => 1,
                _ => 2,
            };
            indexes[kind].push(partition.index);
        }
        for (kind, (what, advice)) in KINDS.into_iter().enumerate() {
            if !indexes[kind].is_empty() {
                let (name, indexes) = (&topic.name, listed(&indexes[kind]));
                let text = format!("topic {name} has {what} in partitions {indexes}");
                by_kind[kind].push(Finding {
                    is_of_topic: true,
                    ..Finding::new(Severity::Problem, text, advice)
                });
            }
        }
    }
    findings.extend(by_kind.into_iter().flatten());
}

/// Tiered topics must not depend on fewer disks than they have replicas.
fn of_tier_map(cluster: &ClusterState) -> Option<Finding> {
    let (fewest, better) = cluster.better_than_tier_map()?;
    let tiered = &better.into_iter().find(|topic| topic.is_tiered)?.name;
    let text = format!(
        "topic {TIER_MAP} has fewer replicas ({fewest}) than the tiered topic {tiered}, whose remote records cannot be read \
         without it; if the brokers do not add replicas: `ottla topic alter {TIER_MAP} --replication-factor N`"
    );
    Some(Finding::new(Severity::Problem, text, ""))
}

/// Topics from the time when the cluster was smaller keep their replicas. No topic can have more than there are brokers.
fn of_default_replicas(cluster: &ClusterState) -> Option<Finding> {
    let brokers = cluster.brokers.iter();
    let usable = brokers.filter(|broker| broker.standing != Standing::Cordoned);
    let usable = usable.count();
    // The brokers add the replicas of the map themselves.
    let topics = cluster.topics.iter().filter(|topic| topic.name != TIER_MAP);
    let few = topics.filter_map(|topic| {
        let wanted = cluster.default_replicas.of(&topic.name).min(usable);
        let fewest = topic.factors().min()?;
        (fewest < wanted).then_some((&topic.name, fewest, wanted))
    });
    let few: Vec<_> = few.collect();
    let subject = match few.len() {
        0 => return None,
        1 => "1 topic has".to_owned(),
        count => format!("{count} topics have"),
    };
    let named = few.iter().take(NAMED);
    let named = named.map(|(name, fewest, wanted)| format!("{name} ({fewest} of {wanted})"));
    let topics = with_rest(named.collect::<Vec<_>>().join(", "), few.len());
    let text = format!(
        "{subject} fewer replicas than the cluster's default: {topics}; `ottla cluster replicate` adds them"
    );
    Some(Finding::new(Severity::Warning, text, ""))
}

/// Numbers separated by commas; of many, the first ones.
pub(crate) fn listed(numbers: &[i32]) -> String {
    let named: Vec<_> = numbers.iter().take(NAMED).map(i32::to_string).collect();
    with_rest(named.join(","), numbers.len())
}

/// The first [`NAMED`] of `all` things, and how many more there are.
fn with_rest(named: String, all: usize) -> String {
    match all.saturating_sub(NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests;
