//! What is wrong with a cluster as a whole, as functions over plain data.
//!
//! `ottla cluster status`, the status page and the metric each build a `ClusterState` in their own way. `assess` merges
//! the problems that the brokers list, and adds what is wrong between them.
//!
//! | Module | Content |
//! |---|---|
//! | `causes`, with `refusals`, `replication` and `symptoms` | the cause under which a failure is listed |
//! | `impact` | the first line: what it means for clients |
//! | `controllers` | the state of the voters |
//! | `balance`, `listeners`, `racks`, `deletion_settings` | comparisons between the brokers |

use std::collections::{BTreeMap, BTreeSet};

use ottla_text::first_of;
use ottla_tiering::record::TOPIC as TIER_MAP;

pub use self::causes::{Cause, explain};
pub use self::controllers::{Controllers, MAX_LAG_MS, Voter};
pub use self::deletion_settings::DeletionSettings;
pub use self::impact::Impact;
pub use self::listeners::compare_listeners;
pub use self::racks::single_rack;
pub use self::state::{
    BrokerState, ClusterState, DefaultReplicas, PartitionState, Standing, TopicState,
    replica_counts,
};
use ottla_telemetry::events::words::counted;
pub use ottla_telemetry::problem::Severity;
use ottla_telemetry::problem::broker_ids::listed;
use ottla_telemetry::problem::fact::Fact;
use ottla_telemetry::problem::{Kind, Problem, Subject, outsider};

mod balance;
mod causes;
mod controllers;
mod deletion_settings;
mod impact;
mod listeners;
mod racks;
mod refusals;
mod replication;
mod state;
mod symptoms;

/// Number of partitions or topics that a finding names.
const NAMED: usize = 10;

/// One line of the verdict.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// Its text is the whole line.
    pub problem: Problem,
    /// The brokers that have reported it. Empty if it was seen from outside.
    pub brokers: Vec<i32>,
    about: About,
}

/// What a finding is about, as far as that tells causes from consequences.
#[derive(Clone, Debug, PartialEq, Eq)]
enum About {
    /// This broker has replicas, and is down or does not answer.
    Absence(i32),
    /// The brokers of the finding have a fault that can keep their replicas out of sync.
    Fault,
    /// These nodes refuse a login, a certificate or the requests of each other.
    Refusal(BTreeSet<i32>),
    /// This broker is down or out of reach, and a refusal involves it.
    Excluded(i32),
    /// This voter is behind.
    Voter(i32),
    /// No controller is active.
    Quorum,
    /// A broker does not hear from the controllers.
    CutOff,
    /// The brokers of the finding cannot replicate from this one, or send it requests.
    Link(i32),
    /// These followers fall behind, although they reach their leaders.
    Lag(BTreeSet<i32>),
    /// Valid requests keep failing. Missing replicas on these brokers can explain that.
    Symptom(BTreeSet<i32>),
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

    const fn kind(self) -> Kind {
        match self {
            Self::NoLeader => Kind::NoLeader,
            Self::TooFewInSync => Kind::UnderMinIsr,
            Self::OutOfSync => Kind::UnderReplicated,
        }
    }

    fn for_partition(partition: &PartitionState, topic: &TopicState) -> Option<Self> {
        partition.is_ill().then_some(match partition.leader {
            ..0 => Self::NoLeader,
            _ if partition.in_sync.len() < topic.min_in_sync => Self::TooFewInSync,
            _ => Self::OutOfSync,
        })
    }
}

impl Finding {
    fn new(kind: Kind, subject: Subject, text: String) -> Self {
        Self {
            problem: Problem::new(kind, subject, text),
            brokers: Vec::new(),
            about: About::Other,
        }
    }

    fn about(self, about: About) -> Self {
        Self { about, ..self }
    }

    fn urgent(mut self, is_urgent: bool) -> Self {
        self.problem.is_urgent = is_urgent;
        self
    }
}

