//! How a client fails, and which failures count as the same. No I/O.

use std::net::IpAddr;

use ottla_client::SOFTWARE_NAME;
use ottla_protocol::ResponseError;
use ottla_security::ResourceType;

use super::error_class::is_fencing;
use super::refusal::{Cause, Refusal};
use super::{Client, abridged, advice, cut};

/// Number of clients that a warning names, and of the topics that get one for the same failure.
pub(super) const NAMED: usize = 3;

/// The last failure of a streak, with the clients that have failed last.
#[derive(Clone, Debug)]
pub struct Failing {
    pub cause: Cause,
    pub resource_type: ResourceType,
    /// As in [`Refusal`].
    pub subject: String,
    pub partition: Option<i32>,
    /// Number of other topics in which the same clients fail in the same way, and that are not listed. It may be too
    /// low, because only the first errors of a request are recorded.
    pub more_topics: usize,
    /// The name of the principal; empty if it is unknown.
    pub user: String,
    /// Id and address.
    pub clients: Vec<(Box<str>, IpAddr)>,
    pub has_more_clients: bool,
    /// The API and its error; `None` for a denial or a closed connection.
    pub answer: Option<(&'static str, ResponseError)>,
    pub reason: String,
    /// Set if the usual advice for the cause does not fit.
    pub advice: Option<&'static str>,
    /// As in [`Refusal`].
    pub was_leader: bool,
}

impl Failing {
    pub(super) fn new(client: &Client, refusal: &Refusal<'_>) -> Self {
        Self {
            cause: refusal.cause,
            resource_type: refusal.resource_type,
            subject: cut(refusal.subject).to_owned(),
            partition: refusal.partition,
            more_topics: 0,
            user: client.user.to_string(),
            clients: vec![(client.id.clone(), client.address)],
            has_more_clients: false,
            answer: refusal.answer,
            reason: abridged(&refusal.reason).into_owned(),
            advice: refusal.advice,
            was_leader: refusal.was_leader,
        }
    }

    pub fn is_of_topic(&self) -> bool {
        self.resource_type == ResourceType::Topic && !self.subject.is_empty()
    }

    /// A failure of some client in `topic`, without an error code or a reason.
    #[cfg(any(test, feature = "testing"))]
    pub fn in_topic(cause: Cause, topic: &str) -> Self {
        let client = Client::new("", "", [127, 0, 0, 1].into());
        Self::new(&client, &Refusal::new(cause, topic, String::new()))
    }

    /// Name the clients of `other` too, as far as there is room.
    pub(super) fn add_clients(&mut self, other: &Self) {
        self.has_more_clients |= other.has_more_clients;
        for client in &other.clients {
            if self.clients.contains(client) {
                continue;
            }
            if self.clients.len() < NAMED {
                self.clients.push(client.clone());
            } else {
                self.has_more_clients = true;
            }
        }
    }

    /// Take the reason of `other`, with its culprit and its advice, if this failure has none.
    pub(super) fn adopt_reason(&mut self, other: &Self) {
        if self.reason.is_empty() {
            self.cause = other.cause;
            self.reason.clone_from(&other.reason);
            self.advice = other.advice;
        }
    }

    /// The group, the API and the error code, if the subject is a group.
    pub(super) fn group_error(&self) -> Option<(&str, &'static str, i16)> {
        let (api, error) = self.answer?;
        (self.resource_type == ResourceType::Group).then_some((&self.subject, api, error.code()))
    }

    /// Whether it is the fault of a client with an id. Those who use our commands see their errors themselves.
    pub(super) fn is_of_application(&self) -> bool {
        let mut ids = self.clients.iter().map(|(id, _)| &**id);
        !self.cause.is_of_cluster() && ids.any(|id| !id.is_empty() && id != SOFTWARE_NAME)
    }

    pub(super) fn fault(&self) -> Fault {
        // A coordinator gives its own advice to only one of the clients that fail together.
        let is_coordinated = self.answer.is_some() && self.resource_type != ResourceType::Topic;
        let own_advice = self.advice.filter(|_| !is_coordinated);
        let usual_advice = self
            .answer
            .map(|(api, error)| advice::advice_for(api, error).1);
        let is_closed = matches!(self.cause, Cause::Connection(_));
        let words = self.reason.split(' ').filter(|_| is_closed);
        let words = words.filter(|it| !it.contains(|c: char| c.is_ascii_digit()));
        Fault {
            cause: self.cause,
            code: self.code(),
            resource_type: self.resource_type,
            advice: own_advice.or(usual_advice),
            wording: words.collect(),
        }
    }

    pub(super) fn code(&self) -> i16 {
        let error = self.answer.map(|(_, error)| error);
        error.map_or(0, |error| if is_fencing(error) { -2 } else { error.code() })
    }
}

/// What failures must have in common to be one streak, which shows the same reason for all its clients.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Fault {
    cause: Cause,
    code: i16,
    resource_type: ResourceType,
    /// It tells apart the meanings of one code.
    advice: Option<&'static str>,
    /// The reason without its figures, for a closed connection, which has neither a code nor a subject.
    wording: String,
}
