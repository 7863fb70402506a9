//! An in-memory file system that simulates power failures. For tests.
//!
//! It stores the current and the durable state of every file and directory. [`CrashFs::crash`] returns the file system
//! after a power failure: everything that was synced, and a random part of the rest. Unsynced data is kept or lost in
//! blocks of 512 bytes; unsynced creations, renames and deletions are kept or lost individually. So a file that was
//! not synced can be absent, have its old length, its new one or one in between, and have zeros where its data was lost.
//! A file that was truncated and written again can also have lost its old content without having the new one.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use ottla_protocol::ids::Timestamp;
use ottla_protocol::testing::Random;

use super::{Entry, EntryKind, File, Fs, LockError, LockGuard, OpenMode, Stat, WholeFs};
use crate::lock::lock;

/// Number of bytes that a disk writes atomically.
const BLOCK: usize = 512;
const ROOT: usize = 0;

/// Callback before each change.
pub type Observer = Box<dyn Fn(&CrashFs) + Send + Sync>;

/// An in-memory file system that simulates power failures.
#[derive(Clone, Default)]
pub struct CrashFs(Arc<Shared>);

#[derive(Default)]
struct Shared {
    disk: Mutex<Disk>,
    observer: Mutex<Option<Arc<Observer>>>,
    /// Directories on other file systems.
    mounts: Mutex<Vec<PathBuf>>,
    /// What [`Fs::available`] returns, if it is limited.
    available: Mutex<Option<u64>>,
    /// A part of the names of files that do not fit on the disk.
    too_large: Mutex<Option<String>>,
    syncs: AtomicU64,
}

#[derive(Clone)]
struct Disk {
    nodes: Vec<Node>,
    /// Unsynced changes of directories, in order.
    changes: Vec<Change>,
}

#[derive(Clone)]
enum Node {
    File(Content),
    Dir { live: Names, durable: Names },
    Link { target: PathBuf },
}

/// The bytes of a file.
#[derive(Clone, Default)]
struct Content {
    live: Vec<u8>,
    durable: Vec<u8>,
    /// The smallest length since the last sync.
    shortest: usize,
    /// Reads of this byte fail.
    bad_byte: Option<u64>,
}

type Names = BTreeMap<String, usize>;

/// Directory entries that change atomically.
#[derive(Clone)]
struct Change(Vec<(usize, String, Option<usize>)>);

impl Default for Disk {
    fn default() -> Self {
        Self {
            nodes: vec![Node::dir()],
            changes: Vec::new(),
        }
    }
}

impl CrashFs {
    /// Call `observer` before each change.
    pub fn observe(&self, observer: Observer) {
        *lock(&self.0.observer) = Some(Arc::new(observer));
    }

    /// Turn `dir` into a mount point, so that [`WholeFs::sync_all`] does not sync its contents.
    pub fn mount(&self, dir: &Path) {
        lock(&self.0.mounts).push(dir.to_owned());
    }

    /// Report this many free bytes, or unlimited space for `None`. Writes succeed regardless.
    pub fn set_available(&self, bytes: Option<u64>) {
        *lock(&self.0.available) = bytes;
    }

    /// Have no space for files whose names contain `text`.
    pub fn refuse_files(&self, text: &str) {
        *lock(&self.0.too_large) = Some(text.to_owned());
    }

    /// Let reads of this position in a file fail as those of a bad sector do, or of none. This outlasts renames and crashes.
    pub fn set_bad_byte(&self, path: &Path, position: Option<u64>) -> io::Result<()> {
        let (fs, node) = (self.clone(), self.disk().find(path)?);
        CrashFile { fs, node }.with(|content| content.bad_byte = position)
    }

    /// Number of syncs so far: of files, of directories and of the whole file system.
    pub fn syncs(&self) -> u64 {
        self.0.syncs.load(Ordering::Relaxed)
    }

