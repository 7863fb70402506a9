//! Partition logs on disk, with the directory layout and file formats of Apache Kafka. Each can open the other's data
//! directory.
//!
//! The crate is synchronous and needs no async runtime. It does not read the clock (the time is passed as an argument),
//! and all I/O uses [`fs::Fs`]. It handles batches, offsets and files, but not topic configuration keys, high
//! watermarks or protocol error codes.
//!
//! [`Log`] is the log of one partition, [`LogReader`] reads it, [`LogManager`] manages all logs of a node, and
//! [`LogDir`] is a data directory.
//!
//! The modules, the highest layer first. Each imports only from those below it, which a test checks.
//!
//! | Module | Content |
//! |---|---|
//! | `backup` | takes images of running and stopped brokers, stores them, removes old ones, and restores them |
//! | `inspect` | checks and repairs files without a broker |
//! | `scrub` | finds damage in an open log, and writes a damaged segment anew from other replicas |
//! | `cleaner` | compaction |
//! | `log_dir` | a data directory: lock, `meta.properties`, clean shutdown marker; `log_manager` opens, checkpoints and closes its logs |
//! | `journal` | the file that makes the new batches of all logs in a data directory durable with one write: format, ring, damage, replay |
//! | `log` | one partition: append, read, retention, truncation, recovery, leader epochs, producer state |
//! | `segment` | batches with their indexes; a message of format v0 or v1 counts as a batch |
//! | `checkpoint` | checkpoint files and `partition.metadata` |
//! | `kafka_barrier` | the entries that keep Apache Kafka from starting where it would miss data |
//! | `fs` | the file system, with simulated crashes and I/O errors for tests |
//! | `error`, `lock` | errors of a log; locks that ignore poisoning, which the other crates use as well |
//! | `own_files` | the table of the files that Ottla adds to a data directory |
//! | `platform` | the calls for files that only Linux has, each with a portable alternative |
//!
//! # The journal
//!
//! `Journal::commit` takes each log's batches that are not durable yet, from their requests or else from the page cache,
//! and writes them to the journal with their positions, in one direct, synchronous write. `Log::durable_offset` then
//! advances, while the recovery point waits for the next flush. A roll needs no sync, because a replay creates the new
//! segment if it is missing. Another thread syncs the segments and frees the ring (`Journal::maintain`).
//!
//! A log that the journal does not take is flushed. Many such logs share one sync of the file system, as do the logs of
//! a checkpoint (`log_dir/log_manager/shared_sync.rs`).
//!
//! # Compaction
//!
//! The housekeeping of `ottla-node` runs the module `cleaner`. In it, `manager` lists the logs that are due by
//! their dirty ratio, `offset_map` collects the keys of a log's dirty part, `filter` decides which records of each
//! batch to keep, `output` writes them to a new segment, and `swap` replaces the old segments. Only the swap locks the
//! log, and not while it waits for the disk; readers continue to use the old files.
//!
//! # Start and stop
//!
//! `LogManager::find` lists the logs, reads their checkpoints and replays the journals, and `load` opens them in
//! parallel: first those of the coordinators' topics, before the broker accepts requests. Every other partition is
//! served as soon as its log is open, and topics that a Metadata request names go first
//! (`log_dir/log_manager/load_order.rs`). A start reads only the end of each log. Its indexes are checked when they
//! first decide something, and a producer's earlier batches are read when it retries one (`log/older_batches.rs`). At
//! shutdown all logs are synced. From 32 logs on, that is one `syncfs` where the file system supports it
//! (`log_dir/log_manager/close.rs`).
//!
//! # Backups
//!
//! `backup/staging.rs` links all files to a directory where retention and compaction cannot delete them, and then locks
//! all logs at once for a moment to note where each one ends. `store` writes the backup. A restore swaps the content of
//! data directories (`replace`), or reads the committed records of one topic (`committed`). If a backup or a repair
//! needs a roll, retention, compaction and the remote tier still take the parts as one segment (`log/split.rs`).
//!
//! # Moves between data directories
//!
//! `log/log_copy.rs` copies a log to a future log while it is written and read (`log_dir/log_manager/future_log.rs`).
//! The controller then records the new directory, and the log is locked while the last bytes are copied and the
//! directories are renamed. A crash between any two steps leaves one log with all records, for Apache Kafka as well. If
//! the old disk is lost in the meantime, what was copied becomes the log (`log_dir/log_manager/abandoned.rs`).
//!
//! # Locks
//!
//! The locks of a partition are taken in this order, which debug builds assert (`lock/order.rs`):
//!
//! | Rank | Guards | Held during I/O |
//! |---|---|---|
//! | `CatchUp` | how far a returning follower has come | yes |
//! | `Role` | a change of the role, against a truncation | yes |
//! | `Rewrite` | a segment that compaction or a repair writes anew | yes |
//! | `Names` | the names of the log's files | yes |
//! | `Flush` | a flush, from its plan to its result | yes |
//! | `Log` | the log; readers do not need it | for an append, a roll or a truncation |
//! | `Leader` | the ISR and the progress of the followers | no |
//! | `Leaf` | waiting requests, transaction guards, known damage and other small state | no |
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Which files can a power cut damage, and who repairs them? | `log/recovery.rs`, `log/inherited.rs` and `segment/index_check.rs` |
//! | What if an index, a snapshot or the leader epochs are removed or old? | `log/recovery/aborted.rs`, `log/read/abort_check.rs` and `log/recovery/epochs.rs`; `tests/log/derived.rs` tries every file |
//! | What do these checks cost if the files are not in the page cache? | `segment/batch_scan.rs` and `segment/index_stamp.rs`; `log/tests.rs` counts the reads |
//! | Why does the journal bring back nothing that was removed? | `log/journal_mark.rs` |
//! | Why is a transaction marker not counted as a record? | `segment/marker_index.rs` |
//! | How does a start notice lost records? | `log_dir/log_manager/losses.rs` |
//! | When is a gap a loss? | `log_dir/log_manager/segment_list.rs` |
//! | When do copies of deleted records go? | `journal/erasure.rs` and `removed_files.rs` in `log_dir/log_manager` |
//! | In which data directory is a partition? | `PartitionLog::dir_index` |

