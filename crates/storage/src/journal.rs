//! The journal of a data directory: one write to it makes the new batches of all its logs durable.
//!
//! Batches are written to their segments without a sync, and read from there. Those that have to be durable are copied
//! into the journal, a file of fixed size that is used as a ring, each with its position in its segment. Segments are
//! synced later, which frees the ring. After a crash the copies are written to the segments again, before any log is
//! opened; the usual recovery then finds whole batches, and rebuilds indexes, leader epochs and producer state from them.
//!
//! `format` describes the file, `ring` writes it, `frames` reads it, and `replay` writes its batches to their segments.
//! `log/journal_mark.rs` decides which entries still count, and `log_dir/log_manager/journal.rs` what is written and synced
//! when.

pub(crate) mod format;
mod frames;
pub(crate) mod replay;
pub(crate) mod ring;
pub(crate) mod side_files;

/// Name of the journal in its data directory.
pub const FILE_NAME: &str = crate::own_files::JOURNAL;
