//! A backup that has been written: what it contains, and whether it is still complete. Nothing here writes.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::{Offset, TopicPartition};

use super::files::is_backup;
use super::{invalid, manifest};
use crate::checkpoint::{LOG_START_FILE, Offsets, RECOVERY_POINT_FILE, read_offsets};
use crate::fs::{EntryKind, Fs, OpenMode, read_small};
use crate::inspect::{Batch, BatchWalk, FileKind};
use crate::log_dir::meta_properties::{self, MetaProperties};
use crate::log_dir::{DirName, METADATA_TOPIC, in_use};

const MAX_META_PROPERTIES: usize = 64 << 10;

/// A backup on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// Its directory.
    pub path: PathBuf,
    /// Its data directories, in the order of `log.dirs`; at least one.
    pub dirs: Vec<PathBuf>,
}

/// A log in a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupLog {
    /// Its partition.
    pub partition: TopicPartition,
    /// Its directory.
    pub dir: PathBuf,
    /// Base offsets and paths of the segments, in order.
    pub segments: Vec<(Offset, PathBuf)>,
    /// Log start offset. The first segment may have deleted records before it.
    pub start: Offset,
    /// Log end offset.
    pub end: Offset,
}

impl Backup {
    /// The backup in the directory `path`; `None` if that has no data directory.
    pub fn at(fs: &dyn Fs, path: &Path) -> io::Result<Option<Self>> {
        let is_data_dir = |dir: &Path| -> io::Result<bool> {
            let is_dir = fs.stat(dir)?.is_some_and(|stat| stat.is_dir);
            Ok(is_dir && fs.stat(&dir.join(meta_properties::FILE_NAME))?.is_some())
        };
        if !fs.stat(path)?.is_some_and(|stat| stat.is_dir) {
            return Ok(None);
        }
        let mut dirs = Vec::new();
        if is_data_dir(path)? {
            dirs.push(path.to_owned());
        } else {
            while is_data_dir(&path.join((dirs.len() + 1).to_string()))? {
                dirs.push(path.join((dirs.len() + 1).to_string()));
            }
        }
        let path = path.to_owned();
        Ok((!dirs.is_empty()).then_some(Self { path, dirs }))
    }

