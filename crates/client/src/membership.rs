//! Membership in a consumer group with the classic group protocol: members join, the group leader assigns the
//! partitions, and heartbeats tell when the group rebalances.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, TopicPartition};
use ottla_protocol::kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use ottla_protocol::messages::consumer_protocol_assignment::TopicPartition as AssignedTopic;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use ottla_runtime::computation::in_order::InOrder;

use super::cluster::{Client, TIMEOUT, topic_name};
use super::error::{ClientError, check};
use super::groups::{GroupMember, group_id};
use super::retry::Retry;

/// After this time without a heartbeat, a member is out of the group (`session.timeout.ms`).
const SESSION: Duration = Duration::from_secs(45);
/// How long the group waits for its members when it rebalances (`max.poll.interval.ms`).
const REBALANCE: Duration = Duration::from_secs(60);
/// Time between two heartbeats (`heartbeat.interval.ms`).
pub const HEARTBEAT: Duration = Duration::from_secs(3);
/// The strategy that every client knows.
const RANGE: &str = "range";
/// Version of subscriptions and assignments.
const CONSUMER_PROTOCOL: i16 = 0;
/// The newest versions that add nothing this client would have to fill in.
const JOIN_VERSION: i16 = 5;
const SYNC_VERSION: i16 = 3;
const HEARTBEAT_VERSION: i16 = 3;
const LEAVE_VERSION: i16 = 2;

/// A member of a classic consumer group.
pub struct Membership<'a> {
    client: &'a Client,
    group: String,
    topics: Vec<String>,
    /// Sent with the subscription; see [`Self::subscribe`].
    user_data: Option<Bytes>,
    member: GroupMember,
    assigned: BTreeSet<TopicPartition>,
}

impl<'a> Membership<'a> {
    /// Join a group to read its part of `topics`.
    ///
    /// # Errors
    /// Fails when the group has members of another kind, or the user may not join.
    pub async fn join(
        client: &'a Client,
        group: &str,
        topics: &[String],
    ) -> Result<Self, ClientError> {
        let mut membership = Self::new(client, group);
        membership.topics = topics.to_vec();
        membership.rejoin().await?;
        Ok(membership)
    }

    /// A member that has not joined yet, and has no topics.
    pub fn new(client: &'a Client, group: &str) -> Self {
        Self {
            client,
            group: group.to_owned(),
            topics: Vec::new(),
            user_data: None,
            member: GroupMember::NONE,
            assigned: BTreeSet::new(),
        }
    }

    /// Sets the topics for the next [`Self::rejoin`]. A group only rebalances for a member whose subscription has changed,
    /// unless that is its leader. So `fingerprint` is sent with it, and has to change when partitions are added.
    pub fn subscribe(&mut self, topics: Vec<String>, fingerprint: Vec<u8>) {
        (self.topics, self.user_data) = (topics, Some(fingerprint.into()));
    }

    /// The name of the group.
    pub fn group(&self) -> &str {
        &self.group
    }

    /// The member, for commits.
    pub fn member(&self) -> &GroupMember {
        &self.member
    }

    /// The partitions that this member reads.
    pub fn assigned(&self) -> &BTreeSet<TopicPartition> {
        &self.assigned
    }

    /// Join again, and get partitions anew.
    ///
    /// # Errors
    /// See [`Self::join`].
    pub async fn rejoin(&mut self) -> Result<(), ClientError> {
        let mut retry = Retry::within(TIMEOUT);
        loop {
            match self.try_join().await {
                Ok(()) => return Ok(()),
                Err(error) => match error.code() {
                    Some(ResponseError::MemberIdRequired) => {}
                    Some(ResponseError::UnknownMemberId | ResponseError::IllegalGeneration) => {
                        self.member = GroupMember::NONE;
                    }
                    // Others are joining as well; the group limits how long that takes.
                    Some(ResponseError::RebalanceInProgress) => {}
                    _ => retry.after(error).await?,
                },
            }
        }
    }

