//! Erases the records that the journal no longer needs, so that it keeps no copy of one that was deleted from its log.
//!
//! Only frames before the tail in the header on disk are erased, which no replay reads. They also have to be half a minute
//! old: a busy journal has overwritten them by then, and needs no further write.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use ottla_protocol::ids::TopicPartition;

use super::Journal;
use crate::fs::remove_if_exists;
use crate::journal::replay::Replay;
use crate::journal::ring::Place;
use crate::lock::lock;

/// A frame is erased after it has outlasted this many calls.
const MIN_AGE: usize = 6;

/// The ends of the ring at the last calls, oldest first. `None` while it was not open.
#[derive(Default)]
pub(super) struct History(VecDeque<Option<Ends>>);

#[derive(Clone, Copy)]
struct Ends {
    tail: Place,
    head: Place,
}

impl Journal {
    /// The interval between two calls of [`Self::erase`].
    pub const ERASE_PERIOD: Duration = Duration::from_secs(5);

    /// Erase old frames that are not needed, while commits go on. `pace` is called after each write. It may block, and
    /// returns false to leave the rest for the next call.
    pub fn erase(&self, pace: &dyn Fn() -> bool) -> io::Result<()> {
        let ends = lock(&self.open).as_ref().map(|open| Ends {
            tail: open.ring.tail(),
            head: open.ring.head(),
        });
        let (oldest, previous) = {
            let History(history) = &mut *lock(&self.history);
            history.push_back(ends);
            if history.len() <= MIN_AGE {
                return Ok(());
            }
            let previous = history[MIN_AGE - 1];
            (history.pop_front().flatten(), previous)
        };
        let Some((oldest, previous)) = oldest.zip(previous) else {
            return self.delete_if_unused();
        };
        // `ottla log verify` may still be reading from a tail that has only just moved.
        while self.erase_next([oldest.head, previous.tail])? && pace() {}
        Ok(())
    }

    /// False if nothing is left before these limits.
    fn erase_next(&self, limits: [Place; 2]) -> io::Result<bool> {
        // A commit that needs the reserved bytes waits here.
        let _maintenance = lock(&self.maintenance);
        let erasure = (lock(&self.open).as_mut())
            .filter(|_| self.is_in_service())
            .and_then(|open| open.ring.begin_erasure(limits));
        let Some(erasure) = erasure else {
            return Ok(false);
        };
        let written = erasure.write(&*self.fs, &self.path);
        if let Some(open) = lock(&self.open).as_mut() {
            open.ring.end_erasure(written.is_ok().then_some(&erasure));
        }
        written.map(|()| true)
    }

    /// Delete the file that an earlier start has left, if this one has had no use for it.
    fn delete_if_unused(&self) -> io::Result<()> {
        let _not_being_opened = lock(&self.maintenance);
        let is_open = lock(&self.open).is_some();
        if is_open || !self.is_in_service() || self.has_unreplayed_entries() {
            return Ok(());
        }
        if self.fs.stat(&self.path)?.is_some() {
            remove_if_exists(&*self.fs, &self.path)?;
            self.fs.sync_dir(self.dir())?;
        }
        Ok(())
    }

    /// Remove the pending entries of logs that were deleted. Those of a partition that `may_wait` for a replay stay.
    pub(in crate::log_dir::log_manager) fn erase_pending(
        &self,
        may_wait: &dyn Fn(&TopicPartition) -> bool,
    ) -> io::Result<()> {
        let _no_new_file = lock(&self.maintenance);
        // A replay deletes its own files.
        if lock(&self.unreplayed).is_some() {
            return Ok(());
        }
        Replay::erase_pending(&*self.fs, self.dir(), may_wait)
    }
}
