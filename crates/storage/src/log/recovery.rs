//! Opens a log and recovers it if needed (`LogLoader.java`).
//!
//! After a clean shutdown, the files are used as they are. Otherwise all batches from the recovery point on are scanned
//! and their CRC is checked. The log is truncated after the last valid batch, and segments after a gap are removed;
//! all but a torn tail is kept in files (`removed`). A log with a batch of an unknown format is not opened.
//! Indexes, leader epochs and producer state are rebuilt up to the same offset.
//!
//! A file that was not synced may be absent, short, full of zeros, or ahead of its segment. That can be so for the indexes of
//! the active segment, for all files of the segments that end at or above the recovery point, and for the producer snapshots
//! from there on.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp, TopicId};

use crate::checkpoint::{LOG_START_FILE, partition_metadata};
use crate::error::{OpenError, ReadError};
use crate::fs::{Fs, Source};
use crate::log::append::RESERVE_AFTER;
use crate::log::disk_state::DiskState;
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::log_config::LogConfig;
use crate::log::log_dir_failure::is_disk_error;
use crate::log::producer_state::ProducerState;
use crate::log::read::LogReader;
use crate::log::{Log, RollState, jitter_ms};
use crate::segment::batch_scan::BatchScan;
use crate::segment::lazy_file::LogPath;
use crate::segment::segment_set::SegmentSet;
use crate::segment::{LOG_SUFFIX, Segment, TXN_INDEX_SUFFIX, create_empty_files, file_name};

mod aborted;
mod epochs;
pub(crate) mod files;
mod producers;
pub(crate) mod removed;
mod scan;

pub(crate) use aborted::{aborted_in, readable_entries};
use files::Files;
pub(crate) use producers::{Rebuild, load_or_delete};
pub(crate) use scan::{Indexer, rebuild_indexes, replace_indexes};

/// What is known about a log before it is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opening {
    /// The last shutdown was clean, so no recovery is needed.
    pub clean: bool,
    /// Everything below this offset is on disk, including the indexes.
    pub recovery_point: Offset,
    /// The checkpointed log start offset.
    pub log_start_offset: Offset,
}

impl Opening {
    /// A log without checkpoints, which is recovered completely.
    pub const UNKNOWN: Self = Self {
        clean: false,
        recovery_point: Offset(0),
        log_start_offset: Offset(0),
    };
}

/// Statistics on the recovery of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// Number of segments scanned.
    pub segments_scanned: usize,
    /// Number of bytes scanned.
    pub bytes_scanned: u64,
    /// Number of bytes truncated after the last valid batch, and deleted in segments after a gap.
    pub bytes_cut: u64,
    /// Log end offset after truncation, if the log was truncated.
    pub cut_at: Option<Offset>,
    /// Number of batch headers read to rebuild the producer state.
    pub producer_batches: u64,
}

/// State of a log while it is being opened.
pub(crate) struct Loading<'a> {
    pub(crate) fs: &'a Arc<dyn Fs>,
    pub(crate) dir: Arc<LogPath>,
    pub(crate) config: &'a LogConfig,
    pub(crate) opening: Opening,
    /// The log may start below its first segment.
    pub(crate) is_tiered: bool,
    /// Compaction may have left gaps below this offset, whatever the policy is now.
    pub(crate) gaps_below: Offset,
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) epochs_changed: bool,
    /// An empty segment was created because there was no usable one.
    pub(crate) created: bool,
    pub(crate) recovered: Recovered,
}

impl Log {
    /// Open the log in `dir`, or create it.
    ///
    /// If the directory has a topic id, it must be equal to `topic_id`; otherwise `topic_id` is written to it.
    pub fn open(
        fs: Arc<dyn Fs>,
        dir: &Path,
        topic_id: Option<TopicId>,
        config: LogConfig,
        opening: Opening,
        now: Timestamp,
    ) -> Result<(Self, Recovered), OpenError> {
        Self::open_as(fs, dir, topic_id, (config, false, Offset(0)), opening, now)
    }

    /// As [`Self::open`]. `config` also says whether the log is tiered, and below which offset it may be compacted.
    pub(crate) fn open_as(
        fs: Arc<dyn Fs>,
        dir: &Path,
        topic_id: Option<TopicId>,
        config: (LogConfig, bool, Offset),
        opening: Opening,
        now: Timestamp,
    ) -> Result<(Self, Recovered), OpenError> {
        let io = |error| OpenError::Io {
            dir: dir.to_owned(),
            error,
        };
        let new_dir = fs.stat(dir).map_err(io)?.is_none();
        fs.create_dir(dir).map_err(io)?;
        let found = partition_metadata::read(&*fs, dir)?;
        let (mut log, recovered) =
            Self::open_found(fs, dir, found, topic_id, config, opening, now)?;
        log.disk.new_dir |= new_dir;
        Ok((log, recovered))
    }

