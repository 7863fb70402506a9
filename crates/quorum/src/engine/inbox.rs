//! The messages that openraft receives, and the assembly of a snapshot from its pieces.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use ottla_storage::File;
use ottla_storage::fs::write_all_at;
use tokio::time::Instant;
use uuid::Uuid;

use super::Raft;
use super::applier::{Snapshot, SnapshotFile};
use super::disk::{Disk, blocking};
use crate::lock::lock;
use crate::member::{Group, MemberId};
use crate::message::{Message, Piece, Response};
use crate::raft_types::Vote;

/// Passes messages on to Raft.
pub(crate) struct Inbox {
    id: MemberId,
    group: Group,
    raft: Raft,
    disk: Disk,
    download: Arc<tokio::sync::Mutex<Option<Download>>>,
    /// The leader whose message was last accepted, and when.
    last_leader: Mutex<Option<(MemberId, Instant)>>,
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
    pub(super) fn new(id: MemberId, group: Group, raft: Raft, disk: Disk) -> Self {
        Self {
            id,
            group,
            raft,
            disk,
            download: Arc::default(),
            last_leader: Mutex::default(),
        }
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
                let response = match raft.append_entries(request).await.map_err(text)? {
                    AppendEntriesResponse::Success => Response::Done,
                    AppendEntriesResponse::Conflict => Response::Conflict,
                    AppendEntriesResponse::HigherVote(vote) => {
                        return Ok(Response::HigherVote(vote));
                    }
                    AppendEntriesResponse::PartialSuccess(_) => {
                        return Err(text("only some of the entries were stored"));
                    }
                };
                *lock(&self.last_leader) = Some((leader, Instant::now()));
                response
            }
            Message::PreVote(request) => {
                Response::Vote(raft.pre_vote(request).await.map_err(text)?)
            }
            Message::Vote(request) => Response::Vote(raft.vote(request).await.map_err(text)?),
            Message::Transfer(request) => {
                let result = raft.handle_transfer_leader(request).await;
                result.map_err(text)?.map_err(text)?;
                Response::Done
            }
            Message::Snapshot(piece) => self.receive_piece(piece).await?,
        })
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
        let mut download = Arc::clone(&self.download).lock_owned().await;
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
        // openraft confirms a snapshot at once if it has accepted the same one before, even if that is not on disk yet.
        // So the lock is held to the end, also if the sender gives up.
        let (raft, vote) = (self.raft.clone(), piece.vote);
        let installed = tokio::spawn(async move {
            let result = install(&raft, vote, snapshot).await;
            drop(download);
            result
        });
        Ok(Response::Installed(installed.await.map_err(text)??))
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
    let answer = raft.append_entries(heartbeat).await.map_err(text)?;
    // The log has all that the snapshot has. openraft would lose track of what it has applied from there.
    if matches!(answer, AppendEntriesResponse::Success) {
        return Ok(vote);
    }
    let response = raft.install_full_snapshot(vote, snapshot).await;
    Ok(response.map_err(text)?.vote)
}
