//! Keeps the files of segments from using up the descriptors of the process.
//!
//! A file stays open after its use, until the next checkpoint. Once half of all descriptors are in use, each file that is
//! opened closes others that have not been used lately. Files that are in use cannot be closed, so once three quarters
//! are in use, reads return fewer segments. A file with unsynced writes has to be synced before it is closed. That is
//! slow, so it happens only once seven eighths are in use. If none is left all the same, whoever needs one closes a file.
//!
//! A new descriptor gets the lowest free number, so at least that many are in use. This tells how many the rest of the
//! process has, mostly for connections.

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

static OPEN_FILES: Mutex<OpenFiles> = Mutex::new(OpenFiles::new());

/// The descriptor of a file, while that is open.
#[derive(Default)]
pub(crate) struct Slot {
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
    pub(crate) fn get(&self) -> Option<Arc<dyn File>> {
        let file = self.peek()?;
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        Some(file)
    }

    /// As [`Self::get`], but it does not count as a use.
    #[inline]
    pub(crate) fn peek(&self) -> Option<Arc<dyn File>> {
        lock(&self.open).clone()
    }

    pub(crate) fn is_open(&self) -> bool {
        lock(&self.open).is_some()
    }

    /// Let go of the file, unless it is pinned.
    pub(crate) fn close(&self) {
        let _closed_without_the_lock = lock(&self.open).take_if(|_| !self.is_pinned());
    }

    /// Keep `file`, which was just opened, unless another thread was quicker. Returns the one that is kept.
    pub(crate) fn keep(self: &Arc<Self>, file: &Arc<dyn File>) -> Arc<dyn File> {
        let kept = Arc::clone(lock(&self.open).get_or_insert_with(|| Arc::clone(file)));
        self.register(&kept);
        kept
    }

    /// Keep `file` in place of the one that may be open.
    pub(crate) fn replace(self: &Arc<Self>, file: &Arc<dyn File>) {
        let _closed_without_the_lock = lock(&self.open).replace(Arc::clone(file));
        self.register(file);
    }

    /// Join the open files, and close others if descriptors are short.
    fn register(self: &Arc<Self>, file: &Arc<dyn File>) {
        self.is_used.store(true, Ordering::Relaxed);
        let Some(number) = file.fd().map(|fd| fd.as_raw_fd() as usize) else {
            return;
        };
        let limit = descriptor_limit();
        let released = lock(&OPEN_FILES).add(self, number, limit);
        // Closing a file may wait for the disk, so the lock is not held.
        released.close();
    }

    /// After this returns with true, no other file closes this one.
    pub(crate) fn set_pinned(&self, is_pinned: bool) {
        let _none_is_being_closed = lock(&OPEN_FILES);
        self.is_pinned.store(is_pinned, Ordering::SeqCst);
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.is_pinned.load(Ordering::SeqCst)
    }

    /// Take the file out, if nothing needs it. A sync reports failed writes only on a descriptor that was open for them.
    fn take_if_idle(&self) -> Option<Arc<dyn File>> {
        lock(&self.open).take_if(|file| self.is_idle(file) && !file.may_have_unsynced_writes())
    }

    /// False if the file stays open, because it is needed or its sync has failed.
    fn sync_and_close(&self) -> bool {
        if let Some(file) = self.peek().filter(|file| file.may_have_unsynced_writes()) {
            file.sync_to_close();
        }
        let none_is_being_pinned = lock(&OPEN_FILES);
        let closed_without_the_lock = self.take_if_idle();
        drop(none_is_being_pinned);
        closed_without_the_lock.is_some()
    }

    fn is_open_and_idle(&self) -> bool {
        lock(&self.open)
            .as_ref()
            .is_some_and(|file| self.is_idle(file))
    }

    fn is_idle(&self, file: &Arc<dyn File>) -> bool {
        !self.is_pinned() && Arc::strong_count(file) == 1
    }
}

struct OpenFiles {
    /// The files that were opened, in the order in which they are visited. Some have been closed since.
    slots: VecDeque<Weak<Slot>>,
    /// The most descriptors that were lately seen in other use. A low number proves nothing, because it may only fill a gap.
    others: usize,
    /// Number of files that were opened since that was seen.
    others_age: usize,
}

