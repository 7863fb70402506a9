//! Settings of a node that look like a mistake, or that have no effect.

use ottla_config::sasl::external_logins::GROUPS_CLAIM;
use ottla_config::{BrokerConfig, schema_validation};
use ottla_metadata::image::acls::DENY;
use ottla_node::broker::Broker;
use ottla_security::authorizer::AclParts;
use ottla_telemetry::problem::{Kind, Problem, Problems, Severity, Subject, named};
use ottla_text::first_of;

/// Number of topics that a problem names.
const NAMED_TOPICS: usize = 10;
/// Number of a node's doubtful keys that get a note.
const NAMED_KEYS: usize = 5;

/// The problems of this broker's settings, alone and together with the ACLs and topics of the cluster.
pub fn add_problems(broker: &Broker, found: &mut Problems) {
    found.extend(doubtful_settings(broker.config()));
    found.extend(unused_group_acls(broker));
    found.extend(ineffective_denials(broker));
    found.extend(missing_registry(broker));
}

fn doubtful_settings(config: &BrokerConfig) -> Vec<Problem> {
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

/// Why ACLs for groups do not apply. It is more than a warning if the cluster has any, because clients lose their rights.
fn unused_group_acls(broker: &Broker) -> Option<Problem> {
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
fn ineffective_denials(broker: &Broker) -> Option<Problem> {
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

/// A broker without the schema registry cannot validate records. That is only a warning until it leads such a topic.
fn missing_registry(broker: &Broker) -> Option<Problem> {
    if broker.config().has_schema_registry() {
        return None;
    }
    let own = broker.metadata().node_id();
    let image = broker.metadata().image();
    let mut names = Vec::new();
    let mut leads = false;
    for topic in image.topics.iter() {
        if schema_validation::topic_validation(image.configs.topic(topic.name())).is_some()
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
