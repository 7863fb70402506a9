//! Deletes logs: renames their directories, and deletes the files after `file.delete.delay.ms`.
//!
//! The directory of a deleted log is renamed immediately, so that it is not mistaken for the log of a new topic with the
//! same name. If the directory is a symbolic link, the link is renamed; later the log's files in the target directory
//! are deleted and other files are kept, as in Apache Kafka. If a directory cannot be renamed, for example because it
//! is a mount point, its files are moved to a new subdirectory. Apache Kafka takes the whole data directory offline
//! instead.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{Timestamp, TopicPartition};
use uuid::Uuid;

use super::unopened::{Deleted, Found};
use super::{LogManager, PartitionLog};
use crate::checkpoint::partition_metadata;
use crate::fs::{EntryKind, Fs, size_of_dir};
use crate::lock::order::Rank;
use crate::lock::{lock, unpoisoned};
use crate::log::recovery::files::{is_of_a_log, is_removed, remove_deleted_dirs};
use crate::log::truncate::{remove_file, remove_garbage};
use crate::log_dir::{DELETE_SUFFIX, DirName, STRAY_SUFFIX, meta_properties};

/// A disk with fewer free bytes counts as full. A voter on it waits for that much room.
const FULL_BELOW: u64 = 16 << 20;

/// A log directory renamed for deletion.
pub(super) struct PendingDelete {
    pub(super) path: PathBuf,
    pub(super) due: Timestamp,
}

/// Files renamed for deletion in a log that still exists.
pub(super) struct RenamedFiles {
    files: Vec<PathBuf>,
    due: Timestamp,
}

impl LogManager {
    /// Delete a log: its directory is renamed with the suffix `-delete`, and deleted by [`LogManager::housekeeping`]
    /// after `file.delete.delay.ms`, or kept in the trash if its topic has a note. Current readers can finish. A log that
    /// is being opened is deleted afterwards. False if there is no such log.
    pub fn delete(&self, partition: &TopicPartition, now: Timestamp) -> io::Result<bool> {
        match self.unopened.delete(partition) {
            Deleted::Waiting(found) => {
                self.delete_unopened(partition, found, now)?;
                Ok(true)
            }
            Deleted::Later => Ok(true),
            Deleted::Unknown => self.delete_open(partition, now),
        }
    }

    /// Forget a failed log whose directory has disappeared, so that [`Self::create`] begins an empty one. False, and
    /// nothing changes, if anything is left of it, even a symbolic link, or if its data directory is in doubt.
    pub fn forget_vanished(&self, log: &Arc<PartitionLog>) -> bool {
        let (partition, dir) = (log.topic_partition(), log.dir_index());
        let path = self.dirs[dir].path_of(partition);
        let parent = self.dirs[dir].log_dir.path();
        let has_vanished = log.failure().is_some()
            && !log.is_offline()
            && self.is_current(log)
            && matches!(self.fs.stat(&path), Ok(None))
            && !matches!(self.fs.read_link(&path), Ok(Some(_)))
            // A disk that is no longer mounted has lost this file as well.
            && matches!(self.fs.stat(&parent.join(meta_properties::FILE_NAME)), Ok(Some(_)));
        if has_vanished {
            unpoisoned(self.logs.write()).remove(partition);
            self.end_move_of(partition);
            self.dirs[dir].logs.fetch_sub(1, Ordering::Relaxed);
        }
        has_vanished
    }

    /// Keep a log that could not be opened as a stray, so that [`Self::create`] begins an empty one. Returns its new path.
    /// Nothing changes if a second copy of the log would take more than half of the free space.
    pub fn set_aside(&self, partition: &TopicPartition) -> io::Result<Option<PathBuf>> {
        let found = self.unopened.get(partition);
        let found = found.ok_or(io::ErrorKind::NotFound)?;
        let dir = &self.dirs[found.dir];
        let needed = 2 * size_of_dir(&*self.fs, &self.dirs[found.dir].path_of(partition));
        // The copy comes to one of these two data directories.
        let emptiest = self
            .choose_dir(partition, None)
            .map_or(dir, |(it, _)| &self.dirs[it]);
        if dir.log_dir.available()?.min(emptiest.log_dir.available()?) < needed {
            let what = format!("a new copy needs {needed} free bytes");
            return Err(io::Error::new(io::ErrorKind::StorageFull, what));
        }
        let found = self.unopened.take(partition);
        let found = found.ok_or(io::ErrorKind::NotFound)?;
        let kept = (self.rename_dir(partition, found.dir, STRAY_SUFFIX))
            .inspect_err(|_| self.unopened.put_back(partition, found))?;
        self.end_move_of(partition);
        let _of_the_old_log = self.journals[found.dir].take_durable_end(partition);
        let synced = self.sync_data_dir(found.dir);
        lock(&dir.checkpoints).unopened.remove(partition);
        synced.map_err(|error| dir.failure.report_error(error))?;
        Ok(kept)
    }

