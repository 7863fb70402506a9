//! ShareGroupHeartbeat: members join, stay in the group, receive partitions, and leave.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::share_group_heartbeat as message;
use ottla_protocol::declared::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use ottla_runtime::computation;

use super::footprint::progress_bytes;
use super::group::ShareGroup;
use super::member::ShareMember;
use super::progress::{InitializeState, Progress};
use crate::group::assignor::{Assignment, GroupSpec, simple};
use crate::group::draft::Draft;
use crate::group::heartbeat_error::HeartbeatError;
use crate::group::message::Origin;
use crate::group::modern_group::LEAVE;
use crate::group::records::GroupRecord;
use crate::group::shard_state::ShardState;
use crate::group::topics::Topics;

/// The records to append, the response, and the partitions whose state has to be created.
pub(super) type Decision = (
    Vec<GroupRecord>,
    ShareGroupHeartbeatResponse,
    Option<InitializeState>,
);

/// The response to a rejected heartbeat.
pub(super) fn error_response(
    HeartbeatError(error, message): HeartbeatError,
) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: Some(message),
        ..Default::default()
    }
}

/// Validate the fields of a request on their own (`throwIfShareGroupHeartbeatRequestIsInvalid`).
pub(super) fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), HeartbeatError> {
    let is_blank = |text: &str| text.trim().is_empty();
    let message = if is_blank(&request.member_id) {
        "MemberId can't be empty."
    } else if is_blank(&request.group_id) {
        "GroupId can't be empty."
    } else if request.rack_id.as_deref().is_some_and(is_blank) {
        "RackId can't be empty."
    } else if request.member_epoch < LEAVE {
        "MemberEpoch is invalid."
    } else if request.member_epoch == 0
        && request
            .subscribed_topic_names
            .as_ref()
            .is_none_or(Vec::is_empty)
    {
        "SubscribedTopicNames must be set in first request."
    } else {
        return Ok(());
    };
    Err(HeartbeatError(
        ResponseError::InvalidRequest,
        message.to_owned(),
    ))
}

impl ShareGroup {
    /// Handle a request that has passed [`check`]. The group itself changes only when the returned records are replayed.
    pub(super) fn heartbeat(
        &self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<Decision, HeartbeatError> {
        let id: Arc<str> = request.member_id.as_str().into();
        let known = self.members.get(&id);
        if request.member_epoch == LEAVE {
            self.known_member(&id, None)?;
            let response = ShareGroupHeartbeatResponse {
                member_id: Some(request.member_id.clone()),
                member_epoch: LEAVE,
                ..Default::default()
            };
            return Ok((self.removal(shard, &id), response, None));
        }
        let max_size = shard.config.share_max_size;
        if known.is_none() && self.members.len() >= max_size {
            let message =
                format!("The share group has reached its maximum capacity of {max_size} members.");
            return Err(HeartbeatError(ResponseError::GroupMaxSizeReached, message));
        }
        let is_joining = request.member_epoch == 0;
        let member = match known {
            None if is_joining => ShareMember {
                previous_epoch: LEAVE,
                ..ShareMember::default()
            },
            _ => self.known_member(&id, None)?.clone(),
        };
        check_epoch(&member, request.member_epoch)?;
        let updated = updated_member(&member, origin, request);
        self.set_timer(shard, &id);
        let is_unchanged = known.is_some()
            && updated == member
            && self.is_up_to_date(&member)
            && self.is_target_complete(&*shard.topics)
            && self.metadata_hash == self.compute_metadata_hash(&*shard.topics);
        let (records, updated, initialize) = match is_unchanged {
            true => {
                let (records, initialize) = self.initialize(shard, false)?;
                (records, updated, initialize)
            }
            false => {
                let is_long = updated != member || self.is_member_large(&id);
                computation::run(is_long, || self.update(shard, &id, &member, updated))?
            }
        };
        let is_full = is_joining || request.subscribed_topic_names.is_some();
        let has_changed = updated.assigned != member.assigned;
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(id.to_string()),
            member_epoch: updated.epoch,
            heartbeat_interval_ms: shard.dynamic.share(&self.id).heartbeat_interval_ms,
            assignment: (is_full || has_changed).then(|| assignment(&updated.assigned)),
            ..Default::default()
        };
        Ok((records, response, initialize))
    }

