//! A state machine that keeps all entries, and the history against which all nodes are checked.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ottla_storage::fs::{OpenMode, read_small, read_up_to, remove_if_exists, write_atomically};
use ottla_storage::lock::lock;
use ottla_storage::{File, Fs};
use uuid::Uuid;

use crate::codec::{Codec, Kind, content, seal_with};
use crate::member::MemberId;
use crate::raft_types::{LogId, Vote};
use crate::state_machine::{Founded, Origin, SnapshotWriter, StateMachine};

const CLUSTER_ID: &str = "cluster-id";
/// The entries of a single node.
const RECORDS: &str = "records";
const SUFFIX: &str = ".checkpoint";

/// What must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    /// All nodes have the same entry at the same position.
    SameEntries,
    /// An entry is acknowledged only when it is applied.
    NoEarlyAnswer,
    /// An entry that was refused is never applied.
    RefusedIsNotApplied,
    /// A confirmed leader has all that was acknowledged before.
    NoStaleLeader,
    /// No entry of a leader follows one of a later leader.
    LeadershipTokensRise,
    /// A member never forgets a vote that it has acknowledged.
    VotesAreKept,
    /// A member forgets an entry that it has acknowledged only if a later leader says so.
    EntriesAreKept,
    /// Each request can be decoded, so its entries have no gap, and no leader sends the commit of a later one.
    ValidRequests,
    /// The cluster is founded once, and keeps the number of its voters.
    SameQuorum,
    /// No voter fails.
    NoFailure,
    /// Without faults, the cluster mends itself.
    Progress,
}

/// What a member has acknowledged to others.
#[derive(Clone, Copy, Debug)]
pub(super) struct Promise {
    pub(super) vote: Vote,
    /// The last entry under this vote.
    pub(super) entry: Option<LogId>,
}

/// What has happened in a cluster.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) entries: Vec<Bytes>,
    /// Number of entries up to the last one that was acknowledged.
    pub(super) acknowledged: usize,
    pub(super) refused: Vec<Bytes>,
    pub(super) promises: BTreeMap<MemberId, Promise>,
    pub(super) broken: Vec<(Invariant, String)>,
    pub(super) unknown_outcomes: usize,
    pub(super) confirmations: usize,
    pub(super) stored_snapshots: usize,
}

impl History {
    pub(super) fn check(&mut self, invariant: Invariant, holds: bool, text: impl Fn() -> String) {
        if !holds {
            self.broken.push((invariant, text()));
        }
    }

    fn record(&mut self, position: usize, entry: &Bytes) {
        if position == self.entries.len() {
            self.entries.push(entry.clone());
        }
        let holds = self.entries.get(position) == Some(entry);
        self.check(Invariant::SameEntries, holds, || format!("at {position}"));
    }
}

/// What others can see of a process.
#[derive(Debug, Default)]
pub(super) struct Signs {
    /// Its power is cut, so nothing that it still does counts.
    pub(super) is_dead: AtomicBool,
    /// Number of entries in its state.
    pub(super) applied: AtomicUsize,
}

impl Signs {
    pub(super) fn is_dead(&self) -> bool {
        self.is_dead.load(Ordering::SeqCst)
    }

    pub(super) fn applied(&self) -> usize {
        self.applied.load(Ordering::SeqCst)
    }
}

/// The state machine. It answers each entry with its position.
pub(super) struct Ledger {
    files: Arc<Mutex<Files>>,
    history: Arc<Mutex<History>>,
    signs: Arc<Signs>,
    entries: Vec<Bytes>,
}

struct Files {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
}

impl Files {
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        read_small(&*self.fs, &self.dir.join(name), usize::MAX)
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        write_atomically(&*self.fs, &self.dir.join(name), bytes)
    }

    fn write_snapshot(&self, entries: &[Bytes]) -> io::Result<String> {
        let name = format!("{:010}{SUFFIX}", entries.len());
        self.write(&name, &encode(entries)).map(|()| name)
    }
}

fn encode(entries: &[Bytes]) -> Vec<u8> {
    seal_with(Kind::Snapshot, &mut |out| {
        entries.iter().for_each(|entry| entry.put(out));
    })
}

fn decode(bytes: Vec<u8>) -> io::Result<Vec<Bytes>> {
    let (_, mut rest) = content(bytes.into()).map_err(io::Error::other)?;
    let mut entries = Vec::new();
    while !rest.is_empty() {
        entries.push(Codec::get(&mut rest).map_err(io::Error::other)?);
    }
    Ok(entries)
}

