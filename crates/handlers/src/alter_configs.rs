//! AlterConfigs: replaces all configs of a topic, group or broker by those of the request.
//!
//! Versions 0-2, which differ only in encoding. Handled by the controller; the response is sent once the new values are
//! in effect.

use std::ops::RangeInclusive;

use ottla_controller::decisions::RequestedConfig;
use ottla_metadata::image::{ConfigResourceType, MetadataImage};
use ottla_node::broker::Broker;
use ottla_node::client_usage::Client;
use ottla_node::request::RequestContext;
use ottla_protocol::messages::alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use super::{Errors, Handler, ThrottleTime};
use forwarding::Forwarding;
use preprocess::Preprocess;

pub(super) mod forwarding;
mod min_insync_replicas;
pub(super) mod preprocess;

/// The AlterConfigs API.
#[derive(Debug)]
pub(super) struct AlterConfigs;

impl Handler for AlterConfigs {
    type Request = AlterConfigsRequest;
    const NAME: &'static str = "AlterConfigs";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.responses {
            errors.config(
                (it.resource_type, &it.resource_name),
                it.error_code,
                &it.error_message,
            );
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        mut request: AlterConfigsRequest,
    ) -> AlterConfigsResponse {
        let key = |resource: &AlterConfigsResource| {
            (resource.resource_type, resource.resource_name.clone())
        };
        let (keys, validate_only) = (request.resources.iter().map(key), request.validate_only);
        let preprocess = Preprocess::new(broker, context, keys, validate_only);
        let mut forwarding = Forwarding::new(broker, preprocess);
        request.resources.retain(|resource| {
            let configs: Vec<_> = resource.configs.iter().map(RequestedConfig::from).collect();
            forwarding.forwards(key(resource), &configs, false)
        });
        let before = broker.metadata().image();
        let controller = async { broker.controller(context).alter_configs(request).await.ok() };
        let response = forwarding.complete(controller).await;
        note_resets(broker, context, &before, &response);
        response
    }
}

fn note_resets(
    broker: &Broker,
    context: &RequestContext<'_>,
    before: &MetadataImage,
    response: &AlterConfigsResponse,
) {
    let after = broker.metadata().image();
    for altered in &response.responses {
        if altered.error_code == 0
            && ConfigResourceType(altered.resource_type) == ConfigResourceType::TOPIC
        {
            let topic = &altered.resource_name;
            let client = Client::from_context(context);
            (broker.usage).replaced_configs(
                client,
                topic,
                before.configs.topic(topic),
                after.configs.topic(topic),
            );
        }
    }
}
