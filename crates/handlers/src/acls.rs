//! DescribeAcls, CreateAcls and DeleteAcls (`AclApis`). Without an authorizer all get SECURITY_DISABLED.
//!
//! Versions 0-3. v1: patterns by prefix (KIP-290); v2: flexible; v3: resources of type user (KIP-373). ACLs are changed
//! by the controller; the response is sent once the change is on disk and in force.

use std::ops::RangeInclusive;

use ottla_controller::decisions::{failed_creations, failed_deletions};
use ottla_metadata::api_error::{ApiError, error_text};
use ottla_metadata::image::AclsImage;
use ottla_metadata::image::acls::{AclFilter, GROUP_PREFIX};
use ottla_metadata::response_budget::{ResponseBudget, TOO_LARGE};
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles;
use ottla_node::client_usage::note::Note;
use ottla_node::client_usage::refusal::Cause;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use ottla_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

const VERSIONS: RangeInclusive<i16> = 0..=3;

/// DescribeAcls.
#[derive(Debug)]
pub(crate) struct DescribeAcls;

impl Handler for DescribeAcls {
    type Request = DescribeAclsRequest;
    const NAME: &'static str = "DescribeAcls";
    const VERSIONS: RangeInclusive<i16> = VERSIONS;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: DescribeAclsRequest,
    ) -> DescribeAclsResponse {
        let result = match check_access(broker, context, Operation::Describe) {
            Ok(()) => describe(&broker.metadata().image().acls, &request, version),
            Err(ApiError {
                error: error @ ResponseError::SecurityDisabled,
                ..
            }) => {
                if request.resource_name_filter.is_none() && request.principal_filter.is_none() {
                    // Dashboards ask every cluster for all its ACLs.
                    handles::explain(Note::new(error, "").caused_by(Some(Cause::Routine)));
                }
                Err(failure(error, "No Authorizer is configured on the broker"))
            }
            Err(error) => Err(error),
        };
        match result {
            Ok(resources) => DescribeAclsResponse::default().with_resources(resources),
            Err(error) => DescribeAclsResponse::default()
                .with_error_code(error.error.code())
                .with_error_message(error.message.map(StrBytes::from_string)),
        }
    }
}

/// CreateAcls.
#[derive(Debug)]
pub(crate) struct CreateAcls;

impl Handler for CreateAcls {
    type Request = CreateAclsRequest;
    const NAME: &'static str = "CreateAcls";
    const VERSIONS: RangeInclusive<i16> = VERSIONS;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.results {
            errors.add_with(it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: CreateAclsRequest,
    ) -> CreateAclsResponse {
        if let Err(error) = check_access(broker, context, Operation::Alter) {
            return failed_creations(&request, &error);
        }
        let is_for_group = request
            .creations
            .iter()
            .any(|it| it.principal.starts_with(GROUP_PREFIX));
        if is_for_group
            && broker.config().reads_groups()
            && let Some(reason) = broker.authorizer.groups_not_in_force()
        {
            return failed_creations(
                &request,
                &failure(ResponseError::InvalidRequest, &reason.to_string()),
            );
        }
        let asked = request.clone();
        let created = broker.controller(context).create_acls(request).await;
        created.unwrap_or_else(|_| failed_creations(&asked, &stopped()))
    }
}

/// DeleteAcls.
#[derive(Debug)]
pub(crate) struct DeleteAcls;

impl Handler for DeleteAcls {
    type Request = DeleteAclsRequest;
    const NAME: &'static str = "DeleteAcls";
    const VERSIONS: RangeInclusive<i16> = VERSIONS;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.filter_results {
            errors.add_with(it.error_code, &it.error_message);
            errors.uncounted(|errors| {
                errors.add_all(it.matching_acls.iter().map(|acl| acl.error_code));
            });
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: DeleteAclsRequest,
    ) -> DeleteAclsResponse {
        if let Err(error) = check_access(broker, context, Operation::Alter) {
            return failed_deletions(&request, &error);
        }
        let asked = request.clone();
        let controller = broker.controller(context);
        let deleted = controller.delete_acls(request, version).await;
        deleted.unwrap_or_else(|_| failed_deletions(&asked, &stopped()))
    }
}

/// Describing and altering ACLs requires the same permission on the cluster.
fn check_access(
    broker: &Broker,
    context: &RequestContext<'_>,
    operation: Operation,
) -> Result<(), ApiError> {
    if !broker.has_authorizer() {
        // The controllers of a cluster have authorizers of their own.
        if operation == Operation::Alter && broker.forwards() {
            return Ok(());
        }
        let error = ResponseError::SecurityDisabled;
        return Err(failure(error, "No Authorizer is configured."));
    }
    if !broker.authorize(context, operation, Resource::Cluster) {
        let error = ResponseError::ClusterAuthorizationFailed;
        return Err(failure(error, &error_text(error)));
    }
    Ok(())
}

/// The ACLs that the request asks for, by resource pattern.
fn describe(
    acls: &AclsImage,
    request: &DescribeAclsRequest,
    version: i16,
) -> Result<Vec<DescribeAclsResource>, ApiError> {
    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_deref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    if filter.is_malformed() {
        let message = "DescribeAclsRequest contains UNKNOWN elements";
        return Err(failure(ResponseError::InvalidRequest, message));
    }
    let mut budget = ResponseBudget::default();
    let mut resources = Vec::<DescribeAclsResource>::new();
    let text = |text: &String| StrBytes::from_string(text.clone());
    for acl in acls.iter().filter(|acl| filter.matches(acl)) {
        let is_same = |resource: &&mut DescribeAclsResource| {
            resource.resource_type == acl.resource_type
                && resource.pattern_type == acl.pattern_type
                && resource.resource_name.as_str() == acl.resource_name
        };
        let too_large = |error| failure(error, TOO_LARGE);
        let description = budget.put(version, || {
            AclDescription::default()
                .with_principal(text(&acl.principal))
                .with_host(text(&acl.host))
                .with_operation(acl.operation)
                .with_permission_type(acl.permission_type)
        });
        let description = description.map_err(too_large)?;
        // The ACLs are ordered by resource pattern.
        if let Some(resource) = resources.last_mut().filter(is_same) {
            resource.acls.push(description);
            continue;
        }
        let resource = budget.put(version, || {
            DescribeAclsResource::default()
                .with_resource_type(acl.resource_type)
                .with_resource_name(text(&acl.resource_name))
                .with_pattern_type(acl.pattern_type)
        });
        let resource = resource.map_err(too_large)?;
        resources.push(resource.with_acls(vec![description]));
    }
    Ok(resources)
}

fn failure(error: ResponseError, message: &str) -> ApiError {
    ApiError {
        error,
        message: Some(message.to_owned()),
    }
}

fn stopped() -> ApiError {
    ApiError {
        error: ResponseError::NotController,
        message: None,
    }
}
