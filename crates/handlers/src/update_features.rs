//! UpdateFeatures: changes the finalized levels of features (KIP-584, KIP-778).
//!
//! Versions 0-2. v0 supports only upgrades, as in Apache Kafka 4, which ignores `AllowDowngrade`. v1: safe and unsafe
//! downgrades, and validation only. v2: a single error for the whole request instead of results per feature.

use std::ops::RangeInclusive;

use ottla_metadata::api_error::error_text;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The UpdateFeatures API.
#[derive(Debug)]
pub(super) struct UpdateFeatures;

impl Handler for UpdateFeatures {
    type Request = UpdateFeaturesRequest;
    const NAME: &'static str = "UpdateFeatures";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add_with(response.error_code, &response.error_message);
        errors.uncounted(|errors| {
            for it in &response.results {
                errors.add_with(it.error_code, &it.error_message);
            }
        });
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: UpdateFeaturesRequest,
    ) -> UpdateFeaturesResponse {
        let refused = |error: ResponseError| {
            UpdateFeaturesResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(error_text(error).into()))
        };
        if !broker.authorize(context, Operation::Alter, Resource::Cluster) {
            return refused(ResponseError::ClusterAuthorizationFailed);
        }
        let controller = broker.controller(context);
        let response = controller.update_features(request, version).await;
        response.unwrap_or_else(|_| refused(ResponseError::NotController))
    }
}
