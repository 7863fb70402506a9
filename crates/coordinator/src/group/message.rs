//! Requests and responses of a group shard: Kafka's messages with the client they came from.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_metadata::response_budget::ResponseBudget;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::alter_share_group_offsets::AlterShareGroupOffsetsRequest;
use ottla_protocol::declared::share_group_describe::ShareGroupDescribeResponse;
use ottla_protocol::declared::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use ottla_protocol::declared::streams_group_describe::StreamsGroupDescribeResponse;
use ottla_protocol::declared::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use ottla_protocol::ids::TopicId;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_protocol::messages::{
    ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    DeleteGroupsResponse, DescribeGroupsResponse, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest,
    ListGroupsResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, SyncGroupRequest, SyncGroupResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use ottla_protocol::record::EndTxnMarker;

use super::records::{GroupRecord, InternalTopic};
use super::sample::{SampleScope, ShardSample};
use super::share::{AlteredOffsets, DeletedOffsets, InitializeState, StateChange};
use super::timer::TimerKey;
use crate::shard::{AppendFailure, ReplyTo, TransactionalProducer};

/// The client that sent a request.
#[derive(Clone, Debug, PartialEq)]
pub struct Origin {
    /// Version of the request.
    pub version: i16,
    /// `client.id`; empty if not set.
    pub client_id: Arc<str>,
    /// Address of the client in Java's format, `/127.0.0.1`.
    pub client_host: Arc<str>,
}

/// A request to one shard. If it names several groups, all of them belong to this shard.
#[derive(Debug, PartialEq)]
pub enum GroupRequest {
    /// Describe groups of the consumer protocol.
    ConsumerGroupDescribe(Vec<Arc<str>>, ResponseBudget),
    /// Join, stay in or leave a group of the consumer protocol.
    ConsumerGroupHeartbeat(Origin, ConsumerGroupHeartbeatRequest),
    /// Delete groups and their offsets.
    DeleteGroups(Vec<Arc<str>>),
    /// Describe groups of the classic protocol.
    DescribeGroups(Origin, Vec<Arc<str>>, ResponseBudget),
    /// Write a transaction marker to the shard's partition.
    EndTransaction(TransactionalProducer, EndTxnMarker),
    /// Keep a classic member's session alive.
    Heartbeat(HeartbeatRequest),
    /// Join or rejoin a classic group.
    JoinGroup(Origin, JoinGroupRequest),
    /// Remove members from a classic group.
    LeaveGroup(Origin, LeaveGroupRequest),
    /// List the groups of the shard.
    ListGroups(Arc<GroupFilter>),
    /// Commit offsets.
    OffsetCommit(Origin, OffsetCommitRequest),
    /// Delete committed offsets.
    OffsetDelete(OffsetDeleteRequest),
    /// Fetch committed offsets of one group; the flag is `require_stable`.
    OffsetFetch(OffsetFetchRequestGroup, bool, ResponseBudget),
    /// Take the committed offsets of a topic from the trash of Ottla 0.4.
    ImportOffsets(TopicId, Vec<GroupRecord>),
    /// Collect the metrics of the shard, or of a part of it.
    Sample(SampleScope),
    /// Describe groups of the streams protocol.
    StreamsGroupDescribe(Vec<Arc<str>>, ResponseBudget),
    /// Join, stay in or leave a group of the streams protocol.
    StreamsGroupHeartbeat(Origin, StreamsGroupHeartbeatRequest),
    /// Set the offsets of a share group. The share coordinator then has to store them.
    AlterShareGroupOffsets(AlterShareGroupOffsetsRequest),
    /// Begin to delete the offsets of a share group: of the topics with these names, or all.
    DeleteShareGroupOffsets(Arc<str>, Option<Vec<String>>),
    /// Describe share groups.
    ShareGroupDescribe(Vec<Arc<str>>, ResponseBudget),
    /// Join, stay in or leave a share group.
    ShareGroupHeartbeat(Origin, ShareGroupHeartbeatRequest),
    /// The partitions in which a share group has offsets.
    SharePartitions(Arc<str>),
    /// The share coordinator has created or deleted offsets of a group.
    ShareStateChanged(Arc<str>, StateChange),
    /// Submit or fetch the assignment of a generation.
    SyncGroup(SyncGroupRequest),
    /// These topics have entered or left the trash: move their committed offsets.
    TrashChanged(Arc<[(Arc<str>, TopicId)]>),
    /// Topics with these names were deleted permanently: delete their committed offsets.
    TopicsDeleted(Arc<[Arc<str>]>),
    /// Commit offsets within a producer's transaction.
    TxnOffsetCommit(TransactionalProducer, TxnOffsetCommitRequest),
}

impl GroupRequest {
    /// The member that sends it, if that means to stay in its group.
    pub(super) fn member_id(&self) -> Option<&str> {
        Some(match self {
            Self::ConsumerGroupHeartbeat(_, it) => &it.member_id,
            Self::Heartbeat(it) => &it.member_id,
            Self::JoinGroup(_, it) => &it.member_id,
            Self::OffsetCommit(_, it) => &it.member_id,
            Self::ShareGroupHeartbeat(_, it) => &it.member_id,
            Self::StreamsGroupHeartbeat(_, it) => &it.member_id,
            Self::SyncGroup(it) => &it.member_id,
            Self::TxnOffsetCommit(_, it) => &it.member_id,
            _ => return None,
        })
    }
}

/// Filter of ListGroups. An empty filter matches everything; names are case-insensitive.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct GroupFilter {
    states: HashSet<String>,
    types: HashSet<String>,
}

