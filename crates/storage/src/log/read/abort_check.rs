//! Compares the transaction indexes that an earlier process has left with the markers, before they decide anything.
//!
//! An index that was removed, emptied or replaced by an older copy looks like a sound one. Consumers would get aborted
//! records, and compaction would keep them in place of committed ones. Only the batch headers tell, and reading all of
//! them would make a start slow. So they are read where the log is used, and on to the end of the transactions there.
//! For a consumer, that loads the batches which it is about to get, so the disk is read only once.
//!
//! A wrong index makes the read fail, and marks its segment. `scrub` then derives the index from the batches.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

use ottla_protocol::ids::{Offset, ProducerId};
use ottla_protocol::record::{BatchHeader, EndTxnMarker};

use super::LogReader;
use crate::error::ReadError;
use crate::fs::Source;
use crate::lock::lock;
use crate::log::log_dir_failure::is_disk_error;
use crate::segment::batch_scan::BatchScan;
use crate::segment::segment_set::SegmentSet;
use crate::segment::transaction_index::AbortedTxn;

/// Number of batch headers that are compared at once.
const STEP_BATCHES: usize = 128;
/// Number of stretches that are remembered. Readers at different offsets each have one, until they meet.
const MAX_STRETCHES: usize = 32;

/// Which parts of a log were compared with their transaction indexes.
#[derive(Default)]
pub(in crate::log) struct AbortCheck {
    /// This process has written the batches from this offset on.
    inherited_below: AtomicI64,
    /// The most recently used one is last.
    stretches: Mutex<Vec<Stretch>>,
}

impl AbortCheck {
    /// The log was opened, and ends at `end`.
    pub(in crate::log) fn inherit(&self, end: Offset) {
        self.inherited_below.store(end.0, Ordering::Release);
    }

    /// A segment was repaired, so what was compared may have been other batches.
    pub(in crate::log) fn forget(&self) {
        lock(&self.stretches).clear();
    }

    /// The batches from `end` on are being removed.
    pub(in crate::log) fn truncate(&self, end: Offset) {
        self.inherited_below.fetch_min(end.0, Ordering::AcqRel);
    }

    fn inherited_below(&self) -> Offset {
        Offset(self.inherited_below.load(Ordering::Acquire))
    }
}

/// Consecutive offsets whose markers agree with the indexes.
#[derive(Clone)]
struct Stretch {
    offsets: Range<Offset>,
    /// The first offset here of each transaction whose marker comes later.
    open: HashMap<ProducerId, Offset>,
}

/// A batch of a transaction, with its marker if it has one.
type TxnBatch = (BatchHeader, Option<EndTxnMarker>);

/// For whom batches are compared, which decides how they are read.
#[derive(Clone, Copy)]
enum Purpose<'a> {
    Consumer,
    Compaction,
    /// The scrubber has read these batches, and will come to the later markers by itself.
    Scrub(&'a [TxnBatch]),
}

impl Stretch {
    /// Whether the outcome of all its transactions below `offset` is confirmed. Nothing from `end` on needs a check.
    fn confirms(&self, offset: Offset, end: Offset) -> bool {
        self.offsets.end >= end
            || self.offsets.end >= offset && self.open.values().all(|first| *first >= offset)
    }

    /// Take in the next batches, which end at `until`. `indexed` has the entries that overlap them. Returns the offset
    /// of a marker whose entry is missing, or that a wrong entry names.
    fn extend(
        &mut self,
        batches: &[TxnBatch],
        until: Offset,
        mut indexed: Vec<AbortedTxn>,
    ) -> Option<Offset> {
        for (header, marker) in batches {
            let (producer, offset) = (header.producer_id(), header.base_offset());
            if let Some(wrong) = self.pass_entries_below(offset, &mut indexed) {
                return Some(wrong);
            }
            if !header.is_control() {
                if header.records_count() > 0 {
                    self.open.entry(producer).or_insert(offset);
                }
                continue;
            }
            let first = self.open.remove(&producer);
            let covers = |it: &AbortedTxn| it.producer_id == producer && it.first_offset <= offset;
            let entry = indexed.iter().position(covers).map(|at| indexed.remove(at));
            let is_commit = marker.is_some_and(|it| it.committed);
            match (entry, first) {
                (Some(txn), _) if is_commit || txn.last_offset != offset => {
                    return Some(txn.last_offset);
                }
                (Some(txn), Some(first)) if txn.first_offset > first => return Some(offset),
                (None, Some(_)) if marker.is_some() && !is_commit => return Some(offset),
                _ => {}
            }
        }
        self.offsets.end = until;
        self.pass_entries_below(until, &mut indexed)
    }

