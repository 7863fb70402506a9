//! What is wrong with a cluster. `ottla cluster status` and the status page each find out a [`ClusterState`] in their own
//! way. [`assess`] lists what is wrong with it, `causes` sorts that by cause, and `impact` says what it means for clients.
//! No I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_storage::TailKind;
use ottla_tiering::record::TOPIC as TIER_MAP;

pub use self::causes::{Cause, explain};
pub use self::controllers::{Controllers, MAX_LAG_MS, Voter};
#[doc(hidden)]
pub use self::expired_records::ExpiredRecords;
pub use self::impact::Impact;
pub use self::state::{
    BrokerState, ClusterState, DefaultReplicas, KeptTails, PartitionState, Standing, TopicState,
    replica_counts,
};

mod causes;
mod controllers;
mod expired_records;
mod impact;
mod state;

/// Number of partitions or topics that a finding names.
const NAMED: usize = 10;

/// How the problem of a node begins that has no active controller.
pub const NO_CONTROLLER: &str = "It does not hear from the controllers";
/// How the problem of a node begins whose schema registry cannot use its topic.
pub const NO_REGISTRY: &str = "Schemas cannot be registered";
/// The advice of a node whose disk is full. Do not reword it: this text is how nodes of all releases report that.
pub const NO_SPACE: &str = "Producers are refused until there is space; consumers are not affected. Shorten retention.ms, delete topics, or add space.";

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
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
pub struct Finding {
    pub severity: Severity,
    /// Begins in lower case, and has no full stop.
    pub text: String,
    /// What follows from it and what to do, in sentences. Empty if the text says all.
    advice: String,
    /// Whether clients are affected or data is in danger.
    is_urgent: bool,
    about: About,
}

/// What a finding is about, as far as that tells causes from consequences.
#[derive(Clone, Debug, PartialEq, Eq)]
enum About {
    /// This broker has replicas, and is down or does not answer.
    Absence(i32),
    /// This broker runs, and has a fault.
    Fault(i32),
    /// This voter is behind.
    Voter(i32),
    /// No controller is active.
    Quorum,
    /// A broker does not hear from the controllers.
    CutOff,
    /// A broker's schema registry cannot use its topic.
    Registry,
    /// Partitions of one topic. `lacking` are the brokers whose replicas they miss.
    Partitions {
        harm: Harm,
        count: usize,
        lacking: BTreeSet<i32>,
    },
    Other,
}

/// What is wrong with a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    NoLeader,
    TooFewInSync,
    OutOfSync,
}

impl Harm {
    /// The worst first.
    const ALL: [Self; 3] = [Self::NoLeader, Self::TooFewInSync, Self::OutOfSync];

    const fn words(self) -> &'static str {
        match self {
            Self::NoLeader => "no leader",
            Self::TooFewInSync => "fewer replicas in sync than min.insync.replicas",
            Self::OutOfSync => "replicas that are not in sync",
        }
    }

    fn of(partition: &PartitionState, topic: &TopicState) -> Option<Self> {
        partition.is_ill().then_some(match partition.leader {
            ..0 => Self::NoLeader,
            _ if partition.in_sync.len() < topic.min_in_sync => Self::TooFewInSync,
            _ => Self::OutOfSync,
        })
    }
}

impl Finding {
    fn new(severity: Severity, text: String, advice: &str) -> Self {
        Self {
            severity,
            text,
            advice: advice.to_owned(),
            is_urgent: false,
            about: About::Other,
        }
    }

    fn problem(text: String, advice: &str) -> Self {
        Self::new(Severity::Problem, text, advice)
    }

    fn about(self, about: About) -> Self {
        Self { about, ..self }
    }

    fn urgent(self, is_urgent: bool) -> Self {
        Self { is_urgent, ..self }
    }
}

