//! Scans the batches that may not have been written to disk, and rebuilds indexes and leader epochs from them.

use std::io;
use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset};

use super::removed::{Tail, set_aside};
use super::{Loading, unless_damaged};
use crate::error::ReadError;
use crate::fs::{Source, remove_if_exists};
use crate::log::leader_epoch::LeaderEpochs;
use crate::segment::batch_scan::{BatchScan, FoundBatch, is_later_format};
use crate::segment::time_index::TimestampOffset;
use crate::segment::{INDEX_SUFFIX, Segment, TIME_INDEX_SUFFIX, file_name};

impl Loading<'_> {
    /// Recover the segments after an unclean shutdown. Returns the log end offset, or `None` if there are no segments.
    pub(super) fn recover(&mut self) -> Result<Option<Offset>, ReadError> {
        if !self.opening.clean {
            self.recover_from(self.opening.recovery_point)?;
        }
        match self.segments.last() {
            None => Ok(None),
            Some(active) if self.opening.clean => {
                let end = active.read_tail();
                if let Err(ReadError::Corrupt { position, .. }) = end {
                    check_format(active, position, active.base())?;
                }
                end.map(Some)
            }
            Some(active) => Ok(Some(active.end(Source::Disk)?.1)),
        }
    }

    /// Scan the segments from the one with the recovery point on, up to the first invalid batch or gap.
    fn recover_from(&mut self, recovery_point: Offset) -> Result<(), ReadError> {
        let above = self
            .segments
            .partition_point(|segment| segment.base() <= recovery_point);
        if let [.., before, last] = &self.segments[..above]
            && last.base() == recovery_point
        {
            // It may have been flushed before it was rolled, and not since. Its batches are on disk, its indexes may not be.
            unless_damaged(before, before.check_indexes())?;
            if before.has_wrong_indexes() {
                replace_indexes(before, self.config.index_interval_bytes)?;
            }
        }
        let mut expected: Option<Offset> = None;
        let first = above.saturating_sub(1);
        for index in first..self.segments.len() {
            let segment = Arc::clone(&self.segments[index]);
            let base = segment.base();
            // Compaction may remove the last records of a segment. Above what was flushed or compacted, a gap means that a
            // power cut has taken records.
            let may_gap =
                |it: &Self, end| it.config.compact || end < recovery_point.max(it.gaps_below);
            if expected.is_some_and(|end| end < base && !may_gap(self, end))
                && shows_compaction(&self.segments[first..], recovery_point)?
            {
                // The cleaner works below the recovery point, so the checkpoints are outdated copies.
                self.gaps_below = Offset(i64::MAX);
            }
            let follows =
                expected.is_none_or(|end| end == base || (end < base && may_gap(self, end)));
            if !follows {
                return Ok(self.remove_from(index, expected.unwrap_or(base))?);
            }
            let size = segment.size();
            self.recover_segment(&segment, recovery_point)?;
            let (valid, end) = segment.end(Source::Disk)?;
            if valid < size {
                return self.cut(index, size.into(), recovery_point);
            }
            // There may be thousands. The next flush syncs them.
            if index + 1 < self.segments.len() {
                segment.close_files();
            }
            expected = Some(end);
        }
        Ok(())
    }

    /// Scan one segment, starting at the last batch known to be on disk. The segment then ends after its last valid
    /// batch; its file is not truncated yet.
    fn recover_segment(
        &mut self,
        segment: &Segment,
        recovery_point: Offset,
    ) -> Result<(), ReadError> {
        let size = u64::from(segment.size());
        let file = segment.log.get()?;
        let trusted = segment.offset_index.trust_below(recovery_point, size)?;
        let from = match trusted {
            Some(entry) => self.verified(segment, entry.position, entry.offset)?,
            None => 0,
        };
        if from == 0 {
            segment.offset_index.reset()?;
        }
        let mut indexer = self.resume_time_index(segment, recovery_point, from)?;
        let mut scan = BatchScan::whole(&*file, from, size).not_below(segment.base());
        let mut end = from;
        let mut next = segment.base();
        while let Some(batch) = scan.next()? {
            if !scan.has_valid_crc(&batch)? || !segment.can_hold(batch.header.last_offset()) {
                break;
            }
            indexer.add(segment, &batch)?;
            let header = &batch.header;
            self.epochs_changed |= self.epochs.recover(
                header.leader_epoch(),
                header.base_offset(),
                header.last_offset(),
                self.opening.log_start_offset,
            );
            end = batch.end();
            next = header.next_offset();
        }
        // The size was checked to fit in 31 bits when the segment was loaded.
        segment.publish(end as u32, next);
        if indexer.max.is_some_and(|max| max.offset >= next) {
            // The indexes name a batch that was flushed, and that the disk has damaged since.
            rebuild_indexes(segment, self.config.index_interval_bytes)?;
        } else if self.segments.last().map(|active| active.id()) != Some(segment.id()) {
            // New entries of the active segment stay in memory until the next checkpoint, like those of appends.
            indexer.finish(segment)?;
            segment.offset_index.seal()?;
            segment.time_index.seal()?;
            segment.stamp_indexes();
        }
        self.recovered.segments_scanned += 1;
        self.recovered.bytes_scanned += size - from;
        Ok(())
    }

    /// Read the leader epochs of the batches from offset `start` up to the first known epoch. The file of the epochs can be
    /// ahead of the checkpoint of the log start offset, and then lacks those of records that are in the log again.
    pub(super) fn recover_first_epochs(&mut self, start: Offset) -> Result<(), ReadError> {
        let known = self.epochs.entries();
        let until = known.first().map_or(start, |first| first.start_offset);
        if self.opening.clean || until <= start {
            return Ok(());
        }
        let mut epochs = LeaderEpochs::default();
        for segment in self.segments.iter().take_while(|it| it.base() < until) {
            let file = segment.log.get()?;
            let mut scan = BatchScan::headers(&*file, 0, segment.size().into());
            while let Some(batch) = scan.next()?
                && batch.header.base_offset() < until
            {
                let header = &batch.header;
                if header.leader_epoch() == LeaderEpoch::NONE {
                    // Messages of an old format have cleared the epochs on purpose.
                    return Ok(());
                }
                if header.last_offset() >= start {
                    epochs.assign(header.leader_epoch(), header.base_offset().max(start));
                }
            }
        }
        for entry in known {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        self.epochs_changed |= epochs != self.epochs;
        self.epochs = epochs;
        Ok(())
    }

    /// Keep what can be trusted of the time index, and complete it up to position `until`, where the offset index ends. The
    /// two files reach the disk independently, so the time index may be far shorter.
    fn resume_time_index(
        &self,
        segment: &Segment,
        recovery_point: Offset,
        until: u64,
    ) -> Result<Indexer, ReadError> {
        let mut last = segment.time_index.trust_below(recovery_point)?;
        if let Some(entry) = last
            && !segment.has_batch_for(entry)?
        {
            segment.time_index.reset()?;
            last = None;
        }
        segment.set_max_timestamp(None);
        let mut indexer = Indexer::new(self.config.index_interval_bytes, until);
        indexer.max = last;
        let from = match last {
            Some(last) => segment.find(last.offset, segment.size(), Source::Disk)?,
            None => None,
        };
        // If the timestamps do not ascend, the last entry can be anywhere.
        let stamp = unless_damaged(segment, segment.read_stamp())?;
        let stamped = stamp.map_or(0, |stamp| until.min(stamp.position().into()));
        let from = from.map_or(0, |batch| batch.position).max(stamped);
        segment.trust_indexes_from(from as u32);
        let file = segment.log.get()?;
        let mut scan = BatchScan::headers(&*file, from, until).not_below(segment.base());
        let mut last_entry_at = from;
        while let Some(batch) = scan.next()? {
            let max = indexer.observe(segment, &batch)?;
            if batch.position - last_entry_at > indexer.interval {
                segment.time_index.maybe_append(max)?;
                last_entry_at = batch.position;
            }
        }
        // The batch at `until` has an entry in the offset index, so the time index must cover it.
        let mut scan = BatchScan::headers(&*file, until, segment.size().into());
        if let Some(batch) = scan.next()?.filter(|_| until > 0) {
            let max = indexer.observe(segment, &batch)?;
            segment.time_index.maybe_append(max)?;
        }
        Ok(indexer)
    }

    /// End the log after the valid batches of the segment at `index`, whose file has `size` bytes. Nothing is removed
    /// before everything but a torn tail is on disk under another name.
    fn cut(&mut self, index: usize, size: u64, recovery_point: Offset) -> Result<(), ReadError> {
        let (segment, dir) = (Arc::clone(&self.segments[index]), self.dir.get());
        let (position, end) = segment.end(Source::Disk)?;
        let (base, position) = (segment.base(), u64::from(position));
        check_format(&segment, position, end)?;
        let file = segment.log.get()?;
        let tail = Tail::read(&*file, position, size)?;
        // Below the recovery point everything was on disk.
        let is_torn = tail.is_blank() || (end >= recovery_point && tail.is_torn(end)?);
        let kept = (!is_torn).then(|| tail.keep(&**self.fs, &dir, base));
        let kept = kept.transpose()?;
        // The later segments go first. In a compacted log, the next recovery would not notice the gap before them.
        self.remove_from(index + 1, end)?;
        file.set_len(position)?;
        file.sync_data()?;
        let bytes = size - position;
        match kept {
            Some(kept) => {
                tracing::error!(dir = %dir.display(), %base, position, bytes, %end, kept = %kept.display(), "truncated the segment at damage that is more than a torn tail; the removed bytes are kept in a file");
            }
            None => {
                tracing::warn!(dir = %dir.display(), %base, position, bytes, "truncated the segment after the last valid batch");
            }
        }
        self.recovered.bytes_cut += bytes;
        self.recovered.cut_at = Some(end);
        Ok(())
    }

    /// `position` if the batch there is intact and ends at `last_offset` as in the index, otherwise 0. A scan that
    /// stopped at its first batch would not know the offset at which the batches before it end.
    fn verified(
        &self,
        segment: &Segment,
        position: u32,
        last_offset: Offset,
    ) -> Result<u64, ReadError> {
        let file = segment.log.get()?;
        match segment.header_at(&*file, position, segment.size(), Source::Disk) {
            Ok(batch) if batch.header.last_offset() == last_offset => {
                let is_intact =
                    BatchScan::whole(&*file, batch.position, batch.end()).has_valid_crc(&batch)?;
                Ok(if is_intact { batch.position } else { 0 })
            }
            Err(ReadError::Io(error)) => Err(error.into()),
            _ => Ok(0),
        }
    }

    /// Remove the segments from `index` on, which are after the recovered end of the log. Their batches are kept.
    fn remove_from(&mut self, index: usize, end: Offset) -> io::Result<()> {
        let later = self.segments.split_off(index);
        if later.is_empty() {
            return Ok(());
        }
        let dir = self.dir.get();
        // From the last one, so that there is never a gap.
        for segment in later.iter().rev() {
            let (base, size) = (segment.base(), segment.size());
            if let Some(kept) = set_aside(&**self.fs, &dir, base)? {
                tracing::error!(dir = %dir.display(), %base, size, %end, kept = %kept.display(), "removed a segment after the end of the log; its batches are kept in a file");
            }
            self.recovered.bytes_cut += u64::from(size);
        }
        self.recovered.cut_at = Some(end);
        self.fs.sync_dir(&dir)
    }

    /// Rebuild the indexes of a segment if one is missing, without checking the CRC of its batches.
    pub(super) fn recreate_indexes(&mut self, segment: &Segment) -> Result<(), ReadError> {
        tracing::warn!(dir = %self.dir.get().display(), base = %segment.base(), "missing index, rebuilding the indexes of the segment");
        let rebuilt = rebuild_indexes(segment, self.config.index_interval_bytes);
        if let Err(error) = rebuilt.and_then(|()| Ok(segment.sync_indexes()?)) {
            // The next start would trust incomplete indexes.
            for suffix in [INDEX_SUFFIX, TIME_INDEX_SUFFIX] {
                let path = self.dir.join(&file_name(segment.base(), suffix));
                remove_if_exists(&**self.fs, &path)?;
            }
            return Err(error);
        }
        self.recovered.segments_scanned += 1;
        self.recovered.bytes_scanned += u64::from(segment.size());
        Ok(())
    }
}

