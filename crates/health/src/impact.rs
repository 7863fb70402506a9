//! Whether clients can read and write: the first line of `ottla cluster status` and of the status page.

use std::collections::BTreeSet;

use ottla_config::topic_name::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_telemetry::events::words::counted;
use ottla_telemetry::problem::broker_ids::listed;
use ottla_telemetry::problem::{Kind, Severity, Subject, named};
use ottla_text::first_of;

use super::state::broken_listener;
use super::{BrokerState, ClusterState, Controllers, PartitionState, Standing, TopicState};

/// Number of topics that the line names.
const NAMED: usize = 3;

/// What the state of a cluster means for its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impact {
    /// Whether they are affected, or may be.
    pub is_affected: bool,
    /// Begins in lower case, and has no full stop.
    pub text: String,
}

/// What clients cannot do in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Everything,
    /// The leader does not answer here, but the controllers still hear from it.
    Unknown,
    /// Writes with acks=all.
    Writes,
}

impl ClusterState {
    pub fn impact(&self) -> Impact {
        let has_controller =
            !matches!(self.controllers, Controllers::Inactive(_)) && !self.are_all_cut_off();
        let mut losses = Vec::new();
        let mut lost = BTreeSet::new();
        for (loss, what) in [
            (Loss::Everything, "can neither read nor write"),
            (Loss::Unknown, "may be unable to read or write"),
            (Loss::Writes, "cannot write with acks=all to"),
        ] {
            let counts = self.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter();
                let lost =
                    partitions.filter(|it| self.loss(topic, it, has_controller) == Some(loss));
                (topic.name.as_str(), lost.count())
            });
            let mut counts: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
            counts.sort_by_key(|(name, _)| name.starts_with("__"));
            lost.extend(counts.iter().map(|(name, _)| *name));
            if !counts.is_empty() {
                let partitions = counted(counts.iter().map(|(_, count)| count).sum(), "partition");
                let names: Vec<_> = counts.iter().map(|(name, _)| plain_name(name)).collect();
                losses.push(format!("{what} {partitions} ({})", first_of(&names, NAMED)));
            }
        }
        for (kind, what) in [
            (Kind::WritesFailing, "write to"),
            (Kind::ReadsFailing, "read"),
        ] {
            let failing = self.topics_with(kind);
            let names = Vec::from_iter(failing.difference(&lost).map(|name| named(name)));
            if !names.is_empty() {
                losses.push(format!(
                    "keep failing to {what} {}",
                    first_of(&names, NAMED)
                ));
            }
        }
        let brokers = |is_wanted: fn(&BrokerState) -> bool| {
            let wanted = self.brokers.iter().filter(|it| is_wanted(it));
            Vec::from_iter(wanted.map(|it| format!("broker {}", it.id)))
        };
        let troubled = brokers(BrokerState::is_troubled);
        let misdirected = brokers(|it| matches!(it.standing, Standing::Misdirected(_)));
        let problems = self.brokers.iter().flat_map(|it| &it.problems);
        let listeners = BTreeSet::from_iter(problems.filter_map(broken_listener).map(named));
        let mut disconnected = self.brokers_that_refuse_each_other();
        disconnected.extend(self.brokers_with_failing_links());
        let are_brokers_well =
            listeners.is_empty() && troubled.is_empty() && disconnected.is_empty();
        let (is_affected, text) = if !misdirected.is_empty() {
            losses.insert(0, format!("cannot reach {}", first_of(&misdirected, NAMED)));
            (
                true,
                format!("clients on this machine {}", losses.join(", and ")),
            )
        } else if !losses.is_empty() {
            (true, format!("clients {}", losses.join(", and ")))
        } else if !has_controller && are_brokers_well {
            let text = "clients can read and write for now, but no topic can be created and no leader replaced";
            (true, text.to_owned())
        } else if !listeners.is_empty() {
            let names = first_of(&Vec::from_iter(listeners), NAMED);
            let text = format!("clients of listener {names} cannot reach all brokers");
            (true, text)
        } else if !disconnected.is_empty() {
            let reads = if troubled.is_empty() {
                "can read, but"
            } else {
                "may be affected, and"
            };
            let text = format!(
                "clients {reads} writes with acks=all and transactions may wait or fail: brokers {} cannot all connect \
                 to each other",
                listed(&Vec::from_iter(disconnected))
            );
            (true, text)
        } else if !troubled.is_empty() {
            let whose = first_of(&troubled, NAMED);
            (
                true,
                format!("clients may be affected by a problem of {whose}"),
            )
        } else if self.is_hidden {
            let text = "whether clients can read and write is unknown: this user may not describe the cluster";
            (false, text.to_owned())
        } else if self.topics.is_empty() && self.brokers.iter().any(BrokerState::is_absent) {
            (
                false,
                "no topic is seen whose clients could be affected".to_owned(),
            )
        } else if let Some(broker) = self.brokers.iter().find(|it| it.is_silent()) {
            let text = format!(
                "clients can read and write, unless they still use broker {}",
                broker.id
            );
            (false, text)
        } else if self.has_failing_clients() {
            let text = "clients can read and write, except for those that fail as described below";
            (false, text.to_owned())
        } else {
            (false, "clients can read and write".to_owned())
        };
        Impact { is_affected, text }
    }

    /// Whether a broker keeps sending errors to single clients, or closing their connections.
    fn has_failing_clients(&self) -> bool {
        let problems = self.brokers.iter().flat_map(|it| &it.problems);
        let mut warnings = problems.filter(|it| it.severity <= Severity::Warning);
        warnings.any(|it| match it.subject {
            Subject::Client(_) => !matches!(
                it.kind,
                Kind::ClientLooping
                    | Kind::DoubtfulSetting
                    | Kind::GroupMissedRecords
                    | Kind::RequestsSlow
            ),
            Subject::Listener(_) => it.kind == Kind::ConnectionsRefused,
            _ => false,
        })
    }

    /// The topics about which a broker lists a problem of this kind.
    fn topics_with(&self, kind: Kind) -> BTreeSet<&str> {
        let problems = self.brokers.iter().flat_map(|it| &it.problems);
        let topics = problems.filter_map(|it| match &it.subject {
            Subject::Topic(name) if it.kind == kind => Some(name.as_str()),
            _ => None,
        });
        topics.collect()
    }

    fn loss(
        &self,
        topic: &TopicState,
        partition: &PartitionState,
        has_controller: bool,
    ) -> Option<Loss> {
        let broker = |id: &i32| {
            let at = self.brokers.binary_search_by_key(id, |broker| broker.id);
            at.ok().map(|at| &self.brokers[at])
        };
        let is_absent = |id: &i32| broker(id).is_some_and(BrokerState::is_absent);
        if has_controller && broker(&partition.leader).is_some_and(BrokerState::is_silent) {
            return Some(Loss::Unknown);
        }
        if partition.leader < 0 || is_absent(&partition.leader) {
            return Some(Loss::Everything);
        }
        let has_too_few = partition.is_ill() && partition.in_sync.len() < topic.min_in_sync;
        // Only a controller can take a replica out of the ISR, and until then every write waits for it.
        let waits = !has_controller && partition.in_sync.iter().any(is_absent);
        (has_too_few || waits).then_some(Loss::Writes)
    }
}

/// An internal topic by what it is for.
fn plain_name(topic: &str) -> &str {
    match topic {
        OFFSETS_TOPIC => "the offsets of groups",
        TRANSACTIONS_TOPIC => "the state of transactions",
        topic => topic,
    }
}
