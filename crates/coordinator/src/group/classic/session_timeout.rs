//! The session timeout of a classic member (`session.timeout.ms`): each heartbeat and each commit restarts it, and the
//! member is removed when it expires.

use ottla_protocol::ResponseError;
use ottla_telemetry::events::words::span;

use super::group::ClassicGroup;
use super::member::Member;
use super::state::State;
use crate::group::shard_state::ShardState;
use crate::group::timer::TimerKey;

/// Refuse a timeout outside of `group.min.session.timeout.ms` and `group.max.session.timeout.ms`.
pub(in crate::group) fn check_session_timeout(
    group: &str,
    timeout_ms: i32,
    shard: &ShardState,
) -> Result<(), ResponseError> {
    let min = shard.config.min_session_timeout_ms;
    let max = shard.config.max_session_timeout_ms;
    let limit = if timeout_ms < min {
        format!("below group.min.session.timeout.ms ({min})")
    } else if timeout_ms > max {
        format!("above group.max.session.timeout.ms ({max})")
    } else {
        return Ok(());
    };
    let error = ResponseError::InvalidSessionTimeout;
    let reason = format!("its session.timeout.ms of {timeout_ms} is {limit}");
    shard.reasons.note(group, error, reason);
    Err(error)
}

impl ClassicGroup {
    /// Restart the member's session timeout.
    pub(super) fn reschedule_heartbeat(&self, member: &Member, shard: &mut ShardState) {
        let key = TimerKey::Heartbeat(self.id.clone(), member.id.clone());
        shard.set_timer(key, member.session_timeout_ms.into());
    }

    /// Extend the member's session, as a commit proves that it is alive.
    pub(in crate::group) fn reschedule_heartbeat_on_commit(
        &self,
        member_id: &str,
        shard: &mut ShardState,
    ) {
        let keeps_alive = self.state == State::Stable || self.state.is_preparing();
        if let Some(member) = self.members.get(member_id).filter(|_| keeps_alive) {
            self.reschedule_heartbeat(member, shard);
        }
    }

    /// The session of a member, or of a member id that has not joined yet, has timed out.
    pub(in crate::group) fn heartbeat_timeout(&mut self, shard: &mut ShardState, id: &str) {
        match self.members.get(id) {
            Some(member) if member.awaits_response() => {}
            None if !self.pending_joins.contains(id) => {}
            member => {
                let silence = member.map(|it| span(it.session_timeout_ms.unsigned_abs().into()));
                let silence = silence.map_or_else(String::new, |it| {
                    format!(", because it sent no heartbeats for {it}")
                });
                self.evict(shard, id, format_args!("timed out{silence}"));
                self.member_removed(shard);
            }
        }
    }
}
