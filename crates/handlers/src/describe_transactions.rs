//! DescribeTransactions, version 0: the state of transactions by transactional id (KIP-664).

use std::ops::RangeInclusive;

use ottla_coordinator::transaction::message::Description;
use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::{Message, StrBytes};
use ottla_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use ottla_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TransactionalId,
};
use ottla_security::{Operation, Resource};

use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime};

/// The DescribeTransactions API.
#[derive(Debug)]
pub(super) struct DescribeTransactions;

impl Handler for DescribeTransactions {
    type Request = DescribeTransactionsRequest;
    const NAME: &'static str = "DescribeTransactions";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.transaction_states {
            errors.turn_to(About::transaction(Some(&it.transactional_id)));
            errors.add(it.error_code);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: DescribeTransactionsRequest,
    ) -> DescribeTransactionsResponse {
        let mut states = Vec::with_capacity(request.transactional_ids.len());
        let mut budget = ResponseBudget::default();
        for id in request.transactional_ids {
            let may_describe =
                broker.authorize(context, Operation::Describe, Resource::TransactionalId(&id));
            let found = match id.is_empty() {
                _ if !may_describe => Err(ResponseError::TransactionalIdAuthorizationFailed),
                true => Err(ResponseError::InvalidRequest),
                false => match budget.take(id.len()) {
                    Ok(()) => broker.transactions().describe(id.as_str().into()).await,
                    Err(error) => Err(error),
                },
            };
            let found = found.and_then(|found| found.ok_or(ResponseError::TransactionalIdNotFound));
            let described = found.and_then(|found| {
                budget.put(TransactionState::VERSIONS.max, || {
                    describe(id.clone(), &found, |topic| {
                        broker.authorize_quietly(
                            context,
                            Operation::Describe,
                            Resource::Topic(topic),
                        )
                    })
                })
            });
            states.push(described.unwrap_or_else(|error| {
                TransactionState::default()
                    .with_transactional_id(id)
                    .with_error_code(error.code())
            }));
        }
        DescribeTransactionsResponse::default().with_transaction_states(states)
    }
}

/// Describe a transaction with the topics that the client may see.
fn describe(
    id: TransactionalId,
    found: &Description,
    is_visible: impl Fn(&str) -> bool,
) -> TransactionState {
    let topics = found.partitions.iter();
    let visible = topics.filter(|(topic, _)| is_visible(topic));
    let topics = visible.map(|(topic, partitions)| {
        TopicData::default()
            .with_topic(StrBytes::from_string(topic.to_string()).into())
            .with_partitions(partitions.iter().copied().collect())
    });
    TransactionState::default()
        .with_transactional_id(id)
        .with_transaction_state(StrBytes::from_static_str(found.state.name()))
        .with_transaction_timeout_ms(found.timeout_ms)
        .with_transaction_start_time_ms(found.started_at.0)
        .with_producer_id(ProducerId(found.producer_id.0))
        .with_producer_epoch(found.producer_epoch.0)
        .with_topics(topics.collect())
}
