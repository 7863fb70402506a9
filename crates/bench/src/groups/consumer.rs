//! Members of groups with the consumer protocol (KIP-848).

use std::time::Duration;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, OffsetCommitRequest, TopicName,
};
use uuid::Uuid;

use super::{LARGE, PARTITIONS, TOPIC, await_coordinator, is_starting};
use crate::client::{Client, check_error_code};
use crate::clock::now;
use crate::error::{BenchError, Result};
use crate::request::topic_name;
use crate::server::Server;

const VERSION: i16 = 1;
const COMMIT_VERSION: i16 = 9;
const GROUP: &str = "bench-large";
/// Timeout for a rebalance.
const LIMIT: Duration = Duration::from_secs(60);

/// Adds a member to a stable group. Returns the time from its first heartbeat until all partitions are owned again and
/// all members have the same epoch.
pub(super) fn rebalance(server: &Server) -> Result<(Vec<Client>, Duration)> {
    let mut members: Vec<Member> = (0..LARGE - 1)
        .map(|number| Member::join(server, number))
        .collect::<Result<_>>()?;
    complete_rebalance(&mut members)?;
    let start = now();
    members.push(Member::join(server, LARGE - 1)?);
    complete_rebalance(&mut members)?;
    let took = now() - start;
    Ok((
        members.into_iter().map(|member| member.client).collect(),
        took,
    ))
}

/// Sends heartbeats for all members in turn until the group is stable.
fn complete_rebalance(members: &mut [Member]) -> Result<()> {
    let start = now();
    loop {
        members.iter_mut().try_for_each(Member::heartbeat)?;
        let owned: usize = members.iter().map(Member::owned).sum();
        let epoch = members.iter().map(|member| member.epoch).max();
        let is_current = |member: &Member| Some(member.epoch) == epoch;
        if owned == PARTITIONS && members.iter().all(is_current) {
            return Ok(());
        }
        if now() - start > LIMIT {
            let what = format!("only {owned} of {PARTITIONS} partitions are owned after {LIMIT:?}");
            return Err(BenchError::Server(what));
        }
    }
}

/// A member with its connection to the coordinator.
pub(crate) struct Member {
    group: GroupId,
    /// At least one. It commits offsets of the first.
    topics: Vec<TopicName>,
    client: Client,
    id: StrBytes,
    epoch: i32,
    assigned: Vec<(Uuid, Vec<i32>)>,
    /// The partitions that the member last reported as owned.
    reported: Option<Vec<(Uuid, Vec<i32>)>>,
}

impl Member {
    fn join(server: &Server, number: usize) -> Result<Self> {
        let mut client = Client::connect(server.address)?;
        await_coordinator(&mut client, GROUP)?;
        Self::join_group(client, GROUP, TOPIC, number)
    }

    /// Joins `group`, whose coordinator `client` is connected to, and subscribes to `topic`.
    pub(crate) fn join_group(
        client: Client,
        group: &str,
        topic: &str,
        number: usize,
    ) -> Result<Self> {
        let mut member = Self {
            id: StrBytes::from_string(Uuid::from_u128(number as u128 + 1).to_string()),
            ..super::Member::new(client, group, &[topic.to_owned()])
        };
        while member.epoch == 0 {
            member.heartbeat()?;
        }
        Ok(member)
    }

    /// Its partitions, in their order.
    pub(crate) fn partitions(&self) -> Vec<i32> {
        let mut all = Vec::from_iter(self.assigned.iter().flat_map(|(_, list)| list).copied());
        all.sort_unstable();
        all
    }

    /// Commits an offset for each of its partitions.
    pub(crate) fn commit(&mut self, offset_of: impl Fn(i32) -> i64) -> Result<()> {
        let offsets = self.partitions().into_iter().map(|index| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset_of(index))
        });
        let topic = OffsetCommitRequestTopic::default()
            .with_name(self.topics[0].clone())
            .with_partitions(offsets.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        let response = self.client.call(COMMIT_VERSION, &request)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| check_error_code("OffsetCommit", partition.error_code))
    }

    fn owned(&self) -> usize {
        self.assigned.iter().map(|(_, list)| list.len()).sum()
    }

    /// Reports the owned partitions if they have changed, and applies the new assignment.
    pub(crate) fn heartbeat(&mut self) -> Result<()> {
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(-1);
        if self.epoch == 0 {
            request = request
                .with_rebalance_timeout_ms(60_000)
                .with_subscribed_topic_names(Some(self.topics.clone()))
                .with_topic_partitions(Some(Vec::new()));
        } else if self.reported.as_ref() != Some(&self.assigned) {
            let owned = self.assigned.iter().map(|(topic, list)| {
                TopicPartitions::default()
                    .with_topic_id(*topic)
                    .with_partitions(list.clone())
            });
            request = request.with_topic_partitions(Some(owned.collect()));
            self.reported = Some(self.assigned.clone());
        }
        let response = self.client.call(VERSION, &request)?;
        if is_starting(response.error_code) {
            std::thread::sleep(Duration::from_millis(5));
            return Ok(());
        }
        check_error_code("ConsumerGroupHeartbeat", response.error_code)?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.assigned = topics
                .map(|topic| (topic.topic_id, topic.partitions))
                .collect();
        }
        Ok(())
    }
}

impl super::Member for Member {
    const KIND: &'static str = "consumer";

    fn new(client: Client, group: &str, topics: &[String]) -> Self {
        Self {
            group: GroupId(StrBytes::from_string(group.into())),
            topics: topics.iter().map(|name| topic_name(name)).collect(),
            client,
            id: StrBytes::from_string(Uuid::new_v4().to_string()),
            epoch: 0,
            assigned: Vec::new(),
            reported: None,
        }
    }

    fn heartbeat(&mut self) -> Result<bool> {
        let epoch = self.epoch;
        Member::heartbeat(self)?;
        let is_reported = self.reported.as_ref() == Some(&self.assigned);
        Ok(epoch == self.epoch && is_reported && self.owned() > 0)
    }

    fn epoch(&self) -> i32 {
        self.epoch
    }

    fn leave(mut self) -> Result<()> {
        self.epoch = -1;
        Member::heartbeat(&mut self)
    }
}
