//! Rebalances, from the first JoinGroup to the new generation.

use std::fmt::Display;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_telemetry::events::words::{quoted, span};

use super::group::ClassicGroup;
use super::join::error_response;
use super::member::Member;
use super::state::{InitialDelay, State};
use crate::group::message::AfterAppend;
use crate::group::rebalances::member_name;
use crate::group::shard_state::ShardState;
use crate::group::timer::TimerKey;

/// A member without a heartbeat for this long has missed several, ms.
const SILENT_MS: u64 = 20_000;

impl ClassicGroup {
    /// Whether the member is the leader.
    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    /// The longest rebalance timeout of all members.
    fn rebalance_timeout_ms(&self) -> i32 {
        let timeouts = self
            .members
            .values()
            .map(|member| member.rebalance_timeout_ms);
        timeouts.max().unwrap_or(0).max(0)
    }

    fn has_all_joined(&self) -> bool {
        self.pending_joins.is_empty() && self.members.joined() == self.members.len()
    }

    pub(in crate::group) fn is_rebalancing(&self) -> bool {
        !matches!(self.state, State::Stable | State::Empty)
    }

    /// A member that the others wait for, and what it has to do, for events.
    pub(in crate::group) fn late_member(&self, shard: &ShardState) -> Option<String> {
        if let State::PreparingRebalance { initial: Some(_) } = self.state {
            let delay = span(
                shard
                    .config
                    .initial_rebalance_delay_ms
                    .unsigned_abs()
                    .into(),
            );
            return Some(format!(
                "more members, because the broker has a group.initial.rebalance.delay.ms of {delay}, which each new \
                 member extends"
            ));
        }
        if !self.state.is_preparing() {
            let name = self.member_name(self.leader.as_deref()?)?;
            return Some(format!(
                "{name} to run its assignor and send the assignment"
            ));
        }
        let late = self
            .members
            .values()
            .find(|it| it.awaiting_join.is_none())?;
        let name = self.member_name(&late.id)?;
        let expiry = (shard.timers).get(&TimerKey::Heartbeat(self.id.clone(), late.id.clone()));
        let left_ms = expiry?.0.saturating_sub(shard.now.monotonic.0);
        let silent_ms = u64::from(late.session_timeout_ms.unsigned_abs()).saturating_sub(left_ms);
        if silent_ms < SILENT_MS {
            let is_alike =
                |it: &&Member| it.client_id == late.client_id && it.client_host == late.client_host;
            let has_successor = self.members.values().filter(is_alike).any(|it| it.is_new);
            return Some(if has_successor {
                format!(
                    "{name} to poll, or to time out if it has come back as the new member with the same client id"
                )
            } else {
                format!("{name} to poll")
            });
        }
        let unless = late.instance_id.as_ref().map(|it| {
            format!(
                ", unless it comes back with its group.instance.id {}",
                quoted(it)
            )
        });
        Some(format!(
            "{name}, which has sent no heartbeat for {}. Its session lasts another {}{}",
            span(silent_ms),
            span(left_ms),
            unless.unwrap_or_default()
        ))
    }

    pub(super) fn member_name(&self, id: &str) -> Option<String> {
        let member = self.members.get(id)?;
        Some(member_name(id, &member.client_id, &member.client_host))
    }

    /// What a member has done is a cause of the next rebalance, or of the current one.
    pub(super) fn note_cause(&self, shard: &mut ShardState, id: &str, what: impl Display) {
        let name = match self.member_name(id) {
            Some(name) => name,
            None if self.is_empty() => return,
            None => "a client that had not completed its join".to_owned(),
        };
        (shard.rebalances).cause(&self.id, shard.now.monotonic, format_args!("{name} {what}"));
    }

    /// Remove a member that has missed a timeout.
    pub(super) fn evict(&mut self, shard: &mut ShardState, id: &str, what: impl Display) {
        if let Some(name) = self.member_name(id) {
            shard.rebalances.note_eviction(id, format!("{name} {what}"));
        }
        self.note_cause(shard, id, what);
        self.remove(id, shard);
    }

    /// Start a rebalance that no single member has caused.
    pub(in crate::group) fn rebalance_because(&mut self, shard: &mut ShardState, cause: &str) {
        (shard.rebalances).cause(&self.id, shard.now.monotonic, cause);
        self.prepare_rebalance(shard);
    }

    /// Start a rebalance, or complete the current one if all members have joined.
    pub(super) fn rebalance_or_complete_join(&mut self, shard: &mut ShardState) {
        match self.state {
            State::PreparingRebalance { .. } => self.maybe_complete_join(shard),
            _ => self.prepare_rebalance(shard),
        }
    }

