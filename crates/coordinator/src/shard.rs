//! The interface of a coordinator shard: its inputs, its effects and its timers.

use std::collections::{BTreeSet, HashMap};
use std::convert::Infallible;
use std::hash::Hash;

use ottla_partition::verification::VerificationGuard;
use ottla_protocol::ids::{Offset, ProducerEpoch, ProducerId, Timestamp};
use ottla_protocol::record::EndTxnMarker;

use super::record::CoordinatorRecord;

/// The state machine of one partition of a coordinator's topic, without I/O.
///
/// Inputs are `handle_*` and `replay`. After every `handle_*` the caller drains the outputs with
/// [`Shard::poll_effect`]. The caller also keeps time: [`Shard::poll_timeout`] returns when [`Shard::handle_timeout`]
/// is due, which fires one deadline at a time, so that its effects are executed before the next deadline is checked.
pub trait Shard: Send + 'static {
    /// A request to the shard.
    type Request: Send + 'static;
    /// The response to a request.
    type Response: Send + 'static;
    /// A record in the shard's partition.
    type Record: CoordinatorRecord;
    /// How the shard continues once its records are appended.
    type AfterAppend: Send + 'static;
    /// A task that runs outside the shard, such as writing transaction markers.
    type Task: Send + 'static;
    /// What the shard owns, for log messages: "groups".
    const KIND: &'static str;

    /// Handle a request; exactly one [`Effect::Reply`] to `reply_to` follows, now or later.
    fn handle_request(&mut self, now: Now, request: Self::Request, reply_to: ReplyTo);

    /// Fire the earliest deadline that has passed.
    fn handle_timeout(&mut self, now: Now);

    /// Called once the records of an [`Effect::Append`] are appended and replayed, or the append has failed.
    fn handle_append(
        &mut self,
        now: Now,
        then: Self::AfterAppend,
        outcome: Result<(), AppendFailure>,
    );

    /// Called once the whole log is replayed, to set the deadlines that follow from the state.
    fn handle_loaded(&mut self, now: Now);

    /// Apply a record from the log to the state.
    fn replay(&mut self, origin: RecordOrigin, record: Self::Record);

    /// Apply a transaction marker from the log, which commits or discards the producer's pending records.
    fn replay_end_transaction(&mut self, producer_id: ProducerId, committed: bool);

    /// Number of groups or transactional ids in the shard.
    fn entry_count(&self) -> usize;

    /// The earliest deadline, on the monotonic clock.
    fn poll_timeout(&self) -> Option<Deadline>;

    /// The next effect to execute.
    fn poll_effect(&mut self) -> Option<EffectOf<Self>>;
}

/// The effects of a shard.
pub type EffectOf<S> = Effect<
    <S as Shard>::Record,
    <S as Shard>::AfterAppend,
    <S as Shard>::Response,
    <S as Shard>::Task,
>;

/// An action that the shard requests.
#[derive(Debug, PartialEq)]
pub enum Effect<Record, AfterAppend, Response, Task = Infallible> {
    /// Append the records as one batch, replay them, then call [`Shard::handle_append`].
    Append {
        /// The records, at least one.
        records: Vec<Record>,
        /// Passed back to the shard.
        then: AfterAppend,
    },
    /// The same, as part of a producer's transaction.
    AppendTransactional {
        /// The producer of the transaction.
        producer: TransactionalProducer,
        /// The records, at least one.
        records: Vec<Record>,
        /// Passed back to the shard.
        then: AfterAppend,
    },
    /// Write a transaction marker to this partition, call [`Shard::replay_end_transaction`], then
    /// [`Shard::handle_append`].
    AppendMarker {
        /// The producer of the transaction, with the epoch that the marker carries and the producer continues with.
        producer: TransactionalProducer,
        /// Commit or abort.
        marker: EndTxnMarker,
        /// Passed back to the shard.
        then: AfterAppend,
    },
    /// Send the response to a request once everything appended so far is committed.
    Reply {
        /// The request.
        to: ReplyTo,
        /// The response.
        response: Response,
    },
    /// Run a task outside the shard once everything appended so far is committed. Its result comes back as a request.
    Spawn(Task),
}

/// A producer that writes to a coordinator's partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionalProducer {
    /// Producer id.
    pub id: ProducerId,
    /// Producer epoch.
    pub epoch: ProducerEpoch,
    /// For records, it proves that the partition was verified to be part of the transaction. A marker has
    /// [`VerificationGuard::NEW_EPOCH`] if the epoch was raised for it.
    pub guard: Option<VerificationGuard>,
}

