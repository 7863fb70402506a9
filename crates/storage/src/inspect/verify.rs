//! Checks a log for damage, using only its files: checksums, the order of offsets, indexes against the batches,
//! producer snapshots, leader epochs, the topic id, and the offsets checkpointed in the data directory.
//!
//! What a crash or power failure can leave behind and recovery repairs is a warning. Damage that makes records
//! unreadable, hides them or would make deleted records reappear is an error.

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::{Offset, ProducerId, TopicId};

use crate::checkpoint::partition_metadata;
use crate::fs::{EntryKind, Fs, OpenMode, open_if_exists};
use crate::log::journal_mark::MARK_SUFFIX;
use crate::log::leader_epoch::{self, LeaderEpochs};
use crate::log::producer_state::snapshot;
use crate::log::recovery::Opening;
use crate::log::recovery::files::fault_of;
use crate::segment::{
    INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, file_name, parse_offset,
};

pub mod dir;
mod segment;

/// Maximum number of findings stored for each log. Further ones are only counted.
const MAX_FINDINGS: usize = 1000;
/// Maximum size of a text file. Larger ones are rejected.
const MAX_TEXT: usize = 64 << 20;
/// Maximum size of a producer snapshot. Larger ones are rejected.
const MAX_SNAPSHOT: usize = 512 << 20;

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The next start repairs it, or it is harmless.
    Warning,
    /// Records are damaged, missing or have overlapping offsets, or the directory is not usable.
    Error,
}

/// How to repair a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Truncate the segment at the position: the data after it cannot be read.
    Truncate,
    /// Remove this many bytes at the position from the segment: a corrupt batch, or all up to the next intact one.
    RemoveBatch(u64),
    /// Rebuild the file from the batches, during the repair or at the next start.
    Rebuild,
    /// Rename the file with the suffix `.removed`: the broker does not need it.
    RemoveFile,
}

/// A problem found in a file or directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How bad it is.
    pub severity: Severity,
    /// The file or directory.
    pub path: PathBuf,
    /// Position in the file, in bytes.
    pub position: Option<u64>,
    /// Description of the problem.
    pub what: String,
    /// How to repair it, if that is possible.
    pub remedy: Option<Remedy>,
}

/// Result of checking a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogReport {
    /// Number of segments.
    pub segments: usize,
    /// Number of whole batches.
    pub batches: u64,
    /// Number of records according to the batch headers.
    pub records: u64,
    /// Size of the `.log` files in bytes.
    pub bytes: u64,
    /// Base offset of the first segment.
    pub start: Offset,
    /// The offset after the last whole batch.
    pub end: Offset,
    /// The topic id in the directory.
    pub topic_id: Option<TopicId>,
    /// The findings, in the order of the checks.
    pub findings: Vec<Finding>,
    /// Number of findings that were not stored.
    pub more_findings: u64,
}

impl LogReport {
    /// Whether nothing worse than a warning was found.
    pub fn is_sound(&self) -> bool {
        self.more_findings == 0 && !self.has(Severity::Error)
    }

    /// The report for a log that cannot be read.
    fn unreadable(path: PathBuf, error: &io::Error) -> Self {
        let mut report = Self::default();
        report.add_finding(Severity::Error, path, unreadable(error), None);
        report
    }

    fn has(&self, severity: Severity) -> bool {
        self.findings.iter().any(|f| f.severity == severity)
    }

    fn add(&mut self, finding: Finding) {
        if self.findings.len() < MAX_FINDINGS {
            self.findings.push(finding);
        } else {
            self.more_findings += 1;
        }
    }

    fn add_finding(
        &mut self,
        severity: Severity,
        path: PathBuf,
        what: String,
        remedy: Option<Remedy>,
    ) {
        self.add(Finding {
            severity,
            path,
            position: None,
            what,
            remedy,
        });
    }
}