    /// Remove the entries below `offset`, for which no marker was found. One that has records is all that is left of a
    /// lost marker. Returns the offset of any other.
    fn pass_entries_below(
        &mut self,
        offset: Offset,
        indexed: &mut Vec<AbortedTxn>,
    ) -> Option<Offset> {
        let count = indexed.partition_point(|txn| txn.last_offset < offset);
        let mut passed = indexed.drain(..count);
        let wrong = passed.find(|txn| self.open.remove(&txn.producer_id).is_none());
        wrong.map(|txn| txn.last_offset)
    }
}

impl LogReader {
    /// Return an error unless the transaction indexes of `set` are right about the records at these offsets.
    pub(crate) fn check_aborted(
        &self,
        set: &SegmentSet,
        offsets: Range<Offset>,
    ) -> Result<(), ReadError> {
        self.compare(set, offsets, Source::Disk, Purpose::Compaction)?
    }

    /// Return an error unless the transaction indexes of `set` agree with the markers at these offsets. `batches` are all
    /// batches of transactions there, so only those that follow the end of a segment are read.
    pub(crate) fn check_markers(
        &self,
        set: &SegmentSet,
        offsets: Range<Offset>,
        batches: &[TxnBatch],
    ) -> Result<(), ReadError> {
        if batches.is_empty() && !self.has_transactions.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.compare(set, offsets.clone(), Source::Disk, Purpose::Scrub(batches))??;
        // A restart or a repair may come before the next segment, and forget which transactions are open.
        if set.from(offsets.end)[0].base() == offsets.end {
            self.check_aborted(set, offsets)?;
        }
        Ok(())
    }

    /// As [`Self::check_aborted`] for a consumer. If the markers cannot be read, the indexes are all that is known of them.
    pub(super) fn check_aborted_for_read(
        &self,
        set: &SegmentSet,
        offsets: Range<Offset>,
        source: Source,
    ) -> Result<(), ReadError> {
        if offsets.start >= self.abort_check.inherited_below() {
            return Ok(());
        }
        let segments = set.from(offsets.start).iter();
        for segment in segments.take_while(|it| it.base() < offsets.end) {
            if segment.may_have_transactions(source)? {
                return self
                    .compare(set, offsets, source, Purpose::Consumer)
                    .map(drop);
            }
        }
        Ok(())
    }

