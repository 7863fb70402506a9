//! The files of a voter, in the subdirectory `raft` of the metadata log.
//!
//! | File | Content |
//! |---|---|
//! | `identity` | the member id, the group once there is one, and whether this member has ever been a voter |
//! | `vote` | the last vote, if any |
//! | `log` | the entries; see [`log`] |
//! | `snapshot` | the name of the state machine's snapshot, with its last entry and its members |
//!
//! The small files are sealed ([`crate::codec`]) and replaced atomically. All files carry the storage id, so that those
//! of two members cannot be mixed. `identity` is created last: without it the others hold nothing, and with it none of
//! them may be missing. Each change is on disk when its method returns; after an error the store must be opened again.

pub(crate) mod log;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::BrokerId;
use ottla_storage::fs::{OpenMode, read_small, remove_if_exists, write_atomically};
use ottla_storage::{File, Fs};
use uuid::Uuid;

use crate::codec::{Codec, Kind, fields, seal, unseal};
use crate::member::{Group, MemberId};
use crate::raft_types::{Companion, LogId, Membership, Payload, Vote};
use log::Log;

/// The name of the directory with the Raft files, in that of the metadata log. Backups must leave it out.
pub const DIR_NAME: &str = ottla_storage::own_files::RAFT;
pub(crate) const IDENTITY: &str = "identity";
pub(crate) const VOTE: &str = "vote";
pub(crate) const LOG: &str = "log";
pub(crate) const SNAPSHOT: &str = "snapshot";
/// Exists only for a moment: a snapshot arrives in a file without a name.
const DOWNLOAD: &str = "download";
const MAX_SMALL_FILE_LEN: usize = 1 << 20;

/// Why the Raft files cannot be used. Files that are not understood are never changed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A file cannot be read or written.
    #[error("the Raft files cannot be accessed: {0}")]
    Io(#[from] io::Error),
    /// A file is missing, damaged, of another member, or of a later release.
    #[error(
        "{} cannot be used: {reason}. If the other voters have a leader, move the whole directory `raft` away, and this node copies the metadata from them",
        path.display()
    )]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// `node.id` has changed.
    #[error("the Raft files in {} are those of node {found}, but node.id is {expected}", dir.display())]
    OtherNode {
        /// The directory.
        dir: PathBuf,
        /// The id in the files.
        found: BrokerId,
        /// The id in the settings.
        expected: BrokerId,
    },
    /// There is nothing to recover from.
    #[error("{} has no metadata of a quorum", .0.display())]
    NoMetadata(PathBuf),
}

impl StoreError {
    fn unusable(path: &Path, reason: impl ToString) -> Self {
        Self::Unusable {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}

/// The content of the file `identity`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) id: MemberId,
    pub(crate) group: Option<Group>,
    /// Tells a voter that was removed from a learner that is on its way in.
    pub(crate) was_voter: bool,
}

fields!(Identity {
    id,
    group,
    was_voter
});

/// The Raft files of one member.
pub(crate) struct Store {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    identity: Identity,
    vote: Option<Vote>,
    snapshot: Option<Companion>,
    pub(crate) log: Log,
}

impl Store {
    /// Open the files in the directory `parent` of the metadata log, or create those of a new member.
    pub(crate) fn open(
        fs: Arc<dyn Fs>,
        parent: &Path,
        node_id: BrokerId,
    ) -> Result<Self, StoreError> {
        let Some(mut store) = Self::read(Arc::clone(&fs), parent, OpenMode::Write)? else {
            let id = MemberId {
                node_id,
                storage_id: Uuid::new_v4(),
            };
            return Ok(Self::create(fs, parent, id)?);
        };
        if store.identity.id.node_id != node_id {
            return Err(StoreError::OtherNode {
                found: store.identity.id.node_id,
                expected: node_id,
                dir: store.dir,
            });
        }
        store.repair()?;
        Ok(store)
    }

