//! An incoming connection whose peer says that it is a node of the cluster. If its login, a certificate or its
//! permission fails, that is reported as a fault between nodes, and not as one of a client.

use std::net::IpAddr;

use ottla_node::broker::Broker;
use ottla_security::tls::{NodeClaim, is_between_nodes};
use ottla_telemetry::problem::node_refusals::{Link, Node, Obstacle};

pub(super) struct NodeLink<'a> {
    broker: &'a Broker,
    link: Link,
    peer: IpAddr,
}

impl<'a> NodeLink<'a> {
    /// Only Ottla's nodes make a `claim` with their id. `None` if no node connects to `listener`.
    pub(super) fn new(
        broker: &'a Broker,
        listener: &str,
        peer: IpAddr,
        claim: Option<NodeClaim>,
    ) -> Option<Self> {
        let peer = peer.to_canonical();
        let link = Link {
            caller: match claim {
                Some(NodeClaim::Node(id)) => Node::Id(id),
                _ => Node::At(peer.to_string()),
            },
            called: Node::Id(broker.config().node_id().0),
            listener: listener.to_owned(),
            is_to_controller: broker.controller_server().is_some(),
            is_outgoing: false,
        };
        is_between_nodes(broker.config(), listener).then_some(Self { broker, link, peer })
    }

    pub(super) fn failed(self, obstacle: Obstacle, reason: &str) {
        let reason = format!("{reason} (last from {})", self.peer);
        let now = self.broker.clock().monotonic();
        (self.broker.telemetry().node_refusals).note(self.link, obstacle, &reason, now);
    }

    pub(super) fn permitted(self) {
        self.broker.telemetry().node_refusals.permit(&self.link);
    }

    pub(super) fn succeeded(self) {
        self.broker.telemetry().node_refusals.clear(&self.link);
    }
}
