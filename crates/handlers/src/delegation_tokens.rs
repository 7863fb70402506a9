//! CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken and DescribeDelegationToken (KIP-48, KIP-373).
//!
//! Only clients that authenticated themselves may send them, and not with a token. A user may always have tokens of its own;
//! those of others need ACLs. Tokens are changed by the controller, and described from the metadata image.
//!
//! Versions 0-3, renewal and expiry 0-2. v2: flexible; v3: tokens for other users (KIP-373).

use std::ops::RangeInclusive;

use ottla_config::SecurityProtocol;
use ottla_metadata::image::delegation_tokens::DelegationToken;
use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_node::request::{RequestContext, forwarded};
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use ottla_security::{Operation, Principal, Resource};

use super::{Errors, Handler, ThrottleTime};

/// Timestamps of a response without a token (`DelegationTokenManager.ErrorTimestamp`).
const NEVER: i64 = -1;
/// `KafkaPrincipal.USER_TYPE`.
const USER: &str = "User";

/// Fails unless the client may ask for tokens at all (`KafkaApis.allowTokenRequests`).
fn check_allowed(broker: &Broker, context: &RequestContext<'_>) -> Result<(), ResponseError> {
    let connection = context.connection;
    let mut listeners = broker.config().open_listeners();
    let listener = listeners.find(|listener| *listener.name == *connection.listener);
    let is_authenticated = listener.is_some_and(|listener| match listener.protocol {
        // The broker that has passed the request on knows how its client has logged in.
        SecurityProtocol::Plaintext => forwarded::current().is_some(),
        SecurityProtocol::Ssl => connection.principal != Principal::anonymous(),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
    });
    match is_authenticated && !connection.principal.is_token_authenticated() {
        true => Ok(()),
        false => Err(ResponseError::DelegationTokenRequestNotAllowed),
    }
}

/// Fails unless the client may create or renew a token. A login with one has no groups, and an older node would
/// skip their denials.
fn check_may_hold(broker: &Broker, context: &RequestContext<'_>) -> Result<(), ResponseError> {
    if context.connection.principal.has_groups() {
        return Err(ResponseError::DelegationTokenRequestNotAllowed);
    }
    check_allowed(broker, context)
}

/// CreateDelegationToken.
#[derive(Debug)]
pub(crate) struct CreateDelegationToken;

impl Handler for CreateDelegationToken {
    type Request = CreateDelegationTokenRequest;
    const NAME: &'static str = "CreateDelegationToken";
    const VERSIONS: RangeInclusive<i16> = 0..=3;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: CreateDelegationTokenRequest,
    ) -> CreateDelegationTokenResponse {
        let requester = context.connection.user();
        let owner = Owner::from_request(&request, requester);
        let response = match check_creation(broker, context, &request, &owner) {
            Ok(()) => {
                let controller = broker.controller(context);
                let created = controller.create_delegation_token(request, requester.to_owned());
                created
                    .await
                    .unwrap_or_else(|_| not_created(owner, requester, ResponseError::NotController))
            }
            Err(error) => not_created(owner, requester, error),
        };
        match version {
            ..3 => response
                .with_token_requester_principal_type(StrBytes::default())
                .with_token_requester_principal_name(StrBytes::default()),
            _ => response,
        }
    }
}

/// Whom a requested token is for.
struct Owner {
    principal_type: StrBytes,
    name: StrBytes,
}

impl Owner {
    fn from_request(request: &CreateDelegationTokenRequest, requester: &str) -> Self {
        let name = request.owner_principal_name.clone();
        match name.filter(|name| !name.is_empty()) {
            Some(name) => Self {
                principal_type: request.owner_principal_type.clone().unwrap_or_default(),
                name,
            },
            None => Self {
                principal_type: StrBytes::from_static_str(USER),
                name: StrBytes::from_string(requester.to_owned()),
            },
        }
    }
}

fn check_creation(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &CreateDelegationTokenRequest,
    owner: &Owner,
) -> Result<(), ResponseError> {
    check_may_hold(broker, context)?;
    let is_user = &*owner.principal_type == USER;
    let is_own = is_user && *owner.name == *context.connection.user();
    let principal = format!("{}:{}", owner.principal_type, owner.name);
    if !is_own && !broker.authorize(context, Operation::CreateTokens, Resource::User(&principal)) {
        return Err(ResponseError::DelegationTokenAuthorizationFailed);
    }
    let mut renewers = request.renewers.iter();
    // Apache Kafka creates tokens for owners of other types as well. Whoever has one is the user with that name.
    if !is_user || renewers.any(|renewer| &*renewer.principal_type != USER) {
        return Err(ResponseError::InvalidPrincipalType);
    }
    Ok(())
}

fn not_created(
    owner: Owner,
    requester: &str,
    error: ResponseError,
) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse::default()
        .with_error_code(error.code())
        .with_principal_type(owner.principal_type)
        .with_principal_name(owner.name)
        .with_token_requester_principal_type(StrBytes::from_static_str(USER))
        .with_token_requester_principal_name(StrBytes::from_string(requester.to_owned()))
        .with_issue_timestamp_ms(NEVER)
        .with_expiry_timestamp_ms(NEVER)
        .with_max_timestamp_ms(NEVER)
}

