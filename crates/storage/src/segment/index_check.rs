//! Checks the offset index and the time index of a segment that an earlier process has written.
//!
//! A wrong entry of the offset index is noticed by each read that uses it. A time index that lacks entries is not: it
//! hides records from a search by time, and lets retention delete them early. A power cut can leave such a file, and older
//! releases went on with it. Checking all segments would make a start slow, so each is checked when its timestamps first
//! decide something.
//!
//! The check reads both indexes. It reads batch headers only where the time index has fewer entries than the offset index,
//! because only there an entry can be missing, and only behind what the segment's stamp vouches for (`index_stamp.rs`).
//!
//! Without a stamp that can be the whole segment. Whatever deletes records waits for it. A search by time does not, unless
//! the stamp, the last batches or the order of the entries show that the index is damaged.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use ottla_protocol::ids::{Offset, Timestamp};

use super::Segment;
use super::batch_scan::BatchScan;
use super::index_stamp::Stamp;
use super::offset_index::OffsetPosition;
use super::time_index::TimestampOffset;
use crate::error::ReadError;
use crate::fs::Source;

/// Batches between two entries of the time index are read if they are at least the segment's size divided by this. A busy
/// partition has several batches in each millisecond, so reading all shorter stretches would mean reading all of it.
const SHORTEST_STRETCH: u64 = 1024;
/// A search by time waits for the check of this many bytes of a segment. A smaller segment needs no stamp.
pub(super) const BRIEF_BYTES: u64 = 1 << 20;

/// The positions of batches that have no entries in the time index, and the largest timestamp that they may have.
type Stretch = (Range<u64>, Timestamp);

/// The cause of a read's failure, with the base offset of the segment.
#[derive(Debug, thiserror::Error)]
#[error("the transaction index of the segment {0} does not agree with its batches")]
pub(crate) struct WrongTxnIndex(pub(crate) Offset);

/// What is known about the indexes of a segment. Those that this process writes are right.
#[derive(Default)]
pub(super) struct IndexTrust {
    is_unchecked: AtomicBool,
    is_wrong: AtomicBool,
    /// While they are unchecked: this process has read or written the batches from this position on.
    doubted_below: AtomicU32,
    /// They have passed [`Segment::check_max_timestamp`].
    is_max_plausible: AtomicBool,
    /// They have passed [`Segment::check_indexes_briefly`].
    is_plausible: AtomicBool,
    /// The same for the transaction index, which `log/read/abort_check.rs` checks.
    is_txn_index_inherited: AtomicBool,
    is_txn_index_wrong: AtomicBool,
}

impl Clone for IndexTrust {
    fn clone(&self) -> Self {
        let copy = |flag: &AtomicBool| flag.load(Ordering::Acquire).into();
        Self {
            is_unchecked: copy(&self.is_unchecked),
            is_wrong: copy(&self.is_wrong),
            doubted_below: self.doubted_below.load(Ordering::Acquire).into(),
            is_max_plausible: copy(&self.is_max_plausible),
            is_plausible: copy(&self.is_plausible),
            is_txn_index_inherited: copy(&self.is_txn_index_inherited),
            is_txn_index_wrong: copy(&self.is_txn_index_wrong),
        }
    }
}

impl Segment {
    /// The indexes were found on disk, and need [`Self::check_indexes`].
    pub(crate) fn doubt_indexes(&self) {
        (self.index_trust.is_unchecked).store(self.size() > 0, Ordering::Release);
        (self.index_trust.doubted_below).store(self.size(), Ordering::Release);
        (self.index_trust.is_txn_index_inherited).store(self.size() > 0, Ordering::Release);
    }

    pub(crate) fn has_inherited_txn_index(&self) -> bool {
        (self.index_trust.is_txn_index_inherited).load(Ordering::Acquire)
    }

    /// The transaction index does not agree with the batches. Unless this process has written it, mark it and return an
    /// error.
    pub(crate) fn reject_txn_index(&self) -> Result<(), ReadError> {
        if !self.has_inherited_txn_index() {
            return Ok(());
        }
        (self.index_trust.is_txn_index_wrong).store(true, Ordering::Release);
        // Clients retry after an error of the storage, and give up at a corrupt message.
        Err(io::Error::new(io::ErrorKind::InvalidData, WrongTxnIndex(self.base)).into())
    }

