//! What a voter offers to the controller.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ottla_protocol::ids::BrokerId;
use tokio::sync::watch;

use crate::limits::{MAX_ENTRY_LEN, MAX_VOTERS};
use crate::member::Peer;
use crate::problem::Problem;
use crate::status::{LeadershipToken, State, Status};

/// A running voter. Its futures need a tokio runtime with timers, which need not be the one it runs on. They may be
/// dropped at any time; what they have asked for may then still happen.
pub trait Quorum: Send + Sync {
    /// Follow who leads, and when this node may claim or must resign.
    fn watch(&self) -> watch::Receiver<State>;

    /// The current status. It does not wait for the disk or the network.
    fn status(&self) -> Status;

    /// The members that run, but refuse the messages of this leader, with their reasons. Empty on a follower.
    fn refusals(&self) -> Vec<(BrokerId, String)> {
        Vec::new()
    }

    /// The nodes that keep trying to join with the node id of a running member. Only the leader knows them.
    fn duplicates(&self) -> Vec<Peer> {
        Vec::new()
    }

    /// Append `entry`, and wait until it is committed and applied here, or the leadership token ends. Returns what
    /// [`StateMachine::apply`](crate::StateMachine::apply) has returned.
    fn propose(
        &self,
        leadership_token: LeadershipToken,
        entry: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, ProposeError>>;

    /// Ask a quorum whether this node still leads (ReadIndex). On success, all that was committed before this call is
    /// applied here. No clock is trusted for that.
    fn confirm(&self, leadership_token: LeadershipToken) -> BoxFuture<'_, Result<(), NotLeader>>;

    /// End the leadership token, and let the voter with the longest log take over at once. Returns the new leader.
    fn transfer_leadership(&self) -> BoxFuture<'_, Result<BrokerId, TransferError>>;

    /// Make a running node a voter, once it has caught up. It must have joined the group, which it does by itself if
    /// its own list of voters leads to a member.
    fn add_voter(&self, peer: Peer, timeout: Duration) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Remove a node from the voters and learners. It may be the leader itself.
    fn remove_voter(
        &self,
        node_id: BrokerId,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<(), ChangeError>>;

    /// Take a snapshot soon, although [`Settings::snapshot_bytes`](crate::Settings::snapshot_bytes) is not reached.
    fn request_snapshot(&self);

    /// Answer a request that another voter has given to its transport. Whoever may call this can rewrite all metadata.
    fn handle(&self, request: Bytes) -> BoxFuture<'_, Bytes>;

    /// Stop the voter, which dropping it does not. Afterwards it uses neither its files nor the state machine.
    fn stop(&self) -> BoxFuture<'_, ()>;
}

/// The leadership token has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node does not lead the quorum")]
pub struct NotLeader;

/// Why an entry is not known to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The leadership token had ended. The entry will never be applied.
    #[error("this node does not lead the quorum")]
    NotLeader,
    /// The entry has this many bytes. It will never be applied.
    #[error("an entry of {0} bytes is larger than the limit of {MAX_ENTRY_LEN} bytes")]
    TooLarge(usize),
    /// The leadership token has ended since. The entry may still be applied, but not after one that is proposed from now on.
    #[error("this node has lost the quorum, and does not know whether the entry is committed")]
    Unknown,
}

/// Why the leadership has not moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// There is nothing to transfer.
    #[error("this node does not lead the quorum")]
    NotLeader,
    /// The leadership token goes on.
    #[error("no other voter can take over")]
    NoSuccessor,
    /// The leadership token has ended, and an election will follow.
    #[error("no other voter has taken over in time")]
    TimedOut,
}

/// Why the voters have not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Only the leader changes the voters.
    #[error("this node does not lead the quorum")]
    NotLeader,
    /// One change at a time.
    #[error("another change of the voters is under way")]
    Busy,
    /// The node to add is a voter.
    #[error("node {0} is already a voter")]
    Duplicate(BrokerId),
    /// The node to remove is no member.
    #[error("node {0} is not a voter")]
    NotFound(BrokerId),
    /// The quorum is at its limit.
    #[error("a quorum has at most {MAX_VOTERS} voters")]
    TooMany,
    /// The node to remove is the only voter.
    #[error("node {0} is the last voter")]
    LastVoter(BrokerId),
    /// The removal would stop the cluster.
    #[error("without node {0}, the voters that answer would be no majority")]
    NoMajority(BrokerId),
    /// The node to add does not answer, for this reason.
    #[error("{0} does not answer: {1}")]
    Unreachable(Peer, String),
    /// The node to add has no group.
    #[error("{0} has not joined the cluster: its controller.quorum.voters must name a voter")]
    NotJoined(Peer),
    /// The node to add cannot be in this group.
    #[error(transparent)]
    Unfit(Problem),
    /// The node to add was too slow, and is no learner any more.
    #[error("node {0} has not caught up in time")]
    NotCaughtUp(BrokerId),
    /// The change may still happen.
    #[error("the change was begun, but is not known to be complete")]
    Unknown,
}