impl Segment {
    /// Whether a segment file, which may have any name, has nothing but whole batches with valid CRCs.
    pub(crate) fn is_intact(file: &dyn crate::fs::File, base: Offset) -> io::Result<bool> {
        let len = file.len()?;
        let mut scan = BatchScan::whole(file, 0, len).not_below(base);
        while let Some(batch) = scan.next()? {
            if !scan.has_valid_crc(&batch)? {
                return Ok(false);
            }
        }
        Ok(scan.position() == len)
    }

    /// The end offset of the last whole batch in a segment file, which may have any name.
    pub(super) fn scan_end(file: &dyn crate::fs::File, base: Offset) -> io::Result<Offset> {
        let mut scan = BatchScan::headers(file, 0, file.len()?).not_below(base);
        let mut end = base;
        while let Some(batch) = scan.next()? {
            end = batch.header.next_offset();
        }
        Ok(end)
    }
}

/// Whether records from offset `from` on were removed before or within an intact batch, which no power cut does.
fn shows_compaction(segments: &[Arc<Segment>], from: Offset) -> io::Result<bool> {
    for segment in segments {
        let (file, mut next) = (segment.log.get()?, segment.base());
        segment.close_files();
        let mut scan = BatchScan::headers(&*file, 0, segment.size().into()).not_below(next);
        while let Some(batch) = scan.next()? {
            if next >= from && batch.header.is_thinned_after(next) && scan.has_valid_crc(&batch)? {
                return Ok(true);
            }
            next = batch.header.next_offset();
        }
    }
    Ok(false)
}

