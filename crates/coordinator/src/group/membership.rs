//! Requests of group members: JoinGroup, SyncGroup, Heartbeat, LeaveGroup and ConsumerGroupHeartbeat. Also the online
//! migration of groups with members between the two protocols (KIP-848).
//!
//! If the migration policy allows it, a classic group is upgraded when a member of the consumer protocol joins; its
//! classic members keep their protocol and are served by `consumer`. The group is downgraded when the last member of
//! the consumer protocol leaves. Either migration is written as a single batch.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::leave_group_response::MemberResponse;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    JoinGroupRequest, LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest,
};
use ottla_runtime::computation;

use super::classic::ClassicGroup;
use super::consumer::{ConsumerGroup, Downgrading};
use super::heartbeat_error::HeartbeatError;
use super::kind::Group;
use super::message::{AfterAppend, DeferredResponse, Downgrade, Origin, Upgrade};
use super::records::GroupRecord;
use super::timer::TimerKey;
use super::{GroupShard, classic, consumer};
use crate::shard::ReplyTo;

/// Maximum number of protocols in a JoinGroup, since each is compared with those of all other members. Clients send one
/// per assignor, rarely more than two.
const MAX_PROTOCOLS: usize = 100;

/// The cause of the rebalance after a downgrade.
pub(super) const DOWNGRADED: &str = "the last member with the consumer protocol is gone";

/// When to try again to remove a member that has timed out.
pub(super) const RETRY_MS: i64 = 500;

impl GroupShard {
    /// Handle JoinGroup.
    pub(super) fn join(
        &mut self,
        origin: Origin,
        mut request: JoinGroupRequest,
        reply_to: ReplyTo,
    ) {
        if let Err(error) = self.check_join(&origin, &mut request) {
            let response = classic::join_error_response(&request.member_id, error);
            self.shard.reply(reply_to, response);
            return;
        }
        if let Some((group, shard)) = self.classic(&request.group_id) {
            shard.memory.touch(&request.group_id);
            group.join(shard, &origin, &request, reply_to);
            return;
        }
        let mut records = match self.groups.get(&**request.group_id) {
            Some(Group::Consumer(group)) if !group.is_empty() => {
                self.join_consumer_group(&origin, &request, reply_to);
                return;
            }
            Some(group @ (Group::Streams(_) | Group::Share(_)))
                if !group.is_empty() || matches!(group, Group::Share(_)) =>
            {
                let error = ResponseError::InconsistentGroupProtocol;
                let reason = format!("the group is a {} group", group.type_name());
                self.shard.reasons.note(&request.group_id, error, reason);
                let response = classic::join_error_response("", error);
                self.shard.reply(reply_to, response);
                return;
            }
            // An empty group of another type is replaced by a classic one; its offsets are kept.
            Some(group) => group.tombstones(&request.group_id),
            None => Vec::new(),
        };
        let wanted = ClassicGroup::footprint_of_first_member(&origin, &request);
        if self.shard.memory.admit(&request.group_id, wanted).is_err() {
            let response = classic::join_error_response("", ResponseError::GroupMaxSizeReached);
            self.shard.reply(reply_to, response);
            return;
        }
        let now = self.shard.now.wall;
        records.push(ClassicGroup::creation_record(&request.group_id, now));
        let then = AfterAppend::Join(Box::new((origin, request)), reply_to);
        self.shard.append(records, then);
    }

    /// Handle ConsumerGroupHeartbeat.
    pub(super) fn consumer_heartbeat(
        &mut self,
        origin: &Origin,
        request: &ConsumerGroupHeartbeatRequest,
        reply_to: ReplyTo,
    ) {
        if let Err(error) = consumer::check(origin.version, request, &self.shard.assignors) {
            self.shard.reply(reply_to, error.consumer_response());
            return;
        }
        let id: &str = &request.group_id;
        if request.member_epoch == 0 {
            self.shard.memory.recheck_member(id, &request.member_id);
        }
        let upgrades = request.member_epoch == 0
            && matches!(self.groups.get(id), Some(Group::Classic(group)) if !group.is_empty());
        let result = match upgrades {
            true => computation::run_long(|| self.decide_upgrade(origin, request)),
            false => self.decide_heartbeat(origin, request),
        };
        let (records, response) = match result {
            Ok(result) => result,
            Err(error) => {
                self.shard.reply(reply_to, error.consumer_response());
                return;
            }
        };
        let response = (reply_to, Box::new(response.into()));
        let then = match upgrades {
            true => self.begin_upgrade(id, response),
            false => self.after_removal(id, &records, Some(response)),
        };
        self.shard.append(records, then);
    }

