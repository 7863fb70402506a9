//! The shards of a coordinator's current topic. They follow the roles of this broker for the topic's partitions.

use std::sync::{Arc, Mutex};

use arc_swap::ArcSwapOption;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::record::NO_LEADER;
use ottla_partition::manager::PartitionManager;
use ottla_partition::topic::Topic;
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_storage::lock::lock;

use super::CoordinatorRuntime;
use crate::group::partition_for;
use crate::shard::Shard;

/// The shards of the current topic, if it exists.
pub(crate) struct CurrentRuntime<S: Shard> {
    /// Name of the topic.
    topic: &'static str,
    partitions: Arc<PartitionManager>,
    current: ArcSwapOption<(TopicId, Arc<CoordinatorRuntime<S>>)>,
    updating: Mutex<()>,
}

impl<S: Shard> CurrentRuntime<S> {
    /// Create a runtime without shards for the topic with this name.
    pub(crate) fn new(topic: &'static str, partitions: Arc<PartitionManager>) -> Self {
        Self {
            topic,
            partitions,
            current: ArcSwapOption::empty(),
            updating: Mutex::default(),
        }
    }

    /// Start and stop shards to match the current roles of this broker. If the topic is new, `create` creates its
    /// runtime. Shards of a deleted topic are stopped, even if there is a new topic with the same name.
    pub(crate) fn follow(&self, create: impl FnOnce(&Topic) -> CoordinatorRuntime<S>) {
        let _updating = lock(&self.updating);
        let topic = self.partitions.topic(self.topic);
        let current = self.current.load_full();
        let is_current =
            |topic: &Arc<Topic>| (current.as_deref()).is_some_and(|(id, _)| *id == topic.id);
        if let (Some(topic), Some((_, shards))) = (
            topic.as_ref().filter(|topic| is_current(topic)),
            current.as_deref(),
        ) {
            return shards.follow(topic);
        }
        let new = topic.map(|topic| {
            let shards = create(&topic);
            shards.follow(&topic);
            Arc::new((topic.id, Arc::new(shards)))
        });
        if let Some((_, old)) = self.current.swap(new).as_deref() {
            old.stop();
        }
    }

    /// The broker that coordinates `key` according to `image`: the leader of its partition. `None` if the partition has no
    /// leader, or if this broker leads it but cannot serve it.
    pub(crate) fn coordinator_of(&self, image: &MetadataImage, key: &str) -> Option<BrokerId> {
        let current = self.current.load();
        let (topic, shards) = current.as_deref()?;
        let shard = partition_for(key, shards.shard_count());
        let index = PartitionIndex(i32::try_from(shard).ok()?);
        let leader = image.topics.partition(*topic, index)?.leader;
        (leader != NO_LEADER && !shards.has_failed(shard)).then_some(leader)
    }

    /// The shards of the current topic.
    pub(crate) fn active(&self) -> Option<Arc<CoordinatorRuntime<S>>> {
        let current = self.current.load();
        current.as_deref().map(|(_, shards)| Arc::clone(shards))
    }
}
