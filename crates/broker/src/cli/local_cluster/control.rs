//! The HTTP interface with which a test adds faults and controls nodes. `docs/testing.md` lists its requests.
//!
//! It listens on loopback only. Its paths begin with a random token, so that neither a web page nor another user of the
//! machine can use it.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use futures_util::future::try_join_all;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use nix::sys::signal::Signal;
use ottla_config::units;
use ottla_node::faults::named::Named;
use ottla_node::faults::rule::Rule;
use ottla_node::faults::rules::Rules;
use ottla_runtime::computation::spawn;
use ottla_web::listener;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::node::Node;

const MAX_RULE_BYTES: usize = 64 << 10;
/// How long a node may take to stop or to start.
const NODE_TIMEOUT: Duration = Duration::from_secs(60);
const ROUTES: &str = "Allowed: GET, POST and DELETE /rules, GET and DELETE /rules/ID, GET /nodes, POST /nodes/N/ACTION";

type Refusal = (StatusCode, String);

#[derive(Clone, Copy, PartialEq)]
enum NodeAction {
    Kill,
    Stop,
    Start,
    Pause,
    Resume,
}

impl Named for NodeAction {
    const NAMES: &'static [(Self, &'static str)] = &[
        (Self::Kill, "kill"),
        (Self::Stop, "stop"),
        (Self::Start, "start"),
        (Self::Pause, "pause"),
        (Self::Resume, "resume"),
    ];
}

pub(super) struct Control {
    token: String,
    nodes: Vec<Arc<Node>>,
    rules: watch::Sender<Rules>,
}

