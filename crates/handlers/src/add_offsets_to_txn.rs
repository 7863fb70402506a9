//! AddOffsetsToTxn, versions 0-4: sent by a producer before it commits a group's offsets within its transaction (KIP-98).
//!
//! *Behaviour*: the group's partition of `__consumer_offsets` is added to the transaction.
//!
//! *Versions*: v2 supports PRODUCER_FENCED; v4 TRANSACTION_ABORTABLE (KIP-890).

use std::ops::RangeInclusive;

use ottla_config::topic_name::OFFSETS_TOPIC;
use ottla_coordinator::transaction::state::Partitions;
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use ottla_security::{Operation, Resource};

use super::outcomes::About;
use super::transaction_request::{EMPTY_ID, TRANSACTIONS_V1, fenced_before, producer};
use super::{Errors, Handler, ThrottleTime, internal_topics};

/// First version that supports PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;

/// The AddOffsetsToTxn API.
#[derive(Debug)]
pub(super) struct AddOffsetsToTxn;

impl Handler for AddOffsetsToTxn {
    type Request = AddOffsetsToTxnRequest;
    const NAME: &'static str = "AddOffsetsToTxn";
    const VERSIONS: RangeInclusive<i16> = 0..=4;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::producer(&request.transactional_id, request.producer_epoch)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: AddOffsetsToTxnRequest,
    ) -> AddOffsetsToTxnResponse {
        let error = add(broker, context, &request).await.err();
        let error = error.map(|error| fenced_before(error, version, FENCED_FROM));
        AddOffsetsToTxnResponse::default().with_error_code(error.map_or(0, |error| error.code()))
    }
}

async fn add(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &AddOffsetsToTxnRequest,
) -> Result<(), ResponseError> {
    let (id, group) = (&request.transactional_id, &request.group_id);
    if !broker.authorize(context, Operation::Write, Resource::TransactionalId(id)) {
        return Err(ResponseError::TransactionalIdAuthorizationFailed);
    }
    if !broker.authorize(context, Operation::Read, Resource::Group(group)) {
        return Err(ResponseError::GroupAuthorizationFailed);
    }
    if request.transactional_id.is_empty() {
        return Err(invalid_request(EMPTY_ID));
    }
    internal_topics::start_groups(broker).await?;
    let shard = broker.groups().shard_of(&request.group_id);
    let index = shard.and_then(|shard| i32::try_from(shard).ok());
    let index = index.ok_or(ResponseError::CoordinatorNotAvailable)?;
    let mut partitions = Partitions::new();
    partitions.insert(OFFSETS_TOPIC.into(), [index].into());
    let producer = producer(
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let transactions = broker.transactions();
    transactions
        .add_partitions(producer, partitions, TRANSACTIONS_V1)
        .await
}