    /// Store what has changed, assign partitions if the group has, and give the member its part.
    fn update(
        &self,
        shard: &mut ShardState,
        id: &Arc<str>,
        member: &ShareMember,
        updated: ShareMember,
    ) -> Result<(Vec<GroupRecord>, ShareMember, Option<InitializeState>), HeartbeatError> {
        let is_new = !self.members.contains_key(id);
        let mut draft = Draft::new(self);
        let mut bump = updated.topics != member.topics
            || (!self.needs_assignment() && !self.is_target_complete(&*shard.topics));
        if updated != *member || is_new {
            let metadata = Some(updated.metadata_record());
            let record = GroupRecord::ShareGroupMemberMetadata(self.member_key(id), metadata);
            draft.push(record);
            shard.memory.admit(&self.id, draft.group.footprint())?;
        }
        let hash = draft.group.compute_metadata_hash(&*shard.topics);
        bump |= hash != self.metadata_hash;
        if bump {
            let record = self.epoch_record(self.epoch.saturating_add(1), hash);
            draft.push(record);
        }
        let interval_ms = shard.dynamic.share(&self.id).assignment_interval_ms;
        if draft.group.needs_assignment() && draft.group.may_assign(shard, interval_ms) {
            let mut assigned = draft.group.clone();
            let records = computation::run_long(|| {
                let records = assigned.target_records(shard);
                (records.iter()).for_each(|record| assigned.replay(record.clone()));
                records
            });
            match shard.memory.admit(&self.id, assigned.footprint()) {
                Ok(()) => {
                    draft.group = assigned;
                    draft.records.extend(records);
                }
                Err(reached) => HeartbeatError::from(reached).unless_deferrable(is_new)?,
            }
        }
        let target_epoch = draft.group.target_epoch;
        let mut updated = updated;
        if bump || updated.epoch != target_epoch {
            let target = draft.group.target.get(id).cloned().unwrap_or_default();
            let before = updated.clone();
            updated.assigned = subscribed(target, &updated.topics, &*shard.topics);
            if updated.epoch != target_epoch {
                updated.previous_epoch = updated.epoch;
                updated.epoch = target_epoch;
            }
            if updated != before {
                let current = Some(updated.current_record());
                let key = self.member_key(id);
                let record = GroupRecord::ShareGroupCurrentMemberAssignment(key, current);
                draft.push(record);
            }
        }
        let (records, initialize) = draft.group.initialize(shard, is_new && !self.has_state())?;
        draft.records.extend(records);
        Ok((draft.records, updated, initialize))
    }

    /// The records that update the target assignment to the group epoch.
    fn target_records(&self, shard: &ShardState) -> Vec<GroupRecord> {
        let topics: HashMap<Arc<str>, _> = (self.topics(&*shard.topics).into_iter())
            .map(|topic| (topic.name, topic.id))
            .collect();
        let members = self.members.iter();
        let members = members.map(|(id, member)| (&member.topics, self.target.get(id)));
        let spec = GroupSpec::new(members, |names| {
            let subscribed = names.iter().filter_map(|name| topics.get(name));
            subscribed.copied().collect()
        });
        let assigned = simple::assign_to(&spec, &self.specific.progress.initialized());
        let mut records: Vec<_> = (self.members.keys().zip(assigned))
            .filter(|(id, assignment)| self.target.get(*id) != Some(assignment))
            .map(|(id, assignment)| self.target_record(id, &assignment))
            .collect();
        records.push(self.target_epoch_record(self.epoch, shard.now.wall.0));
        records
    }

    /// Begin to initialize the partitions of subscribed topics that have no state. New partitions of a known topic are
    /// read from the start. If there is no memory for them, only the member that `is_first` is refused.
    fn initialize(
        &self,
        shard: &mut ShardState,
        is_first: bool,
    ) -> Result<(Vec<GroupRecord>, Option<InitializeState>), HeartbeatError> {
        match self.has_all_state(&*shard.topics) {
            true => Ok((Vec::new(), None)),
            false => computation::run_long(|| self.initialize_missing(shard, is_first)),
        }
    }