/// What [`OpenFiles::add`] may have the last references to.
#[derive(Default)]
struct Released {
    slots: Vec<Arc<Slot>>,
    files: Vec<Arc<dyn File>>,
    /// Those that have to be synced before they are closed.
    unsynced: Vec<Arc<Slot>>,
}

impl Released {
    fn close(self) {
        for slot in &self.unsynced {
            slot.sync_and_close();
        }
    }
}

impl OpenFiles {
    const fn new() -> Self {
        Self {
            slots: VecDeque::new(),
            others: 0,
            others_age: 0,
        }
    }

    /// Add a file whose descriptor has this `number`, and visit some others. Those that are closed are forgotten, and idle
    /// ones are closed if descriptors are short.
    fn add(&mut self, added: &Arc<Slot>, number: usize, limit: usize) -> Released {
        let others = number.saturating_sub(self.slots.len());
        self.others_age += 1;
        if others >= self.others || self.others_age > limit {
            (self.others, self.others_age) = (others, 0);
        }
        // If connections have most descriptors, the files still get some.
        let has_share = self.slots.len() > limit / 8;
        let mut released = self.visit(has_share && self.in_use() >= limit / 2);
        let to_sync = self.in_use().saturating_sub(limit / 8 * 7);
        released.unsynced.truncate(to_sync.min(MAX_CLOSED));
        if !added.is_listed.swap(true, Ordering::Relaxed) {
            self.slots.push_back(Arc::downgrade(added));
        }
        released
    }

    /// An estimate of the number of descriptors that the process has.
    fn in_use(&self) -> usize {
        self.others + self.slots.len()
    }

    /// The file whose turn it is, unless it has been dropped.
    fn next_slot(&mut self) -> Option<Arc<Slot>> {
        let slot = self.slots.pop_front()?.upgrade()?;
        self.slots.push_back(Arc::downgrade(&slot));
        Some(slot)
    }

    fn visit(&mut self, is_short: bool) -> Released {
        let mut released = Released::default();
        let visits = if is_short { MAX_VISITED } else { MAX_CLOSED };
        for _ in 0..visits.min(self.slots.len()) {
            let Some(slot) = self.slots.pop_front().and_then(|slot| slot.upgrade()) else {
                continue;
            };
            if is_short && !slot.is_used.swap(false, Ordering::Relaxed) {
                released.files.extend(slot.take_if_idle());
                if slot.is_open_and_idle() {
                    released.unsynced.push(Arc::clone(&slot));
                }
            }
            match slot.is_open() {
                true => self.slots.push_back(Arc::downgrade(&slot)),
                false => slot.is_listed.store(false, Ordering::Relaxed),
            }
            released.slots.push(slot);
            if released.files.len() == MAX_CLOSED {
                break;
            }
        }
        released
    }
}

/// Call `open`. While no descriptor is left for it, close an idle file and try again.
pub(super) fn making_room<T>(open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    making_room_among(&OPEN_FILES, open)
}

fn making_room_among<T>(
    files: &Mutex<OpenFiles>,
    open: impl Fn() -> io::Result<T>,
) -> io::Result<T> {
    loop {
        match open() {
            Err(error) if is_out_of_descriptors(&error) && close_one(files) => {}
            result => return result,
        }
    }
}

/// False if none of the files can be closed.
fn close_one(files: &Mutex<OpenFiles>) -> bool {
    let count = lock(files).slots.len();
    (0..count)
        .filter_map(|_| lock(files).next_slot())
        .any(|slot| slot.is_open_and_idle() && slot.sync_and_close())
}

