//! ConsumerGroupHeartbeat: members join, stay in the group, revoke and receive partitions, and leave.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    consumer_group_heartbeat_response as response,
};
use ottla_runtime::{computation, expression};

use super::draft::Draft;
use super::group::ConsumerGroup;
use super::member::Member;
use crate::group::assignor::{Assignment, Assignor};
use crate::group::heartbeat_error;
use crate::group::heartbeat_error::{HeartbeatError, reject};
use crate::group::message::Origin;
use crate::group::modern_group::{LEAVE, LEAVE_STATIC};
use crate::group::records::GroupRecord;
use crate::group::shard_state::{ShardState, text};
use crate::group::timer::TimerKey;

type Decision = (Vec<GroupRecord>, ConsumerGroupHeartbeatResponse);

/// Validate the fields of a request on their own (`throwIfConsumerGroupHeartbeatRequestIsInvalid`).
pub(in crate::group) fn check(
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
    assignors: &[Assignor],
) -> Result<(), HeartbeatError> {
    let invalid = |message: &str| reject(ResponseError::InvalidRequest, message);
    let is_blank = |text: Option<&str>| text.is_some_and(|text| text.trim().is_empty());
    if (version >= 1 || request.member_epoch != 0) && is_blank(Some(&request.member_id)) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(Some(&request.group_id)) {
        return invalid("GroupId can't be empty.");
    }
    if is_blank(request.instance_id.as_deref()) {
        return invalid("InstanceId can't be empty.");
    }
    if is_blank(request.rack_id.as_deref()) {
        return invalid("RackId can't be empty.");
    }
    match request.member_epoch {
        0 => {
            if request.rebalance_timeout_ms == -1 {
                return invalid("RebalanceTimeoutMs must be provided in first request.");
            }
            if request
                .topic_partitions
                .as_ref()
                .is_none_or(|owned| !owned.is_empty())
            {
                return invalid("TopicPartitions must be empty when (re-)joining.");
            }
            if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none()
            {
                return invalid(
                    "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
                );
            }
        }
        LEAVE_STATIC if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        LEAVE | LEAVE_STATIC | 1.. => {}
        _ => return invalid("MemberEpoch is invalid."),
    }
    let assignor = request.server_assignor.as_deref();
    let names = || assignors.iter().map(|assignor| assignor.name());
    if let Some(name) = assignor.filter(|name| !names().any(|known| known == *name)) {
        let known = names().collect::<Vec<_>>().join(", ");
        let message =
            format!("ServerAssignor {name} is not supported. Supported assignors: {known}.");
        return reject(ResponseError::UnsupportedAssignor, message);
    }
    Ok(())
}

