//! Requests of administrators for the offsets of a share group: AlterShareGroupOffsets and DeleteShareGroupOffsets. The
//! offsets themselves are with the share coordinator; here it is decided which to change, and recorded which topics have any.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::api_error::error_text;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use ottla_protocol::declared::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic;
use ottla_protocol::ids::TopicId;

use super::footprint::progress_bytes;
use super::group::ShareGroup;
use super::progress::{InitializeState, Progress};
use crate::group::records::GroupRecord;
use crate::group::shard_state::ShardState;
use crate::group::topics::Topics;
use crate::share::message::SharePartitionKey;

/// How to alter the offsets of a share group.
#[derive(Clone, Debug, PartialEq)]
pub struct AlteredOffsets {
    /// The response if the share coordinator accepts all offsets.
    pub response: AlterShareGroupOffsetsResponse,
    /// The offsets.
    pub initialize: InitializeState,
}

/// How to delete the offsets of a share group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeletedOffsets {
    /// The highest state epoch to delete. Members that join in the meantime begin with a higher one.
    pub state_epoch: i32,
    /// The partitions by topic, with the topic's name.
    pub topics: BTreeMap<TopicId, (Arc<str>, Vec<SharePartitionKey>)>,
    /// The results for the topics that cannot be deleted.
    pub refused: Vec<DeleteShareGroupOffsetsResponseTopic>,
}

impl ShareGroup {
    /// Decide AlterShareGroupOffsets. The group must be empty.
    pub(super) fn alter_offsets(
        &self,
        shard: &mut ShardState,
        request: &AlterShareGroupOffsetsRequest,
    ) -> Result<(Vec<GroupRecord>, AlteredOffsets), ResponseError> {
        if !self.is_empty() {
            return Err(ResponseError::NonEmptyGroup);
        }
        let mut progress = Progress::clone(&self.specific.progress);
        let mut partitions = Vec::new();
        let mut responses = Vec::new();
        for requested in &request.topics {
            let topic = shard.topics.by_name(&requested.topic_name);
            let results = requested.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let found = topic
                    .as_ref()
                    .filter(|topic| (0..topic.partitions).contains(&index));
                if let Some(topic) = found {
                    partitions.push((topic.id, index, partition.start_offset));
                    progress.begin(topic, [index]);
                }
                let error = (found.is_none()).then_some(ResponseError::UnknownTopicOrPartition);
                AlterShareGroupOffsetsResponsePartition {
                    partition_index: index,
                    error_code: error.map_or(0, |error| error.code()),
                    error_message: error.map(error_text),
                }
            });
            responses.push(AlterShareGroupOffsetsResponseTopic {
                topic_name: requested.topic_name.clone(),
                partitions: results.collect(),
                topic_id: topic.map_or(TopicId::ZERO, |topic| topic.id),
            });
        }
        // The new epoch fences a leader that still has the old offsets, and late initializations (KAFKA-20910).
        let state_epoch = self.epoch.saturating_add(1);
        let records = match partitions.is_empty() {
            true => Vec::new(),
            false => {
                let wanted = self.footprint_with(progress_bytes(&self.id, &progress));
                let admitted = shard.memory.admit(&self.id, wanted);
                admitted.map_err(|_| ResponseError::GroupMaxSizeReached)?;
                vec![
                    self.epoch_record(state_epoch, self.metadata_hash),
                    self.progress_record(&progress),
                ]
            }
        };
        let altered = AlteredOffsets {
            response: AlterShareGroupOffsetsResponse {
                responses,
                ..Default::default()
            },
            initialize: InitializeState {
                group: Arc::clone(&self.id),
                state_epoch,
                partitions,
            },
        };
        Ok((records, altered))
    }

    /// Decide the deletion of the offsets of these topics, or of all. The group must be empty.
    pub(super) fn delete_offsets(
        &self,
        topics: &dyn Topics,
        names: Option<&[String]>,
    ) -> Result<(Vec<GroupRecord>, DeletedOffsets), ResponseError> {
        if !self.is_empty() {
            return Err(ResponseError::NonEmptyGroup);
        }
        let known = self.specific.progress.topics();
        let mut deleted = DeletedOffsets {
            state_epoch: self.epoch,
            ..DeletedOffsets::default()
        };
        let mut chosen = Vec::new();
        match names {
            None => chosen.extend(known.iter().copied()),
            Some(names) => {
                for name in names {
                    let topic = topics.by_name(name);
                    let message = match topic {
                        Some(topic) if known.contains(&topic.id) => {
                            chosen.push(topic.id);
                            continue;
                        }
                        Some(_) => "There is no offset information to delete.".to_owned(),
                        None => error_text(ResponseError::UnknownTopicOrPartition),
                    };
                    deleted.refused.push(DeleteShareGroupOffsetsResponseTopic {
                        topic_name: name.clone(),
                        error_code: ResponseError::UnknownTopicOrPartition.code(),
                        error_message: Some(message),
                        ..Default::default()
                    });
                }
            }
        }
        let mut progress = Progress::clone(&self.specific.progress);
        for topic in chosen {
            let partitions = progress.begin_deletion(topic, topics);
            // The share coordinator deletes the state of deleted topics itself.
            let Some(found) = topics.by_id(topic) else {
                progress.deleting.remove(&topic);
                continue;
            };
            let keys = partitions.into_iter().map(|partition| SharePartitionKey {
                group: Arc::clone(&self.id),
                topic_id: topic,
                partition,
            });
            deleted.topics.insert(topic, (found.name, keys.collect()));
        }
        let records = match progress == *self.specific.progress {
            true => Vec::new(),
            false => vec![self.progress_record(&progress)],
        };
        Ok((records, deleted))
    }
}
