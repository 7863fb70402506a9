//! Elections that do not wait for a timeout.
//!
//! openraft's followers hold a lease for their leader, during which they refuse votes and pre-votes. A follower that
//! has evidence against its leader *gives up* on it, and polls the other voters with a pre-vote that has the mark of a
//! transfer. Only voters that have given up on the same leader agree to that. With a majority, the follower acts as if
//! the leader had transferred the leadership to it, which starts an ordinary election that ignores the leases.
//!
//! Giving up changes nothing in Raft, so a follower that is alone with its evidence disturbs nobody.
//!
//! A voter that starts also holds a lease, for the leader that it had before. It ignores that lease until it hears from
//! the leader, so voters that start together can elect one at once.
//!
//! Ignoring a lease is safe, because leases only prevent needless elections here. No read relies on one: a leader has a
//! quorum confirm each.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};

use super::Engine;
use crate::formation::view::View;
use crate::member::MemberId;
use crate::message::{Candidacy, Message, Response};
use crate::raft_types::{Types, Vote};
use crate::transport::Lane;

impl Engine {
    /// The last vote that this member has stored. That of a follower names its leader and the term.
    pub(crate) fn vote(&self) -> Vote {
        let receiver = self.raft.metrics();
        receiver.borrow_watched().vote
    }

    /// Start an election if a majority of the voters has given up on the leader with the vote `leader`, and would elect
    /// this member.
    pub(crate) async fn replace_leader(&self, leader: Vote) {
        let (view, Some(mut request)) = (self.view(), self.candidacy().await) else {
            return;
        };
        request.is_transfer = true;
        let (view, request) = (&view, &request);
        let supporter = |id: MemberId| async move {
            let is_granted = self.poll(view, id, request).await?.vote_granted;
            // Old connections can outlive a fault that all nodes share, such as an expired certificate. The present
            // leader then still works, and a new one would not.
            let address = &view.member_records.get(&id)?.contact.address;
            (is_granted && self.peers.accepts_connections(id, address).await).then_some(id)
        };
        let others = self.other_voters(view);
        let others = others.filter(|id| *id != leader.leader_id.node_id);
        let mut answers: FuturesUnordered<_> = others.map(supporter).collect();
        let mut supporters = BTreeSet::from([self.id]);
        while !view.is_majority(&supporters) {
            match answers.next().await {
                Some(answer) => supporters.extend(answer),
                None => return,
            }
        }
        // Raft ignores this if the member has voted for another one in the meantime.
        let transfer = TransferLeaderRequest::new(leader, self.id, None);
        let _ = self.raft.handle_transfer_leader(transfer).await;
    }

    /// Start an election if all voters answer, none has a leader, and none has a longer log. Of those with equal logs,
    /// only the lowest does so. Returns whether it was started.
    pub(crate) async fn lead_if_first(&self) -> bool {
        let (view, Some(request)) = (self.view(), self.candidacy().await) else {
            return false;
        };
        let own = (request.last_log_id, Reverse(self.id));
        let (view, request) = (&view, &request);
        let defers = |id: MemberId| async move {
            let answer = self.poll(view, id, request).await;
            answer.is_some_and(|it| it.vote_granted && (it.last_log_id, Reverse(id)) < own)
        };
        let mut answers: FuturesUnordered<_> = self.other_voters(view).map(defers).collect();
        while let Some(has_deferred) = answers.next().await {
            if !has_deferred {
                return false;
            }
        }
        let is_unchanged = self.vote().leader_id.term < request.vote.leader_id.term;
        // The poll was the pre-vote. Raft would not begin its own during the lease of the start.
        is_unchanged && self.raft.trigger().elect(false).await.is_ok()
    }

    /// The pre-vote with which this member would stand for the next term, unless it lacks committed entries.
    async fn candidacy(&self) -> Option<Candidacy> {
        let (vote, last) = self.inbox.position().await.ok()?;
        let next = Vote::new(vote.leader_id.term + 1, self.id);
        (self.inbox.heard_commit.is_reached_by(last)).then(|| VoteRequest::new(next, last).into())
    }

    fn other_voters(&self, view: &View) -> impl Iterator<Item = MemberId> {
        let members = view.member_records.keys().copied();
        members.filter(|id| *id != self.id && view.is_voter(id))
    }

    /// Send a pre-vote to a voter. `None` if it does not answer.
    async fn poll(
        &self,
        view: &View,
        id: MemberId,
        request: &Candidacy,
    ) -> Option<VoteResponse<Types>> {
        let receiver = (self.inbox.group.clone(), id, view.peer(&id)?.address);
        let (message, timeout) = (Message::PreVote(*request), self.settings.fetch_timeout);
        match (self.peers.send(&receiver, Lane::Control, message, timeout)).await {
            Ok(Response::Vote(response)) => Some(response),
            _ => None,
        }
    }
}
