//! The list of a replica's segments, by which a start tells lost records from the gaps of compaction and mirrors.
//!
//! The file `ottla.segments` in the log's directory has one line `FROM BELOW BYTES` for each closed segment with batches,
//! and one with 0 bytes for each range that is lost. It is written soon after a roll. Compaction takes segments off it before it
//! changes them. Apache Kafka and earlier releases leave the file alone when they compact the log, so the segments count
//! only if those that exist still have their sizes. The line `compacted OFFSET` says where our own last compaction ended. If
//! the cleaner's checkpoint is beyond that, another program has compacted the segments below it, so these do not count either.
//! A compacted replica adds the line `current MILLISECONDS`. Earlier releases skip both lines.
//!
//! | A gap is | if | and then |
//! |---|---|---|
//! | lost | the list has a segment there, or `log repair` has cut out a batch | it is filled, or reported |
//! | doubtful | it follows a segment that neither the list nor compaction accounts for | it is filled if a replica can |
//! | usual | otherwise | nothing happens |

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, MutexGuard, Weak};

use ottla_protocol::ids::{Offset, Timestamp};

use super::PartitionLog;
use crate::fs::{Fs, OpenMode, Source, read_small, read_up_to, remove_if_exists, write_atomically};
use crate::lock::lock;
use crate::log::recovery::files::is_removed;
use crate::segment::batch_scan::BatchScan;
use crate::segment::segment_set::SegmentSet;
use crate::segment::{Segment, parse_offset};

const FILE_NAME: &str = crate::own_files::SEGMENT_LIST;
/// Enough for a million segments.
const MAX_FILE: usize = 40 << 20;

/// The offsets and the size of a segment.
type Line = (Range<Offset>, u32);

#[derive(Debug, Default)]
pub(super) struct SegmentList {
    /// The segments that the file describes, unless anything else in it has changed, and its data directory.
    saved: (Weak<SegmentSet>, usize),
    /// The log has other replicas, so the file is kept up to date.
    is_kept: bool,
    /// In ascending order, as is `doubtful`.
    lost: Vec<Range<Offset>>,
    doubtful: Vec<Range<Offset>>,
    /// Where the last compaction since the start of the broker ended.
    compacted_below: Option<Offset>,
    current_at: Option<Timestamp>,
    /// `current_at` as the file has it, or will.
    saved_current_at: Option<Timestamp>,
}

