//! Applies a client's controller mutation quota, if it has one (KIP-599).

use std::sync::Arc;

use ottla_metadata::controller_client::ControllerClient;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_partition::quota::{MutationQuota, QuotaKind};

/// The controller, limited by the quota of one request's client.
#[derive(Debug)]
pub(super) struct QuotaLimitedController<'a> {
    broker: &'a Broker,
    context: &'a RequestContext<'a>,
    quota: Option<Arc<MutationQuota>>,
}

impl<'a> QuotaLimitedController<'a> {
    /// For one request. A strict quota rejects mutations that exceed it.
    pub(super) fn new(
        broker: &'a Broker,
        context: &'a RequestContext<'a>,
        is_strict: bool,
    ) -> Self {
        let client = context.client_of_quotas();
        Self {
            broker,
            context,
            quota: broker.quotas().mutations(&client, is_strict),
        }
    }

    /// The client of the controller.
    pub(super) fn client(&self) -> ControllerClient {
        let client = self.broker.controller(self.context);
        match self.quota.clone() {
            Some(quota) => client.limited_by(Arc::new(move |count| quota.take(count))),
            None => client,
        }
    }

    /// Throttle the client if it exceeded its quota. A controller on another machine applies the quota itself, and has
    /// responded with `throttle_time_ms`.
    pub(super) fn apply_throttle(&self, throttle_time_ms: i32) {
        let ours = self.quota.as_ref().map_or(0, |quota| quota.throttle_ms());
        let throttle = &self.context.throttle;
        throttle.raise(QuotaKind::ControllerMutation, ours.max(throttle_time_ms));
    }
}