/// RenewDelegationToken.
#[derive(Debug)]
pub(crate) struct RenewDelegationToken;

impl Handler for RenewDelegationToken {
    type Request = RenewDelegationTokenRequest;
    const NAME: &'static str = "RenewDelegationToken";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: RenewDelegationTokenRequest,
    ) -> RenewDelegationTokenResponse {
        let refused = |error: ResponseError| {
            RenewDelegationTokenResponse::default()
                .with_error_code(error.code())
                .with_expiry_timestamp_ms(NEVER)
        };
        if let Err(error) = check_may_hold(broker, context) {
            return refused(error);
        }
        let renewer = context.connection.user().to_owned();
        let controller = broker.controller(context);
        let renewed = controller.renew_delegation_token(request, renewer).await;
        renewed.unwrap_or_else(|_| refused(ResponseError::NotController))
    }
}

/// ExpireDelegationToken.
#[derive(Debug)]
pub(crate) struct ExpireDelegationToken;

impl Handler for ExpireDelegationToken {
    type Request = ExpireDelegationTokenRequest;
    const NAME: &'static str = "ExpireDelegationToken";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: ExpireDelegationTokenRequest,
    ) -> ExpireDelegationTokenResponse {
        let refused = |error: ResponseError| {
            ExpireDelegationTokenResponse::default()
                .with_error_code(error.code())
                .with_expiry_timestamp_ms(NEVER)
        };
        if let Err(error) = check_allowed(broker, context) {
            return refused(error);
        }
        let renewer = context.connection.user().to_owned();
        let controller = broker.controller(context);
        let expired = controller.expire_delegation_token(request, renewer).await;
        expired.unwrap_or_else(|_| refused(ResponseError::NotController))
    }
}

/// DescribeDelegationToken.
#[derive(Debug)]
pub(crate) struct DescribeDelegationToken;

impl Handler for DescribeDelegationToken {
    type Request = DescribeDelegationTokenRequest;
    const NAME: &'static str = "DescribeDelegationToken";
    const VERSIONS: RangeInclusive<i16> = 0..=3;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: DescribeDelegationTokenRequest,
    ) -> DescribeDelegationTokenResponse {
        match describe(broker, context, version, &request) {
            Ok(tokens) => DescribeDelegationTokenResponse::default().with_tokens(tokens),
            Err(error) => DescribeDelegationTokenResponse::default().with_error_code(error.code()),
        }
    }
}

/// The tokens of the requested owners, or of all, that the client may see (`DelegationTokenManager.filterToken`).
fn describe(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    request: &DescribeDelegationTokenRequest,
) -> Result<Vec<DescribedDelegationToken>, ResponseError> {
    check_allowed(broker, context)?;
    let image = broker.metadata().image();
    if !image.delegation_tokens.is_enabled() {
        return Err(ResponseError::DelegationTokenAuthDisabled);
    }
    let client = context.connection.principal.to_string();
    let principal = |owner: &DescribeDelegationTokenOwner| {
        format!("{}:{}", owner.principal_type, owner.principal_name)
    };
    let owners = request.owners.as_ref();
    let owners = owners.map(|owners| owners.iter().map(principal).collect::<Vec<_>>());
    let is_requested = |token: &&DelegationToken| {
        let owners = owners.as_ref();
        owners.is_none_or(|owners| owners.iter().any(|owner| token.is_of(owner)))
    };
    let is_visible = |token: &&DelegationToken| {
        let (id, owner) = (&token.record().token_id, &token.record().owner);
        token.is_of(&client)
            || broker.authorize(context, Operation::Describe, Resource::DelegationToken(id))
            || broker.authorize(context, Operation::DescribeTokens, Resource::User(owner))
    };
    let mut budget = ResponseBudget::default();
    let tokens = image.delegation_tokens.iter();
    let tokens = tokens.filter(is_requested).filter(is_visible);
    tokens
        .map(|token| budget.put(version, || described(token, version)))
        .collect()
}

fn described(token: &DelegationToken, version: i16) -> DescribedDelegationToken {
    let record = token.record();
    let (owner_type, owner) = split(&record.owner);
    let renewers = record.renewers.iter().map(|renewer| {
        let (principal_type, name) = split(renewer);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(principal_type)
            .with_principal_name(name)
    });
    let described = DescribedDelegationToken::default()
        .with_principal_type(owner_type)
        .with_principal_name(owner)
        .with_issue_timestamp(record.issue_timestamp)
        .with_expiry_timestamp(record.expiration_timestamp)
        .with_max_timestamp(record.max_timestamp)
        .with_token_id(StrBytes::from_string(record.token_id.clone()))
        .with_hmac(token.hmac().unwrap_or_default().to_vec().into())
        .with_renewers(renewers.collect());
    if version < 3 {
        return described;
    }
    let (requester_type, requester) = split(&record.requester);
    described
        .with_token_requester_principal_type(requester_type)
        .with_token_requester_principal_name(requester)
}

/// Type and name of a principal.
fn split(principal: &str) -> (StrBytes, StrBytes) {
    let (principal_type, name) = principal.split_once(':').unwrap_or((USER, principal));
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    (text(principal_type), text(name))
}

#[cfg(test)]
mod tests;
