//! The metadata log of a voter. It gets only batches that Raft has committed, so it is never truncated.
//!
//! Appends are not synced, because the Raft log has them. A start loads the snapshot that Raft names, and the entries
//! after it are applied again: batches that the log still has are compared with it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_metadata::loader::Replayed;
use ottla_metadata::raft_batch::{Content, LogState};
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::record::control::{ControlRecord, Voter};
use ottla_metadata::snapshot::{SnapshotId, SnapshotReader, SnapshotWriter};
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::ValidBatch;
use ottla_storage::{AppendError, AppendOrigin, Fs};

use super::committed::{CommittedLog, read_slice};
use super::replay::LogReplay;
use super::{
    Identity, MetadataLog, MetadataLogConfig, MetadataLogError, PendingSnapshot, SnapshotMeta,
    WrittenSnapshot,
};

/// The log of a voter.
pub(crate) struct VoterLog {
    log: MetadataLog,
    /// End offset of what was applied since the log was opened.
    applied: Offset,
}

impl VoterLog {
    /// Open the log in `dir` at the snapshot `id`, whose records go to `replay`. Newer snapshots, which a crash has kept
    /// Raft from recording, are deleted.
    pub(crate) fn open(
        fs: Arc<dyn Fs>,
        (dir, config): (&Path, MetadataLogConfig),
        id: SnapshotId,
        now: Timestamp,
        replay: &mut dyn FnMut(Replayed) -> io::Result<()>,
    ) -> io::Result<Self> {
        let path = dir.join(id.file_name());
        if fs.stat(&path)?.is_none() {
            return Err(io::Error::other(format!(
                "{} is missing. If the other voters have a leader, move the directory `raft` beside it away, and this \
                 node copies the metadata from them",
                path.display()
            )));
        }
        for entry in fs.list(dir)? {
            if SnapshotId::parse(&entry.name).is_some_and(|other| other > id) {
                fs.remove_file(&dir.join(entry.name))?;
            }
        }
        let mut opened =
            LogReplay::open(fs, dir, Identity::nobody(), config, now).map_err(io_error)?;
        opened.end_offset = opened.next_offset;
        for replayed in opened.by_ref() {
            replay(replayed.map_err(io_error)?)?;
        }
        opened.log.announce();
        Ok(Self {
            log: opened.log,
            applied: id.end_offset,
        })
    }

    /// The epoch of the last record that was applied, and the offset after it.
    pub(crate) fn end(&self) -> (LeaderEpoch, Offset) {
        (self.log.epoch, self.applied)
    }

    /// Whether the files have batches that were not applied again yet.
    pub(crate) fn is_replaying(&self) -> bool {
        self.applied < self.log.end_offset()
    }

    pub(crate) fn state(&self) -> LogState {
        self.log.state
    }

    /// The level of `kraft.version`, and the voters.
    pub(crate) fn quorum(&self) -> (i16, &[Voter]) {
        let quorum = &self.log.quorum;
        let voters = quorum.voters.as_ref().map(|record| &record.voters[..]);
        (quorum.kraft_version, voters.unwrap_or_default())
    }

    pub(crate) fn committed(&self) -> CommittedLog {
        self.log.committed()
    }

    /// Apply the next batch, whose records are `content`. After an error the log must be opened again.
    pub(crate) fn append(
        &mut self,
        batch: ValidBatch,
        content: &Content,
        now: Timestamp,
    ) -> io::Result<()> {
        let header = *batch.header();
        if self.is_replaying() {
            self.compare(&batch)?;
        } else {
            let origin = AppendOrigin::Replication;
            let appended = (self.log.log).append(batch, header.leader_epoch(), origin, now);
            appended.map_err(|error| io_error(error.into()))?;
        }
        let log = &mut self.log;
        match content {
            Content::Control(records) => records.iter().for_each(|it| log.quorum.replay(it)),
            Content::Metadata(records) => records.iter().for_each(|it| log.state.replay(it)),
        }
        (log.epoch, log.last_timestamp) = (header.leader_epoch(), header.max_timestamp());
        self.applied = header.next_offset();
        Ok(())
    }