/// Give a node a cluster id, and the `records` of a single node if there are any.
pub(super) fn format(fs: &dyn Fs, dir: &Path, cluster_id: &str, records: &[Bytes]) {
    fs.create_dir(dir).unwrap();
    dir.ancestors().for_each(|it| fs.sync_dir(it).unwrap());
    write_atomically(fs, &dir.join(CLUSTER_ID), cluster_id.as_bytes()).unwrap();
    if !records.is_empty() {
        write_atomically(fs, &dir.join(RECORDS), &encode(records)).unwrap();
    }
}

impl Ledger {
    pub(super) fn boxed(
        fs: Arc<dyn Fs>,
        dir: &Path,
        history: &Arc<Mutex<History>>,
        signs: &Arc<Signs>,
    ) -> Box<dyn StateMachine> {
        let dir = dir.to_owned();
        Box::new(Self {
            files: Arc::new(Mutex::new(Files { fs, dir })),
            history: Arc::clone(history),
            signs: Arc::clone(signs),
            entries: Vec::new(),
        })
    }

    fn push(&mut self, entry: Bytes) {
        if !self.signs.is_dead() {
            lock(&self.history).record(self.entries.len(), &entry);
        }
        self.entries.push(entry);
        (self.signs.applied).store(self.entries.len(), Ordering::SeqCst);
    }
}

impl StateMachine for Ledger {
    fn origin(&mut self) -> io::Result<Origin> {
        let files = lock(&self.files);
        let id = files.read(CLUSTER_ID)?;
        let id = id.map(|id| String::from_utf8(id).unwrap());
        Ok(match (id, files.read(RECORDS)?) {
            (None, _) => Origin::Empty,
            (Some(id), None) => Origin::Formatted(id),
            (Some(id), Some(_)) => Origin::Metadata(id),
        })
    }

    fn found(&mut self) -> io::Result<Founded> {
        let known = self.origin()?.cluster_id().map(str::to_owned);
        let cluster_id = known.unwrap_or_else(|| Uuid::new_v4().to_string());
        let files = lock(&self.files);
        files.write(CLUSTER_ID, cluster_id.as_bytes())?;
        let records = files.read(RECORDS)?.map(decode).transpose()?;
        let snapshot = files.write_snapshot(&records.unwrap_or_default())?;
        Ok(Founded {
            cluster_id,
            snapshot,
        })
    }

    fn join(&mut self, cluster_id: &str) -> io::Result<()> {
        let origin = self.origin()?;
        assert!(origin.cluster_id().is_none_or(|id| id == cluster_id));
        lock(&self.files).write(CLUSTER_ID, cluster_id.as_bytes())
    }

    fn load_snapshot(&mut self, name: &str) -> io::Result<()> {
        let bytes = lock(&self.files).read(name)?;
        let entries = decode(bytes.ok_or(io::ErrorKind::NotFound)?)?;
        self.entries.clear();
        self.signs.applied.store(0, Ordering::SeqCst);
        entries.into_iter().for_each(|entry| self.push(entry));
        Ok(())
    }

    fn apply(&mut self, _index: u64, entry: Bytes) -> io::Result<Bytes> {
        let position = self.entries.len() as u64;
        self.push(entry);
        Ok(Bytes::copy_from_slice(&position.to_be_bytes()))
    }

    fn begin_snapshot(&mut self) -> io::Result<SnapshotWriter> {
        let (files, entries) = (Arc::clone(&self.files), self.entries.clone());
        Ok(Box::new(move || lock(&files).write_snapshot(&entries)))
    }

    fn open_snapshot(&mut self, name: &str) -> io::Result<Arc<dyn File>> {
        let files = lock(&self.files);
        files.fs.open(&files.dir.join(name), OpenMode::Read)
    }

    fn store_snapshot(&mut self, name: &str, content: &dyn File) -> io::Result<()> {
        let mut bytes = vec![0; content.len()? as usize];
        read_up_to(content, &mut bytes, 0)?;
        decode(bytes.clone())?;
        lock(&self.history).stored_snapshots += 1;
        lock(&self.files).write(name, &bytes)
    }

    fn release_before(&mut self, name: &str) -> io::Result<()> {
        let files = lock(&self.files);
        for found in files.fs.list(&files.dir)? {
            if found.name.ends_with(SUFFIX) && *found.name < *name {
                remove_if_exists(&*files.fs, &files.dir.join(found.name))?;
            }
        }
        Ok(())
    }
}
