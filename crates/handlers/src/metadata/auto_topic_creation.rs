//! Creates the unknown topics that a Metadata request names (`auto.create.topics.enable`, `AutoTopicCreationManager`).

use std::cell::LazyCell;
use std::time::Duration;

use ottla_config::topic_name;
use ottla_metadata::service::MetadataService;
use ottla_metadata::{schema_topic, tier_metadata};
use ottla_node::client_usage::handles;
use ottla_node::client_usage::note::Note;
use ottla_node::client_usage::refusal::Cause;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{CreateTopicsRequest, TopicName};
use tokio::time::timeout;
use uuid::Uuid;

use crate::mutation_quota::QuotaLimitedController;

/// How long a response waits for the controllers of a cluster to create topics.
const CREATION_LIMIT: Duration = Duration::from_secs(1);

/// Whether a response leaves out the partitions of the topics that its request has created, as that of Apache Kafka does.
pub(super) fn hides_created(metadata: &MetadataService) -> bool {
    !metadata.config.ottla.ottla_auto_create_topics_at_once
}

/// The response to Metadata has no field for the controller's reason.
fn explain_refusal(topic: &CreatableTopicResult) {
    if let Some(error) = ResponseError::try_from_code(topic.error_code)
        && let Some(message) = &topic.error_message
        && !error.is_retriable()
        && error != ResponseError::TopicAlreadyExists
    {
        let note = Note::new(error, format_args!("it cannot be created: {message}"));
        handles::explain(
            note.on(&topic.name, None)
                .caused_by(Some(Cause::MissingTopic)),
        );
    }
}

/// Create those of `topics` that do not exist. Returns the error codes of the creations.
pub(super) async fn auto_create(
    metadata: &MetadataService,
    controller: &QuotaLimitedController<'_>,
    topics: &[&MetadataRequestTopic],
) -> Vec<(TopicName, i16)> {
    let missing: Vec<CreatableTopic> = {
        let image = metadata.image();
        let names = topics
            .iter()
            .filter(|topic| topic.topic_id == Uuid::nil())
            .filter_map(|topic| topic.name.as_ref());
        let creatable = names.filter(|name| {
            // Internal topics are created by the broker, with their own configs.
            topic_name::validate(name).is_ok()
                && !topic_name::is_internal(name)
                && image.topics.by_name(name).is_none()
        });
        // A client may ask for a topic of `ottla.create.topics` before the broker has created it.
        let listed = LazyCell::new(|| metadata.config.startup_topics());
        let listed = |name: &str| listed.iter().find(|topic| topic.name == name);
        creatable
            .map(
                |name| match (listed(name), metadata.config.remote_storage()) {
                    _ if metadata.config.is_schema_topic(name) => {
                        schema_topic::creatable(&metadata.config)
                    }
                    (Some(topic), _) => topic.creatable(),
                    (_, Some(remote)) if name.as_str() == ottla_tiering::record::TOPIC => {
                        tier_metadata::creatable(
                            remote.metadata_topic,
                            !metadata.config.is_single_node(),
                        )
                    }
                    _ => CreatableTopic::default()
                        .with_name(name.clone())
                        .with_num_partitions(-1)
                        .with_replication_factor(-1),
                },
            )
            .map(|topic| metadata.config.with_own_defaults(topic))
            .collect()
    };
    if missing.is_empty() {
        return Vec::new();
    }
    let names: Vec<_> = missing.iter().map(|topic| topic.name.clone()).collect();
    let client = controller.client();
    let created = client.create_topics(CreateTopicsRequest::default().with_topics(missing));
    let created = match !metadata.config.is_single_node() {
        // The client asks again for topics without a leader, and wants to know about the others.
        true => timeout(CREATION_LIMIT, created).await,
        false => Ok(created.await),
    };
    match created {
        Ok(Ok(response)) => response
            .topics
            .into_iter()
            .inspect(explain_refusal)
            .map(|topic| (topic.name, topic.error_code))
            .collect(),
        Ok(Err(_)) | Err(_) => {
            let code = ResponseError::LeaderNotAvailable.code();
            names.into_iter().map(|name| (name, code)).collect()
        }
    }
}
