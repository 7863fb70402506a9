//! IncrementalAlterConfigs: sets, deletes, appends to and subtracts from configs of topics, groups and brokers, and
//! changes the log levels of this broker.
//!
//! Versions 0-1, which differ only in encoding. Handled by the controller; the response is sent once the new values are
//! in effect. The config `ottla.topic.undelete` brings a deleted topic back.

use std::ops::RangeInclusive;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::alter_configs::preprocess::Preprocess;
use super::{Errors, Handler, ThrottleTime, undelete_topic};
use crate::broker::Broker;
use crate::metadata::controller::{ApiError, RequestedConfig};
use crate::request::RequestContext;

/// The IncrementalAlterConfigs API.
#[derive(Debug)]
pub(super) struct IncrementalAlterConfigs;

impl Handler for IncrementalAlterConfigs {
    type Request = IncrementalAlterConfigsRequest;
    const NAME: &'static str = "IncrementalAlterConfigs";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_all(response.responses.iter().map(|r| r.error_code));
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        mut request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        let result = |(resource_type, name), result: Result<(), ApiError>| {
            let error = result.err();
            AlterConfigsResourceResponse::default()
                .with_resource_type(resource_type)
                .with_resource_name(name)
                .with_error_code(error.as_ref().map_or(0, |error| error.error.code()))
                .with_error_message(error.and_then(|error| error.text()))
        };
        let key = |resource: &AlterConfigsResource| {
            (resource.resource_type, resource.resource_name.clone())
        };
        let (keys, validate_only) = (request.resources.iter().map(key), request.validate_only);
        let preprocess = Preprocess::new(broker, context, keys, validate_only);
        let mut responses = Vec::new();
        for resource in undelete_topic::take_resources(&mut request) {
            let undeleted = undelete_topic::alter(broker, context, &resource, validate_only).await;
            responses.push(result(key(&resource), undeleted));
        }
        request.resources.retain(|resource| {
            let configs: Vec<_> = resource.configs.iter().map(RequestedConfig::from).collect();
            let own = preprocess.result(&key(resource), &configs, true);
            let is_forwarded = own.is_none();
            responses.extend(own.map(|own| result(key(resource), own)));
            is_forwarded
        });
        let forwarded: Vec<_> = request.resources.iter().map(key).collect();
        let mut response = IncrementalAlterConfigsResponse::default();
        if !forwarded.is_empty() {
            match broker
                .controller(context)
                .incremental_alter_configs(request)
                .await
            {
                Ok(answered) => response = answered,
                Err(_) => {
                    let stopped = ApiError::with_default_message(ResponseError::NotController);
                    responses.extend(
                        forwarded
                            .into_iter()
                            .map(|key| result(key, Err(stopped.clone()))),
                    );
                }
            }
        }
        response.responses.append(&mut responses);
        (response.responses).sort_by_cached_key(|one| {
            preprocess.place(&(one.resource_type, one.resource_name.clone()))
        });
        response
    }
}
