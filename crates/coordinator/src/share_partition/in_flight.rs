//! The records between the start and the end offset of a share partition, with the state of each.
//!
//! Neighbouring records in the same state are one *run*. Memory and time depend on how often the state changes from one
//! record to the next, not on the number of records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::dead_letters::Cause;

/// What a share group does with a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Any member may acquire it.
    Available,
    /// A member works on it.
    Acquired(Lock),
    /// Its new state is being written. Until then nobody can acquire or acknowledge it.
    Settling {
        /// The new state.
        to: Settled,
        /// The lock that returns if the state cannot be written. Without one, the record changes to `to` even then.
        lock: Option<Lock>,
    },
    /// Its dead letter is being written. After that it is archived.
    Archiving(Cause),
    /// It is done with: accepted by a member, or archived.
    Done,
}

/// The state of a record that no member has acquired (`RecordState`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settled {
    /// It can be acquired again.
    Available,
    /// A member has accepted it.
    Acknowledged,
    /// It will not be delivered again, but its dead letter has to be written.
    Archiving(Cause),
    /// It will not be delivered again: a member has rejected it, its deliveries are used up, or it does not exist.
    Archived,
}

impl Settled {
    /// Its number in `__share_group_state`.
    pub fn id(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Acknowledged => 2,
            Self::Archiving(_) => 3,
            Self::Archived => 4,
        }
    }

    /// Whether the record is done with.
    fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// The acquisition lock of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    /// Member id.
    pub(super) member: Arc<str>,
    /// When the lock times out.
    pub(super) until: Duration,
}

/// The state of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) state: State,
    /// How often it has been acquired. 0 once it is done with.
    pub(super) deliveries: i16,
}

impl Record {
    pub(super) const DONE: Self = Self {
        state: State::Done,
        deliveries: 0,
    };

    pub(super) fn settled(to: Settled, deliveries: i16) -> Self {
        match to {
            Settled::Available => Self {
                state: State::Available,
                deliveries,
            },
            Settled::Archiving(cause) => Self {
                state: State::Archiving(cause),
                deliveries,
            },
            Settled::Acknowledged | Settled::Archived => Self::DONE,
        }
    }

    /// Whether it is done with, once all changes are written.
    fn is_complete(&self) -> bool {
        match &self.state {
            State::Done => true,
            State::Settling { to, .. } => to.is_final(),
            State::Available | State::Acquired(_) | State::Archiving(_) => false,
        }
    }
}

/// Consecutive records with the same state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Run {
    end: i64,
    record: Record,
}

/// The records between two offsets. The end is exclusive.
#[derive(Clone, Debug)]
pub(super) struct InFlight {
    start: i64,
    end: i64,
    /// By first offset. Together they cover all records, and neighbours differ.
    runs: BTreeMap<i64, Run>,
    /// Number of complete records.
    complete: i64,
    /// No record below this offset is available.
    available_from: i64,
}

impl InFlight {
    /// No records; the next one has this offset.
    pub(super) fn new(start: i64) -> Self {
        Self {
            start,
            end: start,
            runs: BTreeMap::new(),
            complete: 0,
            available_from: start,
        }
    }

    pub(super) fn start(&self) -> i64 {
        self.start
    }

    pub(super) fn end(&self) -> i64 {
        self.end
    }

    /// Number of records.
    pub(super) fn len(&self) -> i64 {
        self.end - self.start
    }

    /// Number of runs.
    pub(super) fn runs(&self) -> usize {
        self.runs.len()
    }

    /// Number of records that are done with, once all changes are written.
    pub(super) fn complete(&self) -> i64 {
        self.complete
    }

    /// The run that contains `offset`: its end and its state.
    pub(super) fn at(&self, offset: i64) -> Option<(i64, &Record)> {
        let (_, run) = self.runs.range(..=offset).next_back()?;
        (offset < run.end).then_some((run.end, &run.record))
    }

    /// The runs between two offsets, cut to them.
    pub(super) fn range(&self, from: i64, to: i64) -> impl Iterator<Item = (i64, i64, &Record)> {
        let first = self.runs.range(..=from).next_back();
        let first = first.map_or(from, |(first, _)| *first);
        let runs = self.runs.range(first..to.max(first));
        runs.filter_map(move |(first, run)| {
            let (first, end) = (from.max(*first), to.min(run.end));
            (first < end).then_some((first, end, &run.record))
        })
    }

    /// The first offset whose record is available.
    pub(super) fn first_available(&mut self) -> Option<i64> {
        let (from, to) = (self.available_from.max(self.start), self.end);
        let found = self
            .range(from, to)
            .find(|(_, _, record)| record.state == State::Available)
            .map(|(first, _, _)| first);
        self.available_from = found.unwrap_or(to);
        found
    }

    /// Set the state of the records from `from` to `to`. They may follow the last one, but without a gap.
    pub(super) fn set(&mut self, from: i64, to: i64, record: &Record) {
        let from = from.max(self.start);
        if from >= to {
            return;
        }
        debug_assert!(
            from <= self.end,
            "invariant: no gap from {} to {from}",
            self.end
        );
        self.end = self.end.max(to);
        self.remove(from, to);
        self.insert(from, to, record.clone());
    }

