//! TxnOffsetCommit, versions 0-6: commits a group's offsets within a transaction (KIP-98).
//!
//! *Behaviour*: the offsets are stored immediately, and take effect with the marker that commits the transaction.
//!
//! *Versions*: v2 adds leader epochs (KIP-320); v3 the member, so that a replaced member is fenced (KIP-447); v4 supports
//! TRANSACTION_ABORTABLE; v5 adds the group's partition to the transaction implicitly (KIP-890); v6 topic ids, and the
//! errors of OffsetCommit for unknown groups and stale member epochs (KIP-1319).

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::txn_offset_commit as by_id;
use ottla_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence};
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::group_request::{OffsetTopics, ask};
use super::topic_ids::{self, RequestedIds, text};
use super::transaction_request::{begin_writes, producer};
use super::{Api, Errors, Handler, ThrottleTime};
use crate::broker::Broker;
use crate::coordinator::group::message::{GroupRequest, GroupResponse};
use crate::coordinator::group::transactional_offsets::error_response;
use crate::coordinator::shard::TransactionalProducer;
use crate::coordinator::transaction::verification::{
    AddPartition, append_refusal, offset_commit_error,
};
use crate::metadata::topic_name::OFFSETS_TOPIC;
use crate::request::RequestContext;
use crate::security::{Operation, Resource};

/// First version that implicitly adds the group's partition to the transaction.
const IMPLICIT_ADD_FROM: i16 = 5;
/// First version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 4;

/// First version with topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH.
const TOPIC_IDS_FROM: i16 = 6;

/// The entry in [`super::APIS`].
pub(super) const API: Api = super::api_with_new_type::<TxnOffsetCommit, TxnOffsetCommitById>();

/// The TxnOffsetCommit API with topic names.
#[derive(Debug)]
pub(super) struct TxnOffsetCommit;

impl Handler for TxnOffsetCommit {
    type Request = TxnOffsetCommitRequest;
    const NAME: &'static str = "TxnOffsetCommit";
    const VERSIONS: RangeInclusive<i16> = 0..=5;
    const ERRORS: Errors<Self> = |response, errors| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        errors.add_all(partitions.map(|partition| partition.error_code));
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        mut request: TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        let (id, group) = (&request.transactional_id, &request.group_id);
        if !broker.authorize(context, Operation::Write, Resource::TransactionalId(id)) {
            return error_response(&request, ResponseError::TransactionalIdAuthorizationFailed);
        }
        if !broker.authorize(context, Operation::Read, Resource::Group(group)) {
            return error_response(&request, ResponseError::GroupAuthorizationFailed);
        }
        let image = broker.metadata().image();
        let names = request.topics.iter().map(|topic| &topic.name);
        let topics = OffsetTopics::find(broker, context, &image, names, version >= TOPIC_IDS_FROM);
        request
            .topics
            .retain(|topic| topics.is_in_response(&topic.name, topic.partitions.len()));
        let mut known = request.clone();
        keep_known(&topics, &mut known);
        if known.topics.is_empty() {
            return in_order(&request, &topics, &TxnOffsetCommitResponse::default());
        }
        let response = match commit(broker, version, &known).await {
            Ok(response) => response,
            Err(error) => error_response(&known, for_client(error, version)),
        };
        let mut response = in_order(&request, &topics, &response);
        if version < TOPIC_IDS_FROM {
            for partition in response
                .topics
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions)
            {
                partition.error_code = before_topic_ids(partition.error_code);
            }
        }
        response
    }
}

/// The TxnOffsetCommit API with topic ids.
#[derive(Debug)]
pub(super) struct TxnOffsetCommitById;

impl Handler for TxnOffsetCommitById {
    type Request = by_id::TxnOffsetCommitRequest;
    const NAME: &'static str = TxnOffsetCommit::NAME;
    const VERSIONS: RangeInclusive<i16> = TOPIC_IDS_FROM..=6;
    const ERRORS: Errors<Self> = |response, errors| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        errors.add_all(partitions.map(|partition| partition.error_code));
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: by_id::TxnOffsetCommitRequest,
    ) -> by_id::TxnOffsetCommitResponse {
        let image = broker.metadata().image();
        let topics: Vec<_> = (request.topics.iter())
            .map(|topic| {
                TxnOffsetCommitRequestTopic::default()
                    .with_name(topic_ids::name(&image, topic.topic_id))
                    .with_partitions(topic.partitions.iter().map(named).collect())
            })
            .collect();
        let ids = request.topics.iter().map(|topic| topic.topic_id);
        let mut ids = RequestedIds::new(topics.iter().map(|topic| topic.name.clone()).zip(ids));
        let named = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&request.transactional_id).into())
            .with_group_id(text(&request.group_id).into())
            .with_producer_id(request.producer_id.into())
            .with_producer_epoch(request.producer_epoch)
            .with_generation_id(request.generation_id_or_member_epoch)
            .with_member_id(text(&request.member_id))
            .with_group_instance_id(request.group_instance_id.as_deref().map(text))
            .with_topics(topics);
        let response = TxnOffsetCommit::handle(broker, context, version, named).await;
        let topics =
            response.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    by_id::TxnOffsetCommitResponsePartition {
                        partition_index: partition.partition_index,
                        error_code: partition.error_code,
                    }
                });
                by_id::TxnOffsetCommitResponseTopic {
                    topic_id: ids.next(&topic.name),
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            });
        by_id::TxnOffsetCommitResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

