//! Clients whose groups are unknown, because they have no token with the claim. Each may be in a group that is denied.
//!
//! The denials of all groups apply to them, unless the operator exempts them. A delegation token, whose owner may have any
//! login, cannot be exempted. Nodes have no groups either, and keep their permissions on the cluster.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_metadata::group_acls::any_broker_reads_groups;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::image::acls::{Holder, WILDCARD};

use super::{Authorizer, Operation, Resource, Subject};
use crate::Principal;
use crate::principal::ALL_DENIALS;

#[derive(Default)]
pub(super) struct UnknownGroupsPolicy {
    is_exempt: bool,
    has_groups_claim: bool,
}

impl UnknownGroupsPolicy {
    pub(super) fn for_node(config: &BrokerConfig) -> Self {
        Self {
            is_exempt: config.allows_unknown_groups(),
            has_groups_claim: config.has_groups_claim(),
        }
    }

    /// Whether the denials of all groups apply to `principal`.
    pub(super) fn has_all_denials(&self, image: &MetadataImage, principal: &Principal) -> bool {
        if principal.group_lines().is_some() {
            return principal.has_all_denials();
        }
        !self.is_exempt || (principal.is_token_authenticated() && self.cluster_has_groups(image))
    }

    /// If not, ACLs for groups mean nothing, as in Apache Kafka.
    fn cluster_has_groups(&self, image: &MetadataImage) -> bool {
        self.has_groups_claim || any_broker_reads_groups(&image.cluster)
    }
}

/// Whether `subject` is a node that accesses the cluster resource. A node that is no super user has an ACL for
/// ClusterAction in its own name: one for `User:*` would make a node of every client.
pub(super) fn is_node_on_cluster(
    image: &MetadataImage,
    subject: Subject<'_>,
    resource_type: i8,
) -> bool {
    let (cluster, principal) = (Resource::Cluster, subject.principal);
    if resource_type != cluster.resource_type() as i8
        || principal.has_groups()
        || principal.is_token_authenticated()
    {
        return false;
    }
    let (user, host) = (Holder::User(principal.name()), subject.host.to_canonical());
    let mut allowed = 0;
    image
        .acls
        .for_each_match(resource_type, cluster.name(), user, host, |acls, found| {
            if acls.user != WILDCARD {
                allowed |= found.allowed;
            }
        });
    allowed & Operation::ClusterAction.allowed_by() != 0
}

impl Authorizer {
    /// The groups in the envelope of a forwarded request. The broker decides about unknown groups, because a controller
    /// need not have its settings. The controller takes `None` for no groups.
    pub fn groups_to_forward(&self, principal: &Principal) -> Option<Arc<str>> {
        if let Some(lines) = principal.group_lines() {
            return (!lines.is_empty()).then(|| Arc::clone(lines));
        }
        let authorizer = self.0.as_ref()?;
        let image = authorizer.metadata.load();
        let has_all_denials = authorizer.unknown_groups.has_all_denials(&image, principal);
        has_all_denials.then(|| ALL_DENIALS.into())
    }
}
