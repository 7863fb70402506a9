//! Writes an image to a new data directory.
//!
//! A file that no longer changes is linked to the original, or to its copy in the previous backup if that is on another
//! file system than the original, and copied if neither is possible. A copy keeps the modification time, so a file of
//! the previous backup is the same if name, size and modification time are equal and the topic id is.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::{Offset, TopicPartition};

use super::files::{data_dir_files, is_metadata, is_of_no_segment};
use super::{DirImage, LogImage, manifest, read_error, restored};
use crate::checkpoint::{self, LOG_START_FILE, Offsets, RECOVERY_POINT_FILE, partition_metadata};
use crate::fs::{
    EntryKind, Fs, OpenMode, Source, Stat, is_no_space, read_small, remove_if_exists, write_all_at,
};
use crate::inspect::FileKind;
use crate::log::leader_epoch;
use crate::log::log_config::LogConfig;
use crate::log::recovery::rebuild_indexes;
use crate::log_dir::{DirName, meta_properties};
use crate::segment::lazy_file::LogPath;
use crate::segment::{INDEX_SUFFIX, LOG_SUFFIX, Segment, TIME_INDEX_SUFFIX, file_name};

/// Maximum size of a small file that is compared with the one in the previous backup.
const MAX_SMALL_FILE: usize = 64 << 20;

/// What has been stored so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// Number of logs, including the metadata log.
    pub logs: usize,
    /// Size of the files that are shared with the data directory or an earlier backup.
    pub linked_bytes: u64,
    /// Size of the files that were copied.
    pub copied_bytes: u64,
    /// Number of new files.
    pub new_files: usize,
}

/// Stores images.
pub(super) struct Store<'a> {
    fs: &'a Arc<dyn Fs>,
    /// False once a link has failed because the originals are on another file system.
    can_link: bool,
    pub(super) stored: Stored,
    progress: &'a mut dyn FnMut(&Stored),
}

impl<'a> Store<'a> {
    /// `progress` is called after each log.
    pub(super) fn new(fs: &'a Arc<dyn Fs>, progress: &'a mut dyn FnMut(&Stored)) -> Self {
        Self {
            fs,
            can_link: true,
            stored: Stored::default(),
            progress,
        }
    }

    /// Write the data directory `to`. `previous` is the same data directory in the previous backup. Nothing is synced.
    pub(super) fn dir(
        &mut self,
        image: &DirImage,
        to: &Path,
        previous: Option<&Path>,
    ) -> io::Result<()> {
        self.fs.create_dir(to)?;
        let is_same = |previous: &&Path| {
            self.is_equal(&image.files, previous, meta_properties::FILE_NAME)
                .unwrap_or(false)
        };
        let previous = previous.filter(is_same);
        for name in data_dir_files() {
            let from = image.files.join(name);
            if let Some(stat) = self.fs.stat(&from)? {
                self.copy(&from, &to.join(name), stat.len)?;
            }
        }
        self.create(&to.join(restored::FILE_NAME), &[])?;
        let (mut starts, mut ends) = (Offsets::new(), Offsets::new());
        for log in &image.logs {
            let to = to.join(&log.name);
            let previous = previous.map(|previous| previous.join(&log.name));
            self.log(log, &to, previous.as_deref())?;
            if let Some(partition) = partition_of(log) {
                starts.insert(partition.clone(), log.start);
                ends.insert(partition, log.end);
            }
            self.stored.logs += 1;
            (self.progress)(&self.stored);
        }
        starts.retain(|_, start| *start > Offset(0));
        manifest::write(&**self.fs, to)?;
        checkpoint::write_offsets(&**self.fs, to, LOG_START_FILE, &starts)?;
        checkpoint::write_offsets(&**self.fs, to, RECOVERY_POINT_FILE, &ends)
    }

    fn log(&mut self, log: &LogImage, to: &Path, previous: Option<&Path>) -> io::Result<()> {
        self.fs.create_dir(to)?;
        let is_same = |previous: &&Path| {
            self.is_equal(&log.files, previous, partition_metadata::FILE_NAME)
                .unwrap_or(false)
        };
        let previous = previous.filter(is_same);
        let entries = self.fs.list(&log.files)?;
        let names = entries.iter().filter(|entry| entry.kind == EntryKind::File);
        let names: Vec<&str> = names.map(|entry| &*entry.name).collect();
        let bases = names.iter().filter_map(|name| match kind(name) {
            FileKind::Log(base) => Some(base),
            _ => None,
        });
        let bases: Vec<Offset> = bases.collect();
        let last = bases.iter().max().copied().unwrap_or(log.end);
        // The indexes of the metadata log are written again at each start.
        let recovered = is_metadata(&log.name);
        for name in names {
            let is_shared = match kind(name) {
                FileKind::Log(base) => base < last,
                FileKind::OffsetIndex(base) | FileKind::TimeIndex(base) => {
                    base < last && !recovered
                }
                FileKind::TransactionIndex(base) => base < last,
                // Others are replaced by the next checkpoint.
                FileKind::ProducerSnapshot(offset) => bases.contains(&offset),
                _ => is_of_no_segment(name),
            };
            if is_shared {
                let previous = previous.map(|previous| previous.join(name));
                self.share(&log.files.join(name), &to.join(name), previous.as_deref())?;
            }
            if let FileKind::Log(base) = kind(name)
                && base < last
                && recovered
            {
                self.index(to, base)?;
            }
        }
        if log.size > 0 {
            self.last_segment(log, last, to, previous)?;
        }
        for suffix in [LOG_SUFFIX, INDEX_SUFFIX, TIME_INDEX_SUFFIX] {
            self.create(&to.join(file_name(log.end, suffix)), &[])?;
        }
        let epochs = log.epochs.format();
        self.put(&epochs, leader_epoch::FILE_NAME, to, previous)
    }

