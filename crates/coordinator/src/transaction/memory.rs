//! The memory of the transactional ids of a shard, within the limit that all shards of a broker share.
//!
//! The partitions of open transactions have a limit of their own, so that known producers go on when there is no room for
//! new ids.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_config::state_budget::{BudgetShare, StateKind};
use ottla_protocol::ResponseError;
use ottla_telemetry::Page;
use ottla_telemetry::memory_limit::{Claimant, MemoryLimit, Reservation};

use super::state::Partitions;

/// A transactional id without its name, in a hash table that has just doubled, bytes.
const ID_BYTES: usize = 352;
/// An open transaction with its timer and the first node of its topics, bytes.
const TRANSACTION_BYTES: usize = 1024;
/// A topic of a transaction without its name, bytes. As for partitions, its markers have another copy.
const TOPIC_BYTES: usize = 384;
/// A partition of a transaction, bytes.
const PARTITION_BYTES: usize = 32;

/// The limits of all transactional ids of a broker.
#[derive(Clone, Debug)]
pub(super) struct TransactionLimits {
    pub(super) ids: Arc<MemoryLimit>,
    pub(super) partitions: Arc<MemoryLimit>,
}

impl TransactionLimits {
    /// Limits of this many bytes together.
    pub(super) fn new(bytes: i64) -> Self {
        Self::within(&|_| None, bytes)
    }

    /// The limits of a broker.
    pub(super) fn from_config(config: &BrokerConfig) -> Self {
        let bytes = config.transactions.ottla_transactions_memory_bytes;
        Self::within(&|kind| config.budget_share(kind), bytes)
    }

    /// Add the series of both limits. Unlike those of groups, they keep no part free for entries that exist.
    pub(super) fn write(&self, page: &mut Page) {
        for (name, limit) in [
            ("transactional_ids_bytes", &self.ids),
            ("transaction_partitions_bytes", &self.partitions),
        ] {
            let usage = limit.usage_for(Claimant::Existing);
            usage.write_with_refusal(name, limit.recent_refusal(), page);
        }
    }

    fn within(share: &dyn Fn(StateKind) -> Option<BudgetShare>, bytes: i64) -> Self {
        Self {
            ids: MemoryLimit::new(
                share(StateKind::TransactionalIds),
                "transactional ids",
                "three quarters of ottla.transactions.memory.bytes",
                bytes / 4 * 3,
            ),
            partitions: MemoryLimit::new(
                share(StateKind::TransactionPartitions),
                "partitions in transactions",
                "a quarter of ottla.transactions.memory.bytes",
                bytes / 4,
            ),
        }
    }
}

/// The reservations of a shard.
#[derive(Debug)]
pub(super) struct TransactionMemory {
    ids: Reservation,
    partitions: Reservation,
}

impl TransactionMemory {
    pub(super) fn new(limits: &TransactionLimits) -> Self {
        Self {
            ids: limits.ids.reservation(),
            partitions: limits.partitions.reservation(),
        }
    }

    /// Check that there is room for a new id. Producers give up after the error.
    pub(super) fn admit_id(&self, id: &str) -> Result<(), ResponseError> {
        check(&self.ids, id_bytes(id), id, ResponseError::PolicyViolation)
    }

    /// Check that there is room for more partitions in a transaction. Producers try again, when others may have ended.
    pub(super) fn admit_partitions(
        &self,
        id: &str,
        before: &Partitions,
        after: &Partitions,
    ) -> Result<(), ResponseError> {
        let more = partition_bytes(after).saturating_sub(partition_bytes(before));
        let error = ResponseError::CoordinatorNotAvailable;
        check(&self.partitions, more, id, error)
    }

    /// Count the change of an id, whose partitions are `None` if it does not exist.
    pub(super) fn replace(
        &mut self,
        id: &str,
        before: Option<&Partitions>,
        after: Option<&Partitions>,
    ) {
        let of_id = |partitions: Option<&Partitions>| partitions.map_or(0, |_| id_bytes(id));
        (self.ids).set(self.ids.bytes() + of_id(after) - of_id(before));
        let (before, after) = (
            before.map_or(0, partition_bytes),
            after.map_or(0, partition_bytes),
        );
        (self.partitions).set(self.partitions.bytes() + after - before);
    }
}

fn check(
    of: &Reservation,
    more: usize,
    id: &str,
    error: ResponseError,
) -> Result<(), ResponseError> {
    if of.limit().has_room(more, Claimant::Existing) {
        return Ok(());
    }
    of.limit().refuse(Claimant::Existing, id);
    Err(error)
}

fn id_bytes(id: &str) -> usize {
    ID_BYTES + id.len() + id.len() / 4
}

fn partition_bytes(partitions: &Partitions) -> usize {
    let topics = partitions.iter();
    let topics = topics.map(|(name, of)| TOPIC_BYTES + 2 * name.len() + of.len() * PARTITION_BYTES);
    match topics.sum() {
        0 => 0,
        topics => TRANSACTION_BYTES + topics,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_ids_have_transactions_when_there_is_no_room_for_new_ones() {
        let limits = TransactionLimits::new(8_000);
        let mut memory = TransactionMemory::new(&limits);
        let none = Partitions::new();
        let some = Partitions::from([("t".into(), (0..10).collect())]);
        assert_eq!(memory.admit_id("a"), Ok(()));
        // As when they are loaded.
        (0..100).for_each(|_| memory.replace("a", None, Some(&none)));
        assert_eq!(memory.admit_id("b"), Err(ResponseError::PolicyViolation));
        assert_eq!(memory.admit_partitions("a", &none, &some), Ok(()));
        memory.replace("a", Some(&none), Some(&some));
        let retry = Err(ResponseError::CoordinatorNotAvailable);
        assert_eq!(memory.admit_partitions("a", &none, &some), retry);
        assert_eq!(memory.admit_partitions("a", &some, &some), Ok(()));
        memory.replace("a", Some(&some), Some(&none));
        (0..100).for_each(|_| memory.replace("a", Some(&none), None));
        assert_eq!((limits.ids.used(), limits.partitions.used()), (0, 0));
    }
}
