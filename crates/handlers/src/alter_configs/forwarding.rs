//! Splits a request to change configs between this broker and the controller, and joins their results in the order of
//! the request. The responses of AlterConfigs and IncrementalAlterConfigs have the same fields.

use ottla_controller::decisions::RequestedConfig;
use ottla_metadata::api_error::ApiError;
use ottla_node::broker::Broker;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::AlterConfigsResponse;
use ottla_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;

use super::min_insync_replicas;
use super::preprocess::{Preprocess, ResourceKey};

/// The resources of one request.
pub(crate) struct Forwarding<'a> {
    broker: &'a Broker,
    preprocess: Preprocess<'a>,
    answered: Vec<AlterConfigsResourceResponse>,
    forwarded: Vec<ResourceKey>,
}

impl<'a> Forwarding<'a> {
    pub(crate) fn new(broker: &'a Broker, preprocess: Preprocess<'a>) -> Self {
        Self {
            broker,
            preprocess,
            answered: Vec::new(),
            forwarded: Vec::new(),
        }
    }

    /// This broker has the result for a resource.
    pub(crate) fn answer(&mut self, key: ResourceKey, result: Result<(), ApiError>) {
        let error = result.err();
        let response = AlterConfigsResourceResponse::default()
            .with_resource_type(key.0)
            .with_resource_name(key.1)
            .with_error_code(error.as_ref().map_or(0, |error| error.error.code()))
            .with_error_message(error.and_then(|error| error.text()));
        self.answered.push(response);
    }

    /// Check a resource, and answer it unless the controller decides. True if it stays in the request.
    pub(crate) fn forwards(
        &mut self,
        key: ResourceKey,
        configs: &[RequestedConfig<'_>],
        is_incremental: bool,
    ) -> bool {
        let result = self.preprocess.result(&key, configs, is_incremental);
        let refusal = || {
            let resource = (key.0, key.1.as_str());
            min_insync_replicas::check(self.broker, resource, configs, is_incremental).err()
        };
        let Some(result) = result.or_else(|| refusal().map(Err)) else {
            self.forwarded.push(key);
            return true;
        };
        self.answer(key, result);
        false
    }

    /// The whole response. `controller` is awaited only if resources are left for it, and is `None` if it has stopped.
    pub(crate) async fn complete(
        mut self,
        controller: impl Future<Output = Option<AlterConfigsResponse>>,
    ) -> AlterConfigsResponse {
        let response = match self.forwarded.is_empty() {
            true => None,
            false => controller.await,
        };
        self.join(response)
    }

    fn join(&mut self, controller: Option<AlterConfigsResponse>) -> AlterConfigsResponse {
        if controller.is_none() {
            for key in std::mem::take(&mut self.forwarded) {
                let stopped = ApiError::with_default_message(ResponseError::NotController);
                self.answer(key, Err(stopped));
            }
        }
        let mut response = controller.unwrap_or_default();
        response.responses.append(&mut self.answered);
        (response.responses).sort_by_key(|one| {
            (self.preprocess).place(&(one.resource_type, one.resource_name.clone()))
        });
        response
    }
}
