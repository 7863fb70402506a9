//! Rolls the log to a new active segment (`LogSegment.shouldRoll`, `UnifiedLog.roll`).

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::{BatchHeader, ValidBatch};

use crate::error::AppendError;
use crate::fs::{OpenMode, Source, is_unreadable, remove_if_exists};
use crate::log::append::RESERVE_AFTER;
use crate::log::producer_state::snapshot;
use crate::log::{Log, RollState, jitter_ms};
use crate::segment::segment_set::SegmentSet;
use crate::segment::{SUFFIXES, Segment, create_empty_files, file_name};

/// A roll waits for the disk only if at most this many bytes of the segment are not flushed.
const MAX_SYNC_AT_ROLL: u64 = 16 << 20;

impl Log {
    /// Roll to a new segment at the log end offset, unless the active one is empty.
    pub fn roll(&mut self, now: Timestamp) -> Result<(), AppendError> {
        self.check_online()?;
        self.roll_for(self.end, now)
    }

    /// Whether the active segment has a record that `max.compaction.lag.ms` wants compacted by `now`, which takes a roll.
    pub fn is_overdue_for_compaction(&mut self, now: Timestamp) -> io::Result<bool> {
        let is_empty = self.active.size() == 0 && self.roll.split.is_none();
        if !self.config.compact || is_empty {
            return Ok(false);
        }
        let until = now.0.saturating_sub(self.config.max_compaction_lag_ms);
        Ok(until > 0 && (1..until).contains(&self.first_active_timestamp()?.0))
    }

    /// Whether appending `batch` might wait for the disk: to roll the segment, or to find the original of a retry.
    pub fn may_sync_for(&mut self, batch: &ValidBatch, now: Timestamp) -> bool {
        if self.producers.may_lack_original_of(batch.header()) {
            return true;
        }
        if !self.config.compact && !self.is_first_segment_unsynced() {
            return false;
        }
        let mut header = *batch.header();
        header.set_base_offset(self.end);
        self.should_roll(&header, batch.size() as u32, 0, now)
            .unwrap_or(false)
    }

    fn is_first_segment_unsynced(&self) -> bool {
        self.disk.dir_synced == 0
            && self.disk.recovery_point <= self.reader.segments.load().first().base()
    }

    /// Whether to roll before a batch of `size` bytes is appended: the segment or one of its indexes is full, its first
    /// batch is older than `segment.ms`, or the relative offset would overflow. `unwritten` is the size of the batches
    /// before it that are written together with it.
    pub(crate) fn should_roll(
        &mut self,
        header: &BatchHeader,
        size: u32,
        unwritten: u32,
        now: Timestamp,
    ) -> io::Result<bool> {
        let active = &self.active;
        let config = &self.config;
        let last = header.last_offset();
        if !active.can_hold(last) || self.roll.split.is_some_and(|split| !split.can_hold(last)) {
            return Ok(true);
        }
        let earlier = self.roll.split.map_or(0, |split| split.bytes);
        let before = earlier
            .saturating_add(active.size())
            .saturating_add(unwritten);
        if before == 0 {
            return Ok(false);
        }
        let full = before.saturating_add(size) > config.segment_bytes
            || active.offset_index.is_full(config.segment_index_bytes)?
            || active.time_index.is_full(config.segment_index_bytes)?;
        Ok(
            full || self.segment_age_ms(header, now)?
                > self.config.segment_ms - self.roll.jitter_ms,
        )
    }

    /// Age of the active segment when this batch is appended: the difference between the timestamps of the first batch
    /// and this one, or the time since the segment was created if the first batch has none.
    fn segment_age_ms(&mut self, header: &BatchHeader, now: Timestamp) -> io::Result<i64> {
        let first = self.first_active_timestamp()?;
        Ok(if first.0 >= 0 {
            header.max_timestamp().0.saturating_sub(first.0)
        } else {
            now.0.saturating_sub(self.roll.created.0)
        })
    }

    /// The timestamp of the first batch of the active segment, which may be in an earlier part.
    pub(super) fn first_active_timestamp(&mut self) -> io::Result<Timestamp> {
        let earlier = self.roll.split.map(|split| split.first_timestamp);
        match earlier.or(self.roll.first_timestamp) {
            Some(first) => Ok(first),
            None => Ok(*(self.roll.first_timestamp).insert(first_timestamp(&self.active)?)),
        }
    }

    /// Roll to a new segment with base offset `base`. If this fails, the old segment remains active.
    pub(crate) fn roll_for(&mut self, base: Offset, now: Timestamp) -> Result<(), AppendError> {
        if self.active.size() == 0 && self.active.base() == base {
            self.turn_split_into_roll(now);
            return Ok(());
        }
        if u64::from(self.active.appended_from) >= RESERVE_AFTER {
            // An older release may have left preallocated space.
            self.reserved = u64::MAX;
        }
        self.seal_active().map_err(|error| self.io_error(error))?;
        self.active.stamp_indexes();
        self.sync_before_roll()?;
        let next = match self.create_segment(base) {
            Ok(next) => next,
            Err(error) => {
                self.discard_files(base);
                return Err(self.io_error(error));
            }
        };
        let old = std::mem::replace(&mut self.active, Arc::clone(&next));
        let set = self.reader.segments.load_full();
        let set = if old.size() == 0 {
            self.discard_files(old.base());
            let kept = &set.all()[..set.all().len() - 1];
            SegmentSet::new([kept, &[next]].concat())
        } else {
            self.disk.unsynced.push(old);
            set.with(next)
        };
        self.reader.segments.store(Arc::new(set));
        self.end = base;
        self.disk.changed = true;
        self.disk.dir_changes += 1;
        self.reserved = 0;
        self.roll = self.fresh_roll_state(now);
        self.preallocate();
        self.assert_invariants();
        Ok(())
    }