    /// Start a rebalance. An empty group waits for the initial delay, other groups until all members have rejoined.
    pub(super) fn prepare_rebalance(&mut self, shard: &mut ShardState) {
        if self.state == State::CompletingRebalance {
            self.reset_assignment(shard, ResponseError::RebalanceInProgress);
        }
        self.pending_syncs.clear();
        shard.timers.cancel(&TimerKey::Sync(self.id.clone()));
        if self.is_empty() {
            let delay_ms = shard.config.initial_rebalance_delay_ms;
            let initial = InitialDelay {
                new_member: false,
                delay_ms,
                remaining_ms: self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0),
            };
            shard.set_timer(TimerKey::Join(self.id.clone()), delay_ms.into());
            let initial = Some(initial);
            self.transition(State::PreparingRebalance { initial }, shard);
            return;
        }
        self.transition(State::PreparingRebalance { initial: None }, shard);
        if self.has_all_joined() {
            self.complete_join(shard);
        } else {
            let timeout_ms = self.rebalance_timeout_ms();
            shard.set_timer(TimerKey::Join(self.id.clone()), timeout_ms.into());
        }
    }

    /// Complete the join phase if all members have joined, unless the initial delay is running.
    pub(super) fn maybe_complete_join(&mut self, shard: &mut ShardState) {
        if self.state == (State::PreparingRebalance { initial: None }) && self.has_all_joined() {
            self.complete_join(shard);
        }
    }

    /// The time for members to join has elapsed.
    pub(in crate::group) fn join_timeout(&mut self, shard: &mut ShardState) {
        match &mut self.state {
            State::PreparingRebalance {
                initial: Some(delay),
            } if delay.new_member && delay.remaining_ms > 0 => {
                // A member joined during the delay, so more may follow.
                let next = shard
                    .config
                    .initial_rebalance_delay_ms
                    .min(delay.remaining_ms);
                *delay = InitialDelay {
                    new_member: false,
                    delay_ms: next,
                    remaining_ms: delay.remaining_ms.saturating_sub(delay.delay_ms).max(0),
                };
                shard.set_timer(TimerKey::Join(self.id.clone()), next.into());
            }
            State::PreparingRebalance { .. } => self.complete_join(shard),
            _ => {}
        }
    }

    /// Start the next generation with the members that have joined. Dynamic members that have not joined are removed;
    /// static members stay until their session times out.
    fn complete_join(&mut self, shard: &mut ShardState) {
        shard.timers.cancel(&TimerKey::Join(self.id.clone()));
        let late: Vec<Arc<str>> = (self.members.values())
            .filter(|member| member.awaiting_join.is_none() && !member.is_static())
            .map(|member| member.id.clone())
            .collect();
        for id in late {
            let limit = self
                .members
                .get(&id)
                .map_or(0, |it| it.rebalance_timeout_ms.unsigned_abs());
            let what = format_args!(
                "did not rejoin within its max.poll.interval.ms of {}",
                span(limit.into())
            );
            self.evict(shard, &id, what);
        }
        if !self.members.is_empty() && !self.elect_leader() {
            // There are only static members, and none has rejoined: wait for their sessions to time out.
            let timeout_ms = self.rebalance_timeout_ms();
            shard.set_timer(TimerKey::Join(self.id.clone()), timeout_ms.into());
            return;
        }
        self.generation = self.generation.wrapping_add(1).max(0);
        self.protocol = self.select_protocol();
        self.is_downgraded = false;
        self.subscribed_topics = self.compute_subscribed_topics();
        self.pending_syncs.clear();
        if self.members.is_empty() {
            self.leader = None;
            self.transition(State::Empty, shard);
            shard.append(vec![self.current_record()], AfterAppend::Nothing);
        } else {
            self.transition(State::CompletingRebalance, shard);
            self.send_join_responses(shard);
        }
    }

    /// Make sure that the leader has joined. Returns false if no member has joined.
    fn elect_leader(&mut self) -> bool {
        let joined = |id: &Arc<str>| {
            let member = self.members.get(id);
            member.is_some_and(|member| member.awaiting_join.is_some())
        };
        if !self.leader.as_ref().is_some_and(joined) {
            let Some(next) = self.members.keys().find(|id| joined(id)).cloned() else {
                return false;
            };
            self.leader = Some(next);
        }
        true
    }

    fn send_join_responses(&mut self, shard: &mut ShardState) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in &ids {
            let response = self.join_response(id);
            let Some(mut member) = self.members.get_mut(id) else {
                continue;
            };
            member.is_new = false;
            if let Some(to) = member.awaiting_join.take() {
                shard.reply(to, response);
            }
            let key = TimerKey::Heartbeat(self.id.clone(), id.clone());
            shard.set_timer(key, member.session_timeout_ms.into());
        }
        self.pending_syncs.extend(ids);
        let timeout_ms = self.rebalance_timeout_ms();
        shard.set_timer(TimerKey::Sync(self.id.clone()), timeout_ms.into());
    }

    /// The time to send SyncGroup has elapsed: remove the members that have not.
    pub(in crate::group) fn sync_timeout(&mut self, shard: &mut ShardState) {
        let is_synced = self.pending_syncs.is_empty();
        if is_synced || !matches!(self.state, State::CompletingRebalance | State::Stable) {
            return;
        }
        let limit = span(self.rebalance_timeout_ms().unsigned_abs().into());
        for id in std::mem::take(&mut self.pending_syncs) {
            let what = format_args!(
                "did not fetch its assignment within the rebalance timeout of {limit} that the members ask for"
            );
            self.evict(shard, &id, what);
        }
        self.prepare_rebalance(shard);
    }

    /// Rebalance after a member was removed.
    pub(super) fn member_removed(&mut self, shard: &mut ShardState) {
        match self.state {
            State::Stable | State::CompletingRebalance => self.prepare_rebalance(shard),
            State::PreparingRebalance { .. } => self.maybe_complete_join(shard),
            State::Empty => {}
        }
    }

    /// Remove a member, fail its parked requests and cancel its session. The caller starts the rebalance.
    pub(super) fn remove(&mut self, id: &str, shard: &mut ShardState) {
        if let Some(member) = self.members.remove(id) {
            shard.rebalances.lost_member(&self.id);
            if let Some(to) = member.awaiting_join {
                shard.reply(to, error_response("", ResponseError::UnknownMemberId));
            }
            if let Some(to) = member.awaiting_sync {
                shard.reply(
                    to,
                    super::sync::error_response(ResponseError::UnknownMemberId),
                );
            }
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.remove_pending_join(id);
        self.pending_syncs.remove(id);
        let key = TimerKey::Heartbeat(self.id.clone(), id.into());
        shard.timers.cancel(&key);
    }
}
