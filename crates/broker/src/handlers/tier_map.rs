//! Refuses requests that would damage `__remote_log_metadata`, before they reach the controller.
//!
//! Ottla's controller refuses them as well while there are tiered topics. Only a broker knows whether deleted topics still
//! have remote segments, and Apache Kafka's controllers refuse nothing.

use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::{CreatePartitionsRequest, DeleteTopicsRequest, TopicName};
use ottla_tiering::record::TOPIC;

use crate::broker::Broker;
use crate::metadata::tier_metadata::IN_USE;

fn is_in_use(broker: &Broker) -> bool {
    // The server of the controller listeners has no partitions.
    broker.controller_server().is_none() && broker.partitions().is_tier_map_in_use(TOPIC)
}

fn name() -> TopicName {
    StrBytes::from_static_str(TOPIC).into()
}

/// Take the topic out of a request if it is in use, and return its result.
pub(super) fn refuse_deletion(
    broker: &Broker,
    request: &mut DeleteTopicsRequest,
) -> Option<DeletableTopicResult> {
    let id = broker.metadata().image().topics.by_name(TOPIC)?.id().0;
    let is_it = |other: Option<&TopicName>, other_id| other == Some(&name()) || other_id == id;
    let is_named = request.topic_names.contains(&name())
        || (request.topics.iter()).any(|topic| is_it(topic.name.as_ref(), topic.topic_id));
    if !is_named || !is_in_use(broker) {
        return None;
    }
    request.topic_names.retain(|other| *other != name());
    (request.topics).retain(|topic| !is_it(topic.name.as_ref(), topic.topic_id));
    let result = DeletableTopicResult::default()
        .with_name(Some(name()))
        .with_topic_id(id)
        .with_error_code(ResponseError::PolicyViolation.code());
    Some(result.with_error_message(Some(StrBytes::from_static_str(IN_USE))))
}

/// As [`refuse_deletion`], for more partitions.
pub(super) fn refuse_partitions(
    broker: &Broker,
    request: &mut CreatePartitionsRequest,
) -> Option<CreatePartitionsTopicResult> {
    if request.topics.iter().all(|topic| topic.name != name()) || !is_in_use(broker) {
        return None;
    }
    request.topics.retain(|topic| topic.name != name());
    let result = CreatePartitionsTopicResult::default()
        .with_name(name())
        .with_error_code(ResponseError::PolicyViolation.code());
    Some(result.with_error_message(Some(StrBytes::from_static_str(IN_USE))))
}
