//! Authorized operations: what the client may do with a resource, as a bit field of `AclOperation` codes (KIP-430).

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_security::{Operation, Resource, ResourceType};

/// The operations were not requested.
pub(super) const NOT_REQUESTED: i32 = i32::MIN;

/// The operations that the client may perform on `resource` (`AuthHelper.authorizedOperations`). Without an authorizer
/// they are all that exist for its type.
pub(super) fn bit_field(
    broker: &Broker,
    context: &RequestContext<'_>,
    resource: Resource<'_>,
) -> i32 {
    let subject = context.connection.subject();
    supported(resource.resource_type())
        .iter()
        .filter(|operation| (broker.authorizer).authorize(subject, **operation, resource))
        .fold(0, |bits, operation| bits | 1 << *operation as i8)
}

/// The operations on a cluster, or none if the client may not describe it (`AuthHelper.computeDescribeClusterResponse`).
pub(super) fn on_cluster(broker: &Broker, context: &RequestContext<'_>) -> i32 {
    match broker.authorize(context, Operation::Describe, Resource::Cluster) {
        true => bit_field(broker, context, Resource::Cluster),
        false => 0,
    }
}

/// `AclEntry.supportedOperations`, for the resources that responses describe.
fn supported(resource_type: ResourceType) -> &'static [Operation] {
    use Operation::*;
    match resource_type {
        ResourceType::Topic => &[
            Read,
            Write,
            Create,
            Describe,
            Delete,
            Alter,
            DescribeConfigs,
            AlterConfigs,
        ],
        ResourceType::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => &[
            Create,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
            Alter,
            Describe,
        ],
        _ => &[],
    }
}
