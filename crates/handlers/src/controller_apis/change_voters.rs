//! AddRaftVoter and RemoveRaftVoter on a controller listener (KIP-853). Both need Alter on the cluster.
//!
//! The errors are those of Apache Kafka (`AddVoterHandler`, `RemoveVoterHandler`). A node to add is known by its id and its
//! address, and tells its directory id itself. The answer always waits for the commit.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::Endpoint;
use ottla_controller::server::ControllerServer;
use ottla_controller::voter::applied::Applied;
use ottla_metadata::api_error::error_text;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use ottla_quorum::{ChangeError, Peer};
use ottla_telemetry::events::words::listed;
use ottla_telemetry::events::{Action, NewEvent};
use tokio::time::timeout;

use crate::raft_voters::{RequestedVoter, VoterError, key, may_alter};
use crate::{Errors, Handler, ThrottleTime};

/// The longest that a change may take. A broker waits 30 s for the answer to what it has passed on.
const MAX_WAIT: Duration = Duration::from_secs(25);
/// How long the answer waits until the metadata log has the new voters.
const RECORD_LIMIT: Duration = Duration::from_secs(2);

/// The AddRaftVoter API.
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
        let refusal = add(broker, context, request).await.err();
        AddRaftVoterResponse::default()
            .with_error_code(refusal.as_ref().map_or(0, |(error, _)| error.code()))
            .with_error_message(refusal.map(|(_, message)| message.into()))
    }
}

async fn add(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: AddRaftVoterRequest,
) -> Result<(), VoterError> {
    let wanted = RequestedVoter {
        cluster_id: request.cluster_id,
        id: request.voter_id,
        directory: request.voter_directory_id,
    };
    let (server, applied) = leading(broker, context, &wanted, "Add")?;
    let name = broker.config().controller_listener().map(|it| it.name);
    let name = name.unwrap_or_default();
    let mut listeners = request.listeners.into_iter();
    let Some(listener) = listeners.find(|one| one.name.eq_ignore_ascii_case(&name)) else {
        let message = format!(
            "Add voter request didn't include the endpoint for the default listener {name}"
        );
        return Err((ResponseError::InvalidRequest, message));
    };
    let node_id = BrokerId(wanted.id);
    let endpoint = Endpoint {
        host: listener.host.to_string(),
        port: listener.port,
    };
    let address = endpoint.to_string();
    let limit = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let added = (server.quorum).add_voter(Peer { node_id, address }, limit.min(MAX_WAIT));
    added.await.map_err(|error| match error {
        ChangeError::Duplicate(_) => {
            let (key, voters) = (wanted.key(), keys(&applied));
            let message =
                format!("The voter id for {key} is already part of the set of voters [{voters}].");
            (ResponseError::DuplicateVoter, message)
        }
        error => refusal(&error),
    })?;
    let text = format!("added node {node_id} to the voters {}", ids(&applied));
    broker.record(context, NewEvent::new(Action::VotersChanged, &text));
    recorded(server, node_id, true).await;
    Ok(())
}

/// The RemoveRaftVoter API.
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
        let refusal = remove(broker, context, request).await.err();
        RemoveRaftVoterResponse::default()
            .with_error_code(refusal.as_ref().map_or(0, |(error, _)| error.code()))
            .with_error_message(refusal.map(|(_, message)| message.into()))
    }
}

async fn remove(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: RemoveRaftVoterRequest,
) -> Result<(), VoterError> {
    let wanted = RequestedVoter {
        cluster_id: request.cluster_id,
        id: request.voter_id,
        directory: request.voter_directory_id,
    };
    let (server, applied) = leading(broker, context, &wanted, "Remove")?;
    let node_id = BrokerId(wanted.id);
    let removed = match applied.voter(node_id) {
        Some(voter) if voter.voter_directory_id != wanted.directory => {
            Err(ChangeError::NotFound(node_id))
        }
        // A node that is no voter may have a seat, which a recovery has kept for it.
        _ => server.quorum.remove_voter(node_id, MAX_WAIT).await,
    };
    removed.map_err(|error| match error {
        ChangeError::NotFound(_) => {
            let (key, voters) = (wanted.key(), keys(&applied));
            let message = format!("Cannot remove voter {key} from the set of voters [{voters}]");
            (ResponseError::VoterNotFound, message)
        }
        error => refusal(&error),
    })?;
    let text = format!("removed node {node_id} from the voters {}", ids(&applied));
    broker.record(context, NewEvent::new(Action::VotersChanged, &text));
    if node_id != broker.config().node_id() {
        recorded(server, node_id, false).await;
    }
    Ok(())
}

/// The active controller, if the client may change the voters and its request is valid.
fn leading<'a>(
    broker: &'a Broker,
    context: &RequestContext<'_>,
    wanted: &RequestedVoter,
    what: &str,
) -> Result<(&'a ControllerServer, Arc<Applied>), VoterError> {
    may_alter(broker, context)?;
    let server = broker.controller_server().filter(|it| it.is_active());
    let leading = server.and_then(|it| Some((&**it, it.replica.applied()?)));
    let leading = leading.ok_or_else(|| refusal(&ChangeError::NotLeader))?;
    wanted.check(broker.cluster_id(), what)?;
    Ok(leading)
}

/// Wait until the metadata log says whether the node is a voter.
async fn recorded(server: &ControllerServer, id: BrokerId, is_voter: bool) {
    let mut applied = server.replica.subscribe();
    let says_so = |it: &Arc<Applied>| it.voter(id).is_some() == is_voter;
    let recorded = applied.wait_for(|applied| applied.as_ref().is_some_and(says_so));
    drop(timeout(RECORD_LIMIT, recorded).await);
}

fn ids(applied: &Applied) -> String {
    listed(&Vec::from_iter(applied.voters.iter().map(|it| it.voter_id)))
}

fn keys(applied: &Applied) -> String {
    let voters = applied.voters.iter();
    let keys = voters.map(|voter| key(voter.voter_id.0, voter.voter_directory_id));
    keys.collect::<Vec<_>>().join(", ")
}

fn refusal(error: &ChangeError) -> VoterError {
    let code = match error {
        ChangeError::NotLeader => {
            let error = ResponseError::NotLeaderOrFollower;
            return (error, error_text(error));
        }
        ChangeError::Duplicate(_) => ResponseError::DuplicateVoter,
        ChangeError::NotFound(_) => ResponseError::VoterNotFound,
        ChangeError::Busy
        | ChangeError::Unreachable(..)
        | ChangeError::NotCaughtUp(_)
        | ChangeError::Unknown => ResponseError::RequestTimedOut,
        ChangeError::TooMany
        | ChangeError::LastVoter(_)
        | ChangeError::NoMajority(_)
        | ChangeError::NotJoined(_)
        | ChangeError::Unfit(_) => ResponseError::InvalidRequest,
    };
    (code, error.to_string())
}
