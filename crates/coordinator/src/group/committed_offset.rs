//! A group's position in one partition.

use ottla_protocol::ids::{Offset, Timestamp, TopicId};

/// One committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// Offset of the next record to consume.
    pub offset: Offset,
    /// Leader epoch of the last consumed record, or -1 if the client did not send it.
    pub leader_epoch: i32,
    /// Metadata string from the client.
    pub metadata: Box<str>,
    /// When it was committed.
    pub committed_at: Timestamp,
    /// Expiry time, if the client requested a retention time.
    pub expires_at: Option<Timestamp>,
    /// Topic id; zero if unknown.
    pub topic_id: TopicId,
    /// Offset of the commit record in `__consumer_offsets`.
    pub position: Offset,
}
