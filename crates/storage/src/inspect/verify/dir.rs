//! Checks a data directory: its own files, and every log in it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_protocol::ids::{Offset, TopicPartition};

use super::{Finding, LogReport, MAX_TEXT, Remedy, Severity, unreadable, verify_log};
use crate::checkpoint::{
    self, CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, Offsets, RECOVERY_POINT_FILE,
};
use crate::fs::{EntryKind, Fs, read_small};
use crate::inspect::journal;
use crate::lock::{lock, unpoisoned};
use crate::log::recovery::Opening;
use crate::log::recovery::files::check_present;
use crate::log_dir::log_manager::check_targets;
use crate::log_dir::log_manager::losses::{PartitionDirs, had_records};
use crate::log_dir::meta_properties::{self, MetaProperties};
use crate::log_dir::{CLEAN_SHUTDOWN_FILE, DirName, LOCK_FILE};
use crate::own_files::{self, Place, Verify};

/// Result of checking a data directory.
#[derive(Clone, Debug, Default)]
pub struct DirReport {
    /// Content of `meta.properties`.
    pub meta: Option<MetaProperties>,
    /// The last shutdown was clean.
    pub clean: bool,
    /// Report for each log, by partition.
    pub logs: BTreeMap<TopicPartition, LogReport>,
    /// Findings about the directory itself.
    pub findings: Vec<Finding>,
}

impl DirReport {
    /// Whether nothing worse than a warning was found, in the directory and in all logs.
    pub fn is_sound(&self) -> bool {
        let errors = |finding: &Finding| finding.severity == Severity::Error;
        !self.findings.iter().any(errors) && self.logs.values().all(LogReport::is_sound)
    }

    /// Findings about the directory and all logs.
    pub fn all_findings(&self) -> impl Iterator<Item = &Finding> {
        let of_logs = self.logs.values().flat_map(|log| &log.findings);
        self.findings.iter().chain(of_logs)
    }

    /// Add a finding about the directory.
    pub fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }
}

/// Check the data directory at `dir`, `threads` logs at a time.
///
/// # Errors
/// The directory cannot be listed. An unreadable file is a finding.
pub fn verify_dir(fs: &dyn Fs, dir: &Path, threads: usize) -> io::Result<DirReport> {
    let entries = fs.list(dir)?;
    let mut report = DirReport::default();
    report.read(fs, dir, LOCK_FILE);
    let marker = fs.stat(&dir.join(CLEAN_SHUTDOWN_FILE))?;
    report.clean = marker.is_some_and(|marker| !marker.is_dir);
    if marker.is_some() && !report.clean {
        let what = "is a directory instead of a file".to_owned();
        report.add_error(dir.join(CLEAN_SHUTDOWN_FILE), what);
    }
    read_meta(fs, dir, &mut report);
    let recovery_points = read_offsets(fs, dir, RECOVERY_POINT_FILE, &mut report);
    let starts = read_offsets(fs, dir, LOG_START_FILE, &mut report);
    read_offsets(fs, dir, HIGH_WATERMARK_FILE, &mut report);
    read_offsets(fs, dir, CLEANER_FILE, &mut report);
    report.findings.extend(journal::verify(fs, dir, None));
    for entry in &entries {
        match own_files::find(Place::DataDir, &entry.name).map(|it| it.verify) {
            Some(Verify::Offsets) => drop(read_offsets(fs, dir, &entry.name, &mut report)),
            Some(Verify::Warning(what)) => report.add_warning(dir.join(&entry.name), what),
            Some(Verify::Nothing) | None => {}
        }
    }
    let mut logs = Vec::new();
    let mut links = Vec::new();
    for entry in entries.iter().filter(|entry| entry.kind != EntryKind::File) {
        let path = dir.join(&entry.name);
        match DirName::parse(&entry.name) {
            DirName::Log(partition) => {
                logs.push(partition);
                links.extend(entry.is_link.then_some(path));
            }
            DirName::Deleted => report.add_warning(path, "a deleted log, not yet removed"),
            DirName::Other if entry.name == own_files::JOURNAL_BARRIER => {}
            DirName::Other if report.findings.iter().any(|found| found.path == path) => {}
            DirName::Other => report.add_warning(path, "belongs to no topic"),
        }
    }
    if let Err(error) = check_targets(fs, &[dir], &links) {
        report.add_error(dir.to_owned(), error.to_string());
    }
    logs.sort();
    let openings = logs.iter().map(|partition| Opening {
        clean: report.clean,
        recovery_point: offset_of(&recovery_points, partition),
        log_start_offset: offset_of(&starts, partition),
    });
    let logs: Vec<(TopicPartition, Opening)> = logs.iter().cloned().zip(openings).collect();
    let mut present = PartitionDirs::default();
    entries.iter().for_each(|entry| present.add(&entry.name));
    for (partition, point) in &recovery_points {
        if logs
            .binary_search_by_key(&partition, |(log, _)| log)
            .is_err()
        {
            let path = dir.join(partition.to_string());
            let what = "has checkpointed offsets, but no directory";
            if had_records(partition, *point, &starts) && !present.contains(partition) {
                let what = format!(
                    "{what}: its records up to offset {point} are missing, unless it was moved to another data directory"
                );
                report.add_error(path, what);
            } else {
                report.add_warning(path, what);
            }
        }
    }
    report.logs = verify_logs(fs, dir, &logs, threads);
    Ok(report)
}

