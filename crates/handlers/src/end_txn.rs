//! EndTxn, versions 0-5: commits or aborts a transaction (KIP-98).
//!
//! *Behaviour*: the response is sent once the outcome is durable and, unless that takes too long, all markers are
//! written.
//!
//! *Versions*: v2 supports PRODUCER_FENCED; v4 TRANSACTION_ABORTABLE; v5 bumps the producer's epoch, regardless of the
//! cluster's `transaction.version`, and returns the new one (KIP-890).

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::faults;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};
use ottla_security::{Operation, Resource};

use super::outcomes::About;
use super::transaction_request::{
    EMPTY_ID, TRANSACTIONS_V1, TRANSACTIONS_V2, fenced_before, producer,
};
use super::{Errors, Handler, ThrottleTime};

/// First version that bumps the epoch.
const BUMPS_FROM: i16 = 5;
/// First version that supports PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;

/// The EndTxn API.
#[derive(Debug)]
pub(super) struct EndTxn;

impl Handler for EndTxn {
    type Request = EndTxnRequest;
    const NAME: &'static str = "EndTxn";
    const VERSIONS: RangeInclusive<i16> = 0..=5;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::producer(&request.transactional_id, request.producer_epoch)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: EndTxnRequest,
    ) -> EndTxnResponse {
        let response = EndTxnResponse::default()
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        let id = &request.transactional_id;
        if !broker.authorize(context, Operation::Write, Resource::TransactionalId(id)) {
            let error = ResponseError::TransactionalIdAuthorizationFailed;
            return response.with_error_code(error.code());
        }
        if id.is_empty() {
            return response.with_error_code(invalid_request(EMPTY_ID).code());
        }
        let producer = producer(
            &request.transactional_id,
            request.producer_id,
            request.producer_epoch,
        );
        let client_version = match version < BUMPS_FROM {
            true => TRANSACTIONS_V1,
            false => TRANSACTIONS_V2,
        };
        let end = |producer| {
            broker
                .transactions()
                .end(producer, request.committed, client_version)
        };
        let ended = match faults::are_on() {
            true => {
                Box::pin(faults::end_transaction(
                    broker,
                    producer.clone(),
                    end(producer),
                ))
                .await
            }
            false => end(producer).await,
        };
        if ended.is_ok() {
            broker
                .usage
                .ended_transaction(context, id, request.committed);
        }
        match ended {
            Ok(_) if version < BUMPS_FROM => response,
            Ok((id, epoch)) => response
                .with_producer_id(ProducerId(id.0))
                .with_producer_epoch(epoch.0),
            Err(error) => {
                let error = fenced_before(error, version, FENCED_FROM);
                response.with_error_code(error.code())
            }
        }
    }
}
