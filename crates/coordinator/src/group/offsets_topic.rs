//! Creates `__consumer_offsets` when it is first needed.

use ottla_config::topic_name::OFFSETS_TOPIC;
use ottla_metadata::service::MetadataService;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_topics_request::CreatableTopic;

use super::coordinator::GroupCoordinator;
use crate::internal_topic;
use crate::internal_topic::config;

impl GroupCoordinator {
    /// As [`Self::start`], and creates the topic if necessary.
    pub async fn start_or_create(
        &self,
        metadata: &MetadataService,
        now: Timestamp,
    ) -> Result<(), ResponseError> {
        if self.start() {
            return Ok(());
        }
        let settings = &metadata.config.groups;
        let replicas = settings.offsets_topic_replication_factor;
        let topic = CreatableTopic::default()
            .with_name(StrBytes::from_static_str(OFFSETS_TOPIC).into())
            .with_num_partitions(settings.offsets_topic_num_partitions)
            .with_replication_factor(replicas)
            .with_configs(vec![
                config("cleanup.policy", "compact"),
                config("compression.type", "producer"),
                config("segment.bytes", settings.offsets_topic_segment_bytes),
            ]);
        internal_topic::create(metadata, now, topic).await?;
        match self.start() {
            true => Ok(()),
            false => Err(ResponseError::CoordinatorNotAvailable),
        }
    }
}
