//! The states of a classic group, and how it handles requests in each of them.
//!
//! | state | JoinGroup | SyncGroup | Heartbeat | OffsetCommit | next state |
//! |---|---|---|---|---|---|
//! | Empty | starts a rebalance | UNKNOWN_MEMBER_ID | UNKNOWN_MEMBER_ID | accepted only without a generation | when a member joins |
//! | PreparingRebalance | parked | REBALANCE_IN_PROGRESS | REBALANCE_IN_PROGRESS | accepted | when all members have joined, or on timeout |
//! | CompletingRebalance | same response, or a new rebalance | parked until the leader's arrives | accepted | REBALANCE_IN_PROGRESS | when the leader's assignment is stored |
//! | Stable | current generation, or a new rebalance | returns the assignment | accepted | accepted | when a member joins, changes, leaves or times out |

use std::fmt;

/// State of a classic group; its display form is the name returned by DescribeGroups and ListGroups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The group has no members, and exists only for its committed offsets.
    Empty,
    /// Members are joining.
    PreparingRebalance {
        /// Set while an empty group waits for more members before its first rebalance.
        initial: Option<InitialDelay>,
    },
    /// The members know their generation and wait for the leader's assignment.
    CompletingRebalance,
    /// The members have their assignments.
    Stable,
}

/// The delay before the first rebalance of an empty group (KIP-134).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InitialDelay {
    /// Whether a member has joined since the delay was last extended.
    pub(super) new_member: bool,
    /// Length of the current delay, ms.
    pub(super) delay_ms: i32,
    /// How much longer the delay can be extended, ms.
    pub(super) remaining_ms: i32,
}

impl State {
    /// Whether a rebalance is in its join phase.
    pub(super) fn is_preparing(self) -> bool {
        matches!(self, Self::PreparingRebalance { .. })
    }

    /// Whether a group may change from `previous` to this state. A rebalance can begin at any time.
    pub(super) fn may_follow(self, previous: Self) -> bool {
        match self {
            Self::PreparingRebalance { .. } => true,
            Self::Empty | Self::CompletingRebalance => previous.is_preparing(),
            Self::Stable => previous == Self::CompletingRebalance,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance { .. } => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        })
    }
}
