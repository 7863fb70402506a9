//! Why heartbeats are rejected, and the checks that several kinds of groups have in common.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::ConsumerGroupHeartbeatResponse;

use super::shard_state::text;
use crate::memory_limit::LimitReached;

/// Why a heartbeat was rejected: the error code and the error message for the client.
#[derive(Debug)]
pub(super) struct HeartbeatError(pub(super) ResponseError, pub(super) String);

impl HeartbeatError {
    /// The group does not exist, or has another type.
    pub(super) fn not_found(message: String) -> Self {
        Self(ResponseError::GroupIdNotFound, message)
    }

    /// Pass the error on, unless it only says that memory is short and the member is not joining: then the group goes on
    /// as it is, and a later heartbeat tries again.
    pub(super) fn unless_it_can_wait(self, is_joining: bool) -> Result<(), Self> {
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

/// The member of a group, if it exists and no other one has its instance id.
pub(super) fn known_member<'a, M>(
    group: &str,
    members: &'a BTreeMap<Arc<str>, M>,
    static_members: &BTreeMap<Arc<str>, Arc<str>>,
    id: &str,
    instance_id: Option<&str>,
) -> Result<&'a M, HeartbeatError> {
    let unknown = |message| HeartbeatError(ResponseError::UnknownMemberId, message);
    if let Some(instance_id) = instance_id {
        let current = static_members.get(instance_id);
        let current =
            current.ok_or_else(|| unknown(format!("Instance id {instance_id} is unknown.")))?;
        if **current != *id {
            let message = format!(
                "Static member {id} with instance id {instance_id} was fenced by member {current}."
            );
            return reject(ResponseError::FencedInstanceId, message);
        }
    }
    let member = members.get(id);
    member.ok_or_else(|| unknown(format!("Member {id} is not a member of group {group}.")))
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
