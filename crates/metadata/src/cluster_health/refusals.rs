//! Nodes that refuse each other's logins or certificates. That is one cause, and the node that all these failures
//! involve is probably the one with the wrong setting. It runs, and the network is not at fault.

use std::collections::BTreeSet;

use super::{About, Cause, ClusterState, Finding, Severity, listed};
use crate::telemetry::problem::node_refusals::Refused;
use crate::telemetry::problem::{Kind, Problem, Subject};

/// One finding for what both ends of a link have reported. Its text names them, so it does not say who has reported it.
pub(super) fn merged(all: &[(i32, &Problem)], refused: Refused) -> Finding {
    let best = all.iter().find(|(id, _)| refused.nodes.first() == Some(id));
    let mut problem = best.unwrap_or(&all[0]).1.clone();
    for (_, other) in all {
        problem.severity = problem.severity.min(other.severity);
    }
    problem.text = problem.line();
    problem.detail.clear();
    let brokers = BTreeSet::from_iter(all.iter().map(|(id, _)| *id));
    Finding {
        problem,
        brokers: Vec::from_iter(brokers),
        about: About::Refusal(refused.nodes.into_iter().collect()),
    }
}

/// The nodes of each link that fails.
fn links(findings: &[Finding]) -> impl Iterator<Item = &BTreeSet<i32>> {
    findings.iter().filter_map(|it| match &it.about {
        About::Refusal(nodes) => Some(nodes),
        _ => None,
    })
}

fn involved(findings: &[Finding]) -> BTreeSet<i32> {
    links(findings).flatten().copied().collect()
}

/// Corrects the findings that take a node with a failing link for stopped, or for cut off by the network.
pub(super) fn explain_absences(findings: &mut [Finding]) {
    let involved = involved(findings);
    for finding in findings {
        let problem = &mut finding.problem;
        let id = match (&problem.subject, &finding.brokers[..]) {
            (Subject::Broker(id), _) | (Subject::Node, [id]) if involved.contains(id) => *id,
            _ => continue,
        };
        match problem.kind {
            Kind::BrokerDown => {
                problem.text = format!("broker {id} does not take part in the cluster")
            }
            Kind::BrokerSilent | Kind::AddressUnreachable | Kind::NotReady => {}
            _ => continue,
        }
        problem.advice.clear();
        finding.about = About::Excluded(id);
    }
}

/// Takes the findings about failing links, and all that follows from them.
pub(super) fn cause(findings: &mut Vec<Finding>) -> Option<Cause> {
    let involved = involved(findings);
    let culprit = culprit(findings);
    let is_refusal = |it: &mut Finding| matches!(it.about, About::Refusal(_));
    let mut refusals: Vec<_> = findings.extract_if(.., is_refusal).collect();
    refusals.sort_by_key(|it| it.problem.severity);
    let mut head = refusals.first()?.clone();
    // What a stopped node or a failed disk explains as well is left to these.
    let mut explained = BTreeSet::new();
    for finding in &*findings {
        match finding.about {
            About::Absence(id) => explained.extend([id]),
            About::Fault => explained.extend(&finding.brokers),
            _ => {}
        }
    }
    let has_outage = (findings.iter()).any(|it| matches!(it.about, About::Absence(_)));
    let follows = |it: &mut Finding| match it.about {
        About::Excluded(_) => true,
        About::Quorum | About::Registry => !has_outage,
        About::CutOff => it.brokers.iter().all(|id| involved.contains(id)),
        _ => it.lacks(&involved) && !it.lacks(&explained),
    };
    let consequences: Vec<_> = findings.extract_if(.., follows).collect();
    if let Some(id) = culprit {
        let problem = &mut head.problem;
        problem.subject = Subject::Broker(id);
        let others = Vec::from_iter(involved.iter().copied().filter(|other| *other != id));
        if others.len() > 1 {
            let others = listed(&others);
            problem.text = format!(
                "connections between node {id} and nodes {others} are refused: {}",
                problem.text
            );
        }
        problem.advice = format!("Look at node {id} first. {}", problem.advice);
    }
    let outages = consequences.iter().map(|it| &it.about);
    let outage = outages.filter(|it| matches!(it, About::Quorum | About::Excluded(_)));
    if let Some(about) = outage.max_by_key(|it| **it == About::Quorum) {
        head.about = about.clone();
    }
    refusals.remove(0);
    refusals.extend(consequences);
    Some(Cause::new(head, refusals))
}

