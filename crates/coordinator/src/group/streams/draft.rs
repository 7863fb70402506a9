//! Decisions about a streams group, made on a draft copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_heartbeat::{Status, Topology};
use ottla_runtime::computation;

use super::assignor::AssignorMember;
use super::current_assignment::CurrentAssignmentBuilder;
use super::footprint::TaskCounts;
use super::group::Streams;
use super::member::Member;
use super::status::StatusCode;
use super::tasks::{Assignment, Tasks, without_epochs};
use super::topology::{ConfiguredTopology, sources};
use super::{assignor, tasks};
use crate::group::config::StreamsSettings;
use crate::group::heartbeat_error::{HeartbeatError, reject};
use crate::group::modern_group::LEAVE_STATIC;
use crate::group::records::{
    CopartitionGroup, GroupRecord, InternalTopic, StreamsGroupTopologyValue, StreamsKeyValue,
    Subtopology,
};
use crate::group::shard_state::ShardState;
use crate::group::timer::TimerKey;

/// Maximum number of topic names in all subtopologies together, since they are compared in as many rounds as there are
/// subtopologies.
const MAX_TOPIC_NAMES: usize = 20_000;

/// A draft of a streams group.
pub(super) type Draft = crate::group::draft::Draft<Streams>;

impl Draft {
    /// Replace a static member that has left temporarily with its new instance, which gets the same tasks.
    pub(super) fn replace_static_member(
        &mut self,
        previous_id: &str,
        instance_id: &str,
        id: &Arc<str>,
    ) -> Result<Member, HeartbeatError> {
        let previous = self.group.members.get(previous_id).cloned();
        let Some(old) = previous.filter(|old| old.epoch == LEAVE_STATIC) else {
            let message = format!(
                "Static member {id} with instance id {instance_id} cannot join the group because the instance id is owned by {previous_id} member."
            );
            return reject(ResponseError::UnreleasedInstanceId, message);
        };
        let target = self.group.target.get(previous_id).cloned();
        self.remove_member(previous_id);
        let member = Member {
            id: id.clone(),
            epoch: 0,
            previous_epoch: 0,
            ..old
        };
        self.push(self.group.member_record(&member));
        self.push(self.group.target_record(id, &target.unwrap_or_default()));
        self.push(self.group.current_record(&member));
        Ok(member)
    }

    /// Store the member's identity if it changed; returns whether the tasks must be assigned again.
    pub(super) fn update_member(&mut self, member: &Member, updated: &Member) -> bool {
        let exists = self.group.members.contains_key(&member.id);
        if exists && updated == member {
            return false;
        }
        self.push(self.group.member_record(updated));
        !exists || updated.instance_id.is_none() || member.needs_new_assignment(updated)
    }

    /// Store the topology of the first member that joins. Others must have the same, or an older one.
    pub(super) fn update_topology(&mut self, topology: &Topology) -> Result<(), HeartbeatError> {
        let sent = topology_record(topology);
        match &self.group.specific.topology {
            None if topic_names(&sent) > MAX_TOPIC_NAMES => reject(
                ResponseError::StreamsInvalidTopology,
                format!(
                    "The topology is too large: its subtopologies name more than {MAX_TOPIC_NAMES} topics."
                ),
            ),
            None => {
                let record =
                    GroupRecord::StreamsGroupTopology(self.group.streams_key(), Some(sent));
                self.push(record);
                Ok(())
            }
            Some(current) if current.epoch > sent.epoch || is_same(current, &sent) => Ok(()),
            Some(_) => reject(
                ResponseError::InvalidRequest,
                "Topology updates are not supported yet.",
            ),
        }
    }

    /// Compute the target assignment, unless it is up to date with the group epoch. If this has to wait, `statuses` says
    /// so.
    ///
    /// # Errors
    /// The assignment would not fit into a batch, or into the broker's memory. It is not computed then.
    pub(super) fn update_target(
        &mut self,
        shard: &mut ShardState,
        settings: &StreamsSettings,
        topology: Option<&ConfiguredTopology>,
        statuses: &mut Vec<Status>,
    ) -> Result<(), HeartbeatError> {
        if !self.group.needs_assignment() {
            return Ok(());
        }
        if !self
            .group
            .may_assign(shard, settings.assignment_interval_ms)
        {
            let detail = "Assignment delayed due to the configured assignment interval.";
            statuses.push(StatusCode::AssignmentDelayed.with(detail));
            return Ok(());
        }
        computation::run_long(|| {
            if let Some(topology) = topology {
                self.admit_assignment(shard, settings, topology)?;
            }
            let goal = self.assign(settings, topology);
            self.approach(shard, settings, topology, goal);
            Ok(())
        })
    }

    fn admit_assignment(
        &self,
        shard: &mut ShardState,
        settings: &StreamsSettings,
        topology: &ConfiguredTopology,
    ) -> Result<(), HeartbeatError> {
        let group = &self.group;
        let processes = group
            .members
            .values()
            .map(|of| &of.process_id)
            .collect::<BTreeSet<_>>();
        let replicas = usize::try_from(settings.num_standby_replicas).unwrap_or(0);
        let copies = processes.len().min(1 + replicas);
        let counts = topology.subtopologies.iter().map(|(id, of)| {
            let copies = if of.is_stateful { copies } else { 1 };
            (&**id, usize::try_from(of.tasks).unwrap_or(0) * copies)
        });
        let counts: TaskCounts<'_> = counts.collect::<BTreeMap<_, _>>();
        let assigned = group
            .target
            .values()
            .flat_map(|of| [&of.active, &of.standby]);
        let assigned: usize = assigned.flat_map(BTreeMap::values).map(BTreeSet::len).sum();
        let more = counts.values().sum::<usize>().saturating_sub(assigned);
        // Without records, this is the end of the initial delay, and members receive their tasks later.
        let at_once = assigned == 0 && group.members.len() == 1 && !self.records.is_empty();
        shard.check_assignment(&group.id, more, at_once)?;
        Ok(shard
            .memory
            .admit(&group.id, group.footprint_with(counts))?)
    }

