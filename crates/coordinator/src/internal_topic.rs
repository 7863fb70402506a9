//! Creates a coordinator's topic when it is first needed (`AutoTopicCreationManager`), and chooses its compression.

use ottla_metadata::service::MetadataService;
use ottla_protocol::ResponseError;
use ottla_protocol::compression::{Codec, Compression};
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_telemetry::log::Repeats;

/// Rate-limits the log line, because clients retry.
static FAILURES: Repeats = Repeats::new(1000);

/// A config of the new topic.
pub fn config(name: &'static str, value: impl ToString) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str(name))
        .with_value(Some(StrBytes::from_string(value.to_string())))
}

/// The codec with this id, which is the value of `key`. Apache Kafka does not start with an unknown id; earlier releases of Ottla did.
pub(crate) fn codec(key: &str, id: i32) -> Codec {
    let compression = id.try_into().ok().and_then(Compression::from_id);
    if compression.is_none() {
        ottla_runtime::warn!(
            "{key}={id} names no codec, so the batches are not compressed: use 0 to 4"
        );
    }
    compression.unwrap_or_default().into()
}

/// Create the topic. A single node gives it one replica; in a cluster there must be enough brokers for it first. If two clients trigger the creation at once, the second gets
/// TOPIC_ALREADY_EXISTS, which counts as success.
///
/// # Errors
/// COORDINATOR_NOT_AVAILABLE when the topic cannot be created.
pub async fn create(
    metadata: &MetadataService,
    now: Timestamp,
    topic: CreatableTopic,
) -> Result<(), ResponseError> {
    let replicas = match metadata.config.is_single_node() {
        true => 1,
        false => topic.replication_factor,
    };
    let name = topic.name.to_string();
    let topic = topic.with_replication_factor(replicas);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response = metadata.controller.create_topics(request).await;
    let response = response.map_err(|_| ResponseError::CoordinatorNotAvailable)?;
    let code = response.topics.first().map_or(0, |topic| topic.error_code);
    if code == 0 || code == ResponseError::TopicAlreadyExists.code() {
        return Ok(());
    }
    if let Some(suppressed) = FAILURES.pass(now) {
        ottla_runtime::error!(code, topic = %name, suppressed, "cannot create the coordinator topic");
    }
    Err(ResponseError::CoordinatorNotAvailable)
}