pub mod backup;
pub mod checkpoint;
pub mod cleaner;
pub mod error;
pub mod fs;
pub mod inspect;
mod journal;
pub mod kafka_barrier;
pub mod lock;
mod log;
pub mod log_dir;
pub mod own_files;
pub mod platform;
pub mod scrub;
mod segment;

pub use checkpoint::partition_metadata;
pub use cleaner::{CleanError, CleanStats, Cleaned, CleanerLimits, LogCleaner, LogToClean};
pub use error::{AppendError, OpenError, ReadError};
pub use fs::{File, Fs, OsFs};
pub use log::append::{AppendInfo, AppendOrigin};
pub use log::closed_segment::{ClosedSegment, SegmentFiles};
pub use log::flush::FlushPlan;
pub use log::kept_tail::TailKind;
pub use log::leader_epoch::{EpochEntry, LeaderEpochs};
pub use log::local_start::RemoteEnd;
pub use log::log_config::LogConfig;
pub use log::log_copy::{Pace, Piece};
pub use log::log_dir_failure::LogDirFailure;
pub use log::producer_state::{BatchMetadata, ProducerEntry, ProducerState};
pub use log::read::{
    AbortedTransaction, AppendedUntil, DetachedSegment, FileRange, LogReader, LogSlice, SliceBatch,
    TimestampMatch, VisitBatch,
};
pub use log::recovery::{Opening, Recovered};
pub use log::retention::{Expiry, Retention};
pub use log::truncate::remove_garbage;
pub use log::{Log, SegmentMeta};
pub use log::{append, leader_epoch, log_config, producer_state, read, retention};
pub use log_dir::log_manager::{
    Disposition, Journal, JournalStats, LoadReport, LogManager, PartitionLog, Writeback,
};
pub use log_dir::meta_properties::MetaProperties;
pub use log_dir::{LogDir, LogDirError};
pub use log_dir::{log_manager, meta_properties};
pub use segment::offset_index::OffsetPosition;
pub use segment::time_index::TimestampOffset;
pub use segment::transaction_index::AbortedTxn;
