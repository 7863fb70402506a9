//! The metadata of one transactional id and its transitions (`TransactionMetadata`).
//!
//! ```text
//!            AddPartitions          EndTxn, timeout           markers written
//!   Empty ----------------> Ongoing ---------------> Prepare* ---------------> Complete*
//!     ^                        ^                                                 |  |
//!     |                        +-------------------------------- AddPartitions --+  |
//!     +-- InitProducerId -------------------------------------- InitProducerId -----+
//! ```
//!
//! With `transaction.version` 2 (KIP-890), Empty and Complete* can also change to PrepareAbort, because the producer
//! cannot know whether any of its writes has started a transaction.
//!
//! Every transition returns the new metadata, which takes effect once its record is replayed from the log.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerEpoch, ProducerId, Timestamp};

use super::records::{
    TransactionLogKey, TransactionLogValue, TransactionPartitions, TransactionRecord,
};
use super::state::{Partitions, TransactionState};

/// The level of `transaction.version` from which on the epoch is bumped with every transaction (KIP-890).
pub const EPOCH_BUMP_LEVEL: i16 = 2;

/// The metadata of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMetadata {
    /// Current producer id.
    pub producer_id: ProducerId,
    /// Producer id before the last change.
    pub previous_producer_id: ProducerId,
    /// Producer id to use after this transaction, because the epochs of the current one are exhausted.
    pub next_producer_id: ProducerId,
    /// Producer epoch; [`ProducerEpoch::NONE`] until the first InitProducerId.
    pub producer_epoch: ProducerEpoch,
    /// Epoch before the last bump, by which a retried InitProducerId is recognized. It is not written to the log.
    pub last_producer_epoch: ProducerEpoch,
    /// Transaction timeout, ms.
    pub timeout_ms: i32,
    /// State of the transaction.
    pub state: TransactionState,
    /// Partitions of the transaction.
    pub partitions: Partitions,
    /// Start of the transaction.
    pub started_at: Timestamp,
    /// Time of the last update.
    pub updated_at: Timestamp,
    /// See [`TransactionLogValue::client_transaction_version`].
    pub client_version: i16,
}

/// Whether this is the last epoch that can start a transaction: the one after it is reserved for fencing.
pub(crate) fn is_exhausted(epoch: ProducerEpoch) -> bool {
    epoch.0 >= i16::MAX - 1
}

impl TransactionMetadata {
    /// Metadata of a new transactional id, before its first epoch.
    pub fn new(producer_id: ProducerId, timeout_ms: i32) -> Self {
        Self {
            producer_id,
            previous_producer_id: ProducerId::NONE,
            next_producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            last_producer_epoch: ProducerEpoch::NONE,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            started_at: Timestamp::NONE,
            updated_at: Timestamp::NONE,
            client_version: 0,
        }
    }

    /// Whether the current epoch is the last one that can start a transaction.
    pub(crate) fn is_epoch_exhausted(&self) -> bool {
        is_exhausted(self.producer_epoch)
    }

    /// Whether all these partitions are part of the transaction.
    pub fn contains(&self, partitions: &Partitions) -> bool {
        partitions.iter().all(|(topic, indexes)| {
            let included = self.partitions.get(topic);
            included.is_some_and(|included| indexes.is_subset(included))
        })
    }

    /// When an open transaction times out. A transaction without a timeout belongs to an external coordinator
    /// (KIP-939).
    pub fn timeout_at(&self) -> Option<Timestamp> {
        let has_timeout = self.state == TransactionState::Ongoing && self.timeout_ms != i32::MAX;
        has_timeout.then(|| Timestamp(self.started_at.0.saturating_add(self.timeout_ms.into())))
    }