impl ConsumerGroup {
    /// Handle a request that has passed [`check`]. The group itself changes only when the returned records are
    /// replayed.
    pub(in crate::group) fn heartbeat(
        &self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<Decision, HeartbeatError> {
        if request.member_epoch < 0 {
            return self.leave(shard, request);
        }
        let id: Arc<str> = match request.member_id.is_empty() {
            true => (shard.new_id)().to_string().into(),
            false => Arc::from(&*request.member_id),
        };
        let is_joining = request.member_epoch == 0;
        let instance_id = request.instance_id.as_deref();
        if is_joining && self.is_full_for(&id, instance_id, shard.config.consumer_max_size) {
            let message = "The consumer group has reached its maximum capacity.";
            return reject(ResponseError::GroupMaxSizeReached, message);
        }
        let owned = owned(request);
        if let Some(response) = self.response_if_unchanged(shard, origin, request, owned.as_ref()) {
            return Ok((Vec::new(), response));
        }
        let is_long = subscribes(request) || self.is_member_large(&id);
        computation::run(is_long, || self.update(shard, origin, request, id, owned))
    }

    /// A regular expression is validated when the member subscribes to it (`hasMemberSubscriptionChanged`).
    fn check_regex(
        &self,
        shard: &ShardState,
        before: &Member,
        updated: &Member,
    ) -> Result<(), HeartbeatError> {
        let new = updated.regex.as_deref().filter(|regex| !regex.is_empty());
        let new = new.filter(|new| {
            updated.regex != before.regex && !self.specific.regexes.contains_key(*new)
        });
        match new.map(|new| expression::matching(new, &shard.topics.names()).map(|_| ())) {
            Some(Err(error)) => {
                let message = format!("SubscribedTopicRegex {error}.");
                reject(ResponseError::InvalidRegularExpression, message)
            }
            _ => Ok(()),
        }
    }

    /// Handle a heartbeat that changes the member or the group.
    fn update(
        &self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &ConsumerGroupHeartbeatRequest,
        id: Arc<str>,
        owned: Option<Assignment>,
    ) -> Result<Decision, HeartbeatError> {
        let is_joining = request.member_epoch == 0;
        let mut draft = Draft::new(self);
        let member = find_member(&mut draft, &id, request, owned.as_ref())?;
        let updated = updated_member(&member, origin, request);
        self.check_regex(shard, &member, &updated)?;
        draft.update_member(shard, &member, &updated)?;
        draft.update_target(shard, is_joining && !self.members.contains_key(&id))?;
        draft.group.schedule_regex_resolution(shard, &updated);
        let is_behind = request.member_epoch > 0 && request.member_epoch < member.epoch;
        let before = member;
        let member = match is_behind {
            // The member missed the last response, so it is sent again. As this may also be a delayed request, its
            // owned partitions may be out of date, and the response to it may never be read. Kafka reconciles the
            // member nevertheless, and reassigns partitions that it still owns.
            true => draft.group.member_or_new(&id),
            false => draft.reconcile(&id, owned.as_ref(), &*shard.topics),
        };
        if member.epoch != before.epoch || member.pending_revocation != before.pending_revocation {
            // The rebalance timeout restarts with each revocation.
            shard
                .timers
                .cancel(&TimerKey::ConsumerRebalance(self.id.clone(), id.clone()));
        }
        self.set_timers(shard, &member);
        let is_full = is_joining || is_behind || is_full_request(request);
        let assignment =
            (is_full || member.assigned != before.assigned).then_some(&member.assigned);
        let response = self.response(shard, &member, assignment);
        Ok((draft.records, response))
    }

    /// The response to a heartbeat that changes nothing; `None` if the member or the group needs an update.
    fn response_if_unchanged(
        &self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &ConsumerGroupHeartbeatRequest,
        owned: Option<&Assignment>,
    ) -> Option<ConsumerGroupHeartbeatResponse> {
        let member = self.members.get(&*request.member_id)?;
        let is_unchanged = request.member_epoch == member.epoch
            && member.epoch > 0
            && self.is_up_to_date(member)
            && request.instance_id.as_deref() == member.instance_id.as_deref()
            && updated_member(member, origin, request) == *member
            && self.metadata_hash == self.compute_metadata_hash(&*shard.topics);
        if !is_unchanged {
            return None;
        }
        self.schedule_regex_resolution(shard, member);
        self.set_timers(shard, member);
        let is_full = is_full_request(request) && owned.is_some();
        Some(self.response(shard, member, is_full.then_some(&member.assigned)))
    }

    fn response(
        &self,
        shard: &ShardState,
        member: &Member,
        assignment: Option<&Assignment>,
    ) -> ConsumerGroupHeartbeatResponse {
        let interval_ms = shard.dynamic.consumer(&self.id).heartbeat_interval_ms;
        let assignment = assignment.map(|assignment| {
            let topics = assignment.iter().map(|(topic, indexes)| {
                response::TopicPartitions::default()
                    .with_topic_id(topic.0)
                    .with_partitions(indexes.iter().copied().collect())
            });
            response::Assignment::default().with_topic_partitions(topics.collect())
        });
        ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(text(&member.id)))
            .with_member_epoch(member.epoch)
            .with_heartbeat_interval_ms(interval_ms)
            .with_assignment(assignment)
    }

