//! The deleted topics that can be brought back, as the configs of the topic `ottla:deleted`: Kafka has no API for them.
//!
//! The name of each config is a topic id, and its value a JSON object. The client sees the topics that it may describe.

use std::collections::BTreeMap;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_security::{Operation, Resource};
use ottla_telemetry::log::rfc3339;
use serde_json::json;

use super::Failure;

/// The topics by name and time of deletion.
pub(super) fn list(
    broker: &Broker,
    context: &RequestContext<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
    let Some(partitions) = broker.trash() else {
        let what = "they are not kept: that needs a single node with ottla.topic.trash.retention.ms above 0";
        return Err((ResponseError::InvalidConfig, Some(what.to_owned())));
    };
    let (sizes, mut topics) = (partitions.logs().trash_sizes(), BTreeMap::new());
    for (topic, until) in partitions.trashed() {
        if broker.authorize_quietly(context, Operation::Describe, Resource::Topic(&topic.name)) {
            let (id, deleted) = (topic.id.to_string(), rfc3339(topic.deleted_at));
            let value = json!({
                "topic": &*topic.name,
                "id": id,
                "bytes": sizes.get(&topic.id),
                "deleted": deleted,
                "keptUntil": rfc3339(until),
            });
            topics.insert(format!("{} {deleted} {id}", topic.name), value.to_string());
        }
    }
    let entries = topics.into_iter().map(|(order, value)| {
        let id = order.rsplit(' ').next().unwrap_or_default();
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(id.to_owned()))
            .with_value(Some(StrBytes::from_string(value)))
            .with_read_only(true)
    });
    Ok(entries.collect())
}
