//! A segment that takes no more batches, with everything that is copied to the remote tier (`LogSegmentData.java`).

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};

use crate::checkpoint::format_checkpoint;
use crate::error::ReadError;
use crate::fs::{File, Fs, OpenMode};
use crate::log::leader_epoch::EpochEntry;
use crate::log::log_config::LogConfig;
use crate::log::producer_state::{ProducerState, snapshot};
use crate::log::read::LogReader;
use crate::log::recovery::{Rebuild, aborted_in, readable_entries};
use crate::log::{Log, SegmentMeta};
use crate::segment::Segment;
use crate::segment::transaction_index::AbortedTxn;

/// The open files of a segment.
#[derive(Clone)]
pub struct SegmentFiles {
    /// The batches.
    pub log: Arc<dyn File>,
    /// The offset index.
    pub offset_index: Arc<dyn File>,
    /// The time index.
    pub time_index: Arc<dyn File>,
    /// The transaction index, if there are aborted transactions.
    pub txn_index: Option<Arc<dyn File>>,
}

/// A segment before the active one. Its files stay readable if the log deletes it.
pub struct ClosedSegment {
    /// Offsets, size and timestamp, as in [`LogReader::local_segments`].
    pub meta: SegmentMeta,
    /// Its files.
    pub files: SegmentFiles,
    /// The leader epochs of the log that start before its end.
    pub epochs: Vec<EpochEntry>,
    /// The producer snapshot at its end.
    pub producer_snapshot: Vec<u8>,
}

impl ClosedSegment {
    /// Whether its file has nothing but whole batches with valid checksums. This reads all of it.
    pub fn is_intact(&self) -> io::Result<bool> {
        Segment::is_intact(&*self.files.log, self.meta.base_offset)
    }

    /// The leader epochs as a checkpoint file.
    pub fn epoch_checkpoint(&self) -> Vec<u8> {
        let entries = self.epochs.iter();
        format_checkpoint(entries.map(|entry| format!("{} {}", entry.epoch, entry.start_offset)))
    }
}

/// What is needed of a log to open its closed segments without its lock.
pub(crate) struct ClosedSegments {
    fs: Arc<dyn Fs>,
    dir: Arc<PathBuf>,
    config: LogConfig,
    reader: Arc<LogReader>,
    snapshots: BTreeSet<Offset>,
}

impl Log {
    pub(crate) fn closed_segments(&self) -> ClosedSegments {
        ClosedSegments {
            fs: self.fs(),
            dir: self.dir(),
            config: self.config.clone(),
            reader: self.reader(),
            snapshots: self.snapshots.clone(),
        }
    }

    /// Note a snapshot that [`ClosedSegments::sync_snapshot`] may have written.
    pub(crate) fn add_snapshot(&mut self, at: Offset) {
        self.snapshots.insert(at);
    }
}

impl ClosedSegments {
    /// The closed segment with base offset `base`, if there is one.
    pub(crate) fn open(
        &mut self,
        base: Offset,
        now: Timestamp,
    ) -> Result<Option<ClosedSegment>, ReadError> {
        let set = self.reader.segment_set();
        let (segment, end_offset) = match set.from(base) {
            [segment, next, ..] if segment.base() == base => (segment, next.base()),
            _ => return Ok(None),
        };
        let txn_index = &segment.txn_index;
        if segment.has_inherited_txn_index() {
            // The copy in the tier is never rebuilt.
            let indexed = readable_entries(segment)?;
            let derived = aborted_in(segment, &indexed, &mut self.producers_before(base, now)?)?;
            let agree = |(a, b): (&AbortedTxn, &AbortedTxn)| {
                a.last_offset == b.last_offset && a.first_offset <= b.first_offset
            };
            if indexed.len() != derived.len() || !indexed.iter().zip(&derived).all(agree) {
                segment.reject_txn_index()?;
            }
        }
        let files = SegmentFiles {
            log: segment.log.get()?,
            offset_index: segment.offset_index.file().get()?,
            time_index: segment.time_index.file().get()?,
            txn_index: match txn_index.is_empty()? {
                true => None,
                false => Some(txn_index.file().get()?),
            },
        };
        let mut epochs = self.reader.leader_epochs().entries().to_vec();
        epochs.retain(|entry| entry.start_offset < end_offset);
        Ok(Some(ClosedSegment {
            meta: SegmentMeta {
                base_offset: base,
                end_offset,
                size: segment.size().into(),
                max_timestamp: segment.newest_timestamp()?,
            },
            files,
            epochs,
            producer_snapshot: self.snapshot(end_offset, now)?.0,
        }))
    }

    /// The producers before the segment with this base offset.
    pub(crate) fn producers_before(
        &mut self,
        base: Offset,
        now: Timestamp,
    ) -> Result<ProducerState, ReadError> {
        self.producers(|other| other <= base, base, now)
    }

    /// Make sure that the producer snapshot at the base offset `at` is valid and on disk. The caller syncs the directory.
    pub(crate) fn sync_snapshot(&mut self, at: Offset, now: Timestamp) -> Result<(), ReadError> {
        let path = self.dir.join(snapshot::file_name(at));
        Ok(match self.snapshot(at, now)? {
            (_, true) => self.fs.open(&path, OpenMode::Write)?.sync_data(),
            (bytes, false) => crate::fs::write_atomically(&*self.fs, &path, &bytes),
        }?)
    }

    /// The producer snapshot at `at`, and whether it is that of a file. One that is missing or damaged is rebuilt from an
    /// earlier one and the batches.
    fn snapshot(&mut self, at: Offset, now: Timestamp) -> Result<(Vec<u8>, bool), ReadError> {
        match snapshot::read(&*self.fs, &self.dir, at) {
            Ok(bytes) if snapshot::decode(&bytes).is_ok() => return Ok((bytes, true)),
            Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error.into()),
            _ => {}
        }
        let state = self.producers(|other| other < at, at, now)?;
        Ok((snapshot::encode(&state), false))
    }

    /// The producers as of offset `at`, from a `usable` snapshot and the batches after it.
    fn producers(
        &mut self,
        usable: impl Fn(Offset) -> bool,
        at: Offset,
        now: Timestamp,
    ) -> Result<ProducerState, ReadError> {
        let set = self.reader.segment_set();
        let rebuild = Rebuild {
            fs: &self.fs,
            dir: &self.dir,
            segments: set.all(),
            config: &self.config,
            reindex_from: None,
        };
        Ok(rebuild.run(&mut self.snapshots, usable, at, now)?.0)
    }
}
