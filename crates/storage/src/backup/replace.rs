//! Replaces the content of data directories with a copy of a backup. Nothing is deleted.
//!
//! A data directory may be a mount point, and its parent may belong to another user, so everything happens inside it:
//!
//! 1. The backup is copied to a subdirectory. A failure up to here has changed nothing.
//! 2. `meta.properties` is replaced by one that no broker accepts, so that none starts on a mixture.
//! 3. All old entries, including files that this module does not know, move to a subdirectory `before-restore-...`.
//! 4. The copy moves up, its `meta.properties` last.
//!
//! After a crash the same steps are run again. Both subdirectories are named like strays, which brokers leave alone, also
//! those of Apache Kafka.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::Offset;

use super::destination::sync_all;
use super::files::{is_metadata, stays_behind};
use super::finished::{Backup, segments};
use super::{invalid, manifest, restored};
use crate::fs::{
    EntryKind, FileSystemSync, Fs, LockError, LockGuard, create_durably, read_small,
    write_atomically,
};
use crate::log::producer_state::snapshot;
use crate::log_dir::meta_properties::{FILE_NAME as META, MetaProperties};
use crate::log_dir::{DirName, LOCK_FILE, STRAY_SUFFIX};
use crate::segment::{SUFFIXES, file_name};

const COPY: &str = "restore-0.unfinished-stray";
/// The directory in a data directory to which a backup may be downloaded. It stays where it is.
pub const DOWNLOAD: &str = "restore-0.download-stray";
/// The name of the directory with the old entries continues with the time.
const ASIDE: &str = "before-restore-0.";
/// Content of `meta.properties` in steps 2 to 4. A broker prints this value. In step 3 the next line names the directory.
const INTERRUPTED: &str = "version=(a restore was interrupted: run ottla restore again)\n";
const ASIDE_KEY: &str = "before.restore=";
const MAX_META: usize = 64 << 10;

/// The directories of a broker.
#[derive(Clone, Debug)]
pub struct DataDirs {
    /// `log.dirs`, and then `metadata.log.dir` if it is none of them.
    pub dirs: Vec<PathBuf>,
    /// Index of the one with the metadata log.
    pub of_metadata: usize,
    /// `meta.properties` for a metadata directory that is not in `log.dirs`, and so not in a backup.
    pub separate: Option<MetaProperties>,
}

/// Restore a backup that has a data directory for each of `log.dirs`. Returns the directories with what was there before,
/// whose names contain `time`. `progress` is called with the size of each file.
///
/// # Errors
/// A directory is in use or is no data directory, or a file cannot be read or written. The message says if anything has
/// changed.
pub fn replace(
    fs: &dyn Fs,
    backup: &Backup,
    to: &DataDirs,
    time: &str,
    progress: &mut dyn FnMut(u64),
) -> io::Result<Vec<PathBuf>> {
    let explained =
        |error: io::Error, what: &str| io::Error::new(error.kind(), format!("{error}; {what}"));
    let unchanged = |error| explained(error, "nothing is changed");
    let _locks = lock(fs, &to.dirs).map_err(unchanged)?;
    let mut copier = Copier {
        fs,
        may_share: manifest::is_untouched(fs, &backup.dirs[0]).map_err(unchanged)?,
        files: 0,
        progress,
    };
    if let Err(error) = copier.all(backup, to) {
        for dir in &to.dirs {
            // The next restore tries again.
            let _left = fs.remove_dir(&dir.join(COPY));
        }
        return Err(unchanged(error));
    }
    swap(fs, &to.dirs, time).map_err(|error| explained(error, "run the restore again"))
}

fn lock(fs: &dyn Fs, dirs: &[PathBuf]) -> io::Result<Vec<Box<dyn LockGuard>>> {
    for dir in dirs {
        if fs.stat(dir)?.is_none() {
            continue;
        }
        let entries = fs.list(dir)?;
        let is_data_dir = (entries.iter())
            .any(|entry| [META, LOCK_FILE].contains(&&*entry.name) || is_metadata(&entry.name));
        if !is_data_dir && let Some(other) = entries.iter().find(|entry| !stays(&entry.name)) {
            return Err(invalid(format!(
                "{} is no data directory, and is not empty: it has {}",
                dir.display(),
                other.name
            )));
        }
    }
    let mut locks = Vec::new();
    for dir in dirs {
        create_durably(fs, dir)?;
        locks.push(fs.lock(&dir.join(LOCK_FILE)).map_err(|error| match error {
            LockError::Held(_) => io::Error::other(format!("{} is in use", dir.display())),
            LockError::Io(error) => error,
        })?);
    }
    Ok(locks)
}

/// Whether an entry of a data directory is neither moved aside nor copied from a backup.
fn stays(name: &str) -> bool {
    [LOCK_FILE, COPY, DOWNLOAD, "lost+found"].contains(&name) || is_former(Path::new(name))
}

