//! A cluster as plain data, as far as its health depends on it.

use std::collections::HashMap;

use ottla_config::topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use ottla_telemetry::problem::mutes::Mutes;
use ottla_telemetry::problem::{Kind, Problem, Subject, outsider};

use super::{Controllers, TIER_MAP};

/// This many replicas are enough for `__remote_log_metadata`, however many a tiered topic has.
const ENOUGH_FOR_TIER_MAP: usize = 3;

/// What was found out about a cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterState {
    /// Those that are registered or have replicas, by id.
    pub brokers: Vec<BrokerState>,
    pub controllers: Controllers,
    /// By name.
    pub topics: Vec<TopicState>,
    pub default_replicas: DefaultReplicas,
    /// Number of partitions that are being reassigned.
    pub moving: usize,
    /// Whether replication is throttled although no partition is being reassigned.
    pub has_stale_throttles: bool,
    /// What could not be found out, and why.
    pub unchecked: Vec<String>,
    /// Whether the user may not describe the cluster. Then it can have faults that are not seen.
    pub is_hidden: bool,
    /// Whether ACLs may have kept some topics out of `topics`. Then a broker can have replicas that are not seen.
    pub may_lack_topics: bool,
    /// For what is found between the brokers. Each has muted its own problems.
    pub mutes: Mutes,
}

/// A broker.
#[derive(Clone, Debug, Default)]
pub struct BrokerState {
    pub id: i32,
    pub standing: Standing,
    /// The address that it advertises, on the same listener for all brokers.
    pub address: Option<String>,
    /// What it says about itself.
    pub problems: Vec<Problem>,
}

impl BrokerState {
    /// Add what it says about itself although it is fenced. Its metadata may be stale, and no client is sent to it,
    /// but those that bootstrap there can still fail.
    pub fn add_problems_of_fenced(&mut self, mut all: Vec<Problem>) {
        all.retain(|it| {
            it.fact.is_some()
                || (outsider::is_note(it) && it.subject == Subject::Broker(self.id))
                || matches!(it.subject, Subject::Node | Subject::Directory(_))
                || matches!(it.kind, Kind::WritesFailing | Kind::ReadsFailing)
        });
        all.iter_mut().for_each(|it| it.is_urgent = false);
        self.problems.extend(all);
    }

    /// Whether clients cannot reach it.
    pub(super) fn is_absent(&self) -> bool {
        !matches!(self.standing, Standing::Running | Standing::Cordoned)
    }

    /// Whether it does not answer here. It may still run, and have clients.
    pub(super) fn is_silent(&self) -> bool {
        matches!(self.standing, Standing::Unreachable(_))
    }

    /// Whether it says that something is wrong which its clients may notice.
    pub(super) fn is_troubled(&self) -> bool {
        let mut own = self
            .problems
            .iter()
            .filter(|it| broken_listener(it).is_none());
        own.any(|it| it.is_urgent)
    }
}

/// The listener through which clients do not reach all brokers, if that is the problem. Any broker may report it.
pub(super) fn broken_listener(problem: &Problem) -> Option<&str> {
    match (problem.kind, &problem.subject) {
        (Kind::AddressShared | Kind::ListenerDiffers, Subject::Listener(name)) => Some(name),
        _ => None,
    }
}

/// Whether a broker takes part in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    #[default]
    Running,
    /// It runs, but gets no new replicas.
    Cordoned,
    /// The controllers count it as running, but it does not answer, for this reason.
    Unreachable(String),
    /// It is known to run, but the address that it advertises does not lead to it, for this reason.
    Misdirected(String),
    /// The controllers have fenced it, or do not know it.
    Down,
}

impl Standing {
    /// Whether it runs, and answers at the address that it advertises.
    pub fn is_reached(&self) -> bool {
        matches!(self, Self::Running | Self::Cordoned)
    }
}

/// A topic.
#[derive(Clone, Debug, Default)]
pub struct TopicState {
    pub name: String,
    /// `min.insync.replicas`. It only matters if a partition [is ill](PartitionState::is_ill).
    pub min_in_sync: usize,
    /// It only matters for the topics of [`ClusterState::better_than_tier_map`].
    pub is_tiered: bool,
    /// By index.
    pub partitions: Vec<PartitionState>,
}

