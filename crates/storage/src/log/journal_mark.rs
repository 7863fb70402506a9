//! The mark that ties entries of the journal to one segment of a log, and what the log knows about these entries.
//!
//! The mark is an empty file `<generation>.journal.cleaned` in the log's directory, and the generation is a random
//! number that every entry repeats. An entry is replayed only while its mark exists. So whatever could make it wrong
//! removes the mark first:
//!
//! | | |
//! |---|---|
//! | Apache Kafka or any release of Ottla opens the log | both delete all `.cleaned` files before they change anything |
//! | truncation, the trash, a clean stop | sync the segment and delete the mark |
//! | compaction | flushes the log first, and a flush deletes the mark of a segment that is no longer active |
//! | deletion, a move, a restore | the directory with the partition's name is another one, without the mark |
//!
//! Apache Kafka takes the number for an offset, and deletes the `.swap` files from there on. So it is above all offsets.
//!
//! A mark is made right after a flush. Everything before its first entry is therefore on disk: earlier batches and
//! segments, the name of the segment, and the directory of the log.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::Offset;
use ottla_protocol::record::ValidBatch;
use uuid::Uuid;

use crate::error::AppendError;
use crate::fs::{File, Fs, OpenMode, remove_if_exists};
use crate::log::Log;
use crate::segment::Segment;

/// The end of the name of a mark.
pub(crate) const MARK_SUFFIX: &str = ".journal.cleaned";

/// The random number in the name of a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Generation(pub(crate) u64);

impl Generation {
    /// One from 2^62 to 2^63 - 1.
    fn random() -> Self {
        Self(random_bits() >> 2 | 1 << 62)
    }

    /// Name of its mark.
    pub(crate) fn file_name(self) -> String {
        format!("{}{MARK_SUFFIX}", self.0)
    }
}

/// A number that clients cannot guess.
pub(crate) fn random_bits() -> u64 {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    high ^ low
}

/// The end of the batches of a segment at some moment.
#[derive(Clone)]
pub(crate) struct SegmentEnd {
    pub(crate) segment: Arc<Segment>,
    pub(crate) position: u32,
    pub(crate) offset: Offset,
}

/// The mark of a log.
pub(crate) struct Mark {
    generation: Generation,
    /// Everything before it is synced or in the journal.
    durable: SegmentEnd,
    /// Position up to which the segment itself is synced.
    synced: u32,
    /// The last list of logs to sync in which the journal has put this one.
    listed_in: Option<u64>,
    kept: Kept,
}

/// Consecutive batches of the marked segment that are still in memory.
#[derive(Default)]
struct Kept {
    positions: Range<u32>,
    batches: Vec<ValidBatch>,
}

impl Mark {
    /// Create a mark in `dir` for a log that was just flushed up to `flushed`. It is on disk when this returns.
    pub(crate) fn create(fs: &dyn Fs, dir: &Path, flushed: SegmentEnd) -> io::Result<Self> {
        let generation = Generation::random();
        let path = dir.join(generation.file_name());
        let file = fs.open(&path, OpenMode::Create)?;
        if let Err(error) = file.sync_data().and_then(|()| fs.sync_dir(dir)) {
            let _left_for_the_next_start = fs.remove_file(&path);
            return Err(error);
        }
        Ok(Self {
            generation,
            synced: flushed.position,
            durable: flushed,
            listed_in: None,
            kept: Kept::default(),
        })
    }
}

/// The batches of a log that are not durable yet, whatever their producers have asked for.
pub(crate) struct Run {
    pub(crate) generation: Generation,
    pub(crate) file: Arc<dyn File>,
    /// Position of the first one.
    pub(crate) from: u32,
    pub(crate) end: SegmentEnd,
    /// All of them, or none if they have to be read from the file.
    pub(crate) batches: Vec<ValidBatch>,
}

impl Run {
    /// Size in bytes.
    pub(crate) fn size(&self) -> usize {
        (self.end.position - self.from) as usize
    }
}

impl Log {
    /// Everything below this offset survives a power failure: it is flushed, or in the journal.
    pub fn durable_offset(&self) -> Offset {
        let journaled = self.mark.as_ref().map(|mark| mark.durable.offset);
        self.recovery_point.max(journaled.unwrap_or_default())
    }

    /// The end of the active segment.
    pub(crate) fn active_end(&self) -> SegmentEnd {
        SegmentEnd {
            segment: Arc::clone(&self.active),
            position: self.active.size(),
            offset: self.end,
        }
    }

    /// Whether the journal may take the place of flushes. Who sets `flush.messages` may rely on the segments alone.
    pub(crate) fn allows_journal(&self) -> bool {
        self.config.flush_messages == i64::MAX && !self.linked && self.failure().is_none()
    }