    /// The file system after the process was killed: nothing is lost, and nothing more is synced, so that a later
    /// [`Self::crash`] can still lose it.
    pub fn kill(&self) -> Self {
        let killed = Self::default();
        *killed.disk() = self.disk().clone();
        killed
    }

    /// The file system after a power failure. About `percent` percent of the unsynced changes are kept, selected by
    /// `seed`.
    pub fn crash(&self, seed: u64, percent: u64) -> Self {
        let mut random = Random(seed);
        self.crash_keeping(&mut || random.chance(percent))
    }

    /// The file system after a power failure. `keeps` is asked about each unsynced change, always in the same order.
    pub fn crash_keeping(&self, keeps: &mut dyn FnMut() -> bool) -> Self {
        let mut disk = self.disk().clone();
        for change in std::mem::take(&mut disk.changes) {
            if keeps() {
                disk.make_durable(&change);
            }
        }
        for node in &mut disk.nodes {
            node.crash(keeps);
        }
        let crashed = Self::default();
        *crashed.disk() = disk;
        crashed
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        lock(&self.0.disk)
    }

    fn before_sync(&self) {
        self.0.syncs.fetch_add(1, Ordering::Relaxed);
        self.before_change();
    }

    fn before_change(&self) {
        let observer = lock(&self.0.observer).clone();
        if let Some(observer) = observer {
            // It may start another node on a copy, whose locks have nothing to do with those that are held.
            crate::lock::order::apart(|| observer(self));
        }
    }
}

