//! Delay topics (`ottla.delivery.delay.ms`): consumers see a batch once it has been in the log for the delay.
//!
//! [`Partition::visible`] returns the offsets as consumers see them: whole batches up to the first one that is not due
//! yet. Everything that consumers can ask for uses it: records, high watermark, last stable offset, lag. Replicas,
//! coordinators and retention use [`Partition::offsets`].
//!
//! The age of a batch counts from its log append time. Batches with the producer's timestamps are always due: they were
//! appended before the topic had a delay.
//!
//! The search for the first batch that is not due continues where the last one has ended, and is repeated only when that
//! batch comes due. If the clock is set back, a batch may have an append time in the future. It then waits for the delay,
//! counted from the moment when the broker notices it, together with everything that is in the log at that moment.

use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_storage::AppendedUntil;
use ottla_storage::error::ReadError;
use ottla_storage::fs::Source;
use ottla_storage::lock::lock;

use crate::{Partition, PartitionOffsets};

/// An append time may be this far ahead of the current time, because the request has read the clock earlier or the clock
/// was set back a little.
const CLOCK_TOLERANCE_MS: i64 = 1000;

/// What consumers see of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Visible {
    /// The offsets. High watermark and last stable offset are not above the first batch that is not due.
    pub offsets: PartitionOffsets,
    /// When the next batch comes due, if it is in the log already.
    pub next_due: Option<Timestamp>,
}

/// The delay of a partition, and how far its batches are due.
#[derive(Debug, Default)]
pub(super) struct DeliveryDelay {
    /// 0 for none.
    ms: AtomicI64,
    /// `None` until the first search with this delay.
    progress: Mutex<Option<Box<Progress>>>,
}

impl DeliveryDelay {
    pub(super) fn new(ms: i64) -> Self {
        Self {
            ms: AtomicI64::new(ms),
            progress: Mutex::default(),
        }
    }

    /// The delay in milliseconds; 0 for none.
    pub(super) fn ms(&self) -> i64 {
        self.ms.load(Ordering::Relaxed)
    }

    /// Change the delay.
    pub(super) fn set(&self, ms: i64) {
        let mut progress = lock(&self.progress);
        if self.ms.swap(ms, Ordering::Relaxed) != ms {
            *progress = None;
        }
    }

    /// Forget which batches are due, because the log was truncated.
    pub(super) fn forget(&self) {
        *lock(&self.progress) = None;
    }

    /// Whether a batch below offset `end` is not due yet, so that consumers cannot see the batches from `end` on either.
    /// Fetches that wait for it wake up when it comes due.
    pub(super) fn holds_back(&self, end: Offset) -> bool {
        let waits = |progress: &Progress| progress.next.is_some() && progress.due < end;
        self.ms() > 0 && lock(&self.progress).as_deref().is_some_and(waits)
    }

    fn progress(&self) -> Progress {
        let known = lock(&self.progress);
        known
            .as_deref()
            .copied()
            .unwrap_or(Progress::new(self.ms()))
    }

    /// Remember the result of a search, unless the delay has changed or another search has got further.
    fn remember(&self, new: Progress) {
        let mut known = lock(&self.progress);
        let is_newer = known.as_ref().is_none_or(|known| known.due <= new.due);
        if new.delay_ms == self.ms() && is_newer {
            *known = Some(Box::new(new));
        }
    }
}

/// How far the batches of a partition are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Progress {
    delay_ms: i64,
    /// All batches below this offset are due.
    due: Offset,
    /// When the batch at `due` comes due, if there was one.
    next: Option<Timestamp>,
    /// Set if that batch has an append time in the future.
    seen: Option<EndAtTime>,
}

/// All batches below offset `below` were in the log at the time `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct EndAtTime {
    below: Offset,
    at: Timestamp,
}

impl Progress {
    fn new(delay_ms: i64) -> Self {
        Self {
            delay_ms,
            due: Offset(0),
            next: None,
            seen: None,
        }
    }

