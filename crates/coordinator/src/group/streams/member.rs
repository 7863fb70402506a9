//! A member of a streams group: one stream thread of an application.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::declared::streams_group_describe as describe;
use ottla_protocol::declared::streams_group_heartbeat::{Endpoint, KeyValue, TaskOffset};

use super::tasks;
use super::tasks::{CurrentTasks, Tasks, to_response};
use crate::group::member_state::MemberState;
use crate::group::modern_group::ModernMember;
use crate::group::records::{
    StreamsEndpoint, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
    StreamsGroupTargetAssignmentMemberValue, StreamsKeyValue,
};

/// A member of a streams group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct Member {
    pub(super) id: Arc<str>,
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) rebalance_timeout_ms: i32,
    /// Epoch of the topology that the member runs.
    pub(super) topology_epoch: i32,
    /// The process that the member is a thread of.
    pub(super) process_id: Arc<str>,
    /// Where the process answers interactive queries.
    pub(super) endpoint: Option<StreamsEndpoint>,
    pub(super) client_tags: BTreeMap<String, String>,
    pub(super) epoch: i32,
    /// The epoch before; a delayed or retried request may still carry it.
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: CurrentTasks,
    pub(super) pending_revocation: CurrentTasks,
}

/// The changelog offsets that a member has reported, by subtopology and partition. They are not in the log: members
/// report them again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TaskOffsets {
    /// Sums of the changelog offsets.
    pub(super) current: BTreeMap<(Arc<str>, i32), i64>,
    /// Sums of the changelog end offsets.
    pub(super) end: BTreeMap<(Arc<str>, i32), i64>,
}

impl ModernMember for Member {
    fn epoch(&self) -> i32 {
        self.epoch
    }

    #[cfg(test)]
    fn previous_epoch(&self) -> i32 {
        self.previous_epoch
    }

    fn client(&self) -> (&str, &str) {
        (&self.client_id, &self.client_host)
    }

    fn state(&self) -> MemberState {
        self.state
    }

    fn size(&self) -> usize {
        self.sizes().map(|(_, size)| size).sum()
    }
}

