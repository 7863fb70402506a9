//! Asks the other nodes of the cluster for a page, without letting one that hangs make the page slow.
//!
//! A report on many partitions takes its time, so a late answer alone says little. If an answer is late, the broker also
//! gets an ApiVersions request on another connection. One that answers this or any other request is busy, and the page
//! waits. One that does not hangs, and the page goes on without it. Until that broker has answered or is fenced, later pages
//! do not ask it at all. A broker behind a slow link gets more time, according to its last answer.

use std::collections::{HashMap, HashSet};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_client::other_listeners::OtherListeners;
use ottla_client::{Brokers, ClientError, Lane, check};
use ottla_health::Controllers;
use ottla_metadata::controller_client::ControllerClient;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::Problem;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// After this time an answer is late.
const LATE: Duration = Duration::from_millis(100);
/// A broker that has answered nothing in this time hangs.
const SIGN_OF_LIFE: Duration = Duration::from_millis(500);
/// The sign of life may need a new connection, which takes this many round trips with TLS and SASL.
const ROUND_TRIPS: u32 = 8;
/// How long a page waits for a broker that is busy.
const BUSY: Duration = Duration::from_secs(3);
/// How long a page waits for the active controller.
const QUORUM_WAIT: Duration = Duration::from_millis(700);
/// After this time the question to the controller is given up, because the broker's own requests wait behind it.
const QUORUM_LIMIT: Duration = Duration::from_secs(2);
/// How long connections to other listeners may take. No page tries them again meanwhile.
const PROBE_LIMIT: Duration = Duration::from_secs(30);

/// Why a node has told nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    /// The controllers have fenced it, so it is not asked.
    Down,
    /// It has not answered in time.
    Late,
    /// It cannot be reached.
    Silent(String),
    /// It runs, but does not know the request or refuses it, or a login or a certificate fails.
    Refusing(String),
}

impl Absence {
    pub(super) fn reason(&self) -> &str {
        match self {
            Self::Down => "it is not running or not reachable",
            Self::Late => "it hangs, is overloaded, or is cut off",
            Self::Silent(reason) | Self::Refusing(reason) => reason,
        }
    }

    /// The refusal that an error code stands for, if it is one.
    pub(super) fn check(error_code: i16) -> Result<(), Self> {
        check(error_code, None, "it refuses").map_err(|error| Self::Refusing(error.for_log()))
    }
}

impl From<ClientError> for Absence {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Unsupported { .. } => {
                Self::Refusing("it runs Apache Kafka, or an older release of Ottla".to_owned())
            }
            error if error.obstacle().is_some() => Self::Refusing(error.for_log()),
            error => Self::Silent(error.for_log()),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Peer {
    Broker(i32),
    Fenced(i32),
    ActiveController,
    /// A node that is only a controller.
    Controller(i32),
    OtherListeners,
}

type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The other nodes.
pub(super) struct Peers {
    runtime: Handle,
    /// `None` on a single node.
    brokers: Option<Arc<Brokers>>,
    /// Those that owe an answer for which a page has stopped waiting.
    overdue: Arc<Mutex<HashSet<Peer>>>,
    last_answers: Arc<Mutex<HashMap<i32, LastAnswer>>>,
}

/// The last answer of a broker.
#[derive(Clone, Copy)]
struct LastAnswer {
    at: Instant,
    latency: Duration,
}

/// An answer that is on its way.
pub(super) struct Pending<T>(oneshot::Receiver<Result<T, Absence>>);

impl<T> Pending<T> {
    /// Blocks.
    pub(super) fn wait(self) -> Result<T, Absence> {
        let answer = self.0.blocking_recv();
        answer.unwrap_or(Err(Absence::Late))
    }

    /// The answer, if it is there already.
    pub(super) fn arrived(mut self) -> Option<T> {
        self.0.try_recv().ok()?.ok()
    }
}

impl Peers {
    pub(super) fn new(runtime: Handle, brokers: Option<Arc<Brokers>>) -> Self {
        Self {
            runtime,
            brokers,
            overdue: Arc::default(),
            last_answers: Arc::default(),
        }
    }

    /// The same nodes for another purpose. An answer that is overdue there does not count here.
    pub(super) fn sibling(&self) -> Self {
        Self {
            last_answers: Arc::clone(&self.last_answers),
            ..Self::new(self.runtime.clone(), self.brokers.clone())
        }
    }

    /// Send a request to a broker, in version `newest` or an older one.
    pub(super) fn ask<R>(&self, id: i32, request: R, newest: i16) -> Pending<R::Response>
    where
        R: Request + Send + Sync + 'static,
        R::Response: Send + 'static,
    {
        let brokers = self.brokers.clone();
        let last_answers = Arc::clone(&self.last_answers);
        let answer = async move {
            let brokers = brokers.ok_or(Absence::Down)?;
            let asked = Instant::now();
            let response = brokers
                .call(BrokerId(id), Lane::Status, &request, newest)
                .await?;
            let at = Instant::now();
            let latency = at - asked;
            lock(&last_answers).insert(id, LastAnswer { at, latency });
            Ok(response)
        };
        let last_answers = Arc::clone(&self.last_answers);
        let last_answer = move || lock(&last_answers).get(&id).copied();
        let patience = Box::pin(patience(self.brokers.clone(), id, last_answer));
        self.start(Peer::Broker(id), Box::pin(answer), patience)
    }

