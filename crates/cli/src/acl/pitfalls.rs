//! Tells the user about ACLs that are valid, but can never match what was probably meant.

use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_runtime::computation::in_order::InOrder;
use ottla_security::authorizer::{AclParts, ResourceType, operation_name};

use crate::printable::printable;

/// The operations that Kafka has for each type of resource, from code 2 on.
const OPERATIONS: [&str; 6] = [
    "all read write create describe delete alter describeconfigs alterconfigs",
    "all read describe delete describeconfigs alterconfigs",
    "all create clusteraction describeconfigs alterconfigs idempotentwrite alter describe",
    "all describe write twophasecommit",
    "all describe",
    "all createtokens describetokens",
];

/// Whether this type of resource has the operation, which is in lower case and without separators.
pub(crate) fn has_operation(resource_type: i8, operation: &str) -> bool {
    let mut types = (ResourceType::Topic as i8..).zip(OPERATIONS);
    types.any(|(code, names)| code == resource_type && names.split(' ').any(|it| it == operation))
}

/// One sentence for each principal, resource and host of `acl` that will not match as meant.
pub(super) fn acl_warnings(acl: &AclCreation) -> impl Iterator<Item = String> {
    let parts = AclParts {
        resource_type: acl.resource_type,
        resource_name: &acl.resource_name,
        pattern_type: acl.resource_pattern_type,
        principal: &acl.principal,
        host: &acl.host,
    };
    parts.pitfalls().map(|text| printable(&text).into_owned())
}

/// The same for the ACLs of one command, and for an operation or a resource that fits none of the others.
pub(super) fn command_warnings(acls: &[AclCreation]) -> Vec<String> {
    let name = |acl: &AclCreation| {
        operation_name(acl.operation)
            .replace('_', "")
            .to_lowercase()
    };
    let (fitting, others): (Vec<_>, Vec<_>) = acls
        .iter()
        .partition(|acl| has_operation(acl.resource_type, &name(acl)));
    let unused = others.into_iter().filter(|acl| {
        fitting.iter().all(|it| it.operation != acl.operation)
            || fitting
                .iter()
                .all(|it| it.resource_type != acl.resource_type)
    });
    let unused = unused.map(|acl| {
        let resource = printable(&acl.resource_name);
        format!(
            "{resource} is a type of resource that has no operation {}",
            name(acl)
        )
    });
    acls.iter().flat_map(acl_warnings).chain(unused).distinct()
}
