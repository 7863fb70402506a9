//! Verification of transactional writes (KIP-890).
//!
//! The first batch of a transaction in a partition is accepted only after the transaction coordinator has confirmed
//! that the partition is part of the transaction. The transaction may end between the confirmation and the append; a
//! late batch would then start a hanging transaction. The partition therefore issues a guard before the request to the
//! coordinator. The append requires the guard, and the transaction's end marker revokes it (`VerificationStateEntry`).
//! The marker of an earlier transaction, which can arrive at any time, does not.
//!
//! A log accepts any first sequence from a producer that it does not know. If the verification of the first batch
//! fails, the second one could take its place. The partition therefore remembers the lowest sequence that such a
//! producer has sent, and refuses higher ones until that batch is appended (KAFKA-14920).

use std::collections::BTreeMap;
use std::sync::Mutex;

use ottla_protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::{BatchHeader, ValidBatch};
use ottla_storage::Log;
use ottla_storage::append::{AppendInfo, AppendOrigin};
use ottla_storage::error::AppendError;
use ottla_storage::lock::order::{OrderedGuard, Rank};
use ottla_storage::producer_state::ProducerState;

use super::{Commit, NotAppended, Partition, Produced};

/// How many producers a partition remembers between a refused first batch and its retry. It forgets the oldest first.
const MAX_REMEMBERED: usize = 1_000;

/// Issued before the request to the coordinator, and revoked by the marker of the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard {
    epoch: ProducerEpoch,
    /// Counts from 1 in each partition.
    number: u64,
}

impl VerificationGuard {
    /// The guard of a marker for which the coordinator has raised the producer's epoch (transaction version 2). It holds
    /// as long as no transaction of that epoch is open, and permits no records.
    pub const NEW_EPOCH: Self = Self {
        epoch: ProducerEpoch::NONE,
        number: 0,
    };
}

/// Whether a transactional batch needs verification before it is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// Not needed: the transaction is already open in this partition.
    Open,
    /// The coordinator must confirm that the partition is part of the transaction.
    Needed(VerificationGuard),
}

impl Partition {
    /// Start verification of a transactional batch that begins with sequence `first`. If this returns a guard, the caller
    /// must release it with [`Self::end_verification`].
    ///
    /// `bumps_epoch`: the producer uses a new epoch for each transaction (transaction version 2).
    pub fn begin_verification(
        &self,
        id: ProducerId,
        epoch: ProducerEpoch,
        first: Sequence,
        bumps_epoch: bool,
    ) -> Verification {
        let log = self.lock_log();
        if is_open(log.producers(), id, epoch) {
            return Verification::Open;
        }
        // The leadership has gone since the caller looked. Replicated markers revoke nothing, and it may come back.
        if !self.assignment().is_leader() {
            return Verification::Needed(self.verifications.lock().issue_revoked(epoch));
        }
        // A producer starts each epoch at sequence 0.
        let lowest = match bumps_epoch {
            true => Some(Sequence(0)),
            false => (first >= Sequence(0)).then_some(first),
        };
        Verification::Needed(self.verifications.lock().issue(id, epoch, lowest))
    }

    /// Whether a guard that is not released yet still permits an append.
    pub fn is_guard_valid(&self, id: ProducerId, guard: VerificationGuard) -> bool {
        let _log = self.lock_log();
        self.verifications.lock().is_valid(id, guard)
    }

    /// Release a guard at the end of its request.
    pub fn end_verification(&self, id: ProducerId, guard: VerificationGuard) {
        let log = self.lock_log();
        let is_known = log.producers().get(id).is_some();
        self.verifications.lock().release(id, guard, is_known);
    }

    /// Append a transactional batch of a coordinator that was elected in leader epoch `elected`. Records require that
    /// `guard` is still valid or, without one, that the transaction is open in this partition. A marker may have
    /// [`VerificationGuard::NEW_EPOCH`], with the effect of [`Self::append_marker_of_new_epoch`].
    ///
    /// # Errors
    /// As for [`Self::append`], or the partition is not part of the transaction.
    pub fn append_verified(
        &self,
        batch: ValidBatch,
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
        elected: LeaderEpoch,
        now: Timestamp,
    ) -> Result<AppendInfo, NotAppended> {
        let commit = Commit::COORDINATOR;
        let appended = self.append_if(batch, origin, commit, guard, now, |header, log| {
            self.check_elected(elected)?;
            Ok(self.verifications.check_batch(header, log, guard)?)
        });
        appended.map(|appended| appended.info)
    }

