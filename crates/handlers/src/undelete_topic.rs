//! Brings a deleted topic back from the trash as it was when it was deleted.
//!
//! Clients ask for it with the config `ottla.topic.undelete`, whose value is `only`, `latest` or a topic id: in
//! CreateTopics, where the partitions and replicas of the request are ignored, or in IncrementalAlterConfigs, which
//! `kafka-configs` sends.

use std::io;
use std::sync::Arc;

use ottla_metadata::api_error::ApiError;
use ottla_metadata::controller_client::{ControllerClient, Undeleted};
use ottla_metadata::deleted_topic::ONLY;
use ottla_metadata::image::ConfigResourceType;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_partition::trash::TrashedTopic;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::{CreateTopicsRequest, IncrementalAlterConfigsRequest, TopicName};
use ottla_runtime::computation::spawn;
use ottla_security::{Operation, Resource};
use ottla_telemetry::log::rfc3339;

use super::denied::named_once;
use super::mutation_quota::QuotaLimitedController;

/// The config that brings a topic back.
const UNDELETE: &str = "ottla.topic.undelete";
/// Number of topics that the answer to an unknown name lists.
const LISTED: usize = 10;

/// Remove the topics from a CreateTopics request that are to be brought back. A name that occurs twice is left to the
/// controller, which rejects it.
pub(super) fn take_topics(request: &mut CreateTopicsRequest) -> Vec<CreatableTopic> {
    let has_config =
        |topic: &CreatableTopic| topic.configs.iter().any(|config| &*config.name == UNDELETE);
    if !request.topics.iter().any(has_config) {
        return Vec::new();
    }
    let once = named_once(request.topics.iter().map(|topic| topic.name.clone()));
    let is_taken =
        |topic: &mut CreatableTopic| has_config(topic) && once.binary_search(&topic.name).is_ok();
    request.topics.extract_if(.., is_taken).collect()
}

/// Remove the topics from an IncrementalAlterConfigs request that are to be brought back.
pub(super) fn take_resources(
    request: &mut IncrementalAlterConfigsRequest,
) -> Vec<AlterConfigsResource> {
    let is_taken = |resource: &mut AlterConfigsResource| {
        let is_topic = resource.resource_type == ConfigResourceType::TOPIC.0;
        is_topic && (resource.configs.iter()).any(|config| &*config.name == UNDELETE)
    };
    request.resources.extract_if(.., is_taken).collect()
}

/// The result of CreateTopics for a topic that is to be brought back.
pub(super) async fn create(
    broker: &Broker,
    context: &RequestContext<'_>,
    controller: ControllerClient,
    topic: &CreatableTopic,
    validate_only: bool,
) -> CreatableTopicResult {
    let configs = topic.configs.iter().map(|config| config.value.as_deref());
    let undeleted = match only(configs) {
        Err(error) => Err(error),
        Ok(wanted) => {
            undelete(
                broker,
                context,
                controller,
                &topic.name,
                wanted,
                validate_only,
            )
            .await
        }
    };
    undeleted.unwrap_or_else(|error| {
        CreatableTopicResult::default()
            .with_name(topic.name.clone())
            .with_error_code(error.error.code())
            .with_error_message(error.text())
    })
}

/// The result of IncrementalAlterConfigs for a topic that is to be brought back. The client needs the permission to create
/// it.
///
/// # Errors
/// The topic cannot be brought back.
pub(super) async fn alter(
    broker: &Broker,
    context: &RequestContext<'_>,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), ApiError> {
    let name = TopicName(resource.resource_name.clone());
    let may_create = broker.authorize_quietly(context, Operation::Create, Resource::Cluster)
        || broker.authorize(context, Operation::Create, Resource::Topic(&name));
    if !may_create {
        let error = ResponseError::TopicAuthorizationFailed;
        return Err(ApiError::with_default_message(error));
    }
    let configs = resource
        .configs
        .iter()
        .map(|config| config.value.as_deref());
    let wanted = only(configs)?;
    let limited = QuotaLimitedController::new(broker, context, true);
    let controller = limited.client();
    let undeleted = undelete(broker, context, controller, &name, wanted, validate_only).await;
    limited.apply_throttle(0);
    undeleted.map(drop)
}

/// The value of the config, which must be the only one.
fn only<'a>(
    mut configs: impl ExactSizeIterator<Item = Option<&'a str>>,
) -> Result<&'a str, ApiError> {
    match (configs.len(), configs.next()) {
        (1, Some(value)) => Ok(value.unwrap_or_default()),
        _ => Err(ApiError {
            error: ResponseError::InvalidConfig,
            message: Some(format!(
                "{UNDELETE} cannot be combined with other configs: the topic comes back with those that it had."
            )),
        }),
    }
}

