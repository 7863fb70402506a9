//! Copies the replicas of a dead broker to others.
//!
//! A broker counts as dead while it is the only node that is missing, and no other node reaches it. Anything else is more
//! likely a fault of the network, which moves would make worse.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_config::healing::{HealingSettings, PAUSED};
use ottla_protocol::ids::BrokerId;
use ottla_telemetry::events::words::{counted, listed, rough_span};
use ottla_telemetry::problem::{Kind, Problem, Subject};

use super::hindrance::Hindered;
use super::history::History;
use super::survey::Survey;
use super::{Outcome, View};
use crate::planner::MAX_FILL;

/// This many moves run at a time for each running broker. So the most endangered partitions are done first.
const MOVES_PER_BROKER: usize = 5;

/// The broker that is dead, by its id and epoch, and since when.
#[derive(Debug, Default)]
pub(super) struct DeadBroker(Option<((BrokerId, i64), Duration)>);

/// The brokers that have replicas, and are fenced or not registered.
pub(super) fn missing_brokers(view: &View<'_>) -> BTreeSet<BrokerId> {
    let partitions = view.image.topics.iter().flat_map(|it| it.partitions());
    let is_missing =
        |id: &&BrokerId| (view.image.cluster.broker(**id)).is_none_or(|it| it.record().fenced);
    let replicas = partitions.flat_map(|(_, it)| {
        it.replicas
            .iter()
            .filter(|id| !it.isr.contains(id) || !it.has_leader())
    });
    replicas.filter(is_missing).copied().collect()
}

impl DeadBroker {
    pub(super) fn look(
        &mut self,
        view: &View<'_>,
        settings: HealingSettings,
        history: &History,
        outcome: &mut Outcome,
    ) {
        let known = self.0.take();
        let Some(limit) = settings.dead_after else {
            return;
        };
        let missing = missing_brokers(view);
        let Some(&id) = missing.first() else {
            return;
        };
        let epoch = match evidence(view, id, missing) {
            Ok(epoch) => epoch,
            Err(problem) => return outcome.problems.push(*problem),
        };
        let since = known
            .filter(|(of, _)| *of == (id, epoch))
            .map_or(view.now, |(_, since)| since);
        self.0 = Some(((id, epoch), since));
        let cancelled_at = history.cancelled_at(id).filter(|at| *at >= since);
        let left = (cancelled_at.unwrap_or(since) + limit).saturating_sub(view.now);
        // A broker's report can be older than the fencing.
        let is_confirmed = view.reports.values().all(|it| it.unreached.contains(&id));
        if left.is_zero() && is_confirmed {
            return repair(view, id, outcome);
        }
        let again = if cancelled_at.is_some() { " again" } else { "" };
        let text = format!(
            "the replicas of broker {id} will{again} be copied to other brokers, unless it returns"
        );
        let problem = Problem::new(Kind::Healing, Subject::Cluster, text)
            .with_detail(format!(
                "that begins in {}",
                rough_span(left.as_millis() as i64)
            ))
            .with_advice(format!(
                "`ottla cluster config --set {PAUSED}=true` prevents that."
            ));
        outcome.problems.push(problem);
    }
}

/// The epoch of broker `id` if it seems to be dead, or else why it is left alone.
fn evidence(
    view: &View<'_>,
    id: BrokerId,
    mut missing: BTreeSet<BrokerId>,
) -> Result<i64, Box<Problem>> {
    let blocked = |reason: String, advice: &str| {
        let text = format!("no replicas are copied, because {reason}");
        Box::new(Problem::new(Kind::HealingBlocked, Subject::Cluster, text).with_advice(advice))
    };
    // A voter whose broker was emptied earlier is known to be gone.
    let only_voters =
        (view.silent_voters.iter()).filter(|it| view.image.cluster.broker(**it).is_none());
    missing.extend(only_voters);
    if missing.len() > 1 {
        return Err(blocked(
            format!(
                "the nodes {} are missing at once",
                listed(&Vec::from_iter(missing))
            ),
            "The network is the likelier cause. If they are gone for good, run `ottla cluster drain` for their brokers.",
        ));
    }
    let Some(registered) = view.image.cluster.broker(id) else {
        let advice = format!("Its rack is not known. Run `ottla cluster drain {id}`.");
        return Err(blocked(format!("broker {id} is not registered"), &advice));
    };
    if view.heard.contains(&id) || view.reports.values().any(|it| it.reached.contains(&id)) {
        return Err(blocked(
            format!("broker {id} is fenced, but still runs"),
            "Unless it is just starting, look at its log, its disks and its network. Healing begins when you stop it.",
        ));
    }
    Ok(registered.epoch())
}

fn repair(view: &View<'_>, dead: BrokerId, outcome: &mut Outcome) {
    let survey = Survey::from_view(view, MAX_FILL);
    let registration = |at: &usize| survey.known[*at].registration;
    let held = (0..survey.known.len()).filter(|at| registration(at).is_replica(dead));
    let (moving, mut waiting): (Vec<_>, Vec<_>) =
        held.partition(|at| registration(at).removing_replicas.contains(&dead));
    waiting.sort_by_key(|at| registration(at).isr.len());
    let free = (MOVES_PER_BROKER * view.reports.len()).saturating_sub(moving.len());
    let mut planner = survey.replacements();
    let mut hindered = Hindered::default();
    let mut left = moving.len();
    for at in waiting {
        match survey.replace(&mut planner, at, dead) {
            Ok(replacement) => {
                left += 1;
                outcome
                    .moves
                    .extend((outcome.moves.len() < free).then_some(replacement));
            }
            Err(hindrance) => hindered.add(hindrance, survey.name(at)),
        }
    }
    outcome.reason = format!("broker {dead} is dead");
    if left > 0 {
        let text = format!("the replicas of broker {dead} are being copied to other brokers");
        let problem = Problem::new(Kind::Healing, Subject::Cluster, text);
        (outcome.problems)
            .push(problem.with_detail(format!("{} to go", counted(left, "partition"))));
    }
    let what = format!("copy all replicas of broker {dead}");
    (outcome.problems).extend(hindered.problems(&Subject::Cluster, &what));
}