/// Replace the entries of the offset index and the time index by those for the batches of the segment, without checking
/// their CRC.
pub(crate) fn rebuild_indexes(segment: &Segment, interval: u32) -> Result<(), ReadError> {
    segment.offset_index.reset()?;
    segment.time_index.reset()?;
    let file = segment.log.get()?;
    let mut indexer = Indexer::new(interval, 0);
    let mut scan = BatchScan::headers(&*file, 0, segment.size().into()).not_below(segment.base());
    let mut next = segment.base();
    while let Some(batch) = scan.next()? {
        if !segment.can_hold(batch.header.last_offset()) {
            break;
        }
        indexer.add(segment, &batch)?;
        next = batch.header.next_offset();
    }
    check_format(segment, scan.position(), next)?;
    segment.set_max_timestamp(Some(
        indexer.max.unwrap_or(TimestampOffset::none(segment.base())),
    ));
    indexer.finish(segment)?;
    segment.offset_index.seal()?;
    segment.time_index.seal()?;
    segment.trust_indexes();
    segment.stamp_indexes();
    Ok(())
}

/// As [`rebuild_indexes`], in new files, because a backup may share the old ones. They are on disk when this returns.
pub(crate) fn replace_indexes(segment: &Segment, interval: u32) -> Result<(), ReadError> {
    segment.offset_index.file().replace(&[])?;
    segment.time_index.file().replace(&[])?;
    rebuild_indexes(segment, interval)?;
    Ok(segment.sync_indexes()?)
}