/// Check the log in `dir`. `opening` says how it would be opened: whether the last shutdown was clean, and its
/// checkpointed offsets. If these are unknown, the log is checked as after a clean shutdown.
///
/// # Errors
/// The directory cannot be listed. An unreadable file is a finding, and ends the check of this log.
pub fn verify_log(fs: &dyn Fs, dir: &Path, opening: &Opening) -> io::Result<LogReport> {
    let (mut names, mut report) = (BTreeSet::new(), LogReport::default());
    for entry in fs.list(dir)? {
        if let Some(fault) = fault_of(dir, &entry) {
            report.add_finding(
                Severity::Error,
                dir.join(&entry.name),
                unreadable(&fault),
                None,
            );
        } else if entry.kind == EntryKind::File {
            names.insert(entry.name);
        }
    }
    let mut check = LogCheck {
        fs,
        dir,
        opening,
        names,
        report,
        epochs: None,
        in_transaction: HashSet::new(),
    };
    if let Err(error) = check.run() {
        let what = unreadable(&error);
        check
            .report
            .add_finding(Severity::Error, dir.to_owned(), what, None);
    }
    Ok(check.report)
}

fn unreadable(error: &io::Error) -> String {
    format!("cannot be read: {error}")
}

struct LogCheck<'a> {
    fs: &'a dyn Fs,
    dir: &'a Path,
    opening: &'a Opening,
    names: BTreeSet<String>,
    report: LogReport,
    /// `None` if they cannot be read.
    epochs: Option<LeaderEpochs>,
    /// The producers with records of a transaction whose marker has not come yet.
    in_transaction: HashSet<ProducerId>,
}

