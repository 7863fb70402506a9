//! The caller's state machine as openraft uses it.
//!
//! A snapshot becomes the current one in three steps: the state machine syncs it, the store records it, and the state
//! machine may delete older ones. So after a crash at any point the store names a snapshot that exists. openraft purges
//! the log only after all three.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::RaftSnapshotBuilder;
use openraft::storage::{EntryResponder, RaftStateMachine};
use ottla_storage::File;
use ottla_storage::lock::lock;

use super::disk::{Disk, Parts};
use crate::raft_types::{
    Companion, LeaderId, LogId, Membership, Payload, SnapshotMeta, StoredMembership, Types,
};
use crate::state_machine::SnapshotWriter;
use crate::store::log::weight;

pub(crate) type Snapshot = openraft::Snapshot<LeaderId, Membership, SnapshotFile>;

/// The content of a snapshot.
pub(crate) struct SnapshotFile {
    pub(crate) name: String,
    pub(crate) file: Arc<dyn File>,
}

/// Applies entries, and keeps what Raft needs to know about the state.
pub(crate) struct Applier {
    disk: Disk,
    /// The last entry and the last members that were applied.
    applied: SnapshotMeta,
    since_snapshot: Arc<AtomicU64>,
}

impl Applier {
    /// Load the snapshot that the store names, if any. `since_snapshot` counts the bytes applied after a snapshot.
    pub(crate) async fn load(disk: Disk, since_snapshot: Arc<AtomicU64>) -> io::Result<Self> {
        let applied = disk.run(|disk| {
            let Some(snapshot) = disk.store()?.snapshot().cloned() else {
                return Ok(SnapshotMeta::default());
            };
            disk.machine()?.load_snapshot(&snapshot.name)?;
            Ok(snapshot.meta)
        });
        let applied = applied.await?;
        Ok(Self {
            disk,
            applied,
            since_snapshot,
        })
    }
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let applied = self.applied.clone();
        Ok((applied.last_log_id, applied.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let id = entry.log_id;
            (self.since_snapshot).fetch_add(weight(&entry) as u64, Ordering::Relaxed);
            let answer = match entry.payload {
                Payload::Blank => Bytes::new(),
                Payload::Normal(proposal) => {
                    let apply = move |disk: &Parts| disk.machine()?.apply(id.index, proposal.0);
                    self.disk.run(apply).await?
                }
                Payload::Membership(members) => {
                    self.applied.last_membership = StoredMembership::new(Some(id), members);
                    Bytes::new()
                }
            };
            self.applied.last_log_id = Some(id);
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.since_snapshot.store(0, Ordering::Relaxed);
        let writer = self.disk.run(|disk| disk.machine()?.begin_snapshot()).await;
        Builder {
            disk: self.disk.clone(),
            meta: self.applied.clone(),
            writer: Some(writer).into(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        content: SnapshotFile,
    ) -> io::Result<()> {
        let snapshot = Companion {
            name: content.name.clone(),
            meta: meta.clone(),
        };
        let installed = self.disk.run(move |disk| {
            let mut machine = disk.machine()?;
            machine.store_snapshot(&content.name, &*content.file)?;
            disk.store()?.save_snapshot(snapshot)?;
            machine.load_snapshot(&content.name)?;
            machine.release_before(&content.name)
        });
        installed.await?;
        self.applied = meta.clone();
        self.since_snapshot.store(0, Ordering::Relaxed);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.disk.run(open_current).await
    }
}

fn open_current(disk: &Parts) -> io::Result<Option<Snapshot>> {
    let mut machine = disk.machine()?;
    let Some(Companion { name, meta }) = disk.store()?.snapshot().cloned() else {
        return Ok(None);
    };
    let file = machine.open_snapshot(&name)?;
    let snapshot = SnapshotFile { name, file };
    Ok(Some(Snapshot { meta, snapshot }))
}

/// Writes one snapshot, while entries are applied.
pub(crate) struct Builder {
    disk: Disk,
    meta: SnapshotMeta,
    /// In a mutex only because openraft wants a builder to be `Sync`.
    writer: Mutex<Option<io::Result<SnapshotWriter>>>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let writer = lock(&self.writer).take();
        let write = writer.ok_or_else(|| io::Error::other("the snapshot was written before"))??;
        let meta = self.meta.clone();
        let built = self.disk.run(move |disk| {
            match write() {
                Ok(name) => record(disk, name, meta)?,
                // Voters that share their disks with partitions would all stop at the same entry.
                Err(error) => {
                    tracing::warn!(%error, "no snapshot was written; the Raft log is kept")
                }
            }
            open_current(disk)?.ok_or_else(|| io::Error::other("there is no snapshot"))
        });
        built.await
    }
}

/// Make a snapshot of this member the current one, unless a later one has arrived from the leader in the meantime.
fn record(disk: &Parts, name: String, meta: SnapshotMeta) -> io::Result<()> {
    let mut machine = disk.machine()?;
    if disk.store()?.snapshot_id() > meta.last_log_id {
        return Ok(());
    }
    disk.store()?.save_snapshot(Companion {
        name: name.clone(),
        meta,
    })?;
    machine.release_before(&name)
}