    /// Whether nothing has changed at `now`, so that no search is needed.
    fn is_current(&self, high_watermark: Offset, now: Timestamp) -> bool {
        // If the clock has been set back, the batch would wait for too long.
        let latest = self.due_time(now).0.saturating_add(CLOCK_TOLERANCE_MS);
        let waits = |next: Timestamp| now < next && next.0 <= latest;
        self.due >= high_watermark || self.next.is_some_and(waits)
    }

    /// Batches that were appended up to this time are due at `now`.
    fn latest_due(&self, now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_sub(self.delay_ms))
    }

    fn due_time(&self, appended: Timestamp) -> Timestamp {
        Timestamp(appended.0.saturating_add(self.delay_ms))
    }

    /// Where the search for the first batch that is not due at `now` starts.
    fn search_from(&self, now: Timestamp) -> Offset {
        match self.seen {
            Some(seen) if seen.at <= self.latest_due(now) => self.due.max(seen.below),
            _ => self.due,
        }
    }

    /// The progress after the search has ended.
    fn advance(self, found: AppendedUntil, high_watermark: Offset, now: Timestamp) -> Self {
        let latest = now.0.saturating_add(CLOCK_TOLERANCE_MS);
        let is_in_future = found.next.is_some_and(|appended| appended.0 > latest);
        let seen = is_in_future.then(|| {
            let known = self.seen;
            let known = known.filter(|seen| found.end < seen.below && seen.at <= now);
            known.unwrap_or(EndAtTime {
                below: high_watermark,
                at: now,
            })
        });
        let appended = seen.map(|seen| seen.at).or(found.next);
        Self {
            due: found.end,
            next: appended.map(|appended| self.due_time(appended)),
            seen,
            ..self
        }
    }
}

impl Partition {
    /// The offsets as consumers see them.
    ///
    /// # Errors
    /// The log cannot be read, which is only necessary if the topic has a delay.
    pub async fn visible(self: &Arc<Self>, clock: &dyn Clock) -> Result<Visible, ReadError> {
        if self.delivery_delay.ms() == 0 {
            return Ok(Visible::all(self.offsets()));
        }
        let now = clock.now();
        match self.visible_via(Source::PageCache, now) {
            Err(error) if error.needs_disk() => {}
            found => return found,
        }
        let partition = Arc::clone(self);
        let search = move || partition.visible_via(Source::Disk, now);
        let found = spawn::blocking(search).await;
        found.unwrap_or_else(|error| Err(ReadError::Io(io::Error::other(error))))
    }

    /// As [`Self::visible`], but reads from `source` only.
    ///
    /// # Errors
    /// The log cannot be read; see [`ReadError::needs_disk`].
    pub fn visible_via(&self, source: Source, now: Timestamp) -> Result<Visible, ReadError> {
        if self.delivery_delay.ms() == 0 {
            return Ok(Visible::all(self.offsets()));
        }
        loop {
            let offsets = self.offsets();
            let end = offsets.high_watermark;
            let progress = self.delivery_delay.progress();
            if progress.is_current(end, now) {
                return Ok(Visible {
                    offsets: offsets.up_to(progress.due),
                    next_due: progress.next.filter(|_| progress.due < end),
                });
            }
            let (at, from) = (progress.latest_due(now), progress.search_from(now));
            let found = self.reader().appended_until(at, from, end, source)?;
            // Read the high watermark again afterwards: a batch that was committed in the meantime has woken nobody if
            // the old progress held it back.
            self.delivery_delay
                .remember(progress.advance(found, end, now));
        }
    }

    /// The delivery delay of the topic in milliseconds; 0 for none.
    pub fn delivery_delay_ms(&self) -> i64 {
        self.delivery_delay.ms()
    }
}

impl Visible {
    fn all(offsets: PartitionOffsets) -> Self {
        Self {
            offsets,
            next_due: None,
        }
    }
}

#[cfg(test)]
mod tests;
