//! CreatePartitions: handled by the controller; the response is sent once the partitions can be used.
//!
//! Versions 0-3, which differ only in encoding, except that from v3 on requests over the controller mutation quota are
//! rejected (KIP-599). The response contains every topic of the request.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::client_usage::handles;
use ottla_node::client_usage::note::Note;
use ottla_node::client_usage::refusal::Cause;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use ottla_security::Operation;

use super::mutation_quota::QuotaLimitedController;
use super::outcomes::by_name;
use super::{Errors, Handler, ThrottleTime, denied, mirror_topics, protected_topics};

/// First version that supports THROTTLING_QUOTA_EXCEEDED.
const STRICT_FROM: i16 = 3;

/// The CreatePartitions API.
#[derive(Debug)]
pub(super) struct CreatePartitions;

impl Handler for CreatePartitions {
    type Request = CreatePartitionsRequest;
    const NAME: &'static str = "CreatePartitions";
    const VERSIONS: RangeInclusive<i16> = 0..=3;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.results {
            errors.topic(by_name(&it.name), it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        mut request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let limited = QuotaLimitedController::new(broker, context, version >= STRICT_FROM);
        let refused = |name, error: ResponseError| {
            CreatePartitionsTopicResult::default()
                .with_name(name)
                .with_error_code(error.code())
        };
        let names = denied::named_once(request.topics.iter().map(|topic| &topic.name));
        let denied = denied::topics(broker, context, Operation::Alter, names.into_iter());
        request
            .topics
            .retain(|topic| denied.binary_search(&topic.name).is_err());
        let mut in_use = protected_topics::refuse_partitions(broker, context, &mut request);
        in_use.extend(mirror_topics::refuse_partitions(broker, &mut request));
        excuse_repetitions(broker, &request);
        let topics = request.topics.iter();
        let names: Vec<_> = topics.map(|topic| topic.name.clone()).collect();
        let response = limited.client().create_partitions(request).await;
        let mut response = response.unwrap_or_else(|_| {
            let stopped = names
                .into_iter()
                .map(|name| refused(name, ResponseError::NotController));
            CreatePartitionsResponse::default().with_results(stopped.collect())
        });
        response.results.extend(in_use);
        let denied = denied.into_iter();
        response
            .results
            .extend(denied.map(|name| refused(name, ResponseError::TopicAuthorizationFailed)));
        limited.apply_throttle(response.throttle_time_ms);
        response
    }
}

/// An idempotent script asks for the partitions that a topic has already, and expects the error.
fn excuse_repetitions(broker: &Broker, request: &CreatePartitionsRequest) {
    let image = broker.metadata().image();
    for topic in &request.topics {
        let count = image
            .topics
            .by_name(&topic.name)
            .map(|it| it.partition_count());
        if count == usize::try_from(topic.count).ok() {
            let note = Note::new(ResponseError::InvalidPartitions, "").on(&topic.name, None);
            handles::explain(note.caused_by(Some(Cause::Routine)));
        }
    }
}
