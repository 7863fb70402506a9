//! How a node without a group gets one.
//!
//! If a listed node belongs to a group, this one joins it, and waits for that until the group has a leader: only a
//! leader can take it in, and a group without one may be the remains of a cluster that was recovered elsewhere.
//!
//! Otherwise all listed nodes must answer with the same list, however long that takes. They then agree on the founder:
//! the node with metadata, or else the lowest one that was formatted, or else the lowest one. Nodes that were Apache
//! Kafka's controllers [compare their logs](super::take_over) instead.

use std::collections::BTreeMap;

use super::report::{Answer, Report, Standing, reports, silent};
use super::take_over;
use crate::member::{Group, MemberId, MemberRecord};
use crate::problem::Problem;
use crate::state_machine::Origin;

/// What a node without a group does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Start a group with these members, of which only this one votes until the others have caught up.
    Found(BTreeMap<MemberId, MemberRecord>),
    /// The same with the metadata log of Apache Kafka, after this epoch.
    TakeOver(BTreeMap<MemberId, MemberRecord>, u32),
    Join(Group),
    Wait(Problem),
    /// Stop, because only an operator can help.
    Refuse(String),
}

/// Decide from the `answers` of all other listed nodes.
pub(crate) fn next_step(own: &Report, answers: &[Answer]) -> Step {
    let all: Vec<&Report> = [own].into_iter().chain(reports(answers)).collect();
    let is_led = |report: &&Report| report.joined().is_some_and(|it| it.leader.is_some());
    for (index, one) in all.iter().enumerate() {
        for other in &all[index + 1..] {
            match one.conflict_with(other) {
                Some(Problem::TwoGroups(..)) if !(is_led(one) && is_led(other)) => {}
                Some(problem) => return Step::Wait(problem),
                None => {}
            }
        }
    }
    // A log of Kafka's is given up only on the word of the leader itself.
    let is_proof = |report: &&Report| {
        let has_members = report.joined().is_some_and(|it| it.members.is_some());
        is_led(report) && (has_members || own.kafka_log().is_none())
    };
    if let Some(led) = all.iter().copied().find(is_proof)
        && let Some(group) = led.group()
    {
        let refusal = own.kafka_log().and_then(|_| take_over::refusal(own, led));
        return refusal.map_or_else(|| Step::Join(group.clone()), Step::Refuse);
    }
    if all.iter().any(|report| report.joined().is_some()) {
        return Step::Wait(Problem::NoLeader(silent(answers)));
    }
    if let Some(problem) = disagreement(own, answers) {
        return Step::Wait(problem);
    }
    let member_record = |report: &Report| MemberRecord {
        contact: report.contact.clone(),
        is_founding: true,
    };
    let member_records = all.iter().map(|it| (it.id, member_record(it))).collect();
    match take_over::founder(&all) {
        Some(Ok((founder, epoch))) if founder == own.id.node_id => {
            return Step::TakeOver(member_records, epoch);
        }
        Some(Ok((founder, _))) => return Step::Wait(Problem::OtherFounder(founder)),
        Some(Err(reason)) => return Step::Refuse(reason),
        None => {}
    }
    let rank = |report: &Report| match report.standing {
        Standing::Alone(Origin::Metadata(_)) => 0,
        Standing::Alone(Origin::Formatted(_)) => 1,
        _ => 2,
    };
    let mut ranked: Vec<_> = all.iter().map(|it| (rank(it), it.id.node_id)).collect();
    ranked.sort();
    if ranked.get(1).is_some_and(|(rank, _)| *rank == 0) {
        let with_metadata = ranked.iter().filter(|(rank, _)| *rank == 0);
        let nodes = with_metadata.map(|(_, node_id)| *node_id).collect();
        return Step::Wait(Problem::SeveralFounders(nodes));
    }
    let (_, founder) = ranked[0];
    if founder != own.id.node_id {
        return Step::Wait(Problem::OtherFounder(founder));
    }
    Step::Found(member_records)
}

/// Why the listed nodes, none of which has a group, cannot found one.
fn disagreement(own: &Report, answers: &[Answer]) -> Option<Problem> {
    if let Some(problem) = answers.iter().find_map(Answer::mismatch) {
        return Some(problem);
    }
    if own.listed.iter().all(|it| it.node_id != own.id.node_id) {
        return Some(Problem::NotListed);
    }
    let different = answers.iter().find_map(|answer| {
        let theirs = &answer.report.as_ref().ok()?.listed;
        (*theirs != own.listed).then(|| Problem::DifferentLists {
            peer: answer.peer.clone(),
            ours: own.listed.clone(),
            theirs: theirs.clone(),
        })
    });
    let silent = silent(answers);
    different.or((!silent.is_empty()).then_some(Problem::NoAnswer(silent)))
}