/// The findings: about brokers, about controllers, and about topics, of which the worst come first.
pub fn assess(cluster: &ClusterState) -> Vec<Finding> {
    let counts = replica_counts(&cluster.topics);
    let absences = cluster.brokers.iter().filter_map(|broker| {
        standing_finding(
            broker,
            counts.get(&broker.id).copied().unwrap_or_default(),
            cluster,
        )
    });
    let mut findings: Vec<_> = absences.collect();
    let shared = shared_addresses(&cluster.brokers);
    // The brokers also report an address that is seen to be shared from here.
    let is_seen = |it: &Problem| it.kind == Kind::AddressShared && shared.contains_key(&*it.detail);
    // A client's failures may be lasting on one broker, and isolated on another.
    let all = cluster.brokers.iter().flat_map(|it| &it.problems);
    let of_clients = all.filter(|it| matches!(it.subject, Subject::Client(_)));
    let warnings = of_clients.filter(|it| it.severity == Severity::Warning);
    let warned = BTreeSet::from_iter(warnings.map(|it| (it.kind, &it.subject, &it.detail)));
    let is_repeated = |it: &Problem| {
        it.severity == Severity::Note && warned.contains(&(it.kind, &it.subject, &it.detail))
    };
    findings.extend(reported(&cluster.brokers, |it| {
        !is_seen(it) && !outsider::is_note(it) && !is_repeated(it)
    }));
    findings.extend(
        shared
            .iter()
            .map(|(at, ids)| shared_address_finding(at, ids)),
    );
    if cluster.are_all_cut_off() && !matches!(cluster.controllers, Controllers::Inactive(_)) {
        let problems = findings.iter_mut().map(|it| &mut it.problem);
        for problem in problems.filter(|it| it.kind == Kind::CutOff) {
            problem.severity = Severity::Problem;
        }
    }
    refusals::explain_absences(&mut findings);
    add_controller_findings(&cluster.controllers, &mut findings);
    explain_outsiders(&cluster.brokers, &mut findings);
    add_partition_findings(&cluster.topics, &mut findings);
    symptoms::trace(&mut findings);
    findings.extend(tier_map_finding(cluster));
    findings.extend(default_replicas_finding(cluster));
    findings.extend(balance::imbalance_finding(cluster));
    let mut add = |kind, text| findings.push(Finding::new(kind, Subject::Cluster, text));
    match cluster.moving {
        0 => {}
        1 => add(Kind::Moving, "1 partition is moving".to_owned()),
        count => add(Kind::Moving, format!("{count} partitions are moving")),
    }
    for what in &cluster.unchecked {
        add(Kind::Unchecked, format!("not checked: {what}"));
    }
    if cluster.has_stale_throttles {
        let text = "throttles of finished moves are left: run the interrupted command again to complete it; \
            `ottla cluster rebalance --cancel` only removes them";
        add(Kind::ThrottlesLeft, text.to_owned());
    }
    for finding in &mut findings {
        cluster.mutes.apply(&mut finding.problem);
    }
    findings
}

/// How many of the findings are shown only on request, in words.
pub fn count_quiet(findings: &[Finding]) -> Option<String> {
    let parts =
        [(Severity::Note, "note"), (Severity::Muted, "muted finding")].map(|(severity, noun)| {
            let all = findings.iter().filter(|it| it.problem.severity == severity);
            let count = all.fold(0_usize, |sum, it| {
                sum.saturating_add(it.problem.unlisted.max(1))
            });
            (count > 0).then(|| counted(count, noun))
        });
    parts
        .into_iter()
        .flatten()
        .reduce(|notes, muted| format!("{notes} and {muted}"))
}

fn is_of_own_address(problem: &Problem) -> bool {
    problem.kind == Kind::AddressUnreachable && problem.subject == Subject::Node
}

