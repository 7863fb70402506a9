//! One call to a share coordinator on another broker: its requests as one of Kafka's, and the results in the response.

use std::collections::HashMap;

use ottla_client::{Brokers, Lane};
use ottla_protocol::ResponseError;
use ottla_protocol::declared::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use ottla_protocol::ids::{BrokerId, TopicId};
use ottla_runtime::computation::in_order::InOrder;

use crate::share::message::{
    ShareRequest, ShareResponse, StateError, StateSummary, StateUpdate, StoredState,
};
use crate::share::records::StateBatch;

/// The newest versions of WriteShareGroupState and ReadShareGroupStateSummary. The other APIs have only version 0.
const NEWEST: i16 = 1;

/// Sends `requests`, which are of one kind and for different partitions of `group`. Returns the responses by partition.
pub(super) async fn call(
    brokers: &Brokers,
    coordinator: BrokerId,
    group: &str,
    requests: &[&ShareRequest],
) -> Result<HashMap<(TopicId, i32), ShareResponse>, ResponseError> {
    /// The five APIs have the same shape, but types of their own.
    macro_rules! call {
        ($api:ident::{$request:ident, $topic:ident}, $newest:expr, $kind:pat => ($key:ident, $data:expr), $convert:expr) => {{
            let partitions = requests.iter().filter_map(|request| match request {
                $kind => Some(($key.topic_id, $data)),
                _ => None,
            });
            let topics = partitions.grouped().into_iter();
            let topics = topics.map(|(topic_id, partitions)| $api::$topic {
                topic_id,
                partitions,
            });
            let request = $api::$request {
                group_id: group.to_owned(),
                topics: topics.collect(),
            };
            let answer = brokers
                .call(coordinator, Lane::ShareState, &request, $newest)
                .await;
            answer.map(|response| {
                let mut responses = HashMap::new();
                for topic in response.results {
                    for result in topic.partitions {
                        responses.insert((topic.topic_id, result.partition), $convert(result));
                    }
                }
                responses
            })
        }};
    }
    let invalid = ResponseError::InvalidRequest.into();
    let answer = match requests.first() {
        Some(ShareRequest::Initialize { .. }) => call!(
            initialize::{InitializeShareGroupStateRequest, InitializeStateData}, 0,
            ShareRequest::Initialize { key, state_epoch, start_offset } => (key, initialize::PartitionData {
                partition: key.partition,
                state_epoch: *state_epoch,
                start_offset: *start_offset,
            }),
            |result: initialize::PartitionResult| done(result.error_code, invalid)
        ),
        Some(ShareRequest::Read(..)) => call!(
            read::{ReadShareGroupStateRequest, ReadStateData}, 0,
            ShareRequest::Read(key, leader_epoch) => (key, read::PartitionData {
                partition: key.partition,
                leader_epoch: *leader_epoch,
            }),
            state
        ),
        Some(ShareRequest::Write(..)) => call!(
            write::{WriteShareGroupStateRequest, WriteStateData}, NEWEST,
            ShareRequest::Write(key, update) => (key, to_write(key.partition, update)),
            |result: write::PartitionResult| done(result.error_code, StateError::UninitializedWrite)
        ),
        // The protocol does not have the state epoch.
        Some(ShareRequest::Delete(..)) => call!(
            delete::{DeleteShareGroupStateRequest, DeleteStateData}, 0,
            ShareRequest::Delete(key, _) => (key, delete::PartitionData { partition: key.partition }),
            |result: delete::PartitionResult| done(result.error_code, invalid)
        ),
        Some(ShareRequest::Summarize(_)) => call!(
            summary::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData}, NEWEST,
            ShareRequest::Summarize(key) => (key, summary::PartitionData {
                partition: key.partition,
                leader_epoch: -1,
            }),
            summarized
        ),
        // Each broker handles these itself.
        Some(ShareRequest::TopicsDeleted(_) | ShareRequest::RedundantOffset) | None => {
            return Err(ResponseError::UnknownServerError);
        }
    };
    answer.map_err(|error| {
        ottla_runtime::warn!(%coordinator, "cannot ask the share coordinator: {}", error.for_log());
        ResponseError::CoordinatorNotAvailable
    })
}

fn to_write(partition: i32, update: &StateUpdate) -> write::PartitionData {
    let batches = update.batches.iter().map(|batch| write::StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    });
    write::PartitionData {
        partition,
        state_epoch: update.state_epoch,
        leader_epoch: update.leader_epoch,
        start_offset: update.start_offset,
        delivery_complete_count: update.delivery_complete_count,
        state_batches: batches.collect(),
    }
}

/// The result for a partition. `uninitialized` is what INVALID_REQUEST means.
fn outcome(error_code: i16, uninitialized: StateError) -> Result<(), StateError> {
    match ResponseError::try_from_code(error_code) {
        None => Ok(()),
        Some(ResponseError::InvalidRequest) => Err(uninitialized),
        Some(error) => Err(error.into()),
    }
}

fn done(error_code: i16, uninitialized: StateError) -> ShareResponse {
    ShareResponse::Done(outcome(error_code, uninitialized))
}

fn state(result: read::PartitionResult) -> ShareResponse {
    let batches = result.state_batches.into_iter().map(|batch| StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    });
    let state = StoredState {
        state_epoch: result.state_epoch,
        start_offset: result.start_offset,
        batches: batches.collect(),
    };
    let outcome = outcome(result.error_code, StateError::UninitializedRead);
    ShareResponse::State(outcome.map(|()| state))
}

fn summarized(result: summary::PartitionResult) -> ShareResponse {
    let summary = StateSummary {
        state_epoch: result.state_epoch,
        leader_epoch: result.leader_epoch,
        start_offset: result.start_offset,
        delivery_complete_count: result.delivery_complete_count,
    };
    let outcome = outcome(result.error_code, StateError::UninitializedRead);
    ShareResponse::Summary(outcome.map(|()| summary))
}
