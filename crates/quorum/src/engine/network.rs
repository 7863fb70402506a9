//! The messages that openraft sends.
//!
//! The timeouts are our own, because those that openraft suggests do not grow with the size of a message.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::future::{Either, select};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use ottla_storage::File;
use ottla_storage::fs::read_up_to;
use uuid::Uuid;

use super::applier::{Snapshot, SnapshotFile};
use super::commits::HeardCommit;
use super::disk::blocking;
use super::peers::{Peers, unexpected};
use crate::limits::PIECE_LEN;
use crate::member::{Group, MemberId, MemberRecord};
use crate::message::{Candidacy, Message, Piece, Response};
use crate::raft_types::{Companion, LogId, Types, Vote};
use crate::store::log::weight;
use crate::transport::{CallError, Lane};

/// Makes a client for each member.
pub(super) struct Network {
    pub(super) group: Group,
    pub(super) peers: Arc<Peers>,
    /// The leader has resigned, and must not keep its followers from electing another.
    pub(super) is_silent: Arc<AtomicBool>,
    pub(super) heard_commit: Arc<HeardCommit>,
}

/// Sends to one member.
#[derive(Clone)]
pub(super) struct Client {
    peers: Arc<Peers>,
    receiver: Arc<(Group, MemberId, String)>,
    is_for_heartbeats: bool,
    is_silent: Arc<AtomicBool>,
    heard_commit: Arc<HeardCommit>,
    /// The last entry that the member has told this client that it has.
    acknowledged: Option<LogId>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, id: MemberId, member_record: &MemberRecord) -> Client {
        Client {
            peers: Arc::clone(&self.peers),
            receiver: Arc::new((
                self.group.clone(),
                id,
                member_record.contact.address.clone(),
            )),
            is_for_heartbeats: false,
            is_silent: Arc::clone(&self.is_silent),
            heard_commit: Arc::clone(&self.heard_commit),
            acknowledged: None,
        }
    }

    async fn new_heartbeat_client(&mut self, id: MemberId, member_record: &MemberRecord) -> Client {
        Client {
            is_for_heartbeats: true,
            ..self.new_client(id, member_record).await
        }
    }
}

impl Client {
    /// Send a message for which the receiver has to store `len` bytes.
    async fn send(&self, lane: Lane, message: Message, len: u64) -> Result<Response, CallError> {
        let is_of_leader = matches!(message, Message::Append(_) | Message::Snapshot(_));
        if is_of_leader && self.is_silent.load(Ordering::Relaxed) {
            return Err(CallError::Failed("the leader has resigned".to_owned()));
        }
        let timeout = self.peers.settings().call_timeout(len);
        let response = self.peers.send(&self.receiver, lane, message, timeout);
        response.await
    }

    /// openraft sends the next heartbeat only when this returns, so it returns before the follower's lease ends. The call
    /// goes on in a task of its own, or a slow connection might never be established.
    async fn send_heartbeat(&self, message: Message) -> Result<Response, CallError> {
        let client = self.clone();
        let call = tokio::spawn(async move { client.send(Lane::Control, message, 0).await });
        match tokio::time::timeout(self.peers.settings().fetch_timeout / 3, call).await {
            Ok(Ok(response)) => response,
            _ => Err(CallError::Failed("no answer in time".to_owned())),
        }
    }

    async fn ask_for_vote(
        &self,
        kind: fn(Candidacy) -> Message,
        request: VoteRequest<Types>,
    ) -> Result<VoteResponse<Types>, CallError> {
        if !self.heard_commit.is_reached_by(request.last_log_id) {
            let reason = "this node lacks committed entries";
            return Err(CallError::Failed(reason.to_owned()));
        }
        match self.send(Lane::Control, kind(request.into()), 0).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    /// The member lacks the entry `missing`. That is usual while a new leader looks for the end of its log.
    fn note_conflict(&mut self, missing: Option<LogId>) {
        if self
            .acknowledged
            .take_if(|it| missing <= Some(*it))
            .is_some()
        {
            let (_, id, _) = &*self.receiver;
            tracing::warn!(
                "voter {} has lost metadata that it had stored, so its disk was probably set back to an older image. It \
                 gets the metadata again",
                id.node_id
            );
        }
    }

    /// Send all pieces, and return the vote of the receiver.
    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, CallError> {
        let SnapshotFile { name, file } = snapshot.snapshot;
        let meta = snapshot.meta;
        let snapshot = Companion { name, meta };
        let transfer_id = Uuid::new_v4();
        let mut position = 0;
        loop {
            let file = Arc::clone(&file);
            let read = blocking(move || read_piece(&*file, position)).await;
            let (bytes, len) = read.map_err(|error| {
                tracing::error!(%error, snapshot = snapshot.name, "a snapshot cannot be read");
                CallError::Failed(error.to_string())
            })?;
            let end = position + bytes.len() as u64;
            let stored = if end == len { len } else { bytes.len() as u64 };
            let piece = Message::Snapshot(Piece {
                vote,
                snapshot: snapshot.clone(),
                transfer_id,
                len,
                position,
                bytes,
            });
            match self.send(Lane::Snapshot, piece, stored).await? {
                Response::Done if end < len => position = end,
                Response::Installed(vote) if end == len => return Ok(vote),
                _ => return Err(unexpected()),
            }
        }
    }
}

/// The piece at `position`, and the size of the file.
fn read_piece(file: &dyn File, position: u64) -> io::Result<(Bytes, u64)> {
    let len = file.len()?;
    let mut bytes = vec![0; len.saturating_sub(position).min(PIECE_LEN as u64) as usize];
    match read_up_to(file, &mut bytes, position)? == bytes.len() {
        true => Ok((bytes.into(), len)),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// After this error openraft waits a little before it tries again.
fn unreachable(error: CallError) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|it| it.log_id).or(previous);
        let len = request.entries.iter().map(weight).sum::<usize>() as u64;
        let message = Message::Append(request);
        let response = match self.is_for_heartbeats {
            true => self.send_heartbeat(message).await,
            false => self.send(Lane::Log, message, len).await,
        };
        match response.map_err(unreachable)? {
            Response::Done => {
                self.acknowledged = last;
                Ok(Ok(last))
            }
            Response::Conflict => {
                let log_id = previous.ok_or_else(|| unreachable(unexpected()))?;
                self.note_conflict(previous);
                // Without a hint, openraft finds the last common entry by a binary search.
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            Response::HigherVote(vote) => Ok(Err(AppendError::HigherVote(vote))),
            _ => Err(unreachable(unexpected())),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let response = self.ask_for_vote(Message::Vote, request).await;
        response.map_err(unreachable)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let response = self.ask_for_vote(Message::PreVote, request).await;
        response.map_err(unreachable)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let response = self
            .send(Lane::Control, Message::Transfer(request), 0)
            .await;
        match response.map_err(unreachable)? {
            Response::Done => Ok(Ok(())),
            _ => Err(unreachable(unexpected())),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        match select(pin!(cancel), pin!(self.send_snapshot(vote, snapshot))).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((Ok(vote), _)) => Ok(SnapshotResponse::new(vote)),
            Either::Right((Err(error), _)) => Err(unreachable(error).into()),
        }
    }
}