    /// Append the end marker of a transaction. It is committed in the same way as a batch with acks=all.
    ///
    /// # Errors
    /// This broker is not the leader, or the log rejected the marker; nothing has changed.
    pub fn append_marker(
        &self,
        marker: ValidBatch,
        now: Timestamp,
    ) -> Result<Produced, NotAppended> {
        self.append_guarded_marker(marker, None, now)
    }

    /// As [`Self::append_marker`], for a coordinator that ends each transaction with a new epoch. A marker with the
    /// epoch of an open transaction is a late one of an earlier transaction (KIP-1228).
    ///
    /// # Errors
    /// As [`Self::append_marker`], or a transaction of this epoch is open.
    pub fn append_marker_of_new_epoch(
        &self,
        marker: ValidBatch,
        now: Timestamp,
    ) -> Result<Produced, NotAppended> {
        self.append_guarded_marker(marker, Some(VerificationGuard::NEW_EPOCH), now)
    }

    fn append_guarded_marker(
        &self,
        marker: ValidBatch,
        guard: Option<VerificationGuard>,
        now: Timestamp,
    ) -> Result<Produced, NotAppended> {
        let commit = Commit::new(true, &self.rules());
        let origin = AppendOrigin::Coordinator;
        self.append_if(marker, origin, commit, guard, now, |header, log| {
            Ok(check_marker(header, log, guard)?)
        })
    }
}

/// Check that a marker is not one of an earlier transaction (`ProducerAppendInfo.checkProducerEpoch`). The log itself
/// refuses those with a lower epoch.
fn check_marker(
    header: &BatchHeader,
    log: &Log,
    guard: Option<VerificationGuard>,
) -> Result<(), AppendError> {
    let (id, epoch) = (header.producer_id(), header.producer_epoch());
    // The highest epoch cannot be raised.
    let is_new_epoch = guard == Some(VerificationGuard::NEW_EPOCH) && epoch.0 < i16::MAX;
    if is_new_epoch && is_open(log.producers(), id, epoch) {
        Err(AppendError::InvalidProducerEpoch {
            producer_id: id,
            epoch,
            current: epoch,
        })
    } else {
        Ok(())
    }
}

/// The verifications of one partition. They are locked only while its log is.
#[derive(Debug, Default)]
pub(super) struct Verifications(Mutex<Guards>);

impl Verifications {
    /// Check that a transactional batch may be appended. The caller holds the log's lock.
    pub(super) fn check_batch(
        &self,
        header: &BatchHeader,
        log: &Log,
        guard: Option<VerificationGuard>,
    ) -> Result<(), AppendError> {
        if header.is_control() {
            return check_marker(header, log, guard);
        }
        let (id, epoch) = (header.producer_id(), header.producer_epoch());
        if let Some(newer) = log.producers().get(id).filter(|entry| entry.epoch > epoch) {
            return Err(AppendError::InvalidProducerEpoch {
                producer_id: id,
                epoch,
                current: newer.epoch,
            });
        }
        let is_allowed = match guard {
            // Not even an open transaction makes up for a revoked guard: it may be the next one.
            Some(guard) => guard.epoch == epoch && self.lock().is_valid(id, guard),
            None => is_open(log.producers(), id, epoch),
        };
        match is_allowed {
            true => Ok(()),
            false => Err(AppendError::InvalidTxnState(id)),
        }
    }

    /// Check that the first batch of a producer has not overtaken another one (`ProducerAppendInfo.checkSequence`). The
    /// log checks all further ones. The caller holds the log's lock.
    pub(super) fn check_first_sequence(
        &self,
        header: &BatchHeader,
        log: &Log,
    ) -> Result<(), AppendError> {
        let (id, found) = (header.producer_id(), header.base_sequence());
        if log.producers().get(id).is_some() {
            return Ok(());
        }
        let lowest = self.lock().lowest_sequence(id, header.producer_epoch());
        match lowest.is_some_and(|lowest| lowest < found) {
            true => Err(AppendError::OutOfOrderSequence {
                producer_id: id,
                found,
                last: Sequence::NONE,
            }),
            false => Ok(()),
        }
    }