/// The findings: about brokers, about controllers, and about topics, of which the worst come first.
pub fn assess(cluster: &ClusterState) -> Vec<Finding> {
    let mut findings = Vec::new();
    let counts = replica_counts(&cluster.topics);
    for broker in &cluster.brokers {
        of_broker(
            broker,
            counts.get(&broker.id).copied().unwrap_or_default(),
            &mut findings,
        );
    }
    findings.extend(causes::reported(cluster, Severity::Problem));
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

fn of_broker(broker: &BrokerState, [replicas, leaders]: [usize; 2], findings: &mut Vec<Finding>) {
    let id = broker.id;
    match &broker.standing {
        Standing::Running | Standing::Cordoned => {}
        // It has told the others why it has left.
        Standing::Down if !broker.problems.is_empty() => {}
        Standing::Down if replicas > 0 => {
            let advice = "Start it. If its process runs, look at its log: it hangs, or cannot reach the controllers.";
            let finding = Finding::problem(format!("broker {id} is not running"), advice);
            findings.push(finding.about(About::Absence(id)));
        }
        Standing::Down => findings.push(Finding::problem(
            format!(
                "broker {id} is not running; if it has left for good: `ottla cluster unregister {id}`"
            ),
            "",
        )),
        Standing::Unreachable(reason) => {
            let advice = "Look at its process, its disks, and the network between the brokers.";
            let finding = Finding::problem(format!("broker {id} does not answer: {reason}"), advice);
            findings.push(finding.about(About::Absence(id)).urgent(leaders > 0));
        }
    }
    let mut fault = |text, advice| {
        findings.push(
            Finding::problem(text, advice)
                .about(About::Fault(id))
                .urgent(true),
        );
    };
    for path in &broker.offline_dirs {
        fault(
            format!("directory {path} of broker {id} is offline"),
            "So are its replicas. Repair the disk, then restart the broker.",
        );
    }
    for text in &broker.problems {
        fault(format!("broker {id}: {text}"), "");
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
        findings.push(Finding::new(severity, text, "").urgent(severity == Severity::Problem));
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
        Finding::problem(text, "Clients and followers can reach only one of them.").urgent(true)
    })
}

fn of_controllers(controllers: &Controllers, findings: &mut Vec<Finding>) {
    match controllers {
        Controllers::Unchecked => {}
        Controllers::Inactive(reason) => {
            let text = match reason {
                Some(reason) => format!("no controller is active: {reason}"),
                None => "no controller is active".to_owned(),
            };
            let advice = "A majority of the voters must run and reach each other, so start those that are down. Only if \
                they are lost for good, use `ottla quorum recover`.";
            findings.push(
                Finding::problem(text, advice)
                    .about(About::Quorum)
                    .urgent(true),
            );
        }
        Controllers::Active(voters) => {
            for Voter { id, .. } in voters.iter().filter(|voter| voter.is_behind) {
                let advice =
                    "Start it, or look at its log. The cluster needs a majority of its voters.";
                let finding =
                    Finding::problem(format!("controller {id} is down or behind"), advice);
                findings.push(finding.about(About::Voter(*id)));
            }
        }
    }
}

fn of_partitions(topics: &[TopicState], findings: &mut Vec<Finding>) {
    for harm in Harm::ALL {
        for topic in topics {
            let harmed = topic.partitions.iter();
            let harmed: Vec<_> = harmed
                .filter(|it| Harm::of(it, topic) == Some(harm))
                .collect();
            if harmed.is_empty() {
                continue;
            }
            let indexes = listed(&Vec::from_iter(harmed.iter().map(|it| it.index)));
            let text = format!(
                "topic {} has {} in partitions {indexes}",
                topic.name,
                harm.words()
            );
            let lacking = harmed.iter().flat_map(|it| {
                let replicas = it.replicas.iter().copied();
                replicas.filter(|id| it.leader < 0 || !it.in_sync.contains(id))
            });
            let (count, lacking) = (harmed.len(), lacking.collect());
            let has_last_copy = harmed.iter().any(|it| it.in_sync.len() == 1);
            let finding =
                Finding::problem(text, "").urgent(harm != Harm::OutOfSync || has_last_copy);
            findings.push(finding.about(About::Partitions {
                harm,
                count,
                lacking,
            }));
        }
    }
}

/// Tiered topics must not depend on fewer disks than they have replicas.
fn of_tier_map(cluster: &ClusterState) -> Option<Finding> {
    let (fewest, better) = cluster.better_than_tier_map()?;
    let tiered = &better.into_iter().find(|topic| topic.is_tiered)?.name;
    let text = format!(
        "topic {TIER_MAP} has fewer replicas ({fewest}) than the tiered topic {tiered}, whose remote records cannot be read \
         without it; if the brokers do not add replicas: `ottla topic alter {TIER_MAP} --replication-factor N`"
    );
    Some(Finding::problem(text, "").urgent(true))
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
pub fn listed(numbers: &[i32]) -> String {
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
