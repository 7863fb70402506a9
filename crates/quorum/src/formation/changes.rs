//! How the leader changes the members.
//!
//! Every learner is meant to become a voter, so a new leader can continue from the members alone. A node gets a member record by
//! itself only as the successor of a silent member with its node id, and only if it has never been a voter. So the set
//! of node ids changes only on request, and what was removed stays out.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ottla_protocol::ids::BrokerId;

use super::report::{Answer, Report};
use super::view::View;
use crate::limits::MAX_VOTERS;
use crate::member::{MemberId, MemberRecord};
use crate::quorum::ChangeError;

/// One change of the members. Voters that it leaves out are no members afterwards.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Change {
    /// The voters after it.
    pub(crate) voters: BTreeSet<MemberId>,
    /// A new learner, or a member with a new contact.
    pub(crate) seated: Option<(MemberId, MemberRecord)>,
    /// Learners that leave.
    pub(crate) dismissed: BTreeSet<MemberId>,
}

impl Change {
    fn to_voters(voters: BTreeSet<MemberId>) -> Self {
        Self {
            voters,
            seated: None,
            dismissed: BTreeSet::new(),
        }
    }

    /// Member record a node with its current contact, instead of any other learner with its node id.
    fn seating(view: &View, report: &Report) -> Self {
        let node_id = report.id.node_id;
        let mut dismissed = view.learners_of(node_id);
        dismissed.remove(&report.id);
        let member_record = MemberRecord {
            contact: report.contact.clone(),
            is_founding: view.awaited().any(|id| id.node_id == node_id),
        };
        Self {
            voters: view.voters.clone(),
            seated: Some((report.id, member_record)),
            dismissed,
        }
    }
}

/// What the leader does by itself, if anything. `greeting` is from a node of its group, or its own.
pub(crate) fn next_change(view: &View, greeting: &Report) -> Option<Change> {
    if !view.is_leading || !view.has_committed_members() {
        return None;
    }
    if view.outgoing.is_some() {
        return Some(Change::to_voters(view.voters.clone()));
    }
    promotion(view).or_else(|| admission(view, greeting))
}

/// Learners that have caught up become voters: those of a new group all together, and successors in place of their
/// silent predecessors.
fn promotion(view: &View) -> Option<Change> {
    if !view.awaited().all(|id| view.has_caught_up(&id)) {
        return None;
    }
    let mut voters = view.voters.clone();
    for learner in view.learners().filter(|id| view.has_caught_up(id)) {
        match view.voter(learner.node_id) {
            Some(predecessor) if !view.progress(&predecessor).is_silent => continue,
            Some(predecessor) => voters.remove(&predecessor),
            None => false,
        };
        voters.insert(learner);
    }
    (voters != view.voters).then(|| Change::to_voters(voters))
}

fn admission(view: &View, greeting: &Report) -> Option<Change> {
    let is_due = match view.member_records.get(&greeting.id) {
        Some(member_record) => member_record.contact != greeting.contact,
        None => {
            let has_node_id = |id: &&MemberId| id.node_id == greeting.id.node_id;
            let mut namesakes = view.member_records.keys().filter(has_node_id).peekable();
            !greeting.joined()?.was_voter
                && namesakes.peek().is_some()
                && namesakes.all(|id| view.progress(id).is_silent)
        }
    };
    is_due.then(|| Change::seating(view, greeting))
}

/// Whether the leader can begin a change that was asked for.
fn check_ready(view: &View) -> Result<(), ChangeError> {
    match (view.is_leading, view.is_settled()) {
        (false, _) => Err(ChangeError::NotLeader),
        (true, false) => Err(ChangeError::Busy),
        (true, true) => Ok(()),
    }
}

/// Member record the node that has given `answer` as a learner. `own` is the report of the leader.
pub(crate) fn addition(view: &View, own: &Report, answer: &Answer) -> Result<Change, ChangeError> {
    let peer = &answer.peer;
    check_ready(view)?;
    if view.voter(peer.node_id).is_some() {
        return Err(ChangeError::Duplicate(peer.node_id));
    }
    let node_ids = view.member_records.keys().map(|id| id.node_id);
    if BTreeSet::from_iter(node_ids.chain([peer.node_id])).len() > MAX_VOTERS {
        return Err(ChangeError::TooMany);
    }
    if let Some(problem) = answer.mismatch() {
        return Err(ChangeError::Unfit(problem));
    }
    let report = (answer.report.as_ref())
        .map_err(|error| ChangeError::Unreachable(peer.clone(), error.to_string()))?;
    match own.conflict_with(report) {
        Some(problem) => Err(ChangeError::Unfit(problem)),
        None if report.joined().is_none() => Err(ChangeError::NotJoined(peer.clone())),
        None => Ok(Change::seating(view, report)),
    }
}

/// Remove the voter and the learners with this node id.
pub(crate) fn removal(view: &View, node_id: BrokerId) -> Result<Change, ChangeError> {
    check_ready(view)?;
    let mut change = Change::to_voters(view.voters.clone());
    change.dismissed = view.learners_of(node_id);
    change.voters.retain(|id| id.node_id != node_id);
    let answering = change.voters.iter().filter(|id| view.is_answering(id));
    if change.voters == view.voters && change.dismissed.is_empty() {
        Err(ChangeError::NotFound(node_id))
    } else if change.voters.is_empty() {
        Err(ChangeError::LastVoter(node_id))
    } else if answering.count() * 2 <= change.voters.len() {
        Err(ChangeError::NoMajority(node_id))
    } else {
        Ok(change)
    }
}

/// The voter that can take over from the leader `me` soonest.
pub(crate) fn next_leader(view: &View, me: MemberId) -> Option<MemberId> {
    let others = view.voters.iter().copied();
    let able = others.filter(|id| *id != me && view.is_answering(id));
    able.max_by_key(|id| {
        let progress = view.progress(id);
        (progress.matched_index, Reverse(progress.last_heard))
    })
}
