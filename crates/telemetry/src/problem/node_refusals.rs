//! Connections between nodes that keep failing at a login, a certificate or a permission.
//!
//! Both ends note them. The node that connects knows whom it has called, so what it notes is a problem. The other end
//! knows only who the caller claims to be, so that is a warning. But it is often the only end that can be asked.
//!
//! They have the kind `connections_refused`, and a broker as their subject. Their [`Fact`] names both nodes.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;

use super::fact::{Fact, Refused};
use super::{Kind, Problem, Severity, Subject};

/// Maximum number of links for each end. Beyond it, the one that has been quiet longest is forgotten.
const MAX_LINKS: usize = 64;
/// Failures are listed once they span this time. A new user or certificate reaches the nodes one after the other.
const LEAST_SPAN: Duration = Duration::from_secs(3);
/// They are listed for this long after the last one. Nodes try again more often.
const QUIET: Duration = Duration::from_secs(20);

/// One end of a connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Node {
    Id(i32),
    /// Only its address is known.
    At(String),
}

impl Node {
    /// `role` is `node`, `broker` or `controller`.
    pub fn named(&self, role: &str) -> String {
        match self {
            Self::Id(id) => format!("{role} {id}"),
            Self::At(address) => format!("the {role} at {address}"),
        }
    }
}

/// The connections of one node to a listener of another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    pub caller: Node,
    pub called: Node,
    pub listener: String,
    pub is_to_controller: bool,
    /// Whether this node is the caller.
    pub is_outgoing: bool,
}

/// What is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    Login,
    CertificateOfCaller,
    CertificateOfCalled,
    /// The caller gets in, but its principal may not do what nodes do. Only the called node notes this.
    Permission,
}

#[derive(Debug)]
struct Failures {
    obstacle: Obstacle,
    reason: String,
    first: Duration,
    last: Duration,
}

/// The links of this node that fail. Times are those of the monotonic clock.
#[derive(Debug, Default)]
pub struct NodeRefusals(Mutex<BTreeMap<Link, Failures>>);

impl NodeRefusals {
    /// A connection has failed for `reason`.
    pub fn note(&self, link: Link, obstacle: Obstacle, reason: &str, now: Duration) {
        let mut all = lock(&self.0);
        all.retain(|_, it| now <= it.last + QUIET);
        let first = all.remove(&link).map_or(now, |it| it.first);
        let alike = all.iter().filter(|it| it.0.is_outgoing == link.is_outgoing);
        if alike.clone().count() >= MAX_LINKS
            && let Some(oldest) = alike.min_by_key(|it| it.1.last).map(|it| it.0.clone())
        {
            all.remove(&oldest);
        }
        let failures = Failures {
            obstacle,
            reason: reason.replace('`', "\\u{60}"),
            first,
            last: now,
        };
        all.insert(link, failures);
    }

    /// A connection has succeeded, or the other node has gone. That tells nothing about its permission.
    pub fn clear(&self, link: &Link) {
        self.clear_if(link, |obstacle| obstacle != Obstacle::Permission);
    }

    /// A request that needs the permission of a node was allowed.
    pub fn permit(&self, link: &Link) {
        self.clear_if(link, |obstacle| obstacle == Obstacle::Permission);
    }

    fn clear_if(&self, link: &Link, is_gone: impl Fn(Obstacle) -> bool) {
        let mut all = lock(&self.0);
        if all.get(link).is_some_and(|it| is_gone(it.obstacle)) {
            all.remove(link);
        }
    }

    /// The failures that go on.
    pub fn at(&self, now: Duration) -> Vec<Problem> {
        let all = lock(&self.0);
        let is_lasting = |it: &Failures| it.last >= it.first + LEAST_SPAN && now <= it.last + QUIET;
        let lasting = all.iter().filter(|(_, failures)| is_lasting(failures));
        let problems = lasting.map(|(link, it)| link.diagnosed(it.obstacle, &it.reason));
        problems.collect()
    }
}

impl Link {
    /// Its problem with `reason` as the detail. It has a fact unless both ends are known only by their addresses.
    pub fn diagnosed(&self, obstacle: Obstacle, reason: &str) -> Problem {
        let ends = match obstacle {
            Obstacle::Login | Obstacle::CertificateOfCalled => [&self.caller, &self.called],
            Obstacle::CertificateOfCaller | Obstacle::Permission => [&self.called, &self.caller],
        };
        let nodes = Vec::from_iter(ends.into_iter().filter_map(|end| match end {
            Node::Id(id) => Some(*id),
            Node::At(_) => None,
        }));
        let mut problem = self.problem(obstacle).with_detail(reason);
        let refused = Refused {
            nodes,
            is_to_broker: !self.is_to_controller,
            listener: self.listener.clone(),
        };
        problem.fact = (!refused.nodes.is_empty()).then_some(Fact::Refused(refused));
        problem
    }

