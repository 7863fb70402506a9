//! The group coordinator: one shard for each partition of `__consumer_offsets`, which owns the groups whose ids hash to
//! that partition and all the offsets they committed.
//!
//! This file is the shard itself: request dispatch, timeouts and replay. `membership` handles the requests of group
//! members and moves groups between the classic and the consumer protocol; the protocols are in `classic`, `consumer` and
//! `streams`, what they share with share groups in `modern_group`, committed offsets in `offsets`, `offset_commit` and
//! `offset_expiration`, and admin requests in `describe`. `memory` keeps all of them within the broker's limits.

mod assignor;
pub mod config;
pub mod consumer_protocol;
pub mod coordinator;
mod deleted_offsets;
pub mod lag;
pub mod message;
mod offsets;
pub mod records;
pub mod sample;
pub mod share;
pub mod topic_access;
pub mod topics;
mod transactional_offsets;

mod admission;
mod assigned_counts;
mod classic;
mod committed_offset;
mod consumer;
mod describe;
mod draft;
mod footprint;
mod heartbeat_error;
mod kind;
mod many_partitions;
mod member_state;
mod membership;
mod memory;
mod modern_causes;
mod modern_group;
mod offset_commit;
mod offset_expiration;
mod offsets_topic;
mod open_transactions;
mod outdated_offsets;
pub mod partition_for;
mod rebalances;
mod refusal_reasons;
mod shard_state;
mod shared_map;
mod steps;
mod streams;
mod streams_membership;
mod subscribed_topics;
mod tally;
mod timer;
mod too_large;
mod topics_cache;

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;

use ottla_protocol::ids::ProducerId;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_protocol::messages::{HeartbeatResponse, OffsetDeleteResponse};

use self::assignor::Assignor;
use self::classic::{ClassicGroup, MemberProtocols};
use self::config::{DynamicConfigs, GroupConfig};
use self::kind::{Group, ModernType};
use self::membership::check_group_id;
use self::memory::{GroupLimits, GroupMemory};
use self::message::{AfterAppend, GroupRequest, GroupResponse, append_error};
use self::modern_causes::ModernCauses;
use self::offsets::Offsets;
pub use self::partition_for::partition_for;
use self::rebalances::Rebalances;
use self::records::{GroupMetadataKey, GroupMetadataValue, GroupRecord, OffsetCommitValue};
use self::refusal_reasons::RefusalReasons;
use self::shard_state::ShardState;
pub use self::shard_state::{GroupEffect, NewId};
pub use self::timer::TimerKey;
use self::topics::Topics;
use super::shard::{AppendFailure, Deadline, Now, RecordOrigin, ReplyTo, Shard, TimerTable};
use ottla_metadata::response_budget::ResponseBudget;
use ottla_runtime::computation;
use ottla_telemetry::events::EventLog;

/// One shard of the group coordinator.
#[derive(Debug)]
pub struct GroupShard {
    shard: ShardState,
    groups: HashMap<Arc<str>, Group>,
    offsets: Offsets,
    /// The group of the current request or timeout, for log lines; empty if there are several.
    current: String,
    modern_causes: ModernCauses,
    /// The protocols of the members of each group whose downgrade is being appended.
    downgraded_protocols: HashMap<Arc<str>, MemberProtocols>,
}

impl GroupShard {
    /// An empty shard: replay the log, then call [`Shard::handle_loaded`].
    pub fn new(
        config: Arc<GroupConfig>,
        dynamic: Arc<dyn DynamicConfigs>,
        topics: Arc<dyn Topics>,
        new_id: NewId,
    ) -> Self {
        Self {
            shard: ShardState {
                config,
                dynamic,
                now: Now::default(),
                timers: TimerTable::default(),
                effects: VecDeque::new(),
                new_id,
                topics,
                counts: sample::Counts::default(),
                memory: GroupMemory::new(&GroupLimits::new(i64::MAX, i64::MAX)),
                assignors: Assignor::ALL.into(),
                rebalances: Rebalances::default(),
                reasons: Arc::default(),
                sender_access: None,
                due_regexes: HashMap::new(),
            },
            groups: HashMap::new(),
            offsets: Offsets::default(),
            current: String::new(),
            modern_causes: ModernCauses::default(),
            downgraded_protocols: HashMap::new(),
        }
    }