    /// Keep a power failure from leaving the next segment without records before it, where recovery would not notice: a
    /// missing first segment looks like retention, and a gap in a compacted log like compaction. A replica with such a log
    /// would count as complete.
    fn sync_before_roll(&mut self) -> Result<(), AppendError> {
        let (active, flushed) = (Arc::clone(&self.active), self.disk.recovery_point);
        let is_quick = || {
            let first = active.find(flushed.max(active.base()), active.size(), Source::Disk);
            let position = first.ok().flatten().map_or(0, |batch| batch.position);
            u64::from(active.size()) - position <= MAX_SYNC_AT_ROLL
        };
        let syncs_records = self.config.compact && self.durable_offset() < self.end && is_quick();
        if syncs_records {
            let file = active.log.get().map_err(|error| self.io_error(error))?;
            file.sync_data().map_err(|error| self.fail(error))?;
        }

        if (syncs_records || self.is_first_segment_unsynced()) && self.disk.has_unsynced_names() {
            let synced = self.fs.sync_dir(&self.dir.get());
            synced.map_err(|error| self.io_error(error))?;
            self.disk.dir_synced = self.disk.dir_changes;
        }
        Ok(())
    }

    pub(super) fn fresh_roll_state(&self, now: Timestamp) -> RollState {
        RollState {
            created: now,
            first_timestamp: None,
            jitter_ms: jitter_ms(&self.config, &self.dir.get(), self.active.base()),
            bytes_since_index_entry: 0,
            split: self.active_split(),
        }
    }

    /// Complete the indexes of the active segment and release its preallocated space.
    pub(crate) fn seal_active(&mut self) -> io::Result<()> {
        let active = &self.active;
        active.time_index.maybe_append(active.max_timestamp()?)?;
        active.offset_index.seal()?;
        active.time_index.seal()?;
        self.trim_preallocation()
    }

    /// Release the preallocated space because the disk is nearly full, and preallocate no more in this segment.
    pub(crate) fn stop_preallocating(&mut self) -> io::Result<()> {
        if self.failure().is_none() && self.reserved != u64::MAX {
            self.trim_preallocation()?;
            self.reserved = u64::MAX;
        }
        Ok(())
    }

    /// Release the space preallocated after the end of the active segment.
    pub(crate) fn trim_preallocation(&mut self) -> io::Result<()> {
        let size = u64::from(self.active.size());
        if self.reserved > size {
            self.active.log.get()?.set_len(size)?;
            self.reserved = 0;
        }
        Ok(())
    }

    /// Create the files of an empty segment, and a producer snapshot at its base offset.
    pub(crate) fn create_segment(&mut self, base: Offset) -> io::Result<Arc<Segment>> {
        self.producers.set_end(base);
        self.save_snapshot()?;
        let dir = self.dir.get();
        // All earlier records were deleted, so recovery reads no earlier segment once it finds this one. The snapshot is
        // then the only trace of the producers, and has to be on disk before the segment.
        if base <= self.log_start_offset() && self.producers.producers().len() > 0 {
            let path = dir.join(snapshot::file_name(base));
            self.fs.open(&path, OpenMode::Write)?.sync_data()?;
            self.fs.sync_dir(&dir)?;
        }
        self.disk.unsynced_snapshots.push(base);
        create_empty_files(&*self.fs, &dir, base)?;
        let appended = self.reader.appended.load(Ordering::Relaxed);
        let segment = Segment::new(&self.fs, &self.dir, base, 0, appended);
        Ok(Arc::new(segment))
    }

    /// Write a snapshot of the current producer state.
    pub(crate) fn save_snapshot(&mut self) -> io::Result<()> {
        snapshot::save(&*self.fs, &self.dir.get(), &self.producers)?;
        self.snapshots.insert(self.producers.end());
        self.disk.dir_changes += 1;
        Ok(())
    }

    fn preallocate(&mut self) {
        let size = u64::from(self.config.segment_bytes);
        if self.config.preallocate
            && let Ok(file) = self.active.log.get()
            && file.reserve(0, size).is_ok()
        {
            self.reserved = size;
        }
    }

    fn discard_files(&mut self, base: Offset) {
        self.disk.undone_in = Some(self.active.base());
        let dir = self.dir.get();
        for suffix in SUFFIXES {
            let path = dir.join(file_name(base, suffix));
            if let Err(error) = remove_if_exists(&*self.fs, &path) {
                tracing::warn!(path = %path.display(), %error, "cannot delete an unused file");
            }
        }
    }
}

pub(super) fn first_timestamp(segment: &Segment) -> io::Result<Timestamp> {
    let file = segment.log.get()?;
    match segment.header_at(&*file, 0, segment.size(), Source::Disk) {
        Ok(batch) => Ok(batch.header.max_timestamp()),
        Err(crate::error::ReadError::Io(error)) if !is_unreadable(&error) => Err(error),
        Err(_) => Ok(Timestamp::NONE),
    }
}