impl GroupFilter {
    /// The filter of a request. It uses sets, because a request can contain any number of names.
    pub fn from_request(request: &ListGroupsRequest) -> Self {
        let lower = |text: &StrBytes| text.trim().to_lowercase();
        Self {
            states: request.states_filter.iter().map(lower).collect(),
            types: request.types_filter.iter().map(lower).collect(),
        }
    }

    /// Whether a group with this state and type is listed.
    pub fn matches(&self, state: &str, kind: &str) -> bool {
        let by_state = self.states.is_empty() || self.states.contains(&state.to_lowercase());
        by_state && (self.types.is_empty() || self.types.contains(&kind.to_lowercase()))
    }
}

/// The response to a [`GroupRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum GroupResponse {
    /// To [`GroupRequest::ConsumerGroupDescribe`].
    ConsumerGroupDescribe(ConsumerGroupDescribeResponse),
    /// To [`GroupRequest::ConsumerGroupHeartbeat`].
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    /// To [`GroupRequest::DeleteGroups`].
    DeleteGroups(DeleteGroupsResponse),
    /// To [`GroupRequest::DescribeGroups`].
    DescribeGroups(DescribeGroupsResponse),
    /// To [`GroupRequest::EndTransaction`].
    EndTransaction(Result<(), ResponseError>),
    /// To [`GroupRequest::Heartbeat`].
    Heartbeat(HeartbeatResponse),
    /// To [`GroupRequest::JoinGroup`].
    JoinGroup(JoinGroupResponse),
    /// To [`GroupRequest::LeaveGroup`].
    LeaveGroup(LeaveGroupResponse),
    /// To [`GroupRequest::ListGroups`].
    ListGroups(ListGroupsResponse),
    /// To [`GroupRequest::OffsetCommit`].
    OffsetCommit(OffsetCommitResponse),
    /// To [`GroupRequest::OffsetDelete`].
    OffsetDelete(OffsetDeleteResponse),
    /// To [`GroupRequest::OffsetFetch`].
    OffsetFetch(OffsetFetchResponseGroup),
    /// To [`GroupRequest::ImportOffsets`].
    OffsetsImported(Result<(), ResponseError>),
    /// To [`GroupRequest::Sample`].
    Sample(ShardSample),
    /// To [`GroupRequest::StreamsGroupDescribe`].
    StreamsGroupDescribe(StreamsGroupDescribeResponse),
    /// To [`GroupRequest::StreamsGroupHeartbeat`].
    StreamsGroupHeartbeat(Box<StreamsHeartbeat>),
    /// To [`GroupRequest::AlterShareGroupOffsets`].
    AlterShareGroupOffsets(Result<AlteredOffsets, ResponseError>),
    /// To [`GroupRequest::DeleteShareGroupOffsets`].
    DeleteShareGroupOffsets(Result<DeletedOffsets, ResponseError>),
    /// To [`GroupRequest::ShareGroupDescribe`].
    ShareGroupDescribe(ShareGroupDescribeResponse),
    /// To [`GroupRequest::ShareGroupHeartbeat`], with the partitions that the share coordinator has to initialize.
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse, Option<InitializeState>),
    /// To [`GroupRequest::SharePartitions`].
    SharePartitions(Vec<(TopicId, i32)>),
    /// To [`GroupRequest::ShareStateChanged`], with the group epoch; `None` if there is no such share group.
    ShareStateChanged(Result<Option<i32>, ResponseError>),
    /// To [`GroupRequest::SyncGroup`].
    SyncGroup(SyncGroupResponse),
    /// To [`GroupRequest::TopicsDeleted`] and [`GroupRequest::TrashChanged`].
    TopicsDeleted,
    /// To [`GroupRequest::TxnOffsetCommit`].
    TxnOffsetCommit(TxnOffsetCommitResponse),
}

