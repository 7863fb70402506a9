//! The memory that all kinds of state on a node share, if the node has a limit (`ottla.memory.bytes`).
//!
//! Each kind has a small reserve, and may use what the others leave. The kind that uses most is refused first, so that a flood
//! of one kind leaves the others room to grow. Within a kind, new entries are refused before existing ones.
//!
//! The counters are in the configuration because all parts of a node have that, and because one process can run several nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const MIB: usize = 1 << 20;
/// What a small node needs for its code, its connections and the requests in flight, bytes.
const WORKING_MEMORY: usize = 160 * MIB;
/// The budget is divided by this number for the reserve of each kind.
const RESERVE: usize = 16;
/// The sixteenths of the budget that the largest kind leaves to the others.
const LEFT_TO_SMALLER: usize = 3;
/// The kinds in words, in the order of [`StateKind`].
const KINDS: [&str; 8] = [
    "topics and other metadata",
    "groups and offsets",
    "members of groups",
    "producer ids",
    "transactional ids",
    "partitions in transactions",
    "fetch sessions",
    "share sessions",
];

/// A kind of state that clients can make grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateKind {
    /// Topics, partitions, ACLs and the like.
    Metadata,
    /// Groups and their offsets.
    GroupOffsets,
    /// Members of groups.
    GroupMembers,
    /// The entries of idempotent producers in partitions.
    ProducerIds,
    /// Transactional ids.
    TransactionalIds,
    /// The partitions of open transactions.
    TransactionPartitions,
    /// Fetch sessions.
    FetchSessions,
    /// Share sessions.
    ShareSessions,
}

impl StateKind {
    /// The key with which the operator can give it a fixed limit.
    pub(super) const fn key(self) -> &'static str {
        match self {
            Self::Metadata => "ottla.metadata.memory.bytes",
            Self::GroupOffsets => "ottla.group.offsets.memory.bytes",
            Self::GroupMembers => "ottla.group.members.memory.bytes",
            Self::ProducerIds => "ottla.producer.ids.memory.bytes",
            Self::TransactionalIds | Self::TransactionPartitions => {
                "ottla.transactions.memory.bytes"
            }
            Self::FetchSessions => "ottla.fetch.sessions.memory.bytes",
            Self::ShareSessions => "ottla.share.sessions.memory.bytes",
        }
    }
}

/// Who asks for memory. The value says how many sixteenths of the budget may be in use after the largest kind has got it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// An entry that does not exist yet.
    New = 13,
    /// An entry that grows.
    Existing = 14,
    /// An operator, who may have to stop the client that has filled the budget.
    Operator = 15,
}

/// The budget of a node that has so many bytes of memory.
pub(super) fn size(memory: usize) -> usize {
    (memory / 3).max(memory.saturating_sub(WORKING_MEMORY) / 8 * 7)
}

/// The bytes that each kind uses. They are no part of the configuration's value, so all are equal.
#[derive(Clone, Debug, Default)]
pub(super) struct Usage(Arc<[AtomicUsize; KINDS.len()]>);

impl PartialEq for Usage {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The access of one kind to the budget.
#[derive(Clone, Debug)]
pub struct BudgetShare {
    pub(super) usage: Usage,
    pub(super) kind: StateKind,
    /// The memory of the node, bytes.
    pub(super) memory: usize,
    /// False if the operator has set the key of this kind. It then only takes room from the others.
    pub(super) is_bound: bool,
}

impl BudgetShare {
    /// The memory of the node, if that limits this kind.
    pub fn limiting_memory(&self) -> Option<usize> {
        self.is_bound.then_some(self.memory)
    }

