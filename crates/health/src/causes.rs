//! Sorts the findings by their cause. A node that is down is one cause, however many topics and voters lack it.

use std::collections::BTreeSet;

use ottla_telemetry::events::words::counted;
use ottla_telemetry::problem::broker_ids::{listed, named_brokers};
use ottla_telemetry::problem::{Kind, Problem, Subject, named};

use super::{
    About, ClusterState, Finding, Harm, Severity, Standing, assess, refusals, replication, symptoms,
};

/// More findings of one kind than this are one cause.
const OWN_LINES: usize = 3;
/// The same if they have advice of their own, which suggests that their causes differ.
const OWN_LINES_WITH_ADVICE: usize = 10;

/// Something that is wrong, with what follows from it.
#[derive(Clone, Debug, PartialEq)]
pub struct Cause {
    /// Its text is the whole line. It is as severe and as urgent as the worst of its consequences.
    pub problem: Problem,
    /// The brokers that have reported it.
    pub brokers: Vec<i32>,
    /// Whether it is that brokers or the active controller are missing.
    pub is_outage: bool,
    /// What it does to partitions, in a few words. Empty if nothing.
    pub effect: String,
    /// The findings that follow from it.
    pub consequences: Vec<String>,
}

impl Cause {
    pub(super) fn new(finding: Finding, consequences: Vec<Finding>) -> Self {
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
        let mut problem = finding.problem;
        for consequence in &consequences {
            problem.severity = problem.severity.min(consequence.problem.severity);
            problem.is_urgent |= consequence.problem.is_urgent;
            // It names the clients.
            if matches!(consequence.about, About::Symptom(_)) {
                problem
                    .evidence
                    .extend(consequence.problem.evidence.iter().cloned());
            }
        }
        Self {
            problem,
            brokers: finding.brokers,
            is_outage: matches!(
                finding.about,
                About::Absence(_) | About::Excluded(_) | About::Quorum
            ),
            effect,
            consequences: consequences.into_iter().map(|it| it.problem.text).collect(),
        }
    }
}

/// All findings of [`assess`]. The worst cause comes first.
pub fn explain(cluster: &ClusterState) -> Vec<Cause> {
    let mut findings = assess(cluster);
    let mut causes = Vec::from_iter(refusals::invalid_credentials(&mut findings));
    causes.extend(refusals::cause(&mut findings));
    causes.extend(outage(cluster, &mut findings));
    while let Some(at) = findings.iter().position(|it| it.about == About::Fault) {
        let fault = findings.remove(at);
        let brokers = BTreeSet::from_iter(fault.brokers.iter().copied());
        let is_offline_for_it = |it: &Finding| {
            fault.problem.kind == Kind::DirectoryMissing
                && it.problem.kind == Kind::PartitionsOffline
                && it.brokers.iter().any(|id| brokers.contains(id))
        };
        let is_unreachable = matches!(
            fault.problem.kind,
            Kind::NotReady | Kind::AddressUnreachable | Kind::DiskHung
        );
        let follows = |it: &mut Finding| match it.about {
            About::Link(_) if !is_unreachable => false,
            _ => it.lacks(&brokers) || is_offline_for_it(it) || symptoms::follows(it, &fault),
        };
        let consequences = findings.extract_if(.., follows).collect();
        causes.push(Cause::new(fault, consequences));
    }
    causes.extend(replication::causes(&mut findings));
    causes.extend(partition_cause(&mut findings));
    // Notes must not make the warnings of their kind fold.
    let class = |it: &Finding| (it.problem.kind, it.problem.severity.max(Severity::Unknown));
    while let Some(first @ (kind, _)) = findings.first().map(class) {
        let alike: Vec<_> = findings.extract_if(.., |it| class(it) == first).collect();
        let have_advice = alike.iter().any(|it| it.problem.advice != kind.advice());
        let most = if have_advice {
            OWN_LINES_WITH_ADVICE
        } else {
            OWN_LINES
        };
        if alike.len() > most && kind != Kind::Other {
            causes.push(folded(kind, alike));
        } else {
            causes.extend(alike.into_iter().map(|it| Cause::new(it, Vec::new())));
        }
    }
    causes.sort_by_key(|cause| {
        let problem = &cause.problem;
        (
            !problem.is_urgent,
            problem.severity,
            !cause.is_outage,
            problem.kind,
        )
    });
    causes
}

impl Finding {
    /// Whether it says no more than that one of these nodes does not take part.
    pub(super) fn lacks(&self, nodes: &BTreeSet<i32>) -> bool {
        match &self.about {
            About::Voter(id) => nodes.contains(id),
            About::Partitions { lacking, .. } | About::Symptom(lacking) => {
                !lacking.is_disjoint(nodes)
            }
            About::Link(peer) => self
                .brokers
                .iter()
                .chain([peer])
                .any(|id| nodes.contains(id)),
            About::Lag(followers) => {
                self.problem.kind == Kind::ReplicationFailing && followers.is_subset(nodes)
            }
            _ => false,
        }
    }
}

