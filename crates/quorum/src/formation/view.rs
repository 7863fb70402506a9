//! What a member knows about its group at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_protocol::ids::BrokerId;

use crate::member::{MemberId, MemberRecord, Peer};

/// A learner that lacks at most this many committed entries has caught up.
const MAX_LAG: u64 = 16;

/// The group as one member sees it.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) term: u64,
    /// The leader while it is heard from, or this member while a quorum answers it.
    pub(crate) leader: Option<MemberId>,
    /// This member is the leader, and has applied the entries of all earlier ones.
    pub(crate) is_leading: bool,
    /// The voters. During a change, those after it.
    pub(crate) voters: BTreeSet<MemberId>,
    /// During a change, the voters before it. A majority of both sets is needed then.
    pub(crate) outgoing: Option<BTreeSet<MemberId>>,
    /// Voters and learners.
    pub(crate) member_records: BTreeMap<MemberId, MemberRecord>,
    /// The entry that has these members.
    pub(crate) members_index: Option<u64>,
    pub(crate) last_index: Option<u64>,
    pub(crate) committed_index: Option<u64>,
    pub(crate) applied_index: Option<u64>,
    pub(crate) snapshot_index: Option<u64>,
    /// Only a leader has this.
    pub(crate) progress: BTreeMap<MemberId, Progress>,
}

/// What the leader knows about a member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) matched_index: Option<u64>,
    pub(crate) last_heard: Option<Duration>,
    /// It has not answered for the fetch timeout, although this leader has been asking for that long.
    pub(crate) is_silent: bool,
}

impl View {
    /// Whether the members are committed.
    pub(crate) fn has_committed_members(&self) -> bool {
        self.members_index <= self.committed_index
    }

    /// Whether no change of the members is under way.
    pub(crate) fn is_settled(&self) -> bool {
        self.has_committed_members() && self.outgoing.is_none()
    }

    pub(crate) fn is_voter(&self, id: &MemberId) -> bool {
        self.voters.contains(id) || self.outgoing.as_ref().is_some_and(|it| it.contains(id))
    }

    /// Whether these members can elect a leader.
    pub(crate) fn is_majority(&self, members: &BTreeSet<MemberId>) -> bool {
        let mut sets = [&self.voters].into_iter().chain(&self.outgoing);
        sets.all(|voters| 2 * voters.intersection(members).count() > voters.len())
    }

    pub(crate) fn learners(&self) -> impl Iterator<Item = MemberId> {
        self.member_records
            .keys()
            .copied()
            .filter(|id| !self.is_voter(id))
    }

    /// The learners without which the group is not complete.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = MemberId> {
        self.learners()
            .filter(|id| self.member_records[id].is_founding)
    }

    /// The voter with this node id.
    pub(crate) fn voter(&self, node_id: BrokerId) -> Option<MemberId> {
        self.voters.iter().copied().find(|id| id.node_id == node_id)
    }

    /// The learners with this node id.
    pub(crate) fn learners_of(&self, node_id: BrokerId) -> BTreeSet<MemberId> {
        self.learners().filter(|id| id.node_id == node_id).collect()
    }

    /// The node id and the address of a member.
    pub(crate) fn peer(&self, id: &MemberId) -> Option<Peer> {
        Some(Peer {
            node_id: id.node_id,
            address: self.member_records.get(id)?.contact.address.clone(),
        })
    }

    pub(crate) fn progress(&self, id: &MemberId) -> Progress {
        self.progress.get(id).copied().unwrap_or_default()
    }

    /// Whether a member answers this leader.
    pub(crate) fn is_answering(&self, id: &MemberId) -> bool {
        let progress = self.progress(id);
        progress.last_heard.is_some() && !progress.is_silent
    }

    /// Whether a member answers, knows the current members, and has almost all committed entries.
    pub(crate) fn has_caught_up(&self, id: &MemberId) -> bool {
        let recent = self.committed_index.map(|it| it.saturating_sub(MAX_LAG));
        self.is_answering(id) && self.progress(id).matched_index >= recent.max(self.members_index)
    }
}
