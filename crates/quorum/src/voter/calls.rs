//! The calls of the controller and of other voters.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ottla_protocol::ids::BrokerId;
use ottla_storage::lock::lock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Voter;
use crate::engine::{Engine, Failure};
use crate::formation::changes::{addition, next_leader, removal};
use crate::formation::view::View;
use crate::limits::MAX_ENTRY_LEN;
use crate::member::{MemberId, MemberRecord, Peer};
use crate::message::{Request, Response};
use crate::quorum::{ChangeError, NotLeader, ProposeError, Quorum, TransferError};
use crate::status::{LeadershipToken, MemberStatus, Phase, State, Status};

impl Quorum for Voter {
    fn watch(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    fn status(&self) -> Status {
        let view = self.view();
        let member = |(id, member_record): (&MemberId, &MemberRecord)| MemberStatus {
            id: *id,
            contact: member_record.contact.clone(),
            is_voter: view.is_voter(id),
            matched_index: view.progress(id).matched_index,
            last_heard: view.progress(id).last_heard,
            // A follower sends nothing, so what it remembers is old.
            error: (self.peers.error_of(*id, member_record))
                .filter(|_| view.progress.contains_key(id)),
        };
        let group = lock(&self.local).0.group.clone();
        let state = self.state.borrow().clone();
        Status {
            id: self.id,
            group,
            state,
            term: view.term,
            last_index: view.last_index,
            committed_index: view.committed_index,
            applied_index: view.applied_index,
            snapshot_index: view.snapshot_index,
            // After a start, only a leader can tell what is committed.
            is_changing: view.outgoing.is_some() || view.leader.is_some() && !view.is_settled(),
            members: view.member_records.iter().map(member).collect(),
        }
    }

    fn refusals(&self) -> Vec<(BrokerId, String)> {
        let view = self.view();
        let called = view
            .member_records
            .iter()
            .filter(|(id, _)| view.progress.contains_key(id));
        let refusals = called.filter_map(|(id, member_record)| {
            Some((id.node_id, self.peers.refusal_of(*id, member_record)?))
        });
        refusals.collect()
    }

    fn duplicates(&self) -> Vec<Peer> {
        lock(&self.duplicates).lasting(Instant::now())
    }

    fn propose(
        &self,
        leadership_token: LeadershipToken,
        entry: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        Box::pin(async move {
            if entry.len() > MAX_ENTRY_LEN {
                return Err(ProposeError::TooLarge(entry.len()));
            }
            loop {
                let engine = self
                    .engine_for(leadership_token)
                    .ok_or(ProposeError::NotLeader)?;
                let result = tokio::select! {
                    biased;
                    result = engine.write(leadership_token.0, entry.clone()) => result,
                    () = self.until(|state| state.leadership_token != Some(leadership_token)) => Err(Failure::Unknown),
                };
                match result {
                    Ok(answer) => return Ok(answer),
                    Err(Failure::NoQuorum) => sleep(self.settings.interval() / 4).await,
                    Err(Failure::NotLeader) => return Err(ProposeError::NotLeader),
                    Err(Failure::Unknown) => return Err(ProposeError::Unknown),
                }
            }
        })
    }

    fn confirm(&self, leadership_token: LeadershipToken) -> BoxFuture<'_, Result<(), NotLeader>> {
        Box::pin(async move {
            loop {
                let engine = self.engine_for(leadership_token).ok_or(NotLeader)?;
                let result = tokio::select! {
                    biased;
                    result = engine.confirm(leadership_token.0) => result,
                    () = self.until(|state| state.leadership_token != Some(leadership_token)) => return Err(NotLeader),
                };
                match result {
                    Ok(()) => return Ok(()),
                    // That attempt has waited for a quorum, so the next one need not pause.
                    Err(Failure::NoQuorum) => {}
                    Err(Failure::NotLeader | Failure::Unknown) => return Err(NotLeader),
                }
            }
        })
    }