fn standing_finding(
    broker: &BrokerState,
    [replicas, leaders]: [usize; 2],
    cluster: &ClusterState,
) -> Option<Finding> {
    let id = broker.id;
    let finding = |kind, text| Finding::new(kind, Subject::Broker(id), text);
    Some(match &broker.standing {
        Standing::Running | Standing::Cordoned => return None,
        // It has told the others why it has left.
        Standing::Down if broker.problems.iter().any(|it| it.kind == Kind::DiskHung) => {
            return None;
        }
        Standing::Down if !broker.problems.is_empty() => {
            let text = format!("broker {id} runs, but the controllers have fenced it");
            let mut finding = finding(Kind::BrokerDown, text).about(About::Absence(id));
            finding.problem.advice = "Unless it is starting or stopping, its heartbeats fail. Look at what it reports, at \
                its log, and at the network between it and the controllers."
                .to_owned();
            finding
        }
        Standing::Down if replicas > 0 || cluster.may_lack_topics => {
            let text = format!("broker {id} is not running or not reachable");
            let mut finding = finding(Kind::BrokerDown, text).about(About::Absence(id));
            let has_address =
                |it: &&BrokerState| it.address.is_some() && it.address == broker.address;
            let mut sharing = cluster.brokers.iter().filter(has_address);
            if let Some(other) = sharing.find(|it| !it.is_absent()) {
                finding.problem.advice = format!(
                    "Broker {} now has its address. If that is the same node with a new node.id, start it with node.id={id} \
                     and its old data directory. Otherwise move the replicas with `ottla cluster drain {id}`.",
                    other.id
                );
            } else if cluster.controllers.has_caught_up(id) {
                finding.problem.advice = format!(
                    "Its controller was running a moment ago. Unless the node is starting or stopping, look at its log, and \
                     check that its process.roles includes broker. If it should only be a controller, move its replicas with \
                     `ottla cluster drain {id}`."
                );
            }
            finding
        }
        Standing::Down => {
            let text = format!(
                "broker {id} is not running; if it has left for good: `ottla cluster unregister {id}`"
            );
            let mut finding = finding(Kind::BrokerDown, text);
            finding.problem.advice.clear();
            finding
        }
        Standing::Unreachable(reason) => {
            let finding = finding(
                Kind::BrokerSilent,
                format!("broker {id} does not answer: {reason}"),
            );
            finding.about(About::Absence(id)).urgent(leaders > 0)
        }
        // That problem says more exactly what happens at its address.
        Standing::Misdirected(_) if broker.problems.iter().any(is_of_own_address) => return None,
        Standing::Misdirected(reason) => {
            let text = format!(
                "broker {id} runs, but the address in its advertised.listeners does not lead to it from here: {reason}"
            );
            Finding {
                brokers: vec![id],
                ..finding(Kind::AddressUnreachable, text).about(About::Fault)
            }
        }
    })
}

/// The problems that the brokers list. Those with the same kind, subject and text are one finding.
fn reported(brokers: &[BrokerState], is_wanted: impl Fn(&Problem) -> bool) -> Vec<Finding> {
    let mut equal = BTreeMap::<_, Vec<(i32, &Problem)>>::new();
    for broker in brokers {
        for problem in broker.problems.iter().filter(|it| is_wanted(it)) {
            let key = (
                problem.kind,
                &problem.subject,
                &problem.text,
                &problem.principal,
                (problem.unlisted > 0).then_some(problem.severity),
            );
            equal.entry(key).or_default().push((broker.id, problem));
        }
    }
    equal.values().map(|all| merged(all)).collect()
}