    /// Revoke the guards of the transactions that a marker with this guard has ended. The caller holds the log's lock.
    pub(super) fn revoke_guards(&self, marker: &BatchHeader, guard: Option<VerificationGuard>) {
        let (id, epoch) = (marker.producer_id(), marker.producer_epoch());
        let last_ended = match guard == Some(VerificationGuard::NEW_EPOCH) {
            true => ProducerEpoch(epoch.0.saturating_sub(1)),
            false => epoch,
        };
        self.lock().revoke(id, last_ended);
    }

    /// Revoke all guards.
    pub(super) fn clear(&self) {
        self.lock().entries.clear();
    }

    fn lock(&self) -> OrderedGuard<'_, Guards> {
        Rank::Leaf.lock(&self.0)
    }
}

#[derive(Debug, Default)]
struct Guards {
    entries: BTreeMap<(ProducerId, ProducerEpoch), Entry>,
    /// Number of the last guard.
    issued: u64,
}

#[derive(Debug, Default)]
struct Entry {
    /// Number of the guard.
    number: u64,
    /// Number of requests that hold the guard. Without any, the entry only remembers the sequence.
    holders: usize,
    /// The lowest sequence that the producer is known to have used in this epoch.
    lowest: Option<Sequence>,
}

impl Guards {
    fn issue(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        sequence: Option<Sequence>,
    ) -> VerificationGuard {
        let entry = self.entries.entry((id, epoch)).or_default();
        if entry.holders == 0 {
            self.issued += 1;
            entry.number = self.issued;
        }
        entry.holders += 1;
        entry.lowest = entry.lowest.into_iter().chain(sequence).min();
        let number = entry.number;
        VerificationGuard { epoch, number }
    }

    /// A guard that permits nothing.
    fn issue_revoked(&mut self, epoch: ProducerEpoch) -> VerificationGuard {
        self.issued += 1;
        let number = self.issued;
        VerificationGuard { epoch, number }
    }

    fn is_valid(&self, id: ProducerId, guard: VerificationGuard) -> bool {
        let entry = self.entries.get(&(id, guard.epoch));
        entry.is_some_and(|entry| entry.number == guard.number && entry.holders > 0)
    }

    fn lowest_sequence(&self, id: ProducerId, epoch: ProducerEpoch) -> Option<Sequence> {
        self.entries.get(&(id, epoch))?.lowest
    }

    /// `is_known`: the log has the producer's state, and checks its sequences.
    fn release(&mut self, id: ProducerId, guard: VerificationGuard, is_known: bool) {
        let key = (id, guard.epoch);
        let entry = self.entries.get_mut(&key);
        let is_held = |entry: &&mut Entry| entry.number == guard.number && entry.holders > 0;
        let Some(entry) = entry.filter(is_held) else {
            return;
        };
        entry.holders -= 1;
        if entry.holders > 0 {
            return;
        }
        if is_known || entry.lowest.is_none() {
            self.entries.remove(&key);
        } else if self.entries.len() > MAX_REMEMBERED {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        let remembered = || self.entries.iter().filter(|(_, entry)| entry.holders == 0);
        let oldest = remembered().min_by_key(|(_, entry)| entry.number);
        let oldest = oldest.map(|(key, _)| *key);
        if let Some(key) = oldest.filter(|_| remembered().count() > MAX_REMEMBERED) {
            self.entries.remove(&key);
        }
    }

    /// Revoke the guards of a producer up to an epoch.
    fn revoke(&mut self, id: ProducerId, last: ProducerEpoch) {
        let ended = (id, ProducerEpoch(i16::MIN))..=(id, last);
        while let Some((&key, _)) = self.entries.range(ended.clone()).next() {
            self.entries.remove(&key);
        }
    }
}

/// `ProducerStateManager.hasOngoingTransaction`.
fn is_open(producers: &ProducerState, id: ProducerId, epoch: ProducerEpoch) -> bool {
    producers
        .get(id)
        .is_some_and(|entry| entry.txn_first_offset.is_some() && entry.epoch == epoch)
}
