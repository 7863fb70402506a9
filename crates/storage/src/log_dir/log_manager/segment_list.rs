//! The list of a compacted log's segments, by which a start tells lost records from those that compaction has removed.
//!
//! The file `ottla.segments` in the log's directory has one line `FROM BELOW BYTES` for each closed segment with batches,
//! and one with 0 bytes for each range that is lost. It is written soon after a roll, and removed before compaction changes
//! the segments. So a range without any batch is lost. Apache Kafka and earlier releases leave the file alone when they
//! compact the log, so the segments count only if those that exist still have their sizes.

use std::fmt::Write;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};

use ottla_protocol::ids::Offset;
use ottla_protocol::record::stored::Prefix;

use super::PartitionLog;
use crate::fs::{Fs, OpenMode, Source, read_small, read_up_to, remove_if_exists, write_atomically};
use crate::lock::lock;
use crate::log::recovery::files::is_removed;

const FILE_NAME: &str = "ottla.segments";
/// Enough for a million segments.
const MAX_FILE: usize = 40 << 20;

/// The offsets and the size of a segment.
type Line = (Range<Offset>, u32);

#[derive(Debug, Default)]
pub(super) struct SegmentList {
    /// The directory and the content of the file, if this process has written it.
    saved: Option<(Arc<PathBuf>, Vec<Line>)>,
    /// The log has had the file, or has lost batches. It is kept up to date from then on.
    is_kept: bool,
    /// In ascending order.
    lost: Vec<Range<Offset>>,
}

impl PartitionLog {
    fn segment_list(&self) -> MutexGuard<'_, SegmentList> {
        lock(&self.segment_list)
    }

    /// Find what a compacted log with other replicas has lost while it was closed: segments that were removed, and batches
    /// that `log repair` has cut out. Call this before the log is compacted. What cannot be read proves no loss.
    pub fn find_lost_ranges(&self) {
        let (fs, dir) = {
            let locked = self.lock();
            (locked.fs(), locked.dir())
        };
        let path = dir.join(FILE_NAME);
        let text = read_small(&*fs, &path, MAX_FILE).ok().flatten();
        let (exists, set) = (text.is_some(), self.reader.segment_set());
        let mut lines = parse(&String::from_utf8_lossy(&text.unwrap_or_default()));
        let has_changed = |(offsets, size): &Line| {
            let segment = &set.from(offsets.start)[0];
            *size > 0 && segment.base() == offsets.start && ![0, *size].contains(&segment.size())
        };
        if lines.iter().any(has_changed) {
            lines.retain(|(_, size)| *size == 0);
        }
        let mut expected: Vec<_> = lines.into_iter().map(|(offsets, _)| offsets).collect();
        expected.extend(cut_out_since(&*fs, &dir, &path).unwrap_or_default());
        let mut lost: Vec<_> = expected.iter().filter_map(|it| self.gap_at(it)).collect();
        lost.sort_by_key(|range| range.start);
        lost.dedup_by_key(|range| range.end);
        let has_lost = !lost.is_empty();
        *self.segment_list() = SegmentList {
            saved: None,
            is_kept: exists || has_lost,
            lost,
        };
        if has_lost {
            // Mending changes the sizes, and may be interrupted.
            self.restore_segment_list();
        }
    }

    /// The offsets up to the next batch or segment, if the log has no batch in `expected`.
    fn gap_at(&self, expected: &Range<Offset>) -> Option<Range<Offset>> {
        let from = expected.start.max(self.reader.local_start_offset());
        let set = self.reader.segment_set();
        let [segment, later @ ..] = set.from(from) else {
            return None;
        };
        let end = later.first().map(|next| next.base());
        if segment.base() == expected.start && segment.size() > 0 && end == Some(expected.end) {
            return None;
        }
        let next = segment.find(from, segment.size(), Source::Disk).ok()?;
        let below = next.map(|batch| batch.header.base_offset()).or(end)?;
        (from < expected.end && expected.end <= below).then_some(from..below)
    }

    /// The offsets at which the log has lost batches, as far as other replicas may still have them.
    pub fn lost_ranges(&self) -> Vec<Range<Offset>> {
        let (start, mut list) = (self.reader.local_start_offset(), self.segment_list());
        list.lost.retain(|range| range.end > start);
        list.lost.clone()
    }

    /// These offsets are not lost any more: they were copied, or no replica has them.
    pub fn forget_lost(&self, offsets: Range<Offset>) {
        let lost = &mut self.segment_list().lost;
        for range in lost.iter_mut().filter(|it| offsets.contains(&it.start)) {
            range.start = offsets.end;
        }
        lost.retain(|range| !range.is_empty());
    }

    /// Write the list of a compacted log with other replicas, if it has changed.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save_segment_list(&self) -> io::Result<()> {
        let _names = self.hold_names();
        let set = self.reader.segment_set();
        let filled = set.all().windows(2).filter(|pair| pair[0].size() > 0);
        let segments = filled.map(|pair| (pair[0].base()..pair[1].base(), pair[0].size()));
        let lost = self.lost_ranges().into_iter().map(|offsets| (offsets, 0));
        let lines: Vec<Line> = segments.chain(lost).collect();
        if lines.is_empty() && !self.segment_list().is_kept {
            return Ok(());
        }
        self.segment_list().is_kept = true;
        let (fs, dir) = {
            let locked = self.lock();
            (locked.fs(), locked.dir())
        };
        let list = (dir, lines);
        if self.segment_list().saved.as_ref() != Some(&list) {
            let mut text = String::new();
            for (range, size) in &list.1 {
                let _cannot_fail = writeln!(text, "{} {} {size}", range.start, range.end);
            }
            write_atomically(&*fs, &list.0.join(FILE_NAME), text.as_bytes())?;
            self.segment_list().saved = Some(list);
        }
        Ok(())
    }

    /// Remove the list, because compaction is about to replace segments. The caller holds the names, and syncs `dir`.
    pub(crate) fn remove_segment_list(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        self.segment_list().saved = None;
        remove_if_exists(fs, &dir.join(FILE_NAME))
    }

    /// Write the list again now, if the log has had one.
    pub(crate) fn restore_segment_list(&self) {
        if self.segment_list().is_kept {
            // Its owner tries again.
            let _ = self.save_segment_list();
        }
    }
}

fn parse(text: &str) -> Vec<Line> {
    let parsed = |line: &str| {
        let (from, rest) = line.split_once(' ')?;
        let (below, size) = rest.split_once(' ')?;
        let offsets = Offset(from.parse().ok()?)..Offset(below.parse().ok()?);
        Some((offsets, size.parse().ok()?))
    };
    text.lines().filter_map(parsed).collect()
}

/// The first offset of each batch that a repair has moved to a file in `dir`, unless the list at `list` is newer.
fn cut_out_since(fs: &dyn Fs, dir: &Path, list: &Path) -> io::Result<Vec<Range<Offset>>> {
    let (listed_at, mut found) = (fs.stat(list)?.map(|stat| stat.modified), Vec::new());
    for entry in fs.list(dir)? {
        let path = dir.join(&entry.name);
        if entry.name.contains(".log.at-")
            && is_removed(&entry.name)
            && fs.stat(&path)?.map(|stat| stat.modified) >= listed_at
        {
            let mut bytes = [0; Prefix::LEN];
            let read = read_up_to(&*fs.open(&path, OpenMode::Read)?, &mut bytes, 0)?;
            let base = bytes[..read]
                .first_chunk()
                .map(|it| i64::from_be_bytes(*it));
            found.extend(base.map(|base| Offset(base)..Offset(base.saturating_add(1))));
        }
    }
    Ok(found)
}
