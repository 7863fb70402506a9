//! Copies the events of the other nodes into this node's list: before a page shows them, and every few seconds, so that
//! they are still known when their node has gone.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use ottla_protocol::declared::ottla_events::{OttlaEventsRequest, OttlaEventsResponse};
use ottla_protocol::declared::ottla_problems::OttlaProblemsRequest;
use ottla_protocol::ids::BrokerId;
use tokio::runtime::Handle;

use super::peers::{Peers, Pending};
use crate::broker::Broker;
use crate::client::{Brokers, ClientConfig, ClientError, Connection};
use crate::config::{BrokerConfig, Endpoint};
use crate::lock::lock;
use crate::version;

/// Number of nodes that are asked in each period. In a larger cluster they take turns, and pass on their copies.
const ASKED: usize = 3;

/// The connections to the nodes that are only controllers.
type Controllers = Arc<Mutex<HashMap<i32, Connection>>>;

pub(super) struct EventExchange {
    /// Not those of the pages, so that a late answer here does not make a node count as silent there.
    peers: Peers,
    controllers: Controllers,
    next_node: AtomicUsize,
}

/// Answers that are on their way.
pub(super) struct Asked(Vec<Pending<OttlaEventsResponse>>);

impl Asked {
    /// Blocks. A node that does not answer is asked again later.
    pub(super) fn keep(self, broker: &Broker) {
        for response in self.0.into_iter().filter_map(|it| it.wait().ok()) {
            broker.telemetry().events.copy(response.events);
        }
    }
}

impl EventExchange {
    pub(super) fn new(runtime: Handle, brokers: Option<Arc<Brokers>>) -> Self {
        Self {
            peers: Peers::new(runtime, brokers),
            controllers: Arc::default(),
            next_node: AtomicUsize::new(0),
        }
    }

    /// Ask all other nodes that run.
    pub(super) fn ask_all(&self, broker: &Broker) -> Asked {
        self.ask(broker, usize::MAX)
    }

    /// Ask the nodes whose turn it is, and keep their events. Blocks.
    pub(super) fn ask_next_nodes(&self, broker: &Broker) {
        self.ask(broker, ASKED).keep(broker);
    }

    fn ask(&self, broker: &Broker, most: usize) -> Asked {
        let (image, config) = (broker.metadata().cache.image(), broker.config());
        if config.is_single_node() {
            return Asked(Vec::new());
        }
        let running = image.cluster.brokers().filter(|it| !it.record().fenced);
        let controllers = image.cluster.controllers().filter_map(|it| {
            let listener = config.controller_listener().ok()?.name;
            let at = it.end_points.iter().find(|at| *at.name == *listener)?;
            let (host, port) = (at.host.clone(), at.port);
            let is_broker = image.cluster.broker(BrokerId(it.controller_id)).is_some();
            (!is_broker).then_some((it.controller_id, Some(Endpoint { host, port })))
        });
        let nodes = running.map(|it| (it.id().0, None)).chain(controllers);
        let mut nodes: Vec<_> = nodes.filter(|(id, _)| *id != config.node_id().0).collect();
        if nodes.len() > most {
            let first = self.next_node.fetch_add(most, Ordering::Relaxed) % nodes.len();
            nodes.rotate_left(first);
            nodes.truncate(most);
        }
        let request = OttlaEventsRequest {
            known: broker.telemetry().events.known(),
            rebalances_of: None,
        };
        let asked = nodes.into_iter().map(|(id, controller)| match controller {
            None => self.peers.ask(id, request.clone(), 0),
            Some(endpoint) => {
                let (open, config) = (Arc::clone(&self.controllers), Arc::clone(config));
                let versions = Arc::clone(&broker.controller_versions);
                let answer = ask_controller(open, versions, config, id, endpoint, request.clone());
                self.peers.ask_controller(id, Box::pin(answer))
            }
        });
        Asked(asked.collect())
    }
}

async fn ask_controller(
    open: Controllers,
    versions: Arc<Mutex<BTreeMap<i32, String>>>,
    config: Arc<BrokerConfig>,
    id: i32,
    endpoint: Endpoint,
    request: OttlaEventsRequest,
) -> Result<OttlaEventsResponse, ClientError> {
    let idle = lock(&open).remove(&id);
    let connection = match idle.filter(|it| !it.is_closed() && *it.endpoint() == endpoint) {
        Some(connection) => connection,
        None => {
            lock(&versions).remove(&id);
            let client = ClientConfig::for_controllers(&config);
            let client = client.map_err(|error| ClientError::Invalid(error.to_string()))?;
            let connection = Connection::open(&endpoint, &client).await?;
            let version = version_of(&connection).await;
            lock(&versions).extend(version.map(|version| (id, version)));
            connection
        }
    };
    let response = connection.call(&request, 0).await;
    // Apache Kafka's controllers do not have the request, which an open connection knows without asking.
    if matches!(response, Ok(_) | Err(ClientError::Unsupported { .. })) {
        lock(&open).insert(id, connection);
    }
    response
}

/// The version of Ottla on a controller. It cannot change while the connection lasts.
async fn version_of(connection: &Connection) -> Option<String> {
    connection.version::<OttlaEventsRequest>(0).ok()?;
    match connection.call(&OttlaProblemsRequest::default(), 1).await {
        Ok(response) => (response.error_code == 0).then_some(response.release),
        Err(ClientError::Unsupported { .. }) => Some(version::OLDER.to_owned()),
        Err(_) => None,
    }
}