impl GroupResponse {
    /// Turn this response into an error response, because its records could not be written.
    pub fn failed(mut self, error: ResponseError) -> Self {
        let code = error.code();
        match &mut self {
            Self::ConsumerGroupDescribe(response) => {
                for group in &mut response.groups {
                    group.error_code = code;
                }
            }
            Self::ConsumerGroupHeartbeat(response) => {
                *response = ConsumerGroupHeartbeatResponse::default().with_error_code(code);
            }
            Self::DeleteGroups(response) => {
                for result in &mut response.results {
                    result.error_code = code;
                }
            }
            Self::DescribeGroups(response) => {
                for group in &mut response.groups {
                    group.error_code = code;
                }
            }
            Self::EndTransaction(outcome) => *outcome = Err(error),
            Self::Heartbeat(response) => response.error_code = code,
            Self::JoinGroup(response) => response.error_code = code,
            Self::LeaveGroup(response) => {
                response.members.clear();
                response.error_code = code;
            }
            Self::ListGroups(response) => response.error_code = code,
            Self::OffsetCommit(response) => {
                for topic in &mut response.topics {
                    for partition in &mut topic.partitions {
                        partition.error_code = code;
                    }
                }
            }
            Self::OffsetDelete(response) => {
                response.topics.clear();
                response.error_code = code;
            }
            Self::OffsetFetch(response) => {
                response.topics.clear();
                response.error_code = code;
            }
            Self::OffsetsImported(outcome) => *outcome = Err(error),
            Self::Sample(_) | Self::TopicsDeleted => {}
            Self::StreamsGroupDescribe(response) => {
                for group in &mut response.groups {
                    group.error_code = code;
                }
            }
            Self::SharePartitions(_) => {}
            Self::AlterShareGroupOffsets(outcome) => *outcome = Err(error),
            Self::DeleteShareGroupOffsets(outcome) => *outcome = Err(error),
            Self::ShareGroupDescribe(response) => {
                for group in &mut response.groups {
                    group.error_code = code;
                }
            }
            Self::StreamsGroupHeartbeat(heartbeat) => {
                **heartbeat = StreamsHeartbeat::default();
                heartbeat.response.error_code = code;
            }
            Self::ShareGroupHeartbeat(response, initialize) => {
                *initialize = None;
                *response = ShareGroupHeartbeatResponse {
                    error_code: code,
                    ..Default::default()
                };
            }
            Self::ShareStateChanged(outcome) => *outcome = Err(error),
            Self::SyncGroup(response) => response.error_code = code,
            Self::TxnOffsetCommit(response) => {
                for topic in &mut response.topics {
                    for partition in &mut topic.partitions {
                        partition.error_code = code;
                    }
                }
            }
        }
        self
    }
}