    /// Initialize a producer with the next epoch. `expected` is the epoch that the client had before, if any.
    ///
    /// # Errors
    /// PRODUCER_FENCED if another producer was initialized in the meantime.
    pub fn initialize(
        &self,
        timeout_ms: i32,
        expected: Option<ProducerEpoch>,
        now: Timestamp,
    ) -> Result<Self, ResponseError> {
        let bumped = ProducerEpoch(self.producer_epoch.0.saturating_add(1));
        let (epoch, last) = match expected {
            None => (bumped, ProducerEpoch::NONE),
            Some(expected)
                if self.producer_epoch == ProducerEpoch::NONE
                    || expected == self.producer_epoch =>
            {
                (bumped, self.producer_epoch)
            }
            // A retry, because the client has not received the response. The next one may have the previous id, too.
            Some(expected) if expected == self.last_producer_epoch => {
                return Ok(Self {
                    previous_producer_id: self.previous_producer_id,
                    ..self.without_transaction(timeout_ms, now)
                });
            }
            Some(_) => return Err(ResponseError::ProducerFenced),
        };
        Ok(Self {
            producer_epoch: epoch,
            last_producer_epoch: last,
            ..self.without_transaction(timeout_ms, now)
        })
    }

    /// Initialize a producer with a new producer id, because its epochs are exhausted.
    pub(crate) fn rotate(
        &self,
        producer_id: ProducerId,
        timeout_ms: i32,
        has_expected_epoch: bool,
        now: Timestamp,
    ) -> Self {
        let last = match has_expected_epoch {
            true => self.producer_epoch,
            false => ProducerEpoch::NONE,
        };
        Self {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            last_producer_epoch: last,
            ..self.without_transaction(timeout_ms, now)
        }
    }

    fn without_transaction(&self, timeout_ms: i32, now: Timestamp) -> Self {
        Self {
            previous_producer_id: self.producer_id,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            started_at: Timestamp::NONE,
            updated_at: now,
            ..self.clone()
        }
    }

    /// Add partitions to the transaction, which starts with the first of them.
    pub fn add_partitions(&self, added: &Partitions, client_version: i16, now: Timestamp) -> Self {
        let mut partitions = self.partitions.clone();
        for (topic, indexes) in added {
            let indexes_of_topic = partitions.entry(Arc::clone(topic)).or_default();
            indexes_of_topic.extend(indexes);
        }
        let is_new = self.state != TransactionState::Ongoing;
        Self {
            previous_producer_id: self.producer_id,
            state: TransactionState::Ongoing,
            partitions,
            started_at: if is_new { now } else { self.started_at },
            updated_at: now,
            client_version,
            ..self.clone()
        }
    }

    /// Prepare to commit or abort. With `transaction.version` 2 the markers carry the next epoch, so that delayed writes of the old
    /// epoch are fenced; `next_id` is for a producer whose epochs are exhausted.
    pub fn prepare(
        &self,
        committed: bool,
        client_version: i16,
        next_id: ProducerId,
        now: Timestamp,
    ) -> Self {
        let (epoch, last) = match client_version >= EPOCH_BUMP_LEVEL {
            true => {
                let bumped = ProducerEpoch(self.producer_epoch.0.saturating_add(1));
                (bumped, self.producer_epoch)
            }
            false => (self.producer_epoch, self.last_producer_epoch),
        };
        let is_open = self.state == TransactionState::Ongoing;
        Self {
            previous_producer_id: self.producer_id,
            next_producer_id: next_id,
            producer_epoch: epoch,
            last_producer_epoch: last,
            state: TransactionState::prepared(committed),
            started_at: if is_open { self.started_at } else { now },
            updated_at: now,
            client_version,
            ..self.clone()
        }
    }

    /// Fence a producer that uses `transaction.version` 1 before its transaction is aborted: the markers then carry an epoch that it never
    /// had.
    pub fn fenced(&self) -> Self {
        Self {
            producer_epoch: ProducerEpoch(self.producer_epoch.0.saturating_add(1)),
            last_producer_epoch: ProducerEpoch::NONE,
            ..self.clone()
        }
    }