    /// Create the files of a new member.
    pub(crate) fn create(fs: Arc<dyn Fs>, parent: &Path, id: MemberId) -> io::Result<Self> {
        let dir = parent.join(DIR_NAME);
        fs.create_dir(&dir)?;
        for (height, above) in parent.ancestors().enumerate() {
            let is_current = above.as_os_str().is_empty();
            let synced = fs.sync_dir(if is_current { Path::new(".") } else { above });
            // Those above the data directory may be new too, but they may also be unreadable or read-only.
            if height < 2 {
                synced?;
            }
        }
        let store = Self {
            log: Log::create(Arc::clone(&fs), dir.join(LOG), id.storage_id)?,
            identity: Identity {
                id,
                group: None,
                was_voter: false,
            },
            vote: None,
            snapshot: None,
            fs,
            dir,
        };
        store.write(VOTE, &seal(Kind::Vote, &(id.storage_id, store.vote)))?;
        store.write(IDENTITY, &seal(Kind::Identity, &store.identity))?;
        Ok(store)
    }

    /// Read and check the files without changing them. `None` if there is no member yet.
    pub(crate) fn read(
        fs: Arc<dyn Fs>,
        parent: &Path,
        mode: OpenMode,
    ) -> Result<Option<Self>, StoreError> {
        let dir = parent.join(DIR_NAME);
        let missing = |name: &str| StoreError::unusable(&dir.join(name), "it is missing");
        let identity: Option<Identity> = read_file(&*fs, &dir.join(IDENTITY), Kind::Identity)?;
        let vote: Option<(Uuid, Option<Vote>)> = read_file(&*fs, &dir.join(VOTE), Kind::Vote)?;
        let snapshot: Option<(Uuid, Companion)> =
            read_file(&*fs, &dir.join(SNAPSHOT), Kind::Snapshot)?;
        let Some(identity) = identity else {
            let has_voted = vote.is_some_and(|(_, vote)| vote.is_some());
            return match has_voted || snapshot.is_some() {
                true => Err(missing(IDENTITY)),
                false => Ok(None),
            };
        };
        let storage_id = identity.id.storage_id;
        let (vote_owner, vote) = vote.ok_or_else(|| missing(VOTE))?;
        let (snapshot_owner, snapshot) = snapshot.unzip();
        for (name, owner) in [(VOTE, Some(vote_owner)), (SNAPSHOT, snapshot_owner)] {
            if owner.is_some_and(|owner| owner != storage_id) {
                let reason = "it belongs to another member";
                return Err(StoreError::unusable(&dir.join(name), reason));
            }
        }
        if fs.stat(&dir.join(LOG))?.is_none() {
            return Err(missing(LOG));
        }
        let log = Log::read(Arc::clone(&fs), dir.join(LOG), storage_id, mode)?;
        // A founder writes the snapshot before the group. If only the snapshot is there, nothing was founded.
        let snapshot = snapshot.filter(|_| identity.group.is_some());
        if snapshot.as_ref().and_then(|found| found.meta.last_log_id) < log.purged() {
            let reason = "it is missing, or older than the start of the log";
            return Err(StoreError::unusable(&dir.join(SNAPSHOT), reason));
        }
        Ok(Some(Self {
            fs,
            dir,
            identity,
            vote,
            snapshot,
            log,
        }))
    }

    /// Finish what a crash has interrupted, and sync what a killed process has left in the page cache.
    pub(crate) fn repair(&mut self) -> io::Result<()> {
        if self.identity.group.is_none() {
            remove_if_exists(&*self.fs, &self.dir.join(SNAPSHOT))?;
        }
        self.fs.sync_dir(&self.dir)?;
        self.log.repair()?;
        self.continue_after_snapshot()
    }

