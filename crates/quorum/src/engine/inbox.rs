//! The messages that openraft receives, and the assembly of a snapshot from its pieces.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest, VoteResponse};
use ottla_storage::File;
use ottla_storage::fs::write_all_at;
use ottla_storage::lock::lock;
use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

use super::Raft;
use super::applier::{Snapshot, SnapshotFile};
use super::commits::{HeardCommit, contradict};
use super::disk::{Disk, blocking};
use crate::member::{Group, MemberId};
use crate::message::{Candidacy, Message, Piece, Response};
use crate::raft_types::{LogId, Types, Vote};

/// Passes messages on to Raft.
pub(crate) struct Inbox {
    id: MemberId,
    pub(super) group: Group,
    raft: Raft,
    disk: Disk,
    download: tokio::sync::Mutex<Option<Download>>,
    /// The leader whose message was last accepted, and when.
    last_leader: Mutex<Option<(MemberId, Instant)>>,
    pub(super) heard_commit: Arc<HeardCommit>,
    /// A leader lacks an entry that this member has applied.
    has_diverged: AtomicBool,
    /// The vote of the leader that this member wants to have replaced.
    given_up: watch::Sender<Option<Vote>>,
}

/// A snapshot that is arriving. There is one at a time; the first piece of another replaces it.
struct Download {
    transfer_id: Uuid,
    file: Arc<dyn File>,
    position: u64,
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

impl Inbox {
    pub(super) fn new(
        id: MemberId,
        group: Group,
        raft: Raft,
        disk: Disk,
        heard_commit: Arc<HeardCommit>,
    ) -> Self {
        Self {
            id,
            group,
            raft,
            disk,
            download: tokio::sync::Mutex::default(),
            last_leader: Mutex::default(),
            heard_commit,
            has_diverged: AtomicBool::new(false),
            given_up: watch::Sender::new(None),
        }
    }

    pub(super) fn has_diverged(&self) -> bool {
        self.has_diverged.load(Ordering::Relaxed)
    }

    /// Agree from now on to replace the leader with this vote, or no leader.
    pub(crate) fn give_up_on(&self, leader: Option<Vote>) {
        self.given_up.send_replace(leader);
    }

    pub(crate) fn has_given_up_on(&self, leader: Vote) -> bool {
        *self.given_up.borrow() == Some(leader)
    }

    pub(crate) async fn until_given_up_on(&self, leader: Vote) {
        // The sender is ours, so this cannot fail.
        let mut changes = self.given_up.subscribe();
        let _ = changes.wait_for(|it| *it == Some(leader)).await;
    }

    /// The vote and the last entry on the disk. A member that has never voted has the lowest vote.
    pub(super) async fn position(&self) -> Result<(Vote, Option<LogId>), String> {
        let never = Vote::new(0, self.id);
        let read = self.disk.run(move |disk| {
            let store = disk.store()?;
            Ok((store.vote().unwrap_or(never), store.last_id()))
        });
        read.await.map_err(text)
    }

    /// The leader that was last heard from, unless that is `age` ago.
    pub(super) fn leader_within(&self, age: Duration) -> Option<MemberId> {
        let (leader, at) = (*lock(&self.last_leader))?;
        (at.elapsed() < age).then_some(leader)
    }

    /// Answer a message for the member `receiver` of `group`, or tell why not.
    pub(crate) async fn receive(
        &self,
        group: &Group,
        receiver: MemberId,
        message: Message,
    ) -> Result<Response, String> {
        self.check_receiver(group, receiver)?;
        let raft = &self.raft;
        Ok(match message {
            Message::Append(request) => {
                let leader = request.vote.leader_id.node_id;
                let ids = request.entries.iter().map(|entry| entry.log_id);
                let ids = ids.chain(request.prev_log_id).chain(request.leader_commit);
                self.check_leader(request.vote, ids.collect()).await?;
                self.heard_commit.raise(request.leader_commit);
                let response = match raft.append_entries(request).await.map_err(text)? {
                    Ok(_) => Response::Done,
                    Err(AppendError::Conflict { .. }) => Response::Conflict,
                    Err(AppendError::HigherVote(vote)) => return Ok(Response::HigherVote(vote)),
                };
                *lock(&self.last_leader) = Some((leader, Instant::now()));
                response
            }
            Message::PreVote(request) | Message::Vote(request)
                if !self.heard_commit.is_reached_by(request.last_log_id) =>
            {
                let (vote, last) = self.position().await?;
                Response::Vote(VoteResponse::new(vote, last, false))
            }
            Message::PreVote(request) => Response::Vote(self.pre_vote(request).await?),
            Message::Vote(request) => Response::Vote(self.vote(request).await?),
            Message::Transfer(request) => {
                let result = raft.handle_transfer_leader(request).await;
                result.map_err(text)?.map_err(text)?;
                Response::Done
            }
            Message::Snapshot(piece) => {
                let last = piece.snapshot.meta.last_log_id;
                self.check_leader(piece.vote, Vec::from_iter(last)).await?;
                self.heard_commit.raise(last);
                self.receive_piece(piece).await?
            }
        })
    }

    /// The vote of the leader that this member had before its start, if it has not heard from it since.
    fn leader_before_start(&self) -> Option<Vote> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        let is_following = metrics.vote.committed && metrics.vote.leader_id.node_id != self.id;
        (is_following && metrics.last_leader_contact.is_none()).then_some(metrics.vote)
    }