    pub(crate) fn has_mark(&self) -> bool {
        self.mark.is_some()
    }

    pub(crate) fn set_mark(&mut self, mark: Mark) {
        self.mark = Some(mark);
    }

    /// Keep the batch that was just appended until the next [`Self::journal_run`] or sync.
    pub(super) fn keep_for_journal(&mut self, batch: ValidBatch) {
        let is_active = |mark: &&mut Mark| Arc::ptr_eq(&mark.durable.segment, &self.active);
        let Some(Mark { kept, .. }) = self.mark.as_mut().filter(is_active) else {
            return;
        };
        let end = self.active.size();
        let position = end - batch.size() as u32;
        if kept.positions.end != position {
            kept.batches.clear();
            kept.positions.start = position;
        }
        kept.positions.end = end;
        kept.batches.push(batch);
    }

    /// What the journal has to take so that the whole log is durable. `None` if the log has to be flushed instead.
    pub(crate) fn journal_run(&mut self) -> Option<Run> {
        let kept = std::mem::take(&mut self.mark.as_mut()?.kept);
        let mark = self.mark.as_ref()?;
        if !Arc::ptr_eq(&mark.durable.segment, &self.active) || !self.allows_journal() {
            return None;
        }
        let is_all_kept = kept.positions == (mark.durable.position..self.active.size());
        Some(Run {
            batches: if is_all_kept {
                kept.batches
            } else {
                Vec::new()
            },
            generation: mark.generation,
            file: self.active.log.get().ok()?,
            from: mark.durable.position,
            end: self.active_end(),
        })
    }

    /// The journal has `run` on disk, and will sync the logs in its list number `list` before it overwrites it. Returns
    /// whether this log has to be added to the list, or `None` if the run does not count, because the mark is gone.
    pub(crate) fn journaled(&mut self, run: Run, list: u64) -> Option<bool> {
        let is_online = self.failure().is_none();
        let mark = self.mark.as_mut();
        let mark = mark.filter(|mark| mark.generation == run.generation && is_online)?;
        if run.end.position > mark.durable.position {
            mark.durable = run.end;
        }
        Some(mark.listed_in.replace(list) != Some(list))
    }

    /// The end of the segment that has to be synced, if some of its batches are on disk only in the journal.
    pub(crate) fn only_in_journal(&self) -> Option<SegmentEnd> {
        let mark = self.mark.as_ref()?;
        (mark.synced < mark.durable.position).then(|| mark.durable.clone())
    }

    /// A segment was synced up to `end`.
    pub(crate) fn segment_synced(&mut self, end: &SegmentEnd) {
        let is_marked = |mark: &&mut Mark| Arc::ptr_eq(&mark.durable.segment, &end.segment);
        if let Some(mark) = self.mark.as_mut().filter(is_marked) {
            mark.synced = mark.synced.max(end.position);
            if mark.kept.positions.start < end.position {
                mark.kept = Kept::default();
            }
            if end.position > mark.durable.position {
                mark.durable = end.clone();
            }
        }
    }

    /// The generation of the mark, if its segment is no longer the active one.
    pub(super) fn outdated_mark(&self) -> Option<Generation> {
        let is_outdated = |mark: &&Mark| !Arc::ptr_eq(&mark.durable.segment, &self.active);
        Some(self.mark.as_ref().filter(is_outdated)?.generation)
    }

    /// A flush has deleted the mark of this generation.
    pub(super) fn mark_removed(&mut self, generation: Generation) {
        self.mark.take_if(|mark| mark.generation == generation);
    }

    /// Make the log independent of the journal: sync what only that has, and delete the mark. The directory is not synced.
    /// False if there was no mark.
    pub(crate) fn leave_journal(&mut self) -> Result<bool, AppendError> {
        let Some(generation) = self.mark.as_ref().map(|mark| mark.generation) else {
            return Ok(false);
        };
        self.check_online()?;
        if let Some(end) = self.only_in_journal() {
            let synced = end.segment.log.get().and_then(|file| file.sync_data());
            synced.map_err(|error| self.fail(error))?;
        }
        let removed = remove_if_exists(&*self.fs, &self.dir.join(&generation.file_name()));
        removed.map_err(|error| self.fail(error))?;
        self.mark = None;
        Ok(true)
    }

    /// As [`Self::leave_journal`], before batches are removed: no power failure brings the mark back.
    pub(super) fn leave_journal_for_good(&mut self) -> Result<(), AppendError> {
        if self.leave_journal()? {
            let synced = self.fs.sync_dir(&self.dir.get());
            synced.map_err(|error| self.fail(error))?;
        }
        Ok(())
    }
}
