//! OttlaOpenTransactions, version 0: tells another broker which of the open transactions in its partitions the coordinators
//! of this one will end.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_open_transactions::{
    OttlaOpenTransactionsRequest, OttlaOpenTransactionsResponse,
};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The OttlaOpenTransactions API.
#[derive(Debug)]
pub(super) struct OttlaOpenTransactions;

impl Handler for OttlaOpenTransactions {
    type Request = OttlaOpenTransactionsRequest;
    const NAME: &'static str = "OttlaOpenTransactions";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaOpenTransactionsRequest,
    ) -> OttlaOpenTransactionsResponse {
        if !broker.authorize(context, Operation::ClusterAction, Resource::Cluster) {
            return OttlaOpenTransactionsResponse {
                error_code: ResponseError::ClusterAuthorizationFailed.code(),
                ..Default::default()
            };
        }
        broker.transactions().find_open(&request.transactions).await
    }
}
