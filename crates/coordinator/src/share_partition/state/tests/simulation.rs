//! Members that acquire, acknowledge, fail and leave at random, while records are appended, deleted and compacted, writes
//! fail and the broker restarts. Each seed is one run.
//!
//! A model with one entry for each record follows every step. It checks that no record has two owners, that a record
//! whose acceptance is written is never delivered again, and that every other record is delivered in the end.

use std::collections::BTreeMap;

use ottla_protocol::testing::{Random, seeds};

use super::*;

/// Number of seeds by default.
const SEEDS: u64 = 100;
const STEPS: usize = 400;

/// A record in the model.
#[derive(Clone, Debug, Default)]
struct Model {
    /// The member that has it, until when.
    owner: Option<(String, Duration)>,
    deliveries: i16,
    /// Acknowledged, but not written: the new state.
    settling: Option<Settled>,
    is_done: bool,
    /// Its dead letter is being written.
    is_archiving: bool,
    /// Its acceptance or rejection is written.
    is_durable: bool,
    was_accepted: bool,
}

struct Simulation {
    random: Random,
    now: Duration,
    limits: ShareLimits,
    group: SharePartition,
    /// The batches of the log, without those that compaction has removed.
    log: Vec<FetchedBatch>,
    log_start: i64,
    log_end: i64,
    records: BTreeMap<i64, Model>,
    stored: StoredState,
    /// The dead letters that are being written.
    dead_letters: Vec<DeadLetters>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let limits = ShareLimits {
            deliveries: 2 + random.below_i64(5) as i16,
            record_locks: 5 + random.below_i64(60),
            lock_duration: seconds(10),
            may_renew: true,
            has_dead_letters: random.chance(50),
        };
        Self {
            random,
            now: seconds(0),
            limits,
            group: SharePartition::new(&StoredState::default(), 0),
            log: Vec::new(),
            log_start: 0,
            log_end: 0,
            records: BTreeMap::new(),
            stored: StoredState::default(),
            dead_letters: Vec::new(),
        }
    }

    fn append(&mut self) {
        let size = 1 + self.random.below_i64(12);
        self.log.push(FetchedBatch {
            first: self.log_end,
            last: self.log_end + size - 1,
            is_aborted: self.random.chance(5),
        });
        for offset in self.log_end..self.log_end + size {
            self.records.insert(offset, Model::default());
        }
        self.log_end += size;
    }

    fn exists(&self, offset: i64) -> bool {
        let mut log = self.log.iter();
        log.any(|batch| (batch.first..=batch.last).contains(&offset) && !batch.is_aborted)
    }

    fn member(&mut self) -> String {
        format!("m{}", self.random.below_i64(3))
    }

    fn acquire(&mut self, member: &str, mode: AcquireMode, max_records: i64) -> i64 {
        self.expire();
        let Some(range) = self.group.next_fetch(&self.limits, max_records) else {
            assert!(self.group.in_flight() >= self.limits.record_locks);
            return 0;
        };
        let log = self.log.iter().filter(|batch| range.from <= batch.last);
        let log = log.copied().take(1 + self.random.index(5));
        let log: Vec<_> = log.collect();
        let request = Acquire {
            member: member.into(),
            mode,
            max_records,
            batch_size: 1 + self.random.below_i64(20),
        };
        let acquired = (self.group).acquire(&request, range.from, &log, &self.limits, self.now);
        if mode == AcquireMode::RecordLimit {
            assert!(acquired.count <= max_records);
        }
        let until = self.now + self.limits.lock_duration;
        for found in &acquired.records {
            for offset in found.first..=found.last {
                let contains = |batch: &FetchedBatch| (batch.first..=batch.last).contains(&offset);
                let mut sent = acquired.batches.iter().map(|index| &log[*index]);
                assert!(sent.any(contains), "the batch of {offset} is sent");
                let record = self.records.get_mut(&offset).unwrap();
                assert!(record.owner.is_none() && record.settling.is_none());
                let is_over = record.is_done || record.is_durable || record.is_archiving;
                assert!(!is_over, "{offset} came again");
                record.owner = Some((member.to_owned(), until));
                record.deliveries += 1;
                assert_eq!(record.deliveries, found.deliveries);
                assert!(record.deliveries <= self.limits.deliveries);
            }
        }
        // Records that do not exist are archived on the way.
        for offset in range.from..log.last().map_or(0, |batch| batch.last + 1) {
            let is_done = (self.group.records.at(offset))
                .is_none_or(|(_, record)| record.state == State::Done);
            if is_done && offset < self.group.records.end() && !self.exists(offset) {
                self.records.get_mut(&offset).unwrap().is_done = true;
            }
        }
        acquired.count
    }

    fn acknowledge(&mut self, member: &str, may_fail: bool) {
        self.expire();
        let owned = |record: &Model| {
            let is_owner = matches!(&record.owner, Some((owner, _)) if owner == member);
            is_owner && record.settling.is_none()
        };
        let mut offsets = self.records.iter();
        let Some((&first, _)) = offsets.find(|(_, record)| owned(record)) else {
            return;
        };
        let others = self.records.range(first..);
        let len = others.take_while(|(_, record)| owned(record)).count() as i64;
        let extra = i64::from(may_fail && self.random.chance(10));
        let last = first + self.random.below_i64(len) + extra;
        let kinds = [Accept, Accept, Accept, Release, Reject, Renew];
        let mut kind = || match may_fail {
            true => kinds[self.random.index(6)],
            false => Accept,
        };
        let types: Vec<_> = (first..=last).map(|_| kind()).collect();
        let types = match self.random.chance(50) {
            true => vec![types[0]],
            false => types,
        };
        let is_owner = |offset| self.records.get(&offset).is_some_and(owned);
        let is_valid = (first..=last).all(is_owner);
        let acknowledgement = Acknowledgement {
            first,
            last,
            types: &types,
        };
        let result = (self.group).acknowledge(member, &[acknowledgement], &self.limits, self.now);
        assert_eq!(result.is_ok(), is_valid, "{first}-{last}");
        if !is_valid {
            return;
        }
        for (index, offset) in (first..=last).enumerate() {
            let record = self.records.get_mut(&offset).unwrap();
            let to = match types.get(index).unwrap_or(&types[0]) {
                Renew => {
                    record.owner = Some((member.to_owned(), self.now + self.limits.lock_duration));
                    continue;
                }
                Accept => Settled::Acknowledged,
                Release if record.deliveries < self.limits.deliveries => Settled::Available,
                Release => self.limits.archived(Cause::DeliveriesUsedUp),
                Reject => self.limits.archived(Cause::Rejected),
                Gap => Settled::Archived,
            };
            record.settling = Some(to);
        }
    }

    /// Locks that nobody can return.
    fn unlock(&mut self, over: impl Fn(&str, Duration) -> bool) {
        for record in self.records.values_mut() {
            let is_over = matches!(&record.owner, Some((member, until)) if over(member, *until));
            if is_over && record.settling.is_none() {
                record.owner = None;
                record.settling = Some(match record.deliveries < self.limits.deliveries {
                    true => Settled::Available,
                    false => self.limits.archived(Cause::DeliveriesUsedUp),
                });
            }
        }
    }

    fn expire(&mut self) {
        self.group.expire(&self.limits, self.now);
        let now = self.now;
        self.unlock(|_, until| until <= now);
    }

    fn leave(&mut self, member: &str) {
        self.expire();
        self.group.release(member, &self.limits);
        self.unlock(|owner, _| owner == member);
    }

    fn write(&mut self, is_ok: bool) {
        let Some(write) = self.group.next_write() else {
            return;
        };
        self.group.written(is_ok);
        if is_ok {
            self.stored.start_offset = write.start_offset;
            self.stored.batches.extend(&write.batches);
            self.stored.batches = merged(&self.stored);
        }
        for batch in &write.batches {
            for offset in batch.first_offset..=batch.last_offset {
                let Some(record) = self.records.get_mut(&offset) else {
                    continue;
                };
                assert_eq!(record.settling, Some(batch.state), "{offset}");
                record.settling = None;
                if !is_ok && record.owner.is_some() {
                    continue;
                }
                record.owner = None;
                record.is_archiving = matches!(batch.state, Settled::Archiving(_));
                record.is_done = batch.state != Settled::Available && !record.is_archiving;
                record.is_durable |= is_ok && (record.is_done || record.is_archiving);
                record.was_accepted |= batch.state == Settled::Acknowledged;
            }
        }
    }

    /// Some dead letters are written.
    fn archive(&mut self) {
        self.dead_letters.extend(self.group.take_dead_letters());
        let count = self.dead_letters.len() as i64;
        let written = self.random.below_i64(1 + count) as usize;
        let written: Vec<_> = self.dead_letters.drain(..written).collect();
        self.group.dead_letters_written(&written);
        for letters in written {
            for (_, record) in self.records.range_mut(letters.first..=letters.last) {
                assert!(record.is_archiving);
                record.is_archiving = false;
                record.settling = Some(Settled::Archived);
            }
        }
    }

    fn restart(&mut self) {
        self.dead_letters.clear();
        self.group = SharePartition::new(&self.stored, self.log_end);
        self.group.advance(self.log_start);
        for (offset, record) in &mut self.records {
            let mut stored = self.stored.batches.iter();
            let stored = stored
                .find(|batch| (batch.first_offset..=batch.last_offset).contains(offset))
                .map_or((Settled::Available, 0), |batch| {
                    (batch.state, batch.deliveries)
                });
            record.owner = None;
            record.settling = None;
            record.deliveries = stored.1;
            let is_before = *offset < self.stored.start_offset;
            record.is_archiving = matches!(stored.0, Settled::Archiving(_)) && !is_before;
            record.is_done = is_before || stored.0 != Settled::Available && !record.is_archiving;
            let is_over = record.is_done || record.is_archiving;
            assert!(is_over || !record.is_durable, "{offset} is lost");
        }
    }

    fn delete(&mut self) {
        self.log_start += self
            .random
            .below_i64(1 + (self.log_end - self.log_start) / 4);
        let log_start = self.log_start;
        self.log.retain(|batch| log_start <= batch.last);
        self.records.retain(|offset, _| log_start <= *offset);
        self.group.advance(log_start);
    }

    fn compact(&mut self) {
        if self.log.len() > 2 {
            let index = self.random.below_i64(self.log.len() as i64 - 1);
            self.log.remove(index as usize);
        }
    }

    /// Compare the state of every record.
    fn check(&self) {
        let records = &self.group.records;
        let (mut complete, mut previous) = (0, None);
        for (first, end, record) in records.range(records.start(), records.end()) {
            assert_ne!(previous, Some(record), "neighbours differ");
            previous = Some(record);
            for offset in first..end {
                let model = &self.records[&offset];
                let is_same = match &record.state {
                    State::Available => {
                        model.owner.is_none()
                            && model.settling.is_none()
                            && !model.is_done
                            && model.deliveries == record.deliveries
                    }
                    State::Acquired(lock) => {
                        let owner = Some((lock.member.to_string(), lock.until));
                        model.settling.is_none() && model.owner == owner
                    }
                    State::Settling { to, .. } => model.settling == Some(*to),
                    State::Archiving(_) => model.is_archiving && model.settling.is_none(),
                    State::Done => model.is_done,
                };
                assert!(is_same, "{offset}: {record:?} {model:?}");
                let is_settled = matches!(
                    &record.state,
                    State::Settling {
                        to: Settled::Acknowledged | Settled::Archived,
                        ..
                    }
                );
                complete += i64::from(is_settled || record.state == State::Done);
            }
        }
        assert_eq!(records.complete(), complete);
        assert!(records.runs() as i64 <= records.len());
    }

    fn step(&mut self) {
        let member = self.member();
        match self.random.below_i64(20) {
            0..=3 => self.append(),
            4..=8 => {
                let mode = [BatchOptimized, RecordLimit][self.random.index(2)];
                let max_records = 1 + self.random.below_i64(20);
                self.acquire(&member, mode, max_records);
            }
            9..=13 => self.acknowledge(&member, true),
            14..=15 => {
                let is_ok = self.random.chance(80);
                self.write(is_ok);
                self.archive();
            }
            16 => self.now += seconds(self.random.below(8)),
            17 => self.leave(&member),
            18 if self.random.chance(30) => self.restart(),
            19 if self.random.chance(30) => self.delete(),
            19 if self.random.chance(30) => self.compact(),
            _ => {}
        }
        self.check();
    }

    /// Without failures, a member reads everything that is left.
    fn drain(&mut self) {
        for _ in 0..10_000 {
            self.now += seconds(5);
            self.acquire("m0", BatchOptimized, 50);
            self.acknowledge("m0", false);
            self.write(true);
            self.archive();
            self.check();
            let last = self.log.last().map_or(0, |batch| batch.last);
            if self.group.start_offset() > last {
                return;
            }
        }
        panic!("stuck at {} of {}", self.group.start_offset(), self.log_end);
    }
}

/// The batches that the coordinator keeps: later ones replace earlier ones.
fn merged(stored: &StoredState) -> Vec<StateBatch> {
    let mut states = BTreeMap::new();
    for batch in &stored.batches {
        for offset in batch.first_offset..=batch.last_offset {
            let single = StateBatch {
                first_offset: offset,
                last_offset: offset,
                ..*batch
            };
            states.insert(offset, single);
        }
    }
    states.retain(|offset, _| stored.start_offset <= *offset);
    states.into_values().collect()
}

#[test]
fn every_record_is_delivered_and_no_accepted_one_comes_again() {
    for seed in seeds(SEEDS) {
        let mut simulation = Simulation::new(seed);
        (0..STEPS).for_each(|_| simulation.step());
        simulation.drain();
    }
}
