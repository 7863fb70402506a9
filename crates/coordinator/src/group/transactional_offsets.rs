//! Offsets committed in a transaction (KIP-98, KIP-447): TxnOffsetCommit, and the transaction marker that commits or
//! discards them.

use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use ottla_protocol::record::EndTxnMarker;

use super::message::{AfterAppend, GroupResponse};
use super::{Group, GroupShard, offsets};
use crate::shard::{Effect, ReplyTo, TransactionalProducer};

impl GroupShard {
    /// Handle TxnOffsetCommit: commit offsets as part of the producer's transaction.
    pub(super) fn commit_transactional(
        &mut self,
        producer: TransactionalProducer,
        request: &TxnOffsetCommitRequest,
        reply_to: ReplyTo,
    ) {
        if let Err(error) = self.check_transactional_commit(request) {
            let response = error_response(request, error);
            self.shard.reply(reply_to, response);
            return;
        }
        if let Some((group, shard)) = self.classic(&request.group_id) {
            group.reschedule_heartbeat_on_commit(&request.member_id, shard);
        }
        let plain = plain_commit(request);
        let (records, response) = offsets::commit(&self.shard.config, self.shard.now.wall, &plain);
        let response = GroupResponse::from(transactional_response(&response));
        if records.is_empty() {
            self.shard.reply(reply_to, response);
            return;
        }
        self.shard.effects.push_back(Effect::AppendTransactional {
            producer,
            records,
            then: AfterAppend::Reply(reply_to, Box::new(response)),
        });
    }

    /// Write a transaction marker to the shard's partition.
    pub(super) fn end_transaction(
        &mut self,
        producer: TransactionalProducer,
        marker: EndTxnMarker,
        reply_to: ReplyTo,
    ) {
        self.shard.effects.push_back(Effect::AppendMarker {
            producer,
            marker,
            then: AfterAppend::Reply(reply_to, Box::new(GroupResponse::EndTransaction(Ok(())))),
        });
    }

    /// Validate a TxnOffsetCommit like an OffsetCommit.
    fn check_transactional_commit(
        &self,
        request: &TxnOffsetCommitRequest,
    ) -> Result<(), ResponseError> {
        if request.group_id.is_empty() {
            return Err(ResponseError::InvalidGroupId);
        }
        let generation = request.generation_id_or_member_epoch;
        match self.groups.get(&**request.group_id) {
            Some(Group::Classic(group)) => {
                let instance_id = request.group_instance_id.as_deref();
                group.check_offset_commit(&request.member_id, instance_id, generation, true)
            }
            // Before version 3 the request has no member id.
            Some(Group::Consumer(_) | Group::Streams(_))
                if generation < 0 && request.member_id.is_empty() =>
            {
                Ok(())
            }
            Some(Group::Consumer(group)) => group.check_offset_commit(
                &request.member_id,
                generation,
                i16::MAX,
                partitions(request),
                &*self.shard.topics,
            ),
            Some(Group::Streams(group)) => {
                group.check_offset_commit(&request.member_id, generation, partitions(request))
            }
            Some(Group::Share(_)) => Err(ResponseError::GroupIdNotFound),
            None if generation < 0 => Ok(()),
            None => Err(ResponseError::GroupIdNotFound),
        }
    }
}

fn partitions(request: &TxnOffsetCommitRequest) -> impl Iterator<Item = (&str, i32)> {
    let topics = request.topics.iter();
    topics.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| (&**topic.name, partition.partition_index))
    })
}

fn plain_commit(request: &TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_committed_metadata(partition.committed_metadata.clone())
        });
        OffsetCommitRequestTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    OffsetCommitRequest::default()
        .with_group_id(request.group_id.clone())
        .with_member_id(StrBytes::default())
        .with_retention_time_ms(-1)
        .with_topics(topics.collect())
}

fn transactional_response(response: &OffsetCommitResponse) -> TxnOffsetCommitResponse {
    let topics = response.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(partition.error_code)
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

/// A TxnOffsetCommit response with the same error for every partition.
pub(crate) fn error_response(
    request: &TxnOffsetCommitRequest,
    error: ResponseError,
) -> TxnOffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
