//! A segment of a log: a file with batches and its indexes (`LogSegment.java`).
//!
//! The files are named after the base offset of the segment, with 20 digits: `.log` (the batches in wire format),
//! `.index`, `.timeindex` and, if it contains aborted transactions, `.txnindex`.
//!
//! A segment is shared between one writer and any number of readers. The writer publishes its size and end offset as
//! one atomic value, so that readers always see a consistent pair.

pub(crate) mod batch_scan;
mod index_check;
mod index_stamp;
pub(crate) mod lazy_file;
mod marker_index;
pub(crate) mod offset_index;
pub(crate) mod segment_set;
mod sparse_index;
pub(crate) mod time_index;
pub(crate) mod transaction_index;
mod transactional_batches;

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::BatchHeader;
use ottla_protocol::record::batch::HEADER_LEN;

use crate::error::ReadError;
use crate::fs::{File, Fs, OpenMode, Source, read_up_to_via};
use crate::lock::lock;
use crate::segment::batch_scan::{BatchScan, FoundBatch, plausible};
use crate::segment::index_check::{IndexTrust, WrongTxnIndex};
use crate::segment::lazy_file::{LazyFile, LogPath};
use crate::segment::marker_index::MarkerIndex;
use crate::segment::offset_index::OffsetIndex;
use crate::segment::time_index::{TimeIndex, TimestampOffset};
use crate::segment::transaction_index::TransactionIndex;
use crate::segment::transactional_batches::TransactionalBatches;

/// Suffix of the file with the batches.
pub(crate) const LOG_SUFFIX: &str = ".log";
/// Suffix of the offset index.
pub(crate) const INDEX_SUFFIX: &str = ".index";
/// Suffix of the time index.
pub(crate) const TIME_INDEX_SUFFIX: &str = ".timeindex";
/// Suffix of the transaction index.
pub(crate) const TXN_INDEX_SUFFIX: &str = ".txnindex";
/// Suffixes of all files of a segment.
pub(crate) const SUFFIXES: [&str; 4] = [
    LOG_SUFFIX,
    INDEX_SUFFIX,
    TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX,
];

/// File name for a base offset and suffix.
pub(crate) fn file_name(base: Offset, suffix: &str) -> String {
    format!("{:020}{suffix}", base.0)
}

/// Parse the 20 digits in the name of a segment file.
pub(crate) fn parse_offset(digits: &str) -> Option<Offset> {
    let digits_only = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits_only
        .then(|| digits.parse().ok().map(Offset))
        .flatten()
}

/// The base offset in the name of a segment's file.
pub(crate) fn segment_of_path(path: &Path) -> Option<Offset> {
    parse_offset(path.file_stem()?.to_str()?)
}

/// The base offset of the segment that `error` names, if it names one.
pub(crate) fn segment_of_error(error: &ReadError) -> Option<Offset> {
    match error {
        ReadError::Corrupt { path, .. } | ReadError::LaterFormat { path, .. } => {
            segment_of_path(path)
        }
        ReadError::Io(error) => Some(error.get_ref()?.downcast_ref::<WrongTxnIndex>()?.0),
        ReadError::OffsetOutOfRange { .. } => None,
    }
}

/// Create the files of an empty segment. They are not synced.
pub(crate) fn create_empty_files(fs: &dyn Fs, dir: &Path, base: Offset) -> io::Result<()> {
    for suffix in [LOG_SUFFIX, INDEX_SUFFIX, TIME_INDEX_SUFFIX] {
        fs.open(&dir.join(file_name(base, suffix)), OpenMode::Truncate)?;
    }
    Ok(())
}

/// Relative end offset of an old segment whose end has not been read yet.
const UNKNOWN: u32 = u32::MAX;

/// Id of the next segment.
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// One segment of a log.
pub(crate) struct Segment {
    base: Offset,
    /// Unique in this process. A compacted segment has the same base offset as the one that it replaces, but another
    /// id.
    id: u64,
    /// The files must stay open, because they are being renamed.
    pinned: AtomicBool,
    /// Size in bytes in the high half, end offset relative to the base offset in the low half.
    end: AtomicU64,
    pub(crate) log: LazyFile,
    pub(crate) offset_index: OffsetIndex,
    pub(crate) time_index: TimeIndex,
    pub(crate) txn_index: TransactionIndex,
    pub(crate) markers: MarkerIndex,
    /// The largest timestamp and its offset; `None` until it has been read from the time index.
    max_timestamp: Mutex<Option<TimestampOffset>>,
    /// The largest timestamp of the last batches, if [`Self::read_tail`] has read them.
    max_of_tail: OnceLock<TimestampOffset>,
    /// The leader epoch of the last of them.
    epoch_of_tail: OnceLock<Option<LeaderEpoch>>,
    index_trust: IndexTrust,
    transactional: TransactionalBatches,
    /// Number of bytes that this process had appended to the log before position 0 of this segment. May be negative if
    /// the segment existed at startup.
    pub(crate) appended_before: i64,
    /// This process has appended the bytes from this position on.
    pub(crate) appended_from: u32,
    /// The end offset is the base offset of the next segment, so compaction may have removed the last records.
    pub(crate) may_end_early: bool,
}

