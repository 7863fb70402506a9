//! StreamsGroupHeartbeat: members join, stay in the group, revoke and receive tasks, and leave.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_heartbeat::{
    Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TaskOffset, Topology,
};
use ottla_runtime::computation;

use super::draft::Draft;
use super::group::StreamsGroup;
use super::member::Member;
use super::status::{StatusCode, topology_status};
use super::tasks::{Tasks, to_response};
use super::topology::{ConfiguredTopology, TopologyError, configure, summarize};
use super::{footprint, tasks};
use crate::group::config::StreamsSettings;
use crate::group::heartbeat_error;
use crate::group::heartbeat_error::{HeartbeatError, reject};
use crate::group::many_partitions::MANY_PARTITIONS;
use crate::group::message::{Origin, StreamsHeartbeat};
use crate::group::modern_group::{LEAVE, LEAVE_STATIC};
use crate::group::records::{GroupRecord, StreamsEndpoint, StreamsKeyValue};
use crate::group::shard_state::ShardState;
use crate::group::timer::TimerKey;
use crate::group::topics::Topics;

/// First version whose clients understand MISSING_CLIENT_TAGS.
const CLIENT_TAGS_FROM: i16 = 1;

/// Maximum number of subtopologies, since the partitions of each can depend on those of all others. Applications have a
/// few dozen at most.
const MAX_SUBTOPOLOGIES: usize = 1_000;

/// From this memory on, comparing a topology with the topics is a long computation, bytes.
const LARGE_TOPOLOGY: usize = 64 * 1024;

type Decision = (Vec<GroupRecord>, StreamsHeartbeat);

/// The response to a rejected heartbeat.
pub(in crate::group) fn error_response(error: &HeartbeatError) -> StreamsHeartbeat {
    StreamsHeartbeat {
        response: StreamsGroupHeartbeatResponse {
            error_code: error.0.code(),
            error_message: Some(error.1.clone()),
            ..StreamsGroupHeartbeatResponse::default()
        },
        missing_topics: Vec::new(),
    }
}

/// Validate the fields of a request on their own (`throwIfStreamsGroupHeartbeatRequestIsInvalid`).
pub(in crate::group) fn check(
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), HeartbeatError> {
    let invalid = |message: String| reject(ResponseError::InvalidRequest, message);
    let topology = request.topology.as_ref();
    let mut subtopologies = topology.iter().flat_map(|topology| &topology.subtopologies);
    if subtopologies.any(|subtopology| !subtopology.source_topic_regex.is_empty()) {
        let message = "Regular expressions for source topics are not supported yet.";
        return invalid(message.to_owned());
    }
    let names = [
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ];
    for (name, value) in names {
        if value.is_some_and(|value| value.trim().is_empty()) {
            return invalid(format!("{name} can't be empty."));
        }
    }
    let owned = [
        ("ActiveTasks", &request.active_tasks),
        ("StandbyTasks", &request.standby_tasks),
        ("WarmupTasks", &request.warmup_tasks),
    ];
    match request.member_epoch {
        0 => {
            if request.rebalance_timeout_ms == -1 {
                return invalid("RebalanceTimeoutMs must be provided in first request.".to_owned());
            }
            for (name, tasks) in owned {
                if tasks.as_ref().is_none_or(|tasks| !tasks.is_empty()) {
                    return invalid(format!("{name} must be empty when (re-)joining."));
                }
            }
            match topology {
                None => {
                    return invalid("Topology must be non-null when (re-)joining.".to_owned());
                }
                Some(topology) => check_topology(topology)?,
            }
        }
        LEAVE_STATIC if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.".to_owned());
        }
        LEAVE_STATIC | LEAVE | 1.. => {}
        epoch => {
            return invalid(format!(
                "MemberEpoch is {epoch}, but must be greater than or equal to -2."
            ));
        }
    }
    let reported = owned.iter().filter(|(_, tasks)| tasks.is_some()).count();
    if (1..owned.len()).contains(&reported) {
        return invalid("If one task-type is non-null, all must be non-null.".to_owned());
    }
    if request.member_epoch != 0 && topology.is_some() {
        return invalid("Topology can only be provided when (re-)joining.".to_owned());
    }
    Ok(())
}

