//! Asks leaders whether they have the records of this broker's removed replicas (`partition/manager/removed_replicas.rs`).

use std::sync::Arc;
use std::time::Duration;

use ottla_client::{Brokers, Lane, topic_name};
use ottla_metadata::cache::MetadataCache;
use ottla_partition::manager::{EpochQuery, PartitionManager};
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::{BrokerId as WireId, OffsetForLeaderEpochRequest};
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use tokio::runtime::Handle;
use tokio::time::timeout;

const VERSION: i16 = 4;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub struct RemovedReplicaCheck {
    pub partitions: Arc<PartitionManager>,
    pub metadata: Arc<MetadataCache>,
    pub own_id: BrokerId,
    pub brokers: Arc<Brokers>,
    pub runtime: Handle,
    pub shutdown: Shutdown,
}

impl RemovedReplicaCheck {
    /// Do what is due. This blocks.
    pub fn run(&self) {
        let image = self.metadata.image();
        (self.partitions).check_removed_replicas(&image, &|query| self.end_offset(query));
    }

    fn end_offset(&self, query: EpochQuery<'_>) -> Option<Offset> {
        let partition = OffsetForLeaderPartition::default()
            .with_partition(query.partition.partition.0)
            .with_current_leader_epoch(query.leader_epoch.0)
            .with_leader_epoch(query.epoch.0);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(topic_name(&query.partition.topic))
            .with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(WireId(self.own_id.0))
            .with_topics(vec![topic]);
        let response = spawn::block_on(&self.runtime, async {
            let answer = (self.brokers).call(query.leader, Lane::Status, &request, VERSION);
            tokio::select! {
                answer = timeout(ANSWER_TIMEOUT, answer) => answer.ok()?.ok(),
                () = self.shutdown.requested() => None,
            }
        })?;
        let found = response.topics.first()?.partitions.first()?;
        (found.error_code == 0 && found.end_offset >= 0).then_some(Offset(found.end_offset))
    }
}