    /// Store the last segment up to the end of the log.
    fn last_segment(
        &mut self,
        log: &LogImage,
        base: Offset,
        to: &Path,
        previous: Option<&Path>,
    ) -> io::Result<()> {
        let name = file_name(base, LOG_SUFFIX);
        let (from, size) = (log.files.join(&name), u64::from(log.size));
        let stat = self.fs.stat(&from)?;
        let wanted = stat.map(|stat| Stat { len: size, ..stat });
        let unchanged = previous.filter(|previous| {
            let found = self.fs.stat(&previous.join(&name));
            found.is_ok_and(|found| found.is_some() && found == wanted)
        });
        let link = |name: &String| {
            let previous = unchanged.map(|previous| previous.join(name));
            previous.is_some_and(|previous| self.fs.hard_link(&previous, &to.join(name)).is_ok())
        };
        let indexes = [INDEX_SUFFIX, TIME_INDEX_SUFFIX].map(|suffix| file_name(base, suffix));
        let is_linked = link(&name);
        let is_indexed = is_linked && !is_metadata(&log.name) && indexes.iter().all(link);
        match is_linked {
            true => self.stored.linked_bytes += size,
            false => self.copy(&from, &to.join(&name), size)?,
        }
        if !is_indexed {
            // One of them may be linked.
            for name in &indexes {
                remove_if_exists(&**self.fs, &to.join(name))?;
            }
            self.index(to, base)?;
        }
        self.aborted_transactions(log, base, to)
    }

    /// Write the transaction index of the last segment, without entries after the end of the log.
    fn aborted_transactions(&mut self, log: &LogImage, base: Offset, to: &Path) -> io::Result<()> {
        let segment = |dir: &Path| Segment::new(self.fs, &LogPath::new(dir), base, log.size, 0);
        let (from, to) = (segment(&log.files), segment(to));
        let mut found = Vec::new();
        from.txn_index.for_each(Source::Disk, |txn| {
            let belongs = txn.last_offset < log.end;
            found.extend(belongs.then_some(txn));
            belongs
        })?;
        self.stored.new_files += usize::from(!found.is_empty());
        found.iter().try_for_each(|txn| to.txn_index.append(txn))
    }

    /// Write the offset index and the time index of the segment in `dir`.
    fn index(&mut self, dir: &Path, base: Offset) -> io::Result<()> {
        let stat = self.fs.stat(&dir.join(file_name(base, LOG_SUFFIX)))?;
        // Segments are smaller than 2 GiB.
        let size = stat.map_or(0, |stat| stat.len as u32);
        let segment = Segment::new(self.fs, &LogPath::new(dir), base, size, 0);
        self.stored.new_files += 2;
        rebuild_indexes(&segment, LogConfig::default().index_interval_bytes).map_err(read_error)
    }

    /// Store a file that no longer changes.
    fn share(&mut self, from: &Path, to: &Path, previous: Option<&Path>) -> io::Result<()> {
        let stat = self.fs.stat(from)?.ok_or_else(|| missing(from))?;
        let known = previous.filter(|previous| self.fs.stat(previous).ok().flatten() == Some(stat));
        let originals = self.can_link.then_some(from).into_iter().chain(known);
        for original in originals {
            match self.fs.hard_link(original, to) {
                Ok(()) => {
                    self.stored.linked_bytes += stat.len;
                    return Ok(());
                }
                Err(error) if is_no_space(&error) => return Err(error),
                Err(error) => {
                    let never = [io::ErrorKind::CrossesDevices, io::ErrorKind::Unsupported];
                    self.can_link &= !(original == from && never.contains(&error.kind()));
                }
            }
        }
        self.copy(from, to, stat.len)
    }

    fn copy(&mut self, from: &Path, to: &Path, len: u64) -> io::Result<()> {
        self.fs.copy(from, to, len)?;
        self.stored.copied_bytes += len;
        self.stored.new_files += 1;
        Ok(())
    }

    /// Write a small file, or link the one in the previous backup if it has the same content.
    fn put(
        &mut self,
        bytes: &[u8],
        name: &str,
        to: &Path,
        previous: Option<&Path>,
    ) -> io::Result<()> {
        let previous = previous.map(|previous| previous.join(name));
        let is_same = |path: &PathBuf| {
            let found = read_small(&**self.fs, path, MAX_SMALL_FILE).ok().flatten();
            found.is_some_and(|found| found == bytes)
        };
        match previous.filter(is_same) {
            Some(previous) if self.fs.hard_link(&previous, &to.join(name)).is_ok() => Ok(()),
            _ => self.create(&to.join(name), bytes),
        }
    }

    fn create(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = self.fs.open(path, OpenMode::Truncate)?;
        self.stored.new_files += 1;
        write_all_at(&*file, &[bytes], 0)
    }

    /// Whether a small file is the same in two directories.
    fn is_equal(&self, one: &Path, other: &Path, name: &str) -> io::Result<bool> {
        let read = |dir: &Path| read_small(&**self.fs, &dir.join(name), MAX_SMALL_FILE);
        let found = read(one)?;
        Ok(found.is_some() && found == read(other)?)
    }
}

fn kind(name: &str) -> FileKind {
    FileKind::from_path(Path::new(name))
}

fn partition_of(log: &LogImage) -> Option<TopicPartition> {
    match DirName::parse(&log.name) {
        DirName::Log(partition) if !is_metadata(&log.name) => Some(partition),
        _ => None,
    }
}

fn missing(path: &Path) -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        format!("{} is gone", path.display()),
    )
}
