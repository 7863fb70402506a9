//! Calls to other nodes: at which address, for how long, and what has failed.
//!
//! A member can have two addresses, one in `controller.quorum.voters` and one that it has announced, and either can be
//! out of date. They are tried in turn. That is safe because each message names its receiver.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_storage::lock::lock;
use tokio::time::Instant;

use crate::formation::report::{Answer, Report};
use crate::member::{Group, MemberId, MemberRecord, Peer};
use crate::message::{Message, Request, Response};
use crate::settings::Settings;
use crate::transport::{CallError, ConnectError, Lane, Transport};

/// Number of failures that are remembered; all members with both addresses take fewer.
const MAX_FAILURES: usize = 128;

/// A voter that is restarted is back within this time. Until then, failed calls are no reason for a warning.
const RESTART: Duration = Duration::from_secs(120);

/// The other nodes.
pub(crate) struct Peers {
    settings: Arc<Settings>,
    transport: Arc<dyn Transport>,
    /// The receivers whose last call has failed, oldest first.
    failures: Mutex<Vec<Failure>>,
}

/// What a follower finds when it calls its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Leads,
    /// It answers, but does not call itself the leader.
    DoesNotLead,
    /// It does not answer, and a new connection is refused.
    Gone,
    /// It does not answer or accepts no new connections, for this reason.
    Unreachable(String),
}

struct Failure {
    /// `None` for a greeting.
    member: Option<MemberId>,
    address: String,
    error: CallError,
    /// Its reason, if it has answered the last call with a refusal.
    refusal: Option<String>,
    /// When a failure of this receiver was last logged.
    logged_at: Instant,
    /// Since when its calls fail, until that has been warned of.
    since: Option<Instant>,
}

