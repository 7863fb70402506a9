//! A test client of the streams protocol.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::response_budget::ResponseBudget;
use ottla_protocol::declared::streams_group_describe::DescribedGroup;
use ottla_protocol::declared::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Subtopology, TaskIds, TaskOffset,
    TopicInfo, Topology,
};

use super::harness::*;
use crate::group::config::GroupConfig;
use crate::group::message::{GroupRequest, GroupResponse, StreamsHeartbeat};

/// Subtopology and partition.
pub(super) type Task = (String, i32);

/// Tasks by role: active, standby and warm-up.
pub(super) type Roles = [BTreeSet<Task>; 3];

/// A stream thread that behaves like Kafka Streams: it applies each assignment, and reports its owned tasks in the next
/// heartbeat. It can be slow to close tasks.
#[derive(Clone, Debug)]
pub(super) struct Thread {
    pub(super) id: String,
    pub(super) process: String,
    pub(super) instance: Option<String>,
    pub(super) epoch: i32,
    pub(super) owned: Roles,
    pub(super) topology: Topology,
    /// Whether it closes tasks with a delay, and sends only changed fields in the meantime.
    pub(super) is_slow: bool,
    /// The assignment to apply once the tasks are closed.
    pub(super) closing: Option<Roles>,
    /// Whether the response to the last heartbeat was lost, so that the next one has all fields set.
    pub(super) response_lost: bool,
    /// The lag that it reports for its standby and warm-up tasks. Without one, it reports no offsets, as before 4.4.
    pub(super) lag: Option<i64>,
    reported: Option<Roles>,
}

impl Thread {
    pub(super) fn new(process: &str, id: &str) -> Self {
        Self {
            id: id.to_owned(),
            process: process.to_owned(),
            instance: None,
            epoch: 0,
            owned: Roles::default(),
            topology: word_count(),
            is_slow: false,
            closing: None,
            response_lost: false,
            lag: None,
            reported: None,
        }
    }

    /// Reset the thread after it was removed from the group.
    pub(super) fn reset(&mut self) {
        let topology = self.topology.clone();
        let instance = self.instance.clone();
        let is_slow = self.is_slow;
        *self = Self {
            topology,
            instance,
            is_slow,
            lag: self.lag,
            ..Self::new(&self.process, &self.id)
        };
    }

    pub(super) fn complete_closing(&mut self) {
        if let Some(assignment) = self.closing.take() {
            self.owned = assignment;
        }
    }

    pub(super) fn request(&self) -> StreamsGroupHeartbeatRequest {
        let is_joining = self.epoch == 0;
        let is_full =
            is_joining || self.response_lost || self.reported.as_ref() != Some(&self.owned);
        let tasks = |role: usize| is_full.then(|| by_subtopology(&self.owned[role]));
        let offsets = |offset: i64| {
            let copies = self.owned[1..].iter().flatten();
            let offsets = copies.map(|(subtopology, partition)| TaskOffset {
                subtopology_id: subtopology.clone(),
                partition: *partition,
                offset,
            });
            offsets.collect()
        };
        StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: if is_joining { 30_000 } else { -1 },
            topology: is_joining.then(|| self.topology.clone()),
            process_id: is_joining.then(|| self.process.clone()),
            client_tags: is_joining.then(Vec::new),
            active_tasks: tasks(0),
            standby_tasks: tasks(1),
            warmup_tasks: tasks(2),
            task_offsets: self.lag.map(|_| offsets(0)),
            task_end_offsets: self.lag.map(offsets),
            ..StreamsGroupHeartbeatRequest::default()
        }
    }

    /// Send a heartbeat and apply the response.
    pub(super) fn heartbeat(&mut self, h: &mut Harness) -> StreamsHeartbeat {
        let heartbeat = send(h, self.request());
        if heartbeat.response.error_code == 0 {
            self.apply(&heartbeat.response);
        }
        heartbeat
    }

    pub(super) fn apply(&mut self, response: &StreamsGroupHeartbeatResponse) {
        self.response_lost = false;
        self.epoch = response.member_epoch;
        self.reported = Some(self.owned.clone());
        let roles = (
            &response.active_tasks,
            &response.standby_tasks,
            &response.warmup_tasks,
        );
        if let (Some(active), Some(standby), Some(warmup)) = roles {
            let assigned = [tasks(active), tasks(standby), tasks(warmup)];
            let mut roles = self.owned.iter().zip(&assigned);
            match self.is_slow && !roles.all(|(owned, assigned)| owned.is_subset(assigned)) {
                true => self.closing = Some(assigned),
                false => (self.owned, self.closing) = (assigned, None),
            }
        }
    }

    pub(super) fn leave(&self, h: &mut Harness, epoch: i32) -> i16 {
        let request = StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.id.clone(),
            member_epoch: epoch,
            instance_id: self.instance.clone(),
            ..StreamsGroupHeartbeatRequest::default()
        };
        send(h, request).response.error_code
    }
}