fn check_topology(topology: &Topology) -> Result<(), HeartbeatError> {
    let invalid = |message: String| reject(ResponseError::StreamsInvalidTopology, message);
    if topology.epoch < 0 {
        return invalid("The topology epoch cannot be negative.".to_owned());
    }
    if topology.subtopologies.len() > MAX_SUBTOPOLOGIES {
        return invalid(format!(
            "More than {MAX_SUBTOPOLOGIES} subtopologies are not supported."
        ));
    }
    let subtopologies = topology.subtopologies.iter();
    let mut changelogs = subtopologies.flat_map(|subtopology| &subtopology.state_changelog_topics);
    match changelogs.find(|topic| topic.partitions != 0) {
        None => Ok(()),
        Some(topic) => invalid(format!(
            "Changelog topic {} must have an undefined partition count, but it is set to {}.",
            topic.name, topic.partitions
        )),
    }
}

impl StreamsGroup {
    /// Handle a request that has passed [`check`]. Everything but the volatile state changes only when the returned
    /// records are replayed.
    pub(in crate::group) fn heartbeat(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Decision, HeartbeatError> {
        if request.member_epoch < 0 {
            return self.leave(request);
        }
        let id: Arc<str> = Arc::from(&*request.member_id);
        let settings = shard.dynamic.streams(&self.id);
        let is_joining = request.member_epoch == 0;
        if is_joining {
            self.check_size(shard, request)?;
        }
        let owned = owned(request);
        if self.is_unchanged(shard, &settings, origin, request, owned.as_ref()) {
            self.update_shutdown(request);
            let Some(member) = self.members.get(&id).cloned() else {
                return reject(ResponseError::UnknownMemberId, "The member does not exist.");
            };
            self.set_timers(shard, &member, false);
            let mut response = self.response(&settings, &member, origin.version);
            self.add_endpoints(request, &mut response, &*shard.topics);
            let heartbeat = StreamsHeartbeat {
                response,
                missing_topics: Vec::new(),
            };
            return Ok((Vec::new(), heartbeat));
        }
        let reported = request.task_offsets.iter().chain(&request.task_end_offsets);
        let is_long = is_joining
            || self.specific.topology_bytes >= LARGE_TOPOLOGY
            || reported.map(Vec::len).sum::<usize>() >= MANY_PARTITIONS
            || self.is_member_large(&id);
        computation::run(is_long, || {
            self.update(shard, origin, request, &settings, owned)
        })
    }

    /// Handle a heartbeat that changes the member or the group.
    fn update(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &StreamsGroupHeartbeatRequest,
        settings: &StreamsSettings,
        owned: Option<Tasks>,
    ) -> Result<Decision, HeartbeatError> {
        let id: Arc<str> = Arc::from(&*request.member_id);
        let is_joining = request.member_epoch == 0;
        let mut draft = Draft::new(self);
        let member = find_member(&mut draft, &id, request, owned.as_ref())?;
        let updated = updated_member(&member, origin, request);
        let is_outdated = draft.update_member(&member, &updated);
        if let Some(topology) = &request.topology {
            draft.update_topology(topology)?;
        }
        if !draft.records.is_empty() {
            shard.memory.admit(&self.id, draft.group.footprint())?;
        }
        let configured = draft.configure(&*shard.topics)?;
        let ready = configured
            .as_ref()
            .ok()
            .filter(|topology| topology.missing.is_empty());
        if let (Some(topology), Some(owned)) = (ready, &owned) {
            check_tasks(topology, owned)?;
        }
        if let Ok(topology) = &configured
            && draft.admits_offsets(shard, request)
        {
            self.update_offsets(request, topology)?;
        }
        self.update_shutdown(request);
        draft.group.specific.volatile = self.specific.volatile.clone();
        draft.update_epoch(settings, ready.is_some(), is_outdated, &*shard.topics);
        if let Some(topology) = ready {
            draft.end_warmups(shard, settings, topology, &id);
        }
        let key = TimerKey::StreamsJoin(self.id.clone());
        let delay_ms = settings.initial_rebalance_delay_ms;
        if self.is_empty() && delay_ms > 0 && shard.timers.get(&key).is_none() {
            shard.set_timer(key.clone(), delay_ms.into());
        }
        let mut statuses = Vec::new();
        if shard.timers.get(&key).is_some() {
            let detail = "Assignment delayed due to the configured initial rebalance delay.";
            statuses.push(StatusCode::AssignmentDelayed.with(detail));
        } else if let Err(error) = draft.update_target(shard, settings, ready, &mut statuses) {
            statuses.push(StatusCode::AssignmentDelayed.with(error.1.as_str()));
            error.unless_deferrable(!self.members.contains_key(&id))?;
        }
        self.specific.volatile.warmups = draft.group.specific.volatile.warmups.clone();
        let is_behind = !is_joining && request.member_epoch < member.epoch;
        let after = match is_behind {
            // The member missed the last response, so it is sent again; see the heartbeats of consumer groups.
            true => draft.group.members.get(&id).cloned().unwrap_or(updated),
            false => draft.reconcile(shard, &id, owned.as_ref())?,
        };
        self.set_timers(shard, &after, after.epoch != member.epoch);
        let has_new_tasks = after.assigned != member.assigned;
        if after.endpoint != member.endpoint || has_new_tasks && after.endpoint.is_some() {
            self.specific.volatile.endpoint_epoch =
                self.specific.volatile.endpoint_epoch.wrapping_add(1);
        }
        draft.group.specific.volatile = self.specific.volatile.clone();
        let mut response = draft.group.response(settings, &after, origin.version);
        let assigned = after.assigned.to_tasks();
        let is_imminent = draft.group.needs_assignment()
            && !(draft.group).may_assign(shard, settings.assignment_interval_ms);
        let missed = &mut self.specific.volatile.missed_tasks;
        if is_joining
            || is_behind
            || has_new_tasks
            || missed.resend(&after, owned.as_ref(), is_imminent)
        {
            missed.remove(&id);
            response.active_tasks = Some(to_response(&assigned.active));
            response.standby_tasks = Some(to_response(&assigned.standby));
            response.warmup_tasks = Some(to_response(&assigned.warmup));
        }
        draft
            .group
            .add_endpoints(request, &mut response, &*shard.topics);
        let missing_topics = match configured {
            Ok(topology) => topology.missing,
            Err(error) => {
                statuses.extend(topology_status(&error));
                Vec::new()
            }
        };
        if !missing_topics.is_empty() {
            let names = missing_topics.iter().map(|topic| &*topic.name);
            let detail = format!("Internal topics are missing: {}", summarize(names));
            statuses.push(StatusCode::MissingInternalTopics.with(detail));
        }
        response.status.get_or_insert_default().extend(statuses);
        let heartbeat = StreamsHeartbeat {
            response,
            missing_topics,
        };
        Ok((draft.records, heartbeat))
    }

    fn check_size(
        &self,
        shard: &ShardState,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(), HeartbeatError> {
        let max = shard.config.streams_max_size;
        let instance_id = request.instance_id.as_deref();
        if self.is_full_for(&request.member_id, instance_id, max) {
            let message =
                format!("The streams group has reached its maximum capacity of {max} members.");
            return reject(ResponseError::GroupMaxSizeReached, message);
        }
        Ok(())
    }

    /// Whether neither the member nor the group needs an update.
    fn is_unchanged(
        &self,
        shard: &ShardState,
        settings: &StreamsSettings,
        origin: &Origin,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Tasks>,
    ) -> bool {
        let Some(member) = self.members.get(&*request.member_id) else {
            return false;
        };
        request.member_epoch == member.epoch
            && member.epoch > 0
            && self.is_ready()
            && self.is_up_to_date(member)
            && request.instance_id.as_deref() == member.instance_id.as_deref()
            && member.assigned.warmup.is_empty()
            && !self.specific.volatile.missed_tasks.contains(&member.id)
            && request.task_offsets.is_none()
            && request.task_end_offsets.is_none()
            && owned.is_none_or(|owned| *owned == member.assigned.to_tasks())
            && self.specific.metadata.last_assignment_configs == Some(assignment_configs(settings))
            && updated_member(member, origin, request) == *member
            && self.metadata_hash == self.compute_metadata_hash(&*shard.topics)
    }

    /// Store the changelog offsets that the member reports for tasks of the topology.
    fn update_offsets(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        topology: &ConfiguredTopology,
    ) -> Result<(), HeartbeatError> {
        let of_tasks = |offsets: &Option<Vec<TaskOffset>>| {
            let offsets = offsets.as_deref();
            offsets
                .map(|offsets| task_offsets(offsets, topology))
                .transpose()
        };
        let current = of_tasks(&request.task_offsets)?;
        let end = of_tasks(&request.task_end_offsets)?;
        if current.is_some() || end.is_some() {
            let id: Arc<str> = Arc::from(&*request.member_id);
            self.release_unused();
            let reported = &mut self.specific.volatile.offsets;
            let mut offsets = reported.get(&id).cloned().unwrap_or_default();
            offsets.current = current.unwrap_or(offsets.current);
            offsets.end = end.unwrap_or(offsets.end);
            reported.insert(id, offsets);
        }
        Ok(())
    }

    fn update_shutdown(&mut self, request: &StreamsGroupHeartbeatRequest) {
        let requested_by = &mut self.specific.volatile.shutdown_requested_by;
        if request.shutdown_application && requested_by.is_none() {
            let member = &*request.member_id;
            ottla_runtime::info!(
                group = &*self.id,
                member,
                "a member shuts down its application"
            );
            *requested_by = Some(member.into());
        }
    }

    /// The response to a member, without its tasks.
    fn response(
        &self,
        settings: &StreamsSettings,
        member: &Member,
        version: i16,
    ) -> StreamsGroupHeartbeatResponse {
        StreamsGroupHeartbeatResponse {
            member_id: member.id.to_string(),
            member_epoch: member.epoch,
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: settings.acceptable_recovery_lag,
            status: Some(self.statuses(settings, member, version)),
            endpoint_information_epoch: self.specific.volatile.endpoint_epoch,
            ..StreamsGroupHeartbeatResponse::default()
        }
    }

    /// The statuses that do not depend on the topics.
    fn statuses(&self, settings: &StreamsSettings, member: &Member, version: i16) -> Vec<Status> {
        let mut statuses = Vec::new();
        let (of_member, of_group) = (member.topology_epoch, self.topology_epoch());
        if of_member < of_group {
            statuses.push(StatusCode::StaleTopology.with(format!(
                "The member's topology epoch {of_member} is behind the group's topology epoch {of_group}."
            )));
        }
        if let Some(id) = &self.specific.volatile.shutdown_requested_by {
            statuses.push(StatusCode::ShutdownApplication.with(format!(
                "Streams group member {id} encountered a fatal error and requested a shutdown for the entire application."
            )));
        }
        let tags = settings.rack_aware_assignment_tags.iter();
        let missing: Vec<&str> = tags
            .filter(|tag| !member.client_tags.contains_key(*tag))
            .map(String::as_str)
            .collect();
        if version >= CLIENT_TAGS_FROM && !missing.is_empty() {
            statuses.push(StatusCode::MissingClientTags.with(format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via 'client.tag.<tagKey>' in your Streams config.",
                missing.join(", ")
            )));
        }
        statuses
    }

    /// Add the endpoint information if the client does not have the latest.
    fn add_endpoints(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        response: &mut StreamsGroupHeartbeatResponse,
        topics: &dyn Topics,
    ) {
        if self.specific.volatile.endpoint_epoch != request.endpoint_information_epoch {
            let list = || self.partitions_by_endpoint(topics);
            response.partitions_by_user_endpoint = Some(computation::run_long(list));
        }
    }

    fn leave(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Decision, HeartbeatError> {
        self.update_shutdown(request);
        let member = self.known_member(&request.member_id, request.instance_id.as_deref())?;
        let heartbeat = StreamsHeartbeat {
            response: StreamsGroupHeartbeatResponse {
                member_id: request.member_id.clone(),
                member_epoch: request.member_epoch,
                ..StreamsGroupHeartbeatResponse::default()
            },
            missing_topics: Vec::new(),
        };
        if request.member_epoch == LEAVE_STATIC {
            // The member will return: its tasks are kept for it until its session times out.
            let mut leaving = Member {
                epoch: LEAVE_STATIC,
                pending_revocation: tasks::CurrentTasks::default(),
                ..member.clone()
            };
            let epochs = leaving.assigned.active.values_mut().flatten();
            epochs.for_each(|(_, epoch)| *epoch = 0);
            return Ok((vec![self.current_record(&leaving)], heartbeat));
        }
        Ok((self.removal(&request.member_id), heartbeat))
    }

    /// The records that remove a member.
    pub(in crate::group) fn removal(&self, id: &str) -> Vec<GroupRecord> {
        if !self.members.contains_key(id) {
            return Vec::new();
        }
        let mut draft = Draft::new(self);
        draft.remove_member(id);
        draft.push(draft.group.epoch_record(|_| ()));
        if draft.group.is_empty() {
            // The next member need not wait for the assignment interval.
            draft.push(draft.group.target_epoch_record(0));
        }
        draft.records
    }

    /// The initial rebalance delay has passed: assign the tasks to the members that have joined. They receive them with
    /// their next heartbeats.
    pub(in crate::group) fn first_assignment(&self, shard: &mut ShardState) -> Vec<GroupRecord> {
        if self.is_empty() {
            return Vec::new();
        }
        let mut draft = Draft::new(self);
        let configured = draft.configure(&*shard.topics).ok().and_then(Result::ok);
        // The next heartbeat notices if topics have changed since the last one.
        let ready = configured.filter(|topology| self.is_ready() && topology.missing.is_empty());
        let settings = shard.dynamic.streams(&self.id);
        // The next heartbeat tries again, and tells the member why this fails.
        let assigned = draft.update_target(shard, &settings, ready.as_ref(), &mut Vec::new());
        assigned.map_or_else(|_| Vec::new(), |()| draft.records)
    }
}

impl Draft {
    /// Whether there is memory for the changelog offsets of a request. They only improve the assignment.
    fn admits_offsets(
        &self,
        shard: &mut ShardState,
        request: &StreamsGroupHeartbeatRequest,
    ) -> bool {
        let reported = request.task_offsets.iter().chain(&request.task_end_offsets);
        let more = footprint::task_offsets(reported.flatten().map(|of| &*of.subtopology_id));
        more == 0 || {
            let mut wanted = self.group.footprint();
            wanted.members += more;
            shard.memory.admit(&self.group.id, wanted).is_ok()
        }
    }

    /// Compare the topology with the topics of the cluster.
    ///
    /// # Errors
    /// The topology contradicts itself, or there is none.
    fn configure(
        &self,
        topics: &dyn Topics,
    ) -> Result<Result<ConfiguredTopology, TopologyError>, HeartbeatError> {
        let Some(topology) = &self.group.specific.topology else {
            return reject(
                ResponseError::StreamsInvalidTopology,
                "The group has no topology.",
            );
        };
        match configure(topology, topics) {
            Err(TopologyError::Invalid(message)) => {
                reject(ResponseError::StreamsInvalidTopology, message)
            }
            configured => Ok(configured),
        }
    }

    /// Start a new group epoch if the member, the topics or the configs have changed.
    fn update_epoch(
        &mut self,
        settings: &StreamsSettings,
        is_ready: bool,
        is_outdated: bool,
        topics: &dyn Topics,
    ) {
        let hash = self.group.compute_metadata_hash(topics);
        let validated = match is_ready {
            true => self.group.topology_epoch(),
            false => -1,
        };
        let configs = Some(assignment_configs(settings));
        let metadata = &self.group.specific.metadata;
        let is_outdated = is_outdated
            || self.group.metadata_hash != hash
            || metadata.validated_topology_epoch != validated
            || metadata.last_assignment_configs != configs;
        if is_outdated {
            self.push(self.group.epoch_record(|value| {
                value.metadata_hash = hash;
                value.validated_topology_epoch = validated;
                value.last_assignment_configs = configs;
            }));
        }
    }
}

/// The configs that the assignment depends on, as they are stored with each epoch.
fn assignment_configs(settings: &StreamsSettings) -> Vec<StreamsKeyValue> {
    let config = |key: &str, value: String| StreamsKeyValue {
        key: key.to_owned(),
        value,
    };
    let replicas = settings.num_standby_replicas.to_string();
    let mut configs = vec![config("num.standby.replicas", replicas)];
    if !settings.rack_aware_assignment_tags.is_empty() {
        let tags = settings.rack_aware_assignment_tags.join(",");
        configs.push(config("rack.aware.assignment.tags", tags));
    }
    configs
}

/// The state of the member before this heartbeat: a new member, a new instance of a static member, or an existing
/// member with a valid epoch.
fn find_member(
    draft: &mut Draft,
    id: &Arc<str>,
    request: &StreamsGroupHeartbeatRequest,
    owned: Option<&Tasks>,
) -> Result<Member, HeartbeatError> {
    let instance_id = request.instance_id.as_deref();
    if request.member_epoch > 0 {
        let member = draft.group.known_member(id, instance_id)?;
        check_epoch(member, request.member_epoch, owned)?;
        return Ok(member.clone());
    }
    let previous = instance_id.and_then(|instance_id| {
        let previous = draft.group.static_members.get(instance_id)?;
        Some((instance_id, previous.clone()))
    });
    let member = draft.group.members.get(id).cloned();
    let is_active = (member.as_ref()).is_some_and(|member| member.epoch != LEAVE_STATIC);
    match previous {
        Some((instance_id, previous)) if previous != *id || !is_active => {
            draft.replace_static_member(&previous, instance_id, id)
        }
        // An existing member may rejoin with epoch 0, also a static one; it then owns no tasks.
        _ => Ok(member.unwrap_or_else(|| Member::new(id.clone()))),
    }
}

fn check_epoch(member: &Member, epoch: i32, owned: Option<&Tasks>) -> Result<(), HeartbeatError> {
    let known = (member.epoch, member.previous_epoch);
    heartbeat_error::check_epoch("streams", epoch, known, || {
        owned.is_some_and(|owned| member.assigned.contains_all(owned))
    })
}

/// Reported tasks must be part of the topology.
fn check_tasks(topology: &ConfiguredTopology, owned: &Tasks) -> Result<(), HeartbeatError> {
    let all = [&owned.active, &owned.standby, &owned.warmup];
    for (subtopology, partition) in all.into_iter().flat_map(tasks::each) {
        let message = match topology.subtopologies.get(subtopology) {
            None => format!("Subtopology {subtopology} does not exist in the topology."),
            Some(of) if !(0..of.tasks).contains(&partition) => format!(
                "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: {}",
                of.tasks
            ),
            Some(_) => continue,
        };
        return reject(ResponseError::InvalidRequest, message);
    }
    Ok(())
}

/// The member with the fields of the request applied; fields that are not set stay unchanged.
fn updated_member(
    member: &Member,
    origin: &Origin,
    request: &StreamsGroupHeartbeatRequest,
) -> Member {
    let mut updated = member.clone();
    let optional = |text: &Option<String>| text.as_deref().map(Arc::<str>::from);
    updated.instance_id = optional(&request.instance_id).or(updated.instance_id);
    updated.rack_id = optional(&request.rack_id).or(updated.rack_id);
    updated.process_id = optional(&request.process_id).unwrap_or(updated.process_id);
    if request.rebalance_timeout_ms != -1 {
        updated.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &request.topology {
        updated.topology_epoch = topology.epoch;
    }
    if let Some(tags) = &request.client_tags {
        let tags = tags.iter().map(|tag| (tag.key.clone(), tag.value.clone()));
        updated.client_tags = tags.collect::<BTreeMap<_, _>>();
    }
    let endpoint = request
        .user_endpoint
        .as_ref()
        .map(|endpoint| StreamsEndpoint {
            host: endpoint.host.clone(),
            port: endpoint.port,
        });
    // A joining member sends all it has.
    if endpoint.is_some() || request.member_epoch == 0 {
        updated.endpoint = endpoint;
    }
    updated.client_id = origin.client_id.clone();
    updated.client_host = origin.client_host.clone();
    updated
}

/// The tasks that the member reports as owned.
fn owned(request: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    Some(Tasks {
        active: tasks::from_request(request.active_tasks.as_ref()?),
        standby: tasks::from_request(request.standby_tasks.as_ref()?),
        warmup: tasks::from_request(request.warmup_tasks.as_ref()?),
    })
}

/// The offsets of the tasks that the topology has.
fn task_offsets(
    offsets: &[TaskOffset],
    topology: &ConfiguredTopology,
) -> Result<BTreeMap<(Arc<str>, i32), i64>, HeartbeatError> {
    let exists = |of: &&TaskOffset| {
        let subtopology = topology.subtopologies.get(&*of.subtopology_id);
        subtopology.is_some_and(|subtopology| (0..subtopology.tasks).contains(&of.partition))
    };
    let mut by_task = BTreeMap::new();
    for of in offsets.iter().filter(exists) {
        let task = (Arc::from(&*of.subtopology_id), of.partition);
        if by_task.insert(task, of.offset).is_some() {
            let message = format!(
                "Task offsets contain a duplicate entry for subtopology {} and partition {}.",
                of.subtopology_id, of.partition
            );
            return reject(ResponseError::InvalidRequest, message);
        }
    }
    Ok(by_task)
}