/// The finding for equal problems, of which there is at least one. Details that differ become its evidence.
fn merged(all: &[(i32, &Problem)]) -> Finding {
    let fact = all.iter().find_map(|(_, it)| it.fact.as_ref());
    if let Some(Fact::Refused(refused)) = fact {
        return refusals::merged(all, refused);
    }
    let mut problem = all[0].1.clone();
    problem.fact = fact.cloned();
    // The brokers pass on the problems of nodes that are only controllers.
    let is_passed_on = matches!(problem.subject, Subject::Broker(_));
    let mut brokers = Vec::from_iter(all.iter().map(|(id, _)| *id));
    brokers.dedup();
    for (_, other) in &all[1..] {
        problem.severity = problem.severity.min(other.severity);
        problem.is_urgent |= other.is_urgent;
        problem.unlisted = problem.unlisted.saturating_add(other.unlisted);
    }
    if all.iter().any(|(_, other)| other.detail != problem.detail) {
        problem.detail.clear();
        let details = all
            .iter()
            .map(|(id, it)| format!("broker {id}: {}", it.detail));
        let mut seen = BTreeSet::new();
        (problem.evidence).extend(details.filter(|line| seen.insert(line.clone())));
    }
    let is_predicate = matches!(problem.kind, Kind::RecordsRemoved | Kind::RecordsSetAside)
        && problem.subject == Subject::Node;
    let is_comparison = matches!(
        problem.kind,
        Kind::AddressShared
            | Kind::BrokerFlapping
            | Kind::ListenerDiffers
            | Kind::SettingsDiffer
            | Kind::SingleRack
            | Kind::GroupsNotInForce
    );
    // It is of no interest which broker coordinates a group, or has compared the brokers.
    let reporters = match brokers.len() {
        _ if is_comparison || is_passed_on || matches!(problem.subject, Subject::Group(_)) => {
            String::new()
        }
        1 if is_predicate => format!("broker {} ", brokers[0]),
        1 => format!("broker {}: ", brokers[0]),
        _ => format!("brokers {}: ", listed(&brokers)),
    };
    problem.text = reporters + &problem.line();
    problem.advice = problem.advice_with_principal();
    (problem.detail, problem.principal) = (String::new(), None);
    let peer = match problem.subject {
        Subject::Broker(id) => Some(id),
        _ => None,
    };
    let about = match problem.kind {
        Kind::ReplicationFailing => peer.map_or_else(
            || About::Lag(brokers.iter().copied().collect()),
            About::Link,
        ),
        Kind::NodeRequestsFailing => peer.map_or(About::CutOff, About::Link),
        Kind::ReplicationThrottled if problem.severity != Severity::Note => {
            About::Lag(BTreeSet::from_iter(peer))
        }
        _ if is_passed_on => About::Other,
        Kind::WritesFailing | Kind::ReadsFailing | Kind::RequestsFailing => {
            About::Symptom(BTreeSet::new())
        }
        Kind::InternalWritesFailing if problem.is_urgent => About::Symptom(BTreeSet::new()),
        Kind::CutOff => About::CutOff,
        _ if is_of_own_address(&problem) => About::Fault,
        Kind::RegistryFailing => About::Registry,
        Kind::NotReady
        | Kind::DirectoryOffline
        | Kind::DirectoryMissing
        | Kind::DiskFull
        | Kind::DiskHung
        | Kind::DiskSlow
        | Kind::PartitionsOffline
        | Kind::ReplicaUnwritable
        | Kind::ReplicaDamaged
        | Kind::CertificateInvalid => About::Fault,
        Kind::Other if problem.is_urgent => About::Fault,
        _ => About::Other,
    };
    Finding {
        problem,
        brokers,
        about,
    }
}

/// The ids of the brokers that were started with a copy of another one's `advertised.listeners`, by address.
fn shared_addresses(brokers: &[BrokerState]) -> BTreeMap<&str, Vec<String>> {
    let mut by_address = BTreeMap::<&str, Vec<String>>::new();
    for broker in brokers.iter().filter(|it| it.standing != Standing::Down) {
        if let Some(address) = &broker.address {
            by_address
                .entry(address)
                .or_default()
                .push(broker.id.to_string());
        }
    }
    by_address.retain(|_, ids| ids.len() > 1);
    by_address
}

fn shared_address_finding(address: &str, ids: &[String]) -> Finding {
    let text = format!(
        "brokers {} advertise the same address {address}; give each its own advertised.listeners",
        ids.join(", ")
    );
    Finding::new(Kind::AddressShared, Subject::Cluster, text)
}

fn add_controller_findings(controllers: &Controllers, findings: &mut Vec<Finding>) {
    match controllers {
        Controllers::Unchecked => {}
        Controllers::Inactive(reason) => {
            let text = match reason {
                Some(reason) => format!("no controller is active: {reason}"),
                None => "no controller is active".to_owned(),
            };
            findings.push(
                Finding::new(Kind::NoController, Subject::Cluster, text).about(About::Quorum),
            );
        }
        Controllers::Active(voters) => {
            for Voter { id, .. } in voters.iter().filter(|voter| voter.is_behind) {
                let text = format!("controller {id} is down or behind");
                let finding = Finding::new(Kind::VoterBehind, Subject::Broker(*id), text);
                findings.push(finding.about(About::Voter(*id)));
            }
        }
    }
}

