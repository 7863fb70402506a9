//! AlterClientQuotas: sets and removes the quotas of users, client ids and IP addresses (KIP-546).
//!
//! Versions 0-1, which differ only in encoding. Handled by the controller; the response is sent once the new values are
//! in effect.

use std::ops::RangeInclusive;

use ottla_controller::decisions::failed_alterations;
use ottla_metadata::api_error::{ApiError, error_text};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The AlterClientQuotas API.
#[derive(Debug)]
pub(super) struct AlterClientQuotas;

impl Handler for AlterClientQuotas {
    type Request = AlterClientQuotasRequest;
    const NAME: &'static str = "AlterClientQuotas";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.entries {
            errors.add_with(it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: AlterClientQuotasRequest,
    ) -> AlterClientQuotasResponse {
        let requested = request.clone();
        let refused = |error, message| failed_alterations(&requested, &ApiError { error, message });
        if !broker.authorize(context, Operation::AlterConfigs, Resource::Cluster) {
            let error = ResponseError::ClusterAuthorizationFailed;
            return refused(error, Some(error_text(error)));
        }
        (broker.controller(context))
            .alter_client_quotas(request)
            .await
            .unwrap_or_else(|_| refused(ResponseError::NotController, None))
    }
}