/// A partition with the ids of its brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    pub index: i32,
    /// Negative if there is none.
    pub leader: i32,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    /// The number of replicas, without those that a reassignment is adding: they do not have the records yet.
    pub factor: usize,
}

/// The values of [`Self::KEYS`]: the numbers of replicas that new topics get. 0 if unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DefaultReplicas([usize; 4]);

impl ClusterState {
    /// Whether no broker that answers hears from the controllers. Then an active controller is of no use to clients.
    pub(super) fn are_all_cut_off(&self) -> bool {
        // Brokers also pass on the problems of nodes that are only controllers.
        let is_own = |it: &Problem| it.kind == Kind::CutOff && it.subject == Subject::Node;
        let mut reached = self.brokers.iter().filter(|it| !it.is_absent()).peekable();
        reached.peek().is_some() && reached.all(|broker| broker.problems.iter().any(is_own))
    }

    /// Add problems that were found from outside. A broker that has not answered has a finding already.
    pub fn add_to_reached(&mut self, problems: Vec<(i32, Problem)>) {
        for (id, problem) in problems {
            let broker = self.brokers.iter_mut().find(|it| it.id == id);
            if let Some(broker) = broker.filter(|it| it.standing.is_reached()) {
                broker.problems.push(problem);
            }
        }
    }

    /// Give the brokers that are fenced the problems that they have told the others.
    pub fn explain_absences(&mut self, reported: impl IntoIterator<Item = (i32, String)>) {
        for (id, problem) in reported {
            let is_absent = |it: &&mut BrokerState| it.id == id && it.standing == Standing::Down;
            if let Some(broker) = self.brokers.iter_mut().find(is_absent) {
                // Only a disk that hangs makes a broker leave.
                (broker.problems).push(Problem::new(Kind::DiskHung, Subject::Node, problem));
            }
        }
    }

    /// If `__remote_log_metadata` has few replicas: their number, and the topics that have more.
    pub fn better_than_tier_map(&self) -> Option<(usize, Vec<&TopicState>)> {
        let map = self.topics.iter().find(|topic| topic.name == TIER_MAP)?;
        let fewest = map.factors().min()?;
        let topics = self.topics.iter();
        let better = topics.filter(|topic| topic.factors().any(|factor| factor > fewest));
        (fewest < ENOUGH_FOR_TIER_MAP).then(|| (fewest, better.collect()))
    }
}

/// The numbers of replicas and of leaders of each broker that has replicas.
pub fn replica_counts(topics: &[TopicState]) -> HashMap<i32, [usize; 2]> {
    let mut counts = HashMap::<i32, [usize; 2]>::new();
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        for id in &partition.replicas {
            let [replicas, leaders] = counts.entry(*id).or_default();
            *replicas += 1;
            *leaders += usize::from(*id == partition.leader);
        }
    }
    counts
}

impl Standing {
    /// The word for it in tables.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Cordoned => "cordoned",
            Self::Unreachable(_) | Self::Misdirected(_) => "unreachable",
            Self::Down => "down",
        }
    }
}

impl TopicState {
    pub(super) fn factors(&self) -> impl Iterator<Item = usize> {
        self.partitions.iter().map(|partition| partition.factor)
    }
}

impl PartitionState {
    /// Whether it lacks a leader or replicas in sync.
    pub fn is_ill(&self) -> bool {
        self.leader < 0 || self.in_sync.len() < self.factor
    }
}

impl DefaultReplicas {
    /// The key for ordinary topics, and those for the internal ones.
    pub const KEYS: [&str; 4] = [
        "default.replication.factor",
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
        "share.coordinator.state.topic.replication.factor",
    ];

    /// Add the values of one broker, in the order of the keys. Where brokers differ, the highest value counts, so that the
    /// verdict does not depend on who is asked.
    pub fn add(&mut self, values: impl IntoIterator<Item = usize>) {
        for (known, value) in self.0.iter_mut().zip(values) {
            *known = value.max(*known);
        }
    }

    /// The number of replicas for this topic.
    pub(crate) fn for_topic(&self, topic: &str) -> usize {
        let [ordinary, offsets, transactions, shares] = self.0;
        match topic {
            OFFSETS_TOPIC => offsets,
            TRANSACTIONS_TOPIC => transactions,
            SHARE_STATE_TOPIC => shares,
            _ => ordinary,
        }
    }
}