    fn initialize_missing(
        &self,
        shard: &mut ShardState,
        is_first: bool,
    ) -> Result<(Vec<GroupRecord>, Option<InitializeState>), HeartbeatError> {
        let topics = self.topics(&*shard.topics).into_iter();
        let now = shard.now.wall;
        let missing = self
            .specific
            .progress
            .missing(topics, self.specific.progress_since, now);
        if missing.is_empty() {
            return Ok((Vec::new(), None));
        }
        let count = missing.iter().map(|(_, indexes)| indexes.len()).sum();
        shard.check_assignment(&self.id, count, false)?;
        let mut progress = Progress::clone(&self.specific.progress);
        let mut partitions = Vec::new();
        for (topic, indexes) in missing {
            let is_known = self.specific.progress.initialized.contains_key(&topic.id);
            let start_offset = if is_known { 0 } else { -1 };
            partitions.extend(indexes.iter().map(|index| (topic.id, *index, start_offset)));
            progress.begin(&topic, indexes);
        }
        let wanted = self.footprint_with(progress_bytes(&self.id, &progress));
        if let Err(reached) = shard.memory.admit(&self.id, wanted) {
            HeartbeatError::from(reached).unless_deferrable(is_first)?;
            return Ok((Vec::new(), None));
        }
        let initialize = InitializeState {
            group: Arc::clone(&self.id),
            state_epoch: self.epoch,
            partitions,
        };
        Ok((vec![self.progress_record(&progress)], Some(initialize)))
    }

    /// The records that remove a member.
    pub(super) fn removal(&self, shard: &ShardState, id: &Arc<str>) -> Vec<GroupRecord> {
        let mut draft = Draft::new(self);
        draft.remove_member(id);
        let hash = draft.group.compute_metadata_hash(&*shard.topics);
        let epoch = self.epoch.saturating_add(1);
        draft.records.push(self.epoch_record(epoch, hash));
        if draft.group.is_empty() {
            // The next member does not have to wait for its assignment.
            draft.records.push(self.target_epoch_record(epoch, 0));
        }
        draft.records
    }
}

/// Validate the member epoch. A member that is one epoch behind may have missed the last response.
fn check_epoch(member: &ShareMember, epoch: i32) -> Result<(), HeartbeatError> {
    let current = member.epoch;
    let message = match epoch {
        _ if epoch == 0 || epoch == current => return Ok(()),
        _ if epoch > current => format!(
            "The share group member has a greater member epoch ({epoch}) than the one known by the group coordinator ({current}). The member must abandon all its partitions and rejoin."
        ),
        _ if epoch == member.previous_epoch => return Ok(()),
        _ => format!(
            "The share group member has a smaller member epoch ({epoch}) than the one known by the group coordinator ({current}), and it does not match the previous member epoch ({}). The member must abandon all its partitions and rejoin.",
            member.previous_epoch
        ),
    };
    Err(HeartbeatError(ResponseError::FencedMemberEpoch, message))
}

/// The member with the fields of the request applied; fields that are not set stay unchanged.
fn updated_member(
    member: &ShareMember,
    origin: &Origin,
    request: &ShareGroupHeartbeatRequest,
) -> ShareMember {
    let mut updated = member.clone();
    if let Some(rack_id) = &request.rack_id {
        updated.rack_id = Some(rack_id.as_str().into());
    }
    if let Some(names) = &request.subscribed_topic_names {
        let names: BTreeSet<&str> = names.iter().map(String::as_str).collect();
        updated.topics = names.into_iter().map(Arc::from).collect();
    }
    updated.client_id = origin.client_id.clone();
    updated.client_host = origin.client_host.clone();
    updated
}

/// The part of a target assignment whose topics the member still subscribes to.
fn subscribed(mut target: Assignment, names: &[Arc<str>], topics: &dyn Topics) -> Assignment {
    target.retain(|id, _| {
        let topic = topics.by_id(*id);
        topic.is_some_and(|topic| names.binary_search(&topic.name).is_ok())
    });
    target
}

fn assignment(assigned: &Assignment) -> message::Assignment {
    let topics = assigned
        .iter()
        .map(|(topic_id, partitions)| message::TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
    message::Assignment {
        topic_partitions: topics.collect(),
    }
}
