//! The topics whose offsets a request changes, and whether the client may change them. The newest versions of
//! OffsetCommit and TxnOffsetCommit have ids instead of names (KIP-848, KIP-1319); the coordinator stores offsets by name.

use std::collections::HashMap;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, TopicId};
use uuid::Uuid;

use crate::broker::Broker;
use crate::metadata::image::{MetadataImage, TopicImage};
use crate::request::RequestContext;
use crate::security::{Operation, Resource};

/// Looks up the topics of one request. Each is authorized once, however often the request lists it.
pub(super) struct OffsetTopics<'a, 'c> {
    broker: &'a Broker,
    context: &'a RequestContext<'c>,
    image: &'a MetadataImage,
    found: HashMap<String, OffsetTopic<'a>>,
}

/// A topic, or why its offsets cannot be changed. The error for a name that the client may not read does not reveal
/// whether the topic exists.
#[derive(Clone, Copy)]
pub(super) struct OffsetTopic<'a>(pub(super) Result<&'a TopicImage, ResponseError>);

impl<'a, 'c> OffsetTopics<'a, 'c> {
    pub(super) fn new(
        broker: &'a Broker,
        context: &'a RequestContext<'c>,
        image: &'a MetadataImage,
    ) -> Self {
        Self {
            broker,
            context,
            image,
            found: HashMap::new(),
        }
    }

    /// The topic with this name.
    pub(super) fn by_name(&mut self, name: &str) -> OffsetTopic<'a> {
        if let Some(found) = self.found.get(name) {
            return *found;
        }
        let may_read =
            (self.broker).authorize(self.context, Operation::Read, Resource::Topic(name));
        let found = OffsetTopic(match may_read {
            true => (self.image.topics.by_name(name)).ok_or(ResponseError::UnknownTopicOrPartition),
            false => Err(ResponseError::TopicAuthorizationFailed),
        });
        self.found.insert(name.to_owned(), found);
        found
    }

    /// The topic with this id.
    pub(super) fn by_id(&mut self, id: Uuid) -> OffsetTopic<'a> {
        let image = self.image;
        match image.topics.get(TopicId(id)) {
            Some(topic) => self.by_name(topic.name()),
            None => OffsetTopic(Err(ResponseError::UnknownTopicId)),
        }
    }
}

impl OffsetTopic<'_> {
    /// Why the offset of a partition cannot be changed.
    pub(super) fn error(self, partition: i32) -> Option<ResponseError> {
        match self.0 {
            Ok(topic) if topic.partition(PartitionIndex(partition)).is_some() => None,
            Ok(_) => Some(ResponseError::UnknownTopicOrPartition),
            Err(error) => Some(error),
        }
    }

    /// Whether the response includes the topic if it has this many partitions. The response lists topics without an
    /// error by partition, so one without partitions is omitted (`KafkaApis.handleOffsetCommitRequest`,
    /// `handleTxnOffsetCommitRequest`).
    pub(super) fn is_in_response(self, partitions: usize) -> bool {
        partitions > 0 || self.0.is_err()
    }
}
