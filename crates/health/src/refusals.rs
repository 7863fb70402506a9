//! Nodes that refuse each other's logins, certificates or requests. That is one cause, and the node that all these failures
//! involve is probably the one with the wrong setting. It runs, and the network is not at fault. If a certificate between
//! the nodes has expired, that is the cause.

use std::collections::BTreeSet;

use ottla_telemetry::problem::broker_ids::listed;
use ottla_telemetry::problem::fact::{Fact, Refused};
use ottla_telemetry::problem::{Kind, Problem, Subject};

use super::{About, Cause, ClusterState, Finding, Severity};

/// One finding for what both ends of a link have reported. Its text names them, so it does not say who has reported it.
pub(super) fn merged(all: &[(i32, &Problem)], refused: &Refused) -> Finding {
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
        about: About::Refusal(refused.nodes.iter().copied().collect()),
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
    let consequences = take_consequences(findings, &involved);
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
    refusals.remove(0);
    refusals.extend(consequences);
    Some(with_outage(head, refusals))
}

/// Takes the findings about invalid certificates between nodes or missing tokens, and all that follows from them.
pub(super) fn invalid_credentials(findings: &mut Vec<Finding>) -> Option<Cause> {
    let is_invalid = |Finding { problem, .. }: &mut Finding| {
        problem.fact == Some(Fact::InvalidCertificate)
            || (problem.kind == Kind::TokenNotRenewed && problem.severity == Severity::Problem)
    };
    let invalid: Vec<_> = findings.extract_if(.., is_invalid).collect();
    let mut head = invalid.first()?.clone();
    let mut owners = BTreeSet::new();
    for finding in &invalid {
        match finding.problem.subject {
            // Brokers have passed it on for this controller.
            Subject::Broker(id) => owners.extend([id]),
            _ => owners.extend(&finding.brokers),
        }
    }
    for other in &invalid[1..] {
        head.problem.text += &format!("; {}", other.problem.text);
        head.problem.is_urgent |= other.problem.is_urgent;
        head.problem.evidence.extend(other.problem.evidence.clone());
        head.brokers.extend(&other.brokers);
    }
    head.problem.evidence.sort();
    head.problem.evidence.dedup();
    head.brokers.sort_unstable();
    head.brokers.dedup();
    let mut involved = owners.clone();
    involved.extend(
        links(findings)
            .filter(|it| !it.is_disjoint(&owners))
            .flatten(),
    );
    let is_refusal = |it: &mut Finding| matches!(&it.about, About::Refusal(nodes) if !nodes.is_disjoint(&owners));
    let mut consequences: Vec<_> = findings.extract_if(.., is_refusal).collect();
    consequences.extend(take_consequences(findings, &involved));
    if head.problem.kind == Kind::TokenNotRenewed {
        consequences.extend(findings.extract_if(.., |it| it.problem.kind == Kind::TokenNotRenewed));
    }
    Some(with_outage(head, consequences))
}

/// Takes what follows if these nodes cannot all connect to each other.
fn take_consequences(findings: &mut Vec<Finding>, involved: &BTreeSet<i32>) -> Vec<Finding> {
    // What a stopped node or a failed disk explains as well is left to these.
    let mut explained = BTreeSet::new();
    for finding in &*findings {
        match finding.about {
            About::Absence(id) => explained.extend([id]),
            About::Fault if finding.problem.kind != Kind::CertificateInvalid => {
                explained.extend(&finding.brokers);
            }
            _ => {}
        }
    }
    let has_outage = (findings.iter()).any(|it| matches!(it.about, About::Absence(_)));
    let has_no_quorum = !has_outage && findings.iter().any(|it| it.about == About::Quorum);
    let follows = |it: &mut Finding| match it.about {
        About::Excluded(id) => involved.contains(&id),
        About::Quorum | About::Registry => !has_outage,
        About::CutOff => has_no_quorum || it.brokers.iter().all(|id| involved.contains(id)),
        _ => it.lacks(involved) && !it.lacks(&explained),
    };
    findings.extract_if(.., follows).collect()
}

/// A cause that counts as an outage if one follows from it.
fn with_outage(mut head: Finding, consequences: Vec<Finding>) -> Cause {
    let outages = consequences.iter().map(|it| &it.about);
    let outage = outages.filter(|it| matches!(it, About::Quorum | About::Excluded(_)));
    if let Some(about) = outage.max_by_key(|it| **it == About::Quorum) {
        head.about = about.clone();
    }
    Cause::new(head, consequences)
}

