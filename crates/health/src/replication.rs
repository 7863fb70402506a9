//! Why followers fall behind although their brokers run: they cannot reach a leader, a partition keeps failing, or a
//! throttle holds them back.

use std::collections::BTreeSet;

use ottla_telemetry::problem::{Kind, Subject};

use super::{About, Cause, ClusterState, Finding};

/// Takes the findings about failing links and lagging followers, and all that follows from them.
pub(super) fn causes(findings: &mut Vec<Finding>) -> Vec<Cause> {
    let mut causes = Vec::new();
    // All links to one broker are one cause, because that broker is what they have in common.
    while let Some(at) = findings
        .iter()
        .position(|it| matches!(it.about, About::Link(_)))
    {
        let head = findings.remove(at);
        let mut consequences: Vec<_> = findings
            .extract_if(.., |it| it.about == head.about)
            .collect();
        let links = consequences.iter().chain([&head]);
        let fetchers = links.filter(|it| it.problem.kind == Kind::ReplicationFailing);
        let followers = fetchers.flat_map(|it| it.brokers.clone()).collect();
        consequences.extend(take_harm(findings, &followers));
        causes.push(Cause::new(head, consequences));
    }
    let lagging = Vec::from_iter(findings.extract_if(.., |it| matches!(it.about, About::Lag(_))));
    for head in lagging {
        if let About::Lag(followers) = &head.about {
            let consequences = take_harm(findings, followers);
            causes.push(Cause::new(head, consequences));
        }
    }
    causes
}

fn take_harm(findings: &mut Vec<Finding>, followers: &BTreeSet<i32>) -> Vec<Finding> {
    let is_harm = |it: &mut Finding| {
        matches!(it.about, About::Partitions { .. } | About::Symptom(_)) && it.lacks(followers)
    };
    findings.extract_if(.., is_harm).collect()
}

impl ClusterState {
    /// The ends of the failing links on which clients depend: a follower in the ISR cannot fetch, so acks=all waits for
    /// it, or the requests of a coordinator do not arrive.
    pub(super) fn brokers_with_failing_links(&self) -> BTreeSet<i32> {
        let mut ends = BTreeSet::new();
        for broker in &self.brokers {
            for problem in &broker.problems {
                let Subject::Broker(peer) = problem.subject else {
                    continue;
                };
                let mut partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
                let is_needed = match problem.kind {
                    Kind::ReplicationFailing => {
                        partitions.any(|it| it.leader == peer && it.in_sync.contains(&broker.id))
                    }
                    Kind::NodeRequestsFailing => partitions.any(|it| it.leader == peer),
                    _ => false,
                };
                if is_needed {
                    ends.extend([broker.id, peer]);
                }
            }
        }
        ends
    }
}
