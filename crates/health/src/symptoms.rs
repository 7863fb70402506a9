//! Valid requests that keep failing are symptoms. They are listed under a cause only if that cause harms their topic, or
//! is a storage fault of a broker that has failed them. Otherwise they keep their own line, with the broker's reason.

use std::collections::BTreeSet;

use ottla_config::topic_name::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_telemetry::problem::{Kind, Subject};

use super::{About, Finding, Harm};

/// Gives each symptom the brokers whose missing replicas can explain it.
pub(super) fn trace(findings: &mut [Finding]) {
    for at in 0..findings.len() {
        if !matches!(findings[at].about, About::Symptom(_)) {
            continue;
        }
        let is_its_topic = |topic: &Subject| match (&findings[at].problem.subject, topic) {
            (own @ Subject::Topic(_), _) => own == topic,
            (_, Subject::Topic(name)) => {
                [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name.as_str())
            }
            _ => false,
        };
        let mut brokers = BTreeSet::new();
        for other in findings
            .iter()
            .filter(|it| is_its_topic(&it.problem.subject))
        {
            let About::Partitions { harm, lacking, .. } = &other.about else {
                continue;
            };
            let is_read = findings[at].problem.kind == Kind::ReadsFailing;
            if *harm == Harm::NoLeader || (*harm == Harm::TooFewInSync && !is_read) {
                brokers.extend(lacking);
            }
        }
        findings[at].about = About::Symptom(brokers);
    }
}

/// Whether `symptom` comes only from brokers that have `fault`, which fails such requests.
pub(super) fn follows(symptom: &Finding, fault: &Finding) -> bool {
    let is_explained = matches!(
        (fault.problem.kind, symptom.problem.kind),
        (
            Kind::DiskFull | Kind::ReplicaUnwritable,
            Kind::WritesFailing
        ) | (
            Kind::DirectoryOffline | Kind::DiskHung | Kind::PartitionsOffline,
            Kind::WritesFailing | Kind::ReadsFailing
        )
    );
    is_explained && symptom.brokers.iter().all(|id| fault.brokers.contains(id))
}
