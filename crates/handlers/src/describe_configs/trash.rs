//! The deleted topics that can be undeleted, as the configs of the topic `ottla:deleted`: Kafka has no API for them.
//!
//! The name of each config is a topic id, and its value a JSON object. The client sees the topics that it may describe.

use std::collections::BTreeSet;

use ottla_metadata::trash::{check_enabled, kept_until, needed_brokers};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_security::{Operation, Resource};
use ottla_telemetry::log::rfc3339;
use serde_json::json;

use super::Failure;

/// The topics by name and time of deletion. If there are `names`, only the topics with these names.
pub(super) fn list(
    broker: &Broker,
    context: &RequestContext<'_>,
    names: &[StrBytes],
) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
    let image = broker.metadata().image();
    if broker.controller_server().is_some() {
        let what = "ask a broker for them".to_owned();
        return Err((ResponseError::InvalidRequest, Some(what)));
    }
    check_enabled(broker.config(), &image).map_err(|reason| {
        let what = format!("there is no trash, because {reason}");
        (ResponseError::InvalidConfig, Some(what))
    })?;
    let mut topics = if names.is_empty() {
        Vec::from_iter(image.trash.iter())
    } else {
        let names = BTreeSet::from_iter(names);
        Vec::from_iter(names.into_iter().flat_map(|name| image.trash.named(name)))
    };
    topics.retain(|it| {
        broker.authorize_quietly(context, Operation::Describe, Resource::Topic(&it.name))
    });
    topics.sort_by_key(|it| (&it.name, it.deleted_at));
    let is_running = |id| image.cluster.is_active(id);
    let entries = topics.into_iter().map(|topic| {
        let id = topic.deletion.topic_id;
        let value = json!({
            "topic": topic.name,
            "id": id.to_string(),
            "bytes": broker.partitions().logs().trash_size(id),
            "deleted": rfc3339(topic.deleted_at),
            "keptUntil": rfc3339(kept_until(topic, broker.config())),
            "needs": Vec::from_iter(needed_brokers(topic, is_running).iter().map(|it| it.0)),
        });
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(id.to_string()))
            .with_value(Some(StrBytes::from_string(value.to_string())))
            .with_read_only(true)
    });
    Ok(entries.collect())
}