impl PartitionLog {
    fn segment_list(&self) -> MutexGuard<'_, SegmentList> {
        lock(&self.segment_list)
    }

    /// Find what a log with other replicas has lost while it was closed: segments that were removed, and batches that
    /// `log repair` has cut out. Call this before the log is compacted; a second call does nothing. What cannot be read
    /// proves no loss.
    pub fn find_lost_ranges(&self) {
        if std::mem::replace(&mut self.segment_list().is_kept, true) {
            return;
        }
        let ((fs, dir), set) = (self.files(), self.reader.segment_set());
        let text = read(&*fs, &dir);
        let mut lines = parse(&text);
        let current_at = number_after(&text, "current ").map(Timestamp);
        let has_changed = |(offsets, size): &Line| {
            let segment = &set.from(offsets.start)[0];
            *size > 0 && segment.base() == offsets.start && ![0, *size].contains(&segment.size())
        };
        if lines.iter().any(has_changed) {
            lines.retain(|(_, size)| *size == 0);
        }
        if number_after(&text, "compacted ").is_some_and(|it| Offset(it) < self.compacted_at_start)
        {
            lines.retain(|(offsets, size)| *size == 0 || offsets.start >= self.compacted_at_start);
        }
        let listed = lines.iter().filter(|(_, size)| *size > 0);
        let explained_below = match self.lock().config().compact {
            true => Offset(i64::MAX),
            false => (listed.map(|it| it.0.end)).fold(self.compacted_at_start, Offset::max),
        };
        let (repaired, mut expected) = cut_out(&*fs, &dir).unwrap_or_default();
        expected.extend(lines.into_iter().map(|(offsets, _)| offsets));
        let mut lost: Vec<_> = expected.iter().filter_map(|it| self.gap_at(it)).collect();
        lost.sort_by_key(|range| range.start);
        lost.dedup_by_key(|range| range.end);
        let mut doubtful = Vec::new();
        for (index, segment) in set.all().iter().enumerate() {
            let end = set.all().get(index + 1).map(|next| next.base());
            if end.unwrap_or(Offset(i64::MAX)) > explained_below {
                doubtful.extend(gaps_of(segment, end, repaired.contains(&segment.base())));
                segment.close_files();
            }
        }
        doubtful.retain(|gap| lost.iter().all(|lost| lost.end != gap.end));
        let (has_lost, mut list) = (!lost.is_empty(), self.segment_list());
        (list.lost, list.doubtful) = (lost, doubtful);
        (list.current_at, list.saved_current_at) = (current_at, current_at);
        drop(list);
        if has_lost {
            // A repair changes the sizes, and may be interrupted.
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

    /// The lost and the doubtful gaps.
    pub(crate) fn gaps_to_fill(&self) -> Vec<Range<Offset>> {
        let (start, list) = (self.reader.local_start_offset(), self.segment_list());
        let all = list.lost.iter().chain(&list.doubtful);
        let above_start = all.map(|gap| gap.start.max(start)..gap.end);
        above_start.filter(|gap| !gap.is_empty()).collect()
    }

    /// These offsets are not lost any more: they were copied, or no replica has them.
    pub fn forget_lost(&self, offsets: Range<Offset>) {
        let list = &mut *self.segment_list();
        for gaps in [&mut list.lost, &mut list.doubtful] {
            for gap in gaps.iter_mut().filter(|it| offsets.contains(&it.start)) {
                gap.start = offsets.end;
            }
            gaps.retain(|gap| !gap.is_empty());
        }
        list.saved.0 = Weak::new();
    }

    /// When this replica was last known to have missed no deletion, by the clock of its broker.
    pub fn current_at(&self) -> Option<Timestamp> {
        self.segment_list().current_at
    }

    /// Set [`Self::current_at`]. After a restart it is up to `precision_ms` earlier.
    pub fn set_current_at(&self, now: Timestamp, precision_ms: u64) {
        let mut list = self.segment_list();
        list.current_at = Some(now);
        if (list.saved_current_at).is_none_or(|saved| saved.0.abs_diff(now.0) >= precision_ms) {
            (list.saved_current_at, list.saved.0) = (Some(now), Weak::new());
        }
    }

    /// Compaction has ended at `offset`. The list must say so before the cleaner's checkpoint does.
    pub(crate) fn note_compaction(&self, offset: Offset) {
        let mut list = self.segment_list();
        (list.compacted_below, list.saved.0) = (Some(offset), Weak::new());
    }

    /// Write the list of a log with other replicas, if it has changed.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save_segment_list(&self) -> io::Result<()> {
        let _names = self.hold_names();
        let (set, mut list) = (self.reader.segment_set(), self.segment_list());
        if list.saved.0.as_ptr() == Arc::as_ptr(&set) && list.saved.1 == self.dir_index() {
            return Ok(());
        }
        (list.saved, list.is_kept) = ((Arc::downgrade(&set), self.dir_index()), true);
        drop(list);
        self.write_segment_list(&set, &[])
    }

    /// Write the list of the segments in `set`, but for those that are `left_out`. The caller holds the names.
    fn write_segment_list(&self, set: &SegmentSet, left_out: &[Arc<Segment>]) -> io::Result<()> {
        let list = self.segment_list();
        // The list must not account for a doubtful gap.
        let start = self.reader.local_start_offset();
        let doubt = list.doubtful.iter().find(|gap| gap.end > start);
        let below = doubt.map_or(Offset(i64::MAX), |gap| gap.start);
        let time = list
            .saved_current_at
            .map(|it| format!("current {}\n", it.0));
        let compacted_below = list.compacted_below.unwrap_or(self.compacted_at_start);
        drop(list);
        let is_listed = |base| {
            left_out
                .binary_search_by_key(&base, |it| it.base())
                .is_err()
        };
        let closed = set
            .all()
            .windows(2)
            .filter(|pair| is_listed(pair[0].base()));
        let filled = closed.filter(|pair| pair[0].size() > 0 && pair[1].base() <= below);
        let segments = filled.map(|pair| (pair[0].base()..pair[1].base(), pair[0].size()));
        let lost = self.lost_ranges().into_iter().map(|offsets| (offsets, 0));
        let line = |(range, size): Line| format!("{} {} {size}\n", range.start, range.end);
        let mut text: String = segments.chain(lost).map(line).collect();
        if !text.is_empty() {
            text += &format!("compacted {compacted_below}\n");
        }
        text.extend(time);
        let (fs, dir) = self.files();
        if read(&*fs, &dir) == text {
            return Ok(());
        }
        write_atomically(&*fs, &dir.join(FILE_NAME), text.as_bytes())
            .inspect_err(|_| self.segment_list().saved.0 = Weak::new())
    }

    /// Take segments off the list that compaction is about to replace. If it cannot be written, it is removed. The caller holds
    /// the names, and syncs the directory.
    pub(crate) fn unlist_segments(&self, replaced: &[Arc<Segment>]) -> io::Result<()> {
        self.segment_list().saved.0 = Weak::new();
        let (is_kept, set) = (self.segment_list().is_kept, self.reader.segment_set());
        if is_kept && self.write_segment_list(&set, replaced).is_ok() {
            return Ok(());
        }
        let (fs, dir) = self.files();
        remove_if_exists(&*fs, &dir.join(FILE_NAME))
    }

    /// Write the list again now, if the log has other replicas.
    pub(crate) fn restore_segment_list(&self) {
        if self.segment_list().is_kept {
            // Its owner tries again.
            let _ = self.save_segment_list();
        }
    }
}

