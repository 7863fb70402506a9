//! The states of a transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Partitions by topic.
pub type Partitions = BTreeMap<Arc<str>, BTreeSet<i32>>;

/// The state of a transaction. Kafka's `Dead` and `PrepareEpochFence` are never written to the log, and are not needed
/// here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i8)]
pub enum TransactionState {
    /// There is no transaction yet.
    Empty = 0,
    /// Open.
    Ongoing = 1,
    /// Prepared to commit: markers are being written.
    PrepareCommit = 2,
    /// Prepared to abort: markers are being written.
    PrepareAbort = 3,
    /// Committed.
    CompleteCommit = 4,
    /// Aborted.
    CompleteAbort = 5,
}

impl TransactionState {
    /// All states, in the order of their ids.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// The state with this id in the log.
    pub fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| *state as i8 == id)
    }

    /// State name as returned by the APIs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether markers are being written.
    pub fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether the coordinator may change a transaction from `previous` to this state. Above all, a transaction that is
    /// prepared ends as it was prepared.
    pub(super) fn may_follow(self, previous: Self) -> bool {
        match self {
            Self::Empty => previous != Self::Ongoing && !previous.is_prepared(),
            Self::Ongoing | Self::PrepareCommit | Self::PrepareAbort => !previous.is_prepared(),
            Self::CompleteCommit => previous == Self::PrepareCommit,
            Self::CompleteAbort => previous == Self::PrepareAbort,
        }
    }

    /// The prepared state for a commit or an abort.
    pub(super) fn prepared(committed: bool) -> Self {
        match committed {
            true => Self::PrepareCommit,
            false => Self::PrepareAbort,
        }
    }
}