    /// The same empty shard, whose groups share these limits with those of other shards.
    fn limited_by(mut self, limits: &GroupLimits) -> Self {
        self.shard.memory = GroupMemory::new(limits);
        self
    }

    /// The same shard, whose consumer groups may use these assignors; the first is the default.
    fn with_assignors(mut self, assignors: Vec<Assignor>) -> Self {
        self.shard.assignors = assignors;
        self
    }

    /// The same shard, whose rebalances are among these events.
    fn reporting_to(mut self, events: Option<Arc<EventLog>>) -> Self {
        self.shard.rebalances = events.map(Rebalances::reporting_to).unwrap_or_default();
        self
    }

    /// The same shard, which leaves the reasons of its refusals here.
    fn explaining_to(mut self, reasons: Arc<RefusalReasons>) -> Self {
        self.shard.reasons = reasons;
        self
    }

    /// The committed offsets of all groups.
    pub fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    /// Number of groups.
    #[cfg(test)]
    pub(crate) fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// The group, if it is a classic one, together with the shard's shared state.
    fn classic(&mut self, id: &str) -> Option<(&mut ClassicGroup, &mut ShardState)> {
        match self.groups.get_mut(id)? {
            Group::Classic(group) => Some((group, &mut self.shard)),
            Group::Consumer(_) | Group::Share(_) | Group::Streams(_) => None,
        }
    }

    fn fetch(
        &self,
        request: &OffsetFetchRequestGroup,
        require_stable: bool,
        budget: ResponseBudget,
    ) -> OffsetFetchResponseGroup {
        let error = match self.groups.get(&**request.group_id) {
            Some(Group::Consumer(group)) => group
                .check_offset_fetch(request.member_id.as_deref(), request.member_epoch)
                .err(),
            Some(Group::Streams(group)) => group
                .check_offset_fetch(request.member_id.as_deref(), request.member_epoch)
                .err(),
            // Share groups have no offsets.
            _ => None,
        };
        let result = match error {
            Some(error) => Err(error),
            None => (self.offsets).fetch(&*self.shard.topics, request, require_stable, budget),
        };
        result.unwrap_or_else(|error| {
            OffsetFetchResponseGroup::default()
                .with_group_id(request.group_id.clone())
                .with_error_code(error.code())
        })
    }

    /// Apply a record of a group of the type `kind`. A tombstone for a group that does not exist is ignored.
    fn replay_modern(
        &mut self,
        kind: ModernType,
        id: &str,
        is_tombstone: bool,
        record: GroupRecord,
    ) {
        let exists = self.groups.get(id).and_then(Group::modern_type) == Some(kind);
        let deletes_group = match record {
            GroupRecord::ConsumerGroupMetadata(_, None)
            | GroupRecord::ShareGroupMetadata(_, None) => true,
            GroupRecord::StreamsGroupMetadata(_, None) => exists,
            _ => false,
        };
        if deletes_group {
            self.groups.remove(id);
            return;
        }
        if !exists {
            if is_tombstone {
                return;
            }
            let id: Arc<str> = id.into();
            self.groups.insert(id.clone(), Group::new(kind, id));
        }
        if let Some(group) = self.groups.get_mut(id) {
            group.replay_modern(record, self.shard.now.wall);
        }
    }

    fn replay_group(&mut self, key: GroupMetadataKey, value: Option<GroupMetadataValue>) {
        self.shard.memory.touch(&key.group);
        let Some(value) = value else {
            self.groups.remove(&*key.group);
            return;
        };
        let id: Arc<str> = key.group.into();
        if let Some(Group::Classic(group)) = self.groups.get_mut(&id) {
            group.replay(value);
            return;
        }
        let mut group = Box::new(ClassicGroup::simple(id.clone()));
        group.replay(value);
        self.groups.insert(id, Group::Classic(group));
    }

    fn replay_offset(
        &mut self,
        origin: RecordOrigin,
        key: &records::OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    ) {
        let Some(value) = value else {
            self.offsets.replay_tombstone(key);
            return;
        };
        if !self.groups.contains_key(&*key.group) {
            let id: Arc<str> = Arc::from(&*key.group);
            let group = Group::Classic(Box::new(ClassicGroup::simple(id.clone())));
            self.shard.memory.touch(&id);
            self.groups.insert(id, group);
        }
        (self.offsets).replay(origin.offset, origin.producer_id, key, value);
    }