/// Corrects the first finding that takes a node for stopped which has told the brokers why it is outside the quorum.
fn explain_outsiders(brokers: &[BrokerState], findings: &mut [Finding]) {
    let problems = brokers.iter().flat_map(|broker| &broker.problems);
    let mut notes = Vec::from_iter(problems.filter(|it| outsider::is_note(it)));
    // What a node says itself is more exact, so it comes last.
    notes.sort_by_key(|it| it.kind);
    for note in notes {
        let mut all = findings.iter_mut().map(|it| &mut it.problem);
        let absence = all.find(|it| {
            it.subject == note.subject && matches!(it.kind, Kind::BrokerDown | Kind::VoterBehind)
        });
        if let Some(absence) = absence {
            absence.text = note.line();
            absence.advice.clone_from(&note.advice);
        }
    }
}

fn add_partition_findings(topics: &[TopicState], findings: &mut Vec<Finding>) {
    for harm in Harm::ALL {
        for topic in topics {
            let harmed = topic.partitions.iter();
            let harmed: Vec<_> = harmed
                .filter(|it| Harm::for_partition(it, topic) == Some(harm))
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
            let finding = Finding::new(harm.kind(), Subject::Topic(topic.name.clone()), text)
                .urgent(harm != Harm::OutOfSync || has_last_copy);
            findings.push(finding.about(About::Partitions {
                harm,
                count,
                lacking,
            }));
        }
    }
}

/// Tiered topics must not depend on fewer disks than they have replicas.
fn tier_map_finding(cluster: &ClusterState) -> Option<Finding> {
    let (fewest, better) = cluster.better_than_tier_map()?;
    let tiered = &better.into_iter().find(|topic| topic.is_tiered)?.name;
    let text = format!(
        "topic {TIER_MAP} has fewer replicas ({fewest}) than the tiered topic {tiered}, whose remote records cannot be read \
         without it; if the brokers do not add replicas: `ottla topic alter {TIER_MAP} --replication-factor N`"
    );
    Some(Finding::new(
        Kind::TierMetadataAtRisk,
        Subject::Topic(TIER_MAP.to_owned()),
        text,
    ))
}

/// Topics from the time when the cluster was smaller keep their replicas. No topic can have more than there are brokers.
fn default_replicas_finding(cluster: &ClusterState) -> Option<Finding> {
    let brokers = cluster.brokers.iter();
    let usable = brokers.filter(|broker| broker.standing != Standing::Cordoned);
    let usable = usable.count();
    // The brokers add the replicas of the map themselves.
    let topics = cluster.topics.iter().filter(|topic| topic.name != TIER_MAP);
    let few = topics.filter_map(|topic| {
        let wanted = cluster.default_replicas.for_topic(&topic.name).min(usable);
        let fewest = topic.factors().min()?;
        (fewest < wanted).then_some((&topic.name, fewest, wanted))
    });
    let few: Vec<_> = few.collect();
    let subject = match few.len() {
        0 => return None,
        1 => "1 topic has".to_owned(),
        count => format!("{count} topics have"),
    };
    let named = few
        .iter()
        .map(|(name, fewest, wanted)| format!("{name} ({fewest} of {wanted})"));
    let topics = first_of(&Vec::from_iter(named), NAMED);
    let when = if cluster.brokers.iter().any(BrokerState::is_absent) {
        " once enough brokers are running"
    } else if cluster.moving > 0 {
        ", but wait until the current reassignment has ended"
    } else {
        ""
    };
    let text = format!(
        "{subject} fewer replicas than the cluster's default: {topics}; `ottla cluster replicate` adds the missing replicas{when}"
    );
    Some(Finding::new(Kind::FewReplicas, Subject::Cluster, text))
}

#[cfg(test)]
mod tests;
