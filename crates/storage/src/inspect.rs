//! Offline inspection of log files. Nothing is opened for writing, created, repaired or locked, so a directory can be
//! inspected in any state.
//!
//! [`BatchWalk`] reads the batches of a segment, [`entries`] reads index files, [`verify`] checks a log for damage, and
//! [`repair`] plans and runs repairs; [`journal`] does both for the journal.

use std::io;
use std::path::Path;

use ottla_protocol::ids::Offset;
use ottla_protocol::record::batch::HEADER_LEN;
use ottla_protocol::record::stored::Prefix;
use ottla_protocol::record::{BatchHeader, EndTxnMarker};

use self::entries::Entries;
use crate::checkpoint::{self, partition_metadata};
use crate::fs::{File, Source, read_up_to};
use crate::log::leader_epoch;
use crate::log::producer_state::snapshot;
pub use crate::log::recovery::files::has_removed_batches;
use crate::log_dir::{self, meta_properties};
use crate::segment::batch_scan::{BatchScan, FoundBatch, is_later_format};
use crate::segment::offset_index::OffsetPosition;
use crate::segment::{INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, parse_offset};

pub mod entries;
pub mod journal;
pub mod lost_batches;
pub mod repair;
pub mod verify;

/// Type of a file in a data directory, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// `<base offset>.log`: batches.
    Log(Offset),
    /// `<base offset>.index`: offset index.
    OffsetIndex(Offset),
    /// `<base offset>.timeindex`: time index.
    TimeIndex(Offset),
    /// `<base offset>.txnindex`: aborted transactions.
    TransactionIndex(Offset),
    /// `<offset>.snapshot`: producer state at the offset.
    ProducerSnapshot(Offset),
    /// `leader-epoch-checkpoint`.
    LeaderEpochs,
    /// A checkpoint file with one offset for each partition.
    Offsets,
    /// `partition.metadata`: the topic id.
    PartitionMetadata,
    /// `meta.properties`.
    MetaProperties,
    /// `.kafka_cleanshutdown`: the clean shutdown marker.
    CleanShutdown,
    /// `<end offset>-<epoch>.checkpoint` or `bootstrap.checkpoint`: batches of metadata records.
    MetadataSnapshot,
    /// Any other file.
    Unknown,
}

impl FileKind {
    /// The type of the file at `path`.
    pub fn from_path(path: &Path) -> Self {
        let name = path.file_name().and_then(|name| name.to_str());
        let Some(name) = name else {
            return Self::Unknown;
        };
        match name {
            leader_epoch::FILE_NAME => return Self::LeaderEpochs,
            partition_metadata::FILE_NAME => return Self::PartitionMetadata,
            meta_properties::FILE_NAME => return Self::MetaProperties,
            log_dir::CLEAN_SHUTDOWN_FILE => return Self::CleanShutdown,
            checkpoint::RECOVERY_POINT_FILE
            | checkpoint::LOG_START_FILE
            | checkpoint::HIGH_WATERMARK_FILE
            | checkpoint::CLEANER_FILE => return Self::Offsets,
            _ => {}
        }
        let base = |suffix| name.strip_suffix(suffix).and_then(parse_offset);
        if name.ends_with(".checkpoint") {
            Self::MetadataSnapshot
        } else if let Some(at) = snapshot::parse_file_name(name) {
            Self::ProducerSnapshot(at)
        } else if let Some(base) = base(LOG_SUFFIX) {
            Self::Log(base)
        } else if let Some(base) = base(TIME_INDEX_SUFFIX) {
            Self::TimeIndex(base)
        } else if let Some(base) = base(TXN_INDEX_SUFFIX) {
            Self::TransactionIndex(base)
        } else if let Some(base) = base(INDEX_SUFFIX) {
            Self::OffsetIndex(base)
        } else {
            Self::Unknown
        }
    }
}

/// A batch in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Position in the file, in bytes.
    pub position: u64,
    /// Size of the whole batch in bytes.
    pub size: u64,
    /// The batch header; for a message of format v0 or v1, the one that describes it.
    pub header: BatchHeader,
}

/// Iterates over the batches of a file sequentially, up to the first incomplete or invalid one.
pub struct BatchWalk<'a> {
    file: &'a dyn File,
    scan: BatchScan<'a>,
    end: u64,
    next_offset: Offset,
}

impl<'a> BatchWalk<'a> {
    /// Iterate over all of `file`. Batches with offsets below `base` are treated as invalid.
    pub fn new(file: &'a dyn File, base: Offset) -> io::Result<Self> {
        Self::from(file, base, 0)
    }