    fn dispatch(&mut self, request: GroupRequest, reply_to: ReplyTo) {
        match request {
            GroupRequest::ConsumerGroupDescribe(ids, budget) => {
                let response = self.describe_consumers(&ids, budget);
                self.shard.reply(reply_to, response);
            }
            GroupRequest::ConsumerGroupHeartbeat(origin, request) => {
                self.consumer_heartbeat(&origin, &request, reply_to);
            }
            GroupRequest::DeleteGroups(ids) => self.delete_groups(&ids, reply_to),
            GroupRequest::DescribeGroups(origin, ids, budget) => {
                let response = self.describe(origin.version, &ids, budget);
                self.shard.reply(reply_to, response);
            }
            GroupRequest::EndTransaction(producer, marker) => {
                self.end_transaction(producer, marker, reply_to);
            }
            GroupRequest::Heartbeat(request) => {
                let error = self.heartbeat(&request).err();
                let code = error.map_or(0, |error| error.code());
                let response = HeartbeatResponse::default().with_error_code(code);
                self.shard.reply(reply_to, response);
            }
            GroupRequest::JoinGroup(origin, request) => self.join(origin, request, reply_to),
            GroupRequest::LeaveGroup(origin, request) => self.leave(&origin, request, reply_to),
            GroupRequest::ListGroups(filter) => {
                let response = self.list(&filter);
                self.shard.reply(reply_to, response);
            }
            GroupRequest::OffsetCommit(origin, request) => self.commit(&origin, &request, reply_to),
            GroupRequest::OffsetDelete(request) => match check_group_id(&request.group_id) {
                Ok(()) => self.delete_offsets(&request, reply_to),
                Err(error) => {
                    let response = OffsetDeleteResponse::default().with_error_code(error.code());
                    self.shard.reply(reply_to, response);
                }
            },
            GroupRequest::OffsetFetch(request, require_stable, budget) => {
                let response = self.fetch(&request, require_stable, budget);
                self.shard.reply(reply_to, response);
            }
            GroupRequest::ImportOffsets(id, records) => self.import_offsets(id, records, reply_to),
            GroupRequest::TrashChanged(topics) => self.follow_trash(&topics, reply_to),
            GroupRequest::TopicsDeleted(names) => self.delete_topics(&names, reply_to),
            GroupRequest::Sample(scope) => {
                let response = self.sample(&scope);
                self.shard.reply(reply_to, response);
            }
            GroupRequest::StreamsGroupDescribe(ids, budget) => {
                let response = self.describe_streams(&ids, budget);
                self.shard.reply(reply_to, response);
            }
            GroupRequest::StreamsGroupHeartbeat(origin, request) => {
                self.streams_heartbeat(&origin, &request, reply_to);
            }
            GroupRequest::AlterShareGroupOffsets(request) => {
                self.alter_share_offsets(&request, reply_to);
            }
            GroupRequest::DeleteShareGroupOffsets(group, topics) => {
                self.delete_share_offsets(&group, topics.as_deref(), reply_to);
            }
            GroupRequest::ShareGroupDescribe(ids, budget) => {
                let response =
                    GroupResponse::ShareGroupDescribe(self.describe_shares(&ids, budget));
                self.shard.reply(reply_to, response);
            }
            GroupRequest::ShareGroupHeartbeat(origin, request) => {
                self.share_heartbeat(&origin, &request, reply_to);
            }
            GroupRequest::SharePartitions(group) => {
                let response = GroupResponse::SharePartitions(self.share_partitions(&group));
                self.shard.reply(reply_to, response);
            }
            GroupRequest::ShareStateChanged(group, change) => {
                self.share_state_changed(&group, &change, reply_to);
            }
            GroupRequest::SyncGroup(request) => self.sync(&request, reply_to),
            GroupRequest::TxnOffsetCommit(producer, request) => {
                match self.admit_transactional(producer, &request) {
                    Ok(()) => self.commit_transactional(producer, &request, reply_to),
                    Err(error) => {
                        let response = transactional_offsets::error_response(&request, error);
                        self.shard.reply(reply_to, response);
                    }
                }
            }
        }
    }

