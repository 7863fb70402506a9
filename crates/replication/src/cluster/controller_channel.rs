//! A channel to the active controller (`NodeToControllerChannelManager`).
//!
//! It sends one request at a time, and again to the next controller if the connection ends or the controller is not active
//! any more. Each purpose has a channel of its own, so that a slow CreateTopics does not hold up heartbeats.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ClientConfig, ClientError, Connection, Errand};
use ottla_protocol::kafka_protocol::protocol::{Request, StrBytes};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::leader::Leader;

/// How long a controller may take for a response (`controller.socket.timeout.ms`).
const RESPONSE_LIMIT: Duration = Duration::from_secs(30);
/// How long a controller may still answer when there is a new leader. One that has resigned does so at once.
const GRACE: Duration = Duration::from_secs(1);
/// The pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(100);

/// The leader of the quorum, as the observer finds it; `None` while there is none.
pub(super) type CurrentLeader = watch::Receiver<Option<Leader>>;

/// Sends requests to the active controller, one at a time.
pub(super) struct ControllerChannel {
    config: Arc<ClientConfig>,
    cluster_id: StrBytes,
    leader: CurrentLeader,
    open: Option<(Leader, Connection)>,
    /// Why the latest attempt has failed.
    fault: Option<ClientError>,
}

impl ControllerChannel {
    /// A channel to the leader of the quorum of the cluster `cluster_id`.
    pub(super) fn new(
        config: Arc<ClientConfig>,
        cluster_id: StrBytes,
        leader: CurrentLeader,
    ) -> Self {
        Self {
            config,
            cluster_id,
            leader,
            open: None,
            fault: None,
        }
    }

    /// Another channel to the same controllers.
    pub(super) fn sibling(&self) -> Self {
        Self::new(
            Arc::clone(&self.config),
            self.cluster_id.clone(),
            self.leader.clone(),
        )
    }

    /// The id of the cluster that this channel leads to.
    pub(super) fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Send a request in version `newest` or an older one until an active controller answers. `build` makes it for a
    /// connection, `is_inactive` finds out from the response that the controller is not the active one.
    ///
    /// # Errors
    /// No controller has answered within `limit`, or the request cannot be sent.
    pub(super) async fn call<R>(
        &mut self,
        newest: i16,
        limit: Duration,
        build: impl Fn(&Connection) -> Result<R, ClientError>,
        is_inactive: impl Fn(&R::Response) -> bool,
    ) -> Result<R::Response, ClientError>
    where
        R: Request,
        R::Response: Send + 'static,
    {
        let attempts = async {
            loop {
                let answered = self.attempt(newest, &build).await;
                (self.config).note_outcome(Errand::Controller(R::KEY), answered.as_ref().err());
                match answered {
                    Ok(response) if !is_inactive(&response) => return Ok(response),
                    Ok(_) => self.fault = Some(not_active(self.open.take())),
                    Err(error) if is_transient(&error) => {
                        self.open = None;
                        self.fault = Some(error);
                    }
                    Err(error) => return Err(error),
                }
                sleep(PAUSE).await;
            }
        };
        match timeout(limit, attempts).await {
            Ok(answered) => answered,
            Err(_) => {
                // The connection may be dead without either side having noticed.
                self.open = None;
                Err(self.fault.take().unwrap_or_else(|| {
                    ClientError::NotAvailable(match &*self.leader.borrow() {
                        Some(leader) => format!("{} has not answered in time", leader.endpoint),
                        None => "the quorum has no active controller".to_owned(),
                    })
                }))
            }
        }
    }

    async fn attempt<R>(
        &mut self,
        newest: i16,
        build: impl Fn(&Connection) -> Result<R, ClientError>,
    ) -> Result<R::Response, ClientError>
    where
        R: Request,
        R::Response: Send + 'static,
    {
        let mut leader = self.leader.clone();
        let asked = async {
            let connection = self.connect().await?;
            let request = build(connection)?;
            connection.send(&request, newest, RESPONSE_LIMIT)?.await
        };
        tokio::select! {
            answered = asked => answered,
            () = superseded(&mut leader) => Err(ClientError::NotAvailable(
                "the controller has not answered, and there is another leader now".to_owned(),
            )),
        }
    }

    /// The connection to the leader, which is opened if there is none yet or the leader is new.
    async fn connect(&mut self) -> Result<&Connection, ClientError> {
        let ended = || ClientError::NotAvailable("the broker is shutting down".to_owned());
        let leader = self.leader.wait_for(Option::is_some).await;
        let leader = leader.map_err(|_| ended())?.clone().ok_or_else(ended)?;
        let known = self.open.take();
        let usable = known.filter(|(of, connection)| *of == leader && !connection.is_closed());
        let open = match usable {
            Some(open) => open,
            None => {
                let connection = Connection::open(&leader.endpoint, &self.config).await?;
                connection.check_controller(&self.cluster_id).await?;
                (leader, connection)
            }
        };
        Ok(&self.open.insert(open).1)
    }
}

/// Resolves some time after the quorum has elected another leader than the present one.
async fn superseded(leader: &mut CurrentLeader) {
    let present = leader.wait_for(Option::is_some).await;
    let present = present.map(|present| present.clone());
    let is_another = |now: &Option<Leader>| {
        now.is_some() && present.as_ref().is_ok_and(|present| now != present)
    };
    let is_elected = leader.wait_for(is_another).await.is_ok();
    match is_elected {
        true => sleep(GRACE).await,
        // The broker is shutting down.
        false => std::future::pending().await,
    }
}

/// Whether another attempt may succeed. A controller that refuses the login may not have heard of the user yet.
fn is_transient(error: &ClientError) -> bool {
    error.is_retriable()
        || matches!(
            error,
            ClientError::Tls { .. } | ClientError::Login { .. } | ClientError::Sasl { .. }
        )
}

fn not_active(open: Option<(Leader, Connection)>) -> ClientError {
    let of = open.map(|(leader, _)| leader.endpoint.to_string());
    let name = of.unwrap_or_else(|| "the controller".to_owned());
    ClientError::NotAvailable(format!("{name} is not the active controller any more"))
}
