//! Reads the metadata log as the broker does at startup, but writes nothing and collects all errors.

use std::path::{Path, PathBuf};

use ottla_metadata::batch_file::{BatchFile, BatchFileError};
use ottla_metadata::image::{MetadataImage, MetadataProvenance};
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::quorum::Quorum;
use ottla_metadata::quorum_state::QuorumState;
use ottla_metadata::raft_batch::{Content, decode};
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::snapshot::{SnapshotId, SnapshotReader};
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_storage::fs::Fs;
use ottla_storage::inspect::FileKind;
use ottla_storage::inspect::verify::{Finding, LogReport, Remedy, Severity};

/// Content of the metadata log, as far as it can be read.
pub(super) struct OfflineLog<'a> {
    fs: &'a dyn Fs,
    dir: &'a Path,
    loader: MetadataLoader,
    /// Voters according to the control records.
    pub(super) quorum: Quorum,
    /// Content of `quorum-state`.
    pub(super) state: Option<QuorumState>,
    /// The log or its snapshot contains metadata records.
    has_records: bool,
    /// All files could be read.
    is_complete: bool,
    /// Findings.
    pub(super) findings: Vec<Finding>,
}

impl<'a> OfflineLog<'a> {
    /// Read the metadata log in `dir`. `log` is the report from checking its files.
    pub(super) fn read(fs: &'a dyn Fs, dir: &'a Path, log: &LogReport) -> Self {
        let mut found = Self {
            fs,
            dir,
            loader: MetadataLoader::new(Default::default()),
            quorum: Quorum::default(),
            state: None,
            has_records: false,
            is_complete: true,
            findings: Vec::new(),
        };
        match fs.list(dir) {
            Ok(entries) => {
                let names: Vec<String> = entries.into_iter().map(|entry| entry.name).collect();
                let next = found.read_snapshots(&names, log);
                found.read_segments(&names, next);
                found.read_quorum_state();
            }
            Err(error) => found.add_read_error(dir.to_owned(), None, error.to_string(), None),
        }
        found
    }

    /// The metadata image, or `None` if the log could not be read completely.
    pub(super) fn image(&self) -> Option<&MetadataImage> {
        self.is_complete.then(|| self.loader.latest())
    }

    /// Whether there are no metadata records yet, so that a start reads those in `bootstrap.checkpoint`.
    pub(super) fn is_empty(&self) -> bool {
        self.is_complete && !self.has_records
    }

    /// Read the latest snapshot. Returns its end offset, at which the log continues.
    fn read_snapshots(&mut self, names: &[String], log: &LogReport) -> Offset {
        let mut ids = SnapshotId::among(names, self.fs, self.dir);
        let Some(latest) = ids.pop() else {
            self.check_gap(log, Offset(0));
            return Offset(0);
        };
        // End offset of an older snapshot, or 0, from which the log could be read without the latest one.
        let mut older = (log.start == Offset(0)).then_some(Offset(0));
        for id in ids.into_iter().filter(|id| id.end_offset >= log.start) {
            let path = self.dir.join(id.file_name());
            match SnapshotReader::open(self.fs, &path) {
                Ok(_) => older = Some(id.end_offset),
                Err(error) => self.findings.push(Finding {
                    severity: Severity::Warning,
                    path,
                    position: Some(error.position),
                    what: format!("{}; a later snapshot is used instead", error.reason),
                    remedy: Some(Remedy::RemoveFile),
                }),
            }
        }
        let path = self.dir.join(latest.file_name());
        if let Err((position, what)) = self.read_snapshot(&path) {
            let is_redundant = older.is_some() && log.end >= latest.end_offset;
            let remedy = is_redundant.then_some(Remedy::RemoveFile);
            self.add_read_error(path, position, what, remedy);
        }
        self.check_gap(log, latest.end_offset);
        self.loader
            .end_snapshot(provenance(latest.end_offset.plus(-1)));
        latest.end_offset
    }