    fn fire(&mut self, key: TimerKey) {
        match key {
            TimerKey::ConsumerExpressions(id) => self.resolve_expressions(&id),
            TimerKey::ConsumerRebalance(id, member) => {
                if matches!(self.groups.get(&id), Some(Group::Consumer(group)) if group.is_revoking(&member))
                {
                    self.remove_consumer(&id, &member);
                }
            }
            TimerKey::ConsumerJoin(id, member)
            | TimerKey::ConsumerSession(id, member)
            | TimerKey::ConsumerSync(id, member) => self.remove_consumer(&id, &member),
            TimerKey::ExpireOffsets => {
                self.measure_all();
                self.delete_outdated_offsets();
                self.expire_offsets();
                self.catch_up_with_trash();
            }
            TimerKey::FollowTrash => self.catch_up_with_trash(),
            TimerKey::Heartbeat(id, member) => {
                if let Some((group, shard)) = self.classic(&id) {
                    group.heartbeat_timeout(shard, &member);
                }
            }
            TimerKey::Join(id) => {
                if let Some((group, shard)) = self.classic(&id) {
                    group.join_timeout(shard);
                }
            }
            TimerKey::StreamsJoin(id) => self.assign_first_tasks(&id),
            TimerKey::StreamsRebalance(id, member) => {
                if matches!(self.groups.get(&id), Some(Group::Streams(group)) if group.is_revoking(&member))
                {
                    self.remove_streams_member(&id, &member);
                }
            }
            TimerKey::StreamsSession(id, member) => self.remove_streams_member(&id, &member),
            TimerKey::ShareSession(id, member) => self.remove_share_member(&id, &member),
            TimerKey::Sync(id) => {
                if let Some((group, shard)) = self.classic(&id) {
                    group.sync_timeout(shard);
                }
            }
        }
    }

    /// Apply a record of a consumer, streams or share group.
    fn replay_assigned(&mut self, record: GroupRecord) {
        let (kind, (group, is_tombstone)) = if let Some(of) = record.consumer_group() {
            (ModernType::Consumer, of)
        } else if let Some(of) = record.streams_group() {
            (ModernType::Streams, of)
        } else if let Some(of) = record.share_group() {
            (ModernType::Share, of)
        } else {
            return;
        };
        let (group, memory) = (group.to_owned(), &mut self.shard.memory);
        memory.touch(&group);
        match &record {
            GroupRecord::ConsumerGroupMemberMetadata(key, None)
            | GroupRecord::ShareGroupMemberMetadata(key, None) => {
                memory.recheck_member(&group, &key.member_id)
            }
            GroupRecord::StreamsGroupMemberMetadata(key, None) => {
                memory.recheck_member(&group, &key.member_id)
            }
            _ => {}
        }
        let is_long = memory.has_large_members(&group);
        self.note_cause(&group, &record);
        computation::run(is_long, || {
            self.replay_modern(kind, &group, is_tombstone, record)
        });
    }
}

impl Shard for GroupShard {
    type Request = GroupRequest;
    type Response = GroupResponse;
    type Record = GroupRecord;
    type AfterAppend = AfterAppend;
    type Task = Infallible;
    const KIND: &'static str = "groups";

    fn handle_request(&mut self, now: Now, request: GroupRequest, reply_to: ReplyTo) {
        self.shard.now = now;
        self.current.clear();
        self.current.extend(match &request {
            GroupRequest::Heartbeat(request) => Some(&**request.group_id),
            request => admission::group_of(request),
        });
        self.modern_causes.begin(None);
        if let Some(member) = request.member_id() {
            self.shard.rebalances.check_evicted(&self.current, member);
        }
        computation::run(self.is_long(&request), || self.dispatch(request, reply_to));
        self.shard.sender_access = None;
    }