/// The one node that all links involve. Of two, the one that the cluster lacks.
fn culprit(findings: &[Finding]) -> Option<i32> {
    let mut common = involved(findings);
    common.retain(|id| links(findings).all(|link| link.len() < 2 || link.contains(id)));
    if common.len() > 1 {
        let is_lacking =
            |it: &Finding, id| [About::Excluded(id), About::Voter(id)].contains(&it.about);
        common.retain(|id| findings.iter().any(|it| is_lacking(it, *id)));
    }
    // The only node that is known may be the one that has refused an unknown one.
    let is_clear = common.len() == 1 && links(findings).any(|link| link.len() == 2);
    common.pop_first().filter(|_| is_clear)
}

impl ClusterState {
    /// The brokers that cannot connect to each other although clients depend on both.
    pub(super) fn brokers_that_refuse_each_other(&self) -> Vec<i32> {
        let partitions = || self.topics.iter().flat_map(|topic| &topic.partitions);
        let is_needed = |id: &i32| partitions().any(|it| it.in_sync.contains(id));
        let problems = self.brokers.iter().flat_map(|broker| &broker.problems);
        let proven = problems.filter(|it| it.severity == Severity::Problem);
        let links = proven.filter_map(Refused::of).filter(|it| it.is_to_broker);
        let needed = links.filter(|it| it.nodes.iter().all(is_needed));
        Vec::from_iter(BTreeSet::from_iter(needed.flat_map(|it| it.nodes)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BrokerState, PartitionState, Standing, TopicState, explain};
    use super::*;
    use crate::telemetry::problem::node_refusals::{Link, Node, Obstacle};

    /// Three brokers with one partition, which broker 1 leads.
    fn cluster(in_sync: &[i32]) -> ClusterState {
        let broker = |id| BrokerState {
            id,
            ..BrokerState::default()
        };
        let partition = PartitionState {
            index: 0,
            leader: 1,
            replicas: vec![1, 2, 3],
            in_sync: in_sync.to_vec(),
            factor: 3,
        };
        ClusterState {
            brokers: (1..=3).map(broker).collect(),
            topics: vec![TopicState {
                name: "t".to_owned(),
                min_in_sync: 2,
                is_tiered: false,
                partitions: vec![partition],
            }],
            ..ClusterState::default()
        }
    }

    /// Broker `reporter` says that node 3 cannot log in to `called`.
    fn report(cluster: &mut ClusterState, reporter: i32, called: i32, is_to_controller: bool) {
        let link = Link {
            caller: Node::Id(3),
            called: Node::Id(called),
            listener: "L".to_owned(),
            is_to_controller,
            is_outgoing: reporter == 3,
        };
        let problem = link.problem(Obstacle::Login);
        let problem = problem.with_detail(format!("says {reporter}"));
        cluster.brokers[reporter as usize - 1]
            .problems
            .push(problem);
    }

    #[test]
    fn the_node_that_all_failures_involve_is_named_once() {
        for (in_sync, impact) in [
            (&[1, 2][..], "clients can read and write"),
            (&[1, 2, 3], "clients can read, but writes with acks=all"),
        ] {
            let mut state = cluster(in_sync);
            for (reporter, called) in [(1, 1), (2, 2), (3, 1), (3, 2)] {
                report(&mut state, reporter, called, false);
            }
            let causes = explain(&state);
            assert_eq!(causes.len(), 1, "{causes:?}");
            assert_eq!(causes[0].problem.severity, Severity::Problem);
            assert_eq!(
                causes[0].problem.text,
                "connections between node 3 and nodes 1,2 are refused: node 3 cannot log in to broker 1 on \
                 listener L: says 3"
            );
            assert!(state.impact().text.starts_with(impact), "{in_sync:?}");
        }
    }

    #[test]
    fn a_node_that_is_kept_out_is_not_called_stopped() {
        let mut state = cluster(&[1, 2]);
        state.brokers[2].standing = Standing::Down;
        report(&mut state, 1, 1, true);
        let causes = explain(&state);
        assert_eq!(causes.len(), 1, "{causes:?}");
        assert_eq!(causes[0].problem.severity, Severity::Problem);
        assert!(causes[0].problem.advice.starts_with("Look at node 3 first"));
        assert!(!format!("{causes:?}").contains("not running"));
        state.brokers[1].standing = Standing::Down;
        let causes = explain(&state);
        assert!(
            causes
                .iter()
                .any(|it| it.problem.text == "broker 2 is not running")
        );
    }

    #[test]
    fn a_mere_claim_leaves_the_cluster_healthy() {
        let mut state = cluster(&[1, 2, 3]);
        report(&mut state, 1, 1, false);
        assert_eq!(explain(&state)[0].problem.severity, Severity::Warning);
        assert!(!state.impact().is_affected);
    }
}
