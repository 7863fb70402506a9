//! A user of the console, and what ACLs let that user see on the pages. What it may do is decided by the brokers.

use std::net::IpAddr;
use std::sync::Arc;

use crate::security::{Authorizer, Operation, Principal, Resource, Subject};

#[derive(Clone)]
pub(super) struct Visitor {
    pub(super) principal: Principal,
    pub(super) host: IpAddr,
    pub(super) authorizer: Arc<Authorizer>,
}

impl Visitor {
    /// Its name, unless it is anonymous.
    pub(super) fn user(&self) -> Option<&str> {
        (self.principal != Principal::anonymous()).then(|| self.principal.name())
    }

    pub(super) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let subject = Subject {
            principal: &self.principal,
            host: self.host,
        };
        self.authorizer.authorize(subject, operation, resource)
    }

    /// Whether it sees problems, clients and events, which can name anything. `ottla cluster clients` and `events` need
    /// the same permission.
    pub(super) fn oversees(&self) -> bool {
        self.may(Operation::Alter, Resource::Cluster)
    }

    /// As in the schema registry, the ACLs of a topic govern its subjects.
    pub(super) fn may_read_subject(&self, subject: &str) -> bool {
        let subject = ottla_schema::Subject::new(subject);
        [Operation::Read, Operation::Write]
            .into_iter()
            .any(|it| self.may(it, Resource::Topic(subject.topic())))
    }
}