/// How the log of a partition would be opened, according to the files of its data directory.
pub fn opening_of(fs: &dyn Fs, dir: &Path, partition: &TopicPartition) -> io::Result<Opening> {
    let clean = fs.stat(&dir.join(CLEAN_SHUTDOWN_FILE))?.is_some();
    let mut ignored = DirReport::default();
    let recovery_points = read_offsets(fs, dir, RECOVERY_POINT_FILE, &mut ignored);
    let starts = read_offsets(fs, dir, LOG_START_FILE, &mut ignored);
    Ok(Opening {
        clean,
        recovery_point: offset_of(&recovery_points, partition),
        log_start_offset: offset_of(&starts, partition),
    })
}

fn offset_of(offsets: &Offsets, partition: &TopicPartition) -> Offset {
    offsets.get(partition).copied().unwrap_or(Offset(0))
}

fn verify_logs(
    fs: &dyn Fs,
    dir: &Path,
    logs: &[(TopicPartition, Opening)],
    threads: usize,
) -> BTreeMap<TopicPartition, LogReport> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(BTreeMap::new());
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1).min(logs.len()) {
            scope.spawn(|| {
                while let Some((partition, opening)) =
                    logs.get(next.fetch_add(1, Ordering::Relaxed))
                {
                    let path = dir.join(partition.to_string());
                    let report = check_present(fs, &path, Some(opening.recovery_point))
                        .and_then(|()| verify_log(fs, &path, opening))
                        .unwrap_or_else(|error| LogReport::unreadable(path, &error));
                    let mut done = lock(&done);
                    done.insert(partition.clone(), report);
                }
            });
        }
    });
    unpoisoned(done.into_inner())
}

fn read_meta(fs: &dyn Fs, dir: &Path, report: &mut DirReport) {
    let path = dir.join(meta_properties::FILE_NAME);
    let found = report.findings.len();
    let what = match report.read(fs, dir, meta_properties::FILE_NAME) {
        None if report.findings.len() > found => return,
        None => "is missing: the data directory is not formatted".to_owned(),
        Some(bytes) => match MetaProperties::parse(&String::from_utf8_lossy(&bytes)) {
            Ok(meta) => {
                report.meta = Some(meta);
                return;
            }
            Err(error) => error.to_string(),
        },
    };
    report.add_error(path, what);
}

/// Read a checkpoint file. If it is invalid, a finding is added and the result is empty.
fn read_offsets(fs: &dyn Fs, dir: &Path, file: &str, report: &mut DirReport) -> Offsets {
    checkpoint::read_offsets(fs, dir, file).unwrap_or_else(|error| {
        let path = dir.join(file);
        // If the file is a symbolic link, its target should be restored instead.
        let is_link = matches!(fs.read_link(&path), Ok(Some(_)));
        // Without recovery points all logs are scanned. Without log start offsets no log is opened.
        let severity = match file == LOG_START_FILE {
            true => Severity::Error,
            false => Severity::Warning,
        };
        report.add(Finding {
            severity,
            path,
            position: None,
            what: error.to_string(),
            remedy: (!is_link).then_some(Remedy::RemoveFile),
        });
        Offsets::new()
    })
}

impl DirReport {
    /// Read a small file. `None` if it does not exist, or if it cannot be read, which is added as an error.
    fn read(&mut self, fs: &dyn Fs, dir: &Path, file: &str) -> Option<Vec<u8>> {
        let path = dir.join(file);
        read_small(fs, &path, MAX_TEXT).unwrap_or_else(|error| {
            self.add_error(path, unreadable(&error));
            None
        })
    }

    fn add_error(&mut self, path: PathBuf, what: String) {
        self.add(Finding {
            severity: Severity::Error,
            path,
            position: None,
            what,
            remedy: None,
        });
    }

    fn add_warning(&mut self, path: PathBuf, what: &str) {
        self.add(Finding {
            severity: Severity::Warning,
            path,
            position: None,
            what: what.to_owned(),
            remedy: None,
        });
    }
}
