//! The replicas of this broker that have kept truncated records in files, as the configs of the topic `ottla:truncated`:
//! Kafka has no API for them.
//!
//! The name of each config is a partition, and its value the end of the names of the files. The client sees the topics that
//! it may describe.

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_security::{Operation, Resource};

/// The partitions by name.
pub(super) fn list(
    broker: &Broker,
    context: &RequestContext<'_>,
) -> Vec<DescribeConfigsResourceResult> {
    if broker.controller_server().is_some() {
        return Vec::new();
    }
    let mut kept = broker.partitions().kept_tails();
    kept.retain(|(partition, _)| {
        broker.authorize_quietly(
            context,
            Operation::Describe,
            Resource::Topic(&partition.topic),
        )
    });
    let entries = kept.into_iter().map(|(partition, kind)| {
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(partition.to_string()))
            .with_value(Some(StrBytes::from_string(kind.suffix())))
            .with_read_only(true)
    });
    entries.collect()
}
