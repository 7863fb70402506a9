//! Sorts the findings by their cause. A node that is down is one cause, however many topics and voters lack it.

use std::collections::BTreeSet;

use super::{
    About, ClusterState, Finding, Harm, NO_CONTROLLER, NO_REGISTRY, NO_SPACE, Severity, Standing,
    assess, listed,
};
use crate::telemetry::events::words::counted;

/// Something that is wrong, with what follows from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    pub severity: Severity,
    /// Whether clients are affected or data is in danger.
    pub is_urgent: bool,
    /// Whether it is that brokers or the active controller are missing.
    pub is_outage: bool,
    /// Has no full stop.
    pub text: String,
    /// The next step, in sentences. Empty if the text says all.
    pub advice: String,
    /// What it does to partitions, in a few words. Empty if nothing.
    pub effect: String,
    /// The findings that follow from it.
    pub consequences: Vec<String>,
}

impl Cause {
    fn new(finding: Finding, consequences: Vec<Finding>) -> Self {
        // Without a controller the metadata stands still, so it shows too little harm.
        let harms = Harm::ALL
            .into_iter()
            .filter(|_| finding.about != About::Quorum);
        let effects = harms.filter_map(|wanted| {
            let counts = consequences.iter().map(|it| match it.about {
                About::Partitions { harm, count, .. } if harm == wanted => count,
                _ => 0,
            });
            let count = Some(counts.sum()).filter(|count| *count > 0)?;
            Some(format!(
                "{} with {}",
                counted(count, "partition"),
                wanted.words()
            ))
        });
        let effect = effects.collect::<Vec<_>>().join(", ");
        Self {
            severity: (consequences.iter())
                .fold(finding.severity, |worst, it| worst.min(it.severity)),
            is_urgent: finding.is_urgent || consequences.iter().any(|it| it.is_urgent),
            is_outage: matches!(finding.about, About::Absence(_) | About::Quorum),
            text: finding.text,
            advice: finding.advice,
            effect,
            consequences: consequences.into_iter().map(|it| it.text).collect(),
        }
    }
}

/// All findings of [`assess`], and what the brokers report about themselves. The worst cause comes first.
pub fn explain(cluster: &ClusterState) -> Vec<Cause> {
    let mut findings = assess(cluster);
    findings.extend(reported(cluster, Severity::Warning));
    let mut causes = Vec::from_iter(outage(cluster, &mut findings));
    while let Some(at) = findings
        .iter()
        .position(|it| matches!(it.about, About::Fault(_)))
    {
        let fault = findings.remove(at);
        let About::Fault(id) = fault.about else {
            continue;
        };
        let consequences = findings.extract_if(.., |it| it.lacks(&BTreeSet::from([id])));
        causes.push(Cause::new(fault, consequences.collect()));
    }
    causes.extend(of_partitions(&mut findings));
    causes.extend(findings.into_iter().map(|it| Cause::new(it, Vec::new())));
    causes.sort_by_key(|cause| (!cause.is_urgent, cause.severity));
    causes
}

impl Finding {
    /// Whether it says no more than that one of these nodes does not take part.
    fn lacks(&self, nodes: &BTreeSet<i32>) -> bool {
        match &self.about {
            About::Voter(id) => nodes.contains(id),
            About::Partitions { lacking, .. } => !lacking.is_disjoint(nodes),
            _ => false,
        }
    }
}

/// What the brokers report about themselves, as far as it has this severity. Only a full disk makes the cluster unhealthy.
pub(super) fn reported(cluster: &ClusterState, wanted: Severity) -> Vec<Finding> {
    let mut findings = Vec::new();
    for broker in &cluster.brokers {
        for problem in &broker.reported {
            let what = problem.what.trim_end_matches('.');
            let text = match cluster.brokers.len() {
                1 => what.to_owned(),
                _ => format!("node {}: {what}", broker.id),
            };
            let severity = match problem.advice == NO_SPACE {
                true => Severity::Problem,
                false => Severity::Warning,
            };
            let finding = Finding::new(severity, text, &problem.advice);
            findings.push(match problem.is_urgent {
                _ if what.starts_with(NO_CONTROLLER) => finding.about(About::CutOff),
                _ if what.starts_with(NO_REGISTRY) => finding.about(About::Registry).urgent(true),
                true => finding.about(About::Fault(broker.id)).urgent(true),
                false => finding,
            });
        }
    }
    findings.retain(|finding| finding.severity == wanted);
    findings
}

/// Takes the findings about missing brokers and a lost quorum, and all that follows from them.
fn outage(cluster: &ClusterState, findings: &mut Vec<Finding>) -> Option<Cause> {
    let absent = findings.iter().filter_map(|it| match it.about {
        About::Absence(id) => Some(id),
        _ => None,
    });
    let absent: BTreeSet<_> = absent.collect();
    let is_root = |it: &mut Finding| matches!(it.about, About::Absence(_) | About::Quorum);
    let mut roots: Vec<_> = findings.extract_if(.., is_root).collect();
    let quorum = roots.iter().find(|it| it.about == About::Quorum).cloned();
    let follows = |it: &mut Finding| match it.about {
        About::CutOff => quorum.is_some(),
        About::Registry => !roots.is_empty(),
        _ => it.lacks(&absent),
    };
    let consequences: Vec<_> = findings.extract_if(.., follows).collect();
    if roots.len() <= 1 {
        return Some(Cause::new(roots.pop()?, consequences));
    }
    let mut brokers = cluster.brokers.iter().filter(|it| absent.contains(&it.id));
    let ids = listed(&Vec::from_iter(absent.iter().copied()));
    let who = match (
        absent.len(),
        brokers.all(|it| it.standing == Standing::Down),
    ) {
        (1, true) => format!("broker {ids} is not running"),
        (1, false) => format!("broker {ids} does not answer"),
        (_, true) => format!("brokers {ids} are not running"),
        (_, false) => format!("brokers {ids} do not answer"),
    };
    let head = match quorum {
        Some(quorum) => Finding {
            text: format!("the quorum is lost, so no controller is active: {who}"),
            ..quorum
        },
        None => Finding {
            text: who,
            advice: "Start them. If their processes run, look at their logs, their disks and the network.".to_owned(),
            ..roots[0].clone()
        },
    };
    roots.extend(consequences);
    Some(Cause::new(head, roots))
}

/// Takes the findings about partitions for which no broker has shown a reason.
fn of_partitions(findings: &mut Vec<Finding>) -> Option<Cause> {
    let is_of_partitions = |it: &mut Finding| matches!(it.about, About::Partitions { .. });
    let consequences: Vec<_> = findings.extract_if(.., is_of_partitions).collect();
    let mut brokers = BTreeSet::new();
    for finding in &consequences {
        if let About::Partitions { lacking, .. } = &finding.about {
            brokers.extend(lacking.iter().copied());
        }
    }
    let noun = if brokers.len() == 1 {
        "broker"
    } else {
        "brokers"
    };
    let text = match listed(&Vec::from_iter(brokers)) {
        ids if ids.is_empty() => "partitions have no leader".to_owned(),
        ids => format!("replicas on {noun} {ids} are behind or offline"),
    };
    let advice = "After a restart they catch up by themselves. Otherwise look at the disks, the load and the network there.";
    let head = Finding::new(consequences.first()?.severity, text, advice);
    Some(Cause::new(head, consequences))
}