    fn transfer_leadership(&self) -> BoxFuture<'_, Result<BrokerId, TransferError>> {
        Box::pin(async move {
            let (engine, view) = self.leading().ok_or(TransferError::NotLeader)?;
            let successor = next_leader(&view, self.id).ok_or(TransferError::NoSuccessor)?;
            // If the successor fails, Raft would have this node stand again, although it is about to stop.
            let _aside = engine.stand_aside();
            // In this order: if the future is dropped in between, there is no leader that holds on without a leadership token.
            engine.transfer_to(successor).await;
            self.abdicated_term.store(view.term, Ordering::SeqCst);
            self.publish();
            let other = |state: &State| state.leader.filter(|it| *it != self.id.node_id);
            let moved = self.until(|state| other(state).is_some());
            let _ = timeout(self.settings.fetch_timeout, moved).await;
            other(&self.state.borrow()).ok_or(TransferError::TimedOut)
        })
    }

    fn add_voter(&self, peer: Peer, limit: Duration) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            let node_id = peer.node_id;
            let mut has_member_record = false;
            let added = async {
                self.add_member_record(peer).await?;
                has_member_record = true;
                self.promotion_of(node_id).await
            };
            match timeout(limit, added).await {
                Ok(result) => result,
                Err(_) if !has_member_record => Err(ChangeError::Unknown),
                Err(_) => timeout(self.settings.resign_after(), self.give_up_on(node_id))
                    .await
                    .unwrap_or(Err(ChangeError::Unknown)),
            }
        })
    }

    fn remove_voter(
        &self,
        node_id: BrokerId,
        limit: Duration,
    ) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            let removed = async {
                let _changing = self.changing.lock().await;
                let (engine, view) = self.leading().ok_or(ChangeError::NotLeader)?;
                engine.change(&view, removal(&view, node_id)?).await
            };
            let result = timeout(limit, removed).await;
            result.unwrap_or(Err(ChangeError::Unknown))
        })
    }

    fn request_snapshot(&self) {
        self.wants_snapshot.store(true, Ordering::Relaxed);
    }

    fn handle(&self, request: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let response = self.respond(request).await;
            response.unwrap_or_else(Response::refusal).encode()
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.is_stopping.send_replace(true);
            self.until(|state| state.phase == Phase::Stopped).await;
        })
    }
}

impl Voter {
    pub(super) async fn until(&self, holds: impl FnMut(&State) -> bool) {
        // The sender is ours, so this cannot fail.
        let _ = self.state.subscribe().wait_for(holds).await;
    }

    /// The engine, while the leadership token lasts.
    fn engine_for(&self, leadership_token: LeadershipToken) -> Option<Arc<Engine>> {
        let is_valid = self.state.borrow().leadership_token == Some(leadership_token);
        self.engine().filter(|_| is_valid)
    }

    /// The engine and its view, if this node leads.
    fn leading(&self) -> Option<(Arc<Engine>, View)> {
        let engine = self.engine()?;
        let view = engine.view();
        view.is_leading.then_some((engine, view))
    }

    /// Make a node a learner. The driver promotes it.
    async fn add_member_record(&self, peer: Peer) -> Result<(), ChangeError> {
        let (_, view) = self.leading().ok_or(ChangeError::NotLeader)?;
        let own = self.report(&view);
        let answer = self.peers.greet(peer, &own).await;
        let _changing = self.changing.lock().await;
        let (engine, view) = self.leading().ok_or(ChangeError::NotLeader)?;
        engine.change(&view, addition(&view, &own, &answer)?).await
    }

    async fn promotion_of(&self, node_id: BrokerId) -> Result<(), ChangeError> {
        loop {
            let (_, view) = self.leading().ok_or(ChangeError::Unknown)?;
            if view.is_settled() && view.voter(node_id).is_some() {
                return Ok(());
            }
            sleep(self.settings.interval() / 4).await;
        }
    }

    /// Dismiss a learner that was to be added, unless it has become a voter at the last moment.
    async fn give_up_on(&self, node_id: BrokerId) -> Result<(), ChangeError> {
        let _changing = self.changing.lock().await;
        let leading = self.leading().filter(|(_, view)| view.is_settled());
        let (engine, view) = leading.ok_or(ChangeError::Unknown)?;
        if view.voter(node_id).is_some() {
            return Ok(());
        }
        let change = removal(&view, node_id).map_err(|_| ChangeError::Unknown)?;
        let dismissed = engine.change(&view, change).await;
        dismissed.map_err(|_| ChangeError::Unknown)?;
        Err(ChangeError::NotCaughtUp(node_id))
    }

    async fn respond(&self, request: Bytes) -> Result<Response, String> {
        let request = Request::decode(request)
            .map_err(|error| format!("it cannot read the request: {error}"))?;
        self.was_called.store(true, Ordering::SeqCst);
        match request {
            Request::Hello(greeting) => {
                let view = self.view();
                let own = self.report(&view);
                if view.is_leading && greeting.group() == own.group() {
                    lock(&self.duplicates).note(&view, &greeting, Instant::now());
                    let _ = self.greetings.try_send(greeting);
                }
                Ok(Response::Hello(own))
            }
            Request::Raft(group, receiver, message) => {
                self.note_caller(&group, receiver);
                match self.engine() {
                    Some(engine) => engine.inbox.receive(&group, receiver, message).await,
                    None => Err(match &self.state.borrow().problem {
                        Some(problem) => format!("it is not ready: {problem}"),
                        None => "it is starting or stopping".to_owned(),
                    }),
                }
            }
        }
    }
}