/// One cause for many findings of a kind, so that they do not hide the others.
fn folded(kind: Kind, mut alike: Vec<Finding>) -> Cause {
    let names = alike.iter().map(|it| it.problem.subject.parts().1);
    let mut names = Vec::from_iter(names.filter(|it| !it.is_empty()).map(|it| named(&it)));
    names.dedup();
    let mut problem = Problem::new(kind, Subject::Cluster, kind.summary());
    problem.severity = alike[0].problem.severity;
    if !names.is_empty() {
        let shown = names.len().min(2 * OWN_LINES);
        let unlisted = alike.iter().map(|it| it.problem.unlisted);
        problem.text += &format!(": {}", names[..shown].join(", "));
        if let more @ 1.. = unlisted.fold(names.len() - shown, usize::saturating_add) {
            problem.text += &format!(" and {more} more");
        }
    }
    // The usual advice of the kind may fit none of them.
    let described = alike.iter().filter(|it| it.problem.unlisted == 0);
    let mut advice = described.map(|it| &it.problem.advice);
    let common = advice.next().filter(|first| advice.all(|it| it == *first));
    common
        .map_or(
            "`ottla cluster status --verbose` has the next step for each.",
            String::as_str,
        )
        .clone_into(&mut problem.advice);
    for other in alike.iter_mut().map(|it| &mut it.problem) {
        if other.advice != problem.advice && !other.advice.is_empty() {
            other.text += &format!(". {}", other.advice.trim_end_matches('.'));
        }
    }
    let brokers = BTreeSet::from_iter(alike.iter().flat_map(|it| it.brokers.clone()));
    let head = Finding {
        problem,
        brokers: Vec::from_iter(brokers),
        about: About::Other,
    };
    Cause::new(head, alike)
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
    let is_of_absent = |it: &Finding| it.brokers.iter().all(|id| absent.contains(id));
    let follows = |it: &mut Finding| match it.about {
        About::CutOff => quorum.is_some() || is_of_absent(it),
        About::Fault => it.problem.kind == Kind::NotReady && is_of_absent(it),
        About::Registry => !roots.is_empty(),
        _ => it.lacks(&absent),
    };
    let consequences: Vec<_> = findings.extract_if(.., follows).collect();
    if roots.len() <= 1 {
        return Some(Cause::new(roots.pop()?, consequences));
    }
    let mut brokers = cluster.brokers.iter().filter(|it| absent.contains(&it.id));
    let is_any_running =
        (brokers.clone()).any(|it| it.standing == Standing::Down && !it.problems.is_empty());
    let ids = listed(&Vec::from_iter(absent.iter().copied()));
    let who = match (
        absent.len(),
        brokers.all(|it| it.standing == Standing::Down),
    ) {
        (1, _) if is_any_running => format!("broker {ids} is fenced"),
        _ if is_any_running => format!("brokers {ids} do not take part in the cluster"),
        (1, true) => format!("broker {ids} is not running or not reachable"),
        (1, false) => format!("broker {ids} does not answer"),
        (_, true) => format!("brokers {ids} are not running or not reachable"),
        (_, false) => format!("brokers {ids} do not answer"),
    };
    let mut head = quorum.unwrap_or_else(|| roots[0].clone());
    head.problem.subject = Subject::Cluster;
    if head.about == About::Quorum {
        head.problem.text = format!("the quorum is lost, so no controller is active, and {who}");
    } else {
        let advice = "If they have stopped, start them. Otherwise look at their logs, their disks and the network, and check \
            that their advertised.listeners can be reached from here.";
        (head.problem.text, head.problem.advice) = (who, advice.to_owned());
    }
    roots.extend(consequences);
    Some(Cause::new(head, roots))
}

/// Takes the findings about partitions for which no broker has shown a reason.
fn partition_cause(findings: &mut Vec<Finding>) -> Option<Cause> {
    let is_of_partitions = |it: &mut Finding| matches!(it.about, About::Partitions { .. });
    let mut consequences: Vec<_> = findings.extract_if(.., is_of_partitions).collect();
    let mut brokers = BTreeSet::new();
    for finding in &consequences {
        if let About::Partitions { lacking, .. } = &finding.about {
            brokers.extend(lacking.iter().copied());
        }
    }
    // The worst come first.
    let kind = consequences.first()?.problem.kind;
    let (text, advice) = if kind == Kind::NoLeader {
        (
            "partitions have no leader".to_owned(),
            "A broker that has just started may still be opening its logs. Otherwise no replica is known to have all \
             committed records: see docs/troubleshooting.md.",
        )
    } else {
        let brokers = named_brokers(&Vec::from_iter(brokers.iter().copied()));
        (
            format!("replicas on {brokers} are behind or offline"),
            "No broker reports a cause. After a restart they catch up by themselves. Otherwise the followers may be \
             slower than the producers: check their load and their network.",
        )
    };
    let mut head = Finding::new(kind, Subject::Cluster, text);
    head.problem.advice = advice.to_owned();
    let is_symptom = |it: &mut Finding| matches!(it.about, About::Symptom(_)) && it.lacks(&brokers);
    consequences.extend(findings.extract_if(.., is_symptom));
    Some(Cause::new(head, consequences))
}