impl Segment {
    /// Create a segment for existing files in `dir`. The `.log` file has `size` bytes, and this process has appended
    /// `appended` bytes to the log so far.
    pub(crate) fn new(
        fs: &Arc<dyn Fs>,
        dir: &Arc<LogPath>,
        base: Offset,
        size: u32,
        appended: u64,
    ) -> Self {
        let file = |suffix| LazyFile::new(Arc::clone(fs), Arc::clone(dir), file_name(base, suffix));
        Self {
            base,
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            pinned: AtomicBool::new(false),
            end: AtomicU64::new(pack(size, if size == 0 { 0 } else { UNKNOWN })),
            log: file(LOG_SUFFIX),
            offset_index: OffsetIndex::new(base, file(INDEX_SUFFIX)),
            time_index: TimeIndex::new(base, file(TIME_INDEX_SUFFIX)),
            txn_index: TransactionIndex::new(file(TXN_INDEX_SUFFIX)),
            markers: MarkerIndex::inheriting(size),
            max_timestamp: Mutex::new(None),
            max_of_tail: OnceLock::new(),
            epoch_of_tail: OnceLock::new(),
            index_trust: IndexTrust::default(),
            transactional: TransactionalBatches::default(),
            appended_before: appended as i64 - i64::from(size),
            appended_from: size,
            may_end_early: false,
        }
    }

    /// The same segment, of which all files were copied to `dir`.
    pub(crate) fn copied_to(&self, fs: &Arc<dyn Fs>, dir: &Arc<LogPath>) -> Self {
        let copy = Self::new(fs, dir, self.base, 0, 0);
        let end = self.end.load(Ordering::Acquire);
        copy.end.store(end, Ordering::Release);
        copy.set_max_timestamp(*self.lock_max());
        Self {
            appended_before: self.appended_before,
            appended_from: self.appended_from,
            markers: self.markers.clone(),
            max_of_tail: self.max_of_tail.clone(),
            index_trust: self.index_trust.clone(),
            transactional: self.transactional.clone(),
            ..copy
        }
    }

    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    /// Unique id in this process.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Size of the batches in bytes.
    pub(crate) fn size(&self) -> u32 {
        (self.end.load(Ordering::Acquire) >> 32) as u32
    }

    /// Size and end offset. The first call for an old segment reads its last batches.
    pub(crate) fn end(&self, source: Source) -> Result<(u32, Offset), ReadError> {
        let packed = self.end.load(Ordering::Acquire);
        let size = (packed >> 32) as u32;
        let relative = packed as u32;
        if relative != UNKNOWN {
            return Ok((size, self.base.plus(relative.into())));
        }
        source.needs_disk()?;
        let (next, ..) = self.scan_tail(size)?;
        let relative = (next.0 - self.base.0) as u32;
        // Only the end of an old, unchanged segment is unknown. If it was changed in the meantime, keep the newer
        // value.
        let _ = self.end.compare_exchange(
            packed,
            pack(size, relative),
            Ordering::AcqRel,
            Ordering::Acquire,
        );
        Ok((size, next))
    }

    /// Read the last batches of a segment that is about to be appended to, and return its end offset. Their timestamps count
    /// for the largest one, because an older release may have left the time index without its final entry.
    pub(crate) fn read_tail(&self) -> Result<Offset, ReadError> {
        let size = self.size();
        if size == 0 {
            return Ok(self.base);
        }
        let (next, max, last) = self.scan_tail(size)?;
        self.epoch_of_tail
            .get_or_init(|| last.map(|it| it.leader_epoch()));
        self.max_of_tail.get_or_init(|| max);
        self.trust_indexes_from(self.offset_index.last()?.map_or(0, |it| it.position));
        self.publish(size, next);
        Ok(next)
    }

    /// The leader epoch of the last batch of a segment that has not changed since the log was opened.
    pub(crate) fn last_epoch(&self) -> Result<Option<LeaderEpoch>, ReadError> {
        match self.epoch_of_tail.get() {
            Some(epoch) => Ok(*epoch),
            None => Ok(self.scan_tail(self.size())?.2.map(|it| it.leader_epoch())),
        }
    }

    /// Make the batches up to position `size` visible to readers. `next` is the new end offset.
    pub(crate) fn publish(&self, size: u32, next: Offset) {
        let relative = (next.0 - self.base.0) as u32;
        self.end.store(pack(size, relative), Ordering::Release);
    }