/// Bring a topic back, or only check whether that is possible.
async fn undelete(
    broker: &Broker,
    context: &RequestContext<'_>,
    controller: ControllerClient,
    name: &TopicName,
    wanted: &str,
    validate_only: bool,
) -> Undeleted {
    if broker.controller_server().is_some() {
        return Err(ApiError {
            error: ResponseError::InvalidRequest,
            message: Some("Deleted topics cannot be brought back in a cluster.".to_owned()),
        });
    }
    if broker.partitions().topic(name).is_some()
        && let Some(error) = name_in_use(broker, context, name)
    {
        return Err(error);
    }
    let Some(trashed) = broker.partitions().claim_trashed(name, wanted) else {
        return Err(unknown(broker, context, name, wanted));
    };
    let partitions = Arc::clone(broker.partitions());
    let (groups, busy) = (Arc::clone(&broker.parts().groups), broker.shutdown().busy());
    let may_mirror = broker.authorize_quietly(context, Operation::Alter, Resource::Cluster);
    // A task of its own, because the client may disconnect in the middle.
    let work = async move {
        let (id, reader) = (trashed.id, Arc::clone(&partitions));
        let read = spawn::blocking(move || reader.read_trashed(id)).await;
        let undeleted = match read.map_err(io::Error::other).flatten() {
            Err(error) => Err(ApiError {
                error: ResponseError::KafkaStorageError,
                message: Some(format!("The deleted topic cannot be read: {error}")),
            }),
            Ok(deleted) if deleted.is_mirror() && !may_mirror => {
                Err(super::mirror_topics::needs_alter())
            }
            Ok(deleted) => {
                let deleted = Arc::new(deleted);
                let result = controller.undelete_topic(deleted, validate_only);
                result.await.unwrap_or_else(|_| Err(stopped()))
            }
        };
        if partitions.topic_by_id(id).is_none() {
            partitions.release_trashed(id);
        } else {
            ottla_runtime::info!(topic = %trashed.name, %id, "topic brought back from the trash");
            if let Err(error) = groups.complete_return(id).await {
                ottla_runtime::warn!(topic = %trashed.name, %error, "the return of a deleted topic is not complete yet, retrying");
            }
        }
        drop(busy);
        undeleted
    };
    tokio::spawn(work).await.unwrap_or_else(|_| Err(stopped()))
}

/// The answer if a topic has the name again, and the trash has some with it. Often a producer has created it.
fn name_in_use(broker: &Broker, context: &RequestContext<'_>, name: &str) -> Option<ApiError> {
    let mut trashed = visible(broker, context, name);
    trashed.retain(|(topic, _)| &*topic.name == name);
    (!trashed.is_empty()).then(|| ApiError {
        error: ResponseError::TopicAlreadyExists,
        message: Some(format!(
            "Topic '{name}' already exists. Stop the clients that may create it, delete it, and bring back the old one by its id. The trash has {}.",
            list(broker, &trashed)
        )),
    })
}

/// The answer if `wanted` selects no topic: what the trash has instead.
fn unknown(broker: &Broker, context: &RequestContext<'_>, name: &str, wanted: &str) -> ApiError {
    let trashed = visible(broker, context, name);
    let named = trashed.partition_point(|(topic, _)| &*topic.name == name);
    if wanted == ONLY && named > 1 {
        return ApiError {
            error: ResponseError::InvalidConfig,
            message: Some(format!(
                "The trash has {named} topics '{name}'; choose one by its id: {}.",
                list(broker, &trashed[..named])
            )),
        };
    }
    let holds = if !broker.partitions().keeps_deleted() {
        "deleted topics are not kept, because ottla.topic.trash.retention.ms is 0".to_owned()
    } else if trashed.is_empty() {
        "it is empty".to_owned()
    } else {
        format!("it has {}", list(broker, &trashed))
    };
    ApiError {
        error: ResponseError::UnknownTopicOrPartition,
        message: Some(format!(
            "The trash has no topic '{name}' for {UNDELETE}={wanted}: {holds}."
        )),
    }
}

/// The topics in the trash that the client may see: those called `name` first, then the newest ones.
fn visible(
    broker: &Broker,
    context: &RequestContext<'_>,
    name: &str,
) -> Vec<(TrashedTopic, Timestamp)> {
    let mut trashed = broker.partitions().trashed();
    // The client may create a topic with this name, and so bring these back.
    trashed.retain(|(topic, _)| {
        &*topic.name == name
            || broker.authorize_quietly(context, Operation::Describe, Resource::Topic(&topic.name))
    });
    trashed.sort_by_key(|(topic, _)| (&*topic.name != name, -topic.deleted_at.0));
    trashed
}

/// The first topics of `trashed`, with what tells them apart.
fn list(broker: &Broker, trashed: &[(TrashedTopic, Timestamp)]) -> String {
    let sizes = broker.partitions().logs().trash_sizes();
    let listed = trashed.iter().take(LISTED).map(|(topic, until)| {
        let (deleted, until) = (rfc3339(topic.deleted_at), rfc3339(*until));
        let size = sizes.get(&topic.id);
        let size = size.map_or(String::new(), |bytes| format!(", {bytes} bytes"));
        format!(
            "{} with id {}{size}, deleted {deleted}, kept until {until}",
            topic.name, topic.id
        )
    });
    let listed = listed.collect::<Vec<_>>().join("; ");
    match trashed.len().saturating_sub(LISTED) {
        0 => listed,
        more => format!("{listed}; and {more} more"),
    }
}

fn stopped() -> ApiError {
    ApiError::with_default_message(ResponseError::NotController)
}