    /// Run the assignor.
    fn assign(
        &self,
        settings: &StreamsSettings,
        topology: Option<&ConfiguredTopology>,
    ) -> Assignment {
        let group = &self.group;
        let members = group.members.iter().map(|(id, member)| {
            let offsets = group.specific.volatile.offsets.get(id);
            // A member that is warming up for a task is as good a candidate as one with a standby task (KAFKA-21001).
            let mut standby = member.assigned.standby.clone();
            for (subtopology, partition) in tasks::each(&member.assigned.warmup) {
                tasks::insert(&mut standby, subtopology, partition);
            }
            let member = AssignorMember {
                process: member.process_id.clone(),
                active: without_epochs(&member.assigned.active),
                standby,
                offsets: offsets
                    .map(|offsets| offsets.current.clone())
                    .unwrap_or_default(),
            };
            (id.clone(), member)
        });
        let members: BTreeMap<Arc<str>, AssignorMember> = members.collect::<BTreeMap<_, _>>();
        let replicas = usize::try_from(settings.num_standby_replicas).unwrap_or(0);
        let none = BTreeMap::new();
        let subtopologies = topology.map_or(&none, |topology| &topology.subtopologies);
        assignor::assign(&members, subtopologies, replicas)
    }

    /// Move the member one step towards its target assignment. While the first assignment is delayed, it has no tasks.
    pub(super) fn reconcile(
        &mut self,
        shard: &ShardState,
        id: &str,
        owned: Option<&Tasks>,
    ) -> Result<Member, HeartbeatError> {
        let none = Tasks::default();
        let group = &self.group;
        let Some(member) = group.members.get(id) else {
            return reject(ResponseError::UnknownMemberId, "The member does not exist.");
        };
        let is_delayed = shard
            .timers
            .get(&TimerKey::StreamsJoin(group.id.clone()))
            .is_some();
        let target = group.target.get(id).filter(|_| !is_delayed);
        let is_on_process = |other: &str| {
            let other = group.members.get(other);
            other.is_some_and(|other| other.process_id == member.process_id)
        };
        let builder = CurrentAssignmentBuilder {
            target_epoch: group.target_epoch,
            target: target.unwrap_or(&none),
            owned,
            holders: &|subtopology, partition| group.holders(subtopology, partition),
            is_on_process: &is_on_process,
        };
        let Some(next) = builder.build(member) else {
            return reject(
                ResponseError::FencedMemberEpoch,
                "The streams group member is in a unknown state. The member must abandon all its tasks and rejoin.",
            );
        };
        if next != *member {
            self.push(self.group.current_record(&next));
        }
        Ok(next)
    }
}

fn topic_names(topology: &StreamsGroupTopologyValue) -> usize {
    let names = topology.subtopologies.iter().map(|of| {
        sources(of).count() + of.repartition_sink_topics.len() + of.state_changelog_topics.len()
    });
    names.sum()
}

/// Whether two topologies are equal, whatever the order of their subtopologies.
fn is_same(a: &StreamsGroupTopologyValue, b: &StreamsGroupTopologyValue) -> bool {
    let by_id = |topology: &StreamsGroupTopologyValue| {
        let mut subtopologies = topology.subtopologies.clone();
        subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
        subtopologies
    };
    a.epoch == b.epoch && by_id(a) == by_id(b)
}

/// The topology of a request as it is stored.
fn topology_record(topology: &Topology) -> StreamsGroupTopologyValue {
    use ottla_protocol::declared::streams_group_heartbeat::TopicInfo;
    let internal = |topics: &[TopicInfo]| {
        let topics = topics.iter().map(|topic| InternalTopic {
            name: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: (topic.topic_configs.iter())
                .map(|config| StreamsKeyValue {
                    key: config.key.clone(),
                    value: config.value.clone(),
                })
                .collect(),
        });
        topics.collect()
    };
    let subtopologies = topology.subtopologies.iter().map(|of| Subtopology {
        subtopology_id: of.subtopology_id.clone(),
        source_topics: of.source_topics.clone(),
        source_topic_regex: of.source_topic_regex.clone(),
        state_changelog_topics: internal(&of.state_changelog_topics),
        repartition_sink_topics: of.repartition_sink_topics.clone(),
        repartition_source_topics: internal(&of.repartition_source_topics),
        copartition_groups: (of.copartition_groups.iter())
            .map(|group| CopartitionGroup {
                source_topics: group.source_topics.clone(),
                source_topic_regex: group.source_topic_regex.clone(),
                repartition_source_topics: group.repartition_source_topics.clone(),
            })
            .collect(),
    });
    StreamsGroupTopologyValue {
        epoch: topology.epoch,
        subtopologies: subtopologies.collect(),
    }
}
