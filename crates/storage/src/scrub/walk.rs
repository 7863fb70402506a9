//! Goes through one segment, and tells its good batches from the damage between them.
//!
//! After damage, the walk goes on at a position that the damaged header or the offset index names. It does not search the
//! bytes for a batch, because a record's value may be one.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::BatchHeader;
use ottla_protocol::record::batch::HEADER_LEN;
use ottla_protocol::record::stored::{Checksum, Prefix};

use super::damage::{Damage, DamageKind};
use super::window::Window;
use crate::fs::{Source, is_out_of_descriptors};
use crate::log_dir::log_manager::PartitionLog;
use crate::segment::Segment;
use crate::segment::batch_scan::{FoundBatch, plausible};
use crate::segment::lazy_file::LazyFile;

/// A checksum is computed in pieces of this size, because a damaged header can name any length.
const PIECE: u64 = 256 << 10;

/// A part of a segment.
pub(super) enum Part<'a> {
    Batch(BatchHeader, &'a [u8]),
    Damage(Damage),
}

pub(super) struct Walk<'a> {
    log: &'a PartitionLog,
    pub(super) segment: Arc<Segment>,
    /// Base offset of the next segment, or the log end offset.
    pub(super) end: Offset,
    pub(super) is_active: bool,
    pub(super) lacks_an_index: bool,
    /// Changes when the log is truncated.
    pub(super) generation: u64,
    /// The gaps that have held records, or may have.
    lost: Vec<Range<Offset>>,
    latest_epoch: Option<LeaderEpoch>,
    /// `None` if a file is missing.
    window: Option<Window>,
    size: u64,
    position: u64,
    /// The offset after the last part.
    next: Offset,
    /// The batch at `position`, if it was checked already.
    checked: Option<FoundBatch>,
    /// The timestamp of the last good batch; `None` if the log has none so far.
    last_timestamp: Option<Timestamp>,
    /// The same at the start of the segment.
    timestamp_before: Option<Timestamp>,
}

impl<'a> Walk<'a> {
    /// Begin at the start of the segment that has `offset`.
    pub(super) fn new(log: &'a PartitionLog, offset: Offset) -> io::Result<Self> {
        // Otherwise the names could belong to the files of another segment.
        let _names = log.hold_names();
        let fs = log.lock().fs();
        let reader = log.reader();
        let (generation, set) = (reader.generation(), reader.segment_set());
        let segments = set.from(offset);
        let segment = Arc::clone(&segments[0]);
        let (size, end) = match segments.get(1) {
            Some(next) => (segment.size(), next.base()),
            None => segment.end(Source::Disk).map_err(io::Error::other)?,
        };
        let is_gone = |file: &LazyFile| matches!(fs.stat(&file.path()), Ok(None));
        let mut lacks_an_index = size > 0
            && (is_gone(segment.offset_index.file())
                || is_gone(segment.time_index.file())
                || segment.has_wrong_txn_index());
        let file = match fs.open_uncached(&segment.log.path()) {
            Ok(file) => Some(file),
            Err(error) if is_out_of_descriptors(&error) => return Err(error),
            Err(_) => None,
        };
        lacks_an_index &= file.is_some();
        let earlier = &set.all()[..set.all().len() - segments.len()];
        let previous = earlier.iter().rfind(|it| it.size() > 0);
        let timestamp_before = previous.map(|it| {
            it.max_timestamp()
                .map_or(Timestamp::NONE, |max| max.timestamp)
        });
        Ok(Self {
            last_timestamp: timestamp_before,
            timestamp_before,
            log,
            end,
            is_active: segments.len() == 1,
            lacks_an_index,
            generation,
            lost: log.gaps_to_fill(),
            latest_epoch: reader.latest_epoch(),
            window: file.map(|file| Window::new(file, size.into())),
            size: size.into(),
            position: 0,
            next: segment.base(),
            checked: None,
            segment,
        })
    }

    /// Go on with the batch that has `offset`, if that can be found.
    pub(super) fn skip_to(&mut self, offset: Offset) {
        if offset > self.next
            && self.window.is_some()
            && let Ok(Some(batch)) = self.segment.find(offset, self.size as u32, Source::Disk)
        {
            (self.position, self.next) = (batch.position, offset.min(batch.header.base_offset()));
        }
    }

    /// Go back to the start of the segment.
    pub(super) fn rewind(&mut self) {
        (self.position, self.next, self.checked) = (0, self.segment.base(), None);
        self.last_timestamp = self.timestamp_before;
    }

    /// Go back to the start, and take the whole segment for missing.
    pub(super) fn discard(&mut self) {
        self.window = None;
        // An empty segment has nothing but this gap.
        self.lost = Vec::from([self.segment.base()..self.end]);
        self.rewind();
    }

    /// Whether what was read still describes the log.
    pub(super) fn is_current(&self) -> bool {
        let reader = self.log.reader();
        let set = reader.segment_set();
        Arc::ptr_eq(&set.from(self.segment.base())[0], &self.segment)
            && reader.generation() == self.generation
            && self.log.failure().is_none()
    }