    /// As [`Self::open_as`], for an existing directory from which the caller has read the topic id `found`.
    pub(crate) fn open_found(
        fs: Arc<dyn Fs>,
        dir: &Path,
        found: Option<TopicId>,
        topic_id: Option<TopicId>,
        (config, is_tiered, gaps_below): (LogConfig, bool, Offset),
        opening: Opening,
        now: Timestamp,
    ) -> Result<(Self, Recovered), OpenError> {
        let io = |error| OpenError::Io {
            dir: dir.to_owned(),
            error,
        };
        let (topic_id, id_written) = partition_metadata::check(&*fs, dir, found, topic_id)?;
        let files = files::tidy(&fs, dir).map_err(io)?;
        let mut loading = Loading {
            fs: &fs,
            dir: LogPath::new(dir),
            config: &config,
            opening,
            is_tiered,
            gaps_below,
            segments: Vec::new(),
            epochs: LeaderEpochs::default(),
            epochs_changed: false,
            created: false,
            recovered: Recovered::default(),
        };
        loading.load_epochs().map_err(io)?;
        loading.load_segments(&files)?;
        let saved_epoch = loading.epochs.latest().map(|it| it.epoch);
        let end = loading.recover().map_err(|error| read_error(dir, error))?;
        (loading.catch_up_epochs(saved_epoch)).map_err(|error| read_error(dir, error))?;
        loading.check_start(end)?;
        let (start, end) = loading.resolve_start(&files, end).map_err(io)?;
        (loading.recover_first_epochs(start)).map_err(|error| read_error(dir, error))?;
        loading.release_preallocation().map_err(io)?;
        let producers = loading
            .load_producers(&files, end, now)
            .map_err(|error| read_error(dir, error))?;
        let recovered = loading.recovered.clone();
        let mut log = Self::assemble(loading, topic_id, start, end, producers, now);
        // A killed process may have created the directory and never synced it.
        log.disk.new_dir = id_written || !opening.clean && opening.recovery_point == Offset(0);
        log.linked = files.linked;
        if files.names.contains(crate::own_files::SPLITS) {
            log.load_splits();
        }
        log.set_tiered(is_tiered);
        if topic_id != Some(TopicId::METADATA) {
            log.split_if_shared(now);
        }
        Ok((log, recovered))
    }

    /// Return an error if the log does not end at `flushed`, where a clean stop has left it, because its last batch is
    /// corrupt. Otherwise the checkpoint is an older copy, or batches are missing.
    pub(crate) fn check_last_batch(&self, flushed: Offset) -> Result<(), ReadError> {
        let active = &self.active;
        let find = |offset| active.find(offset, active.size(), Source::Disk);
        if self.end == flushed {
            return Ok(());
        }
        let Some(last) = find(self.end.plus(-1))? else {
            return Ok(());
        };
        // The checksum does not cover the base offset. A raised one leaves a gap where the batch would end at `flushed`.
        let unmoved = last.header.base_offset().plus(flushed.0 - self.end.0);
        let is_moved = (active.base()..last.header.base_offset()).contains(&unmoved)
            && find(unmoved)?.is_some_and(|it| it.position == last.position);
        let file = active.log.get()?;
        active.close_files();
        if is_moved || !BatchScan::whole(&*file, last.position, last.end()).has_valid_crc(&last)? {
            return Err(active.corrupt(
                last.position,
                "the last batch has a wrong offset or checksum",
            ));
        }
        Ok(())
    }

