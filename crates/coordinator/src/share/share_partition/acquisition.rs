//! Which records a member acquires.

use std::sync::Arc;
use std::time::Duration;

use super::{ShareLimits, SharePartition};
use crate::share::in_flight::{Lock, Record, State};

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
    pub fn next_fetch(&mut self, limits: &ShareLimits, max_records: i64) -> Option<FetchRange> {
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
        let mut budget = Budget {
            left: request.max_records,
            is_exact: request.mode == AcquireMode::RecordLimit,
            restricted: None,
        };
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
                let found = self.acquirable(at, end, limits, budget.is_exact);
                let Some((to, deliveries)) = found else {
                    break 'batches;
                };
                let Some(deliveries) = deliveries else {
                    at = to;
                    continue;
                };
                if !budget.restrict(deliveries, self.run_len(at), limits, acquired.count) {
                    break 'batches;
                }
                let to = match budget.is_exact {
                    true => to.min(at.saturating_add(budget.left)),
                    false => to,
                };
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
                budget.left -= to - at;
                at = to;
                starts_batch = false;
                if budget.is_exact && budget.left <= 0 {
                    break 'batches;
                }
            }
            if budget.left <= 0 {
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

    /// Number of records from `at` on that have the same state.
    fn run_len(&self, at: i64) -> i64 {
        self.records.at(at).map_or(0, |(to, _)| to - at)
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

/// How many more records a member may acquire.
#[derive(Debug)]
struct Budget {
    left: i64,
    /// If false, the last batch is acquired as a whole.
    is_exact: bool,
    /// Set if only records with this many deliveries are acquired.
    restricted: Option<i16>,
}

impl Budget {
    /// Deliver records that have failed several times in ever smaller groups, and alone for the last time, so that one
    /// bad record does not use up the deliveries of the others. False if they have to wait for the next request.
    fn restrict(&mut self, deliveries: i16, len: i64, limits: &ShareLimits, acquired: i64) -> bool {
        let restricted_from = ((limits.deliveries + 1) / 2).max(2);
        if let Some(restricted) = self.restricted {
            return deliveries == restricted;
        }
        if deliveries < restricted_from {
            return true;
        }
        if acquired > 0 {
            return false;
        }
        let is_last = limits.deliveries > 2 && deliveries >= limits.deliveries - 1;
        let few = match is_last {
            true => 1,
            false => (len >> (deliveries - restricted_from + 1).min(62)).max(1),
        };
        self.left = self.left.min(few);
        self.is_exact = true;
        self.restricted = Some(deliveries);
        true
    }
}
