//! InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
//! ReadShareGroupStateSummary: the share coordinator for other brokers (KIP-932).
//!
//! *Behaviour*: only clients that may perform CLUSTER_ACTION, that is brokers, are served. A request without a group id or
//! without partitions gets an empty response, as in Kafka. The partitions of a request wait for their commits together.
//!
//! *Versions*: WriteShareGroupState and ReadShareGroupStateSummary v1 have the number of completed deliveries (KIP-1226).

use std::ops::RangeInclusive;

use futures_util::future::join_all;
use ottla_coordinator::share::message::{
    SharePartitionKey, ShareRequest, ShareResponse, StateError, StateUpdate,
};
use ottla_coordinator::share::records::StateBatch;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The most partitions of a request that are handled at the same time.
const CONCURRENT: usize = 1024;

/// Send a request to the share coordinator.
async fn ask(
    broker: &Broker,
    is_allowed: bool,
    key: SharePartitionKey,
    request: ShareRequest,
) -> Result<ShareResponse, StateError> {
    if !is_allowed {
        return Err(ResponseError::ClusterAuthorizationFailed.into());
    }
    let response = broker.shares().ask(&key, request).await?;
    response.error().map_or(Ok(response), Err)
}

/// Error code and message of a result.
fn error<T>(outcome: &Result<T, StateError>) -> (i16, Option<String>) {
    match outcome {
        Ok(_) => (0, None),
        Err(error) => (error.code().code(), Some(error.to_string())),
    }
}

fn batch_read(batch: StateBatch) -> read::StateBatch {
    read::StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    }
}

macro_rules! state_api {
    (
        $(#[$doc:meta])*
        $api:ident, $message:ident, $request:ident => $response:ident, $result:ident, versions $versions:expr,
        |$partition:ident, $key:ident| $make:expr, |$answer:ident, $out:ident| $fill:expr
    ) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub(super) struct $api;

        impl Handler for $api {
            type Request = $message::$request;
            const NAME: &'static str = stringify!($api);
            const VERSIONS: RangeInclusive<i16> = $versions;
            const ERRORS: Errors<Self> = |response, errors| {
                let partitions = response.results.iter().flat_map(|topic| &topic.partitions);
                errors.add_all(partitions.map(|partition| partition.error_code));
            };
            const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

            #[allow(clippy::needless_update, reason = "some results have more fields")]
            async fn handle(
                broker: &Broker,
                context: &RequestContext<'_>,
                _: i16,
                request: $message::$request,
            ) -> $message::$response {
                let mut response = $message::$response::default();
                let has_partitions = request.topics.iter().all(|topic| !topic.partitions.is_empty());
                let is_allowed =
                    broker.authorize(context, Operation::ClusterAction, Resource::Cluster);
                if is_allowed && (request.group_id.is_empty() || !has_partitions) {
                    return response;
                }
                let group: std::sync::Arc<str> = request.group_id.into();
                let mut asked = Vec::new();
                for (at, topic) in request.topics.into_iter().enumerate() {
                    let topic_id = topic.topic_id;
                    response.results.push($message::$result { topic_id, partitions: Vec::new() });
                    asked.extend(topic.partitions.into_iter().map(|it| (at, topic_id, it)));
                }
                let mut asked = asked.into_iter();
                while asked.len() > 0 {
                    let mut places = Vec::new();
                    let mut answers = Vec::new();
                    for (at, topic_id, $partition) in asked.by_ref().take(CONCURRENT) {
                        let partition = $partition.partition;
                        let $key = SharePartitionKey { group: group.clone(), topic_id, partition };
                        places.push((at, partition));
                        answers.push(ask(broker, is_allowed, $key.clone(), $make));
                    }
                    let answers = join_all(answers).await;
                    for ((at, partition), answer) in places.into_iter().zip(answers) {
                        let (error_code, error_message) = error(&answer);
                        let $out = $message::PartitionResult {
                            partition,
                            error_code,
                            error_message,
                            ..Default::default()
                        };
                        response.results[at].partitions.push(match answer {
                            Ok($answer) => $fill,
                            Err(_) => $out,
                        });
                    }
                }
                response
            }
        }
    };
}

state_api! {
    /// The InitializeShareGroupState API.
    InitializeShareGroupState, initialize,
    InitializeShareGroupStateRequest => InitializeShareGroupStateResponse, InitializeStateResult,
    versions 0..=0,
    |partition, key| ShareRequest::Initialize {
        key,
        state_epoch: partition.state_epoch,
        start_offset: partition.start_offset,
    },
    |_answer, result| result
}

state_api! {
    /// The ReadShareGroupState API.
    ReadShareGroupState, read,
    ReadShareGroupStateRequest => ReadShareGroupStateResponse, ReadStateResult,
    versions 0..=0,
    |partition, key| ShareRequest::Read(key, partition.leader_epoch),
    |answer, result| match answer {
        ShareResponse::State(Ok(state)) => read::PartitionResult {
            state_epoch: state.state_epoch,
            start_offset: state.start_offset,
            state_batches: state.batches.into_iter().map(batch_read).collect(),
            ..result
        },
        _ => result,
    }
}

state_api! {
    /// The WriteShareGroupState API.
    WriteShareGroupState, write,
    WriteShareGroupStateRequest => WriteShareGroupStateResponse, WriteStateResult,
    versions 0..=1,
    |partition, key| {
        let batches = partition.state_batches.into_iter().map(|batch| StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        });
        let update = StateUpdate {
            state_epoch: partition.state_epoch,
            leader_epoch: partition.leader_epoch,
            start_offset: partition.start_offset,
            delivery_complete_count: partition.delivery_complete_count,
            batches: batches.collect(),
        };
        ShareRequest::Write(key, update)
    },
    |_answer, result| result
}

state_api! {
    /// The DeleteShareGroupState API.
    DeleteShareGroupState, delete,
    DeleteShareGroupStateRequest => DeleteShareGroupStateResponse, DeleteStateResult,
    versions 0..=0,
    |partition, key| ShareRequest::Delete(key, i32::MAX),
    |_answer, result| result
}

state_api! {
    /// The ReadShareGroupStateSummary API.
    ReadShareGroupStateSummary, summary,
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse, ReadStateSummaryResult,
    versions 0..=1,
    |partition, key| ShareRequest::Summarize(key),
    |answer, result| match answer {
        ShareResponse::Summary(Ok(state)) => summary::PartitionResult {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            ..result
        },
        _ => result,
    }
}
