//! Adds to the list of problems (`telemetry/problem.rs`) the snapshot of `diagnosis.rs`, the failing clients, and what the
//! settings, the metadata and the recent events show. None of that waits for a coordinator, a log or another node.

use std::sync::{Arc, Mutex};

use ottla_text::first_of;

use super::cluster::Cluster;
use super::peers::Pending;
use super::{Pages, deleted_internal_topic, flapping};
use crate::broker::Broker;
use crate::cluster_health::{Controllers, assess};
use crate::config::sasl::external_logins::GROUPS_CLAIM;
use crate::config::{BrokerConfig, schema_validation};
use crate::lock::lock;
use crate::metadata::image::acls::DENY;
use crate::metadata::{internal_topic, topic_validation};
use crate::security::authorizer::AclParts;
use crate::telemetry::problem::mutes::Mutes;
use crate::telemetry::problem::{Kind, Problem, Problems, Purpose, Severity, Subject, named};
use crate::telemetry::{Collect, Page};

/// Number of topics that a problem names.
const NAMED_TOPICS: usize = 10;
/// Number of a node's doubtful keys that get a note.
const NAMED_KEYS: usize = 5;

/// What one scrape leaves for the next, so that none waits for another node.
#[derive(Default)]
pub(super) struct LastScrape {
    /// The question to the active controller.
    voters: Mutex<Option<Pending<Controllers>>>,
}

impl Collect for Pages {
    fn collect(&self, _: &mut Page) {}

    fn mutes(&self) -> Option<Mutes> {
        let broker = self.broker.upgrade()?;
        Some(self.cluster(&broker, false).mutes())
    }

    fn find_problems(&self, found: &mut Problems) {
        let Some(broker) = self.broker.upgrade() else {
            return;
        };
        found.extend(of_settings(broker.config()));
        found.extend(of_group_acls(&broker));
        found.extend(of_ineffective_denials(&broker));
        found.extend(of_missing_registry(&broker));
        {
            let samples = self.history.lock();
            let timeout_ms = broker.config().transactions.transaction_max_timeout_ms;
            found.extend(samples.held.problems(timeout_ms));
        }
        let cluster = self.cluster(&broker, false);
        found.extend(cluster.compare_registrations());
        found.extend(internal_topic::problems(&cluster.image, broker.config()));
        found.extend(topic_validation::problems(&cluster.image, broker.config()));
        broker.find_failing_clients(&cluster.image, found);
        let events = &broker.telemetry().events;
        found.extend(flapping::problems(
            &events.list(&flapping::is_evidence),
            found.now.0,
        ));
        found.extend(deleted_internal_topic::problem(events, found.now.0));
        let snapshot = Arc::clone(&self.history.lock().snapshot);
        snapshot.iter().for_each(|it| found.add_copy(it));
        match found.purpose {
            Purpose::Report => found.extend(self.exchange.problems_of_controllers(&cluster.image)),
            Purpose::Metric => self.last_scrape.add_cluster(&cluster, found),
        }
    }
}

/// A broker without the schema registry cannot validate records. That is only a warning until it leads such a topic.
fn of_missing_registry(broker: &Broker) -> Option<Problem> {
    if broker.config().has_schema_registry() {
        return None;
    }
    let own = broker.metadata().node_id();
    let image = broker.metadata().image();
    let mut names = Vec::new();
    let mut leads = false;
    for topic in image.topics.iter() {
        if schema_validation::of(image.configs.topic(topic.name())).is_some()
            && topic.partitions().any(|(_, it)| it.replicas.contains(&own))
        {
            names.push(topic.name().to_string());
            leads |= topic.partitions().any(|(_, it)| it.leader == own);
        }
    }
    names.sort();
    let text = "it has no schema registry, so as a leader it rejects the records of topics with schema validation";
    let mut problem = Problem::new(Kind::DoubtfulSetting, Subject::Node, text)
        .with_detail(first_of(&names, NAMED_TOPICS))
        .with_advice("Restart it with --schema-registry, or with ottla.schema.registry.listener.")
        .urgent(leads);
    if leads {
        problem.severity = Severity::Problem;
    }
    (!names.is_empty()).then_some(problem)
}