    /// Its text is the same at both ends.
    fn problem(&self, obstacle: Obstacle) -> Problem {
        let listener = &self.listener;
        let role = if self.is_to_controller {
            "controller"
        } else {
            "broker"
        };
        let caller = self.caller.named("node");
        let called = self.called.named(role);
        let of_certificate = |judge: &str, owner: &str, more: &str| {
            let advice = format!(
                "Correct the keystore of {owner} or the truststore of {judge}. Nodes read these files again by \
                 themselves. {more}"
            );
            (
                format!("{judge} refuses the certificate of {owner}"),
                advice,
            )
        };
        let (text, advice) = match obstacle {
            Obstacle::Login => (
                format!("{caller} cannot log in to {called}"),
                format!(
                    "Compare the mechanism and the credentials in sasl.jaas.config of listener {listener} on {caller} with \
                     those that {called} accepts, and restart the node whose setting you correct. A SCRAM user must also \
                     exist in the cluster, for that mechanism."
                ),
            ),
            Obstacle::CertificateOfCaller => of_certificate(
                &called,
                &caller,
                "If the reason is its subject, correct ssl.principal.mapping.rules instead.",
            ),
            Obstacle::CertificateOfCalled => of_certificate(
                &caller,
                &called,
                "The certificate must also name the host in advertised.listeners or controller.quorum.voters.",
            ),
            Obstacle::Permission => (
                format!("{called} denies the requests of {caller}"),
                format!(
                    "The principal of {caller} is its SASL user or the subject of its certificate, and the log of \
                     {called} names it. Correct that and restart {caller}, or add it to super.users of all \
                     nodes. For a node that is only a broker, an ACL for ClusterAction is enough. If the principal is \
                     User:ANONYMOUS, give the listener SASL or client certificates instead, because all unauthenticated \
                     clients share that principal."
                ),
            ),
        };
        let subject = match (&self.caller, &self.called) {
            (Node::Id(id), _) | (_, Node::Id(id)) => Subject::Broker(*id),
            _ => Subject::Node,
        };
        let text = format!("{text} on listener {listener}");
        let mut problem = Problem::new(Kind::ConnectionsRefused, subject, text).with_advice(advice);
        if self.is_outgoing {
            problem.severity = Severity::Problem;
        }
        problem
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(caller: Node, is_outgoing: bool) -> Link {
        Link {
            caller,
            called: Node::Id(1),
            listener: "INNER".to_owned(),
            is_to_controller: false,
            is_outgoing,
        }
    }

    #[test]
    fn only_failures_that_go_on_are_listed() {
        let refusals = NodeRefusals::default();
        let link = link(Node::Id(3), true);
        let fail = |at| refusals.note(link.clone(), Obstacle::Login, "", Duration::from_secs(at));
        let listed = |at| refusals.at(Duration::from_secs(at)).len();
        fail(0);
        assert_eq!(listed(10), 0);
        fail(10);
        assert_eq!([listed(10), listed(30), listed(31)], [1, 1, 0]);
        fail(40);
        assert_eq!(listed(40), 0);
        fail(45);
        refusals.clear(&link);
        assert_eq!(listed(45), 0);
    }

    #[test]
    fn a_denial_outlasts_new_connections() {
        let refusals = NodeRefusals::default();
        let link = link(Node::Id(3), false);
        for now in [Duration::ZERO, LEAST_SPAN] {
            refusals.note(link.clone(), Obstacle::Permission, "", now);
            refusals.clear(&link);
        }
        assert_eq!(refusals.at(LEAST_SPAN).len(), 1);
        refusals.permit(&link);
        assert_eq!(refusals.at(LEAST_SPAN), []);
    }

    #[test]
    fn claims_are_warnings_and_push_out_no_problem() {
        let refusals = NodeRefusals::default();
        let claims = (10..500).map(|id| link(Node::Id(id), false));
        for link in [link(Node::Id(3), true)].into_iter().chain(claims) {
            for now in [Duration::ZERO, LEAST_SPAN] {
                refusals.note(link.clone(), Obstacle::Login, "", now);
            }
        }
        let all = refusals.at(LEAST_SPAN);
        let problems = all.iter().filter(|it| it.severity == Severity::Problem);
        assert_eq!((all.len(), problems.count()), (MAX_LINKS + 1, 1));
    }

    #[test]
    fn the_fact_names_first_the_node_that_knows_the_reason() {
        for (caller, obstacle, nodes) in [
            (Node::Id(3), Obstacle::Login, vec![3, 1]),
            (Node::Id(3), Obstacle::CertificateOfCaller, vec![1, 3]),
            (Node::Id(3), Obstacle::Permission, vec![1, 3]),
            (Node::At("10.0.0.3".to_owned()), Obstacle::Login, vec![1]),
        ] {
            let Some(Fact::Refused(refused)) = link(caller, true).diagnosed(obstacle, "").fact
            else {
                panic!("{obstacle:?} has no fact");
            };
            assert_eq!((refused.nodes, refused.is_to_broker), (nodes, true));
        }
    }
}