impl Peers {
    pub(crate) fn new(settings: Arc<Settings>, transport: Arc<dyn Transport>) -> Self {
        Self {
            settings,
            transport,
            failures: Mutex::default(),
        }
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Why the last message to a member has failed, unless one of its addresses works.
    pub(crate) fn error_of(&self, id: MemberId, member_record: &MemberRecord) -> Option<String> {
        self.last_failure(id, member_record, |it| Some(it.error.to_string()))
    }

    /// The reason with which a member has refused the last message, unless one of its addresses works.
    pub(crate) fn refusal_of(&self, id: MemberId, member_record: &MemberRecord) -> Option<String> {
        self.last_failure(id, member_record, |it| it.refusal.clone())
    }

    fn last_failure(
        &self,
        id: MemberId,
        member_record: &MemberRecord,
        describe: fn(&Failure) -> Option<String>,
    ) -> Option<String> {
        let address = self.choose_address(id, &member_record.contact.address);
        let failures = lock(&self.failures);
        describe(&failures[position(&failures, Some(id), &address)?])
    }

    /// Send our report to a node, and get its own.
    pub(crate) async fn greet(&self, peer: Peer, own: &Report) -> Answer {
        let request = Request::Hello(own.clone());
        let timeout = self.settings.fetch_timeout;
        let response = self.call(None, &peer, Lane::Control, request, timeout);
        let report = response.await.and_then(|response| match response {
            Response::Hello(report) => Ok(report),
            _ => Err(unexpected()),
        });
        Answer { peer, report }
    }

    /// Greet the leader `id`, and with `connects` also try a new connection. One address that works is enough.
    pub(crate) async fn examine(
        &self,
        id: MemberId,
        announced: &str,
        own: &Report,
        connects: bool,
    ) -> Finding {
        let first = self.examine_at(id, announced, own, connects).await;
        let listed = self.listed_address(id).filter(|it| *it != announced);
        match (&first, listed) {
            (Finding::Gone | Finding::Unreachable(_), Some(listed)) => {
                match self.examine_at(id, listed, own, connects).await {
                    Finding::Unreachable(_) => first,
                    second => second,
                }
            }
            _ => first,
        }
    }

    async fn examine_at(
        &self,
        id: MemberId,
        address: &str,
        own: &Report,
        connects: bool,
    ) -> Finding {
        let (node_id, began) = (id.node_id, Instant::now());
        let peer = Peer {
            node_id,
            address: address.to_owned(),
        };
        let report = match self.greet(peer, own).await.report {
            Ok(report) if report.id.node_id == node_id => report,
            Ok(report) => {
                return Finding::Unreachable(format!("{address} is node {}", report.id.node_id));
            }
            Err(error) => {
                let has_timed_out = began.elapsed() >= self.settings.fetch_timeout;
                let is_gone =
                    !has_timed_out && self.connect(address).await == Err(ConnectError::Refused);
                return match is_gone {
                    true => Finding::Gone,
                    false => Finding::Unreachable(error.to_string()),
                };
            }
        };
        if connects && let Err(error) = self.connect(address).await {
            return Finding::Unreachable(error.to_string());
        }
        let leader = report.joined().and_then(|it| it.leader.as_ref());
        match report.id == id && leader.is_some_and(|it| it.node_id == node_id) {
            true => Finding::Leads,
            false => Finding::DoesNotLead,
        }
    }

    /// Whether a member accepts a new connection at the address to which its messages go.
    pub(super) async fn accepts_connections(&self, id: MemberId, announced: &str) -> bool {
        let address = self.choose_address(id, announced);
        self.connect(&address).await.is_ok()
    }

    async fn connect(&self, address: &str) -> Result<(), ConnectError> {
        let attempt = self.transport.try_connection(address);
        let late = |_| ConnectError::Failed("it accepts no connection in time".to_owned());
        let result = tokio::time::timeout(self.settings.fetch_timeout, attempt).await;
        result.map_err(late)?
    }

    fn listed_address(&self, id: MemberId) -> Option<&str> {
        let mut listed = self.settings.voters.iter();
        let peer = listed.find(|peer| peer.node_id == id.node_id)?;
        Some(&peer.address)
    }

    /// Send a message of Raft to a member that has announced `address`.
    pub(super) async fn send(
        &self,
        (group, id, address): &(Group, MemberId, String),
        lane: Lane,
        message: Message,
        timeout: Duration,
    ) -> Result<Response, CallError> {
        let peer = Peer {
            node_id: id.node_id,
            address: self.choose_address(*id, address),
        };
        let request = Request::Raft(group.clone(), *id, message);
        self.call(Some(*id), &peer, lane, request, timeout).await
    }

    /// The address that has not failed, or else the one that failed longer ago.
    fn choose_address(&self, id: MemberId, announced: &str) -> String {
        let Some(listed) = self.listed_address(id) else {
            return announced.to_owned();
        };
        let failures = lock(&self.failures);
        let failed = |address: &str| position(&failures, Some(id), address);
        match failed(announced) < failed(listed) {
            true => announced.to_owned(),
            false => listed.to_owned(),
        }
    }

    async fn call(
        &self,
        member: Option<MemberId>,
        peer: &Peer,
        lane: Lane,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, CallError> {
        let encoded = request.encode();
        drop(request);
        let call = self.transport.call(&peer.address, lane, encoded);
        let mut refusal = None;
        let result = match tokio::time::timeout(timeout, call).await {
            Ok(Ok(bytes)) => match Response::decode(bytes) {
                Ok(Response::Refused(reason)) => {
                    refusal = Some(reason.clone());
                    Err(CallError::Failed(reason))
                }
                Ok(response) => Ok(response),
                Err(error) => Err(CallError::Failed(format!("invalid response: {error}"))),
            },
            Ok(Err(error)) => Err(error),
            Err(_) => Err(CallError::Failed("no answer in time".to_owned())),
        };
        self.note(member, peer, result.as_ref().err(), refusal);
        result
    }

    /// Remember the result of a call. A failure is logged when it begins, when it lasts, and now and then if its cause
    /// changes.
    fn note(
        &self,
        member: Option<MemberId>,
        peer: &Peer,
        error: Option<&CallError>,
        refusal: Option<String>,
    ) {
        let mut failures = lock(&self.failures);
        let last = position(&failures, member, &peer.address).map(|index| failures.remove(index));
        let Some(error) = error else {
            if last.is_some() {
                tracing::info!("voter {peer} answers");
            }
            return;
        };
        let mut since = last
            .as_ref()
            .map_or_else(|| Some(Instant::now()), |last| last.since);
        let is_overdue = since.take_if(|since| since.elapsed() >= RESTART).is_some();
        let (error, logged_at) = match last {
            _ if is_overdue => {
                tracing::warn!(
                    "cannot reach voter {peer} for {} s: {error}",
                    RESTART.as_secs()
                );
                (error.clone(), Instant::now())
            }
            Some(last) if last.error == *error => (last.error, last.logged_at),
            Some(last) if last.logged_at.elapsed() < self.settings.fetch_timeout => {
                (last.error, last.logged_at)
            }
            _ => {
                tracing::info!("cannot reach voter {peer}: {error}");
                (error.clone(), Instant::now())
            }
        };
        if failures.len() == MAX_FAILURES {
            failures.remove(0);
        }
        failures.push(Failure {
            member,
            address: peer.address.clone(),
            error,
            refusal,
            logged_at,
            since,
        });
    }
}

fn position(failures: &[Failure], member: Option<MemberId>, address: &str) -> Option<usize> {
    (failures.iter()).position(|failure| failure.member == member && failure.address == address)
}

/// The error for a response that does not belong to the request.
pub(super) fn unexpected() -> CallError {
    CallError::Failed("the response does not fit the request".to_owned())
}
