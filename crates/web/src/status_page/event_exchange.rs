//! Copies the events of the other nodes into this node's list: before a page shows them, and every few seconds, so that
//! they are still known when their node has gone. The page and the command reach only running brokers. So controllers
//! without one are also asked about their certificates, the nodes that they refuse, and why they are outside the quorum.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use ottla_client::{ClientConfig, ClientError, Connection};
use ottla_config::Endpoint;
use ottla_metadata::image::MetadataImage;
use ottla_node::broker::Broker;
use ottla_protocol::declared::ottla_diagnosis::OttlaDiagnosisRequest;
use ottla_protocol::declared::ottla_events::{OttlaEventsRequest, OttlaEventsResponse};
use ottla_protocol::declared::ottla_problems::OttlaProblemsRequest;
use ottla_protocol::ids::BrokerId;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::fact::Fact;
use ottla_telemetry::problem::{Kind, Problem, Subject, outsider, wire};

use super::peers::{Peers, Pending};

/// Number of nodes that are asked in each period. In a larger cluster they take turns, and pass on their copies.
const ASKED: usize = 3;

/// The controllers without a running broker.
struct Controllers {
    client: ClientConfig,
    open: Mutex<HashMap<i32, Connection>>,
    /// What each has answered last.
    problems: Mutex<BTreeMap<i32, Vec<Problem>>>,
}

pub(super) struct EventExchange {
    /// Not those of the pages, so that a late answer here does not make a node count as silent there.
    peers: Peers,
    /// `None` on a single node.
    controllers: Option<Arc<Controllers>>,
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
    pub(super) fn new(of_pages: &Peers, to_controllers: Option<ClientConfig>) -> Self {
        let controllers = to_controllers.map(|client| Controllers {
            client,
            open: Mutex::default(),
            problems: Mutex::default(),
        });
        Self {
            peers: of_pages.sibling(),
            controllers: controllers.map(Arc::new),
            next_node: AtomicUsize::new(0),
        }
    }

    /// Ask all other nodes that run. A page does not wait for the controller of a fenced broker, which is usually down.
    pub(super) fn ask_all(&self, broker: &Broker) -> Asked {
        self.ask(broker, usize::MAX, false)
    }

    /// Ask the nodes whose turn it is, and keep their events. Blocks.
    pub(super) fn ask_next_nodes(&self, broker: &Broker) {
        self.ask(broker, ASKED, true).keep(broker);
    }

    /// The problems that this broker passes on for the controllers without a running broker.
    pub(super) fn problems_of_controllers(&self, image: &MetadataImage) -> Vec<Problem> {
        let all = self
            .controllers
            .iter()
            .flat_map(|it| lock(&it.problems).clone());
        let alone = all.filter(|(id, _)| is_without_broker(image, *id));
        alone.flat_map(|(_, problems)| problems).collect()
    }

    fn ask(&self, broker: &Broker, most: usize, with_fenced: bool) -> Asked {
        let (image, config) = (broker.metadata().cache.image(), broker.config());
        let Some(known) = &self.controllers else {
            return Asked(Vec::new());
        };
        lock(&known.problems).retain(|id, _| is_without_broker(&image, *id));
        lock(&known.open).retain(|id, _| is_without_broker(&image, *id));
        lock(&broker.controller_versions).retain(|id, _| is_without_broker(&image, *id));
        let running = image.cluster.brokers().filter(|it| !it.record().fenced);
        let controllers = image.cluster.controllers().filter_map(|it| {
            let listener = config.controller_listener().ok()?.name;
            let at = it.end_points.iter().find(|at| *at.name == *listener)?;
            let (host, port) = (at.host.clone(), at.port);
            let its_broker = image.cluster.broker(BrokerId(it.controller_id));
            let is_asked = its_broker.is_none_or(|it| with_fenced && it.record().fenced);
            is_asked.then_some((it.controller_id, Some(Endpoint { host, port })))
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
                let versions = Arc::clone(&broker.controller_versions);
                let answer =
                    ask_controller(Arc::clone(known), versions, id, endpoint, request.clone());
                self.peers.ask_controller(id, Box::pin(answer))
            }
        });
        Asked(asked.collect())
    }
}

/// Whether node `id` is a controller, and has no broker or a fenced one.
fn is_without_broker(image: &MetadataImage, id: i32) -> bool {
    let broker = image.cluster.broker(BrokerId(id));
    image.cluster.has_controller(id) && broker.is_none_or(|it| it.record().fenced)
}

async fn ask_controller(
    known: Arc<Controllers>,
    versions: Arc<Mutex<BTreeMap<i32, String>>>,
    id: i32,
    endpoint: Endpoint,
    request: OttlaEventsRequest,
) -> Result<OttlaEventsResponse, ClientError> {
    let idle = lock(&known.open).remove(&id);
    let connection = match idle.filter(|it| !it.is_closed() && *it.endpoint() == endpoint) {
        Some(connection) => connection,
        None => {
            lock(&versions).remove(&id);
            lock(&known.problems).remove(&id);
            let connection = Connection::open(&endpoint, &known.client).await?;
            let version = version_of(&connection).await;
            lock(&versions).extend(version.map(|version| (id, version)));
            connection
        }
    };
    let response = connection.call(&request, 0).await;
    let problems = match response {
        Ok(_) => problems_of(id, &connection).await,
        Err(_) => Vec::new(),
    };
    lock(&known.problems).insert(id, problems);
    // Apache Kafka's controllers do not have the request, which an open connection knows without asking.
    if matches!(response, Ok(_) | Err(ClientError::Unsupported { .. })) {
        lock(&known.open).insert(id, connection);
    }
    response
}

/// The problems of controller `id` that a broker passes on.
async fn problems_of(id: i32, connection: &Connection) -> Vec<Problem> {
    let request = OttlaDiagnosisRequest {
        lists_problems: true,
        ..OttlaDiagnosisRequest::default()
    };
    let answer = connection
        .call(&request, wire::WITH_FACTS)
        .await
        .unwrap_or_default();
    let all = wire::decode(answer.problems, answer.facts).into_iter();
    let passed_on = all.filter_map(|problem| {
        Some(match problem.kind {
            Kind::CertificateInvalid | Kind::CertificateExpiring | Kind::CertificateNotRenewed => {
                Problem {
                    subject: Subject::Broker(id),
                    text: format!("controller {id}: {}", problem.text),
                    is_urgent: false,
                    ..problem
                }
            }
            Kind::BrokerFlapping => problem,
            _ if outsider::is_note(&problem) || outsider::is_duplicate(&problem) => problem,
            _ if matches!(problem.fact, Some(Fact::Refused(_))) => problem,
            _ => return None,
        })
    });
    passed_on.collect()
}

/// The version of Ottla on a controller. It cannot change while the connection lasts.
async fn version_of(connection: &Connection) -> Option<String> {
    let response = connection
        .call(&OttlaProblemsRequest::default(), 1)
        .await
        .ok()?;
    (response.error_code == 0).then_some(response.release)
}
