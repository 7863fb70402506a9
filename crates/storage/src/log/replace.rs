//! Replaces segments of a log by a compacted one (`LocalLog.replaceSegments`). The cleaner renames the files between
//! these steps, without the log's lock.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_protocol::ids::Offset;

use super::Log;
use crate::segment::segment_set::SegmentSet;
use crate::segment::{Segment, create_empty_files};

impl Log {
    /// Whether all of `old` are inactive segments of this log, and it was not truncated since they were read.
    /// `generation` is that of [`LogReader::generation`](super::read::LogReader::generation) at that time. The log must have
    /// been flushed since they were closed, or the journal could write their old batches into the new segment.
    pub(crate) fn can_replace(&self, old: &[Arc<Segment>], generation: u64) -> bool {
        let set = self.reader.segments.load();
        let inactive = &set.all()[..set.all().len() - 1];
        let is_there = |segment| inactive.iter().any(|there| Arc::ptr_eq(there, segment));
        self.reader.generation() == generation
            && old.iter().all(is_there)
            && !old.iter().any(|segment| self.is_marked(segment.base()))
    }

    /// Replace the segments `old` for readers. Retention may have hidden some of them; the new segment is hidden only
    /// if all of them are.
    pub(crate) fn replace(&mut self, new: &Arc<Segment>, old: &[Arc<Segment>]) {
        let is_old = |segment: &Arc<Segment>| old.iter().any(|o| Arc::ptr_eq(o, segment));
        self.disk.unsynced.retain(|segment| !is_old(segment));
        let set = self.reader.segments.load_full();
        let mut segments = set.all().to_vec();
        if let Some(place) = segments.iter().position(is_old) {
            segments[place] = Arc::clone(new);
            segments.retain(|segment| !is_old(segment));
            self.reader
                .segments
                .store(Arc::new(SegmentSet::new(segments)));
            self.hidden.retain(|(segment, _)| !is_old(segment));
            return;
        }
        let ends = self.hidden.iter().filter(|(segment, _)| is_old(segment));
        if let Some(end) = ends.map(|(_, end)| *end).max()
            && let Some(place) = self.hidden.iter().position(|(segment, _)| is_old(segment))
        {
            self.hidden[place] = (Arc::clone(new), end);
            self.hidden.retain(|(segment, _)| !is_old(segment));
        }
    }

    /// Put an empty segment with base offset `base` into the gap after the segment `before`, so that it can be replaced.
    /// Nothing happens if the log has changed since `generation`.
    pub(crate) fn insert_empty(
        &mut self,
        before: &Arc<Segment>,
        base: Offset,
        generation: u64,
    ) -> io::Result<()> {
        if self.failure().is_some() || !self.can_replace(&[Arc::clone(before)], generation) {
            return Ok(());
        }
        let mut segments = self.reader.segments.load().all().to_vec();
        let place = segments.partition_point(|segment| segment.base() < base);
        if segments.get(place).is_some_and(|next| next.base() > base) {
            create_empty_files(&*self.fs, &self.dir.get(), base)?;
            let empty = Segment::new(&self.fs, &self.dir, base, 0, 0);
            segments.insert(place, Arc::new(empty));
            (self.reader.segments).store(Arc::new(SegmentSet::new(segments)));
        }
        Ok(())
    }

    /// Finish the replacement, and delete the producer snapshots of segments that no longer exist. `garbage` are the
    /// old files, renamed for deletion.
    pub(crate) fn finish_replace(
        &mut self,
        new: &Segment,
        old: &[Arc<Segment>],
        garbage: Vec<PathBuf>,
    ) -> io::Result<()> {
        new.unpin();
        self.garbage.extend(garbage);
        for segment in &old[1..] {
            self.discard_snapshot(segment.base())?;
        }
        Ok(())
    }
}