    pub(super) fn delete_unopened(
        &self,
        partition: &TopicPartition,
        found: Found,
        now: Timestamp,
    ) -> io::Result<()> {
        let dir = found.dir;
        lock(&self.dirs[dir].checkpoints).unopened.remove(partition);
        self.end_move_of(partition);
        if self.keep_unopened(partition, found)? {
            return Ok(());
        }
        match self.schedule_delete(partition, dir, now) {
            // The log could not be opened because an administrator has moved its directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.dirs[dir].logs.fetch_sub(1, Ordering::Relaxed);
                Ok(())
            }
            renamed => renamed.and_then(|_| self.sync_data_dir(dir)),
        }
    }

    pub(super) fn delete_open(
        &self,
        partition: &TopicPartition,
        now: Timestamp,
    ) -> io::Result<bool> {
        let removed = {
            let mut logs = unpoisoned(self.logs.write());
            logs.remove(partition)
        };
        self.end_move_of(partition);
        let Some(removed) = removed else {
            return Ok(false);
        };
        let _names = removed.hold_names();
        // A flush that found its directory renamed would take the log for a failed one.
        let _no_flush = Rank::Flush.lock(&removed.flushing);
        let mut log = removed.lock();
        let dir = removed.dir_index();
        if let Some(id) = log.topic_id().filter(|id| self.trash.has_note(*id)) {
            let (found, size) = (log.prepare_trash(dir), removed.reader.size());
            if let Some(to) = self.keep(partition, Some(id), found, Some(size))? {
                log.set_dir(&to);
                log.retire();
                return Ok(true);
            }
        }
        let due = now.0.saturating_add(log.config().file_delete_delay_ms);
        if let Some(to) = self.schedule_delete(partition, dir, Timestamp(due))? {
            log.set_dir(&to);
        }
        log.retire();
        self.sync_data_dir(dir)?;
        Ok(true)
    }

    /// Rename a log for deletion, and schedule the deletion of its files.
    pub(super) fn schedule_delete(
        &self,
        of: &TopicPartition,
        dir: usize,
        due: Timestamp,
    ) -> io::Result<Option<PathBuf>> {
        let path = self.rename_dir(of, dir, DELETE_SUFFIX)?;
        if let Some(path) = path.clone() {
            lock(&self.pending_deletes).push(PendingDelete { path, due });
        }
        Ok(path)
    }

    /// Rename the directory of a log to a name with `suffix`, or move its files to a subdirectory with that name.
    /// Returns the new path, or `None` if there were no files to move. A rename is durable after
    /// [`Self::sync_data_dir`].
    pub(super) fn rename_dir(
        &self,
        of: &TopicPartition,
        dir: usize,
        suffix: &str,
    ) -> io::Result<Option<PathBuf>> {
        let parent = self.dirs[dir].log_dir.path();
        let from = parent.join(of.to_string());
        let name = DirName::with_suffix(of, Uuid::new_v4(), suffix);
        let to = parent.join(&name);
        let moved = match self.fs.rename(&from, &to) {
            Ok(()) => Some(to),
            Err(error) if cannot_be_renamed(&error) => move_files(&*self.fs, &from, &name)?,
            Err(error) => return Err(error),
        };
        self.dirs[dir].logs.fetch_sub(1, Ordering::Relaxed);
        Ok(moved)
    }

    pub(super) fn sync_data_dir(&self, dir: usize) -> io::Result<()> {
        self.fs.sync_dir(self.dirs[dir].log_dir.path())
    }

    /// Delete files for which `file.delete.delay.ms` has elapsed: those of deleted logs, and those of segments removed
    /// from logs. For segments the delay starts at the first call that finds them. Files that cannot be deleted are
    /// left for the next start, and the others are still deleted. On a full disk, deleted logs do not wait for the delay.
    pub fn housekeeping(&self, now: Timestamp) -> io::Result<()> {
        let is_waiting = !lock(&self.pending_deletes).is_empty();
        let dirs = self.dirs.iter().map(|dir| &dir.log_dir);
        let full = dirs.filter(|dir| is_waiting && dir.available().is_ok_and(|it| it < FULL_BELOW));
        let full: Vec<&Path> = full.map(|dir| dir.path()).collect();
        let is_due = |log: &PendingDelete| {
            log.due <= now || full.iter().any(|dir| log.path.starts_with(dir))
        };
        let due: Vec<PendingDelete> = {
            let mut pending_deletes = lock(&self.pending_deletes);
            let (due, later) = pending_deletes.drain(..).partition(is_due);
            *pending_deletes = later;
            due
        };
        if !due.is_empty() {
            self.forget_deleted_logs();
        }
        let remove = |log: PendingDelete| match remove_log(&*self.fs, &log.path) {
            // On NFS, a deleted file that is still open remains in the directory under another name until it is closed.
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                lock(&self.pending_deletes).push(log);
                Ok(())
            }
            removed => removed,
        };
        let removed: Vec<_> = due.into_iter().map(remove).collect();
        let garbage = self.remove_garbage(now);
        removed.into_iter().chain([garbage]).collect()
    }

    fn remove_garbage(&self, now: Timestamp) -> io::Result<()> {
        let mut garbage = lock(&self.garbage);
        for log in self.list() {
            let mut log = log.lock();
            let files = log.take_garbage();
            let delay = log.config().file_delete_delay_ms;
            if !files.is_empty() {
                let due = Timestamp(now.0.saturating_add(delay));
                garbage.push(RenamedFiles { files, due });
            }
        }
        let (due, later) = garbage.drain(..).partition(|garbage| garbage.due <= now);
        *garbage = later;
        let due: Vec<RenamedFiles> = due;
        due.iter()
            .try_for_each(|garbage| remove_garbage(&*self.fs, &garbage.files))
    }
}

