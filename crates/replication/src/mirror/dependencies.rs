//! The parts of the broker that mirrors use.

use std::sync::Arc;

use ottla_client::Brokers;
use ottla_config::mirror_topic::Mirror;
use ottla_coordinator::group::coordinator::GroupCoordinator;
use ottla_coordinator::group::lag::Leaders;
use ottla_coordinator::share::coordinator::ShareCoordinator;
use ottla_coordinator::share_partition::share_partition_manager::SharePartitionManager;
use ottla_metadata::service::MetadataService;
use ottla_partition::manager::PartitionManager;
use ottla_partition::topic::Topic;
use ottla_runtime::clock::Clock;
use ottla_runtime::shutdown::Shutdown;

pub struct Dependencies {
    pub metadata: MetadataService,
    pub partitions: Arc<PartitionManager>,
    pub groups: Arc<GroupCoordinator>,
    pub leaders: Arc<Leaders>,
    pub shares: Arc<ShareCoordinator>,
    pub share_partitions: Arc<SharePartitionManager>,
    /// `None` on a single node.
    pub others: Option<Arc<Brokers>>,
    pub clock: Arc<dyn Clock>,
    pub shutdown: Shutdown,
}

impl Dependencies {
    /// All mirror topics of the cluster.
    pub(super) fn mirrors(&self) -> impl Iterator<Item = (Arc<Topic>, Arc<Mirror>)> + use<> {
        self.partitions
            .mirror_topics()
            .into_iter()
            .filter_map(with_mirror)
    }

    /// The topic with this name, if it is a mirror of `source` at this moment.
    pub(super) fn mirror(&self, source: &str, name: &str) -> Option<(Arc<Topic>, Arc<Mirror>)> {
        with_mirror(self.partitions.topic(name)?).filter(|(_, mirror)| mirror.source == source)
    }
}

fn with_mirror(topic: Arc<Topic>) -> Option<(Arc<Topic>, Arc<Mirror>)> {
    let mirror = topic.rules().mirror.clone()?;
    Some((topic, mirror))
}
