//! ListTransactions, versions 0-2: the transactional ids that this broker coordinates (KIP-664).
//!
//! *Versions*: v1 adds a filter by how long a transaction has been open (KIP-994); v2 a regular expression that must
//! match the whole id (KIP-1152).

use std::collections::HashSet;
use std::ops::RangeInclusive;

use ottla_coordinator::transaction::message::Description;
use ottla_coordinator::transaction::state::TransactionState;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::list_transactions_response::TransactionState as Listed;
use ottla_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse, ProducerId};
use ottla_runtime::expression;
use ottla_runtime::expression::ExpressionError;
use ottla_security::{Operation, Resource};
use ottla_telemetry::log::Repeats;
use ottla_telemetry::memory_limit::shortened;
use tokio::sync::Semaphore;

use super::{Errors, Handler, ThrottleTime};

/// Patterns are matched one at a time, because each can keep a thread for seconds.
static MATCHING: Semaphore = Semaphore::const_new(1);
/// The log lines about patterns that are too large: one every ten seconds.
static WARNINGS: Repeats = Repeats::new(10_000);

/// The ListTransactions API.
#[derive(Debug)]
pub(super) struct ListTransactions;

impl Handler for ListTransactions {
    type Request = ListTransactionsRequest;
    const NAME: &'static str = "ListTransactions";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: ListTransactionsRequest,
    ) -> ListTransactionsResponse {
        let refuse = |error: ResponseError| {
            ListTransactionsResponse::default().with_error_code(error.code())
        };
        let listed = match broker.transactions().list().await {
            Ok(listed) => listed,
            Err(error) => return refuse(error),
        };
        let matched = match request.transactional_id_pattern.as_deref() {
            None | Some("") => None,
            Some(pattern) => {
                let ids: Vec<&str> = listed.iter().map(|(id, _)| &**id).collect();
                match matching(broker, pattern, &ids).await {
                    Ok(matched) => Some(matched),
                    Err(error) => return refuse(error),
                }
            }
        };
        let now = broker.now();
        let filters = Filters::from_request(&request);
        let wanted = |id: &str, found: &Description| {
            matched.as_ref().is_none_or(|matched| matched.contains(id))
                && filters.matches(found, now)
                && broker.authorize_quietly(
                    context,
                    Operation::Describe,
                    Resource::TransactionalId(id),
                )
        };
        let states = listed
            .iter()
            .filter(|(id, found)| wanted(id, found))
            .map(|(id, found)| {
                Listed::default()
                    .with_transactional_id(StrBytes::from_string(id.to_string()).into())
                    .with_producer_id(ProducerId(found.producer_id.0))
                    .with_transaction_state(StrBytes::from_static_str(found.state.name()))
            });
        ListTransactionsResponse::default()
            .with_unknown_state_filters(unknown_states(&request))
            .with_transaction_states(states.collect())
    }
}

/// The ids that a pattern matches. The response has no message, so the log says why one is refused.
async fn matching<'a>(
    broker: &Broker,
    pattern: &str,
    ids: &[&'a str],
) -> Result<HashSet<&'a str>, ResponseError> {
    let _turn = MATCHING.acquire().await;
    match expression::matching(pattern, ids) {
        Ok(found) => Ok(found.into_iter().copied().collect()),
        Err(error) => {
            if error != ExpressionError::Invalid
                && let Some(suppressed) = WARNINGS.pass(broker.now())
            {
                let pattern = shortened(pattern);
                ottla_runtime::warn!(
                    pattern,
                    suppressed,
                    "the pattern of ListTransactions {error}"
                );
            }
            Err(ResponseError::InvalidRegularExpression)
        }
    }
}

/// The filters of a request. An empty one matches everything. Their number is limited only by the request size.
struct Filters<'a> {
    states: HashSet<&'a str>,
    producer_ids: HashSet<i64>,
    duration_ms: i64,
}

impl<'a> Filters<'a> {
    fn from_request(request: &'a ListTransactionsRequest) -> Self {
        Self {
            states: request.state_filters.iter().map(|state| &**state).collect(),
            producer_ids: request.producer_id_filters.iter().map(|id| id.0).collect(),
            duration_ms: request.duration_filter,
        }
    }

    fn matches(&self, found: &Description, now: Timestamp) -> bool {
        let by_state = self.states.is_empty() || self.states.contains(found.state.name());
        let by_id =
            self.producer_ids.is_empty() || self.producer_ids.contains(&found.producer_id.0);
        let open_ms = now.0.saturating_sub(found.started_at.0);
        let by_duration = self.duration_ms < 0 || open_ms > self.duration_ms;
        by_state && by_id && by_duration
    }
}

fn unknown_states(request: &ListTransactionsRequest) -> Vec<StrBytes> {
    // Kafka has two more states, which never occur here.
    let known = |name: &str| {
        TransactionState::ALL
            .iter()
            .any(|state| state.name() == name)
            || matches!(name, "Dead" | "PrepareEpochFence")
    };
    let unknown = request.state_filters.iter().filter(|name| !known(name));
    unknown.cloned().collect()
}
