//! What a voter tells about itself and its group.

use std::time::Duration;

use ottla_protocol::ids::BrokerId;

use crate::member::{Contact, Group, MemberId};
use crate::problem::Problem;

/// The right of this node to propose entries, from one election. It holds the Raft term, which is unique only within
/// one node, and must not be used as a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeadershipToken(pub u64);

/// How far a node has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// It has no group yet, or the group still waits for its first voters.
    #[default]
    Forming,
    /// It has joined a group, and is on its way to become a voter.
    Learner,
    /// It is a voter. It is ready if it also knows a leader.
    Voter,
    /// It has joined a group that does not want it as a voter, and receives no entries.
    Outside,
    /// It has stopped after an error, which [`State::problem`] names.
    Failed,
    /// It was stopped.
    Stopped,
}

/// The part of the status that changes rarely, and that the controller has to follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// How far this node has come.
    pub phase: Phase,
    /// What is wrong, if anything.
    pub problem: Option<Problem>,
    /// The leader, as long as it is heard from. For this node itself, as long as a quorum answers it.
    pub leader: Option<BrokerId>,
    /// Set while this node may act as the leader: it has applied all entries of earlier leaders, and a quorum answers
    /// it. When this appears or changes the controller claims an epoch, and when it disappears the controller resigns.
    pub leadership_token: Option<LeadershipToken>,
    /// The voters, by node id. During a change, those after it.
    pub voters: Vec<(MemberId, Contact)>,
}

/// All that is known about a voter and its group. Indexes are those of the Raft log, not offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// This member.
    pub id: MemberId,
    /// Its group, once it has one.
    pub group: Option<Group>,
    /// Its phase, and who leads.
    pub state: State,
    /// The Raft term.
    pub term: u64,
    /// The last entry in its log.
    pub last_index: Option<u64>,
    /// The last entry that it knows to be committed.
    pub committed_index: Option<u64>,
    /// The last entry that it has applied.
    pub applied_index: Option<u64>,
    /// The last entry in its snapshot.
    pub snapshot_index: Option<u64>,
    /// Whether a change of the members is under way.
    pub is_changing: bool,
    /// Voters and learners, by node id.
    pub members: Vec<MemberStatus>,
}

/// A member of the group. Only the leader knows its progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its id.
    pub id: MemberId,
    /// What it has announced.
    pub contact: Contact,
    /// False for a learner.
    pub is_voter: bool,
    /// The last entry that it is known to have on its disk.
    pub matched_index: Option<u64>,
    /// The age of the last message that it has answered.
    pub last_heard: Option<Duration>,
    /// Why the last message to it has failed, if it has.
    pub error: Option<String>,
}
