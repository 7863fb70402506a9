//! Errors of log compaction. Groups of segments completed before the error remain compacted; the rest is unchanged.

use std::io;
use std::path::PathBuf;

use ottla_protocol::ids::Offset;
use ottla_protocol::record::builder::BuildError;
use ottla_protocol::record::record::RecordError;

use crate::error::{AppendError, ReadError};
use crate::fs::{is_no_space, is_out_of_descriptors};
use crate::segment::{segment_of_error, segment_of_path};

/// Why compaction of a log failed.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// The caller has cancelled it, or the log was truncated in the meantime. A later run will clean the log.
    #[error("compaction was cancelled")]
    GivenUp,
    /// The log is offline or is being deleted.
    #[error(transparent)]
    Offline(#[from] AppendError),
    /// A segment cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A file cannot be written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A batch is corrupt. It is not copied, because a new checksum would hide the corruption.
    #[error("{path} at byte {position}: {what}")]
    Corrupt {
        /// The segment file.
        path: PathBuf,
        /// Position in the file.
        position: u64,
        /// What is wrong.
        what: &'static str,
    },
    /// The records of a batch cannot be read.
    #[error("{path} at byte {position}: {error}")]
    Records {
        /// The segment file.
        path: PathBuf,
        /// Position in the file.
        position: u64,
        /// What is wrong.
        error: RecordError,
    },
    /// A batch cannot be rebuilt.
    #[error(transparent)]
    Build(#[from] BuildError),
    /// The remaining records of a group do not fit in one segment.
    #[error(
        "the compacted segment with base offset {0} would exceed the maximum size of a segment"
    )]
    TooLarge(i64),
}

impl CleanError {
    /// The base offset of the segment that it names, if it names one.
    pub fn segment(&self) -> Option<Offset> {
        match self {
            Self::Read(error) => segment_of_error(error),
            Self::Corrupt { path, .. } | Self::Records { path, .. } => segment_of_path(path),
            _ => None,
        }
    }

    /// Whether a later run may succeed. Otherwise an operator has to repair the log.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::GivenUp | Self::Offline(_) => true,
            Self::Io(error) | Self::Read(ReadError::Io(error)) => {
                is_no_space(error) || is_out_of_descriptors(error)
            }
            _ => false,
        }
    }
}
