//! The topics whose offsets a request changes, and whether the client may change them. The newest versions of
//! OffsetCommit and TxnOffsetCommit have ids instead of names (KIP-848, KIP-1319); the coordinator stores offsets by name.

use std::collections::HashMap;

use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, TopicId};
use ottla_security::{Operation, Resource};
use uuid::Uuid;

/// Looks up the topics of one request. Each is authorized once, however often the request lists it.
pub(super) struct OffsetTopics<'a, 'c> {
    broker: &'a Broker,
    context: &'a RequestContext<'c>,
    image: &'a MetadataImage,
    /// Whether the request has ids instead of names.
    has_ids: bool,
    /// The error for all partitions, if the whole request is refused.
    refusal: Option<ResponseError>,
    found: HashMap<String, Found<'a>>,
}

/// A topic, or why its offsets cannot be changed. The error for a name that the client may not read does not reveal
/// whether the topic exists.
type Found<'a> = Result<&'a TopicImage, ResponseError>;

/// What becomes of one topic of a request, whose partitions have the type `P`.
pub(super) struct Checked<'a, P> {
    /// The topic with the partitions that go to the coordinator; `None` if there are none.
    pub(super) accepted: Option<(&'a TopicImage, Vec<P>)>,
    /// The index and the error code of each partition, which is 0 for an accepted one. `None` if the response omits the
    /// topic, because it has neither an error nor partitions (`KafkaApis.handleOffsetCommitRequest`,
    /// `handleTxnOffsetCommitRequest`).
    pub(super) error_codes: Option<Vec<(i32, i16)>>,
}

impl<'a, 'c> OffsetTopics<'a, 'c> {
    pub(super) fn new(
        broker: &'a Broker,
        context: &'a RequestContext<'c>,
        image: &'a MetadataImage,
        has_ids: bool,
        refusal: Option<ResponseError>,
    ) -> Self {
        Self {
            broker,
            context,
            image,
            has_ids,
            refusal,
            found: HashMap::new(),
        }
    }

    /// Find the partitions of a topic whose offsets can be changed.
    pub(super) fn check<P>(
        &mut self,
        name: &str,
        id: Uuid,
        mut partitions: Vec<P>,
        index_of: impl Fn(&P) -> i32,
    ) -> Checked<'a, P> {
        let found = match self.refusal {
            Some(error) => Err(error),
            None if self.has_ids => self.by_id(id),
            None => self.by_name(name),
        };
        let mut error_codes = Vec::with_capacity(partitions.len());
        partitions.retain(|partition| {
            let index = index_of(partition);
            let error = match found {
                Ok(topic) if topic.partition(PartitionIndex(index)).is_some() => None,
                Ok(_) => Some(ResponseError::UnknownTopicOrPartition),
                Err(error) => Some(error),
            };
            error_codes.push((index, error.map_or(0, |error| error.code())));
            error.is_none()
        });
        Checked {
            accepted: found
                .ok()
                .zip((!partitions.is_empty()).then_some(partitions)),
            error_codes: (found.is_err() || !error_codes.is_empty()).then_some(error_codes),
        }
    }

    fn by_name(&mut self, name: &str) -> Found<'a> {
        if let Some(found) = self.found.get(name) {
            return *found;
        }
        let may_read =
            (self.broker).authorize(self.context, Operation::Read, Resource::Topic(name));
        let found = match may_read {
            true => (self.image.topics.by_name(name)).ok_or(ResponseError::UnknownTopicOrPartition),
            false => Err(ResponseError::TopicAuthorizationFailed),
        };
        self.found.insert(name.to_owned(), found);
        found
    }

    fn by_id(&mut self, id: Uuid) -> Found<'a> {
        let image = self.image;
        match image.topics.get(TopicId(id)) {
            Some(topic) => self.by_name(topic.name()),
            None => Err(ResponseError::UnknownTopicId),
        }
    }
}
