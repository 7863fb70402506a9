//! What a handler knows about an error beyond its code. A note records nothing: `handlers/outcomes.rs` finds it when the
//! error leaves the node.

use std::fmt::Display;

use ottla_protocol::ResponseError;
use ottla_security::{Operation, Resource};

use super::refusal::{Cause, named_resource};
use super::{abridged, cut};

/// Maximum number of notes for one request, and of its errors that are recorded.
pub const MAX_PER_REQUEST: usize = 64;

/// The reason of an error.
#[derive(Clone, Debug, PartialEq)]
pub struct Note {
    /// The topic, or the resource of a denial. If it is empty, the note is for each error with its code.
    pub subject: Box<str>,
    pub partition: Option<i32>,
    /// What has gone wrong. The client may be told another code, which it understands. `None` for a denial.
    pub error: Option<ResponseError>,
    /// Set if the code does not tell.
    pub cause: Option<Cause>,
    pub reason: Box<str>,
    /// Set if the reason rules out some of the usual causes of the error.
    pub advice: Option<&'static str>,
}

impl Note {
    pub fn new(error: ResponseError, reason: impl Display) -> Self {
        Self {
            subject: Box::default(),
            partition: None,
            error: Some(error),
            cause: None,
            reason: abridged(&reason.to_string()).into(),
            advice: None,
        }
    }

    pub fn on(mut self, topic: &str, partition: Option<i32>) -> Self {
        self.subject = cut(topic).into();
        self.partition = partition;
        self
    }

    pub fn caused_by(self, cause: Option<Cause>) -> Self {
        Self { cause, ..self }
    }

    pub fn advising(self, advice: Option<&'static str>) -> Self {
        Self { advice, ..self }
    }

    /// Whether it is about this error in this partition or topic.
    pub fn explains(&self, error: ResponseError, topic: &str, partition: Option<i32>) -> bool {
        if self.subject.is_empty() {
            return self.error == Some(error);
        }
        self.error.is_some() && *self.subject == *cut(topic) && self.partition == partition
    }

    /// The client lacks a permission. A topic with an empty name stands for any topic.
    pub fn for_denial(operation: Operation, resource: Resource<'_>, is_explicit: bool) -> Self {
        let resource_type = resource.resource_type();
        let name = resource.name();
        let rule = if is_explicit {
            "an ACL denies"
        } else {
            "no ACL allows"
        };
        let resource = named_resource(resource_type, name);
        Self {
            subject: cut(name).into(),
            partition: None,
            error: None,
            cause: Some(Cause::Denied {
                operation,
                resource_type,
                is_explicit,
            }),
            reason: format!("{rule} {operation} on {resource}").into(),
            advice: None,
        }
    }
}