/// Subtopology 0 reads topic `t` and writes `words`, which subtopology 1 reads and counts in a store.
pub(super) fn word_count() -> Topology {
    let internal = |name: &str| TopicInfo {
        name: name.into(),
        ..TopicInfo::default()
    };
    Topology {
        epoch: 0,
        subtopologies: vec![
            Subtopology {
                subtopology_id: "0".into(),
                source_topics: vec!["t".into()],
                repartition_sink_topics: vec!["words".into()],
                ..Subtopology::default()
            },
            Subtopology {
                subtopology_id: "1".into(),
                repartition_source_topics: vec![internal("words")],
                state_changelog_topics: vec![internal("counts")],
                ..Subtopology::default()
            },
        ],
    }
}

fn by_subtopology(tasks: &BTreeSet<Task>) -> Vec<TaskIds> {
    let mut by_subtopology: BTreeMap<&String, Vec<i32>> = BTreeMap::new();
    for (subtopology, partition) in tasks {
        by_subtopology
            .entry(subtopology)
            .or_default()
            .push(*partition);
    }
    let tasks = by_subtopology
        .into_iter()
        .map(|(subtopology, partitions)| TaskIds {
            subtopology_id: subtopology.clone(),
            partitions,
        });
    tasks.collect()
}

fn tasks(tasks: &[TaskIds]) -> BTreeSet<Task> {
    let tasks = tasks.iter().flat_map(|of| {
        let partitions = of.partitions.iter();
        partitions.map(|partition| (of.subtopology_id.clone(), *partition))
    });
    tasks.collect()
}

pub(super) fn send(h: &mut Harness, request: StreamsGroupHeartbeatRequest) -> StreamsHeartbeat {
    match h.ask(GroupRequest::StreamsGroupHeartbeat(origin_of(1), request)) {
        GroupResponse::StreamsGroupHeartbeat(heartbeat) => *heartbeat,
        other => panic!("{other:?}"),
    }
}

/// A shard in a cluster where topic `t` has three partitions and the internal topics exist.
pub(super) fn harness() -> Harness {
    let h = Harness::new(GroupConfig::default());
    for topic in ["t", "words", "counts"] {
        h.topics.set(topic, 3);
    }
    h
}

/// Send heartbeats from all threads until the group is stable.
pub(super) fn heartbeat_until_stable(h: &mut Harness, threads: &mut [&mut Thread]) {
    for _ in 0..10 {
        for thread in threads.iter_mut() {
            let response = thread.heartbeat(h).response;
            assert_eq!(
                response.error_code, 0,
                "{}: {:?}",
                thread.id, response.error_message
            );
        }
        h.sleep(1_500);
        check_holders(threads.iter().map(|thread| &**thread));
    }
    assert_eq!(describe(h).group_state, "Stable");
}

/// No task may be active twice, and a process must not have a task twice.
pub(super) fn check_holders<'a>(threads: impl Iterator<Item = &'a Thread>) {
    let mut active = BTreeSet::new();
    let mut on_process = BTreeMap::new();
    for thread in threads {
        for task in &thread.owned[0] {
            assert!(active.insert(task), "{task:?} is active twice");
        }
        for task in thread.owned.iter().flatten() {
            let holder = on_process.insert((&thread.process, task), &thread.id);
            assert!(
                holder.is_none_or(|id| *id == thread.id),
                "{task:?} is on {holder:?} and {}",
                thread.id
            );
        }
    }
}

pub(super) fn describe(h: &mut Harness) -> DescribedGroup {
    let request = GroupRequest::StreamsGroupDescribe(vec!["g".into()], ResponseBudget::default());
    match h.ask(request) {
        GroupResponse::StreamsGroupDescribe(mut response) => response.groups.remove(0),
        other => panic!("{other:?}"),
    }
}
