//! Why heartbeats are rejected, and the checks that several kinds of groups have in common.

use std::cmp::Ordering;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::ConsumerGroupHeartbeatResponse;
use ottla_telemetry::memory_limit::LimitReached;

use super::shard_state::text;

/// Why a heartbeat was rejected: the error code and the error message for the client.
#[derive(Debug)]
pub(super) struct HeartbeatError(pub(super) ResponseError, pub(super) String);

impl HeartbeatError {
    /// The group does not exist, or has another type.
    pub(super) fn not_found(message: String) -> Self {
        Self(ResponseError::GroupIdNotFound, message)
    }

    /// A heartbeat with `member_epoch` names a group that is not of the type `kind`, or does not exist.
    pub(super) fn no_such_group(kind: &str, id: &str, exists: bool, member_epoch: i32) -> Self {
        Self::not_found(match exists {
            true => format!("Group {id} is not a {} group.", kind.to_lowercase()),
            false if member_epoch > 0 => format!("{kind} group {id} not found."),
            false => format!("Group {id} not found."),
        })
    }

    /// Pass the error on, unless it only says that memory is short and the member is not joining: then the group goes on
    /// as it is, and a later heartbeat tries again.
    pub(super) fn unless_deferrable(self, is_joining: bool) -> Result<(), Self> {
        match self.0 == ResponseError::GroupMaxSizeReached && !is_joining {
            true => Ok(()),
            false => Err(self),
        }
    }

    /// The response to a member of a consumer group.
    pub(super) fn consumer_response(&self) -> ConsumerGroupHeartbeatResponse {
        ConsumerGroupHeartbeatResponse::default()
            .with_error_code(self.0.code())
            .with_error_message(Some(text(&self.1)))
    }
}

impl From<LimitReached> for HeartbeatError {
    fn from(reached: LimitReached) -> Self {
        Self(ResponseError::GroupMaxSizeReached, reached.to_string())
    }
}

/// Reject a heartbeat.
pub(super) fn reject<T>(
    error: ResponseError,
    message: impl Into<String>,
) -> Result<T, HeartbeatError> {
    Err(HeartbeatError(error, message.into()))
}

/// Validate the epoch of a member, whose current epoch and the one before are `known`. A member that is one epoch behind
/// may have missed the last response; it is accepted if it `owns_no_more` than it has been assigned.
pub(super) fn check_epoch(
    kind: &str,
    epoch: i32,
    known: (i32, i32),
    owns_no_more: impl FnOnce() -> bool,
) -> Result<(), HeartbeatError> {
    let compared = match epoch.cmp(&known.0) {
        Ordering::Equal => return Ok(()),
        Ordering::Less if epoch == known.1 && owns_no_more() => return Ok(()),
        Ordering::Less => "smaller",
        Ordering::Greater => "greater",
    };
    let message = format!(
        "The {kind} group member has a {compared} member epoch ({epoch}) than the one known by the group coordinator ({}). The member must abandon all its partitions and rejoin.",
        known.0
    );
    reject(ResponseError::FencedMemberEpoch, message)
}