/// Why records could not be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendFailure {
    /// The log cannot be written; another broker may take over.
    Storage,
    /// The records exceed the topic's maximum batch size.
    TooLarge,
    /// Too few in-sync replicas.
    NotEnoughReplicas,
    /// This broker is no longer the leader of the partition.
    NotLeader,
    /// A newer instance of the producer has written.
    ProducerFenced,
    /// A newer transaction coordinator has ended the producer's transaction.
    CoordinatorFenced,
    /// The partition is no longer part of the producer's transaction.
    NotInTransaction,
}

/// Identifies the caller of one request. It cannot be copied, so a request is answered at most once.
#[derive(Debug, PartialEq, Eq)]
pub struct ReplyTo(pub u64);

/// Where a record comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordOrigin {
    /// Its offset.
    pub offset: Offset,
    /// Producer of the transaction that the record belongs to; [`ProducerId::NONE`] outside transactions.
    pub producer_id: ProducerId,
    /// Epoch of that producer.
    pub producer_epoch: ProducerEpoch,
}

impl RecordOrigin {
    /// A record written by the coordinator outside any transaction.
    pub fn at(offset: Offset) -> Self {
        Self {
            offset,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
        }
    }
}

/// The current time, on both clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Wall clock, used for timestamps in records; may jump.
    pub wall: Timestamp,
    /// Monotonic clock, used for deadlines.
    pub monotonic: Deadline,
}

/// A point in time on the monotonic clock, in milliseconds since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Deadline(pub u64);

impl Deadline {
    /// The deadline `ms` later; a negative delay counts as zero.
    pub(crate) fn after_ms(self, ms: i64) -> Self {
        Self(self.0.saturating_add(u64::try_from(ms).unwrap_or(0)))
    }
}

/// Deadlines by key, earliest first. Setting a key again replaces its deadline.
#[derive(Debug)]
pub struct TimerTable<K> {
    by_key: HashMap<K, Deadline>,
    by_time: BTreeSet<(Deadline, K)>,
}

impl<K> Default for TimerTable<K> {
    fn default() -> Self {
        Self {
            by_key: HashMap::new(),
            by_time: BTreeSet::new(),
        }
    }
}

impl<K: Clone + Eq + Hash + Ord> TimerTable<K> {
    /// Set `key` to fire at `deadline`.
    pub fn set(&mut self, key: K, deadline: Deadline) {
        if let Some(old) = self.by_key.insert(key.clone(), deadline) {
            let entry = (old, key);
            self.by_time.remove(&entry);
            self.by_time.insert((deadline, entry.1));
        } else {
            self.by_time.insert((deadline, key));
        }
    }

    /// Remove the deadline of `key`.
    pub fn cancel(&mut self, key: &K) {
        if let Some((key, deadline)) = self.by_key.remove_entry(key) {
            self.by_time.remove(&(deadline, key));
        }
    }

    /// The deadline of `key`.
    pub fn get(&self, key: &K) -> Option<Deadline> {
        self.by_key.get(key).copied()
    }

    /// The earliest deadline.
    pub fn next(&self) -> Option<Deadline> {
        self.by_time.first().map(|(deadline, _)| *deadline)
    }

    /// Remove and return the earliest key whose deadline has passed.
    pub fn pop(&mut self, now: Deadline) -> Option<K> {
        if self.next()? > now {
            return None;
        }
        let (_, key) = self.by_time.pop_first()?;
        self.by_key.remove(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_once_and_in_order() {
        let mut timers = TimerTable::default();
        timers.set("b", Deadline(20));
        timers.set("a", Deadline(10));
        timers.set("c", Deadline(30));
        timers.set("b", Deadline(5));
        timers.cancel(&"c");
        timers.cancel(&"never set");
        assert_eq!(timers.next(), Some(Deadline(5)));
        assert_eq!(timers.pop(Deadline(4)), None);
        assert_eq!(timers.pop(Deadline(30)), Some("b"));
        assert_eq!(timers.pop(Deadline(30)), Some("a"));
        assert_eq!(timers.pop(Deadline(30)), None);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn deadline_arithmetic_saturates() {
        assert_eq!(Deadline(u64::MAX).after_ms(1), Deadline(u64::MAX));
        assert_eq!(Deadline(7).after_ms(-5), Deadline(7));
    }
}