    /// Answer a pre-vote. The lease of the start does not bind it. Nor does any lease bind one that proposes to replace
    /// the leader, if this member has given up on that leader too.
    async fn pre_vote(&self, request: Candidacy) -> Result<VoteResponse<Types>, String> {
        let given_up = self.given_up.borrow().filter(|_| request.is_transfer);
        if let Some(leader) = given_up.or_else(|| self.leader_before_start()) {
            let (vote, last) = self.position().await?;
            if vote == leader {
                let is_granted = request.vote > vote && request.last_log_id >= last;
                return Ok(VoteResponse::new(vote, last, is_granted));
            }
        }
        let request = VoteRequest::new(request.vote, request.last_log_id);
        self.raft.pre_vote(request).await.map_err(text)
    }

    /// Answer a vote. Raft ignores the lease of the leader that the request names. Our messages name none, so a transfer
    /// counts for a leader of an earlier term, and not for one that was elected while the request was on its way.
    async fn vote(&self, request: Candidacy) -> Result<VoteResponse<Types>, String> {
        let own = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        let own = own.map_err(text)?;
        let is_replaced = request.is_transfer && own.leader_id.term < request.vote.leader_id.term;
        let request = VoteRequest {
            vote: request.vote,
            last_log_id: request.last_log_id,
            leadership_transfer_from: is_replaced
                .then_some(own)
                .or_else(|| self.leader_before_start()),
        };
        self.raft.vote(request).await.map_err(text)
    }

    /// Refuse the leader with `vote` if its log, which has the entries `ids`, lacks one that is committed here.
    async fn check_leader(&self, vote: Vote, ids: Vec<LogId>) -> Result<(), String> {
        let committed = {
            let receiver = self.raft.metrics();
            let metrics = receiver.borrow_watched();
            metrics.local_committed.max(metrics.snapshot)
        };
        if committed.is_some_and(|own| ids.iter().any(|id| contradict(id, &own))) {
            // A former leader may lack it. Raft tells that one of its successor.
            let own = self.raft.with_raft_state(|state| *state.vote_ref()).await;
            if vote >= own.map_err(text)? {
                self.has_diverged.store(true, Ordering::Relaxed);
            }
        }
        match self.has_diverged() {
            true => Err(text("it has applied metadata that the leader lacks")),
            false => Ok(()),
        }
    }

    fn check_receiver(&self, group: &Group, receiver: MemberId) -> Result<(), String> {
        let (ours, theirs) = (&self.group.cluster_id, &group.cluster_id);
        if ours != theirs {
            Err(format!("it belongs to cluster {ours}, not {theirs}"))
        } else if self.group != *group {
            Err(text(
                "it belongs to another quorum of this cluster, as after `ottla quorum recover`",
            ))
        } else if self.id.node_id != receiver.node_id {
            Err(format!("it is node {}", self.id.node_id))
        } else if self.id != receiver {
            Err(format!(
                "it has other Raft files: it is member {}, not {receiver}",
                self.id
            ))
        } else {
            Ok(())
        }
    }

    async fn receive_piece(&self, piece: Piece) -> Result<Response, String> {
        let Piece {
            transfer_id,
            position,
            bytes,
            ..
        } = piece;
        let mut download = self.download.lock().await;
        if position == 0 {
            // Not being able to receive a snapshot is no reason to stop the voter.
            let file = self.disk.run(|disk| Ok(disk.store()?.scratch_file()));
            *download = Some(Download {
                transfer_id,
                file: file.await.map_err(text)?.map_err(text)?,
                position,
            });
        }
        let is_next = |it: &mut Download| (it.transfer_id, it.position) == (transfer_id, position);
        let mut current =
            (download.take_if(is_next)).ok_or("the piece does not continue the snapshot")?;
        current.position += bytes.len() as u64;
        let file = Arc::clone(&current.file);
        let written = blocking(move || write_all_at(&*file, &[&bytes], position));
        written.await.map_err(text)?;
        if current.position < piece.len {
            *download = Some(current);
            return Ok(Response::Done);
        }
        let snapshot = Snapshot {
            meta: piece.snapshot.meta,
            snapshot: SnapshotFile {
                name: piece.snapshot.name,
                file: current.file,
            },
        };
        let vote = install(&self.raft, piece.vote, snapshot).await?;
        Ok(Response::Installed(vote))
    }
}

/// Install a snapshot from the leader with `vote`, and return the vote of this member.
///
/// If the log has another entry where the snapshot ends, openraft first removes all entries that it does not know to be
/// committed, which after a start are all of them. A crash before the snapshot is stored would then lose acknowledged
/// entries, and bring back an old set of voters. So it gets the heartbeat that the leader could have sent for this
/// position, which makes it remove only the entries from there on.
async fn install(raft: &Raft, vote: Vote, snapshot: Snapshot) -> Result<Vote, String> {
    let heartbeat = AppendEntriesRequest {
        vote,
        prev_log_id: snapshot.meta.last_log_id,
        entries: Vec::new(),
        leader_commit: None,
    };
    raft.append_entries(heartbeat)
        .await
        .map(drop)
        .map_err(text)?;
    let response = raft.install_full_snapshot(vote, snapshot).await;
    Ok(response.map_err(text)?.vote)
}
