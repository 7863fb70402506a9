//! Which records a member acquires.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::throttle::Throttle;
use super::{ShareLimits, SharePartition};
use crate::share_partition::in_flight::{Lock, Record, State};

/// A batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchedBatch {
    /// Its first offset.
    pub first: i64,
    /// Its last offset.
    pub last: i64,
    /// Its transaction was aborted, and the group reads committed records only.
    pub is_aborted: bool,
}

/// Where to look for records that can be acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchRange {
    /// The first offset.
    pub from: i64,
    /// If no record is missing, there are enough below this offset.
    pub to: i64,
}

/// How many records a member wants (`ShareAcquireMode`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// Whole batches, so that there may be more records than wanted.
    BatchOptimized,
    /// Never more records than wanted.
    RecordLimit,
}

/// A member's request for records.
#[derive(Clone, Debug)]
pub struct Acquire {
    /// Member id.
    pub member: Arc<str>,
    /// Whether the number of records is exact.
    pub mode: AcquireMode,
    /// The number of records.
    pub max_records: i64,
    /// Number of records from which on a range of acquired records ends with its batch.
    pub batch_size: i64,
}

/// Records that a member has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquiredRecords {
    /// Offset of the first record.
    pub first: i64,
    /// Offset of the last record.
    pub last: i64,
    /// How often they have been delivered, including this time.
    pub deliveries: i16,
}

/// The result of an acquisition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquired {
    /// The records, in order.
    pub records: Vec<AcquiredRecords>,
    /// Indexes of the batches that contain them.
    pub batches: Vec<usize>,
    /// Number of records.
    pub count: i64,
}

impl SharePartition {
    /// Where to look for `max_records` records that can be acquired. `None` if there are none, because too many records
    /// are in flight.
    pub(crate) fn next_fetch(
        &mut self,
        limits: &ShareLimits,
        max_records: i64,
    ) -> Option<FetchRange> {
        let end = self.records.end();
        let room = limits.record_locks - self.records.len();
        let Some(from) = self.records.first_available() else {
            let to = end.saturating_add(max_records.min(room));
            return (room > 0).then_some(FetchRange { from: end, to });
        };
        let mut left = max_records;
        let mut to = from;
        for (first, last, record) in self.records.range(from, end) {
            if record.state == State::Available {
                to = last.min(first.saturating_add(left));
                left -= to - first;
            }
            if left <= 0 {
                return Some(FetchRange { from, to });
            }
        }
        if room > 0 {
            to = end.saturating_add(left.min(room));
        }
        Some(FetchRange { from, to })
    }

