//! TxnOffsetCommit, versions 0-6: commits a group's offsets within a transaction (KIP-98).
//!
//! *Behaviour*: the offsets are stored immediately, and take effect with the marker that commits the transaction.
//!
//! *Versions*: v2 adds leader epochs (KIP-320); v3 the member, so that a replaced member is fenced (KIP-447); v4 supports
//! TRANSACTION_ABORTABLE; v5 adds the group's partition to the transaction implicitly (KIP-890); v6 topic ids, and the
//! errors of OffsetCommit for unknown groups and stale member epochs (KIP-1319).

use std::mem;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_config::topic_name::OFFSETS_TOPIC;
use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_coordinator::shard::TransactionalProducer;
use ottla_coordinator::transaction::verification::{
    AddPartition, append_refusal, offset_commit_error,
};
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence};
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use ottla_security::{Operation, Resource};

use super::group_request::{ask, before_commit, offsets_of};
use super::offset_topics::OffsetTopics;
use super::outcomes::{About, NO_MESSAGE, copy, either};
use super::transaction_request::{EMPTY_ID, begin_writes, producer};
use super::{Errors, Handler, ThrottleTime};

/// First version that implicitly adds the group's partition to the transaction.
const IMPLICIT_ADD_FROM: i16 = 5;
/// First version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 4;

/// First version with topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH.
const TOPIC_IDS_FROM: i16 = 6;

/// The TxnOffsetCommit API.
#[derive(Debug)]
pub(super) struct TxnOffsetCommit;

impl Handler for TxnOffsetCommit {
    type Request = TxnOffsetCommitRequest;
    const NAME: &'static str = "TxnOffsetCommit";
    const VERSIONS: RangeInclusive<i16> = 0..=6;
    const ERRORS: Errors<Self> = |response, errors| {
        for topic in &response.topics {
            for it in &topic.partitions {
                errors.partition(
                    either(&topic.name, topic.topic_id),
                    it.partition_index,
                    it.error_code,
                    NO_MESSAGE,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About {
            transactional_id: Some(copy(&request.transactional_id)),
            instance_id: request.group_instance_id.as_deref().map(copy),
            ..About::group(&request.group_id)
        }
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        let (known, mut response) = sort_out(broker, context, version, request);
        if known.topics.is_empty() {
            return response;
        }
        let (codes, error) = match commit(broker, version, known).await {
            Ok(codes) => (codes, ResponseError::UnknownServerError),
            Err(error) => (Vec::new(), for_client(error, version)),
        };
        let mut codes = codes.into_iter();
        let partitions = (response.topics.iter_mut()).flat_map(|topic| &mut topic.partitions);
        for sent in partitions.filter(|partition| partition.error_code == 0) {
            let code = codes.next().unwrap_or(error.code());
            sent.error_code = match version < TOPIC_IDS_FROM {
                true => before_topic_ids(code),
                false => code,
            };
        }
        response
    }
}

/// The request for the coordinator, with the offsets that can be changed, and a response in which the others have their
/// error.
fn sort_out(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    mut request: TxnOffsetCommitRequest,
) -> (TxnOffsetCommitRequest, TxnOffsetCommitResponse) {
    let (id, group) = (&request.transactional_id, &request.group_id);
    let refusal = if !broker.authorize(context, Operation::Write, Resource::TransactionalId(id)) {
        Some(ResponseError::TransactionalIdAuthorizationFailed)
    } else if !broker.authorize(context, Operation::Read, Resource::Group(group)) {
        Some(ResponseError::GroupAuthorizationFailed)
    } else {
        None
    };
    let image = broker.metadata().image();
    let mut topics = OffsetTopics::new(broker, context, &image, version >= TOPIC_IDS_FROM, refusal);
    let mut response = TxnOffsetCommitResponse::default();
    request.topics.retain_mut(|wanted| {
        let partitions = mem::take(&mut wanted.partitions);
        let checked = topics.check(&wanted.name, wanted.topic_id, partitions, |it| {
            it.partition_index
        });
        if let Some(codes) = checked.error_codes {
            let result = |(index, code)| {
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(index)
                    .with_error_code(code)
            };
            response.topics.push(
                TxnOffsetCommitResponseTopic::default()
                    .with_name(wanted.name.clone())
                    .with_topic_id(wanted.topic_id)
                    .with_partitions(codes.into_iter().map(result).collect()),
            );
        }
        let Some((topic, partitions)) = checked.accepted else {
            return false;
        };
        // The coordinator stores both, and the request has only one of them.
        wanted.name = copy(topic.name()).into();
        wanted.topic_id = topic.id().0;
        wanted.partitions = partitions;
        true
    });
    (request, response)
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

/// The error code of each partition, in the order of the request.
async fn commit(
    broker: &Broker,
    version: i16,
    request: TxnOffsetCommitRequest,
) -> Result<Vec<i16>, ResponseError> {
    if request.group_id.is_empty() {
        return Err(ResponseError::InvalidGroupId);
    }
    if request.transactional_id.is_empty() {
        return Err(invalid_request(EMPTY_ID));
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
    let group = request.group_id.clone();
    before_commit(broker, &group, &offsets_of!(request)).await;
    let request = GroupRequest::TxnOffsetCommit(producer, request);
    let response = ask(broker, &group, request, |response| match response {
        GroupResponse::TxnOffsetCommit(response) => Some(response),
        _ => None,
    });
    let response = response.await?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let codes: Vec<_> = partitions.map(|partition| partition.error_code).collect();
    // The offsets are one batch, so if the partition has refused it, all have the same error.
    match codes.contains(&ResponseError::InvalidTxnState.code()) {
        true => Err(append_refusal(ResponseError::InvalidTxnState)),
        false => Ok(codes),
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
