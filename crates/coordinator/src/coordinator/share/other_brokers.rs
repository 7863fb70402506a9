//! Sends requests to the share coordinators on other brokers (`PersisterStateManager`): those that lead partitions of
//! `__share_group_state`.

use ottla_protocol::ResponseError;
use ottla_protocol::declared::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use ottla_protocol::ids::BrokerId;
use ottla_protocol::kafka_protocol::protocol::Request;

use super::message::{
    SharePartitionKey, ShareRequest, ShareResponse, StateError, StateSummary, StateUpdate,
    StoredState,
};
use super::records::StateBatch;
use crate::client::{Brokers, Lane};

/// The newest versions of WriteShareGroupState and ReadShareGroupStateSummary. The other APIs have only version 0.
const NEWEST: i16 = 1;

/// Have `coordinator` handle a request for a partition.
///
/// # Errors
/// COORDINATOR_NOT_AVAILABLE if the broker does not answer, so that the caller tries again.
pub(super) async fn ask(
    brokers: &Brokers,
    coordinator: BrokerId,
    request: &ShareRequest,
) -> Result<ShareResponse, ResponseError> {
    let to = Coordinator {
        brokers,
        id: coordinator,
    };
    match request {
        ShareRequest::Initialize {
            key,
            state_epoch,
            start_offset,
        } => to.initialize(key, *state_epoch, *start_offset).await,
        ShareRequest::Read(key, leader_epoch) => to.read(key, *leader_epoch).await,
        ShareRequest::Write(key, update) => to.write(key, update).await,
        // The protocol does not have the state epoch.
        ShareRequest::Delete(key, _) => to.delete(key).await,
        ShareRequest::Summarize(key) => to.summarize(key).await,
        // Each broker handles these itself.
        ShareRequest::TopicsDeleted(_) | ShareRequest::RedundantOffset => {
            Err(ResponseError::UnknownServerError)
        }
    }
}

/// The share coordinator on another broker.
struct Coordinator<'a> {
    brokers: &'a Brokers,
    id: BrokerId,
}

/// The result for the only partition of a request. `uninitialized` is what INVALID_REQUEST means.
fn outcome(error_code: i16, uninitialized: StateError) -> Result<(), StateError> {
    match ResponseError::try_from_code(error_code) {
        None => Ok(()),
        Some(ResponseError::InvalidRequest) => Err(uninitialized),
        Some(error) => Err(error.into()),
    }
}

/// The partition in a response; a coordinator leaves it out only if it cannot read the request.
macro_rules! only_partition {
    ($response:expr) => {{
        let mut topics = $response.results.into_iter();
        let mut partitions = topics.next().into_iter().flat_map(|topic| topic.partitions);
        partitions.next().ok_or(ResponseError::UnknownServerError)?
    }};
}

impl Coordinator<'_> {
    async fn call<R>(
        &self,
        key: &SharePartitionKey,
        request: &R,
        newest: i16,
    ) -> Result<R::Response, ResponseError>
    where
        R: Request,
        R::Response: Send + 'static,
    {
        let lane = Lane::of_partition(key.partition);
        let answer = self.brokers.call(self.id, lane, request, newest).await;
        answer.map_err(|error| {
            ottla_runtime::warn!(coordinator = %self.id, "cannot ask the share coordinator: {}", error.for_log());
            ResponseError::CoordinatorNotAvailable
        })
    }

    async fn initialize(
        &self,
        key: &SharePartitionKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<ShareResponse, ResponseError> {
        let request = initialize::InitializeShareGroupStateRequest {
            group_id: key.group.to_string(),
            topics: vec![initialize::InitializeStateData {
                topic_id: key.topic_id,
                partitions: vec![initialize::PartitionData {
                    partition: key.partition,
                    state_epoch,
                    start_offset,
                }],
            }],
        };
        let result = only_partition!(self.call(key, &request, 0).await?);
        let error = ResponseError::InvalidRequest.into();
        Ok(ShareResponse::Done(outcome(result.error_code, error)))
    }

    async fn read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: i32,
    ) -> Result<ShareResponse, ResponseError> {
        let request = read::ReadShareGroupStateRequest {
            group_id: key.group.to_string(),
            topics: vec![read::ReadStateData {
                topic_id: key.topic_id,
                partitions: vec![read::PartitionData {
                    partition: key.partition,
                    leader_epoch,
                }],
            }],
        };
        let result = only_partition!(self.call(key, &request, 0).await?);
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
        Ok(ShareResponse::State(outcome.map(|()| state)))
    }

    async fn write(
        &self,
        key: &SharePartitionKey,
        update: &StateUpdate,
    ) -> Result<ShareResponse, ResponseError> {
        let batches = update.batches.iter().map(|batch| write::StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        });
        let request = write::WriteShareGroupStateRequest {
            group_id: key.group.to_string(),
            topics: vec![write::WriteStateData {
                topic_id: key.topic_id,
                partitions: vec![write::PartitionData {
                    partition: key.partition,
                    state_epoch: update.state_epoch,
                    leader_epoch: update.leader_epoch,
                    start_offset: update.start_offset,
                    delivery_complete_count: update.delivery_complete_count,
                    state_batches: batches.collect(),
                }],
            }],
        };
        let result = only_partition!(self.call(key, &request, NEWEST).await?);
        let outcome = outcome(result.error_code, StateError::UninitializedWrite);
        Ok(ShareResponse::Done(outcome))
    }

    async fn delete(&self, key: &SharePartitionKey) -> Result<ShareResponse, ResponseError> {
        let request = delete::DeleteShareGroupStateRequest {
            group_id: key.group.to_string(),
            topics: vec![delete::DeleteStateData {
                topic_id: key.topic_id,
                partitions: vec![delete::PartitionData {
                    partition: key.partition,
                }],
            }],
        };
        let result = only_partition!(self.call(key, &request, 0).await?);
        let error = ResponseError::InvalidRequest.into();
        Ok(ShareResponse::Done(outcome(result.error_code, error)))
    }

    async fn summarize(&self, key: &SharePartitionKey) -> Result<ShareResponse, ResponseError> {
        let request = summary::ReadShareGroupStateSummaryRequest {
            group_id: key.group.to_string(),
            topics: vec![summary::ReadStateSummaryData {
                topic_id: key.topic_id,
                partitions: vec![summary::PartitionData {
                    partition: key.partition,
                    leader_epoch: -1,
                }],
            }],
        };
        let result = only_partition!(self.call(key, &request, NEWEST).await?);
        let summary = StateSummary {
            state_epoch: result.state_epoch,
            leader_epoch: result.leader_epoch,
            start_offset: result.start_offset,
            delivery_complete_count: result.delivery_complete_count,
        };
        let outcome = outcome(result.error_code, StateError::UninitializedRead);
        Ok(ShareResponse::Summary(outcome.map(|()| summary)))
    }
}
