//! The phase of a node with a group, and what keeps it from being a working voter.

use super::report::{Answer, Report, reports, silent};
use super::view::View;
use crate::problem::Problem;
use crate::status::Phase;

/// Assess the node with the report `own`. `answers` are those to its last greeting, if it has no leader.
pub(crate) fn assess(own: &Report, view: &View, answers: &[Answer]) -> (Phase, Option<Problem>) {
    let phase = if view.awaited().next().is_some() {
        Phase::Forming
    } else if view.voters.contains(&own.id) {
        Phase::Voter
    } else {
        Phase::Learner
    };
    if view.leader.is_some() {
        let behind = view.awaited().filter(|id| !view.has_caught_up(id));
        let behind: Vec<_> = behind.filter_map(|id| view.peer(&id)).collect();
        let is_waiting = view.is_leading && !behind.is_empty();
        return (phase, is_waiting.then_some(Problem::Founding(behind)));
    }
    let mut of_group = reports(answers).filter(|report| report.group() == own.group());
    let leader = of_group.find_map(|it| Some((it.id.node_id, it.joined()?.members.as_ref()?)));
    let Some((leader, members)) = leader else {
        let conflict = reports(answers).find_map(|report| own.conflict_with(report));
        let problem = conflict
            .or_else(|| answers.iter().find_map(Answer::mismatch))
            .or_else(|| (!answers.is_empty()).then(|| Problem::NoLeader(silent(answers))));
        return (phase, problem);
    };
    let node_id = own.id.node_id;
    let was_voter = own.joined().is_some_and(|joined| joined.was_voter);
    if members.contains(&own.id) {
        (phase, Some(Problem::NotReached(leader)))
    } else if members.iter().any(|id| id.node_id == node_id) {
        // A disk that was replaced never takes its place back, and its node id cannot be added a second time.
        let phase = if was_voter {
            Phase::Outside
        } else {
            Phase::Learner
        };
        (phase, Some(Problem::Replacing(node_id)))
    } else {
        (Phase::Outside, Some(Problem::NotAVoter(node_id)))
    }
}
