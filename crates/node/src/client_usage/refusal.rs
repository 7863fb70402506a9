//! Why a client is refused. No I/O.

use std::borrow::Cow;
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_security::{Operation, ResourceType};
use ottla_telemetry::events::words::span;
use ottla_telemetry::problem::Text;
use ottla_telemetry::problem::streak::Pattern;
use ottla_telemetry::request::error_name;

mod connections;
mod delays;
mod no_progress;

/// What is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// A batch or a request is too large.
    TooLarge,
    /// A record for a compacted topic has no key.
    MissingKey,
    /// A record's timestamp is too far from the broker's clock.
    Timestamp,
    /// A key or value does not name a schema of its topic.
    Schema,
    /// Anything else is wrong with a batch or its request.
    InvalidBatch,
    /// The topic is internal or a mirror.
    ReadOnly,
    MissingTopic,
    /// The client lacks a permission.
    Denied {
        operation: Operation,
        resource_type: ResourceType,
        /// An ACL denies it. Otherwise none allows it.
        is_explicit: bool,
    },
    /// The broker has closed the connection, with this `reason` in `ottla_clients_refused_total`, or for a `proxy_header` or
    /// a `session_expired`.
    Connection(&'static str),
    /// A quota mutes the client for so long that its requests time out.
    Throttled,
    /// A producer aborts a transaction.
    Aborted,
    /// The responses of this API keep taking long.
    Slow(&'static str),
    /// The same, for several seconds each.
    Stalled(&'static str),
    /// Any other fault of the client. The error code tells which.
    Request,
    /// The request is valid, but the cluster cannot serve it.
    Cluster,
    /// The same, and a setting of the brokers is known to be the reason.
    Misconfigured,
    /// It is never reported.
    Routine,
}

impl Cause {
    /// Whether the client is not at fault.
    pub fn is_of_cluster(self) -> bool {
        matches!(self, Self::Cluster | Self::Misconfigured)
    }

    /// Whether it only tells who is at fault, so that the error code has to tell the rest.
    pub fn is_general(self) -> bool {
        self == Self::Request || self.is_of_cluster()
    }
}

/// One refusal.
#[derive(Clone, Debug)]
pub struct Refusal<'a> {
    pub cause: Cause,
    pub pattern: Pattern,
    pub resource_type: ResourceType,
    /// The name of the resource. Empty if there is none, or it is unknown.
    pub subject: &'a str,
    pub partition: Option<i32>,
    /// The API and its error; `None` for a denial or a closed connection.
    pub answer: Option<(&'static str, ResponseError)>,
    /// The reason in words, for all who may see the names of clients and topics. Empty if the error says it all.
    pub reason: String,
    /// A more exact reason for those who may see principals; empty if there is none.
    pub private_reason: String,
    /// Set if the usual advice for the cause does not fit.
    pub advice: Option<&'static str>,
    /// It has redirected the client, although the metadata had this broker as the leader or the coordinator.
    pub was_leader: bool,
}

impl<'a> Refusal<'a> {
    /// A refusal for `topic` that does not occur in a healthy system.
    pub fn new(cause: Cause, topic: &'a str, reason: String) -> Self {
        Self {
            cause,
            pattern: Pattern::Refused,
            resource_type: ResourceType::Topic,
            subject: topic,
            partition: None,
            answer: None,
            reason,
            private_reason: String::new(),
            advice: None,
            was_leader: false,
        }
    }

    /// Replace the cause that the error code suggests.
    pub fn blame(&mut self, cause: Cause) {
        self.cause = cause;
        self.pattern = match cause {
            Cause::Cluster if !self.pattern.ends_with_success() => Pattern::Retried,
            Cause::Cluster | Cause::Request => self.pattern,
            _ => Pattern::Refused,
        };
    }

    /// Whether a failure that a success ends counts as a refusal in its client's row. Only errors do.
    pub(super) fn counts_in_row(&self, is_lasting: bool) -> bool {
        (is_lasting && self.answer.is_some()) || self.is_failed_write()
    }

    /// Whether valid records were not stored, for another reason than a leader or a coordinator that has moved.
    fn is_failed_write(&self) -> bool {
        use ResponseError as E;
        let Some(("Produce", error)) = self.answer else {
            return false;
        };
        matches!(
            error,
            E::NotEnoughReplicas
                | E::NotEnoughReplicasAfterAppend
                | E::KafkaStorageError
                | E::RequestTimedOut
                | E::PolicyViolation
        )
    }

    /// The reason, or else the error.
    pub(super) fn summary(&self) -> Cow<'_, str> {
        match self.answer {
            Some(answer) if self.reason.is_empty() => failure_of(answer).into(),
            _ => self.reason.as_str().into(),
        }
    }

    /// The topic, or an empty name.
    pub(super) fn topic(&self) -> &'a str {
        if self.resource_type == ResourceType::Topic {
            self.subject
        } else {
            ""
        }
    }
}

/// A time in words.
pub fn span_of(time: Duration) -> String {
    span(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// An API and its error in words.
pub fn failure_of((api, error): (&str, ResponseError)) -> String {
    format!("{api} fails with {}", error_name(error.code()))
}

/// A resource as a part of a sentence.
pub fn named_resource(resource_type: ResourceType, name: &str) -> Text {
    match resource_type {
        ResourceType::Topic if name.is_empty() => "any topic".into(),
        ResourceType::Topic => "topic " + Text::topic(name),
        ResourceType::Group => "group " + Text::name(name),
        ResourceType::Cluster => "the cluster".into(),
        ResourceType::TransactionalId => "transactional id " + Text::name(name),
        ResourceType::DelegationToken => "a delegation token".into(),
        ResourceType::User => "another user".into(),
    }
}