    /// The inner error is damage that keeps the batches from being read.
    fn compare(
        &self,
        set: &SegmentSet,
        offsets: Range<Offset>,
        source: Source,
        purpose: Purpose<'_>,
    ) -> Result<Result<(), ReadError>, ReadError> {
        let check = &self.abort_check;
        let from = offsets.start.max(set.first().base());
        if from >= offsets.end.min(check.inherited_below()) {
            return Ok(Ok(()));
        }
        loop {
            // It is held for one step, so that a long check does not hold up other readers.
            let mut stretches = match check.stretches.try_lock() {
                Ok(stretches) => stretches,
                Err(_) => source.needs_disk().map(|()| lock(&check.stretches))?,
            };
            let end = check.inherited_below();
            let reaches = |it: &Stretch| (it.offsets.start..=it.offsets.end).contains(&from);
            let candidates = (0..stretches.len()).filter(|at| reaches(&stretches[*at]));
            let best = candidates.max_by_key(|at| stretches[*at].offsets.end);
            let is_done = |known: &Stretch| match purpose {
                Purpose::Scrub(_) => known.offsets.end >= offsets.end.min(end),
                Purpose::Consumer | Purpose::Compaction => known.confirms(offsets.end, end),
            };
            let mut stretch = match best.map(|at| &stretches[at]) {
                Some(known) if is_done(known) => return Ok(Ok(())),
                Some(known) => known.clone(),
                None if from >= end => return Ok(Ok(())),
                None => Stretch {
                    offsets: from..from,
                    open: HashMap::new(),
                },
            };
            source.needs_disk()?;
            let rest = stretch.offsets.end..end;
            let read = match purpose {
                Purpose::Consumer => transactional_batches(set, rest, offsets.end),
                Purpose::Compaction => transactional_batches(set, rest, from),
                Purpose::Scrub(batches) => Ok(among(batches, rest.start..offsets.end.min(end))),
            };
            let (batches, until) = match read {
                Err(ReadError::Io(error)) if !is_damage(&error) => return Err(error.into()),
                Err(damage) => return Ok(Err(damage)),
                Ok(read) => read,
            };
            if !batches.is_empty() {
                self.note_transactions();
            }
            let mut indexed = Vec::new();
            set.collect_aborted(source, (stretch.offsets.end, until), &mut indexed)?;
            if let Some(wrong) = stretch.extend(&batches, until, indexed) {
                let segment = &set.from(wrong)[0];
                if end != check.inherited_below() {
                    // The log was truncated meanwhile.
                    continue;
                }
                segment.reject_txn_index()?;
                // This process has derived that index, so there is no better one.
                stretch.offsets.end = wrong.plus(1).min(until);
                stretch.open.clear();
            }
            let is_full = stretches.len() == MAX_STRETCHES;
            if let Some(replaced) = best.or(is_full.then_some(0)) {
                stretches.remove(replaced);
            }
            stretches.push(stretch);
        }
    }
}

fn is_damage(error: &std::io::Error) -> bool {
    is_disk_error(error) || error.kind() == std::io::ErrorKind::NotFound
}

/// The batches at these offsets, and the end of the offsets.
fn among(batches: &[TxnBatch], offsets: Range<Offset>) -> (Vec<TxnBatch>, Offset) {
    let is_among = |(header, _): &&TxnBatch| {
        header.last_offset() >= offsets.start && header.base_offset() < offsets.end
    };
    (
        batches.iter().filter(is_among).copied().collect(),
        offsets.end,
    )
}

/// The batches of transactions among the first ones at these offsets, and the offset up to which all were looked at. The
/// batches below `sent_below` are about to be sent.
fn transactional_batches(
    set: &SegmentSet,
    offsets: Range<Offset>,
    sent_below: Offset,
) -> Result<(Vec<TxnBatch>, Offset), ReadError> {
    let segments = set.from(offsets.start);
    let (segment, size) = (&segments[0], segments[0].size());
    let until = (segments.get(1)).map_or(offsets.end, |next| next.base().min(offsets.end));
    let mut batches = Vec::new();
    let Some(first) = segment.find(offsets.start, size, Source::Disk)? else {
        return Ok((batches, until));
    };
    let file = segment.log.get()?;
    let is_sent = offsets.start < sent_below;
    let mut scan = if is_sent {
        BatchScan::before_sending(&*file, first.position, size.into())
    } else {
        BatchScan::headers(&*file, first.position, size.into())
    };
    let mut next = offsets.start;
    let mut count = 0;
    // The consumer does not wait for the disk to read what it has not asked for.
    while count < STEP_BATCHES && !(is_sent && next >= sent_below && scan.is_loading()) {
        let batch = match scan.next()? {
            Some(batch) if batch.header.base_offset() < until => batch,
            None if scan.position() < u64::from(size) => {
                let what = "no valid batch where one is expected";
                return Err(segment.corrupt(scan.position(), what));
            }
            _ => {
                next = until;
                break;
            }
        };
        if batch.header.is_transactional() {
            let marker = scan.marker(&batch)?;
            // One wrong bit turns a commit into an abort.
            if batch.header.is_control() && !scan.has_valid_crc(&batch)? {
                let what = "the checksum of the batch does not match";
                return Err(segment.corrupt(batch.position, what));
            }
            batches.push((batch.header, marker));
        }
        (next, count) = (batch.header.next_offset(), count + 1);
    }
    Ok((batches, next.min(until)))
}