impl Control {
    /// Returns the URL, and the work of answering its requests.
    pub(super) async fn bind(
        nodes: Vec<Arc<Node>>,
        rules: watch::Sender<Rules>,
    ) -> io::Result<(String, impl Future<Output = io::Result<()>>)> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let token = uuid::Uuid::new_v4().simple().to_string();
        let url = format!("http://{}/{token}", listener.local_addr()?);
        let control = Arc::new(Self {
            token,
            nodes,
            rules,
        });
        let requests = async move {
            loop {
                spawn::task(Arc::clone(&control).serve(listener.accept().await?.0));
            }
        };
        Ok((url, requests))
    }

    async fn serve(self: Arc<Self>, stream: TcpStream) {
        let service = service_fn(|request| async {
            let (status, body) = match self.answer(request).await {
                Ok(body) => (StatusCode::OK, body),
                Err((status, message)) => (status, json!({ "message": message })),
            };
            Ok::<_, Infallible>(listener::content(
                status,
                "application/json",
                format!("{body}\n"),
            ))
        });
        drop(
            listener::builder()
                .serve_connection(TokioIo::new(stream), service)
                .await,
        );
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Value, Refusal> {
        let (head, body) = request.into_parts();
        let mut path = head.uri.path().split('/').filter(|it| !it.is_empty());
        let token = path.next().unwrap_or_default();
        if verify_slices_are_equal(token.as_bytes(), self.token.as_bytes()).is_err() {
            let message = "use the URL that the broker has printed as \"faults\"";
            return Err((StatusCode::FORBIDDEN, message.to_owned()));
        }
        let path: Vec<_> = path.collect();
        let ids = || self.rules.borrow().ids().into_iter();
        match (head.method.as_str(), &path[..]) {
            ("POST", ["rules"]) => self.add(body).await.map_err(bad_request),
            ("GET", ["rules"]) => Ok(ids().filter_map(|id| self.describe(id)).collect()),
            ("DELETE", ["rules"]) => Ok(ids().filter_map(|id| self.remove(id)).collect()),
            (method @ ("GET" | "DELETE"), ["rules", id]) => {
                let missing = || (StatusCode::NOT_FOUND, format!("there is no rule {id}"));
                let id = id.parse().map_err(|_| missing())?;
                if let Some(query) = head.uri.query() {
                    self.wait(id, query).await.map_err(bad_request)?;
                }
                match method {
                    "GET" => self.describe(id).ok_or_else(missing),
                    _ => self.remove(id).ok_or_else(missing),
                }
            }
            ("GET", ["nodes"]) => Ok(self.nodes.iter().map(|it| it.describe()).collect()),
            ("POST", ["nodes", number, action]) => self.change_node(number, action).await,
            _ => Err((
                StatusCode::NOT_FOUND,
                format!("there is no such request. {ROUTES}"),
            )),
        }
    }

    async fn add(&self, body: Incoming) -> Result<Value, String> {
        let body = Limited::new(body, MAX_RULE_BYTES).collect().await;
        let body = body.map_err(|_| format!("a rule has at most {MAX_RULE_BYTES} bytes"))?;
        let json = serde_json::from_slice(&body.to_bytes());
        let rule = Rule::parse(&json.map_err(|error| format!("the rule is not JSON: {error}"))?)?;
        let mut added = Ok(0);
        self.rules.send_modify(|rules| added = rules.add(rule));
        Ok(self.describe(added?).into())
    }

    fn describe(&self, id: u64) -> Option<Value> {
        self.rules.borrow().describe(id)
    }

    fn remove(&self, id: u64) -> Option<Value> {
        let mut removed = None;
        self.rules.send_modify(|rules| removed = rules.remove(id));
        removed
    }

    /// Wait for the first hit of a rule, for as long as `query` says.
    async fn wait(&self, id: u64, query: &str) -> Result<(), String> {
        let limit = query
            .strip_prefix("wait=")
            .ok_or("the only parameter is wait, as in ?wait=10s")?;
        let (limit, mut rules) = (units::duration(limit)?, self.rules.subscribe());
        drop(timeout(limit, rules.wait_for(|it| !it.is_waiting(id))).await);
        Ok(())
    }

    async fn change_node(&self, number: &str, action: &str) -> Result<Value, Refusal> {
        let action =
            NodeAction::choose("the action", action, &NodeAction::all()).map_err(bad_request)?;
        let numbers: Vec<_> = self.nodes.iter().map(|it| it.number.to_string()).collect();
        let Some(at) = numbers.iter().position(|it| it == number) else {
            let message = format!("there is no node {number}. Allowed: {}", numbers.join(", "));
            return Err((StatusCode::NOT_FOUND, message));
        };
        let node = &self.nodes[at];
        // A test that kills a dead node has not caused the failure that it means to.
        if action != NodeAction::Start && !node.has_process() {
            return Err((StatusCode::CONFLICT, format!("node {number} is stopped")));
        }
        let message = match timeout(NODE_TIMEOUT, self.apply(node, action)).await {
            Ok(Ok(())) => return Ok(node.describe()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!(
                "node {number} did not {} within {NODE_TIMEOUT:?}",
                action.name()
            ),
        };
        Err((
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("{message}. See the broker's standard error"),
        ))
    }

    async fn apply(&self, node: &Arc<Node>, action: NodeAction) -> io::Result<()> {
        match action {
            NodeAction::Pause => node.signal(Signal::SIGSTOP),
            NodeAction::Kill => {
                node.signal(Signal::SIGKILL);
                node.ended().await;
            }
            NodeAction::Stop => {
                node.signal(Signal::SIGCONT);
                node.signal(Signal::SIGTERM);
                node.ended().await;
            }
            NodeAction::Start | NodeAction::Resume => {
                node.signal(Signal::SIGCONT);
                node.start()?;
                // Without a majority no node gets ready, and the test has to be able to start the next one.
                let active: Vec<_> = self.nodes.iter().filter(|it| it.is_active()).collect();
                if 2 * active.len() > self.nodes.len() {
                    try_join_all(active.into_iter().map(|it| it.ready())).await?;
                }
            }
        }
        Ok(())
    }
}

fn bad_request(message: String) -> Refusal {
    (StatusCode::BAD_REQUEST, message)
}