impl Fs for CrashFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if (lock(&self.0.too_large).as_ref()).is_some_and(|it| path.to_string_lossy().contains(it))
        {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let (dir, name) = self.disk().parent(path)?;
        let found = self.disk().names(dir)?.get(&name).copied();
        let found = found.map(|node| self.disk().follow(node)).transpose()?;
        let creates = matches!(mode, OpenMode::Create | OpenMode::Truncate);
        let node = match found {
            Some(node) => node,
            None if creates => {
                self.before_change();
                let mut disk = self.disk();
                disk.nodes.push(Node::file());
                let node = disk.nodes.len() - 1;
                disk.change(vec![(dir, name, Some(node))])?;
                node
            }
            None => return Err(io::ErrorKind::NotFound.into()),
        };
        let file = CrashFile {
            fs: self.clone(),
            node,
        };
        if mode == OpenMode::Truncate && found.is_some() {
            file.set_len(0)?;
        }
        Ok(Arc::new(file))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        let disk = self.disk();
        let found = disk.find(path).and_then(|node| disk.follow(node));
        let Ok(node) = found else {
            return Ok(None);
        };
        let (is_dir, len) = match &disk.nodes[node] {
            Node::Dir { .. } | Node::Link { .. } => (true, 0),
            Node::File(content) => (false, content.live.len() as u64),
        };
        Ok(Some(Stat {
            is_dir,
            len,
            modified: Timestamp(0),
        }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        let disk = self.disk();
        let names = disk.names(disk.find(dir)?)?.iter();
        let entry = |(name, node): (&String, &usize)| Entry {
            name: name.clone(),
            kind: match disk.follow(*node).map(|node| &disk.nodes[node]) {
                Ok(Node::Dir { .. }) => EntryKind::Dir,
                Ok(Node::File(_)) => EntryKind::File,
                Ok(Node::Link { .. }) | Err(_) => EntryKind::BrokenLink,
            },
            is_link: matches!(disk.nodes[*node], Node::Link { .. }),
        };
        Ok(names.map(entry).collect())
    }

    fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        let disk = self.disk();
        Ok(match &disk.nodes[disk.find(path)?] {
            Node::Link { target } => Some(target.clone()),
            Node::File(_) | Node::Dir { .. } => None,
        })
    }

    fn symlink(&self, target: &Path, link: &Path) -> io::Result<()> {
        self.before_change();
        let mut disk = self.disk();
        let (dir, name) = disk.parent(link)?;
        disk.nodes.push(Node::Link {
            target: target.to_owned(),
        });
        let node = disk.nodes.len() - 1;
        disk.change(vec![(dir, name, Some(node))])
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.before_change();
        let mut disk = self.disk();
        let node = disk.find(from)?;
        let (old_dir, old_name) = disk.parent(from)?;
        let (new_dir, new_name) = disk.parent(to)?;
        disk.change(vec![
            (old_dir, old_name, None),
            (new_dir, new_name, Some(node)),
        ])
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.before_change();
        let mut disk = self.disk();
        disk.find(path)?;
        let (dir, name) = disk.parent(path)?;
        disk.change(vec![(dir, name, None)])
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        for dir in dir.ancestors().collect::<Vec<_>>().into_iter().rev() {
            if self.disk().find(dir).is_ok() {
                continue;
            }
            self.before_change();
            let mut disk = self.disk();
            let (parent, name) = disk.parent(dir)?;
            disk.nodes.push(Node::dir());
            let node = disk.nodes.len() - 1;
            disk.change(vec![(parent, name, Some(node))])?;
        }
        Ok(())
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.remove_file(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.before_sync();
        let mut disk = self.disk();
        let dir = disk.find(dir)?;
        disk.names(dir)?;
        let touches = |change: &Change| change.0.iter().any(|(changed, _, _)| *changed == dir);
        let changes = std::mem::take(&mut disk.changes);
        let (synced, pending) = changes.into_iter().partition(touches);
        disk.changes = pending;
        let synced: Vec<Change> = synced;
        synced.iter().for_each(|change| disk.make_durable(change));
        Ok(())
    }

    fn whole(&self, _path: &Path) -> io::Result<Option<Box<dyn WholeFs>>> {
        Ok(Some(Box::new(self.clone())))
    }

    fn lock(&self, _path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        Ok(Box::new(Unlocked))
    }

    fn available(&self, _path: &Path) -> io::Result<u64> {
        Ok(lock(&self.0.available).unwrap_or(u64::MAX))
    }
}

impl WholeFs for CrashFs {
    fn sync_all(&self) -> io::Result<()> {
        self.before_sync();
        let mut disk = self.disk();
        let mounts = lock(&self.0.mounts);
        let mounted: Vec<usize> = (mounts.iter())
            .filter_map(|dir| disk.find(dir).ok())
            .flat_map(|dir| {
                let files = disk.names(dir).map(|names| names.values().copied());
                files.into_iter().flatten().chain([dir])
            })
            .collect();
        let elsewhere = |change: &Change| change.0.iter().any(|(dir, _, _)| mounted.contains(dir));
        let (pending, synced): (Vec<_>, Vec<_>) = std::mem::take(&mut disk.changes)
            .into_iter()
            .partition(elsewhere);
        disk.changes = pending;
        synced.iter().for_each(|change| disk.make_durable(change));
        for (index, node) in disk.nodes.iter_mut().enumerate() {
            if let Node::File(content) = node
                && !mounted.contains(&index)
            {
                content.sync();
            }
        }
        Ok(())
    }

    fn holds(&self, path: &Path) -> io::Result<bool> {
        let mounts = lock(&self.0.mounts);
        Ok(!mounts.iter().any(|dir| path.starts_with(dir)))
    }
}

/// Other processes cannot access the file system, so nothing needs to be locked.
struct Unlocked;

impl LockGuard for Unlocked {}

impl Disk {
    fn find(&self, path: &Path) -> io::Result<usize> {
        let mut node = ROOT;
        for name in path.components() {
            if let Component::Normal(name) = name {
                let found = self.names(node)?.get(&*name.to_string_lossy());
                node = *found.ok_or(io::ErrorKind::NotFound)?;
            }
        }
        Ok(node)
    }

    /// The node itself, or the one that a link points to.
    fn follow(&self, node: usize) -> io::Result<usize> {
        match &self.nodes[node] {
            Node::Link { target } => self.find(target),
            Node::File(_) | Node::Dir { .. } => Ok(node),
        }
    }

    /// The parent directory and file name of a path.
    fn parent(&self, path: &Path) -> io::Result<(usize, String)> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let dir = path.parent().unwrap_or(Path::new(""));
        Ok((self.find(dir)?, name.to_string_lossy().into_owned()))
    }

    fn names(&self, node: usize) -> io::Result<&Names> {
        match &self.nodes[node] {
            Node::Dir { live, .. } => Ok(live),
            Node::File(_) | Node::Link { .. } => Err(io::ErrorKind::NotADirectory.into()),
        }
    }

    fn change(&mut self, names: Vec<(usize, String, Option<usize>)>) -> io::Result<()> {
        for (dir, name, node) in &names {
            match &mut self.nodes[*dir] {
                Node::Dir { live, .. } => set(live, name, *node),
                Node::File(_) | Node::Link { .. } => {
                    return Err(io::ErrorKind::NotADirectory.into());
                }
            }
        }
        self.changes.push(Change(names));
        Ok(())
    }

    fn make_durable(&mut self, change: &Change) {
        for (dir, name, node) in &change.0 {
            if let Node::Dir { durable, .. } = &mut self.nodes[*dir] {
                set(durable, name, *node);
            }
        }
    }
}

