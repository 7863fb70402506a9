use std::sync::Arc;

use ottla_controller::testing::service;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::record::{AccessControlEntryRecord, DelegationTokenRecord};
use ottla_metadata::service::MetadataService;
use ottla_node::broker::testing::broker;
use ottla_node::request::ConnectionContext;
use ottla_protocol::messages::create_delegation_token_request::CreatableRenewers;

use super::*;
use crate::testing::{call_on, connection};

const SETTINGS: [(&str, &str); 5] = [
    (
        "listeners",
        "PLAINTEXT://:9092,SSL://:9093,SASL_PLAINTEXT://:9094",
    ),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
    ("delegation.token.secret.key", "secret"),
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users", "User:admin"),
];
const NOT_ALLOWED: i16 = ResponseError::DelegationTokenRequestNotAllowed.code();
const DENIED: i16 = ResponseError::DelegationTokenAuthorizationFailed.code();
const INVALID_TYPE: i16 = ResponseError::InvalidPrincipalType.code();
/// The controller's answer to a request that reaches it, as its cluster is older than delegation tokens.
const ALLOWED: i16 = ResponseError::UnsupportedVersion.code();

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// A broker with these tokens, by id, owner and renewer, and with ACLs that allow an operation to a user.
fn broker_with(
    tokens: &[(&str, &str, &str)],
    acls: &[(&str, Operation, Resource<'static>)],
) -> Broker {
    let metadata = service(&SETTINGS);
    let mut image = MetadataImage::new(&metadata.config);
    for (id, owner, renewer) in tokens {
        let token = DelegationTokenRecord {
            token_id: (*id).to_owned(),
            owner: (*owner).to_owned(),
            requester: (*owner).to_owned(),
            renewers: vec![(*renewer).to_owned()],
            ..Default::default()
        };
        image.replay(&token.into()).unwrap();
    }
    for (user, operation, resource) in acls {
        let acl = AccessControlEntryRecord {
            id: uuid::Uuid::new_v4(),
            resource_type: resource.resource_type() as i8,
            resource_name: resource.name().to_owned(),
            pattern_type: 3,
            principal: format!("User:{user}"),
            host: "*".to_owned(),
            operation: *operation as i8,
            permission_type: 3,
        };
        image.replay(&acl.into()).unwrap();
    }
    broker(MetadataService {
        cache: Arc::new(MetadataCache::new(Arc::new(image))),
        ..metadata
    })
}

fn client(listener: &str, principal: Principal) -> ConnectionContext {
    ConnectionContext {
        principal,
        ..connection(listener, "192.0.2.1:9092")
    }
}

fn sasl_client(user: &str) -> ConnectionContext {
    client("SASL_PLAINTEXT", Principal::user(user))
}

#[tokio::test]
async fn only_authenticated_clients_may_ask_and_not_with_a_token() {
    let broker = broker_with(&[], &[]);
    let alice = Principal::user("alice");
    for (listener, principal, is_allowed) in [
        ("PLAINTEXT", Principal::anonymous(), false),
        ("SSL", Principal::anonymous(), false),
        ("SSL", alice.clone(), true),
        ("SASL_PLAINTEXT", alice.clone(), true),
        ("SASL_PLAINTEXT", alice.with_delegation_token(), false),
    ] {
        let client = client(listener, principal);
        let create = CreateDelegationTokenRequest::default();
        let renew = RenewDelegationTokenRequest::default();
        let expire = ExpireDelegationTokenRequest::default();
        let describe = DescribeDelegationTokenRequest::default();
        let created = call_on::<CreateDelegationToken>(&broker, &client, 3, &create).await;
        let renewed = call_on::<RenewDelegationToken>(&broker, &client, 2, &renew).await;
        let expired = call_on::<ExpireDelegationToken>(&broker, &client, 2, &expire).await;
        let described = call_on::<DescribeDelegationToken>(&broker, &client, 3, &describe).await;
        let changes = match is_allowed {
            true => (ALLOWED, 0),
            false => (NOT_ALLOWED, NEVER),
        };
        assert_eq!(
            [
                (created.error_code, created.max_timestamp_ms),
                (renewed.error_code, renewed.expiry_timestamp_ms),
                (expired.error_code, expired.expiry_timestamp_ms),
            ],
            [changes; 3],
            "{client:?}"
        );
        let expected = if is_allowed { 0 } else { NOT_ALLOWED };
        assert_eq!(described.error_code, expected);
    }
}

#[tokio::test]
async fn a_token_for_another_user_needs_create_tokens() {
    let of_carol = Resource::User("User:carol");
    let broker = broker_with(&[], &[("bob", Operation::CreateTokens, of_carol)]);
    for (user, owner, renewer, expected) in [
        ("alice", None, "User", ALLOWED),
        ("alice", None, "Group", INVALID_TYPE),
        ("alice", Some(("User", "")), "User", ALLOWED),
        ("alice", Some(("User", "alice")), "User", ALLOWED),
        ("alice", Some(("User", "carol")), "User", DENIED),
        ("alice", Some(("Group", "alice")), "User", DENIED),
        ("bob", Some(("User", "carol")), "User", ALLOWED),
        ("admin", Some(("Group", "alice")), "User", INVALID_TYPE),
    ] {
        let renewer = CreatableRenewers::default()
            .with_principal_type(text(renewer))
            .with_principal_name(text("dave"));
        let request = CreateDelegationTokenRequest::default()
            .with_owner_principal_type(owner.map(|(kind, _)| text(kind)))
            .with_owner_principal_name(owner.map(|(_, name)| text(name)))
            .with_renewers(vec![renewer]);
        let client = sasl_client(user);
        let created = call_on::<CreateDelegationToken>(&broker, &client, 3, &request).await;
        assert_eq!(created.error_code, expected, "{user} for {owner:?}");
        assert_eq!(&*created.token_requester_principal_name, user);
    }
    // Versions without owners cannot name the requester either.
    let request = CreateDelegationTokenRequest::default();
    call_on::<CreateDelegationToken>(&broker, &sasl_client("alice"), 2, &request).await;
}

#[tokio::test]
async fn clients_see_their_tokens_and_those_that_acls_show() {
    let broker = broker_with(
        &[
            ("1", "User:alice", "User:bob"),
            ("2", "User:alice", "User:carol"),
            ("3", "User:carol", "User:carol"),
        ],
        &[
            ("dave", Operation::Describe, Resource::DelegationToken("2")),
            (
                "erin",
                Operation::DescribeTokens,
                Resource::User("User:alice"),
            ),
        ],
    );
    for (user, owners, expected) in [
        ("alice", None, "12"),
        ("bob", None, "1"),
        ("carol", None, "23"),
        ("dave", None, "2"),
        ("erin", None, "12"),
        ("frank", None, ""),
        ("admin", None, "123"),
        ("admin", Some(&[][..]), ""),
        ("admin", Some(&["bob"][..]), "1"),
        ("admin", Some(&["bob", "carol", "bob"][..]), "123"),
        ("alice", Some(&["carol"][..]), "2"),
    ] {
        let owners = owners.map(|owners: &[&str]| {
            let owners = owners.iter().map(|owner| {
                DescribeDelegationTokenOwner::default()
                    .with_principal_type(text(USER))
                    .with_principal_name(text(owner))
            });
            owners.collect()
        });
        let request = DescribeDelegationTokenRequest::default().with_owners(owners);
        let client = sasl_client(user);
        let described = call_on::<DescribeDelegationToken>(&broker, &client, 3, &request).await;
        let ids: Vec<_> = described
            .tokens
            .iter()
            .map(|token| &*token.token_id)
            .collect();
        assert_eq!(
            (described.error_code, ids.concat()),
            (0, expected.to_owned()),
            "{user}"
        );
        assert!(described.tokens.iter().all(|token| token.hmac.len() == 64));
    }
}