    fn assemble(
        loading: Loading<'_>,
        topic_id: Option<TopicId>,
        start: Offset,
        end: Offset,
        (producers, snapshots): (ProducerState, BTreeSet<Offset>),
        now: Timestamp,
    ) -> Self {
        let opening = loading.opening;
        let recovery_point = if opening.clean {
            end
        } else {
            opening.recovery_point.min(end)
        };
        let set = SegmentSet::new(loading.segments);
        let active = Arc::clone(set.active());
        let (mut unsynced, mut unsynced_snapshots) = (Vec::new(), Vec::new());
        if !opening.clean {
            // A killed process may have left them in the page cache.
            unsynced.extend_from_slice(set.from(recovery_point.plus(-1)));
            unsynced.pop();
            let bases = set.from(recovery_point).iter().map(|it| it.base());
            unsynced_snapshots.extend(bases.filter(|base| *base >= recovery_point));
        }
        let dir = loading.dir.get();
        let changed =
            loading.recovered != Recovered::default() || !opening.clean || loading.created;
        let log = Self {
            fs: Arc::clone(loading.fs),
            dir: Arc::clone(&loading.dir),
            topic_id,
            roll: RollState {
                created: now,
                first_timestamp: None,
                jitter_ms: jitter_ms(loading.config, &dir, active.base()),
                bytes_since_index_entry: 0,
                split: None,
            },
            config: loading.config.clone(),
            reader: Arc::new(LogReader::new(set, loading.epochs.clone(), start)),
            active,
            reserved: 0,
            writeback: Default::default(),
            epochs: loading.epochs,
            producers,
            unchecked_snapshots: snapshots.iter().copied().collect(),
            snapshots,
            end,
            disk: DiskState {
                recovery_point,
                flushed_start: start,
                unsynced,
                unsynced_snapshots,
                dir_changes: u64::from(changed),
                epochs_version: u64::from(loading.epochs_changed),
                changed: changed || loading.epochs_changed,
                ..DiskState::default()
            },
            mark: None,
            linked: false,
            hidden: Vec::new(),
            garbage: Vec::new(),
            failure: Arc::default(),
            dir_failure: Arc::default(),
        };
        log.publish_first_unstable();
        let set = log.reader.segments.load();
        let has_aborts = set
            .all()
            .iter()
            .any(|it| it.txn_index.may_exist() && it.size() > 0);
        if has_aborts || log.producers.has_had_transactions() {
            log.reader.note_transactions();
        }
        log.reader.abort_check.inherit(end);
        log.assert_invariants();
        // There may be ten thousand logs, most of them idle. Files are reopened when needed.
        set.all().iter().for_each(|segment| segment.close_files());
        drop(set);
        log
    }
}

