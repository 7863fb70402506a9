//! A directory as a store, like `FileSystemStorage` of Aiven's plugin: a key is the path of a file. On a local disk, bytes are
//! copied neither on their way there nor on their way to a consumer.
//!
//! The objects of segments are written under their final names. Nobody reads one before the metadata says that it is
//! complete, and a crash leaves no file that the metadata does not know. All others count as soon as they exist, so they get
//! their name once they are on disk.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use ottla_storage::platform::{self, FileSystem};
use ottla_storage::{Fs, OsFs};

use super::{ColdPages, Content, Pace, Sink, Store, StoreError, check_key};
use crate::object_key::OWN_FOLDER;

/// The name of an object below [`OWN_FOLDER`] while it is written. The next one replaces what a crash has left.
pub(crate) const UNFINISHED: &str = "unfinished";

/// A directory.
#[derive(Debug)]
pub(crate) struct Directory {
    root: PathBuf,
}

impl Directory {
    /// The store in `root`. That is never created: it may be a volume that is not mounted.
    pub(crate) fn new(root: &Path) -> Self {
        let root = root.to_owned();
        Self { root }
    }

    fn path(&self, key: &str) -> Result<PathBuf, StoreError> {
        check_key(key).map(|()| self.root.join(key))
    }

    /// The directories of a file below the root, the innermost first.
    fn dirs_of<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        (path.ancestors().skip(1)).take_while(|dir| *dir != self.root)
    }

    /// Create a file with its directories.
    fn create(&self, path: &Path) -> io::Result<File> {
        let mut options = fs::OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut attempts = 0;
        loop {
            let dir = OsFs.create_dir(path.parent().unwrap_or(&self.root));
            match dir.and_then(|()| options.open(path)) {
                // A deletion has removed the directory while it was empty.
                Err(error) if error.kind() == io::ErrorKind::NotFound && attempts < 3 => {
                    attempts += 1;
                }
                created => return created,
            }
        }
    }

    fn walk(&self, dir: &str, prefix: &str, visit: &mut dyn FnMut(&str, u64)) -> io::Result<()> {
        let entries = match fs::read_dir(self.root.join(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !dir.is_empty() => {
                return Ok(());
            }
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let key = format!("{dir}{}", entry.file_name().to_string_lossy());
            let metadata = match fs::metadata(entry.path()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                metadata => metadata?,
            };
            let below = format!("{key}/");
            if metadata.is_dir() && (below.starts_with(prefix) || prefix.starts_with(&below)) {
                self.walk(&below, prefix, visit)?;
            } else if metadata.is_file() && key.starts_with(prefix) {
                visit(&key, metadata.len());
            }
        }
        Ok(())
    }
}

impl Store for Directory {
    fn check(&self, _prefix: &str) -> Result<(), StoreError> {
        (fs::read_dir(&self.root).map(drop)).map_err(|error| failed(&self.root, &error))
    }

    fn check_not_empty(&self) -> Result<(), StoreError> {
        let mut entries = fs::read_dir(&self.root).map_err(|error| failed(&self.root, &error))?;
        let own = OWN_FOLDER.trim_end_matches('/');
        match entries.any(|entry| entry.is_ok_and(|entry| entry.file_name() != own)) {
            true => Ok(()),
            false => Err(StoreError::Failed(format!(
                "{} is empty, although segments were copied there: mount its volume, or create any file in it if they \
                 are lost",
                self.root.display()
            ))),
        }
    }

    fn put(&self, key: &str, content: Content<'_>, pace: &Pace<'_>) -> Result<(), StoreError> {
        let path = self.path(key)?;
        self.check("")?;
        let failed = |error: io::Error| failed(&path, &error);
        let is_own = key.contains(OWN_FOLDER);
        let unfinished = is_own.then(|| path.with_file_name(UNFINISHED));
        let created = self.create(unfinished.as_ref().unwrap_or(&path));
        let mut file = created.map_err(failed)?;
        for part in content.parts() {
            pace(part.end - part.start)?;
            write_part(content, part, &mut file).map_err(failed)?;
        }
        platform::sync_data(&file).map_err(failed)?;
        platform::current().drop_pages(file.as_fd(), 0, None);
        if let Some(unfinished) = unfinished {
            fs::rename(unfinished, &path).map_err(failed)?;
        }
        let mut dirs = self.dirs_of(&path).chain([&*self.root]);
        dirs.try_for_each(|dir| OsFs.sync_dir(dir)).map_err(failed)
    }

    fn get(&self, key: &str, range: Range<u64>, to: &mut Sink<'_>) -> Result<u64, StoreError> {
        let path = self.path(key)?;
        let mut read = || {
            let mut file = File::open(&path)?;
            let size = file.metadata()?.len();
            let len = range.end.min(size).saturating_sub(range.start);
            file.seek(SeekFrom::Start(range.start))?;
            let copied = match to {
                Sink::Memory(bytes) => file.take(len).read_to_end(bytes)? as u64,
                Sink::File(to) => io::copy(&mut file.take(len), to)?,
            };
            match copied == len {
                true => Ok(size),
                false => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
            }
        };
        read().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound if self.root.is_dir() => StoreError::NotFound(key.to_owned()),
            _ => failed(&path, &error),
        })
    }

    fn load_in_place(&self, key: &str, range: Range<u64>) -> Option<File> {
        let mut file = File::open(self.path(key).ok()?).ok()?;
        // A network file system that hangs must not hold up the threads that send.
        (platform::current().file_system(&file) == FileSystem::Local).then_some(())?;
        file.seek(SeekFrom::Start(range.start)).ok()?;
        let (len, null) = (
            range.end - range.start,
            File::options().write(true).open("/dev/null"),
        );
        let loaded = io::copy(&mut (&file).take(len), &mut null.ok()?).ok()?;
        (loaded == len).then_some(file)
    }

    fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        self.check("")?;
        let mut changed: Vec<PathBuf> = Vec::new();
        for key in keys {
            let path = self.path(key)?;
            match fs::remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(|error| failed(&path, &error))?,
            }
            let kept =
                (self.dirs_of(&path)).find(|dir| fs::remove_dir(dir).is_err() && dir.exists());
            let kept = kept.unwrap_or(&self.root);
            if changed.last().is_none_or(|last| last != kept) {
                changed.push(kept.to_owned());
            }
        }
        changed.retain(|dir| dir.exists());
        (changed.iter()).try_for_each(|dir| OsFs.sync_dir(dir).map_err(|error| failed(dir, &error)))
    }

    fn list(&self, prefix: &str, visit: &mut dyn FnMut(&str, u64)) -> Result<(), StoreError> {
        (self.walk("", prefix, visit)).map_err(|error| failed(&self.root, &error))
    }
}

fn write_part(content: Content<'_>, part: Range<u64>, to: &mut File) -> io::Result<()> {
    let Content::File(source, _) = content else {
        return to.write_all(&content.read(part)?);
    };
    let Some(fd) = source.fd() else {
        return to.write_all(&content.read(part)?);
    };
    let _cold = ColdPages::for_range(source, &part);
    let mut start = part.start;
    if platform::current().file_system(to) == FileSystem::Local {
        start += platform::current().write_from_page_cache(fd, part.clone(), to)?;
    }
    // All others who use the descriptor name the position in each call.
    let mut from = File::from(fd.try_clone_to_owned()?);
    from.seek(SeekFrom::Start(start))?;
    let len = part.end - start;
    match io::copy(&mut from.take(len), to)? == len {
        true => Ok(()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn failed(path: &Path, error: &io::Error) -> StoreError {
    StoreError::Failed(format!("{}: {error}", path.display()))
}
