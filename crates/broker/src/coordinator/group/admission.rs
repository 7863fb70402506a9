//! What a shard decides about a request before it handles it: whether it takes long, and whether its offsets fit.

use ottla_protocol::ResponseError;
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest};

use super::GroupShard;
use super::message::GroupRequest;
use super::offsets::{self, NewOffset, is_too_long};
use super::records::GroupRecord;
use crate::coordinator::shard::TransactionalProducer;

/// The record of a committed offset takes at least this, without its names and metadata, bytes.
const OFFSET_RECORD: usize = 32;
/// From this number of partitions on, a commit is a long computation.
const MANY_PARTITIONS: usize = 1_000;
/// The error for offsets that the broker has no memory for. Clients report it to the application.
const NO_ROOM: ResponseError = ResponseError::InvalidCommitOffsetSize;

/// The group that a request may change, if it is a single one.
pub(super) fn group_of(request: &GroupRequest) -> Option<&str> {
    Some(match request {
        GroupRequest::AlterShareGroupOffsets(request) => &request.group_id,
        GroupRequest::ConsumerGroupHeartbeat(_, request) => &request.group_id,
        GroupRequest::DeleteShareGroupOffsets(group, _)
        | GroupRequest::ShareStateChanged(group, _) => group,
        GroupRequest::JoinGroup(_, request) => &request.group_id,
        GroupRequest::LeaveGroup(_, request) => &request.group_id,
        GroupRequest::OffsetCommit(_, request) => &request.group_id,
        GroupRequest::ShareGroupHeartbeat(_, request) => &request.group_id,
        GroupRequest::StreamsGroupHeartbeat(_, request) => &request.group_id,
        GroupRequest::SyncGroup(request) => &request.group_id,
        GroupRequest::TxnOffsetCommit(_, request) => &request.group_id,
        _ => return None,
    })
}

impl GroupShard {
    /// Whether the request may keep the thread for long, because it or what it looks at is large. Heartbeats that change
    /// a group decide this for themselves.
    pub(super) fn is_long(&self, request: &GroupRequest) -> bool {
        let memory = &self.shard.memory;
        match request {
            GroupRequest::Heartbeat(_) | GroupRequest::EndTransaction(..) => false,
            GroupRequest::JoinGroup(..) | GroupRequest::AlterShareGroupOffsets(_) => true,
            GroupRequest::OffsetCommit(_, request) => {
                let counts = request.topics.iter().map(|topic| topic.partitions.len());
                counts.sum::<usize>() >= MANY_PARTITIONS
            }
            GroupRequest::TxnOffsetCommit(_, request) => {
                let counts = request.topics.iter().map(|topic| topic.partitions.len());
                counts.sum::<usize>() >= MANY_PARTITIONS
            }
            other => match group_of(other) {
                Some(group) => memory.is_large(group),
                None => memory.is_shard_large(),
            },
        }
    }

    /// The records and the response of a valid OffsetCommit. If memory is short, only offsets that need none are stored.
    pub(super) fn admitted_commit(
        &mut self,
        request: &OffsetCommitRequest,
    ) -> (Vec<GroupRecord>, OffsetCommitResponse) {
        let id: &str = &request.group_id;
        let max = self.shard.config.offset_metadata_max;
        let wanted = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| NewOffset {
                topic: &topic.name,
                partition: partition.partition_index,
                metadata: partition.committed_metadata.as_deref().unwrap_or_default(),
            })
        });
        let wanted = wanted.filter(|offset| !is_too_long(offset.metadata, max));
        if let Err(error) = self.check_commit_size(id, wanted.clone()) {
            return (Vec::new(), offsets::commit_error_response(request, error));
        }
        let more = self.offsets.growth(id, wanted);
        let is_admitted = self.shard.memory.admit_offsets(id, more).is_ok();
        let (mut records, mut response) =
            offsets::commit(&self.shard.config, self.shard.now.wall, request);
        if !is_admitted {
            // There is one record for each partition without an error.
            let topics = response.topics.iter_mut();
            let results = topics.flat_map(|topic| &mut topic.partitions);
            let mut results = results.filter(|result| result.error_code == 0);
            records.retain(|record| {
                let fits = self.offsets.growth(id, NewOffset::of(record)) == 0;
                if let Some(result) = results.next().filter(|_| !fits) {
                    result.error_code = NO_ROOM.code();
                }
                fits
            });
        }
        (records, response)
    }

    /// Reserve the memory of a TxnOffsetCommit. If it is short, one transaction at a time may still replace each offset.
    pub(super) fn admit_transactional(
        &mut self,
        producer: TransactionalProducer,
        request: &TxnOffsetCommitRequest,
    ) -> Result<(), ResponseError> {
        let id: &str = &request.group_id;
        let max = self.shard.config.offset_metadata_max;
        let wanted = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| NewOffset {
                topic: &topic.name,
                partition: partition.partition_index,
                metadata: partition.committed_metadata.as_deref().unwrap_or_default(),
            })
        });
        let wanted = wanted.filter(|offset| !is_too_long(offset.metadata, max));
        self.check_commit_size(id, wanted.clone())?;
        let more = self.offsets.pending_growth(producer.id, id, wanted.clone());
        let is_alone = |offset: NewOffset<'_>| {
            let mut producers = self.offsets.pending_of(id, offset.topic, offset.partition);
            producers.all(|other| other == producer.id)
        };
        if !self.shard.memory.has_room_for_offsets(id, more)
            && self.offsets.growth(id, wanted.clone()) == 0
            && wanted.clone().all(is_alone)
        {
            return Ok(());
        }
        let admitted = self.shard.memory.admit_offsets(id, more);
        admitted.map_err(|_| NO_ROOM)
    }

    /// Each record has a copy of the group id, so a small request can ask for gigabytes.
    fn check_commit_size<'a>(
        &self,
        id: &str,
        offsets: impl Iterator<Item = NewOffset<'a>>,
    ) -> Result<(), ResponseError> {
        let sizes = offsets.map(|of| OFFSET_RECORD + id.len() + of.topic.len() + of.metadata.len());
        let checked = self.shard.check_batch(id, sizes.sum());
        checked.map_err(|error| error.0)
    }
}