    async fn try_join(&mut self) -> Result<(), ClientError> {
        let coordinator = self.client.coordinator(&self.group).await?;
        let topics = self
            .topics
            .iter()
            .map(|topic| StrBytes::from_string(topic.clone()));
        let subscription = ConsumerProtocolSubscription::default()
            .with_topics(topics.collect())
            .with_user_data(self.user_data.clone());
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str(RANGE))
            .with_metadata(encode(&subscription)?);
        let request = JoinGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_session_timeout_ms(milliseconds(SESSION))
            .with_rebalance_timeout_ms(milliseconds(REBALANCE))
            .with_member_id(self.member.id.clone())
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_protocols(vec![protocol]);
        let joined = coordinator
            .send(&request, JOIN_VERSION, REBALANCE + TIMEOUT)?
            .await?;
        if !joined.member_id.is_empty() {
            self.member.id = joined.member_id.clone();
        }
        let what = format!("group {}", self.group);
        if joined.error_code == ResponseError::InconsistentGroupProtocol.code() {
            let message =
                "its members use another protocol or assignor; this client supports only `range`";
            let message = StrBytes::from_static_str(message);
            return check(joined.error_code, Some(&message), what);
        }
        check(joined.error_code, None, &what)?;
        self.member.generation = joined.generation_id;
        let assignments = match joined.leader == joined.member_id {
            true => self.assign(joined).await?,
            false => Vec::new(),
        };
        let request = SyncGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id(self.member.generation)
            .with_member_id(self.member.id.clone())
            .with_assignments(assignments);
        let synced = coordinator
            .send(&request, SYNC_VERSION, REBALANCE + TIMEOUT)?
            .await?;
        check(synced.error_code, None, &what)?;
        self.assigned = assigned_partitions(synced.assignment).into_iter().collect();
        Ok(())
    }

    /// Assign the partitions of all topics that members have subscribed to.
    async fn assign(
        &self,
        joined: JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        let members = joined.members.into_iter().map(|member| {
            let topics = subscribed_topics(member.metadata);
            (member.member_id.to_string(), topics)
        });
        let members: BTreeMap<String, BTreeSet<String>> = members.collect::<BTreeMap<_, _>>();
        let topics = members.values().flatten().cloned().distinct();
        let metadata = self.client.metadata(Some(&topics), false).await?;
        let counts = metadata.topics.into_iter().map(|topic| {
            let name = topic.name.unwrap_or_default().0.to_string();
            (name, topic.partitions.len())
        });
        let assigned = assign_ranges(&members, &counts.collect::<BTreeMap<_, _>>());
        let assignments = assigned.into_iter().map(|(member, topics)| {
            let topics = topics.into_iter().map(|(topic, partitions)| {
                AssignedTopic::default()
                    .with_topic(topic_name(&topic))
                    .with_partitions(partitions)
            });
            let assignment =
                ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect());
            Ok(SyncGroupRequestAssignment::default()
                .with_member_id(StrBytes::from_string(member))
                .with_assignment(encode(&assignment)?))
        });
        assignments.collect()
    }

    /// Tell the group that this member is there. `false` if it has to join again.
    ///
    /// # Errors
    /// Fails when the coordinator does not answer for too long.
    pub async fn heartbeat(&self) -> Result<bool, ClientError> {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id(self.member.generation)
            .with_member_id(self.member.id.clone());
        let outcome = Retry::within(TIMEOUT).run(async || {
            let coordinator = self.client.coordinator(&self.group).await?;
            let response = coordinator.call(&request, HEARTBEAT_VERSION).await?;
            check(response.error_code, None, format!("group {}", self.group))
        });
        match outcome.await {
            Ok(()) => Ok(true),
            Err(error) if is_out(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Leave the group, so that others need not wait until this member is missed.
    ///
    /// # Errors
    /// Fails when the coordinator does not answer.
    pub async fn leave(self) -> Result<(), ClientError> {
        if self.member.id.is_empty() {
            return Ok(());
        }
        let request = LeaveGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(self.member.id.clone());
        let coordinator = self.client.coordinator(&self.group).await?;
        coordinator.call(&request, LEAVE_VERSION).await.map(drop)
    }
}

/// Whether the group goes on without this member, or in another generation.
pub fn is_out(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(
            ResponseError::RebalanceInProgress
                | ResponseError::UnknownMemberId
                | ResponseError::IllegalGeneration
        )
    )
}

fn milliseconds(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

/// A subscription or assignment, with its version in front.
fn encode(message: &impl Encodable) -> Result<Bytes, ClientError> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(CONSUMER_PROTOCOL);
    let encoded = message.encode(&mut bytes, CONSUMER_PROTOCOL);
    encoded.map_err(|error| ClientError::Unencodable(error.to_string()))?;
    Ok(bytes.freeze())
}

/// The topics in a subscription. Later versions only have more fields at the end.
fn subscribed_topics(bytes: Bytes) -> BTreeSet<String> {
    let mut body = bytes.slice(bytes.len().min(2)..);
    let subscription = ConsumerProtocolSubscription::decode(&mut body, CONSUMER_PROTOCOL);
    let topics = subscription.map(|subscription| subscription.topics);
    let topics = topics.unwrap_or_default().into_iter();
    topics.map(|topic| topic.to_string()).collect()
}

/// The partitions in an assignment. Groups of other programs than consumers have other data there.
pub fn assigned_partitions(bytes: Bytes) -> Vec<TopicPartition> {
    decode_assigned_partitions(&bytes).unwrap_or_default()
}

/// As [`assigned_partitions`], but `None` if `bytes` are no assignment.
pub fn decode_assigned_partitions(bytes: &Bytes) -> Option<Vec<TopicPartition>> {
    let mut body = bytes.slice(bytes.len().min(2)..);
    let assignment = ConsumerProtocolAssignment::decode(&mut body, CONSUMER_PROTOCOL).ok()?;
    let topics = assignment.assigned_partitions.into_iter();
    let partitions = topics.flat_map(|topic| {
        let name = topic.topic.0.to_string();
        let partitions = topic.partitions.into_iter();
        partitions.map(move |partition| TopicPartition {
            topic: name.clone(),
            partition: PartitionIndex(partition),
        })
    });
    Some(partitions.collect())
}

/// Partitions by topic.
type Ranges = BTreeMap<String, Vec<i32>>;

/// Give each member a range of each topic that it has subscribed to; the first members get one more if it does not work out
/// evenly (`RangeAssignor`).
fn assign_ranges(
    members: &BTreeMap<String, BTreeSet<String>>,
    counts: &BTreeMap<String, usize>,
) -> BTreeMap<String, Ranges> {
    let mut assigned: BTreeMap<String, Ranges> = members
        .keys()
        .map(|member| (member.clone(), Ranges::new()))
        .collect::<BTreeMap<_, _>>();
    for (topic, count) in counts {
        let subscribed: Vec<_> = members
            .iter()
            .filter(|(_, topics)| topics.contains(topic))
            .map(|(member, _)| member)
            .collect();
        let mut first = 0;
        for (index, member) in subscribed.iter().enumerate() {
            let extra = usize::from(index < count % subscribed.len());
            let end = first + count / subscribed.len() + extra;
            if let Some(ranges) = assigned.get_mut(*member).filter(|_| end > first) {
                let partitions = (first..end).filter_map(|partition| i32::try_from(partition).ok());
                ranges.insert(topic.clone(), partitions.collect());
            }
            first = end;
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn every_partition_has_one_reader() {
        let members = BTreeMap::from([
            ("a".to_owned(), set(&["one", "two"])),
            ("b".to_owned(), set(&["one"])),
            ("c".to_owned(), set(&["one", "gone"])),
        ]);
        let counts = BTreeMap::from([
            ("one".to_owned(), 4),
            ("two".to_owned(), 2),
            ("gone".to_owned(), 0),
        ]);
        let assigned = assign_ranges(&members, &counts);
        assert_eq!(
            assigned["a"],
            Ranges::from([("one".into(), vec![0, 1]), ("two".into(), vec![0, 1])])
        );
        assert_eq!(assigned["b"], Ranges::from([("one".into(), vec![2])]));
        assert_eq!(assigned["c"], Ranges::from([("one".into(), vec![3])]));
        let few = assign_ranges(&members, &BTreeMap::from([("one".to_owned(), 1)]));
        assert!(few["b"].is_empty() && few["c"].is_empty());
    }

    #[test]
    fn subscriptions_and_assignments_come_back() {
        let topics = vec![StrBytes::from_static_str("t")];
        let subscription = ConsumerProtocolSubscription::default().with_topics(topics);
        assert_eq!(
            subscribed_topics(encode(&subscription).unwrap()),
            set(&["t"])
        );
        let topic = AssignedTopic::default()
            .with_topic(topic_name("t"))
            .with_partitions(vec![1, 3]);
        let assignment =
            ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic]);
        let partitions = assigned_partitions(encode(&assignment).unwrap());
        let names: Vec<_> = partitions.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["t-1", "t-3"]);
        assert!(assigned_partitions(Bytes::new()).is_empty());
        assert!(assigned_partitions(Bytes::from_static(b"\0\0\x7f\xff\xff")).is_empty());
    }
}
