//! The id of a topic, by which a deletion tells it from a later one with the same name.

use ottla_client::{Client, ClientError, Connection, check, topic_name};
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use uuid::Uuid;

/// The id that a broker has for a topic. It is nil in clusters that are too old for topic ids.
pub(super) async fn topic_id(broker: &Connection, topic: &str) -> Result<Uuid, ClientError> {
    let wanted = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![wanted]))
        .with_allow_auto_topic_creation(false);
    let found = broker
        .call(&request, 12)
        .await?
        .topics
        .pop()
        .unwrap_or_default();
    check(found.error_code, None, format!("topic {topic}"))?;
    Ok(found.topic_id)
}

/// The id of a topic. Fails if it is not the `expected` one.
pub(super) async fn expect(
    client: &Client,
    topic: &str,
    expected: Option<&str>,
) -> Result<Uuid, ClientError> {
    let id = TopicId(topic_id(&*client.any().await?, topic).await?);
    match expected.filter(|it| *it != id.to_string()) {
        Some(expected) => Err(ClientError::Invalid(format!(
            "topic {topic} has the id {id}, not {expected}: it was created again in the meantime"
        ))),
        None => Ok(id.0),
    }
}
