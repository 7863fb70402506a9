//! Backups of data directories, while the broker runs or after it has stopped.
//!
//! A backup has two steps:
//!
//! 1. An [`Image`] says which files and offsets belong to one moment. For a running broker, [`Staging`] takes it: it
//!    links all files to a directory next to the logs, where retention and compaction cannot delete them, and then
//!    holds all logs at once to note where each one ends. For a stopped broker, [`stopped::image`] reads it from the
//!    data directories.
//! 2. [`store`] writes the files of an image to a new data directory.
//!
//! **Nothing in a backup is ever written again**, so backups and the data directory can share files through hard links,
//! and a broker can run on a backup. Each log ends with an empty segment of its own, which takes the next records, and
//! the recovery point is the end of the log, so that a start does not repair earlier segments. Recovery scans the
//! metadata log from its start and rewrites its indexes, so these are not shared.
//!
//! A backup is restored by copying it without these empty segments ([`replace()`]). The next start recognizes that
//! ([`restored`]).

use std::io;
use std::path::PathBuf;

use ottla_protocol::ids::Offset;
use serde_json::{Value, json};

use crate::error::ReadError;
use crate::log::leader_epoch::LeaderEpochs;

mod committed;
pub mod deleted_topics;
mod destination;
mod files;
mod finished;
mod incarnation;
pub mod keep;
mod leave_out;
mod manifest;
mod prune;
pub mod read_only_tier;
pub mod replace;
pub mod restored;
mod socket;
mod staging;
pub mod stopped;
mod store;

pub use committed::Committed;
pub use destination::{Destination, DestinationError};
pub use finished::{Backup, BackupLog, next_intact};
pub use incarnation::{Incarnation, ReadFile};
pub use replace::{DOWNLOAD, DataDirs, is_former, replace};
pub use socket::SocketPath;
pub use staging::{MetadataLogFiles, Staging};
pub use store::Stored;

/// The files and offsets that belong to one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// The data directories, in the order of `log.dirs`.
    pub dirs: Vec<DirImage>,
    /// For how many microseconds appends were held.
    pub held_us: u64,
}

/// The part of an image in one data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirImage {
    /// Absolute path of the data directory.
    pub dir: PathBuf,
    /// The directory with its own files, such as `meta.properties`.
    pub files: PathBuf,
    /// The logs in it, including the metadata log.
    pub logs: Vec<LogImage>,
}

/// The part of a log that belongs to an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogImage {
    /// Name of its directory.
    pub name: String,
    /// The directory with its files. The last segment may have become longer since.
    pub files: PathBuf,
    /// Log start offset.
    pub start: Offset,
    /// Log end offset.
    pub end: Offset,
    /// Size of the last segment in bytes.
    pub size: u32,
    /// The leader epochs.
    pub epochs: LeaderEpochs,
}

impl Image {
    /// The image as JSON, without line breaks.
    pub fn to_json(&self) -> Value {
        let log = |log: &LogImage| {
            let epochs = log.epochs.format();
            json!([
                log.name,
                log.files,
                log.start.0,
                log.end.0,
                log.size,
                String::from_utf8_lossy(&epochs)
            ])
        };
        let dir = |dir: &DirImage| {
            let logs: Vec<Value> = dir.logs.iter().map(log).collect();
            json!({"dir": dir.dir, "files": dir.files, "logs": logs})
        };
        let dirs: Vec<Value> = self.dirs.iter().map(dir).collect();
        json!({"dirs": dirs, "held_us": self.held_us})
    }

    /// Parse [`Self::to_json`]. `None` if it is something else.
    pub fn from_json(json: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let log = |log: &Value| {
            Some(LogImage {
                name: text(&log[0])?,
                files: text(&log[1])?.into(),
                start: Offset(log[2].as_i64()?),
                end: Offset(log[3].as_i64()?),
                size: u32::try_from(log[4].as_u64()?).ok()?,
                epochs: LeaderEpochs::parse(log[5].as_str()?.as_bytes()).ok()?,
            })
        };
        let dir = |dir: &Value| {
            Some(DirImage {
                dir: text(&dir["dir"])?.into(),
                files: text(&dir["files"])?.into(),
                logs: dir["logs"]
                    .as_array()?
                    .iter()
                    .map(log)
                    .collect::<Option<_>>()?,
            })
        };
        let dirs = json["dirs"].as_array()?;
        Some(Self {
            dirs: dirs.iter().map(dir).collect::<Option<_>>()?,
            held_us: json["held_us"].as_u64()?,
        })
    }

    /// Number of logs, without the metadata log.
    pub fn partitions(&self) -> usize {
        let logs = self.dirs.iter().flat_map(|dir| &dir.logs);
        logs.filter(|log| !files::is_metadata(&log.name)).count()
    }
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn read_error(error: ReadError) -> io::Error {
    match error {
        ReadError::Io(error) => error,
        error => invalid(error.to_string()),
    }
}

#[cfg(test)]
mod tests;