    fn handle_timeout(&mut self, now: Now) {
        self.shard.now = now;
        let Some(key) = self.shard.timers.pop(now.monotonic) else {
            return;
        };
        self.current.clear();
        self.current.extend(key.group());
        self.modern_causes.begin(Some(&key));
        let memory = &mut self.shard.memory;
        let is_long = match &key {
            TimerKey::ExpireOffsets | TimerKey::FollowTrash => memory.is_shard_large(),
            TimerKey::ConsumerExpressions(_) | TimerKey::StreamsJoin(_) => true,
            _ => {
                // Members of classic groups go without a record.
                memory.touch(&self.current);
                memory.is_large(&self.current)
            }
        };
        computation::run(is_long, || self.fire(key));
    }

    fn handle_append(&mut self, now: Now, then: AfterAppend, outcome: Result<(), AppendFailure>) {
        self.shard.now = now;
        let is_too_large = outcome == Err(AppendFailure::TooLarge);
        if is_too_large {
            self.shard.warn_too_large(&self.current);
        }
        let outcome = outcome.map_err(append_error);
        match then {
            AfterAppend::Downgraded(downgrade) => self.downgraded(*downgrade, outcome),
            AfterAppend::Nothing => {}
            AfterAppend::Reply(to, response) => {
                let mut response = match outcome {
                    Ok(()) => *response,
                    Err(error) => response.failed(error),
                };
                if is_too_large {
                    too_large::explain(&mut response);
                }
                self.shard.reply(to, response);
            }
            AfterAppend::Join(request, reply_to) => match outcome {
                Ok(()) => self.join(request.0, request.1, reply_to),
                Err(error) => {
                    let response = classic::join_error_response(&request.1.member_id, error);
                    self.shard.reply(reply_to, response);
                }
            },
            AfterAppend::StaticMemberReplaced {
                group,
                member,
                old_leader,
                version,
            } => {
                if let Some((group, shard)) = self.classic(&group) {
                    let old_leader = old_leader.as_ref();
                    group.static_member_replaced(shard, &member, old_leader, version, outcome);
                }
            }
            AfterAppend::Synced { group, generation } => {
                if let Some((group, shard)) = self.classic(&group) {
                    group.synced(shard, generation, outcome);
                }
            }
            AfterAppend::Upgraded(upgrade) => self.upgraded(*upgrade, outcome),
        }
    }

    fn handle_loaded(&mut self, now: Now) {
        self.shard.now = now;
        self.modern_causes.is_loaded = true;
        let interval_ms = self.shard.config.offsets_retention_check_interval_ms;
        self.shard.set_timer(TimerKey::ExpireOffsets, interval_ms);
        for group in self.groups.values_mut() {
            match group {
                Group::Classic(group) => {
                    group.handle_loaded(&mut self.shard);
                    if group.awaits_rebalance() {
                        group.rebalance_because(&mut self.shard, membership::DOWNGRADED);
                    }
                }
                Group::Consumer(group) => group.handle_loaded(&mut self.shard),
                Group::Streams(group) => group.handle_loaded(&mut self.shard),
                Group::Share(group) => group.handle_loaded(&mut self.shard),
            }
        }
        computation::run(!self.groups.is_empty(), || {
            self.measure_all();
            self.catch_up_with_trash();
        });
    }

    fn replay(&mut self, origin: RecordOrigin, record: GroupRecord) {
        match record {
            GroupRecord::GroupMetadata(key, value) => self.replay_group(key, value),
            GroupRecord::OffsetCommit(key, value) => self.replay_offset(origin, &key, value),
            GroupRecord::LegacyOffsetCommit(key, value) => {
                let value = value.map(|value| OffsetCommitValue {
                    offset: value.offset,
                    metadata: value.metadata,
                    commit_timestamp: value.commit_timestamp,
                    ..OffsetCommitValue::default()
                });
                self.replay_offset(origin, &key, value);
            }
            record => self.replay_assigned(record),
        }
    }

    fn replay_end_transaction(&mut self, producer_id: ProducerId, committed: bool) {
        self.offsets.replay_end_transaction(producer_id, committed);
    }

    fn entry_count(&self) -> usize {
        self.groups.len()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.shard.timers.next()
    }

    fn poll_effect(&mut self) -> Option<GroupEffect> {
        let effect = self.shard.effects.pop_front();
        if effect.is_none() {
            self.follow_rebalance();
            self.settle_memory();
        }
        effect
    }
}

#[cfg(test)]
mod tests;