    /// The next part, or `None` at the end.
    pub(super) fn next(&mut self) -> Option<Part<'_>> {
        let batch = loop {
            if self.position == self.size {
                return self.gap_until(self.end).map(Part::Damage);
            }
            let checked = self.checked.take();
            if let Some(batch) = checked.or_else(|| self.batch_at(self.position)) {
                break batch;
            }
            if let Some(damage) = self.skip_damage() {
                return Some(Part::Damage(damage));
            }
        };
        // A compressed message of format v0 or v1 does not tell its first offset.
        if !batch.header.is_wrapper()
            && let Some(gap) = self.gap_until(batch.header.base_offset())
        {
            self.checked = Some(batch);
            return Some(Part::Damage(gap));
        }
        let from = self.next;
        (self.position, self.next) = (batch.end(), batch.header.next_offset());
        // A batch that is larger than the window is read once more, so the disk can still fail.
        let bytes = (self.window.as_mut()?).get(batch.position, batch.size as usize);
        Some(match bytes {
            Some(bytes) if batch.size <= PIECE || batch.header.matches_crc(bytes) => {
                self.last_timestamp = Some(batch.header.max_timestamp());
                Part::Batch(batch.header, bytes)
            }
            _ => Part::Damage(Damage::new(
                DamageKind::Corrupt,
                from..self.next,
                batch.size,
            )),
        })
    }

    /// Skip the offsets below `offset`. Returns those that have held records, or may have.
    fn gap_until(&mut self, offset: Offset) -> Option<Damage> {
        if offset <= self.next {
            return None;
        }
        let gap = self.next.max(self.log.reader().local_start_offset())..offset;
        self.next = offset;
        let lost = (self.lost.iter()).find(|it| it.start < gap.end && gap.start < it.end)?;
        let gap = gap.start.max(lost.start)..gap.end.min(lost.end);
        (!gap.is_empty()).then(|| Damage {
            after: self.last_timestamp,
            ..Damage::new(DamageKind::Gap, gap, 0)
        })
    }

    /// Move to the next good batch, or to the end. Returns what was skipped, unless all its records were deleted.
    fn skip_damage(&mut self) -> Option<Damage> {
        let (kind, good) = match self.window {
            Some(_) => (DamageKind::Corrupt, self.next_good_batch()),
            None => (DamageKind::MissingFile, None),
        };
        let (position, below) = good.map_or((self.size, self.end), |it| {
            (it.position, it.header.base_offset())
        });
        let start = self.log.reader().local_start_offset();
        let damage = match self.next >= start {
            true => Some(Damage::new(
                kind,
                self.next..below,
                position - self.position,
            )),
            false => (below > start).then(|| Damage::new(kind, start..below, 0)),
        };
        (self.position, self.next, self.checked) = (position, below, good);
        damage.map(|damage| Damage {
            after: self.last_timestamp,
            ..damage
        })
    }

    fn next_good_batch(&mut self) -> Option<FoundBatch> {
        // Of two batches that overlap, either can have the wrong offset.
        let first = self.header_at(self.position);
        let second = first.and_then(|first| self.overlapped_by(&first));
        let here = second.map_or(self.position, |second| second.position);
        let prefix = self.window.as_mut()?.get(here, Prefix::LEN);
        let size = prefix.and_then(|bytes| Prefix::read(bytes)?.size());
        let by_header = size.map(|size| here + size as u64);
        if let Some(batch) = by_header.and_then(|position| self.batch_at(position)) {
            return Some(batch);
        }
        let entries = self.segment.offset_index.ascending_entries().ok()??;
        let positions = entries.iter().map(|entry| u64::from(entry.position));
        (positions.filter(|position| *position > here)).find_map(|position| self.batch_at(position))
    }

    /// The batch at `position`, if it is intact and can follow the last part.
    fn batch_at(&mut self, position: u64) -> Option<FoundBatch> {
        let batch = self.header_at(position)?;
        let header = batch.header;
        // The checksum covers neither the base offset nor the leader epoch.
        let overlaps = self.overlapped_by(&batch).is_some();
        let epochs = LeaderEpoch::NONE..=self.latest_epoch.unwrap_or(LeaderEpoch(i32::MAX));
        if overlaps || !epochs.contains(&header.leader_epoch()) || header.next_offset() > self.end {
            return None;
        }
        let mut checksum = Checksum::new(&header);
        let mut at = position + checksum.start() as u64;
        let window = self.window.as_mut()?;
        if batch.size <= PIECE {
            let bytes = window.get(position, batch.size as usize)?;
            return header.matches_crc(bytes).then_some(batch);
        }
        while at < batch.end() {
            let len = (batch.end() - at).min(PIECE);
            checksum.update(window.get(at, len as usize)?);
            at += len;
        }
        checksum.matches().then_some(batch)
    }

    /// The batch after `batch`, if `batch` follows a gap and their offsets overlap.
    fn overlapped_by(&mut self, batch: &FoundBatch) -> Option<FoundBatch> {
        if batch.header.base_offset() <= self.next {
            return None;
        }
        let after = self.header_at(batch.end())?;
        (after.header.base_offset() < batch.header.next_offset()).then_some(after)
    }

    fn header_at(&mut self, position: u64) -> Option<FoundBatch> {
        let len = self.size.checked_sub(position)?.min(HEADER_LEN as u64);
        let header = BatchHeader::read_stored(self.window.as_mut()?.get(position, len as usize)?)?;
        plausible(header, position, self.size, self.next)
    }
}
