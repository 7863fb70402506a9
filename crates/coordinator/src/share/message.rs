//! Requests to a share coordinator shard, and their responses.

use std::fmt;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, TopicId};

use super::records::StateBatch;
use crate::shard::ReplyTo;

/// Length of a topic id as text.
const TOPIC_ID_LEN: usize = 22;

/// A partition in a share group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionKey {
    /// Group id.
    pub group: Arc<str>,
    /// Topic id.
    pub topic_id: TopicId,
    /// Partition index.
    pub partition: i32,
}

/// The text that FindCoordinator has for it: `group:topic id:partition`.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

impl SharePartitionKey {
    /// Whether `text` is the text of a key. The group id may contain colons.
    pub fn is_valid(text: &str) -> bool {
        let mut parts = text.rsplitn(3, ':');
        let (partition, topic, group) = (parts.next(), parts.next(), parts.next());
        let is_id = |id: &str| {
            let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
            id.len() == TOPIC_ID_LEN && id.bytes().all(is_digit)
        };
        partition.is_some_and(|index| index.parse::<i32>().is_ok_and(|index| index >= 0))
            && topic.is_some_and(is_id)
            && group.is_some_and(|group| !group.is_empty())
    }
}

/// A change of the stored state. The epochs must not be older than those stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateUpdate {
    /// State epoch, from [`StoredState::state_epoch`].
    pub state_epoch: i32,
    /// Leader epoch of the partition.
    pub leader_epoch: i32,
    /// The new start offset; -1 if it does not change.
    pub start_offset: i64,
    /// Number of offsets from the start offset on whose delivery is complete; -1 if unknown.
    pub delivery_complete_count: i32,
    /// The offsets whose state has changed.
    pub batches: Vec<StateBatch>,
}

/// The stored state, as the leader of the partition reads it when it starts to share the partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredState {
    /// State epoch.
    pub state_epoch: i32,
    /// First offset that may still be delivered; -1 if the group has not started to read yet.
    pub start_offset: i64,
    /// The offsets that are not simply available, in order.
    pub batches: Vec<StateBatch>,
}

/// The stored state without its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateSummary {
    /// State epoch.
    pub state_epoch: i32,
    /// Leader epoch of the partition.
    pub leader_epoch: i32,
    /// First offset that may still be delivered; -1 if the state does not exist or has none.
    pub start_offset: i64,
    /// Number of offsets from the start offset on whose delivery is complete; -1 if unknown.
    pub delivery_complete_count: i32,
}

impl StateSummary {
    /// The summary of a partition without state.
    pub const NONE: Self = Self {
        state_epoch: 0,
        leader_epoch: 0,
        start_offset: -1,
        delivery_complete_count: -1,
    };
}

/// Why a request to the share coordinator failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    /// The partition index is negative.
    #[error("The partition id cannot be a negative number.")]
    NegativePartition,
    /// The leader epoch is negative.
    #[error("The leader epoch cannot be a negative number.")]
    NegativeLeaderEpoch,
    /// The state epoch is negative.
    #[error("The state epoch cannot be a negative number.")]
    NegativeStateEpoch,
    /// A state batch ends before it begins.
    #[error("The last offset of a state batch is below its first offset.")]
    InvalidBatch,
    /// A write to a partition whose state was not initialized.
    #[error("Write operation on uninitialized share partition not allowed.")]
    UninitializedWrite,
    /// A read from a partition whose state was not initialized.
    #[error("Read operation on uninitialized share partition not allowed.")]
    UninitializedRead,
    /// Any other error, with its usual message.
    #[error("{}", ottla_metadata::api_error::error_text(*.0))]
    Other(ResponseError),
}

impl StateError {
    /// Kafka's error code.
    pub fn code(self) -> ResponseError {
        match self {
            Self::Other(error) => error,
            _ => ResponseError::InvalidRequest,
        }
    }

    /// Whether the same request may succeed later: the coordinator is loading or moving.
    pub fn is_retriable(self) -> bool {
        matches!(
            self,
            Self::Other(
                ResponseError::CoordinatorLoadInProgress
                    | ResponseError::CoordinatorNotAvailable
                    | ResponseError::NotCoordinator
            )
        )
    }
}

impl From<ResponseError> for StateError {
    fn from(error: ResponseError) -> Self {
        Self::Other(error)
    }
}

/// A request to one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareRequest {
    /// Create or reset the state of a partition.
    Initialize {
        /// The partition.
        key: SharePartitionKey,
        /// The new state epoch.
        state_epoch: i32,
        /// The start offset; -1 if `share.auto.offset.reset` decides.
        start_offset: i64,
    },
    /// Read the state as the leader of the partition. Older leaders are fenced from then on.
    Read(SharePartitionKey, i32),
    /// Change the state.
    Write(SharePartitionKey, StateUpdate),
    /// Delete the state, unless it was initialized with a higher state epoch than this.
    Delete(SharePartitionKey, i32),
    /// Read a summary.
    Summarize(SharePartitionKey),
    /// Delete the state of deleted topics.
    TopicsDeleted(Arc<[TopicId]>),
    /// Find out which records are no longer needed.
    RedundantOffset,
}

/// The response to a [`ShareRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareResponse {
    /// To Initialize, Write, Delete and TopicsDeleted.
    Done(Result<(), StateError>),
    /// To Read.
    State(Result<StoredState, StateError>),
    /// To Summarize.
    Summary(Result<StateSummary, StateError>),
    /// To RedundantOffset: no record below this offset is needed.
    RedundantOffset(Option<Offset>),
}

impl ShareResponse {
    /// The error in the response, if it has one.
    pub fn error(&self) -> Option<StateError> {
        match self {
            Self::Done(outcome) => outcome.err(),
            Self::State(state) => state.as_ref().err().copied(),
            Self::Summary(summary) => summary.err(),
            Self::RedundantOffset(_) => None,
        }
    }

    /// The same response after its records could not be appended.
    pub(super) fn failed(self, error: ResponseError) -> Self {
        match self {
            Self::Done(_) => Self::Done(Err(error.into())),
            Self::State(_) => Self::State(Err(error.into())),
            Self::Summary(_) => Self::Summary(Err(error.into())),
            Self::RedundantOffset(_) => Self::RedundantOffset(None),
        }
    }
}

/// How to continue once records are appended.
#[derive(Debug)]
pub enum AfterAppend {
    /// Do nothing.
    Nothing,
    /// Send a response.
    Reply(ReplyTo, ShareResponse),
}
