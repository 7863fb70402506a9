//! The page cache while one response is sent: loads its windows, starts read-ahead at the first miss, and counts what came
//! from disk.

use std::io;

use ottla_node::request::response::Part;
use ottla_storage::lock::lock;
use ottla_storage::read::FileRange;

use super::Sender;

/// A response that is being sent. Its ranges are sent in windows, each between [`Self::begin`] and [`Self::end`].
pub(super) struct Outgoing<'a> {
    sender: &'a Sender<'a>,
    parts: &'a [Part],
    /// Record bytes up to the end of the current window.
    reached: u64,
    /// The current window was read from disk.
    missed: bool,
    /// Read-ahead works on this response.
    has_plan: bool,
    /// Something had to be read from disk for this response, so being recent does not prove that records are cached.
    is_cold: bool,
    hit_bytes: u64,
    miss_bytes: u64,
}

impl<'a> Outgoing<'a> {
    pub(super) fn new(sender: &'a Sender<'a>, parts: &'a [Part]) -> Self {
        Self {
            sender,
            parts,
            reached: 0,
            missed: false,
            has_plan: false,
            is_cold: parts.first().is_some_and(is_hint),
            hit_bytes: 0,
            miss_bytes: 0,
        }
    }

    /// The `len` bytes at `position` are sent next.
    pub(super) fn begin(&mut self, range: &FileRange, position: u64, len: u64) {
        self.reached += len;
        self.missed = false;
        let Some(read_ahead) = self.sender.read_ahead else {
            return;
        };
        if self.has_plan {
            read_ahead.reach(self.reached, self.sender.cold_reads.loader());
        }
        let bytes = position..position + len;
        // The lookup may have loaded them too, for example in the check for aborted transactions.
        let by_lookup = range.file.take_loaded(bytes.clone());
        if read_ahead.take(&range.file, bytes) || by_lookup {
            self.note_miss();
        }
    }

    /// Wait until these bytes of the current window are in the page cache.
    pub(super) async fn load(&mut self, range: &FileRange, at: u64, len: u64) -> io::Result<()> {
        let old = (self.is_cold && range.recently_written).then(|| FileRange {
            recently_written: false,
            ..range.clone()
        });
        let range = old.as_ref().unwrap_or(range);
        if self.sender.cold_reads.make_resident(range, at, len).await? {
            self.note_miss();
        }
        Ok(())
    }

    /// The window that was passed to [`Self::begin`] has been sent.
    pub(super) fn end(&mut self, range: &FileRange, position: u64, len: u64) {
        let mut is_from_disk = self.missed;
        if !range.recently_written {
            let mut behind = lock(self.sender.behind);
            is_from_disk |= behind.continues(&range.file, position);
            if let Some(stale) = behind.sent(&range.file, position, len, self.missed) {
                self.sender.cold_reads.release(vec![stale]);
            }
        }
        if is_from_disk {
            self.miss_bytes += len;
        } else if range.file.tells_cached() {
            self.hit_bytes += len;
        }
    }

    /// The response has been sent.
    pub(super) fn finish(self) {
        (self.sender.cold_reads).count_bytes(self.hit_bytes, self.miss_bytes);
    }

    #[cold]
    fn note_miss(&mut self) {
        self.missed = true;
        self.is_cold = true;
        let Some(read_ahead) = self.sender.read_ahead.filter(|_| !self.has_plan) else {
            return;
        };
        self.has_plan = true;
        let upcoming = self.parts.iter().take_while(|part| is_hint(part));
        let sent = self.parts.iter().filter(|part| !is_hint(part));
        let ranges = upcoming.chain(sent).filter_map(|part| match part {
            Part::File(range) => range.file.fd().map(|_| range),
            Part::Bytes(_) => None,
        });
        read_ahead.plan(&Vec::from_iter(ranges));
        read_ahead.reach(self.reached, self.sender.cold_reads.loader());
    }
}

/// See [`Part::File`].
fn is_hint(part: &Part) -> bool {
    matches!(part, Part::File(range) if range.len == 0)
}