/// The one node that all links involve. If there are two, or if only that node has reported, the one that the cluster
/// lacks.
fn culprit(findings: &[Finding]) -> Option<i32> {
    let mut common = involved(findings);
    common.retain(|id| links(findings).all(|link| link.len() < 2 || link.contains(id)));
    let refusals = findings
        .iter()
        .filter(|it| matches!(it.about, About::Refusal(_)));
    let reporters = BTreeSet::from_iter(refusals.flat_map(|it| &it.brokers).copied());
    if common.len() > 1 || reporters == common {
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
    pub(super) fn brokers_that_refuse_each_other(&self) -> BTreeSet<i32> {
        let partitions = || self.topics.iter().flat_map(|topic| &topic.partitions);
        let is_needed = |id: &i32| partitions().any(|it| it.in_sync.contains(id));
        let problems = self.brokers.iter().flat_map(|broker| &broker.problems);
        let proven = problems.filter(|it| it.severity == Severity::Problem);
        let links = proven.filter_map(|it| match it.fact.as_ref()? {
            Fact::Refused(link) if link.is_to_broker => Some(link),
            _ => None,
        });
        let needed = links.filter(|it| it.nodes.iter().all(is_needed));
        needed.flat_map(|it| &it.nodes).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BrokerState, Controllers, PartitionState, Standing, TopicState, explain};
    use super::*;
    use ottla_telemetry::problem::node_refusals::{Link, Node, Obstacle};
    use ottla_telemetry::problem::outsider;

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
        let diagnosed = link.diagnosed(Obstacle::Login, &format!("says {reporter}"));
        cluster.brokers[reporter as usize - 1]
            .problems
            .push(diagnosed);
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
    fn a_node_is_not_blamed_because_it_is_the_only_one_that_reports() {
        let mut state = cluster(&[1, 2, 3]);
        report(&mut state, 3, 1, false);
        report(&mut state, 3, 2, false);
        let problem = &explain(&state)[0].problem;
        assert!(problem.text.starts_with("node 3 cannot log in to broker"));
        assert!(!problem.advice.contains("first"), "{problem:?}");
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
                .any(|it| it.problem.text.contains("broker 2 is not running"))
        );
    }

    #[test]
    fn only_certificates_between_nodes_explain_a_lost_quorum() {
        for is_between_nodes in [true, false] {
            let mut state = cluster(&[1, 2, 3]);
            state.controllers = Controllers::Inactive(None);
            let subject = Subject::Listener("L".to_owned());
            let mut expired = Problem::new(Kind::CertificateInvalid, subject, "it has expired");
            if is_between_nodes {
                expired.fact = Some(Fact::InvalidCertificate);
                report(&mut state, 3, 1, true);
            }
            for broker in &mut state.brokers {
                broker.problems.push(expired.clone());
            }
            let kinds = Vec::from_iter(explain(&state).iter().map(|it| it.problem.kind));
            let all = [Kind::NoController, Kind::CertificateInvalid];
            assert_eq!(kinds, all[usize::from(is_between_nodes)..]);
        }
    }

    #[test]
    fn the_note_of_an_outsider_only_explains_its_absence() {
        let mut state = cluster(&[1, 2, 3]);
        let note = outsider::note(3, "its disk is old. Replace it");
        let of_leader = outsider::note_of_leader(3, "it has other Raft files");
        state.brokers[0].problems.extend([note, of_leader]);
        assert_eq!(explain(&state), []);
        state.brokers[2].standing = Standing::Down;
        let causes = explain(&state);
        let problem = &causes[0].problem;
        assert_eq!(
            problem.text,
            "node 3 runs, but is outside the quorum: its disk is old"
        );
        assert_eq!(problem.advice, "Replace it.");
        assert_eq!((causes.len(), problem.severity), (1, Severity::Problem));
    }

    #[test]
    fn a_mere_claim_leaves_the_cluster_healthy() {
        let mut state = cluster(&[1, 2, 3]);
        report(&mut state, 1, 1, false);
        assert_eq!(explain(&state)[0].problem.severity, Severity::Warning);
        assert!(!state.impact().is_affected);
    }
}