/// Whether the error means that this directory can never be renamed: it is a mount point, or in a lower layer of an
/// overlay file system.
pub(super) fn cannot_be_renamed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ResourceBusy | io::ErrorKind::CrossesDevices
    )
}

/// Move the files in `from` to a new subdirectory `name`.
fn move_files(fs: &dyn Fs, from: &Path, name: &str) -> io::Result<Option<PathBuf>> {
    let entries = fs.list(from)?;
    let files = entries.iter().filter(|entry| entry.kind != EntryKind::Dir);
    let mut files: Vec<&str> = files.map(|entry| &*entry.name).collect();
    if files.is_empty() {
        remove_deleted_dirs(fs, from, &entries)?;
        return Ok(None);
    }
    let to = from.join(name);
    fs.create_dir(&to)?;
    // `partition.metadata` is moved last: after a crash, records without a topic id would be mistaken for those of a
    // new topic with the same name.
    files.sort_by_key(|file| *file == partition_metadata::FILE_NAME);
    for file in files {
        if file == partition_metadata::FILE_NAME {
            fs.sync_dir(from)?;
        }
        fs.rename(&from.join(file), &to.join(file))?;
    }
    fs.sync_dir(&to)?;
    fs.sync_dir(from)?;
    Ok(Some(to))
}

fn remove_log(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    let entries = match fs.list(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?,
    };
    if let Ok(Some(_)) = fs.read_link(path) {
        let files = entries
            .iter()
            .filter(|entry| is_of_a_log(&entry.name) || is_removed(&entry.name));
        for file in files.filter(|entry| entry.kind != EntryKind::Dir) {
            remove_file(fs, &path.join(&file.name))?;
        }
        return remove_file(fs, path);
    }
    for link in entries.iter().filter(|entry| entry.is_link) {
        remove_file(fs, &path.join(&link.name))?;
    }
    match fs.remove_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