    /// How many bytes this kind may use in all, while the others stay as they are.
    pub fn ceiling(&self, urgency: Urgency) -> usize {
        if !self.is_bound {
            return usize::MAX;
        }
        // An id never grows, so each request is for a new one.
        let urgency = match self.kind {
            StateKind::TransactionalIds | StateKind::ProducerIds => Urgency::New,
            _ => urgency,
        };
        let others = self.all().filter(|(kind, _)| *kind != self.kind as usize);
        let (sum, largest) =
            others.fold((0, 0), |(sum, max), (_, used)| (sum + used, used.max(max)));
        let allowed = |sixteenths: usize| size(self.memory) / 16 * sixteenths;
        let as_largest = allowed(urgency as usize).saturating_sub(sum);
        let as_smaller = allowed(urgency as usize + LEFT_TO_SMALLER).saturating_sub(sum);
        let reserve = allowed(urgency as usize) / RESERVE;
        as_largest.max(as_smaller.min(largest)).max(reserve)
    }

    /// The kind that uses most, in words, unless it is this one.
    pub fn larger_kind(&self) -> Option<&'static str> {
        let (kind, used) = self.all().max_by_key(|(_, used)| *used)?;
        (used > self.used().load(Ordering::Relaxed)).then_some(KINDS[kind])
    }

    fn all(&self) -> impl Iterator<Item = (usize, usize)> {
        let counters = self.usage.0.iter();
        counters
            .map(|used| used.load(Ordering::Relaxed))
            .enumerate()
    }

    /// A structure of this kind has changed its size.
    pub fn resize(&self, before: usize, after: usize) {
        self.used()
            .fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
    }

    /// All structures of this kind were measured.
    pub fn set(&self, bytes: usize) {
        self.used().store(bytes, Ordering::Relaxed);
    }

    fn used(&self) -> &AtomicUsize {
        &self.usage.0[self.kind as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::StateKind::*;
    use super::Urgency::*;
    use super::*;
    use crate::BrokerConfig;

    fn node(overrides: &[(&str, &str)]) -> impl Fn(StateKind) -> BudgetShare + use<> {
        let memory = [("ottla.memory.bytes", "1GiB")];
        let config = BrokerConfig::with_overrides(memory.iter().chain(overrides).copied()).unwrap();
        move |kind| config.budget_share(kind).unwrap()
    }

    #[test]
    fn one_kind_may_use_what_the_others_leave() {
        let share = node(&[]);
        let alone = share(TransactionalIds).ceiling(Existing);
        assert_eq!(alone / MIB, 614);
        share(GroupOffsets).resize(0, 200 * MIB);
        assert_eq!(share(TransactionalIds).ceiling(Existing) / MIB, 414);
        share(GroupOffsets).resize(200 * MIB, 0);
        assert_eq!(share(TransactionalIds).ceiling(Existing), alone);
    }

    #[test]
    fn floods_leave_room_for_smaller_kinds_and_operators() {
        let share = node(&[]);
        let room = |kind, urgency| {
            let used = share(kind).used().load(Ordering::Relaxed);
            share(kind).ceiling(urgency).saturating_sub(used) / MIB
        };
        let flood = |kind| share(kind).set(share(kind).ceiling(New));
        share(Metadata).set(100 * MIB);
        share(GroupOffsets).set(50 * MIB);
        flood(ProducerIds);
        assert_eq!(room(ProducerIds, New), 0);
        for kind in [Metadata, GroupOffsets, GroupMembers, TransactionalIds] {
            assert_eq!(room(kind, New), 141, "{kind:?}");
            assert_eq!(share(kind).larger_kind(), Some("producer ids"));
        }
        assert_eq!(share(ProducerIds).larger_kind(), None);
        flood(TransactionalIds);
        assert_eq!(
            [New, Existing, Operator].map(|it| room(Metadata, it)),
            [0, 47, 94]
        );
        // State that was loaded can exceed the budget.
        share(GroupOffsets).set(2000 * MIB);
        assert_eq!(room(GroupMembers, New), 38);
    }

    #[test]
    fn a_key_that_is_set_wins_and_its_state_still_counts() {
        let share = node(&[("ottla.producer.ids.memory.bytes", "900MiB")]);
        assert_eq!(share(ProducerIds).ceiling(New), usize::MAX);
        share(ProducerIds).set(900 * MIB);
        assert_eq!(share(TransactionalIds).ceiling(New) / MIB, 38);
    }
}