    /// Whether the transaction index was rejected, or its file was removed or cut while the log was open.
    pub(crate) fn has_wrong_txn_index(&self) -> bool {
        self.index_trust.is_txn_index_wrong.load(Ordering::Acquire) || self.txn_index.is_cut()
    }

    /// The timestamps of the batches from `position` on were just read, and count for all later entries.
    pub(crate) fn trust_indexes_from(&self, position: u32) {
        (self.index_trust.doubted_below).fetch_min(position, Ordering::AcqRel);
    }

    /// Spare the next process the check of the indexes, if they are known to be right. Their entries must be in their files,
    /// and nothing may append meanwhile.
    pub(crate) fn stamp_indexes(&self) {
        let stamp = || {
            let doubted_below = self.index_trust.doubted_below.load(Ordering::Acquire);
            if self.has_unchecked_indexes() && doubted_below > 0 {
                let doubted = doubted_below.saturating_sub(self.read_stamp()?.position());
                match u64::from(doubted) {
                    0 => {}
                    1..=BRIEF_BYTES => self.check_indexes()?,
                    _ => return Ok(()),
                }
                self.trust_indexes_from(0);
            }
            if self.has_wrong_indexes() {
                return Ok(());
            }
            self.write_stamp()
        };
        if u64::from(self.size()) > BRIEF_BYTES
            && let Err(error) = stamp()
        {
            tracing::debug!(segment = %self.log.path().display(), %error, "cannot note that the indexes of the segment are complete");
        }
    }

    /// The indexes were just built from all batches.
    pub(crate) fn trust_indexes(&self) {
        (self.index_trust.is_unchecked).store(false, Ordering::Release);
        self.index_trust.is_wrong.store(false, Ordering::Release);
    }

    /// Whether [`Self::check_indexes`] has work.
    pub(crate) fn has_unchecked_indexes(&self) -> bool {
        self.index_trust.is_unchecked.load(Ordering::Acquire)
    }

    /// Whether the indexes are known to be wrong. The time index must then not be used to skip batches.
    pub(crate) fn has_wrong_indexes(&self) -> bool {
        self.index_trust.is_wrong.load(Ordering::Acquire)
    }

    /// Check the indexes unless that was done before. Afterwards the largest timestamp is that of the batches, and
    /// [`Self::has_wrong_indexes`] has the result. No file is changed, so this needs no lock.
    pub(crate) fn check_indexes(&self) -> Result<(), ReadError> {
        self.check_within(u64::MAX)
    }

    /// As [`Self::check_indexes`], for a client that is about to search the segment. Reads few batches, unless there is a
    /// sign of damage.
    pub(crate) fn check_indexes_briefly(&self) -> Result<(), ReadError> {
        self.check_max_timestamp()?;
        if self.index_trust.is_plausible.load(Ordering::Acquire) {
            return Ok(());
        }
        self.check_within(BRIEF_BYTES)
    }

    /// As [`Self::check_indexes_briefly`], for a client that may skip the segment. Reads only the ends of the indexes.
    pub(crate) fn check_max_timestamp(&self) -> Result<(), ReadError> {
        let is_plausible = &self.index_trust.is_max_plausible;
        if !self.has_unchecked_indexes() || is_plausible.load(Ordering::Acquire) {
            return Ok(());
        }
        if u64::from(self.size()) <= BRIEF_BYTES || !self.ends_agree()? {
            return self.check_indexes();
        }
        is_plausible.store(true, Ordering::Release);
        Ok(())
    }

