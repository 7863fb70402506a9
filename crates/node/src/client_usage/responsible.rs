//! Which broker is responsible for the subject of a refusal.

use ottla_config::topic_name::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_coordinator::group::partition_for;
use ottla_metadata::image::TopicImage;
use ottla_metadata::service::MetadataService;
use ottla_protocol::ids::PartitionIndex;
use ottla_security::ResourceType;

use super::refusal::Refusal;

/// Whether the metadata has this node as the leader of the partition of a refusal, or as the coordinator of its subject.
pub fn leads(metadata: &MetadataService, refusal: &Refusal<'_>) -> bool {
    let image = metadata.image();
    let name = coordinator_topic(refusal.resource_type).unwrap_or(refusal.subject);
    let partition = image.topics.by_name(name).and_then(|topic| {
        let index = (refusal.partition).unwrap_or_else(|| shard_of(refusal.subject, topic));
        topic.partition(PartitionIndex(index))
    });
    partition.is_some_and(|it| it.leader == metadata.node_id())
}

/// The topic whose leaders coordinate resources of this type.
pub const fn coordinator_topic(resource_type: ResourceType) -> Option<&'static str> {
    match resource_type {
        ResourceType::Group => Some(OFFSETS_TOPIC),
        ResourceType::TransactionalId => Some(TRANSACTIONS_TOPIC),
        _ => None,
    }
}

/// The partition of a coordinator's `topic` that has this group or transactional id.
pub fn shard_of(id: &str, topic: &TopicImage) -> i32 {
    i32::try_from(partition_for(id, topic.partition_count())).unwrap_or(0)
}
