//! Collects the committed offsets of topics that are about to be deleted, so that they are kept with them in the trash.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_coordinator::group::deleted_offsets::encode_by_topic;
use ottla_node::broker::Broker;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::DeleteTopicsRequest;

/// Releases the collected offsets when it is dropped, after the topics were deleted.
pub(super) struct KeptOffsets<'a> {
    partitions: &'a PartitionManager,
    topics: HashMap<Arc<str>, TopicId>,
}

impl Drop for KeptOffsets<'_> {
    fn drop(&mut self) {
        for id in self.topics.values() {
            self.partitions.set_deleted_offsets(*id, None);
        }
    }
}

/// Collect the offsets of all topics in the request, if deleted topics are kept. After a crash, their groups go on from
/// these offsets; otherwise from those at the moment of the deletion, which the group coordinator adds.
pub(super) async fn keep<'a>(
    broker: &'a Broker,
    request: &DeleteTopicsRequest,
) -> Option<KeptOffsets<'a>> {
    let partitions: &PartitionManager = broker.trash()?;
    let topics = requested(broker, request);
    let kept = KeptOffsets { partitions, topics };
    if kept.topics.is_empty() {
        return None;
    }
    let names = kept.topics.keys().cloned().collect();
    let records = broker.groups().offsets_of_topics(names).await;
    let records = records.unwrap_or_else(|error| {
        ottla_runtime::warn!(?error, "the group coordinator is not available: deleted topics are kept in the trash without committed offsets");
        Vec::new()
    });
    for (id, offsets) in encode_by_topic(records, &kept.topics, broker.now()) {
        partitions.set_deleted_offsets(id, Some(offsets));
    }
    Some(kept)
}

fn requested(broker: &Broker, request: &DeleteTopicsRequest) -> HashMap<Arc<str>, TopicId> {
    let image = broker.metadata().image();
    let names = request.topic_names.iter();
    let names = names.chain(
        request
            .topics
            .iter()
            .filter_map(|topic| topic.name.as_ref()),
    );
    let by_name = names.filter_map(|name| image.topics.by_name(name));
    let ids = request.topics.iter().map(|topic| TopicId(topic.topic_id));
    let by_id = ids.filter_map(|id| image.topics.get(id));
    let topics = by_name.chain(by_id);
    topics
        .map(|topic| (Arc::clone(topic.name()), topic.id()))
        .collect()
}
