//! Health of the data directories: disk space left for producers, and failed directories.
//!
//! They are checked once a second. The partitions in a failed directory stay offline until the next start. The broker
//! keeps running with the other directories, unless the metadata log directory or all directories have failed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_config::BrokerConfig;
use ottla_protocol::ids::Timestamp;
use ottla_storage::{Journal, LogDirFailure, LogManager};
use ottla_telemetry::log::Repeats;
use ottla_telemetry::{Name, Page};

use crate::disk_space::{Change, DiskSpace};

/// A full disk is logged at most once in this time, together with its recovery.
const SPACE_LINE_EVERY_MS: i64 = 60_000;

/// All data directories of this broker.
#[derive(Debug)]
pub struct LogDirs {
    /// In the same order as in the log manager.
    dirs: Vec<Dir>,
    /// Directories that could not be opened.
    lost: Vec<PathBuf>,
    metadata_dir: PathBuf,
}

#[derive(Debug)]
struct Dir {
    path: PathBuf,
    space: Arc<DiskSpace>,
    space_lines: Repeats,
    journal: Arc<Journal>,
    failure: Arc<LogDirFailure>,
    /// The failure has been logged.
    failure_logged: AtomicBool,
    /// The start has found that acknowledged records may be missing.
    has_lost_records: AtomicBool,
}

/// Whether a data directory can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDirState {
    /// For everything.
    Available,
    /// Not for the records of producers.
    Full,
    /// Not until it is repaired and the broker restarted.
    Failed,
}

/// Why the broker must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fatal {
    /// The metadata log directory has failed.
    #[error("the metadata log directory {0} has failed: the broker stops")]
    MetadataDir(PathBuf),
    /// All directories have failed.
    #[error("all data directories have failed: the broker stops")]
    NoneLeft,
}

impl LogDirs {
    /// The directories of `logs`, and those in `lost` that could not be opened.
    pub fn new(config: &BrokerConfig, logs: &LogManager, lost: Vec<PathBuf>) -> Self {
        let reserve = u64::try_from(config.ottla.ottla_disk_reserve_bytes).unwrap_or(0);
        let dirs = logs.dirs().zip(logs.dir_failures()).zip(logs.journals());
        let dirs = dirs.enumerate().map(|(index, ((dir, failure), journal))| {
            let total = dir.total().unwrap_or(u64::MAX);
            Dir {
                path: dir.path().to_owned(),
                space: Arc::new(DiskSpace::new(reserve, total)),
                space_lines: Repeats::new(SPACE_LINE_EVERY_MS),
                journal: Arc::clone(journal),
                failure: Arc::clone(failure),
                failure_logged: AtomicBool::new(false),
                has_lost_records: AtomicBool::new(logs.has_found_loss_in(index)),
            }
        });
        Self {
            dirs: dirs.collect(),
            lost,
            metadata_dir: config.metadata_log_dir(),
        }
    }

    /// Disk space of one directory, by its index in the log manager.
    pub fn space(&self, dir: usize) -> &Arc<DiskSpace> {
        &self.dirs[dir].space
    }

    /// Whether any directory has failed. A log that is not found may be in it.
    pub(crate) fn any_lost(&self) -> bool {
        self.offline() > 0
    }

    /// Check all directories for failures and disk space.
    ///
    /// # Errors
    /// The broker must stop.
    pub fn check(&self, logs: &LogManager, now: Timestamp) -> Result<(), Fatal> {
        logs.fail_missing_dirs();
        let mut online = 0;
        for (index, (dir, log_dir)) in self.dirs.iter().zip(logs.dirs()).enumerate() {
            (dir.has_lost_records).store(logs.has_found_loss_in(index), Ordering::Relaxed);
            if let Some(error) = dir.failure.error() {
                dir.log_failure(error);
                if dir.path == self.metadata_dir {
                    return Err(Fatal::MetadataDir(dir.path.clone()));
                }
                continue;
            }
            online += 1;
            let Ok(mut available) = log_dir.available() else {
                continue;
            };
            if dir.space.is_short(available) && !dir.space.is_full() {
                logs.release_reserves(index);
                available = log_dir.available().unwrap_or(available);
            }
            if let Some(change) = dir.space.observe(available) {
                dir.log_space(change, available, now);
            }
        }
        match online {
            0 => Err(Fatal::NoneLeft),
            _ => Ok(()),
        }
    }

    /// Number of failed directories.
    pub fn offline(&self) -> usize {
        let failed = self.dirs.iter().filter(|dir| dir.failure.error().is_some());
        self.lost.len() + failed.count()
    }

    /// Every directory, and whether it has failed or is full.
    pub fn states(&self) -> impl Iterator<Item = (&Path, LogDirState)> {
        let known = self.dirs.iter().map(|dir| {
            let state = match dir.failure.error() {
                Some(_) => LogDirState::Failed,
                None if dir.space.is_full() => LogDirState::Full,
                None => LogDirState::Available,
            };
            (dir.path.as_path(), state)
        });
        let lost = self.lost.iter();
        known.chain(lost.map(|path| (path.as_path(), LogDirState::Failed)))
    }

    /// The directories that may lack acknowledged records, as far as this process has found.
    pub(crate) fn with_lost_records(&self) -> impl Iterator<Item = &Path> {
        let dirs = self.dirs.iter();
        let dirs = dirs.filter(|dir| dir.has_lost_records.load(Ordering::Relaxed));
        dirs.map(|dir| dir.path.as_path())
    }

    /// Report the metrics of disk space and journal for each directory.
    pub fn collect(&self, page: &mut Page) {
        for dir in &self.dirs {
            let path = dir.path.to_string_lossy();
            let has_lost_records = dir.has_lost_records.load(Ordering::Relaxed);
            page.flag(Name::LogDirRecordsLost, &[&path], has_lost_records);
            page.flag(Name::LogDirFull, &[&path], dir.space.is_full());
            page.integer(Name::LogDirRefused, &[&path], dir.space.refused());
            let journal = dir.journal.stats();
            page.integer(Name::JournalSize, &[&path], journal.size);
            page.integer(Name::JournalUsed, &[&path], journal.used);
            page.integer(Name::JournalWrites, &[&path], journal.writes);
            page.integer(Name::JournalWritten, &[&path], journal.written);
            page.integer(Name::JournalFull, &[&path], journal.times_full);
        }
    }
}

impl Dir {
    fn log_failure(&self, error: &std::io::Error) {
        if !self.failure_logged.swap(true, Ordering::Relaxed) {
            let dir = display(&self.path);
            ottla_runtime::error!(%dir, %error, "data directory has failed: its partitions are offline until the disk is repaired and mounted again, and the broker restarted");
        }
    }

    fn log_space(&self, change: Change, available: u64, now: Timestamp) {
        let (dir, reserve) = (display(&self.path), self.space.reserve());
        match change {
            Change::Full => {
                if let Some(suppressed) = self.space_lines.pass(now) {
                    ottla_runtime::warn!(%dir, available, reserve, suppressed, "disk full up to ottla.disk.reserve.bytes: produce requests are rejected with a retriable error, other writes continue");
                }
            }
            Change::Available => {
                ottla_runtime::info!(%dir, available, reserve, "disk space available again: produce requests are accepted");
            }
        }
    }
}

fn display(path: &Path) -> std::path::Display<'_> {
    path.display()
}