    fn read_snapshot(&mut self, path: &Path) -> Result<(), (Option<u64>, String)> {
        let (reader, head) = SnapshotReader::open(self.fs, path)
            .map_err(|error| (Some(error.position), error.reason.to_string()))?;
        head.iter().for_each(|record| self.quorum.replay(record));
        for content in reader {
            let content =
                content.map_err(|error| (Some(error.position), error.reason.to_string()))?;
            if let Content::Metadata(records) = content {
                self.has_records |= !records.is_empty();
                records
                    .iter()
                    .try_for_each(|record| self.loader.replay_snapshot(record))
                    .map_err(|error| (None, error.to_string()))?;
            }
        }
        Ok(())
    }

    fn check_gap(&mut self, log: &LogReport, snapshot_end: Offset) {
        if log.start > snapshot_end {
            let what = format!(
                "the log begins at offset {}, but the newest snapshot ends at {snapshot_end}: records are missing",
                log.start
            );
            self.add_read_error(self.dir.to_owned(), None, what, None);
        }
    }

    /// Read the log from offset `next`.
    fn read_segments(&mut self, names: &[String], next: Offset) {
        let paths = names.iter().map(|name| self.dir.join(name));
        let mut segments: Vec<_> = paths
            .filter(|path| matches!(FileKind::from_path(path), FileKind::Log(_)))
            .collect();
        segments.sort();
        for path in segments {
            if let Err((position, what)) = self.read_segment(&path, next) {
                let what = format!("the metadata log cannot be read from here on: {what}");
                self.add_read_error(path, position, what, None);
                return;
            }
        }
    }

    fn read_segment(&mut self, path: &Path, next: Offset) -> Result<(), (Option<u64>, String)> {
        let mut file = BatchFile::open(self.fs, path).map_err(|error| (None, error.to_string()))?;
        loop {
            let position = file.position();
            let failed = |what: String| (Some(position), what);
            let (header, body) = match file.next_batch() {
                Ok(Some(batch)) => batch,
                // An incomplete last batch is reported by the check of the log files.
                Ok(None) | Err(BatchFileError::Truncated) => return Ok(()),
                Err(BatchFileError::Io(error)) => return Err(failed(error.to_string())),
            };
            let content = decode(&header, &body).map_err(|error| failed(error.to_string()))?;
            match content {
                _ if header.next_offset() <= next => {}
                Content::Control(records) => {
                    records.iter().for_each(|record| self.quorum.replay(record));
                }
                Content::Metadata(records) => {
                    self.replay(&records, header.base_offset(), next)
                        .map_err(failed)?;
                }
            }
        }
    }

    fn replay(
        &mut self,
        records: &[MetadataRecord],
        base: Offset,
        next: Offset,
    ) -> Result<(), String> {
        for (offset, record) in (0..).map(|index| base.plus(index)).zip(records) {
            if offset >= next {
                self.has_records = true;
                self.loader
                    .replay(record, provenance(offset))
                    .map_err(|error| format!("offset {offset}: {error}"))?;
            }
        }
        Ok(())
    }

    fn read_quorum_state(&mut self) {
        let what = match QuorumState::read(self.fs, self.dir) {
            Ok(Some(state)) if state.epoch == LeaderEpoch(i32::MAX) => {
                "contains the highest possible epoch".to_owned()
            }
            Ok(state) => {
                self.state = state;
                return;
            }
            Err(error) => error.reason(),
        };
        let what = format!("{what}; without the file, the next start uses the epoch of the log");
        self.add_error(
            QuorumState::path(self.dir),
            None,
            what,
            Some(Remedy::RemoveFile),
        );
    }

    fn add_read_error(
        &mut self,
        path: PathBuf,
        position: Option<u64>,
        what: String,
        remedy: Option<Remedy>,
    ) {
        self.is_complete = false;
        self.add_error(path, position, what, remedy);
    }

    fn add_error(
        &mut self,
        path: PathBuf,
        position: Option<u64>,
        what: String,
        remedy: Option<Remedy>,
    ) {
        // If the file is a symbolic link, its target should be restored instead.
        let is_link = matches!(self.fs.read_link(&path), Ok(Some(_)));
        let remedy = remedy.filter(|_| !is_link);
        self.findings.push(Finding {
            severity: Severity::Error,
            path,
            position,
            what,
            remedy,
        });
    }
}

fn provenance(last_contained_offset: Offset) -> MetadataProvenance {
    MetadataProvenance {
        last_contained_offset,
        ..MetadataProvenance::EMPTY
    }
}
