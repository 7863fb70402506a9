//! Whether a peer that says that it is a node may act as one. If it may, no client quota limits it. If not, that is reported
//! as a fault between nodes.

use std::sync::atomic::Ordering;

use ottla_node::request::RequestContext;
use ottla_protocol::declared::ottla_raft::OttlaRaftRequest;
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::messages::ApiKey;
use ottla_security::tls::NodeClaim;
use ottla_security::{Operation, Resource};
use ottla_telemetry::problem::node_refusals::Obstacle;

use super::Connection;

/// These are sent before the login, when the peer has no principal yet.
const BEFORE_LOGIN: [i16; 3] = [
    ApiKey::ApiVersions as i16,
    ApiKey::SaslHandshake as i16,
    ApiKey::SaslAuthenticate as i16,
];

impl Connection {
    /// Mark a request of the API `key` as that of a node, or of one that is denied.
    pub(super) fn check_node_permission(&self, key: i16, context: &RequestContext<'_>) {
        let broker = &self.broker;
        // With this permission it could fetch as a follower, which no client quota limits either.
        let is_node =
            broker.authorize_quietly(context, Operation::ClusterAction, Resource::Cluster);
        if is_node {
            context.throttle.set_of_node();
        }
        if BEFORE_LOGIN.contains(&key) {
            return;
        }
        let reason = if key == OttlaRaftRequest::KEY && !broker.authorize_super_user(context) {
            "its principal is not in super.users, which a voter needs"
        } else if is_node {
            if !self.is_permitted_as_node.swap(true, Ordering::Relaxed)
                && let Some(link) = self.node_link()
            {
                link.permitted();
            }
            return;
        } else if broker.lacks_acls() {
            return;
        } else {
            "its principal lacks ClusterAction on the cluster"
        };
        self.is_permitted_as_node.store(false, Ordering::Relaxed);
        let Some(link) = self.node_link() else { return };
        context.throttle.set_of_denied_node();
        // A node that tries a new certificate reports the result itself.
        let claim = self.handle.client().and_then(|it| NodeClaim::parse(&it.id));
        if claim != Some(NodeClaim::Trial) {
            link.failed(Obstacle::Permission, reason);
        }
    }
}