impl LastScrape {
    /// Add what the metadata says, and what the active controller has told the previous scrape about the voters.
    fn add_cluster(&self, cluster: &Cluster<'_>, found: &mut Problems) {
        let mut state = cluster.state();
        state.default_replicas.add(
            cluster
                .reader
                .default_replicas()
                .map(|it| it.max(0) as usize),
        );
        match cluster.known_controllers() {
            Some(controllers) => state.controllers = controllers,
            None => {
                let controller = cluster.reader.broker.metadata().controller.clone();
                let earlier = lock(&self.voters).replace(cluster.peers.ask_quorum(controller));
                state.controllers = earlier.and_then(Pending::arrived).unwrap_or_default();
            }
        }
        // A broker whose disk hangs reports that itself, so here it is only one that is down.
        found.extend(assess(&state).into_iter().map(|finding| finding.problem));
    }
}

/// Why ACLs for groups do not apply. It is more than a warning if the cluster has any, because clients lose their rights.
fn of_group_acls(broker: &Broker) -> Option<Problem> {
    let config = broker.config();
    let authorizer = &broker.authorizer;
    let has_denials = broker.has_authorizer() && broker.metadata().image().acls.denies_groups();
    if let Some(reason) = authorizer
        .groups_not_in_force()
        .filter(|_| config.reads_groups())
    {
        let mut problem =
            Problem::new(Kind::GroupsNotInForce, Subject::Cluster, reason.to_string());
        if broker.metadata().image().acls.names_groups() {
            problem.severity = Severity::Problem;
        }
        return Some(problem);
    }
    let (cause, advice) = if config.ignores_groups() {
        (
            "is not set",
            "Set it on all nodes, or remove these ACLs. Strimzi's option oauth.groups.claim does not turn them on.",
        )
    } else if authorizer.finds_no_groups() {
        (
            "has found no groups in any token since the start",
            "Compare it with the claims of a token that should have groups.",
        )
    } else {
        return None;
    };
    let text = format!("ACLs deny something to groups, but {GROUPS_CLAIM} {cause}");
    has_denials
        .then(|| Problem::new(Kind::DoubtfulSetting, Subject::Node, text).with_advice(advice))
}

/// It names none of them, because not everybody who sees the status may describe ACLs.
fn of_ineffective_denials(broker: &Broker) -> Option<Problem> {
    let image = broker.metadata().image();
    let mut denials = image.acls.iter().filter(|acl| acl.permission_type == DENY);
    let has_any = broker.has_authorizer()
        && denials.any(|acl| AclParts::from(acl).pitfalls().next().is_some());
    has_any.then(|| {
        let text = "a deny ACL cannot match what it seems to name, so it denies nothing".to_owned();
        Problem::new(Kind::DoubtfulSetting, Subject::Cluster, text)
            .with_advice("`ottla acl list` names it. Add the correct ACL, and remove this one with `ottla acl remove --deny`.")
    })
}

fn of_settings(config: &BrokerConfig) -> Vec<Problem> {
    let problem = |text, advice: &str| {
        Problem::new(Kind::DoubtfulSetting, Subject::Node, text).with_advice(advice)
    };
    let siblings = config.warning_of_siblings().map(|warning| {
        let advice = "This node may be meant to have others beside it. A client with the addresses of several clusters sees only a part of its records. The log of this start says what to change.";
        problem(warning, advice)
    });
    let keys = config
        .doubtful_keys()
        .iter()
        .take(NAMED_KEYS)
        .map(|finding| {
            let text = format!("its setting {} looks like a mistake", named(&finding.key));
            let advice =
                "Correct it and restart the node. `ottla config check` lists all such settings.";
            let problem = problem(text, advice).with_detail(&finding.message);
            problem.with_severity(Severity::Note)
        });
    siblings.into_iter().chain(keys).collect()
}
