//! The committed part of the metadata log and its snapshots, as brokers fetch them from its leader
//! (`ReplicatedLog.validateOffsetAndEpoch`).
//!
//! Any thread can read it while the controller appends. Records that are written but not yet committed are not part of it.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use ottla_metadata::snapshot::SnapshotId;
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_storage::backup::MetadataLogFiles;
use ottla_storage::fs::{OpenMode, read_up_to};
use ottla_storage::{Fs, LogReader, LogSlice};
use tokio::sync::watch;

use super::MetadataLog;

/// What the leader has committed.
#[derive(Clone, Debug)]
pub(super) struct Committed {
    epoch: LeaderEpoch,
    high_watermark: Offset,
    /// Oldest first.
    snapshots: Vec<SnapshotId>,
}

impl Committed {
    /// Before this node leads.
    pub(super) const NOTHING: Self = Self {
        epoch: LeaderEpoch(0),
        high_watermark: Offset(0),
        snapshots: Vec::new(),
    };
}

/// How the copy of a broker goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuation {
    /// With the records at its end.
    Records,
    /// It has records that this log lacks, which has those of this epoch only up to this offset.
    Diverging(LeaderEpoch, Offset),
    /// With this snapshot, in place of all that it has.
    Snapshot(SnapshotId),
}

/// Reads what is committed.
#[derive(Clone)]
pub struct CommittedLog {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    reader: Arc<LogReader>,
    committed: watch::Receiver<Committed>,
}

impl fmt::Debug for CommittedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommittedLog")
            .field("committed", &*self.committed.borrow())
            .finish_non_exhaustive()
    }
}

impl MetadataLog {
    /// A reader of what is committed now and later.
    pub fn committed(&self) -> CommittedLog {
        CommittedLog {
            fs: Arc::clone(&self.fs),
            dir: self.dir.clone(),
            reader: self.log.reader(),
            committed: self.committed.subscribe(),
        }
    }

    /// Everything in the log is committed: let brokers fetch it.
    pub(super) fn announce(&self) {
        self.committed.send_replace(Committed {
            epoch: self.epoch,
            high_watermark: self.high_watermark(),
            snapshots: self.snapshots.keys().copied().collect(),
        });
    }
}

impl CommittedLog {
    /// Its files, for a backup.
    pub fn files(&self) -> MetadataLogFiles {
        MetadataLogFiles {
            dir: self.dir.clone(),
            reader: Arc::clone(&self.reader),
        }
    }

    /// The epoch of the leader.
    pub fn epoch(&self) -> LeaderEpoch {
        self.committed.borrow().epoch
    }

    /// End offset of the committed records.
    pub fn high_watermark(&self) -> Offset {
        self.committed.borrow().high_watermark
    }

    /// Log start offset.
    pub fn start_offset(&self) -> Offset {
        self.reader.log_start_offset()
    }

    /// Resolves when the record at `offset` is committed, or the log is closed.
    pub async fn wait_for(&self, offset: Offset) {
        let mut committed = self.committed.clone();
        drop(committed.wait_for(|now| now.high_watermark > offset).await);
    }

    /// How a copy goes on that ends at `end` with a record of `last_epoch`.
    pub fn continuation(&self, end: Offset, last_epoch: LeaderEpoch) -> Continuation {
        let committed = self.committed.borrow().clone();
        let (start, oldest) = (self.start_offset(), committed.snapshots.first());
        let latest = committed.snapshots.last();
        if let Some((oldest, latest)) =
            oldest.zip(latest.filter(|id| **id != SnapshotId::BOOTSTRAP))
        {
            // A snapshot is also the shorter way for an empty copy.
            let is_before_log = end == Offset(0)
                || end < start
                || (end == start && last_epoch != oldest.epoch)
                || last_epoch < oldest.epoch;
            if is_before_log {
                return Continuation::Snapshot(*latest);
            }
        }
        if end == Offset(0) {
            return Continuation::Records;
        }
        let found = self.reader.end_offset_for_epoch(last_epoch);
        let (epoch, epoch_end) = found.unwrap_or((committed.epoch, committed.high_watermark));
        // The log does not know the epoch before its first record, but the snapshot that ends there does.
        let epoch = match oldest {
            Some(oldest) if oldest.end_offset == epoch_end => oldest.epoch,
            _ => epoch,
        };
        let epoch_end = epoch_end.min(committed.high_watermark);
        match epoch == last_epoch && end <= epoch_end {
            true => Continuation::Records,
            false => Continuation::Diverging(epoch, epoch_end),
        }
    }

    /// Whole batches from `from` on, below the high watermark `below`: the first one, and further ones up to `max_bytes`.
    /// It may wait for the disk.
    ///
    /// # Errors
    /// The files cannot be read, or these records have just been deleted.
    pub fn read(&self, from: Offset, below: Offset, max_bytes: u32) -> io::Result<Bytes> {
        let below = below.min(self.high_watermark());
        let slice = self.reader.read(from, below, max_bytes, true);
        Ok(read_slice(&slice.map_err(io::Error::other)?)?.into())
    }

    /// At most `max_bytes` of a snapshot from `position` on, and its size; `None` if there is no such snapshot. It may wait
    /// for the disk.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read_snapshot(
        &self,
        id: SnapshotId,
        position: u64,
        max_bytes: u32,
    ) -> io::Result<Option<(Bytes, u64)>> {
        if id == SnapshotId::BOOTSTRAP || !self.committed.borrow().snapshots.contains(&id) {
            return Ok(None);
        }
        let file = match self.fs.open(&self.dir.join(id.file_name()), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let size = file.len()?;
        let mut bytes = vec![0; size.saturating_sub(position).min(max_bytes.into()) as usize];
        let read = read_up_to(&*file, &mut bytes, position.min(size))?;
        bytes.truncate(read);
        Ok(Some((bytes.into(), size)))
    }
}

/// The bytes of the batches in `slice`.
pub(super) fn read_slice(slice: &LogSlice) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for range in &slice.ranges {
        let start = bytes.len();
        bytes.resize(start + range.len as usize, 0);
        let read = read_up_to(&*range.file, &mut bytes[start..], range.position)?;
        bytes.truncate(start + read);
    }
    Ok(bytes)
}