    /// Lock records for a member. `batches` are the batches in the log from offset `from` on; records between them do
    /// not exist any more.
    pub fn acquire(
        &mut self,
        request: &Acquire,
        from: i64,
        batches: &[FetchedBatch],
        limits: &ShareLimits,
        now: Duration,
    ) -> Acquired {
        let until = now.saturating_add(limits.lock_duration);
        let lock = Lock {
            member: Arc::clone(&request.member),
            until,
        };
        let mut acquired = Acquired::default();
        let is_exact = request.mode == AcquireMode::RecordLimit;
        // The in-flight batch of the last acquired record, and the last one that this request has begun.
        let mut in_flight = 0..0;
        let mut begun = None;
        let mut throttle = None;
        self.batches.advance(self.records.start());
        let mut at = from.max(self.records.start());
        'batches: for (index, batch) in batches.iter().enumerate() {
            let end = batch.last.saturating_add(1);
            if end <= at {
                continue;
            }
            self.archive(at, batch.first);
            at = at.max(batch.first);
            if batch.is_aborted {
                self.archive(at, end);
                at = end;
                continue;
            }
            let mut starts_batch = true;
            while at < end {
                let found = self.acquirable(at, end, limits, is_exact);
                let Some((to, deliveries)) = found else {
                    break 'batches;
                };
                let Some(deliveries) = deliveries else {
                    at = to;
                    continue;
                };
                if !in_flight.contains(&at) {
                    if throttle.is_some() {
                        break 'batches;
                    }
                    in_flight = match self.batches.containing(at) {
                        Some(known) => known,
                        None => self.add_in_flight(at..end, &mut begun, request),
                    };
                    // New records have not failed, and need no search.
                    if at < self.records.end() {
                        throttle = Throttle::for_range(&in_flight, &self.records, limits);
                    }
                    if throttle.is_some() && acquired.count > 0 {
                        break 'batches;
                    }
                }
                let mut allowed = in_flight.end - at;
                if let Some(throttle) = &mut throttle {
                    allowed = allowed.min(throttle.allowed(deliveries, acquired.count, limits));
                }
                if is_exact {
                    allowed = allowed.min(request.max_records - acquired.count);
                }
                if allowed <= 0 {
                    break 'batches;
                }
                let to = to.min(at + allowed);
                let deliveries = deliveries.saturating_add(1);
                let state = State::Acquired(lock.clone());
                self.records.set(at, to, &Record { state, deliveries });
                let found = AcquiredRecords {
                    first: at,
                    last: to - 1,
                    deliveries,
                };
                acquired.add(found, starts_batch, request.batch_size);
                if acquired.batches.last() != Some(&index) {
                    acquired.batches.push(index);
                }
                at = to;
                starts_batch = false;
                if is_exact && acquired.count >= request.max_records {
                    break 'batches;
                }
            }
            if acquired.count >= request.max_records {
                break;
            }
        }
        if !acquired.records.is_empty() {
            self.schedule_timeout(until);
        }
        self.records.trim();
        acquired
    }

    /// The records at `at` up to `end` that have the same state: their end, and their deliveries if they can be acquired.
    /// `None` if too many records are in flight.
    fn acquirable(
        &self,
        at: i64,
        end: i64,
        limits: &ShareLimits,
        is_exact: bool,
    ) -> Option<(i64, Option<i16>)> {
        match self.records.at(at) {
            Some((to, record)) => {
                let is_available = record.state == State::Available;
                Some((to.min(end), is_available.then_some(record.deliveries)))
            }
            None => {
                let room = limits.record_locks - self.records.len();
                let to = match is_exact {
                    true => end.min(at.saturating_add(room)),
                    false => end,
                };
                (room > 0).then_some((to, Some(0)))
            }
        }
    }

    /// The in-flight batch for records that are in none yet. They extend the one that the request has `begun`, unless
    /// that is long enough or another one lies in between.
    fn add_in_flight(
        &mut self,
        new: Range<i64>,
        begun: &mut Option<i64>,
        request: &Acquire,
    ) -> Range<i64> {
        let extended = begun
            .filter(|first| {
                request.mode == AcquireMode::RecordLimit || new.start - first < request.batch_size
            })
            .map(|first| self.batches.insert(first, new.end))
            .filter(|extended| extended.contains(&new.start));
        let batch = extended.unwrap_or_else(|| self.batches.insert(new.start, new.end));
        *begun = Some(batch.start);
        batch
    }

    /// Mark the records from `from` to `to` as done with, unless a member holds their locks.
    fn archive(&mut self, from: i64, to: i64) {
        let end = self.records.end();
        self.records.update(from, to, |record| {
            (record.state == State::Available).then_some(Record::DONE)
        });
        if from <= end && end < to {
            self.records.set(end, to, &Record::DONE);
        }
    }
}

impl Acquired {
    /// Add the next records. They continue the last range, unless that one is long enough to end with its batch.
    fn add(&mut self, found: AcquiredRecords, starts_batch: bool, batch_size: i64) {
        self.count += found.last - found.first + 1;
        if let Some(last) = self.records.last_mut()
            && last.last + 1 == found.first
            && last.deliveries == found.deliveries
            && !(starts_batch && found.first - last.first >= batch_size)
        {
            last.last = found.last;
            return;
        }
        self.records.push(found);
    }
}
