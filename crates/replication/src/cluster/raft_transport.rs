//! Carries the messages of this voter to the controller listeners of the others, with their TLS and SASL.
//!
//! A connection has one message in flight, so that a large one delays no other. A call goes on for a while after its
//! caller has given up: a voter that is only slow then keeps its connections, and one with a slow login gets some at all.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ottla_client::{ClientConfig, ClientError, Connection};
use ottla_config::Endpoint;
use ottla_controller::voter::counters::VoterCounters;
use ottla_protocol::declared::ottla_raft::OttlaRaftRequest;
use ottla_protocol::schema::Blob;
use ottla_quorum::{CallError, ConnectError, Lane, Transport};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep};

/// Maximum number of connections of one lane to one address.
const CONNECTIONS: usize = 3;
/// Number of lanes from which on idle ones are closed. A quorum with all its addresses has fewer.
const MAX_ROUTES: usize = 128;
/// How long a call goes on without its caller.
const GRACE: Duration = Duration::from_secs(2);
/// The longest wait for an answer, however patient the caller is. After the last piece of a snapshot, the other voter loads
/// it first.
const ANSWER_LIMIT: Duration = Duration::from_secs(90);
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(600);
/// A failure explains the state of the quorum for this long. A voter without a leader calls the others more often.
const FAILURE_LASTS: Duration = Duration::from_secs(10);

/// The connections to the other voters.
pub struct RaftTransport {
    client: Arc<ClientConfig>,
    counters: Arc<VoterCounters>,
    routes: Mutex<HashMap<(String, Lane), Arc<Route>>>,
}

/// The connections of one lane to one address.
struct Route {
    free: Arc<Semaphore>,
    idle: Mutex<Vec<Connection>>,
    /// Of the last call, with its time.
    failure: Mutex<Option<(CallFailure, Instant)>>,
}

/// Why a call to another voter has failed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallFailure {
    /// It names the address.
    pub reason: String,
    /// Whether the voter may be down. Otherwise it has answered, or the call has failed on this node.
    pub is_silence: bool,
}

impl RaftTransport {
    pub fn new(client: Arc<ClientConfig>, counters: Arc<VoterCounters>) -> Self {
        let routes = Mutex::default();
        Self {
            client,
            counters,
            routes,
        }
    }

    /// Why the latest calls for votes and formation have failed.
    pub fn failures(&self) -> Vec<CallFailure> {
        let routes = lock(&self.routes);
        let of_control = routes
            .iter()
            .filter(|((_, lane), _)| *lane == Lane::Control);
        let failures = of_control.filter_map(|(_, route)| lock(&route.failure).clone());
        let recent = failures.filter(|(_, at)| at.elapsed() < FAILURE_LASTS);
        let mut all = Vec::from_iter(recent.map(|(failure, _)| failure));
        all.sort();
        all
    }

    fn route(&self, address: &str, lane: Lane) -> Arc<Route> {
        let mut routes = lock(&self.routes);
        if routes.len() >= MAX_ROUTES {
            routes.retain(|_, route| Arc::strong_count(route) > 1);
        }
        let route = routes.entry((address.to_owned(), lane)).or_insert_with(|| {
            Arc::new(Route {
                free: Arc::new(Semaphore::new(CONNECTIONS)),
                idle: Mutex::default(),
                failure: Mutex::default(),
            })
        });
        Arc::clone(route)
    }
}

impl Transport for RaftTransport {
    fn call<'a>(
        &'a self,
        address: &'a str,
        lane: Lane,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let stopping = || CallError::Failed("this node is stopping".to_owned());
            let endpoint = Endpoint::parse(address).map_err(CallError::Failed)?;
            let (route, client) = (self.route(address, lane), Arc::clone(&self.client));
            let turn = Arc::clone(&route.free).acquire_owned().await;
            self.counters.sent(request.len());
            let (mut reply, answer) = oneshot::channel();
            spawn::task(async move {
                let _turn = turn;
                let abandoned = async {
                    reply.closed().await;
                    sleep(GRACE).await;
                };
                let answered = tokio::select! {
                    answered = route.send(&endpoint, &client, lane, request) => answered,
                    () = abandoned => return,
                };
                drop(reply.send(answered));
            });
            let answered = answer.await.map_err(|_| stopping())?;
            answered.inspect(|response| self.counters.received(response.len()))
        })
    }

    fn try_connection<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<(), ConnectError>> {
        Box::pin(async move {
            let endpoint = Endpoint::parse(address).map_err(ConnectError::Failed)?;
            match Connection::open(&endpoint, &self.client).await {
                Ok(_) => Ok(()),
                Err(ClientError::Connect { error, .. })
                    if error.kind() == ErrorKind::ConnectionRefused =>
                {
                    Err(ConnectError::Refused)
                }
                Err(error) => Err(ConnectError::Failed(error.for_log())),
            }
        })
    }
}

impl Route {
    async fn send(
        &self,
        endpoint: &Endpoint,
        client: &ClientConfig,
        lane: Lane,
        message: Bytes,
    ) -> Result<Bytes, CallError> {
        let note = |reason: String, is_silence| {
            *lock(&self.failure) = Some((CallFailure { reason, is_silence }, Instant::now()));
        };
        let failed = |error: ClientError| {
            let is_gone = matches!(
                error,
                ClientError::Connect { .. }
                    | ClientError::Closed { .. }
                    | ClientError::Timeout { .. }
            );
            note(error.for_log(), is_gone && error.obstacle().is_none());
            CallError::Failed(error.for_log())
        };
        let idle = {
            let mut idle = lock(&self.idle);
            idle.retain(|connection| !connection.is_closed());
            idle.pop()
        };
        let connection = match idle {
            Some(connection) => connection,
            None => Connection::open(endpoint, client).await.map_err(failed)?,
        };
        let version = connection.version::<OttlaRaftRequest>(0);
        let version = version.map_err(|_| CallError::NotOttla)?;
        let limit = match lane {
            Lane::Snapshot => SNAPSHOT_LIMIT,
            Lane::Control | Lane::Log => ANSWER_LIMIT,
        };
        let message = Blob(Vec::from(message).into());
        let sent = connection.send(&OttlaRaftRequest { message }, version, limit);
        let response = sent.map_err(failed)?.await.map_err(failed)?;
        lock(&self.idle).push(connection);
        if response.error_code != 0 {
            let reason = response.error_message.unwrap_or_default();
            note(format!("{endpoint} rejects this voter: {reason}"), false);
            return Err(CallError::Failed(reason));
        }
        *lock(&self.failure) = None;
        Ok(response.message.0.into())
    }
}
