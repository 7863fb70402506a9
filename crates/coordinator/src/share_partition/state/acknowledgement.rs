//! What members say about the records that they have acquired.

use std::time::Duration;

use super::{ShareLimits, SharePartition};
use crate::share_partition::dead_letters::Cause;
use crate::share_partition::in_flight::{Lock, Record, Settled, State};

/// What a member says about a record (`AcknowledgeType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is no such record.
    Gap,
    /// It has been processed.
    Accept,
    /// Somebody else shall process it.
    Release,
    /// It cannot be processed.
    Reject,
    /// It takes longer.
    Renew,
}

impl AcknowledgeType {
    /// The type with this number.
    pub fn from_wire(id: i8) -> Option<Self> {
        let all = [
            Self::Gap,
            Self::Accept,
            Self::Release,
            Self::Reject,
            Self::Renew,
        ];
        usize::try_from(id).ok().and_then(|id| all.get(id).copied())
    }
}

/// An acknowledgement of consecutive records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement<'a> {
    /// Offset of the first record.
    pub first: i64,
    /// Offset of the last record.
    pub last: i64,
    /// One for all records, or one for each.
    pub types: &'a [AcknowledgeType],
}

impl Acknowledgement<'_> {
    /// The records by type: first offset, end offset, type.
    pub(in crate::share_partition) fn groups(
        &self,
    ) -> impl Iterator<Item = (i64, i64, AcknowledgeType)> {
        let is_single = self.types.len() == 1;
        let mut at = self.first;
        self.types.chunk_by(|a, b| a == b).map(move |types| {
            let from = at;
            at = match is_single {
                true => self.last + 1,
                false => from.saturating_add(i64::try_from(types.len()).unwrap_or(i64::MAX)),
            };
            (from, at, types[0])
        })
    }
}

/// Why records cannot be acknowledged. None of the request's acknowledgements for this partition has been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgeError {
    /// The member does not hold the lock of a record (`INVALID_RECORD_STATE`).
    #[error("{0}")]
    State(&'static str),
    /// The request does not match the acquired records (`INVALID_REQUEST`).
    #[error("{0}")]
    Request(&'static str),
}

impl SharePartition {
    /// Apply a member's acknowledgements: all of them, or none. True if changes must be written.
    ///
    /// # Errors
    /// The member does not hold the lock of one of the records.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement<'_>],
        limits: &ShareLimits,
        now: Duration,
    ) -> Result<bool, AcknowledgeError> {
        for acknowledgement in acknowledgements {
            self.check(member, acknowledgement, limits)?;
        }
        let mut changes = false;
        for acknowledgement in acknowledgements {
            for (from, to, what) in acknowledgement.groups() {
                changes |= self.settle(from, to, what, limits, now);
            }
        }
        Ok(changes)
    }

    fn check(
        &self,
        member: &str,
        acknowledgement: &Acknowledgement<'_>,
        limits: &ShareLimits,
    ) -> Result<(), AcknowledgeError> {
        let Acknowledgement { first, last, types } = *acknowledgement;
        if types.contains(&AcknowledgeType::Renew) && !limits.may_renew {
            return Err(AcknowledgeError::State(
                "Renewing acquisition locks is not enabled for the group.",
            ));
        }
        if last < self.records.start() {
            return Ok(());
        }
        if self.records.len() == 0 {
            return Err(AcknowledgeError::State(
                "Batch record not found. The request batch offsets are not found in the cache.",
            ));
        }
        if first >= self.records.end() {
            return Err(AcknowledgeError::Request(
                "Batch record not found. The first offset in request is past acquired records.",
            ));
        }
        if last >= self.records.end() {
            return Err(AcknowledgeError::Request(
                "Batch record not found. The last offset in request is past acquired records.",
            ));
        }
        for (_, _, record) in self.records.range(first, last + 1) {
            match &record.state {
                State::Acquired(lock) if *lock.member == *member => {}
                State::Acquired(_) => {
                    return Err(AcknowledgeError::State(
                        "Member is not the owner of batch record",
                    ));
                }
                _ => {
                    return Err(AcknowledgeError::State(
                        "The batch cannot be acknowledged. The batch is not in the acquired state.",
                    ));
                }
            }
        }
        Ok(())
    }

    /// Apply the acknowledgement of the records that its member has locked. True if changes must be written.
    fn settle(
        &mut self,
        from: i64,
        to: i64,
        what: AcknowledgeType,
        limits: &ShareLimits,
        now: Duration,
    ) -> bool {
        let new_state = match what {
            AcknowledgeType::Renew => {
                let until = now.saturating_add(limits.lock_duration);
                self.records.update(from, to, |record| match &record.state {
                    State::Acquired(lock) => {
                        let lock = Lock {
                            until,
                            ..lock.clone()
                        };
                        Some(Record {
                            state: State::Acquired(lock),
                            ..*record
                        })
                    }
                    _ => None,
                });
                return false;
            }
            AcknowledgeType::Accept => Settled::Acknowledged,
            AcknowledgeType::Release => Settled::Available,
            AcknowledgeType::Reject => limits.archived(Cause::Rejected),
            AcknowledgeType::Gap => Settled::Archived,
        };
        self.unlock(from, to, new_state, limits, |_| true, true)
    }
}