    /// The producer id and epoch for the next transaction. The producer may learn them before the markers are written.
    pub(crate) fn next_producer(&self) -> (ProducerId, ProducerEpoch) {
        let switches_producer_id = self.state.is_prepared()
            && self.client_version >= EPOCH_BUMP_LEVEL
            && self.next_producer_id != ProducerId::NONE;
        match switches_producer_id {
            true => (self.next_producer_id, ProducerEpoch(0)),
            false => (self.producer_id, self.producer_epoch),
        }
    }

    /// Complete the transaction, once all markers are written.
    pub fn complete(&self, now: Timestamp) -> Self {
        let (producer_id, epoch) = self.next_producer();
        Self {
            producer_id,
            previous_producer_id: self.producer_id,
            next_producer_id: ProducerId::NONE,
            producer_epoch: epoch,
            state: match self.state {
                TransactionState::PrepareCommit => TransactionState::CompleteCommit,
                _ => TransactionState::CompleteAbort,
            },
            partitions: Partitions::new(),
            updated_at: now,
            ..self.clone()
        }
    }

    /// Check a transition that the coordinator is about to write.
    pub(super) fn assert_follows(&self, previous: &Self) {
        assert!(
            self.state.may_follow(previous.state),
            "invariant: a transaction follows its state diagram: {previous:?}, then {self:?}"
        );
        assert!(
            self.producer_id != previous.producer_id
                || self.producer_epoch.0 >= previous.producer_epoch.0,
            "invariant: the epoch of a producer id only rises: {previous:?}, then {self:?}"
        );
    }

    /// The metadata as a record, with its value in `version`.
    pub fn to_record(&self, transactional_id: &str, version: i16) -> TransactionRecord {
        let partitions = self.partitions.iter().map(|(topic, indexes)| {
            let topic = topic.to_string();
            let partition_ids = indexes.iter().copied().collect();
            TransactionPartitions {
                topic,
                partition_ids,
            }
        });
        let value = TransactionLogValue {
            producer_id: self.producer_id.0,
            previous_producer_id: self.previous_producer_id.0,
            next_producer_id: self.next_producer_id.0,
            producer_epoch: self.producer_epoch.0,
            transaction_timeout_ms: self.timeout_ms,
            transaction_status: self.state as i8,
            transaction_partitions: (self.state != TransactionState::Empty)
                .then(|| partitions.collect()),
            transaction_last_update_timestamp_ms: self.updated_at.0,
            transaction_start_timestamp_ms: self.started_at.0,
            client_transaction_version: self.client_version,
            next_producer_epoch: -1,
            last_producer_epoch: self.last_producer_epoch.0,
        };
        TransactionRecord {
            key: TransactionLogKey {
                transactional_id: transactional_id.to_owned(),
            },
            value: Some(value),
            version,
        }
    }

    /// The metadata in a record; `None` if the state is unknown.
    pub fn from_record(value: &TransactionLogValue) -> Option<Self> {
        let state = TransactionState::from_id(value.transaction_status)?;
        let mut partitions = Partitions::new();
        for topic in value.transaction_partitions.iter().flatten() {
            let indexes = partitions.entry(topic.topic.as_str().into()).or_default();
            indexes.extend(&topic.partition_ids);
        }
        Some(Self {
            producer_id: ProducerId(value.producer_id),
            previous_producer_id: ProducerId(value.previous_producer_id),
            next_producer_id: ProducerId(value.next_producer_id),
            producer_epoch: ProducerEpoch(value.producer_epoch),
            last_producer_epoch: ProducerEpoch(value.last_producer_epoch),
            timeout_ms: value.transaction_timeout_ms,
            state,
            partitions,
            started_at: Timestamp(value.transaction_start_timestamp_ms),
            updated_at: Timestamp(value.transaction_last_update_timestamp_ms),
            client_version: value.client_transaction_version,
        })
    }
}
