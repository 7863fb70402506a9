//! Why a replica cannot be moved, in words for the list of problems.

use std::collections::BTreeMap;

use ottla_telemetry::problem::{Kind, Problem, Subject};
use ottla_text::first_of;

use crate::planner::Obstacle;

/// The number of partitions that a problem names.
const NAMED: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Hindrance {
    NoLeader,
    DamagedLeader,
    /// The leader has not reported that its replica is intact.
    UnknownLeader,
    Reassigning,
    RecentlyPlaced,
    Planner(Obstacle),
}

impl Hindrance {
    /// The reason, and what to do.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::NoLeader => (
                "partitions have no leader",
                "The broker may have their only good copy, so it keeps them. Start it, or another of their brokers.",
            ),
            Self::DamagedLeader => (
                "the leaders of partitions are damaged",
                "The broker may have their only good copy, so it keeps them. `ottla cluster scrub` shows the damage.",
            ),
            Self::UnknownLeader => (
                "the leaders of partitions do not report their disks",
                "Brokers of Apache Kafka and of older releases do not, nor do those whose own settings lack the keys \
                 ottla.heal.*. Set the keys with `ottla cluster config`, or move the replicas with `ottla cluster drain`.",
            ),
            Self::Reassigning => (
                "other moves of partitions are running",
                "Wait for them, or cancel them with `ottla cluster rebalance --cancel`.",
            ),
            Self::RecentlyPlaced => (
                "partitions were moved there within the last day",
                "Healing does not undo such a move. Run `ottla cluster rebalance`, or add space.",
            ),
            Self::Planner(Obstacle::NoBroker) => (
                "no other broker can take partitions",
                "The others have them already, are cordoned, or do not report their disks. Add a broker.",
            ),
            Self::Planner(Obstacle::Racks) => (
                "partitions would be in fewer racks",
                "Add a broker to that rack. `ottla cluster drain` accepts fewer racks.",
            ),
            Self::Planner(Obstacle::NoRoom) => (
                "no other disk has room for partitions",
                "Add a broker or space, or shorten retention.ms.",
            ),
        }
    }
}

/// The names of the partitions that cannot be moved.
#[derive(Default)]
pub(super) struct Hindered(BTreeMap<Hindrance, Vec<String>>);

impl Hindered {
    pub(super) fn add(&mut self, hindrance: Hindrance, partition: String) {
        self.0.entry(hindrance).or_default().push(partition);
    }

    /// A problem for each hindrance. `what` cannot be done.
    pub(super) fn problems(&self, subject: &Subject, what: &str) -> Vec<Problem> {
        let problems = self.0.iter().map(|(hindrance, partitions)| {
            let (reason, advice) = hindrance.words();
            Problem::new(
                Kind::HealingBlocked,
                subject.clone(),
                format!("cannot {what}, because {reason}"),
            )
            .with_detail(first_of(partitions, NAMED))
            .with_advice(advice)
        });
        problems.collect()
    }
}