    /// Whether `offset` fits in the indexes, which store 31-bit relative offsets.
    pub(crate) fn can_hold(&self, offset: Offset) -> bool {
        (0..=i64::from(i32::MAX)).contains(&(offset.0 - self.base.0))
    }

    /// Find the first batch whose last offset is at or above `target`, within the first `size` bytes.
    pub(crate) fn find(
        &self,
        target: Offset,
        size: u32,
        source: Source,
    ) -> Result<Option<FoundBatch>, ReadError> {
        if size == 0 {
            return Ok(None);
        }
        let file = self.log.get_via(source)?;
        let hint = self.offset_index.lookup(target, source)?;
        let from = self.checked_hint(&*file, hint.position, size, target, source)?;
        let mut scan = BatchScan::headers(&*file, from.into(), size.into()).reading_via(source);
        loop {
            match scan.next()? {
                Some(batch) if batch.header.last_offset() >= target => return Ok(Some(batch)),
                Some(_) => {}
                None if scan.position() == u64::from(size) => return Ok(None),
                None => {
                    return Err(
                        self.corrupt(scan.position(), "no valid batch where one is expected")
                    );
                }
            }
        }
    }

    /// Read the header of the batch at `position`, which must end within the first `size` bytes.
    pub(crate) fn header_at(
        &self,
        file: &dyn File,
        position: u32,
        size: u32,
        source: Source,
    ) -> Result<FoundBatch, ReadError> {
        let mut bytes = [0; HEADER_LEN];
        let read = read_up_to_via(source, file, &mut bytes, position.into())?;
        let found = match BatchHeader::read_stored(&bytes[..read]) {
            // A scan looks more closely at old messages.
            Some(header) if header.is_legacy() => {
                let scan = BatchScan::headers(file, position.into(), size.into());
                scan.reading_via(source).not_below(self.base).next()?
            }
            header => {
                header.and_then(|header| plausible(header, position.into(), size.into(), self.base))
            }
        };
        found.ok_or_else(|| self.corrupt(position.into(), "no valid batch where one is expected"))
    }

    /// The offset up to which all batches have timestamps of `at` or before, as far as the time index knows. Indexes
    /// have no checksum, so an entry is ignored if its batch does not exist.
    pub(crate) fn end_at(&self, at: Timestamp, source: Source) -> Result<Offset, ReadError> {
        let entry = self.time_index.lookup_via(at, source)?;
        if entry.timestamp.0 < 0 || self.has_wrong_indexes() {
            return Ok(self.base);
        }
        let batch = self.find(entry.offset, self.size(), source)?;
        let is_valid = batch.is_some_and(|batch| {
            batch.header.last_offset() == entry.offset
                && batch.header.max_timestamp() == entry.timestamp
        });
        Ok(match is_valid {
            true => entry.offset.plus(1),
            false => self.base,
        })
    }

    /// The largest timestamp, and the last offset of the first batch that has it.
    pub(crate) fn max_timestamp(&self) -> io::Result<TimestampOffset> {
        self.max_timestamp_via(Source::Disk)
    }

    /// The time by which the segment as a whole expires or may be compacted: its largest timestamp, or the modification
    /// time of the file if its records have no timestamps.
    pub(crate) fn newest_timestamp(&self) -> io::Result<Timestamp> {
        let largest = self.max_timestamp()?.timestamp;
        match largest.0 {
            ..0 if self.size() > 0 => self.log.modified(),
            _ => Ok(largest),
        }
    }

    /// As [`Self::max_timestamp`], but reads from `source` only.
    pub(crate) fn max_timestamp_via(&self, source: Source) -> io::Result<TimestampOffset> {
        let mut known = match self.max_timestamp.try_lock() {
            Ok(known) => known,
            // A thread that holds the lock may be waiting for the disk.
            Err(_) => {
                source.needs_disk()?;
                self.lock_max()
            }
        };
        self.load_max(&mut known, source)
    }

    fn load_max(
        &self,
        known: &mut Option<TimestampOffset>,
        source: Source,
    ) -> io::Result<TimestampOffset> {
        if let Some(max) = *known {
            return Ok(max);
        }
        let indexed = self.time_index.last_via(source)?;
        let tail = self.max_of_tail.get().copied();
        Ok(*known.insert(tail.map_or(indexed, |tail| indexed.or_later(tail))))
    }

    /// The largest timestamp of the batches below offset `below`, or [`Timestamp::NONE`] if there is none.
    pub(crate) fn max_timestamp_below(&self, below: Offset) -> Result<Timestamp, ReadError> {
        let (size, end) = self.end(Source::Disk)?;
        if end <= below {
            return Ok(self.max_timestamp()?.timestamp);
        }
        let file = self.log.get()?;
        let entry = self.time_index.lookup_offset(below.plus(-1))?;
        let from = self.find(entry.offset, size, Source::Disk)?;
        let from = from.filter(|_| !self.has_wrong_indexes());
        let from = from.map_or(0, |batch| batch.position);
        let mut batches = BatchScan::headers(&*file, from, size.into());
        let mut max = Timestamp::NONE;
        while let Some(batch) = batches.next()?
            && batch.header.base_offset() < below
        {
            max = max.max(batch.header.max_timestamp());
        }
        Ok(max)
    }