fn named(partition: &by_id::TxnOffsetCommitRequestPartition) -> TxnOffsetCommitRequestPartition {
    TxnOffsetCommitRequestPartition::default()
        .with_partition_index(partition.partition_index)
        .with_committed_offset(partition.committed_offset)
        .with_committed_leader_epoch(partition.committed_leader_epoch)
        .with_committed_metadata(partition.committed_metadata.as_deref().map(text))
}

/// Replace an error code that clients of earlier versions do not expect.
fn before_topic_ids(code: i16) -> i16 {
    match ResponseError::try_from_code(code) {
        Some(ResponseError::GroupIdNotFound | ResponseError::StaleMemberEpoch) => {
            ResponseError::IllegalGeneration.code()
        }
        _ => code,
    }
}

async fn commit(
    broker: &Broker,
    version: i16,
    request: &TxnOffsetCommitRequest,
) -> Result<TxnOffsetCommitResponse, ResponseError> {
    if request.group_id.is_empty() {
        return Err(ResponseError::InvalidGroupId);
    }
    if request.transactional_id.is_empty() {
        return Err(ResponseError::InvalidRequest);
    }
    let groups = broker.groups();
    let shard = groups.shard_of(&request.group_id);
    let shard = shard.ok_or(ResponseError::NotCoordinator)?;
    let topic = broker.partitions().topic(OFFSETS_TOPIC);
    let topic = topic.ok_or(ResponseError::NotCoordinator)?;
    let index = PartitionIndex(i32::try_from(shard).unwrap_or(i32::MAX));
    // After NOT_LEADER_OR_FOLLOWER, clients would ask this broker again for ever.
    let partition = (topic.partition(index)).map_err(|_| ResponseError::NotCoordinator)?;
    let add = match version < IMPLICIT_ADD_FROM {
        true => AddPartition::Explicit,
        false => AddPartition::Implicit,
    };
    let producer = producer(
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let writes = [(Arc::clone(partition), Sequence::NONE)];
    let permission = begin_writes(broker, &producer, &writes, add).await.pop();
    let permission = permission.unwrap_or(Err(ResponseError::UnknownServerError))?;
    let producer = TransactionalProducer {
        id: ProducerId(request.producer_id.0),
        epoch: ProducerEpoch(request.producer_epoch),
        guard: permission.guard(),
    };
    let group_request = GroupRequest::TxnOffsetCommit(producer, request.clone());
    let response = ask(
        broker,
        &request.group_id,
        group_request,
        |response| match response {
            GroupResponse::TxnOffsetCommit(response) => Some(response),
            _ => None,
        },
    );
    let response = response.await?;
    // The offsets are one batch, so if the partition has refused it, all have the same error.
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut errors = partitions.filter_map(|one| ResponseError::try_from_code(one.error_code));
    match errors.find(|error| *error == ResponseError::InvalidTxnState) {
        Some(error) => Err(append_refusal(error)),
        None => Ok(response),
    }
}

fn for_client(error: ResponseError, version: i16) -> ResponseError {
    match offset_commit_error(error) {
        ResponseError::TransactionAbortable if version < ABORTABLE_FROM => {
            ResponseError::InvalidTxnState
        }
        error => error,
    }
}

/// Keep only the partitions whose offsets can be changed.
fn keep_known(topics: &OffsetTopics<'_>, request: &mut TxnOffsetCommitRequest) {
    for wanted in &mut request.topics {
        let name = &wanted.name;
        wanted
            .partitions
            .retain(|partition| topics.error(name, partition.partition_index).is_none());
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
}

/// Build the response in request order, from the coordinator's and the errors of partitions that were not sent to it.
fn in_order(
    request: &TxnOffsetCommitRequest,
    topics: &OffsetTopics<'_>,
    response: &TxnOffsetCommitResponse,
) -> TxnOffsetCommitResponse {
    let mut codes = HashMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let key = (topic.name.as_str(), partition.partition_index);
            codes.insert(key, partition.error_code);
        }
    }
    let mut ordered = error_response(request, ResponseError::UnknownTopicOrPartition);
    for topic in &mut ordered.topics {
        for partition in &mut topic.partitions {
            let key = (topic.name.as_str(), partition.partition_index);
            if let Some(code) = codes.get(&key) {
                partition.error_code = *code;
            } else if let Some(error) = topics.error(&topic.name, partition.partition_index) {
                partition.error_code = error.code();
            }
        }
    }
    ordered
}
