//! Brings a deleted topic back (`ottla.topic.undelete`): the topic is created again with its id, configs and partitions.

use ottla_metadata::api_error::ApiError;
use ottla_metadata::controller_client::Undeleted;
use ottla_metadata::deleted_topic::DeletedTopic;
use ottla_metadata::image::PartitionRegistration;
use ottla_metadata::record::NO_LEADER;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::LeaderEpoch;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::TopicName;
use ottla_protocol::messages::create_topics_request::CreatableTopic;

use super::create_topics::NewTopic;
use super::{Controller, Decision};

impl Controller<'_> {
    /// Create `deleted` again, or only check whether that is possible.
    pub fn undelete_topic(
        &self,
        deleted: &DeletedTopic,
        validate_only: bool,
    ) -> Decision<Undeleted> {
        let (name, new) = match self.check_undelete(deleted) {
            Ok(topic) => topic,
            Err(error) => return Decision::without_records(Err(error)),
        };
        let topic = CreatableTopic::default().with_name(name.clone());
        let response = Ok(self.success(&topic, &new));
        let mut records = Vec::new();
        if !validate_only {
            new.write(&name, &mut records);
        }
        Decision { records, response }
    }

    fn check_undelete(&self, deleted: &DeletedTopic) -> Result<(TopicName, NewTopic), ApiError> {
        let topic = deleted.topic().ok_or_else(|| {
            ApiError::with_default_message(ResponseError::UnknownTopicOrPartition)
        })?;
        if self.image.topics.get(topic.id()).is_some() {
            let message = format!("Topic '{}' has already been brought back.", topic.name());
            return Err(ApiError::new(ResponseError::TopicAlreadyExists, message));
        }
        self.check_new_name(topic.name())
            .map_err(|error| ApiError {
                message: error.message.map(|reason| {
                    format!(
                        "{reason} The deleted topic with id {} stays in the trash.",
                        topic.id()
                    )
                }),
                ..error
            })?;
        self.check_quota(topic.partition_count())?;
        let partitions = topic.partitions();
        let new = NewTopic {
            id: topic.id(),
            configs: deleted.image().configs.topic(topic.name()).clone(),
            partitions: partitions.map(|(_, old)| self.returned(old)).collect(),
        };
        let name = TopicName(StrBytes::from_string(topic.name().to_string()));
        Ok((name, new))
    }

    /// The partition in a new leader epoch, so that clients do not take its metadata for outdated.
    fn returned(&self, old: &PartitionRegistration) -> PartitionRegistration {
        let in_sync = self.active_replicas(&old.isr);
        let is_leader_active = in_sync.contains(&old.leader);
        PartitionRegistration {
            leader: match is_leader_active {
                true => old.leader,
                false => in_sync.first().copied().unwrap_or(NO_LEADER),
            },
            leader_epoch: LeaderEpoch(old.leader_epoch.0.saturating_add(1)),
            partition_epoch: old.partition_epoch.saturating_add(1),
            ..old.clone()
        }
    }
}