macro_rules! into_response {
    ($($variant:ident($message:ty)),* $(,)?) => {$(
        impl From<$message> for GroupResponse {
            fn from(message: $message) -> Self {
                Self::$variant(message)
            }
        }
    )*};
}

into_response! {
    ConsumerGroupDescribe(ConsumerGroupDescribeResponse),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    DeleteGroups(DeleteGroupsResponse),
    DescribeGroups(DescribeGroupsResponse),
    Heartbeat(HeartbeatResponse),
    JoinGroup(JoinGroupResponse),
    LeaveGroup(LeaveGroupResponse),
    ListGroups(ListGroupsResponse),
    OffsetCommit(OffsetCommitResponse),
    OffsetDelete(OffsetDeleteResponse),
    OffsetFetch(OffsetFetchResponseGroup),
    Sample(ShardSample),
    StreamsGroupDescribe(StreamsGroupDescribeResponse),
    StreamsGroupHeartbeat(Box<StreamsHeartbeat>),
    SyncGroup(SyncGroupResponse),
    TxnOffsetCommit(TxnOffsetCommitResponse),
}

/// The result of a heartbeat of a streams group member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsHeartbeat {
    /// The response.
    pub response: StreamsGroupHeartbeatResponse,
    /// Internal topics of the application that have to be created.
    pub missing_topics: Vec<InternalTopic>,
}

/// A request and the response it receives once its records are appended.
pub type DeferredResponse = (ReplyTo, Box<GroupResponse>);

/// Upgrade of a classic group with members to a consumer group.
#[derive(Debug)]
pub struct Upgrade {
    /// Group id.
    pub group: Arc<str>,
    /// Timers of the classic group, to be cancelled.
    pub stale_timers: Vec<TimerKey>,
    /// Response to the heartbeat that triggered the upgrade.
    pub response: DeferredResponse,
}

/// Downgrade of a consumer group to a classic group.
#[derive(Debug)]
pub struct Downgrade {
    /// Group id.
    pub group: Arc<str>,
    /// Whether the members have to rejoin.
    pub rebalance: bool,
    /// Timers of the consumer group, to be cancelled.
    pub stale_timers: Vec<TimerKey>,
    /// Response to the request that triggered the downgrade; `None` if it was a timeout.
    pub response: Option<DeferredResponse>,
}

/// How to continue once records are appended.
#[derive(Debug)]
pub enum AfterAppend {
    /// The consumer group was downgraded to a classic one.
    Downgraded(Box<Downgrade>),
    /// The group was created: let the member join it.
    Join(Box<(Origin, JoinGroupRequest)>, ReplyTo),
    /// Do nothing.
    Nothing,
    /// Send a response.
    Reply(ReplyTo, Box<GroupResponse>),
    /// A new instance of a static member has replaced the old one without a rebalance.
    StaticMemberReplaced {
        /// Group id.
        group: Arc<str>,
        /// New member id.
        member: Arc<str>,
        /// Leader before the replacement.
        old_leader: Option<Arc<str>>,
        /// Version of the JoinGroup request.
        version: i16,
    },
    /// The leader's assignment was stored: send every member its part.
    Synced {
        /// Group id.
        group: Arc<str>,
        /// Generation of the assignment.
        generation: i32,
    },
    /// The classic group was upgraded to a consumer group.
    Upgraded(Box<Upgrade>),
}

/// The error returned to a client whose records could not be appended, as in `GroupCoordinatorService`.
pub(crate) fn append_error(failure: AppendFailure) -> ResponseError {
    match failure {
        AppendFailure::NotEnoughReplicas => ResponseError::CoordinatorNotAvailable,
        AppendFailure::NotLeader | AppendFailure::Storage => ResponseError::NotCoordinator,
        AppendFailure::TooLarge => ResponseError::UnknownServerError,
        AppendFailure::ProducerFenced => ResponseError::InvalidProducerEpoch,
        AppendFailure::CoordinatorFenced => ResponseError::TransactionCoordinatorFenced,
        AppendFailure::NotInTransaction => ResponseError::InvalidTxnState,
    }
}