/// Whether this directory has the former content of the data directory that it is in.
pub fn is_former(dir: &Path) -> bool {
    let name = dir.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with(ASIDE) && name.ends_with(STRAY_SUFFIX))
}

/// Step 1.
struct Copier<'a> {
    fs: &'a dyn Fs,
    /// No broker has run on the backup, so no recovery will write to its segments.
    may_share: bool,
    files: usize,
    progress: &'a mut dyn FnMut(u64),
}

impl Copier<'_> {
    fn all(&mut self, backup: &Backup, to: &DataDirs) -> io::Result<()> {
        let fs = self.fs;
        for (index, dir) in to.dirs.iter().enumerate() {
            let copy = dir.join(COPY);
            if fs.stat(&copy)?.is_some() {
                fs.remove_dir(&copy)?;
            }
            fs.create_dir(&copy)?;
            let file_system = FileSystemSync::open(fs, &copy);
            if let Some(from) = backup.dirs.get(index) {
                self.data_dir(from, &copy)?;
            } else if let Some(meta) = &to.separate {
                write_atomically(fs, &copy.join(META), meta.format().as_bytes())?;
            }
            if index == to.of_metadata {
                let from = backup.metadata_log(fs)?;
                self.log(&from, &copy.join(from.file_name().unwrap_or_default()))?;
            }
            sync_all(fs, &file_system, &copy, self.files)?;
            fs.sync_dir(dir)?;
        }
        Ok(())
    }

    fn data_dir(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        for entry in self.fs.list(from)? {
            let name = entry.name.as_str();
            if stays(name) || stays_behind(name) || is_metadata(name) || name.ends_with(".sock") {
                continue;
            }
            match (entry.kind, DirName::parse(name)) {
                (EntryKind::File, _) => self.file(&from.join(name), &to.join(name), false)?,
                (_, DirName::Log(_)) => self.log(&from.join(name), &to.join(name))?,
                _ => {}
            }
        }
        write_atomically(self.fs, &to.join(restored::FILE_NAME), &[])
    }

    /// Segments before the last one never change, so they are shared if the file system allows it.
    fn log(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.fs.create_dir(to)?;
        let mut closed = segments(self.fs, from)?;
        let added = self.added_segment(from, &closed)?;
        if added.is_some() {
            closed.pop();
        }
        closed.pop();
        let is_added = |name: &str| {
            added.is_some_and(|base| {
                SUFFIXES
                    .iter()
                    .any(|suffix| name == file_name(base, suffix))
            })
        };
        for (_, path) in &closed {
            self.file(
                path,
                &to.join(path.file_name().unwrap_or_default()),
                self.may_share,
            )?;
        }
        for entry in self.fs.list(from)? {
            let copy = to.join(&entry.name);
            if entry.kind != EntryKind::Dir
                && !is_added(&entry.name)
                && self.fs.stat(&copy)?.is_none()
            {
                self.file(&from.join(&entry.name), &copy, false)?;
            }
        }
        Ok(())
    }

    /// The base offset of the empty segment that the backup has put at the end of a partition's log. It is left out, so
    /// that the log goes on in the segment that was active: retention and compaction would otherwise take that one early.
    /// A segment that the log has rolled itself has a producer snapshot.
    fn added_segment(&self, log: &Path, all: &[(Offset, PathBuf)]) -> io::Result<Option<Offset>> {
        let [.., _, (base, path)] = all else {
            return Ok(None);
        };
        let name = log.file_name().unwrap_or_default().to_string_lossy();
        let is_added = !is_metadata(&name)
            && self.fs.stat(path)?.is_some_and(|stat| stat.len == 0)
            && self
                .fs
                .stat(&log.join(snapshot::file_name(*base)))?
                .is_none();
        Ok(is_added.then_some(*base))
    }

    fn file(&mut self, from: &Path, to: &Path, may_share: bool) -> io::Result<()> {
        let gone = || invalid(format!("{} is gone", from.display()));
        let len = self.fs.stat(from)?.ok_or_else(gone)?.len;
        if !(may_share && self.fs.hard_link(from, to).is_ok()) {
            self.fs.copy(from, to, len)?;
        }
        self.files += 1;
        (self.progress)(len);
        Ok(())
    }
}

/// Steps 2 to 4.
fn swap(fs: &dyn Fs, dirs: &[PathBuf], time: &str) -> io::Result<Vec<PathBuf>> {
    let mut asides = Vec::new();
    for dir in dirs {
        asides.push(block(fs, dir, time)?);
    }
    let mut kept = Vec::new();
    for (dir, aside) in dirs.iter().zip(asides) {
        move_entries(fs, dir, &aside)?;
        write_atomically(fs, &dir.join(META), INTERRUPTED.as_bytes())?;
        move_entries(fs, &dir.join(COPY), dir)?;
        match fs.list(&aside)?.is_empty() {
            true => fs.remove_dir(&aside)?,
            false => kept.push(aside),
        }
    }
    for dir in dirs {
        fs.rename(&dir.join(COPY).join(META), &dir.join(META))?;
        fs.remove_dir(&dir.join(COPY))?;
        fs.sync_dir(dir)?;
    }
    Ok(kept)
}