    /// Let brokers fetch what was appended.
    pub(crate) fn announce(&self) {
        self.log.announce();
    }

    fn compare(&self, batch: &ValidBatch) -> io::Result<()> {
        let (from, reader) = (self.applied, self.log.log.reader());
        let slice = reader.read(from, self.log.end_offset(), 1, true);
        let stored = read_slice(&slice.map_err(io::Error::other)?)?;
        match stored.strip_prefix(&batch.header().as_bytes()[..]) {
            Some(body) if body == &batch.body()[..] => Ok(()),
            _ => Err(io::Error::other(format!(
                "at offset {from}, the metadata log in {} differs from what the quorum has committed. If the disk of another \
                 voter was set back to an older image, this node may have the only copy of acknowledged records: move its \
                 data directories aside, and start it with empty ones. Otherwise, if the other voters have a leader, \
                 move its directory `raft` away, and this node copies the metadata from them",
                self.log.dir.display()
            ))),
        }
    }

    /// Note what a snapshot of the applied state needs besides its records.
    pub(crate) fn plan_snapshot(&mut self) -> io::Result<SnapshotPlan> {
        // A power cut then leaves the log whole up to the snapshot, for brokers that are behind.
        (self.log.log.flush()).map_err(|error| io_error(error.into()))?;
        let id = SnapshotId {
            epoch: self.log.epoch,
            end_offset: self.applied,
        };
        Ok(SnapshotPlan {
            id,
            fs: Arc::clone(&self.log.fs),
            path: self.log.dir.join(id.file_name()),
            last_contained: self.log.last_timestamp,
            head: self.log.quorum.records(),
        })
    }

    /// Offer a snapshot to brokers, and delete the older ones and the segments that have expired.
    pub(crate) fn complete_snapshot(&mut self, id: SnapshotId, now: Timestamp) -> io::Result<()> {
        let opened = SnapshotReader::open(&*self.log.fs, &self.log.dir.join(id.file_name()));
        let (content, _) = opened.map_err(io::Error::other)?;
        let meta = SnapshotMeta {
            len: content.file_len(),
            last_contained: content.last_contained_timestamp(),
        };
        let covered = 0;
        let written = WrittenSnapshot { id, meta, covered };
        self.log.complete_snapshot(written, now).map_err(io_error)
    }

    pub(crate) fn close(self) -> io::Result<()> {
        self.log.close().map_err(io_error)
    }
}

/// A snapshot that any thread can write. It has no file yet, so a full disk fails only the writing.
pub(crate) struct SnapshotPlan {
    pub id: SnapshotId,
    fs: Arc<dyn Fs>,
    path: PathBuf,
    last_contained: Timestamp,
    head: Vec<ControlRecord>,
}

impl SnapshotPlan {
    /// Write the file durably.
    pub(crate) fn write(self, records: Vec<MetadataRecord>, now: Timestamp) -> io::Result<()> {
        let (id, last_contained, head) = (self.id, self.last_contained, &self.head);
        let writer =
            SnapshotWriter::create(self.fs, self.path, id.epoch, last_contained, head, now);
        let written = writer.and_then(|writer| {
            let covered = 0;
            let pending = PendingSnapshot {
                id,
                last_contained,
                covered,
                writer,
            };
            pending.write(records, now)
        });
        written.map(drop).map_err(|error| io_error(error.into()))
    }
}

/// The error with the kind of its cause, by which a voter tells a full disk from a fault.
pub fn io_error(error: MetadataLogError) -> io::Error {
    let kind = match &error {
        MetadataLogError::Append(AppendError::NoSpace(_)) => io::ErrorKind::StorageFull,
        error => kind_of(error),
    };
    io::Error::new(kind, error)
}

/// The kind of the first error of the operating system among `error` and its causes.
pub fn kind_of(error: &(dyn std::error::Error + 'static)) -> io::ErrorKind {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    let of_system = causes.find_map(|cause| {
        let shared = cause.downcast_ref::<Arc<io::Error>>();
        cause.downcast_ref::<io::Error>().or(shared.map(|it| &**it))
    });
    of_system.map_or(io::ErrorKind::Other, io::Error::kind)
}