/// Return an error if the valid batches, which end at `position` and offset `end`, are followed by one that a later
/// release has written. It is not ours to change.
fn check_format(segment: &Segment, position: u64, end: Offset) -> Result<(), ReadError> {
    if is_later_format(&*segment.log.get()?, position, end)? {
        let path = segment.log.path();
        return Err(ReadError::LaterFormat { path, position });
    }
    Ok(())
}

/// Writes the index entries for a series of batches.
pub(crate) struct Indexer {
    interval: u64,
    last_entry_at: u64,
    max: Option<TimestampOffset>,
}

impl Indexer {
    /// Start after an index entry for the batch at position `last_entry_at`.
    pub(crate) fn new(interval: u32, last_entry_at: u64) -> Self {
        Self {
            interval: interval.into(),
            last_entry_at,
            max: None,
        }
    }

    /// Add the next batch of the segment.
    pub(crate) fn add(&mut self, segment: &Segment, batch: &FoundBatch) -> io::Result<()> {
        let offset = batch.header.last_offset();
        let max = self.observe(segment, batch)?;
        // As in Kafka's recovery: add an entry if this batch is more than the interval after that of the last entry.
        if batch.position - self.last_entry_at > self.interval {
            // Positions in a segment fit in 31 bits.
            segment.offset_index.append(offset, batch.position as u32)?;
            segment.time_index.maybe_append(max)?;
            self.last_entry_at = batch.position;
        }
        Ok(())
    }

    /// Note the timestamp of a batch, and return the largest so far.
    fn observe(&mut self, segment: &Segment, batch: &FoundBatch) -> io::Result<TimestampOffset> {
        let seen = TimestampOffset::from_header(&batch.header);
        segment.observe_timestamp(seen)?;
        let max = self.max.map_or(seen, |max| max.or_later(seen));
        Ok(*self.max.insert(max))
    }

    /// Write the final entry of the time index.
    pub(crate) fn finish(self, segment: &Segment) -> io::Result<()> {
        self.max
            .map_or(Ok(()), |max| segment.time_index.maybe_append(max))
    }
}