/// Whether three quarters of the descriptors are in use.
pub(crate) fn are_descriptors_scarce() -> bool {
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
        let (dir, mut files) = (tempfile::tempdir().unwrap(), OpenFiles::new());
        let slots = [(); 6].map(|()| opened(&dir));
        let [pinned, held, written, synced, busy, _idle] = &slots;
        pinned.set_pinned(true);
        let _in_a_response = held.get();
        for slot in [written, synced] {
            write_all_at(&*slot.get().unwrap(), &[b"x"], 0).unwrap();
        }
        synced.get().unwrap().sync_data().unwrap();
        slots.iter().for_each(|slot| drop(files.add(slot, 0, 24)));
        for (number, open) in [
            (0, [true; 6]),
            (16, [true, true, true, false, true, false]),
            (23, [true, true, false, false, true, false]),
        ] {
            for _ in 0..10 {
                busy.get().unwrap();
                files.add(&opened(&dir), number, 24).close();
            }
            let found = slots.each_ref().map(|slot| slot.is_open());
            assert_eq!(found, open, "{number}");
        }
    }

    #[test]
    fn room_is_made_one_idle_file_at_a_time() {
        let (dir, files) = (tempfile::tempdir().unwrap(), Mutex::new(OpenFiles::new()));
        let slots = [(); 4].map(|()| opened(&dir));
        let [pinned, held, written, _idle] = &slots;
        pinned.set_pinned(true);
        let _in_a_response = held.get();
        write_all_at(&*written.get().unwrap(), &[b"x"], 0).unwrap();
        lock(&files).slots.extend(slots.iter().map(Arc::downgrade));
        for (has_closed, open) in [
            (true, [true, true, false, true]),
            (true, [true, true, false, false]),
            (false, [true, true, false, false]),
        ] {
            assert_eq!(close_one(&files), has_closed);
            assert_eq!(slots.each_ref().map(|slot| slot.is_open()), open);
        }
    }

    #[test]
    fn an_open_is_repeated_while_a_file_can_be_closed() {
        let (dir, files) = (tempfile::tempdir().unwrap(), Mutex::new(OpenFiles::new()));
        let slots = [(); 3].map(|()| opened(&dir));
        lock(&files).slots.extend(slots.iter().map(Arc::downgrade));
        let count = || slots.iter().filter(|slot| slot.is_open()).count();
        let open_below = |limit| {
            let none_left = || rustix::io::Errno::MFILE.into();
            let open = || (count() < limit).then_some(()).ok_or_else(none_left);
            (making_room_among(&files, open).is_ok(), count())
        };
        assert_eq!(open_below(2), (true, 1));
        assert_eq!(open_below(0), (false, 0));
    }

    #[test]
    fn the_descriptors_in_use_do_not_creep_up() {
        const LIMIT: usize = 160;
        let dir = tempfile::tempdir().unwrap();
        for (connections, is_written, most) in [
            (0, false, 96),
            (50, false, 96),
            (0, true, 152),
            (80, true, 152),
        ] {
            let mut files = OpenFiles::new();
            let mut table = Vec::from_iter((connections..most).map(|_| Arc::new(Slot::default())));
            for _ in 0..4 * LIMIT {
                let free = table.iter().position(|slot| !slot.is_open());
                let free =
                    free.unwrap_or_else(|| panic!("{connections} connections, {most} in all"));
                table[free] = opened(&dir);
                let file = table[free].get().unwrap();
                if is_written {
                    write_all_at(&*file, &[b"x"], 0).unwrap();
                }
                files.add(&table[free], connections + free, LIMIT).close();
            }
        }
    }

    #[test]
    fn files_that_were_closed_otherwise_are_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        for seed in seeds(10) {
            let (mut random, mut files) = (Random(seed), OpenFiles::new());
            let mut slots = [(); 10].map(|()| Arc::new(Slot::default()));
            for _ in 0..300 {
                let slot = &mut slots[random.below_i64(10) as usize];
                match random.chance(50) {
                    true => *slot = opened(&dir),
                    false => *lock(&slot.open) = opened(&dir).peek(),
                }
                files.add(slot, 0, 1024);
                assert!(files.slots.len() <= 40, "seed {seed}");
                let entries = files.slots.iter();
                let own = entries.filter(|entry| entry.as_ptr() == Arc::as_ptr(slot));
                assert_eq!(own.count(), 1, "seed {seed}");
            }
        }
    }
}