    /// The backups in `dir`, the oldest first.
    pub fn list(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<Self>> {
        let mut names = Vec::new();
        for entry in fs.list(dir)? {
            if is_backup(&entry.name) {
                let at =
                    names.partition_point(|name: &String| age_order(name) < age_order(&entry.name));
                names.insert(at, entry.name);
            }
        }
        let mut backups = Vec::new();
        for name in names {
            backups.extend(Self::at(fs, &dir.join(name))?);
        }
        Ok(backups)
    }

    /// The cluster and node of which it is a backup.
    pub fn meta(&self, fs: &dyn Fs) -> io::Result<MetaProperties> {
        let path = self.dirs[0].join(meta_properties::FILE_NAME);
        let bytes = read_small(fs, &path, MAX_META_PROPERTIES)?.unwrap_or_default();
        MetaProperties::parse(&String::from_utf8_lossy(&bytes))
            .map_err(|error| invalid(format!("{}: {error}", path.display())))
    }

    /// A message with the process that runs on the backup, if there is one.
    pub fn in_use(&self) -> io::Result<Option<String>> {
        in_use(&self.dirs[0])
    }

    /// The directory of the metadata log.
    ///
    /// # Errors
    /// There is none.
    pub fn metadata_log(&self, fs: &dyn Fs) -> io::Result<PathBuf> {
        let name = format!("{METADATA_TOPIC}-0");
        for dir in &self.dirs {
            if fs.stat(&dir.join(&name))?.is_some() {
                return Ok(dir.join(name));
            }
        }
        let path = self.dirs[0].join(name);
        Err(invalid(format!("{} is missing", path.display())))
    }

    /// The logs of one topic, or of all topics and the metadata, in no particular order.
    pub fn logs(&self, fs: &dyn Fs, topic: Option<&str>) -> io::Result<Vec<BackupLog>> {
        let mut logs = Vec::new();
        for data_dir in &self.dirs {
            let starts = read_offsets(fs, data_dir, LOG_START_FILE)?;
            let ends = read_offsets(fs, data_dir, RECOVERY_POINT_FILE)?;
            for entry in fs.list(data_dir)? {
                let DirName::Log(partition) = DirName::parse(&entry.name) else {
                    continue;
                };
                if entry.kind == EntryKind::File || topic.is_some_and(|one| one != partition.topic)
                {
                    continue;
                }
                let dir = data_dir.join(&entry.name);
                let segments = segments(fs, &dir)?;
                let first = segments.first().map_or(Offset(0), |(base, _)| *base);
                let last = segments.last().map_or(Offset(0), |(base, _)| *base);
                logs.push(BackupLog {
                    start: starts.get(&partition).map_or(first, |at| first.max(*at)),
                    end: ends.get(&partition).map_or(last, |at| last.max(*at)),
                    partition,
                    dir,
                    segments,
                });
            }
        }
        Ok(logs)
    }

    /// The logs that start below their first segment, each with its start offset. If their topic is tiered, only the
    /// remote tier has those records.
    pub fn logs_with_remote_start(&self, fs: &dyn Fs) -> io::Result<Vec<(BackupLog, Offset)>> {
        let mut starts = Offsets::new();
        for dir in &self.dirs {
            starts.extend(read_offsets(fs, dir, LOG_START_FILE)?);
        }
        let logs = self.logs(fs, None)?.into_iter().filter_map(|log| {
            let start = starts.get(&log.partition).copied().unwrap_or(Offset(0));
            (start < log.start && log.partition.topic != METADATA_TOPIC).then_some((log, start))
        });
        Ok(logs.collect())
    }

    /// Check that no log or segment is missing, of the metadata and of one topic or all. No records are read.
    ///
    /// # Errors
    /// Names the first file that is missing or too short.
    pub fn check_complete(&self, fs: &dyn Fs, topic: Option<&str>) -> io::Result<()> {
        let is_wanted = |of: &str| of == METADATA_TOPIC || topic.is_none_or(|topic| topic == of);
        self.metadata_log(fs)?;
        for dir in &self.dirs {
            manifest::check(fs, dir, &|log| {
                log.rsplit_once('-').is_none_or(|(of, _)| is_wanted(of))
            })?;
            for partition in read_offsets(fs, dir, RECOVERY_POINT_FILE)?.keys() {
                let path = dir.join(partition.to_string());
                if is_wanted(&partition.topic) && fs.stat(&path)?.is_none() {
                    return Err(invalid(format!("{} is missing", path.display())));
                }
            }
        }
        Ok(())
    }

    /// Check the batches of all segments.
    ///
    /// # Errors
    /// Names the first one that is damaged.
    pub fn check_batches(&self, fs: &dyn Fs) -> io::Result<()> {
        let logs = self.logs(fs, None)?;
        let mut segments = logs.iter().flat_map(|log| &log.segments);
        segments.try_for_each(|(base, path)| check_segment(fs, path, *base))
    }

    /// Check the batches of all segments that the backup does not share with an `older` one. If they are intact, it is
    /// at least as good as that one.
    pub(super) fn check_since(&self, fs: &dyn Fs, older: &Self) -> io::Result<()> {
        for log in self.logs(fs, None)? {
            for (base, path) in &log.segments {
                let known = path.strip_prefix(&self.path).unwrap_or(path);
                if fs.stat(&older.path.join(known)).ok().flatten() != fs.stat(path)? {
                    check_segment(fs, path, *base)?;
                }
            }
        }
        Ok(())
    }
}

/// The time in the name of a backup, and what follows it.
pub(super) fn split_name(name: &str) -> (&str, &str) {
    let time = "2026-12-22T22-50-00Z".len();
    name.split_at_checked(time).unwrap_or((name, ""))
}

/// Backups of the same second are numbered.
pub(super) fn age_order(name: &str) -> (&str, usize, &str) {
    let (time, number) = split_name(name);
    (time, number.len(), number)
}

/// The segments of the log in `dir`, in order.
pub(super) fn segments(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<(Offset, PathBuf)>> {
    let mut segments = Vec::new();
    for entry in fs.list(dir)? {
        let path = dir.join(entry.name);
        if let FileKind::Log(base) = FileKind::from_path(&path) {
            segments.push((base, path));
        }
    }
    segments.sort_unstable_by_key(|(base, _)| *base);
    Ok(segments)
}

fn check_segment(fs: &dyn Fs, path: &Path, base: Offset) -> io::Result<()> {
    let file = fs.open(path, OpenMode::Read)?;
    let mut walk = BatchWalk::new(&*file, base)?;
    while next_intact(&mut walk, path)?.is_some() {}
    Ok(())
}

/// The next batch of the segment at `path`, or `None` at its end.
///
/// # Errors
/// What follows is no batch, or its checksum is wrong.
pub fn next_intact(walk: &mut BatchWalk<'_>, path: &Path) -> io::Result<Option<Batch>> {
    let position = walk.position();
    let what = match walk.next_batch()? {
        Some(batch) if walk.has_valid_crc(&batch)? => return Ok(Some(batch)),
        Some(_) => "the checksum of the batch is wrong".to_owned(),
        None => match walk.fault()? {
            Some(what) => what,
            None => return Ok(None),
        },
    };
    let what = format!("{} at byte {position}: {what}", path.display());
    Err(invalid(what))
}