impl Member {
    /// A member that has not joined yet.
    pub(super) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            rebalance_timeout_ms: -1,
            topology_epoch: -1,
            ..Self::default()
        }
    }

    /// The numbers of tasks that it has or still has to revoke, for each role and subtopology.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&Arc<str>, usize)> + Clone {
        self.assigned.sizes().chain(self.pending_revocation.sizes())
    }

    /// The member's identity as a record.
    pub(super) fn metadata_record(&self) -> StreamsGroupMemberMetadataValue {
        let optional = |value: &Option<Arc<str>>| value.as_deref().map(str::to_owned);
        let tags = self.client_tags.iter().map(|(key, value)| StreamsKeyValue {
            key: key.clone(),
            value: value.clone(),
        });
        StreamsGroupMemberMetadataValue {
            instance_id: optional(&self.instance_id),
            rack_id: optional(&self.rack_id),
            client_id: self.client_id.to_string(),
            client_host: self.client_host.to_string(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            topology_epoch: self.topology_epoch,
            process_id: self.process_id.to_string(),
            user_endpoint: self.endpoint.clone(),
            client_tags: tags.collect(),
        }
    }

    /// Apply a record of the member's identity.
    pub(super) fn replay_metadata(&mut self, value: StreamsGroupMemberMetadataValue) {
        self.instance_id = value.instance_id.map(Arc::from);
        self.rack_id = value.rack_id.map(Arc::from);
        self.client_id = value.client_id.into();
        self.client_host = value.client_host.into();
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.topology_epoch = value.topology_epoch;
        self.process_id = value.process_id.into();
        self.endpoint = value.user_endpoint;
        let tags = value.client_tags.into_iter();
        self.client_tags = tags
            .map(|tag| (tag.key, tag.value))
            .collect::<BTreeMap<_, _>>();
    }

    /// The member's epoch and current assignment as a record.
    pub(super) fn current_record(&self) -> StreamsGroupCurrentMemberAssignmentValue {
        let (assigned, revoked) = (&self.assigned, &self.pending_revocation);
        StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.streams_code(),
            active_tasks: tasks::active_to_record(&assigned.active),
            standby_tasks: tasks::to_current_record(&assigned.standby),
            warmup_tasks: tasks::to_current_record(&assigned.warmup),
            active_tasks_pending_revocation: tasks::active_to_record(&revoked.active),
            standby_tasks_pending_revocation: tasks::to_current_record(&revoked.standby),
            warmup_tasks_pending_revocation: tasks::to_current_record(&revoked.warmup),
        }
    }

    /// Apply a record of the member's epoch and current assignment.
    pub(super) fn replay_current(&mut self, value: &StreamsGroupCurrentMemberAssignmentValue) {
        let epoch = value.member_epoch;
        self.epoch = epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.assigned = CurrentTasks {
            active: tasks::active_from_record(&value.active_tasks, epoch),
            standby: tasks::from_current_record(&value.standby_tasks),
            warmup: tasks::from_current_record(&value.warmup_tasks),
        };
        self.pending_revocation = CurrentTasks {
            active: tasks::active_from_record(&value.active_tasks_pending_revocation, epoch),
            standby: tasks::from_current_record(&value.standby_tasks_pending_revocation),
            warmup: tasks::from_current_record(&value.warmup_tasks_pending_revocation),
        };
        let has_to_revoke = !self.pending_revocation.is_empty();
        self.state = MemberState::from_streams_code(value.state, has_to_revoke);
    }

    /// Whether an update of the member changes what the assignment depends on. Only this counts for a static member
    /// that returns, so that it gets its tasks back without a rebalance.
    pub(super) fn needs_new_assignment(&self, updated: &Self) -> bool {
        self.topology_epoch != updated.topology_epoch
            || self.rack_id != updated.rack_id
            || self.client_tags != updated.client_tags
            || self.process_id != updated.process_id
    }

    /// The member as returned by StreamsGroupDescribe.
    pub(super) fn describe(
        &self,
        target: Option<&Tasks>,
        offsets: Option<&TaskOffsets>,
    ) -> describe::Member {
        let assignment = |tasks: &Tasks| describe::Assignment {
            active_tasks: to_response(&tasks.active),
            standby_tasks: to_response(&tasks.standby),
            warmup_tasks: to_response(&tasks.warmup),
        };
        let offsets_of = |offsets: Option<&BTreeMap<(Arc<str>, i32), i64>>| {
            let offsets = offsets.into_iter().flatten();
            let offsets = offsets.map(|((subtopology, partition), offset)| TaskOffset {
                subtopology_id: subtopology.to_string(),
                partition: *partition,
                offset: *offset,
            });
            offsets.collect()
        };
        let tags = self.client_tags.iter().map(|(key, value)| KeyValue {
            key: key.clone(),
            value: value.clone(),
        });
        describe::Member {
            member_id: self.id.to_string(),
            member_epoch: self.epoch,
            instance_id: self.instance_id.as_deref().map(str::to_owned),
            rack_id: self.rack_id.as_deref().map(str::to_owned),
            client_id: self.client_id.to_string(),
            client_host: self.client_host.to_string(),
            topology_epoch: self.topology_epoch,
            process_id: self.process_id.to_string(),
            user_endpoint: self.endpoint.as_ref().map(endpoint),
            client_tags: tags.collect(),
            task_offsets: offsets_of(offsets.map(|offsets| &offsets.current)),
            task_end_offsets: offsets_of(offsets.map(|offsets| &offsets.end)),
            assignment: assignment(&self.assigned.to_tasks()),
            target_assignment: target.map(assignment).unwrap_or_default(),
            is_classic: false,
        }
    }
}

/// An endpoint as the APIs return it.
pub(super) fn endpoint(endpoint: &StreamsEndpoint) -> Endpoint {
    Endpoint {
        host: endpoint.host.clone(),
        port: endpoint.port,
    }
}

/// A target assignment as a record.
pub(super) fn target_record(target: &Tasks) -> StreamsGroupTargetAssignmentMemberValue {
    StreamsGroupTargetAssignmentMemberValue {
        active_tasks: tasks::to_target_record(&target.active),
        standby_tasks: tasks::to_target_record(&target.standby),
        warmup_tasks: tasks::to_target_record(&target.warmup),
    }
}
