//! Members that only send heartbeats. Each has its own connection, and one heartbeat is sent at a time, so that the latency
//! is that of a broker that is not busy.

use ottla_protocol::declared::share_group_heartbeat::ShareGroupHeartbeatRequest;
use ottla_protocol::declared::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, TaskIds, Topology,
};
use uuid::Uuid;

use super::{enable, eventually};
use crate::case::Measure;
use crate::client::{Client, check_error_code};
use crate::drive::{Conversation, Until, drive};
use crate::error::Result;
use crate::groups::{Member, await_coordinator, is_starting};
use crate::testbed::Testbed;

/// Number of groups.
const GROUPS: usize = 10;
/// Errors after which a member joins again: its session has timed out between two samples.
const REJOIN: [i16; 3] = [25, 69, 110];

/// Measures heartbeats, after all members have joined and have their assignments.
pub(super) fn measure<'a, M: Member + 'a>(testbed: &'a Testbed) -> Measure<'a> {
    let mut members = Vec::new();
    Box::new(move || {
        if members.is_empty() {
            enable(&mut testbed.client()?)?;
            members = connect::<M>(testbed)?;
        }
        // The last sample may have been a while ago.
        eventually("idle members", || {
            let mut are_idle = true;
            for member in &mut members {
                are_idle &= member.heartbeat()?;
            }
            Ok(are_idle.then_some(()))
        })?;
        let in_turn = InTurn {
            members: &mut members,
            next: 0,
        };
        let until = Until::Elapsed(testbed.settings.slice);
        let sample = drive(testbed.broker.clock, vec![Box::new(in_turn)], until)?;
        testbed.broker.with_usage(sample)
    })
}

fn connect<M: Member>(testbed: &Testbed) -> Result<Vec<M>> {
    // Each member of a group has a partition.
    let group_size = testbed.settings.members / GROUPS;
    let topic = testbed.create_topic(&format!("bench-idle-{}", M::KIND), group_size)?;
    let mut members = Vec::with_capacity(testbed.settings.members);
    for group in 0..GROUPS {
        let group = format!("bench-idle-{}-{group}", M::KIND);
        await_coordinator(&mut testbed.client()?, &group)?;
        for _ in 0..group_size {
            members.push(M::new(
                testbed.client()?,
                &group,
                std::slice::from_ref(&topic),
            ));
        }
    }
    Ok(members)
}

struct InTurn<'a, M> {
    members: &'a mut [M],
    next: usize,
}

impl<M: Member> Conversation for InTurn<'_, M> {
    fn turn(&mut self) -> Result<u64> {
        self.members[self.next].heartbeat()?;
        self.next = (self.next + 1) % self.members.len();
        Ok(0)
    }
}

/// A member of a share group.
pub(crate) struct ShareMember {
    client: Client,
    request: ShareGroupHeartbeatRequest,
    topics: Vec<String>,
    has_partitions: bool,
}

impl Member for ShareMember {
    const KIND: &'static str = "share";

    fn new(client: Client, group: &str, topics: &[String]) -> Self {
        Self {
            client,
            request: ShareGroupHeartbeatRequest {
                group_id: group.to_owned(),
                member_id: Uuid::new_v4().to_string(),
                ..Default::default()
            },
            topics: topics.to_vec(),
            has_partitions: false,
        }
    }

    fn heartbeat(&mut self) -> Result<bool> {
        let request = &mut self.request;
        let is_joining = request.member_epoch == 0;
        request.subscribed_topic_names = is_joining.then(|| self.topics.clone());
        let response = self.client.call(1, request)?;
        if is_starting(response.error_code) || REJOIN.contains(&response.error_code) {
            request.member_epoch = 0;
            return Ok(false);
        }
        check_error_code("ShareGroupHeartbeat", response.error_code)?;
        let is_same = request.member_epoch == response.member_epoch;
        request.member_epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.has_partitions = !assignment.topic_partitions.is_empty();
        }
        Ok(is_same && self.has_partitions)
    }

    fn epoch(&self) -> i32 {
        self.request.member_epoch
    }

    fn leave(mut self) -> Result<()> {
        self.request.member_epoch = -1;
        let response = self.client.call(1, &self.request)?;
        check_error_code("ShareGroupHeartbeat", response.error_code)
    }
}

/// A member of a streams group, with one subtopology for each topic.
pub(crate) struct StreamsMember {
    client: Client,
    request: StreamsGroupHeartbeatRequest,
    topics: Vec<String>,
    tasks: Vec<TaskIds>,
    /// The member has to report its tasks.
    is_changed: bool,
}

impl Member for StreamsMember {
    const KIND: &'static str = "streams";

    fn new(client: Client, group: &str, topics: &[String]) -> Self {
        let id = Uuid::new_v4().to_string();
        Self {
            client,
            request: StreamsGroupHeartbeatRequest {
                group_id: group.to_owned(),
                process_id: Some(id.clone()),
                member_id: id,
                ..Default::default()
            },
            topics: topics.to_vec(),
            tasks: Vec::new(),
            is_changed: false,
        }
    }

    fn heartbeat(&mut self) -> Result<bool> {
        let is_joining = self.request.member_epoch == 0;
        if is_joining {
            self.tasks.clear();
        }
        let reports = is_joining || self.is_changed;
        let request = &mut self.request;
        request.rebalance_timeout_ms = if is_joining { 60_000 } else { -1 };
        request.topology = is_joining.then(|| topology(&self.topics));
        request.active_tasks = reports.then(|| self.tasks.clone());
        request.standby_tasks = reports.then(Vec::new);
        request.warmup_tasks = reports.then(Vec::new);
        let response = self.client.call(0, request)?;
        if is_starting(response.error_code) || REJOIN.contains(&response.error_code) {
            request.member_epoch = 0;
            return Ok(false);
        }
        check_error_code("StreamsGroupHeartbeat", response.error_code)?;
        let is_same = request.member_epoch == response.member_epoch;
        request.member_epoch = response.member_epoch;
        request.endpoint_information_epoch = response.endpoint_information_epoch;
        self.is_changed =
            (response.active_tasks.as_ref()).is_some_and(|tasks| *tasks != self.tasks);
        self.tasks = response
            .active_tasks
            .unwrap_or(std::mem::take(&mut self.tasks));
        Ok(is_same && !self.is_changed && !self.tasks.is_empty())
    }

    fn epoch(&self) -> i32 {
        self.request.member_epoch
    }

    fn leave(mut self) -> Result<()> {
        (self.request.member_epoch, self.request.topology) = (-1, None);
        let response = self.client.call(0, &self.request)?;
        check_error_code("StreamsGroupHeartbeat", response.error_code)
    }
}

fn topology(topics: &[String]) -> Topology {
    let subtopologies = topics.iter().enumerate().map(|(id, topic)| Subtopology {
        subtopology_id: id.to_string(),
        source_topics: vec![topic.clone()],
        ..Default::default()
    });
    Topology {
        epoch: 0,
        subtopologies: subtopologies.collect(),
    }
}
