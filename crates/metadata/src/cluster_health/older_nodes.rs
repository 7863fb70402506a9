//! Problems to and from nodes and commands of the releases that had no kinds. These send only sentences, and recognize a few
//! of them by their wording. Besides this, only `problem/wire.rs` compares the text of a problem.

use ottla_protocol::declared::ottla_status::{NodeProblem, NodeStatus};
use ottla_storage::TailKind;

use super::{KeptTails, offline_directory};
use crate::telemetry::problem::{Kind, Problem, Severity, Subject, sentence};

/// How the problem of a node begins that has no active controller.
const NO_CONTROLLER: &str = "It does not hear from the controllers";
/// How the problem of a node begins whose schema registry cannot use its topic.
const NO_REGISTRY: &str = "Schemas cannot be registered";
/// The advice of a node whose disk is full.
const NO_SPACE: &str = "Producers are refused until there is space; consumers are not affected. Shorten retention.ms, delete topics, or add space.";

/// A problem as an older page or command expects it. `None` if that gets it in another field.
pub fn to_sentences(problem: &Problem) -> Option<NodeProblem> {
    let advice = match problem.kind {
        Kind::DirectoryOffline | Kind::RecordsRemoved | Kind::RecordsSetAside => return None,
        Kind::DiskFull => NO_SPACE,
        _ => &problem.advice,
    };
    // An older page would show the principal to everybody.
    let anonymous = Problem {
        principal: None,
        ..problem.clone()
    };
    Some(NodeProblem {
        is_urgent: problem.is_urgent,
        what: sentence(&anonymous.line()),
        advice: advice.to_owned(),
    })
}

/// A problem that an older node has sent.
pub fn of_sentences(sent: &NodeProblem) -> Problem {
    let kind = match sent.what.as_str() {
        _ if sent.advice == NO_SPACE => Kind::DiskFull,
        what if what.starts_with(NO_CONTROLLER) => Kind::CutOff,
        what if what.starts_with(NO_REGISTRY) => Kind::RegistryFailing,
        // Only damage, a sick disk and a wrong clock come without advice.
        what if sent.advice.is_empty() && sent.is_urgent => return of_replicas(what),
        _ => Kind::Other,
    };
    let problem = Problem::new(kind, Subject::Node, sent.what.trim_end_matches('.'));
    problem.with_advice(&sent.advice).urgent(sent.is_urgent)
}

/// What an older node says about its replicas, its disks or its clock.
pub fn of_replicas(text: &str) -> Problem {
    let problem = Problem::new(Kind::Other, Subject::Node, text.trim_end_matches('.'));
    Problem {
        severity: Severity::Problem,
        ..problem.urgent(true)
    }
}

/// Add a problem, unless the older node has already sent it within another sentence.
pub fn add_unless_known(problems: &mut Vec<Problem>, problem: Problem) {
    let text = problem.text.to_lowercase();
    if !problems
        .iter()
        .any(|it| it.text.to_lowercase().contains(&text))
    {
        problems.push(problem);
    }
}

/// All problems in the report of an older node.
pub fn of_report(node: &NodeStatus) -> Vec<Problem> {
    let failed = node.directories.iter().filter(|dir| dir.is_failed);
    let mut problems = Vec::from_iter(failed.map(|dir| offline_directory(&dir.path)));
    for tails in &node.kept_tails {
        let tails = KeptTails {
            kind: if tails.is_committed {
                TailKind::Committed
            } else {
                TailKind::Doubtful
            },
            named: tails.named.clone(),
            count: usize::try_from(tails.count).unwrap_or(0),
        };
        problems.push(tails.problem());
    }
    problems.extend(node.problems.iter().map(of_sentences));
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;
    use crate::config::BrokerConfig;
    use crate::telemetry::Telemetry;
    use crate::telemetry::problem::Purpose;

    #[test]
    fn older_readers_still_recognize_the_sentences_that_they_compare() {
        let config = BrokerConfig::with_overrides([("node.id", "1")]).unwrap();
        let telemetry = Telemetry::new(&config, std::sync::Arc::new(SystemClock));
        for check in ["quorum", "schema-registry"] {
            (telemetry.health).add_warning(check, || Err("a reason".to_owned()));
        }
        let mut problems = telemetry.problems(Purpose::OlderReader);
        problems.retain(|it| it.subject == Subject::Node);
        problems.push(Problem::new(
            Kind::DiskFull,
            Subject::Node,
            "the disk is full",
        ));
        let received = problems.iter().filter_map(to_sentences);
        assert_eq!(
            Vec::from_iter(received.map(|it| of_sentences(&it).kind)),
            [Kind::RegistryFailing, Kind::CutOff, Kind::DiskFull]
        );
    }
}