/// The offset at which the first segment in the list of the log in `dir` begins.
pub(super) fn first_listed(fs: &dyn Fs, dir: &Path) -> Option<Offset> {
    let lines = parse(&read(fs, dir)).into_iter();
    lines.map(|(offsets, _)| offsets.start).min()
}

fn read(fs: &dyn Fs, dir: &Path) -> String {
    let bytes = read_small(fs, &dir.join(FILE_NAME), MAX_FILE).unwrap_or_default();
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

fn number_after(text: &str, label: &str) -> Option<i64> {
    text.lines()
        .find_map(|line| line.strip_prefix(label)?.parse().ok())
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

/// The gap between a segment and the next one, which begins at `end`. If it `was_repaired`, also those within it.
fn gaps_of(segment: &Segment, end: Option<Offset>, was_repaired: bool) -> Vec<Range<Offset>> {
    let (mut gaps, mut next) = (Vec::new(), segment.base());
    if was_repaired && let Ok(file) = segment.log.get() {
        let mut scan = BatchScan::headers(&*file, 0, segment.size().into());
        while let Ok(Some(batch)) = scan.next() {
            gaps.extend(Some(next..batch.header.base_offset()).filter(|gap| !gap.is_empty()));
            next = batch.header.next_offset();
        }
    }
    // If the last batches cannot be read, the examination of the last offset finds out why.
    let gap = end.map(|end| segment.end(Source::Disk).map_or(end.plus(-1), |it| it.1)..end);
    gaps.extend(gap.filter(|gap| !gap.is_empty()));
    gaps
}

/// The segments from which `log repair` has moved batches to files in `dir`, and the first offset in each of these files
/// that is not older than the list.
fn cut_out(fs: &dyn Fs, dir: &Path) -> io::Result<(Vec<Offset>, Vec<Range<Offset>>)> {
    let modified = |name: &str| io::Result::Ok(fs.stat(&dir.join(name))?.map(|it| it.modified));
    let (mut segments, mut offsets) = (Vec::new(), Vec::new());
    for entry in fs.list(dir)?.iter().filter(|it| is_removed(&it.name)) {
        let Some((base, _)) = entry.name.split_once(".log.at-") else {
            continue;
        };
        segments.extend(parse_offset(base));
        let (file, mut bytes) = (fs.open(&dir.join(&entry.name), OpenMode::Read)?, [0; 8]);
        if modified(&entry.name)? >= modified(FILE_NAME)? && read_up_to(&*file, &mut bytes, 0)? == 8
        {
            let first = i64::from_be_bytes(bytes);
            offsets.push(Offset(first)..Offset(first.saturating_add(1)));
        }
    }
    Ok((segments, offsets))
}
