//! Log compaction (`LogCleaner.java`, `Cleaner.java`, `LogCleanerManager.java`): keeps the last record for each key.
//!
//! A cleaning run on one log has two steps. First, the keys in the dirty part of the log, which was appended since the
//! last run, are added to an `offset_map` with the offset of their last record. Then all segments below the end of that
//! map are copied, group by group, without the records that have a later one for the same key. Copying needs no lock.
//! Batches that keep all their records are copied byte for byte; others are rebuilt with the same offsets, timestamps,
//! producer and codec. Messages of the formats v0 and v1 are always rebuilt, as batches of the current format.
//!
//! Records keep their offsets, so compacted logs have gaps. Some batches are kept without their records: the last batch
//! of every producer, because of its sequence, and the last batch of the run, because of its offset. A transaction
//! marker is kept as long as any batch of its transaction remains. Tombstones, and markers whose transaction has no
//! batches left, are kept for another `delete.retention.ms`: the run that finds them writes the time when they may be
//! deleted, the delete horizon, to their batch (KIP-534).
//!
//! A batch whose checksum is right but whose records cannot be read is copied as it is, and replaces no record. If
//! consumers may get records from it, later tombstones are kept, or their keys would come back.
//!
//! The active segment is never cleaned, nor are records above the high watermark or in open transactions, as given by
//! the caller. The log is flushed first, because a record may be deleted only once its successor is on disk.
//!
//! | file | content |
//! |---|---|
//! | `<base>.log.cleaned`, and its indexes | incomplete group; deleted at the next start |
//! | `<base>.log.swap`, and its indexes | complete group on disk; the next start completes the replacement |
//! | `cleaner-offset-checkpoint` | start of the dirty part of each log ([`crate::checkpoint`]) |
//!
//! [`LogCleaner`] selects the log, `clean` runs the compaction, and `swap` replaces the segments.

mod batches;
pub(crate) mod clean;
mod cleanable;
mod error;
mod filter;
mod grouping;
mod manager;
mod offset_map;
pub(crate) mod output;
pub(crate) mod swap;
mod throttler;
mod transactions;

pub use clean::{CleanStats, Cleaned, CleanerLimits};
pub use cleanable::Cleanable;
pub use error::CleanError;
pub use manager::{LogCleaner, LogToClean};
pub(crate) use manager::{flush, mark_as_dirty};