    /// Update the largest timestamp for an appended batch.
    pub(crate) fn observe_timestamp(&self, seen: TimestampOffset) -> io::Result<()> {
        let mut known = self.lock_max();
        let max = self.load_max(&mut known, Source::Disk)?;
        *known = Some(max.or_later(seen));
        Ok(())
    }

    /// Set the largest timestamp, or `None` to read it from the time index again.
    pub(crate) fn set_max_timestamp(&self, max: Option<TimestampOffset>) {
        *self.lock_max() = max;
    }

    /// Close the files. Readers that are using them keep them open.
    pub(crate) fn close_files(&self) {
        self.log.close();
        self.offset_index.file().close();
        self.time_index.file().close();
        self.txn_index.file().close();
    }

    /// Open all files and keep them open until [`Self::unpin`], because other files are about to get their names.
    pub(crate) fn pin(&self) -> io::Result<()> {
        self.pinned.store(true, Ordering::SeqCst);
        // The first use of an index reads its file and closes it, so do that before pinning.
        self.offset_index.last()?;
        self.time_index.last()?;
        self.log.pin()?;
        self.offset_index.file().pin()?;
        self.time_index.file().pin()?;
        match self.txn_index.is_empty()? {
            true => Ok(()),
            false => self.txn_index.file().pin(),
        }
    }

    /// Allow the files to be closed again, because they can be reopened by name.
    pub(crate) fn unpin(&self) {
        self.log.unpin();
        self.offset_index.file().unpin();
        self.time_index.file().unpin();
        self.txn_index.file().unpin();
        self.pinned.store(false, Ordering::SeqCst);
    }

    /// Whether the files are pinned.
    pub(crate) fn is_pinned(&self) -> bool {
        self.pinned.load(Ordering::SeqCst)
    }

    pub(crate) fn corrupt(&self, position: u64, what: &'static str) -> ReadError {
        ReadError::Corrupt {
            path: self.log.path(),
            position,
            what,
        }
    }

    /// `position` if a batch at or below `target` starts there, otherwise 0. Indexes have no checksum.
    fn checked_hint(
        &self,
        file: &dyn File,
        position: u32,
        size: u32,
        target: Offset,
        source: Source,
    ) -> Result<u32, ReadError> {
        if position == 0 {
            return Ok(0);
        }
        match self.header_at(file, position, size, source) {
            Ok(batch) if batch.header.base_offset() <= target => Ok(position),
            // Old releases of Kafka indexed a wrapper by its first offset.
            Ok(batch) if batch.exact(file, source)?.header.base_offset() <= target => Ok(position),
            Err(ReadError::Io(error)) => Err(error.into()),
            _ => Ok(0),
        }
    }

    /// Read the batches from the last entry of the offset index on. Returns their end offset, their largest timestamp
    /// and the last header.
    pub(crate) fn scan_tail(
        &self,
        size: u32,
    ) -> Result<(Offset, TimestampOffset, Option<BatchHeader>), ReadError> {
        let file = self.log.get()?;
        let hint = self.offset_index.last()?.map_or(0, |entry| entry.position);
        let from = self.checked_hint(&*file, hint, size, Offset(i64::MAX), Source::Disk)?;
        let mut scan = BatchScan::headers(&*file, from.into(), size.into());
        let (mut next, mut max) = (self.base, TimestampOffset::none(self.base));
        let mut last = None;
        while let Some(batch) = scan.next()? {
            last = Some(batch.header);
            next = batch.header.next_offset();
            max = max.or_later(TimestampOffset::from_header(&batch.header));
        }
        if scan.position() != u64::from(size) {
            return Err(self.corrupt(scan.position(), "no valid batch where one is expected"));
        }
        if next > self.base && !self.can_hold(next.plus(-1)) {
            return Err(self.corrupt(0, "the last offset is too far above the base offset"));
        }
        Ok((next, max, last))
    }

    /// Put the offset index and the time index on disk, as far as they are written.
    pub(crate) fn sync_indexes(&self) -> io::Result<()> {
        self.offset_index.file().get()?.sync_data()?;
        self.time_index.file().get()?.sync_data()
    }

    fn lock_max(&self) -> std::sync::MutexGuard<'_, Option<TimestampOffset>> {
        lock(&self.max_timestamp)
    }
}

fn pack(size: u32, relative: u32) -> u64 {
    u64::from(size) << 32 | u64::from(relative)
}