impl Loading<'_> {
    fn load_epochs(&mut self) -> io::Result<()> {
        match LeaderEpochs::load(&**self.fs, &self.dir.get()) {
            Ok(epochs) => self.epochs = epochs,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                // A clean shutdown leaves a valid file, so do not trust the rest either. The epochs are read from the
                // batches.
                tracing::warn!(dir = %self.dir.get().display(), %error, "corrupt leader-epoch-checkpoint, rebuilding it from the log");
                self.opening.clean = false;
                self.opening.recovery_point = Offset(0);
                self.epochs_changed = true;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Load the segments that are not below the log start offset, and rebuild missing indexes.
    fn load_segments(&mut self, files: &Files) -> Result<(), OpenError> {
        let dir = self.dir.get();
        let io = |error| OpenError::Io {
            dir: dir.to_path_buf(),
            error,
        };
        for &base in files.logs.range(self.first_base(files)..) {
            let name = file_name(base, LOG_SUFFIX);
            let stat = self.fs.stat(&dir.join(&name)).map_err(io)?;
            let len = stat.map_or(0, |stat| stat.len);
            let size = u32::try_from(len)
                .ok()
                .filter(|size| *size <= i32::MAX as u32);
            let size = size.ok_or_else(|| OpenError::Corrupt {
                path: dir.join(&name),
                what: format!("{len} bytes exceed the maximum size of a segment"),
            })?;
            let segment = Arc::new(Segment::new(self.fs, &self.dir, base, size, 0));
            segment.doubt_indexes();
            if !files.names.contains(&file_name(base, TXN_INDEX_SUFFIX)) {
                segment.txn_index.set_empty();
            }
            if !files.has_indexes(base) {
                self.recreate_indexes(&segment)
                    .map_err(|error| read_error(&dir, error))?;
            }
            self.segments.push(segment);
        }
        Ok(())
    }

    /// Release the space that an earlier release may have left after any segment, and a process that did not stop cleanly
    /// after the active one.
    fn release_preallocation(&self) -> io::Result<()> {
        if self.config.preallocate {
            for segment in &self.segments {
                super::unused_space::free_in_segment(&**self.fs, &segment.log.path());
            }
        }
        let Some(active) = self.segments.last().filter(|_| !self.opening.clean) else {
            return Ok(());
        };
        let size = u64::from(active.size());
        match size >= RESERVE_AFTER || self.config.preallocate {
            true => active.log.get()?.set_len(size),
            false => Ok(()),
        }
    }

    /// Base offset of the segment with the checkpointed log start offset, or 0 if all segments are above it.
    fn first_base(&self, files: &Files) -> Offset {
        let mut up_to_start = files.logs.range(..=self.opening.log_start_offset);
        up_to_start.next_back().copied().unwrap_or(Offset(0))
    }

    /// Return an error if the checkpointed start is above all that the log has ever flushed, and no power failure explains
    /// that. The checkpoint is damaged then. The tier and the other replicas would delete their records on its word.
    fn check_start(&self, end: Option<Offset>) -> Result<(), OpenError> {
        let start = self.opening.log_start_offset;
        // Only the leader epochs tell of the records in the tier.
        let has_records = |end| {
            self.segments.iter().any(|segment| segment.size() > 0)
                || self
                    .epochs
                    .entries()
                    .iter()
                    .any(|epoch| epoch.start_offset < end)
        };
        match end.filter(|end| start > self.opening.recovery_point.max(*end)) {
            Some(end) if self.opening.clean || self.is_tiered && has_records(end) => {
                Err(OpenError::Corrupt {
                    path: self.dir.get().to_path_buf(),
                    what: format!(
                        "the log ends at offset {end}, but {LOG_START_FILE} says that it starts at {start}: stop the broker, \
                     and correct the line of this partition in that file"
                    ),
                })
            }
            _ => Ok(()),
        }
    }

    /// Return the log start and end offsets, and remove the segments below the start. If the log ends below its
    /// checkpointed start offset, it is replaced by an empty log at that offset.
    fn resolve_start(
        &mut self,
        files: &Files,
        end: Option<Offset>,
    ) -> io::Result<(Offset, Offset)> {
        let checkpointed = self.opening.log_start_offset;
        let below = files.logs.range(..self.first_base(files)).copied();
        let end = match end {
            Some(end) if end >= checkpointed => {
                // They were deleted, but their files may reappear after a power failure.
                for base in below {
                    files::remove_segment(&**self.fs, &self.dir.get(), base)?;
                }
                end
            }
            _ => {
                self.create_empty(below.collect(), checkpointed)?;
                checkpointed
            }
        };
        let start = match self.is_tiered {
            true => checkpointed,
            false => checkpointed.max(self.segments[0].base()),
        };
        self.epochs_changed |= self.epochs.truncate_from_end(end);
        self.epochs_changed |= self.epochs.truncate_from_start(start);
        Ok((start, end))
    }

    /// Remove all segments, including those with the base offsets `unloaded`, and create an empty one. Their batches are
    /// kept, because the checkpoint may be what is wrong.
    fn create_empty(&mut self, mut unloaded: Vec<Offset>, base: Offset) -> io::Result<()> {
        for segment in std::mem::take(&mut self.segments) {
            self.recovered.bytes_cut += u64::from(segment.size());
            unloaded.push(segment.base());
        }
        let dir = self.dir.get();
        for old in unloaded {
            if let Some(kept) = removed::set_aside(&**self.fs, &dir, old)? {
                tracing::warn!(dir = %dir.display(), base = %old, start = %base, kept = %kept.display(), "removed a segment, because the log ends below its start offset; its batches are kept in a file");
            }
        }
        create_empty_files(&**self.fs, &dir, base)?;
        self.created = true;
        let segment = Segment::new(self.fs, &self.dir, base, 0, 0);
        self.segments.push(Arc::new(segment));
        Ok(())
    }
}

/// The result of a read that the log can be opened without, or `None` if `segment` is damaged there. An open log serves
/// its other records, and is repaired without copying all of it.
fn unless_damaged<T>(segment: &Segment, read: Result<T, ReadError>) -> io::Result<Option<T>> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(ReadError::Io(error)) if !is_disk_error(&error) => Err(error),
        Err(error) => {
            tracing::warn!(segment = %segment.log.path().display(), %error, "cannot read old batches of the segment; `ottla cluster scrub --start` looks for the damage");
            Ok(None)
        }
    }
}

pub(crate) fn read_error(dir: &Path, error: ReadError) -> OpenError {
    match error {
        ReadError::Corrupt {
            path,
            position,
            what,
        } => OpenError::Corrupt {
            path,
            what: format!("{what} at byte {position}"),
        },
        ReadError::LaterFormat { path, position } => OpenError::LaterFormat { path, position },
        ReadError::Io(error) => OpenError::Io {
            dir: dir.to_owned(),
            error,
        },
        ReadError::OffsetOutOfRange { .. } => OpenError::Corrupt {
            path: dir.to_owned(),
            what: error.to_string(),
        },
    }
}