    /// Find the brokers that cannot be reached on one of these listeners.
    pub(super) fn probe(&self, listeners: OtherListeners) -> Pending<Vec<(i32, Problem)>> {
        let answer = async move { Ok(listeners.unreachable(PROBE_LIMIT).await) };
        let patience = Box::pin(async { sleep(SIGN_OF_LIFE).await });
        self.start(Peer::OtherListeners, Box::pin(answer), patience)
    }

    /// As [`Self::ask`], for a fenced broker, whose process may run all the same.
    pub(super) fn ask_fenced<R>(&self, id: i32, request: R, newest: i16) -> Pending<R::Response>
    where
        R: Request + Send + Sync + 'static,
        R::Response: Send + 'static,
    {
        let brokers = self.brokers.clone();
        let answer = async move {
            let brokers = brokers.ok_or(Absence::Down)?;
            let connection = brokers.open_unchecked(BrokerId(id)).await?;
            Ok(connection.call(&request, newest).await?)
        };
        let patience = Box::pin(async { sleep(SIGN_OF_LIFE).await });
        self.start(Peer::Fenced(id), Box::pin(answer), patience)
    }

    /// Ask the active controller for the voters.
    pub(super) fn ask_quorum(&self, controller: ControllerClient) -> Pending<Controllers> {
        let answer = async move {
            let asked = controller.describe_quorum(Controllers::request(), 2);
            let Ok(Ok(Some(response))) = timeout(QUORUM_LIMIT, asked).await else {
                return Err(Absence::Late);
            };
            Absence::check(response.error_code)?;
            Ok(Controllers::from_quorum(&response))
        };
        let patience = Box::pin(async { sleep(QUORUM_WAIT).await });
        self.start(Peer::ActiveController, Box::pin(answer), patience)
    }

    /// Wait for the answer of a node that is only a controller.
    pub(super) fn ask_controller<T: Send + 'static>(
        &self,
        id: i32,
        answer: Task<Result<T, ClientError>>,
    ) -> Pending<T> {
        let answer = Box::pin(async { Ok(answer.await?) });
        let patience = Box::pin(async { sleep(QUORUM_WAIT).await });
        self.start(Peer::Controller(id), answer, patience)
    }

    /// The page waits for `answer` until `patience` ends. Dropping the sender tells it that there is none.
    fn start<T: Send + 'static>(
        &self,
        peer: Peer,
        answer: Task<Result<T, Absence>>,
        patience: Task<()>,
    ) -> Pending<T> {
        let (sender, receiver) = oneshot::channel();
        let overdue = Arc::clone(&self.overdue);
        if !lock(&overdue).contains(&peer) {
            spawn::task_on(&self.runtime, async move {
                let mut answer = pin!(answer);
                tokio::select! {
                    biased;
                    answer = &mut answer => drop(sender.send(answer)),
                    () = patience => {
                        lock(&overdue).insert(peer);
                        drop(sender);
                        drop(answer.await);
                        lock(&overdue).remove(&peer);
                    }
                }
            });
        }
        Pending(receiver)
    }
}

/// How long a broker may answer nothing if its last answer has taken `latency`. Before its first, it may be far away.
fn time_for_sign_of_life(latency: Option<Duration>) -> Duration {
    latency.map_or(BUSY, |it| (SIGN_OF_LIFE + ROUND_TRIPS * it).min(BUSY))
}

/// Ends when a page should wait no longer for a broker.
async fn patience(
    brokers: Option<Arc<Brokers>>,
    id: i32,
    last_answer: impl Fn() -> Option<LastAnswer>,
) {
    let limit = time_for_sign_of_life(last_answer().map(|it| it.latency));
    let (asked, request) = (Instant::now(), ApiVersionsRequest::default());
    sleep(LATE).await;
    let Some(brokers) = brokers else { return };
    let sign = brokers.call(BrokerId(id), Lane::Status, &request, 0);
    let answer = timeout_at(asked + limit, sign).await;
    let has_signed = answer.is_ok_and(|it| it.err().is_none_or(|error| error.obstacle().is_some()));
    // A new connection may take longer than that, while the page's other requests are answered on an old one.
    if has_signed || last_answer().is_some_and(|it| it.at + LATE > asked) {
        sleep_until(asked + BUSY).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[test]
    fn a_broker_gets_more_time_unless_it_is_known_to_be_near() {
        let limit =
            |ms: Option<u64>| time_for_sign_of_life(ms.map(Duration::from_millis)).as_millis();
        assert_eq!(
            [None, Some(1), Some(80), Some(9000)].map(limit),
            [3000, 508, 1140, 3000]
        );
    }

    #[tokio::test]
    async fn a_node_that_owes_an_answer_is_not_waited_for_again() {
        let peers = Peers::new(Handle::current(), None);
        let ask = async |id| {
            let answer = peers.start(
                Peer::Broker(id),
                Box::pin(ready(Ok(7))),
                Box::pin(pending()),
            );
            answer.0.await.ok()
        };
        let (answer, owed) = oneshot::channel();
        let owed = Box::pin(async { owed.await.map_err(|_| Absence::Down) });
        let first = peers.start(Peer::Broker(2), owed, Box::pin(ready(())));
        assert!(first.0.await.is_err());
        assert_eq!((ask(2).await, ask(3).await), (None, Some(Ok(7))));
        answer.send(1).unwrap();
        while ask(2).await.is_none() {
            tokio::task::yield_now().await;
        }
    }
}