/// Step 2. Returns the directory for the old entries, which is that of an interrupted step 3 if there was one.
fn block(fs: &dyn Fs, dir: &Path, time: &str) -> io::Result<PathBuf> {
    let old = read_small(fs, &dir.join(META), MAX_META)?;
    let text = String::from_utf8_lossy(old.as_deref().unwrap_or_default());
    let interrupted = text.strip_prefix(INTERRUPTED);
    let known = interrupted.and_then(|rest| rest.strip_prefix(ASIDE_KEY));
    if let Some(name) = known.filter(|name| is_former(Path::new(name))) {
        create_durably(fs, &dir.join(name))?;
        return Ok(dir.join(name));
    }
    let (mut name, mut number) = (format!("{ASIDE}{time}{STRAY_SUFFIX}"), 1);
    while fs.stat(&dir.join(&name))?.is_some() {
        number += 1;
        name = format!("{ASIDE}{time}_{number}{STRAY_SUFFIX}");
    }
    let aside = dir.join(&name);
    create_durably(fs, &aside)?;
    if let Some(old) = old.as_deref().filter(|_| interrupted.is_none()) {
        write_atomically(fs, &aside.join(META), old)?;
    }
    let blocked = format!("{INTERRUPTED}{ASIDE_KEY}{name}");
    write_atomically(fs, &dir.join(META), blocked.as_bytes())?;
    Ok(aside)
}

fn move_entries(fs: &dyn Fs, from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs.list(from)? {
        if entry.name != META && !stays(&entry.name) {
            fs.rename(&from.join(&entry.name), &to.join(&entry.name))?;
        }
    }
    fs.sync_dir(to)?;
    fs.sync_dir(from)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::fs::OsFs;
    use crate::fs::fault::{Fault, FaultFs};

    type Files = BTreeMap<String, String>;

    fn files(age: &str, more: &str) -> Files {
        let meta = format!("version=1\nnode.id=1\ncluster.id={age}\n");
        let names = [
            "__cluster_metadata-0/00000000000000000000.log",
            "t-0/00000000000000000000.log",
            "t-0/00000000000000000005.log",
            more,
        ];
        let files = names.map(|name| (name.to_owned(), age.to_owned()));
        files.into_iter().chain([(META.to_owned(), meta)]).collect()
    }

    fn write(dir: &Path, files: &Files) {
        for (name, content) in files {
            std::fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
            std::fs::write(dir.join(name), content).unwrap();
        }
    }

    fn read(dir: &Path) -> Files {
        let mut files = Files::new();
        for entry in OsFs.list(dir).unwrap() {
            let (path, name) = (dir.join(&entry.name), entry.name);
            if stays(&name) || name.ends_with(".tmp") {
                continue;
            }
            if path.is_dir() {
                let inside = read(&path).into_iter();
                files.extend(inside.map(|(file, content)| (format!("{name}/{file}"), content)));
            } else {
                files.insert(name, std::fs::read_to_string(path).unwrap());
            }
        }
        files
    }

    #[test]
    fn after_a_failure_at_any_step_no_broker_starts_on_a_mixture_and_a_repeat_loses_nothing() {
        let (old, saved) = (files("old", "journal"), files("new", "u-0/x"));
        let mut new = saved.clone();
        new.insert(restored::FILE_NAME.to_owned(), String::new());
        for step in 1.. {
            let temp = tempfile::tempdir().unwrap();
            let (from, dir) = (temp.path().join("backup"), temp.path().join("data"));
            write(&from, &saved);
            write(&dir, &old);
            let backup = Backup::at(&OsFs, &from).unwrap().unwrap();
            let to = DataDirs {
                dirs: vec![dir.clone()],
                of_metadata: 0,
                separate: None,
            };
            let faulty = FaultFs::new(Arc::new(OsFs), Fault::Error(io::ErrorKind::StorageFull));
            faulty.fail_at(step, u64::from(u32::MAX));
            let is_done = replace(&faulty, &backup, &to, "1", &mut |_| {}).is_ok();
            if !is_done {
                let found = read(&dir);
                let is_blocked = MetaProperties::parse(&found[META]).is_err();
                assert!(is_blocked || found == old || found == new, "step {step}");
                replace(&OsFs, &backup, &to, "2", &mut |_| {}).unwrap();
            }
            assert_eq!((read(&dir), read(&from)), (new.clone(), saved.clone()));
            let entries = OsFs.list(&dir).unwrap();
            let mut asides = entries.iter().filter(|one| one.name.starts_with(ASIDE));
            assert!(
                asides.any(|aside| read(&dir.join(&aside.name)) == old),
                "step {step}"
            );
            if is_done {
                assert!(step > 10, "only {step} steps can fail");
                return;
            }
        }
    }
}
