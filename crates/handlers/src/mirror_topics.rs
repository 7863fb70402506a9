//! Refuses requests about mirrors before they reach the controller.
//!
//! A mirror reads its source with the broker's login there. So only a client with Alter on the cluster may make a topic a
//! mirror or promote it, whatever it may do with the topic itself.

use ottla_config::mirror_topic::{SOURCE, is_key};
use ottla_metadata::api_error::ApiError;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest};
use ottla_security::{Operation, Resource};

const NEEDS_ALTER: &str = "The configs ottla.mirror.* need the permission Alter on the cluster.";

pub(super) fn needs_alter() -> ApiError {
    ApiError::new(ResponseError::ClusterAuthorizationFailed, NEEDS_ALTER)
}

/// The error if the client may not change the topic configs with these names.
pub(super) fn refuse_configs<'a>(
    broker: &Broker,
    context: &RequestContext<'_>,
    mut names: impl Iterator<Item = &'a str>,
) -> Option<ApiError> {
    let is_denied =
        names.any(is_key) && !broker.authorize(context, Operation::Alter, Resource::Cluster);
    is_denied.then(needs_alter)
}

/// Takes the mirrors that the client may not create out of a request, and returns their results.
pub(super) fn refuse_creation(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &mut CreateTopicsRequest,
) -> Vec<CreatableTopicResult> {
    let refused = request.topics.extract_if(.., |topic| {
        refuse_configs(broker, context, topic.configs.iter().map(|it| &*it.name)).is_some()
    });
    let result = CreatableTopicResult::default()
        .with_error_code(ResponseError::ClusterAuthorizationFailed.code())
        .with_error_message(Some(NEEDS_ALTER.into()));
    refused
        .map(|topic| result.clone().with_name(topic.name))
        .collect()
}

/// As [`refuse_creation`], for more partitions. The controller listeners accept them, because brokers add them there.
pub(super) fn refuse_partitions(
    broker: &Broker,
    request: &mut CreatePartitionsRequest,
) -> Vec<CreatePartitionsTopicResult> {
    let image = broker.metadata().image();
    let refused = request.topics.extract_if(.., |topic| {
        broker.controller_server().is_none()
            && image.configs.topic(&topic.name).contains_key(SOURCE)
    });
    let message = "The topic is a mirror. Add partitions at its source, or promote it first.";
    let result = CreatePartitionsTopicResult::default()
        .with_error_code(ResponseError::PolicyViolation.code())
        .with_error_message(Some(message.into()));
    refused
        .map(|topic| result.clone().with_name(topic.name))
        .collect()
}