fn set(names: &mut Names, name: &str, node: Option<usize>) {
    match node {
        Some(node) => names.insert(name.to_owned(), node),
        None => names.remove(name),
    };
}

impl Node {
    fn file() -> Self {
        Self::File(Content::default())
    }

    fn dir() -> Self {
        Self::Dir {
            live: Names::new(),
            durable: Names::new(),
        }
    }

    fn crash(&mut self, keeps: &mut dyn FnMut() -> bool) {
        match self {
            Self::Link { .. } => {}
            Self::Dir { live, durable } => live.clone_from(durable),
            Self::File(content) => content.crash(keeps),
        }
    }
}

/// As `resize` with zeros, which a debug build would write one by one.
fn set_len(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.append(&mut vec![0; len - bytes.len()]);
}

impl Content {
    fn sync(&mut self) {
        self.durable.clone_from(&self.live);
        self.shortest = self.live.len();
    }

    fn crash(&mut self, keeps: &mut dyn FnMut() -> bool) {
        let mut found = std::mem::take(&mut self.durable);
        let has_new_len = keeps();
        if self.shortest < found.len() && keeps() {
            found.truncate(self.shortest);
        }
        if has_new_len {
            set_len(&mut found, self.live.len());
        } else if found.len() + 1 < self.live.len() && keeps() {
            let len = found.len().midpoint(self.live.len());
            set_len(&mut found, len);
        }
        for (index, block) in found.chunks_mut(BLOCK).enumerate() {
            let written = self.live.get(index * BLOCK..).unwrap_or_default();
            let count = block.len().min(written.len());
            if block[..count] != written[..count] && keeps() {
                block[..count].copy_from_slice(&written[..count]);
            }
        }
        self.live = found;
        self.sync();
    }
}

struct CrashFile {
    fs: CrashFs,
    node: usize,
}

impl CrashFile {
    fn with<T>(&self, work: impl FnOnce(&mut Content) -> T) -> io::Result<T> {
        match &mut self.fs.disk().nodes[self.node] {
            Node::File(content) => Ok(work(content)),
            Node::Dir { .. } | Node::Link { .. } => Err(io::ErrorKind::IsADirectory.into()),
        }
    }
}