    /// Like [`Self::new`], but start at `position`.
    pub fn from(file: &'a dyn File, base: Offset, position: u64) -> io::Result<Self> {
        let end = file.len()?;
        Ok(Self {
            file,
            scan: BatchScan::whole(file, position, end).not_below(base),
            end,
            next_offset: base,
        })
    }

    /// The next batch, or `None` at the end of the file and if the following data is not a whole, valid batch.
    pub fn next_batch(&mut self) -> io::Result<Option<Batch>> {
        let found = self.scan.next()?;
        let found = found.map(|found| found.exact(self.file, Source::Disk));
        Ok(found.transpose()?.map(|found| {
            self.next_offset = found.header.next_offset();
            Batch {
                position: found.position,
                size: found.size,
                header: found.header,
            }
        }))
    }

    /// Go on with the next intact batch that the offset index names, and return it, unless it begins above `limit`.
    /// The bytes are not searched for one, because a record's value may be a batch.
    fn skip_damage(
        &mut self,
        index: &mut Entries<'_, OffsetPosition>,
        limit: Option<Offset>,
    ) -> io::Result<Option<Batch>> {
        while let Some(entry) = index.next_entry()? {
            let position = u64::from(entry.position);
            let mut scan =
                BatchScan::headers(self.file, position, self.end).not_below(self.next_offset);
            if position > self.position()
                && let Some(batch) = scan.next()?
                && batch.header.base_offset() <= entry.offset
                && limit.is_none_or(|limit| batch.header.base_offset() <= limit)
                && scan.has_valid_crc(&batch)?
            {
                *self = Self::from(self.file, self.next_offset, position)?;
                return self.next_batch();
            }
        }
        Ok(None)
    }

    /// Whether the CRC of `batch` is valid.
    pub fn has_valid_crc(&mut self, batch: &Batch) -> io::Result<bool> {
        self.scan.has_valid_crc(&batch.found())
    }

    /// The transaction marker in `batch`, if it has one.
    pub fn marker(&mut self, batch: &Batch) -> io::Result<Option<EndTxnMarker>> {
        self.scan.marker(&batch.found())
    }

    /// Everything after the header of `batch`. Its size is limited by the file. A message of format v0 or v1 is returned
    /// whole.
    pub fn body(&self, batch: &Batch) -> io::Result<Vec<u8>> {
        let skip = if batch.header.is_legacy() {
            0
        } else {
            HEADER_LEN
        };
        batch.found().read(self.file, skip)
    }

    /// Whether the walk has ended at a batch of a later format than this release knows.
    pub(crate) fn is_at_later_format(&self) -> io::Result<bool> {
        is_later_format(self.file, self.position(), self.next_offset)
    }

    /// Position of the next batch.
    pub fn position(&self) -> u64 {
        self.scan.position()
    }

    /// Length of the file in bytes.
    pub fn file_len(&self) -> u64 {
        self.end
    }

    /// Why the data at the current position is not a valid batch. `None` at the end of the file.
    pub fn fault(&self) -> io::Result<Option<String>> {
        let left = self.end - self.position();
        if left == 0 {
            return Ok(None);
        }
        let mut bytes = [0; HEADER_LEN];
        let read = read_up_to(self.file, &mut bytes, self.position())?;
        let too_few = Ok(Some(format!("{left} bytes are too few for a batch")));
        let Some(prefix) = Prefix::read(&bytes[..read]) else {
            return too_few;
        };
        let what = match (prefix.size(), BatchHeader::read_stored(&bytes[..read])) {
            _ if bytes.iter().all(|byte| *byte == 0) => "zeros instead of a batch".to_owned(),
            _ if self.is_at_later_format()? => format!(
                "a batch with magic {}, a format that this release does not know",
                prefix.magic
            ),
            (None, _) => format!("a batch cannot have a length of {}", prefix.length),
            _ if !prefix.is_known() => format!("magic {}", prefix.magic),
            (_, None) => return too_few,
            (Some(size), _) if size as u64 > left => {
                format!("a batch of {size} bytes, of which only {left} exist")
            }
            _ if prefix.offset < self.next_offset => format!(
                "a batch with base offset {}, but at least {} is expected",
                prefix.offset, self.next_offset
            ),
            (_, Some(header)) if header.is_legacy() => {
                format!("a damaged message with magic {}", prefix.magic)
            }
            (_, Some(header)) => format!("a last offset delta of {}", header.last_offset_delta()),
        };
        Ok(Some(what))
    }
}

impl Batch {
    /// Position after the batch.
    pub fn end(&self) -> u64 {
        self.position + self.size
    }

    fn found(&self) -> FoundBatch {
        FoundBatch {
            position: self.position,
            header: self.header,
            size: self.size,
        }
    }
}