    /// Check the indexes, unless that needs the headers in more than `max_bytes` of batches.
    fn check_within(&self, max_bytes: u64) -> Result<(), ReadError> {
        if !self.has_unchecked_indexes() {
            return Ok(());
        }
        let stretches = self.stretches()?;
        let lengths = stretches.iter().flatten().map(|(it, _)| it.end - it.start);
        if lengths.sum::<u64>() > max_bytes {
            self.index_trust.is_plausible.store(true, Ordering::Release);
            return Ok(());
        }
        let mut agree = stretches.is_some();
        for (positions, limit) in stretches.into_iter().flatten() {
            agree = agree && self.max_between(positions)?.timestamp <= limit;
        }
        if !agree {
            self.observe_timestamp(self.max_between(0..self.size().into())?)?;
            self.index_trust.is_wrong.store(true, Ordering::Release);
            tracing::warn!(segment = %self.log.path().display(), "the indexes of the segment do not agree with its batches, and will be rebuilt");
        }
        (self.index_trust.is_unchecked).store(false, Ordering::Release);
        Ok(())
    }

    /// Whether the entry of the time index names a batch that has its timestamp.
    pub(crate) fn has_batch_for(&self, entry: TimestampOffset) -> Result<bool, ReadError> {
        match self.find(entry.offset, self.size(), Source::Disk) {
            Ok(batch) => Ok(batch.is_some_and(|it| it.header.max_timestamp() == entry.timestamp)),
            Err(ReadError::Io(error)) => Err(error.into()),
            Err(_) => Ok(false),
        }
    }

    /// Whether the end of the time index agrees with the stamp and with the last batches.
    fn ends_agree(&self) -> Result<bool, ReadError> {
        let size = self.size();
        let last_byte = size.saturating_sub(1);
        let entry = (self.offset_index).lookup_position(last_byte, size, Source::Disk)?;
        let batch = match self.header_at(&*self.log.get()?, entry.position, size, Source::Disk) {
            Ok(batch) => batch,
            Err(ReadError::Io(error)) => return Err(error.into()),
            Err(_) => return Ok(false),
        };
        let tail = self.max_between(batch.position..size.into())?;
        Ok(
            batch.header.max_timestamp() <= self.time_index.last()?.timestamp
                && tail.timestamp <= self.max_timestamp()?.timestamp
                && self.read_stamp()? != Stamp::Contradicted,
        )
    }

    /// Where entries of the time index may be missing. `None` unless the entries of both indexes are whole and ascending.
    fn stretches(&self) -> Result<Option<Vec<Stretch>>, ReadError> {
        // Batches may be appended meanwhile. Each is published after its timestamp and its entries.
        let size = u64::from(self.size());
        let max = self.max_timestamp()?;
        let positions = self.offset_index.ascending_entries()?;
        let (Some(positions), Some(times)) = (positions, self.time_index.ascending_entries()?)
        else {
            return Ok(None);
        };
        let stamped = u64::from(self.read_stamp()?.position());
        let doubted_below = u64::from(self.index_trust.doubted_below.load(Ordering::Acquire));
        let doubted = |start: u64, end: u64| start.max(stamped)..end.min(doubted_below);
        let before = |offset: Offset| positions.partition_point(|entry| entry.offset < offset);
        // The position of the batch of the last one among so many entries.
        let position = |entries: usize| {
            let last = entries.checked_sub(1).map(|slot| positions[slot]);
            last.map_or(0, |entry: OffsetPosition| size.min(entry.position.into()))
        };
        let mut stretches = Vec::new();
        let mut from = 0;
        for entry in &times {
            let to = before(entry.offset);
            let start = position(from);
            let end = position(to);
            let may_lack_entries = to > from + 1 || from == 0 && to == 1;
            if may_lack_entries && end - start >= size / SHORTEST_STRETCH {
                stretches.push((doubted(start, end + 1), entry.timestamp));
            }
            from = to;
        }
        stretches.push((doubted(position(from), size), max.timestamp));
        stretches.retain(|(positions, _)| !positions.is_empty());
        Ok(Some(stretches))
    }

    /// The largest timestamp of the batches that begin at these positions, up to the first that cannot be read.
    fn max_between(&self, positions: Range<u64>) -> Result<TimestampOffset, ReadError> {
        let file = self.log.get()?;
        let mut scan = BatchScan::headers(&*file, positions.start, self.size().into());
        let mut max = TimestampOffset::none(self.base);
        while scan.position() < positions.end
            && let Some(batch) = scan.next()?
        {
            max = max.or_later(TimestampOffset::from_header(&batch.header));
        }
        Ok(max)
    }
}
