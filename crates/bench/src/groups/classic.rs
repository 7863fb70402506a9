//! Members of classic groups, with JoinGroup, SyncGroup and OffsetCommit.

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitRequest, SyncGroupRequest,
};

use super::{LARGE, TOPIC, await_coordinator, is_starting};
use crate::client::{Client, check_error_code};
use crate::clock::now;
use crate::error::Result;
use crate::request::topic_name;
use crate::server::Server;

const JOIN_VERSION: i16 = 9;
const SYNC_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 4;
const COMMIT_VERSION: i16 = 8;
const REBALANCE_IN_PROGRESS: i16 = 27;
const MEMBER_ID_REQUIRED: i16 = 79;
/// The subscription and the assignment of a member, with about the size that a real client has for a few topics.
const METADATA: &[u8] = &[7; 120];

/// Adds a member to a stable group. Returns the time from its join until all members have their assignment.
pub(super) fn rebalance(server: &Server) -> Result<(Vec<Client>, Duration)> {
    let mut group = Group::of(server, LARGE - 1)?;
    let last = Member::connect(server, Group::ID)?;
    let start = now();
    group.add(last)?;
    let took = now() - start;
    Ok((connections(group.0), took))
}

/// A stable group.
pub(crate) struct Group(Vec<Member>);

impl Group {
    const ID: &str = "bench-large";

    /// The broker must have an initial rebalance delay, so that all members join the first generation.
    pub(crate) fn of(server: &Server, size: usize) -> Result<Self> {
        let mut members = join(server, Self::ID, size)?;
        complete_rebalance(&mut members)?;
        Ok(Self(members))
    }

    /// Has one more member join, and all others rejoin.
    pub(crate) fn grow(&mut self, server: &Server) -> Result<()> {
        self.add(Member::connect(server, Self::ID)?)
    }

    /// Has the last member leave, and all others rejoin.
    pub(crate) fn shrink(&mut self) -> Result<()> {
        if let Some(mut last) = self.0.pop() {
            let request = LeaveGroupRequest::default()
                .with_group_id(last.group.clone())
                .with_member_id(last.id.clone());
            check_error_code("LeaveGroup", last.client.call(2, &request)?.error_code)?;
        }
        self.rejoin()?;
        complete_rebalance(&mut self.0)
    }

    fn add(&mut self, mut last: Member) -> Result<()> {
        last.send_join()?;
        self.rejoin()?;
        self.0.push(last);
        complete_rebalance(&mut self.0)
    }

    fn rejoin(&mut self) -> Result<()> {
        for member in &mut self.0 {
            while member.heartbeat()? != REBALANCE_IN_PROGRESS {}
            member.send_join()?;
        }
        Ok(())
    }
}

/// Creates many small groups, with a committed offset for each member.
pub(crate) fn many(
    server: &Server,
    count: usize,
    members: usize,
) -> Result<(Vec<Client>, Duration)> {
    let start = now();
    let mut groups = Vec::new();
    for group in 0..count {
        groups.push(join(server, &format!("bench-group-{group}"), members)?);
    }
    let mut all = Vec::new();
    for mut members in groups {
        complete_rebalance(&mut members)?;
        for (partition, member) in members.iter_mut().enumerate() {
            member.commit(partition as i32)?;
        }
        all.extend(connections(members));
    }
    Ok((all, now() - start))
}

/// Members that have sent JoinGroup but not received the response.
fn join(server: &Server, group: &str, count: usize) -> Result<Vec<Member>> {
    let mut members: Vec<Member> = (0..count)
        .map(|_| Member::connect(server, group))
        .collect::<Result<_>>()?;
    members.iter_mut().try_for_each(Member::send_join)?;
    Ok(members)
}

/// Completes a rebalance after all members have sent JoinGroup.
fn complete_rebalance(members: &mut [Member]) -> Result<()> {
    let mut joined = Vec::with_capacity(members.len());
    for member in members.iter_mut() {
        joined.push(member.receive_join()?);
    }
    for (member, joined) in members.iter_mut().zip(&joined) {
        member.send_sync(joined)?;
    }
    members.iter_mut().try_for_each(Member::receive_sync)
}

fn connections(members: Vec<Member>) -> Vec<Client> {
    members.into_iter().map(|member| member.client).collect()
}

struct Member {
    client: Client,
    group: GroupId,
    id: StrBytes,
    generation: i32,
}

impl Member {
    /// Connects and gets a member id.
    fn connect(server: &Server, group: &str) -> Result<Self> {
        let mut client = Client::connect(server.address)?;
        await_coordinator(&mut client, group)?;
        let mut member = Self {
            client,
            group: GroupId(StrBytes::from_string(group.to_owned())),
            id: StrBytes::default(),
            generation: -1,
        };
        loop {
            member.send_join()?;
            let response = member.client.receive::<JoinGroupRequest>(JOIN_VERSION)?;
            match response.error_code {
                MEMBER_ID_REQUIRED => {
                    member.id = response.member_id;
                    return Ok(member);
                }
                code if is_starting(code) => std::thread::sleep(Duration::from_millis(5)),
                code => check_error_code("JoinGroup", code)?,
            }
        }
    }

    fn send_join(&mut self) -> Result<()> {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str("range"))
            .with_metadata(Bytes::from_static(METADATA));
        let request = JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_session_timeout_ms(45_000)
            .with_rebalance_timeout_ms(60_000)
            .with_member_id(self.id.clone())
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_protocols(vec![protocol]);
        self.client.send(JOIN_VERSION, &request)
    }

    fn receive_join(&mut self) -> Result<JoinGroupResponse> {
        let response = self.client.receive::<JoinGroupRequest>(JOIN_VERSION)?;
        check_error_code("JoinGroup", response.error_code)?;
        self.generation = response.generation_id;
        Ok(response)
    }

    /// Only the leader sends an assignment, for all members.
    fn send_sync(&mut self, joined: &JoinGroupResponse) -> Result<()> {
        let assigned = joined.members.iter().map(|member| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(Bytes::from_static(METADATA))
        });
        let request = SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_protocol_type(Some(StrBytes::from_static_str("consumer")))
            .with_protocol_name(Some(StrBytes::from_static_str("range")))
            .with_assignments(assigned.collect());
        self.client.send(SYNC_VERSION, &request)
    }

    fn receive_sync(&mut self) -> Result<()> {
        let response = self.client.receive::<SyncGroupRequest>(SYNC_VERSION)?;
        check_error_code("SyncGroup", response.error_code)
    }

    fn heartbeat(&mut self) -> Result<i16> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        match self.client.call(HEARTBEAT_VERSION, &request)?.error_code {
            REBALANCE_IN_PROGRESS => Ok(REBALANCE_IN_PROGRESS),
            code => check_error_code("Heartbeat", code).map(|()| code),
        }
    }

    fn commit(&mut self, partition: i32) -> Result<()> {
        let offset = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(1);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![offset]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        let response = self.client.call(COMMIT_VERSION, &request)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| check_error_code("OffsetCommit", partition.error_code))
    }
}
