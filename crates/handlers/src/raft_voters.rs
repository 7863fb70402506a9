//! AddRaftVoter and RemoveRaftVoter (KIP-853). In a cluster, the active controller answers. A single node is always the
//! only voter of its metadata quorum.
//!
//! AddRaftVoter has versions 0-1, RemoveRaftVoter version 0. Invalid requests get the same errors as in Apache Kafka
//! (`KafkaRaftClient`, `AddVoterHandler`, `RemoveVoterHandler`), valid ones UNSUPPORTED_VERSION.

use std::ops::RangeInclusive;

use ottla_metadata::api_error::error_text;
use ottla_metadata::controller_client::ControllerStopped;
use ottla_metadata::record::control::Voter;
use ottla_metadata::service::MetadataService;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use ottla_security::{Operation, Resource};
use uuid::Uuid;

use super::{Errors, Handler, ThrottleTime};

pub(super) type VoterError = (ResponseError, String);

/// AddRaftVoter.
#[derive(Debug)]
pub(super) struct AddRaftVoter;

impl Handler for AddRaftVoter {
    type Request = AddRaftVoterRequest;
    const NAME: &'static str = "AddRaftVoter";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: AddRaftVoterRequest,
    ) -> AddRaftVoterResponse {
        if let Some(done) = ask(
            broker,
            broker.controller(context).add_raft_voter(request.clone()),
        )
        .await
        {
            return done.unwrap_or_else(|error| {
                AddRaftVoterResponse::default()
                    .with_error_code(error.code())
                    .with_error_message(Some(error_text(error).into()))
            });
        }
        let wanted = RequestedVoter {
            cluster_id: request.cluster_id,
            id: request.voter_id,
            directory: request.voter_directory_id,
        };
        let (error, message) = match may_alter(broker, context) {
            Ok(()) => wanted.refuse_addition(broker.metadata()),
            Err(refusal) => refusal,
        };
        AddRaftVoterResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(message.into()))
    }
}

/// RemoveRaftVoter.
#[derive(Debug)]
pub(super) struct RemoveRaftVoter;

impl Handler for RemoveRaftVoter {
    type Request = RemoveRaftVoterRequest;
    const NAME: &'static str = "RemoveRaftVoter";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: RemoveRaftVoterRequest,
    ) -> RemoveRaftVoterResponse {
        if let Some(done) = ask(
            broker,
            broker
                .controller(context)
                .remove_raft_voter(request.clone()),
        )
        .await
        {
            return done.unwrap_or_else(|error| {
                RemoveRaftVoterResponse::default()
                    .with_error_code(error.code())
                    .with_error_message(Some(error_text(error).into()))
            });
        }
        let wanted = RequestedVoter {
            cluster_id: request.cluster_id,
            id: request.voter_id,
            directory: request.voter_directory_id,
        };
        let (error, message) = match may_alter(broker, context) {
            Ok(()) => wanted.refuse_removal(broker.metadata()),
            Err(refusal) => refusal,
        };
        RemoveRaftVoterResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(message.into()))
    }
}

/// The answer of the controllers of a cluster; `None` if this node is its own controller.
async fn ask<T>(
    broker: &Broker,
    asked: impl Future<Output = Result<Option<T>, ControllerStopped>>,
) -> Option<Result<T, ResponseError>> {
    match asked.await {
        Ok(answer) => answer.map(Ok),
        Err(_) if broker.forwards() => Some(Err(ResponseError::NotController)),
        Err(_) => None,
    }
}

pub(super) fn may_alter(broker: &Broker, context: &RequestContext<'_>) -> Result<(), VoterError> {
    let error = ResponseError::ClusterAuthorizationFailed;
    let is_allowed = broker.authorize(context, Operation::Alter, Resource::Cluster);
    is_allowed
        .then_some(())
        .ok_or_else(|| (error, error_text(error)))
}

/// The voter specified in a request.
pub(super) struct RequestedVoter {
    pub(super) cluster_id: Option<StrBytes>,
    pub(super) id: i32,
    pub(super) directory: Uuid,
}

impl RequestedVoter {
    fn refuse_addition(&self, metadata: &MetadataService) -> VoterError {
        let voter = match self.only_voter(metadata, "Add", "adding") {
            Ok(voter) => voter,
            Err(refusal) => return refusal,
        };
        if voter.voter_id.0 == self.id {
            let message = format!(
                "The voter id for {} is already part of the set of voters [{}].",
                self.key(),
                key(voter.voter_id.0, voter.voter_directory_id)
            );
            return (ResponseError::DuplicateVoter, message);
        }
        only_voter_error("no voter can be added")
    }

    fn refuse_removal(&self, metadata: &MetadataService) -> VoterError {
        let voter = match self.only_voter(metadata, "Remove", "removing") {
            Ok(voter) => voter,
            Err(refusal) => return refusal,
        };
        if (voter.voter_id.0, voter.voter_directory_id) == (self.id, self.directory) {
            return only_voter_error("it cannot be removed");
        }
        let message = format!(
            "Cannot remove voter {} from the set of voters [{}]",
            self.key(),
            key(voter.voter_id.0, voter.voter_directory_id)
        );
        (ResponseError::VoterNotFound, message)
    }

    /// Validate the request, which begins with the word `what`.
    pub(super) fn check(&self, cluster_id: &str, what: &str) -> Result<(), VoterError> {
        if let Some(other) = self.cluster_id.as_deref().filter(|id| *id != cluster_id) {
            let message =
                format!("The given id \"{other}\" doesn't match the cluster id \"{cluster_id}\"");
            return Err((ResponseError::InconsistentClusterId, message));
        }
        if self.id < 0 || self.directory.is_nil() {
            let message = format!("{what} voter request didn't include a valid voter");
            return Err((ResponseError::InvalidRequest, message));
        }
        Ok(())
    }

    /// Validate the request and return the only voter.
    fn only_voter<'a>(
        &self,
        metadata: &'a MetadataService,
        what: &str,
        doing: &str,
    ) -> Result<&'a Voter, VoterError> {
        self.check(&metadata.cluster_id, what)?;
        metadata.cache.voter().ok_or_else(|| {
            let message = format!(
                "Cluster doesn't support {doing} voter because the kraft.version feature is 0"
            );
            (ResponseError::UnsupportedVersion, message)
        })
    }

    pub(super) fn key(&self) -> String {
        key(self.id, self.directory)
    }
}

fn only_voter_error(consequence: &str) -> VoterError {
    let message = format!("This node is the only voter of its cluster: {consequence}");
    (ResponseError::UnsupportedVersion, message)
}

/// The format of `ReplicaKey.toString`.
pub(super) fn key(id: i32, directory: Uuid) -> String {
    format!("ReplicaKey(id={id}, directoryId={})", TopicId(directory))
}