    fn leave(
        &self,
        shard: &mut ShardState,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<Decision, HeartbeatError> {
        let member = self.known_member(&request.member_id, request.instance_id.as_deref())?;
        let response = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(request.member_epoch);
        if request.member_epoch == LEAVE_STATIC {
            // The member will return: its partitions are kept for it until its session times out.
            let leaving = Member {
                epoch: LEAVE_STATIC,
                pending_revocation: Assignment::new(),
                // It returns with epoch 0.
                assignment_epochs: Default::default(),
                ..member.clone()
            };
            return Ok((vec![self.current_record(&leaving)], response));
        }
        Ok((self.removal(shard, &request.member_id), response))
    }

    pub(super) fn current_record(&self, member: &Member) -> GroupRecord {
        let key = self.member_key(&member.id);
        GroupRecord::ConsumerGroupCurrentMemberAssignment(key, Some(member.current_record()))
    }
}

/// The state of the member before this heartbeat: a new member, a new instance of a static member, or an existing
/// member with a valid epoch.
fn find_member(
    draft: &mut Draft,
    id: &Arc<str>,
    request: &ConsumerGroupHeartbeatRequest,
    owned: Option<&Assignment>,
) -> Result<Member, HeartbeatError> {
    let instance_id = request.instance_id.as_deref();
    if request.member_epoch > 0 {
        let member = draft.group.known_member(id, instance_id)?;
        check_epoch(member, request.member_epoch, owned)?;
        return Ok(member.clone());
    }
    match draft.previous_instance(instance_id, id) {
        Some(previous_id) => draft.replace_static_member(&previous_id, id, false),
        // An existing member may rejoin with epoch 0; it then owns no partitions.
        None => Ok(draft.group.member_or_new(id)),
    }
}

/// The member with the fields of the request applied; fields that are not set stay unchanged.
fn updated_member(
    member: &Member,
    origin: &Origin,
    request: &ConsumerGroupHeartbeatRequest,
) -> Member {
    let mut updated = member.clone();
    let optional = |text: &Option<ottla_protocol::kafka_protocol::protocol::StrBytes>| {
        text.as_deref().map(Arc::<str>::from)
    };
    updated.instance_id = optional(&request.instance_id).or(updated.instance_id);
    updated.rack_id = optional(&request.rack_id).or(updated.rack_id);
    updated.server_assignor = optional(&request.server_assignor).or(updated.server_assignor);
    updated.regex = optional(&request.subscribed_topic_regex).or(updated.regex);
    if request.rebalance_timeout_ms != -1 {
        updated.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        let names: BTreeSet<&str> = names.iter().map(|name| &***name).collect();
        updated.topics = names.into_iter().map(Arc::from).collect();
    }
    updated.client_id = origin.client_id.clone();
    updated.client_host = origin.client_host.clone();
    updated.classic = None;
    updated
}

fn check_epoch(
    member: &Member,
    epoch: i32,
    owned: Option<&Assignment>,
) -> Result<(), HeartbeatError> {
    let known = (member.epoch, member.previous_epoch);
    heartbeat_error::check_epoch("consumer", epoch, known, || {
        owned.is_some_and(|owned| {
            owned.iter().all(|(topic, indexes)| {
                let assigned = member.assigned.get(topic);
                assigned.is_some_and(|assigned| indexes.is_subset(assigned))
            })
        })
    })
}

fn owned(request: &ConsumerGroupHeartbeatRequest) -> Option<Assignment> {
    let topics = request.topic_partitions.as_ref()?.iter();
    Some(
        topics
            .map(|topic| {
                (
                    TopicId(topic.topic_id),
                    topic.partitions.iter().copied().collect(),
                )
            })
            .collect::<BTreeMap<_, _>>(),
    )
}

/// Whether the request has all fields set, as after an error; the response then includes the assignment.
fn is_full_request(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.rebalance_timeout_ms != -1 && subscribes(request) && request.topic_partitions.is_some()
}

fn subscribes(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some()
}