impl LogCheck<'_> {
    fn run(&mut self) -> io::Result<()> {
        self.read_topic_id()?;
        self.read_epochs()?;
        self.check_segments()?;
        self.check_snapshots()?;
        self.check_checkpointed_offsets();
        self.check_temporary_files();
        Ok(())
    }

    fn read_topic_id(&mut self) -> io::Result<()> {
        match partition_metadata::read(self.fs, self.dir) {
            Ok(None) if self.names.contains(partition_metadata::FILE_NAME) => self.report.add_finding(
                Severity::Warning,
                self.dir.join(partition_metadata::FILE_NAME),
                "was not written to its end: the next start writes it again, but Apache Kafka does not start with it".to_owned(),
                Some(Remedy::RemoveFile),
            ),
            Ok(id) => self.report.topic_id = id,
            Err(crate::error::OpenError::Io { error, .. }) => return Err(error),
            Err(_) => self.report.add_finding(
                Severity::Error,
                self.dir.join(partition_metadata::FILE_NAME),
                "has no topic id: the broker does not open the log".to_owned(),
                Some(Remedy::RemoveFile),
            ),
        }
        Ok(())
    }

    fn read_epochs(&mut self) -> io::Result<()> {
        let path = self.dir.join(leader_epoch::FILE_NAME);
        let bytes = crate::fs::read_small(self.fs, &path, MAX_TEXT)?.unwrap_or_default();
        match LeaderEpochs::parse(&bytes) {
            Ok(epochs) => self.epochs = Some(epochs),
            Err(error) => self.report.add_finding(
                Severity::Error,
                path,
                error.to_string(),
                Some(Remedy::Rebuild),
            ),
        }
        Ok(())
    }

    fn check_segments(&mut self) -> io::Result<()> {
        let logs = self.names.iter();
        let logs = logs.filter_map(|name| parse_offset(name.strip_suffix(LOG_SUFFIX)?));
        let bases: Vec<Offset> = logs.collect();
        self.report.segments = bases.len();
        self.report.start = bases.first().copied().unwrap_or(Offset(0));
        self.report.end = self.report.start;
        for (index, base) in bases.iter().enumerate() {
            if index > 0 {
                self.check_continuity(*base);
            }
            let active = index + 1 == bases.len();
            segment::check(self, *base, active)?;
        }
        self.check_orphaned_indexes(&bases);
        Ok(())
    }

    /// Check that the segment at `base` does not overlap the previous one, and that there is no gap, except one that
    /// compaction may have left.
    fn check_continuity(&mut self, base: Offset) {
        let end = self.report.end;
        let path = self.dir.join(file_name(base, LOG_SUFFIX));
        if base < end {
            let what = format!("starts at offset {base}, but the previous segment ends at {end}");
            self.report.add_finding(Severity::Error, path, what, None);
        } else if base > end {
            let what = format!(
                "no records between offset {end} and {base}: removed by compaction, or lost"
            );
            self.report.add_finding(Severity::Warning, path, what, None);
        }
    }

    fn check_orphaned_indexes(&mut self, bases: &[Offset]) {
        for name in &self.names {
            let suffixes = [INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX];
            let base = suffixes
                .iter()
                .find_map(|suffix| parse_offset(name.strip_suffix(suffix)?));
            let Some(base) = base.filter(|base| bases.binary_search(base).is_err()) else {
                continue;
            };
            let path = self.dir.join(name);
            // A crash while the segment is deleted can leave the index behind; a clean shutdown cannot.
            let is_data_loss = self.opening.clean && base >= self.opening.log_start_offset;
            let (severity, what) = match is_data_loss {
                true => (
                    Severity::Error,
                    "its segment is missing, with all of its records",
                ),
                false => (Severity::Warning, "an index without a segment"),
            };
            let remedy = Some(Remedy::RemoveFile);
            self.report
                .add_finding(severity, path, what.to_owned(), remedy);
        }
    }

    fn check_snapshots(&mut self) -> io::Result<()> {
        let names = self.names.iter();
        let offsets = names.filter_map(|name| snapshot::parse_file_name(name));
        for at in offsets.collect::<Vec<_>>() {
            let path = self.dir.join(snapshot::file_name(at));
            let bytes = crate::fs::read_small(self.fs, &path, MAX_SNAPSHOT)?;
            let what = match snapshot::decode(&bytes.unwrap_or_default()) {
                Err(error) => error.to_string(),
                Ok(_) if at > self.report.end => {
                    format!(
                        "is for offset {at}, but the log ends at {}",
                        self.report.end
                    )
                }
                Ok(producers) => {
                    let beyond = |last: &Offset| *last >= at;
                    let offsets = producers.iter().flat_map(|(_, entry)| &entry.batches);
                    match offsets.map(|batch| batch.last_offset).find(beyond) {
                        Some(last) => format!("contains a batch that ends at offset {last}"),
                        None => continue,
                    }
                }
            };
            // The latest snapshots are not synced, because recovery can use an older one. After a clean shutdown all
            // are complete.
            let severity = match self.opening.clean {
                true => Severity::Error,
                false => Severity::Warning,
            };
            self.report
                .add_finding(severity, path, what, Some(Remedy::Rebuild));
        }
        Ok(())
    }

    /// Check that the checkpointed offsets are within the log.
    fn check_checkpointed_offsets(&mut self) {
        let (start, end) = (self.report.start, self.report.end);
        let checkpointed = [
            ("recovery point", self.opening.recovery_point),
            ("log start offset", self.opening.log_start_offset),
        ];
        for (what, offset) in checkpointed {
            if offset > end {
                let what = format!(
                    "the checkpointed {what} is {offset}, but the log ends at {end}: records are missing"
                );
                self.report
                    .add_finding(Severity::Error, self.dir.to_owned(), what, None);
            }
        }
        let recovery_point = self.opening.recovery_point;
        if self.opening.clean && recovery_point > start && recovery_point < end {
            let what =
                format!("closed cleanly at offset {recovery_point}, but the log ends at {end}");
            self.report
                .add_finding(Severity::Warning, self.dir.to_owned(), what, None);
        }
    }

    fn check_temporary_files(&mut self) {
        let known = [
            (".deleted", "renamed for deletion"),
            (".cleaned", "incomplete output of compaction"),
            (
                ".swap",
                "complete output of compaction; the next start replaces the old segments with it",
            ),
            (".tmp", "incomplete temporary file"),
        ];
        for name in self
            .names
            .iter()
            .filter(|name| !name.ends_with(MARK_SUFFIX))
        {
            let found = known.iter().find(|(suffix, _)| name.ends_with(suffix));
            if let Some((_, what)) = found {
                let path = self.dir.join(name);
                self.report
                    .add_finding(Severity::Warning, path, (*what).to_owned(), None);
            }
        }
    }

    /// Severity of damage at `offset`. It is a warning if recovery will scan that part of the log and truncate it
    /// there.
    fn severity_at(&self, offset: Offset) -> Severity {
        match self.opening.clean || offset < self.opening.recovery_point {
            true => Severity::Error,
            false => Severity::Warning,
        }
    }

    fn open(&self, name: &str) -> io::Result<Option<std::sync::Arc<dyn crate::fs::File>>> {
        if !self.names.contains(name) {
            return Ok(None);
        }
        open_if_exists(self.fs, &self.dir.join(name), OpenMode::Read)
    }
}