    /// Upgrade a classic group with members to a consumer group, and add the joining member to it.
    fn decide_upgrade(
        &mut self,
        origin: &Origin,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(Vec<GroupRecord>, ConsumerGroupHeartbeatResponse), HeartbeatError> {
        let id: &str = &request.group_id;
        let Some(Group::Classic(classic)) = self.groups.get(id) else {
            return self.decide_heartbeat(origin, request);
        };
        let (group, upgrade_records) = ConsumerGroup::from_classic(id, classic, &self.shard)?;
        let (join_records, response) = group.heartbeat(&mut self.shard, origin, request)?;
        let mut records = Group::classic_tombstone(id);
        records.extend(upgrade_records);
        records.extend(join_records);
        Ok((records, response))
    }

    fn begin_upgrade(&mut self, id: &str, response: DeferredResponse) -> AfterAppend {
        let mut stale_timers = Vec::new();
        if let Some((group, shard)) = self.classic(id) {
            group.fail_parked_requests(shard);
            stale_timers = group.timer_keys();
        }
        AfterAppend::Upgraded(Box::new(Upgrade {
            group: id.into(),
            stale_timers,
            response,
        }))
    }

    /// The records of an upgrade were appended; if the append failed, the group is unchanged.
    pub(super) fn upgraded(&mut self, upgrade: Upgrade, outcome: Result<(), ResponseError>) {
        if outcome.is_ok() {
            for key in &upgrade.stale_timers {
                self.shard.timers.cancel(key);
            }
            if let Some(Group::Consumer(group)) = self.groups.get(&upgrade.group) {
                ottla_runtime::info!(
                    group = &*upgrade.group,
                    "upgraded classic group to a consumer group"
                );
                group.handle_loaded(&mut self.shard);
            }
        }
        self.send_response(upgrade.response, outcome);
    }

    /// How to continue after removing a consumer: if the records downgrade the group, its members have to rebalance.
    fn after_removal(
        &mut self,
        id: &str,
        records: &[GroupRecord],
        response: Option<DeferredResponse>,
    ) -> AfterAppend {
        let is_downgrade =
            (records.iter()).any(|record| matches!(record, GroupRecord::GroupMetadata(_, Some(_))));
        if is_downgrade && let Some(Group::Consumer(group)) = self.groups.get(id) {
            let downgrading = group.downgrading(true);
            return self.begin_downgrade(id, downgrading, response);
        }
        match response {
            Some((reply_to, response)) => AfterAppend::Reply(reply_to, response),
            None => AfterAppend::Nothing,
        }
    }

    fn begin_downgrade(
        &mut self,
        id: &str,
        downgrading: Downgrading,
        response: Option<DeferredResponse>,
    ) -> AfterAppend {
        let stale_timers = match self.groups.get(id) {
            Some(Group::Consumer(group)) => group.timer_keys(),
            _ => Vec::new(),
        };
        self.downgraded_protocols
            .insert(id.into(), downgrading.protocols);
        AfterAppend::Downgraded(Box::new(Downgrade {
            group: id.into(),
            rebalance: downgrading.rebalance,
            stale_timers,
            response,
        }))
    }

    /// The records of a downgrade were appended; if the append failed, the group is unchanged.
    pub(super) fn downgraded(&mut self, downgrade: Downgrade, outcome: Result<(), ResponseError>) {
        let protocols = self.downgraded_protocols.remove(&downgrade.group);
        if outcome.is_ok() {
            for key in &downgrade.stale_timers {
                self.shard.timers.cancel(key);
            }
            if let Some((group, shard)) = self.classic(&downgrade.group) {
                ottla_runtime::info!(
                    group = &*downgrade.group,
                    "downgraded consumer group to a classic group"
                );
                group.restore_protocols(protocols.unwrap_or_default());
                group.handle_loaded(shard);
                if downgrade.rebalance {
                    group.rebalance_because(shard, DOWNGRADED);
                } else {
                    group.watch_topics(shard);
                }
            }
        }
        if let Some(response) = downgrade.response {
            self.send_response(response, outcome);
        }
    }

    fn send_response(
        &mut self,
        (to, response): DeferredResponse,
        outcome: Result<(), ResponseError>,
    ) {
        let response = match outcome {
            Ok(()) => *response,
            Err(error) => response.failed(error),
        };
        self.shard.reply(to, response);
    }

    /// Handle the JoinGroup of a classic member that joins a consumer group.
    fn join_consumer_group(
        &mut self,
        origin: &Origin,
        request: &JoinGroupRequest,
        reply_to: ReplyTo,
    ) {
        let id: &str = &request.group_id;
        let Some(Group::Consumer(group)) = self.groups.get(id) else {
            return;
        };
        let joined = match group.classic_join(&mut self.shard, origin, request) {
            Ok(joined) => joined,
            Err((error, member)) => {
                let response = classic::join_error_response(&member, error);
                self.shard.reply(reply_to, response);
                return;
            }
        };
        let response = (reply_to, Box::new(joined.response.into()));
        let then = match joined.downgrade {
            Some(downgrading) => self.begin_downgrade(id, downgrading, Some(response)),
            None => AfterAppend::Reply(response.0, response.1),
        };
        self.shard.append(joined.records, then);
    }

    fn decide_heartbeat(
        &mut self,
        origin: &Origin,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(Vec<GroupRecord>, ConsumerGroupHeartbeatResponse), HeartbeatError> {
        let id: &str = &request.group_id;
        let is_joining = request.member_epoch == 0;
        let mut records = match self.groups.get(id) {
            Some(Group::Consumer(group)) => {
                return group.heartbeat(&mut self.shard, origin, request);
            }
            // An empty classic group is replaced by a consumer group; its offsets are kept.
            Some(group @ Group::Classic(_)) if is_joining && group.is_empty() => {
                group.tombstones(id)
            }
            None if is_joining => Vec::new(),
            other => {
                let (exists, epoch) = (other.is_some(), request.member_epoch);
                return Err(HeartbeatError::no_such_group("Consumer", id, exists, epoch));
            }
        };
        let group = ConsumerGroup::new(Arc::from(id));
        let (heartbeat_records, response) = group.heartbeat(&mut self.shard, origin, request)?;
        records.extend(heartbeat_records);
        Ok((records, response))
    }

    /// Remove a member that has timed out. If this cannot be stored, it is tried again.
    pub(super) fn remove_consumer(&mut self, id: &str, member: &str) {
        let Some(Group::Consumer(group)) = self.groups.get(id) else {
            return;
        };
        let records = group.removal(&self.shard, member);
        if !records.is_empty() {
            let then = self.after_removal(id, &records, None);
            let retry = TimerKey::ConsumerSession(id.into(), member.into());
            self.shard.set_timer(retry, RETRY_MS);
            self.shard.append(records, then);
        }
    }

    /// Resolve the regular expressions that the members of a consumer group subscribe to. If the records cannot be
    /// stored, the next heartbeat schedules this again.
    pub(super) fn resolve_expressions(&mut self, id: &str) {
        let due = self.shard.due_regexes.remove(id).unwrap_or_default();
        if let Some(Group::Consumer(group)) = self.groups.get(id) {
            let records = group.resolve_regexes(&mut self.shard, due);
            self.shard.append(records, AfterAppend::Nothing);
        }
    }

    /// Validate the fields of a JoinGroup that do not depend on the members of the group.
    fn check_join(
        &self,
        origin: &Origin,
        request: &mut JoinGroupRequest,
    ) -> Result<(), ResponseError> {
        check_group_id(&request.group_id)?;
        classic::check_session_timeout(&request.group_id, request.session_timeout_ms, &self.shard)?;
        if origin.version == 0 {
            request.rebalance_timeout_ms = request.session_timeout_ms;
        }
        if request.protocols.len() > MAX_PROTOCOLS {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        if self.groups.contains_key(&**request.group_id) {
            return Ok(());
        }
        // As in Kafka, the group is created even if the member is then rejected.
        match request.member_id.is_empty() {
            true => Ok(()),
            false => Err(ResponseError::UnknownMemberId),
        }
    }

    /// Handle SyncGroup.
    pub(super) fn sync(&mut self, request: &SyncGroupRequest, reply_to: ReplyTo) {
        if let Err(error) = check_group_id(&request.group_id) {
            self.shard
                .reply(reply_to, classic::sync_error_response(error));
        } else if let Some((group, shard)) = self.classic(&request.group_id) {
            group.sync(shard, request, reply_to);
        } else {
            let response = match self.groups.get(&**request.group_id) {
                Some(Group::Consumer(group)) => group.classic_sync(&mut self.shard, request),
                _ => Err(ResponseError::UnknownMemberId),
            };
            let response = response.unwrap_or_else(classic::sync_error_response);
            self.shard.reply(reply_to, response);
        }
    }

    /// Handle Heartbeat.
    pub(super) fn heartbeat(&mut self, request: &HeartbeatRequest) -> Result<(), ResponseError> {
        check_group_id(&request.group_id)?;
        match self.groups.get_mut(&**request.group_id) {
            Some(Group::Classic(group)) => group.heartbeat(&mut self.shard, request),
            Some(Group::Consumer(group)) => group.classic_heartbeat(&mut self.shard, request),
            Some(Group::Share(_) | Group::Streams(_)) | None => Err(ResponseError::UnknownMemberId),
        }
    }

    /// Handle LeaveGroup. Before version 3 the request names a single member, and the response has no member list.
    pub(super) fn leave(
        &mut self,
        origin: &Origin,
        mut request: LeaveGroupRequest,
        reply_to: ReplyTo,
    ) {
        if let Err(error) = check_group_id(&request.group_id) {
            let response = LeaveGroupResponse::default().with_error_code(error.code());
            self.shard.reply(reply_to, response);
            return;
        }
        let is_single = origin.version < 3;
        if is_single {
            let member_id = std::mem::take(&mut request.member_id);
            request.members = vec![MemberIdentity::default().with_member_id(member_id)];
        }
        let (records, members) = match self.groups.get_mut(&**request.group_id) {
            Some(Group::Classic(group)) => {
                self.shard.memory.touch(&request.group_id);
                (
                    Vec::new(),
                    group.leave(&mut self.shard, origin, &request.members),
                )
            }
            Some(Group::Consumer(group)) => group.leave_group(&self.shard, &request.members),
            Some(Group::Share(_) | Group::Streams(_)) | None => {
                (Vec::new(), unknown_members(&request.members))
            }
        };
        let response = match is_single {
            true => {
                let code = members.first().map_or(0, |member| member.error_code);
                LeaveGroupResponse::default().with_error_code(code)
            }
            false => LeaveGroupResponse::default().with_members(members),
        };
        let response = (reply_to, Box::new(response.into()));
        let then = self.after_removal(&request.group_id, &records, Some(response));
        self.shard.append(records, then);
    }
}

/// The empty group id is accepted for offset commits of old clients, but cannot have members.
pub(super) fn check_group_id(id: &str) -> Result<(), ResponseError> {
    match id.is_empty() {
        true => Err(ResponseError::InvalidGroupId),
        false => Ok(()),
    }
}

fn unknown_members(members: &[MemberIdentity]) -> Vec<MemberResponse> {
    let members = members.iter().map(|member| {
        MemberResponse::default()
            .with_member_id(member.member_id.clone())
            .with_group_instance_id(member.group_instance_id.clone())
            .with_error_code(ResponseError::UnknownMemberId.code())
    });
    members.collect()
}