    /// Change the state of the records from `from` to `to` that exist. `change` returns `None` for no change.
    pub(super) fn update(
        &mut self,
        from: i64,
        to: i64,
        change: impl Fn(&Record) -> Option<Record>,
    ) {
        let changed = self
            .range(from, to)
            .filter_map(|(first, end, record)| Some((first, end, change(record)?)));
        let changed: Vec<_> = changed.collect();
        for (first, end, record) in &changed {
            self.set(*first, *end, record);
        }
    }

    /// Forget the records below `start`.
    pub(super) fn advance(&mut self, start: i64) {
        if start <= self.start {
            return;
        }
        self.remove(self.start, start);
        self.start = start;
        self.end = self.end.max(start);
    }

    /// Forget the records at the start that are done with.
    pub(super) fn trim(&mut self) {
        while let Some(first) = self.runs.first_entry()
            && first.get().record.state == State::Done
        {
            let run = first.remove();
            self.complete -= run.end - self.start;
            self.start = run.end;
        }
        if cfg!(debug_assertions) {
            self.assert_invariants();
        }
    }

    /// Check what the fields say about the runs.
    fn assert_invariants(&self) {
        let (mut next, mut complete, mut previous) = (self.start, 0, None);
        for (&first, Run { end, record }) in &self.runs {
            assert!(
                first == next && first < *end && previous != Some(record),
                "invariant: runs follow each other and differ: {self:?}"
            );
            assert!(
                record.state != State::Available || first >= self.available_from,
                "invariant: no available record is overlooked: {self:?}"
            );
            complete += if record.is_complete() { end - first } else { 0 };
            (next, previous) = (*end, Some(record));
        }
        assert!(
            next == self.end && complete == self.complete,
            "invariant: the runs add up: {self:?}"
        );
    }

    /// Remove all runs between two offsets, and cut those that overlap them.
    fn remove(&mut self, from: i64, to: i64) {
        self.cut(from);
        self.cut(to);
        while let Some((&first, _)) = self.runs.range(from..to).next() {
            if let Some(run) = self.runs.remove(&first)
                && run.record.is_complete()
            {
                self.complete -= run.end - first;
            }
        }
    }

    /// Make `offset` the boundary of two runs.
    fn cut(&mut self, offset: i64) {
        if let Some((_, run)) = self.runs.range_mut(..offset).next_back()
            && run.end > offset
        {
            let end = std::mem::replace(&mut run.end, offset);
            let record = run.record.clone();
            self.runs.insert(offset, Run { end, record });
        }
    }

    /// Insert a run where there is none, and merge it with its neighbours if they have the same state.
    fn insert(&mut self, mut from: i64, mut to: i64, record: Record) {
        if record.is_complete() {
            self.complete += to - from;
        }
        if record.state == State::Available {
            self.available_from = self.available_from.min(from);
        }
        if let Some(next) = self.runs.get(&to)
            && next.record == record
        {
            let end = next.end;
            self.runs.remove(&to);
            to = end;
        }
        if let Some((first, run)) = self.runs.range(..from).next_back()
            && run.end == from
            && run.record == record
        {
            from = *first;
        }
        self.runs.insert(from, Run { end: to, record });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn available(deliveries: i16) -> Record {
        Record::settled(Settled::Available, deliveries)
    }

    fn runs(records: &InFlight) -> Vec<(i64, i64, i16)> {
        let runs = records.range(0, i64::MAX);
        runs.map(|(from, to, record)| (from, to, record.deliveries))
            .collect()
    }

    #[test]
    fn neighbours_in_the_same_state_are_one_run() {
        let mut records = InFlight::new(10);
        records.set(10, 20, &available(1));
        records.set(20, 30, &available(1));
        assert_eq!(runs(&records), [(10, 30, 1)]);
        records.set(15, 16, &available(2));
        assert_eq!(runs(&records), [(10, 15, 1), (15, 16, 2), (16, 30, 1)]);
        records.set(15, 16, &available(1));
        assert_eq!(runs(&records), [(10, 30, 1)]);
        records.update(12, 14, |_| Some(Record::DONE));
        assert_eq!(records.complete(), 2);
        assert_eq!(records.at(13), Some((14, &Record::DONE)));
        assert_eq!(records.at(30), None);
        assert_eq!(records.range(13, 15).count(), 2);
    }

    #[test]
    fn the_start_moves_past_records_that_are_done_with() {
        let mut records = InFlight::new(0);
        records.set(0, 10, &available(1));
        records.set(0, 4, &Record::DONE);
        records.set(6, 7, &Record::DONE);
        assert_eq!(records.complete(), 5);
        records.trim();
        assert_eq!((records.start(), records.complete()), (4, 1));
        records.advance(8);
        assert_eq!(
            (records.start(), records.end(), records.complete()),
            (8, 10, 0)
        );
        records.advance(20);
        assert_eq!(
            (records.start(), records.end(), records.runs()),
            (20, 20, 0)
        );
    }

    #[test]
    fn the_first_available_record_is_found() {
        let mut records = InFlight::new(0);
        assert_eq!(records.first_available(), None);
        records.set(0, 10, &Record::DONE);
        assert_eq!(records.first_available(), None);
        records.set(7, 9, &available(1));
        assert_eq!(records.first_available(), Some(7));
        records.set(7, 9, &Record::DONE);
        records.set(3, 4, &available(1));
        assert_eq!(records.first_available(), Some(3));
    }
}