    /// If the log does not lead to the snapshot, its entries are either in the snapshot or were never committed.
    fn continue_after_snapshot(&mut self) -> io::Result<()> {
        match self.snapshot_id() {
            Some(last) if !self.log.contains(&last) => self.log.restart_after(last),
            _ => Ok(()),
        }
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    pub(crate) fn snapshot(&self) -> Option<&Companion> {
        self.snapshot.as_ref()
    }

    /// The last entry in the snapshot.
    pub(crate) fn snapshot_id(&self) -> Option<LogId> {
        self.snapshot.as_ref()?.meta.last_log_id
    }

    /// The last entry in the log or the snapshot.
    pub(crate) fn last_id(&self) -> Option<LogId> {
        match self.snapshot_id() {
            Some(last) if !self.log.contains(&last) => Some(last),
            _ => self.log.last_id(),
        }
    }

    /// The latest members in the log or the snapshot. `None` without a snapshot, as every group starts with one.
    pub(crate) fn members(&self) -> io::Result<Option<Membership>> {
        let (Some(snapshot), Some(from), Some(to)) =
            (&self.snapshot, self.snapshot_id(), self.last_id())
        else {
            return Ok(None);
        };
        for index in (from.index + 1..=to.index).rev() {
            let entry = self.log.entries(index..index + 1, usize::MAX)?.pop();
            if let Some(Payload::Membership(members)) = entry.map(|entry| entry.payload) {
                return Ok(Some(members));
            }
        }
        Ok(Some(snapshot.meta.last_membership.membership().clone()))
    }

    /// Start a group whose state is `snapshot`.
    pub(crate) fn found(&mut self, group: Group, snapshot: Companion) -> io::Result<()> {
        self.save_snapshot(snapshot)?;
        self.save_group(group)?;
        self.continue_after_snapshot()
    }

    pub(crate) fn save_group(&mut self, group: Group) -> io::Result<()> {
        self.save_identity(Identity {
            group: Some(group),
            ..self.identity.clone()
        })
    }

    pub(crate) fn save_was_voter(&mut self) -> io::Result<()> {
        self.save_identity(Identity {
            was_voter: true,
            ..self.identity.clone()
        })
    }

    fn save_identity(&mut self, identity: Identity) -> io::Result<()> {
        self.write(IDENTITY, &seal(Kind::Identity, &identity))?;
        self.identity = identity;
        Ok(())
    }

    pub(crate) fn save_vote(&mut self, vote: Vote) -> io::Result<()> {
        let content = (self.identity.id.storage_id, Some(vote));
        self.write(VOTE, &seal(Kind::Vote, &content))?;
        self.vote = Some(vote);
        Ok(())
    }

    /// Record a snapshot that the state machine has synced.
    pub(crate) fn save_snapshot(&mut self, snapshot: Companion) -> io::Result<()> {
        if !Companion::is_valid_name(&snapshot.name) {
            let text = format!("{:?} cannot be the name of a snapshot", snapshot.name);
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let content = (self.identity.id.storage_id, snapshot);
        self.write(SNAPSHOT, &seal(Kind::Snapshot, &content))?;
        self.snapshot = Some(content.1);
        Ok(())
    }

    /// An empty file that disappears when it is dropped.
    pub(crate) fn scratch_file(&self) -> io::Result<Arc<dyn File>> {
        let path = self.dir.join(DOWNLOAD);
        let file = self.fs.open(&path, OpenMode::Truncate)?;
        self.fs.remove_file(&path)?;
        Ok(file)
    }

    fn write(&self, name: &str, sealed: &[u8]) -> io::Result<()> {
        write_atomically(&*self.fs, &self.dir.join(name), sealed)
    }
}

fn read_file<T: Codec>(fs: &dyn Fs, path: &Path, kind: Kind) -> Result<Option<T>, StoreError> {
    let bytes = read_small(fs, path, MAX_SMALL_FILE_LEN)?;
    let value = bytes.map(|bytes| unseal(kind, bytes.into())).transpose();
    value.map_err(|error| StoreError::unusable(path, error))
}
