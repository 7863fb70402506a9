//! Keeps the files of segments from using up the descriptors of the process.
//!
//! A file stays open after its use, until the next checkpoint. Once half of all descriptors are in use, each file that is
//! opened closes others that have not been used lately. Files that are in use cannot be closed, so once three quarters
//! are in use, reads return fewer segments.
//!
//! Nothing is counted: a new descriptor gets the lowest free number, so at least that many are in use.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use crate::fs::{File, is_out_of_descriptors};
use crate::lock::lock;
use crate::platform::descriptor_limit;

/// When descriptors are short, a file that is opened closes up to this many others.
const MAX_CLOSED: usize = 2;
/// It looks at no more than this many for that.
const MAX_VISITED: usize = 32;

static OPEN_FILES: Mutex<OpenFiles> = Mutex::new(OpenFiles(VecDeque::new()));

/// The descriptor of a file, while that is open.
#[derive(Default)]
pub(super) struct Slot {
    /// Not an `ArcSwap`, which visits all threads whenever it is changed or dropped.
    open: Mutex<Option<Arc<dyn File>>>,
    /// The file must stay open, because its name refers to another file or soon will.
    is_pinned: AtomicBool,
    /// It was used since it was last visited.
    is_used: AtomicBool,
    /// It is among the [`OpenFiles`]. Changes only under their lock.
    is_listed: AtomicBool,
}

impl Slot {
    /// The file, if it is open.
    #[inline]
    pub(super) fn get(&self) -> Option<Arc<dyn File>> {
        let file = self.peek()?;
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        Some(file)
    }

    /// As [`Self::get`], but it does not count as a use.
    #[inline]
    pub(super) fn peek(&self) -> Option<Arc<dyn File>> {
        lock(&self.open).clone()
    }

    pub(super) fn is_open(&self) -> bool {
        lock(&self.open).is_some()
    }

    /// Let go of the file, unless it is pinned.
    pub(super) fn close(&self) {
        let _closed_without_the_lock = lock(&self.open).take_if(|_| !self.is_pinned());
    }

    /// Keep `file`, which was just opened, and close others if descriptors are short.
    pub(super) fn keep(self: &Arc<Self>, file: &Arc<dyn File>) {
        let _closed_without_the_lock = lock(&self.open).replace(Arc::clone(file));
        self.is_used.store(true, Ordering::Relaxed);
        let Some(number) = file.fd().map(|fd| fd.as_raw_fd() as usize) else {
            return;
        };
        let limit = descriptor_limit();
        let mut files = lock(&OPEN_FILES);
        // If connections have most descriptors, the files still get some.
        let is_short = number >= limit / 2 && files.0.len() > limit / 8;
        let released = files.add(self, is_short);
        // Closing a file may wait for the disk.
        drop(files);
        drop(released);
    }

    /// After this returns with true, no other file closes this one.
    pub(super) fn set_pinned(&self, is_pinned: bool) {
        let _none_is_being_closed = lock(&OPEN_FILES);
        self.is_pinned.store(is_pinned, Ordering::SeqCst);
    }

    pub(super) fn is_pinned(&self) -> bool {
        self.is_pinned.load(Ordering::SeqCst)
    }

    /// Take the file out, if nothing needs it. A sync reports failed writes only on a descriptor that was open for them.
    fn take_if_idle(&self) -> Option<Arc<dyn File>> {
        let is_idle =
            |file: &Arc<dyn File>| Arc::strong_count(file) == 1 && !file.may_have_unsynced_writes();
        let was_used = self.is_used.swap(false, Ordering::Relaxed);
        lock(&self.open).take_if(|file| !was_used && !self.is_pinned() && is_idle(file))
    }
}

/// The files that were opened, in the order in which they are visited. Some have been closed since.
struct OpenFiles(VecDeque<Weak<Slot>>);

/// What [`OpenFiles::add`] may have the last references to.
#[derive(Default)]
struct Released {
    slots: Vec<Arc<Slot>>,
    files: Vec<Arc<dyn File>>,
}

impl OpenFiles {
    /// Add a file, and visit some others: those that are closed are forgotten, and with `is_short` idle ones are closed.
    fn add(&mut self, added: &Arc<Slot>, is_short: bool) -> Released {
        let mut released = Released::default();
        let visits = if is_short { MAX_VISITED } else { MAX_CLOSED };
        for _ in 0..visits.min(self.0.len()) {
            let Some(slot) = self.0.pop_front().and_then(|slot| slot.upgrade()) else {
                continue;
            };
            if is_short {
                released.files.extend(slot.take_if_idle());
            }
            match slot.is_open() {
                true => self.0.push_back(Arc::downgrade(&slot)),
                false => slot.is_listed.store(false, Ordering::Relaxed),
            }
            released.slots.push(slot);
            if released.files.len() == MAX_CLOSED {
                break;
            }
        }
        if !added.is_listed.swap(true, Ordering::Relaxed) {
            self.0.push_back(Arc::downgrade(added));
        }
        released
    }
}

/// Whether three quarters of the descriptors are in use.
pub(super) fn are_descriptors_scarce() -> bool {
    match rustix::io::fcntl_dupfd_cloexec(io::stderr(), 0) {
        Ok(lowest) => lowest.as_raw_fd() as usize >= descriptor_limit() / 4 * 3,
        Err(error) => is_out_of_descriptors(&error.into()),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::fs::{Fs, OpenMode, OsFs, write_all_at};

    fn opened(dir: &tempfile::TempDir) -> Arc<Slot> {
        let file = OsFs.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        let slot = Arc::new(Slot::default());
        *lock(&slot.open) = Some(file);
        slot
    }

    #[test]
    fn only_idle_files_are_closed_and_only_when_descriptors_are_short() {
        let (dir, mut files) = (tempfile::tempdir().unwrap(), OpenFiles(VecDeque::new()));
        let slots = [(); 6].map(|()| opened(&dir));
        let [pinned, held, written, synced, busy, _idle] = &slots;
        pinned.set_pinned(true);
        let _in_a_response = held.get();
        for slot in [written, synced] {
            write_all_at(&*slot.get().unwrap(), &[b"x"], 0).unwrap();
        }
        synced.get().unwrap().sync_data().unwrap();
        slots.iter().for_each(|slot| drop(files.add(slot, false)));
        for (is_short, open) in [
            (false, [true; 6]),
            (true, [true, true, true, false, true, false]),
        ] {
            for _ in 0..10 {
                busy.get().unwrap();
                files.add(&opened(&dir), is_short);
            }
            let found = slots.each_ref().map(|slot| slot.is_open());
            assert_eq!(found, open);
        }
    }

    #[test]
    fn files_that_were_closed_otherwise_are_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        for seed in seeds(10) {
            let (mut random, mut files) = (Random(seed), OpenFiles(VecDeque::new()));
            let mut slots = [(); 10].map(|()| Arc::new(Slot::default()));
            for _ in 0..300 {
                let slot = &mut slots[random.below_i64(10) as usize];
                match random.chance(50) {
                    true => *slot = opened(&dir),
                    false => *lock(&slot.open) = opened(&dir).peek(),
                }
                files.add(slot, false);
                assert!(files.0.len() <= 40, "seed {seed}");
                let entries = files.0.iter();
                let own = entries.filter(|entry| entry.as_ptr() == Arc::as_ptr(slot));
                assert_eq!(own.count(), 1, "seed {seed}");
            }
        }
    }
}