impl File for CrashFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.with(|Content { live, bad_byte, .. }| {
            let rest = live.get(at as usize..).unwrap_or_default();
            let count = rest.len().min(buf.len());
            if bad_byte.is_some_and(|bad| (at..at + count as u64).contains(&bad)) {
                return Err(rustix::io::Errno::IO.into());
            }
            buf[..count].copy_from_slice(&rest[..count]);
            Ok(count)
        })?
    }

    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.read_at(buf, at)
    }

    fn write_vectored_at(&self, bufs: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
        self.fs.before_change();
        let bytes = bufs.iter().map(|buf| &**buf).collect::<Vec<_>>().concat();
        self.with(|Content { live, .. }| {
            let (at, end) = (at as usize, at as usize + bytes.len());
            set_len(live, live.len().max(end));
            live[at..end].copy_from_slice(&bytes);
            bytes.len()
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.fs.before_sync();
        self.with(Content::sync)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.fs.before_change();
        self.with(|content| {
            set_len(&mut content.live, len as usize);
            content.shortest = content.shortest.min(len as usize);
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.with(|content| content.live.len() as u64)
    }

    fn reserve(&self, _at: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{read_small, write_all_at};

    fn content(fs: &CrashFs, path: &str) -> Option<Vec<u8>> {
        read_small(fs, Path::new(path), 10_000).unwrap()
    }

    #[test]
    fn synced_data_is_kept_and_the_rest_may_be_lost() {
        let fs = CrashFs::default();
        fs.create_dir(Path::new("/d")).unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        let file = fs.open(Path::new("/d/f"), OpenMode::Create).unwrap();
        write_all_at(&*file, &[&[1; 1000]], 0).unwrap();
        file.sync_data().unwrap();
        assert_eq!(
            content(&fs.crash(1, 0), "/d/f"),
            None,
            "the name is not synced"
        );
        fs.sync_dir(Path::new("/d")).unwrap();
        write_all_at(&*file, &[&[2; 1000]], 500).unwrap();
        assert_eq!(content(&fs.crash(1, 0), "/d/f").unwrap(), [1; 1000]);
        assert_eq!(content(&fs.crash(1, 100), "/d/f"), content(&fs, "/d/f"));
        assert_eq!(content(&fs.kill(), "/d/f"), content(&fs, "/d/f"));
        assert_eq!(content(&fs.kill().crash(1, 0), "/d/f").unwrap(), [1; 1000]);
        let torn: Vec<_> = (0..50)
            .filter_map(|seed| content(&fs.crash(seed, 50), "/d/f"))
            .collect();
        assert!(
            torn.iter()
                .any(|bytes| bytes.len() == 1500 && bytes[1400] == 0),
            "zeros"
        );
        assert!(
            torn.iter()
                .any(|bytes| bytes.len() == 1000 && bytes[900] == 2)
        );
    }

    #[test]
    fn a_file_that_was_written_again_may_be_old_empty_short_zeroed_or_new() {
        let fs = CrashFs::default();
        crate::fs::write_atomically(&fs, Path::new("/f"), b"old!").unwrap();
        let file = fs.open(Path::new("/f"), OpenMode::Truncate).unwrap();
        write_all_at(&*file, &[b"new!"], 0).unwrap();
        let outcomes: std::collections::BTreeSet<_> = (0..200)
            .filter_map(|seed| content(&fs.crash(seed, 50), "/f"))
            .collect();
        let expected: [&[u8]; 6] = [b"old!", b"", b"ne", &[0; 2], &[0; 4], b"new!"];
        assert_eq!(outcomes, expected.map(<[u8]>::to_vec).into());
    }

    #[test]
    fn a_rename_is_atomic() {
        let fs = CrashFs::default();
        let file = fs.open(Path::new("/a"), OpenMode::Create).unwrap();
        write_all_at(&*file, &[b"x"], 0).unwrap();
        file.sync_data().unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        fs.rename(Path::new("/a"), Path::new("/b")).unwrap();
        let outcomes: std::collections::BTreeSet<_> = (0..20)
            .map(|seed| fs.crash(seed, 50))
            .map(|fs| (content(&fs, "/a").is_some(), content(&fs, "/b").is_some()))
            .collect();
        assert_eq!(outcomes, [(false, true), (true, false)].into());
    }
}
