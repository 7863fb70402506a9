use ottla_protocol::messages::create_delegation_token_request::CreatableRenewers;
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use proptest::prelude::*;

use super::*;

const RENEWAL_MS: i64 = 100;
const LIFETIME_MS: i64 = 250;

/// A cluster in which tokens last [`RENEWAL_MS`], and [`LIFETIME_MS`] at most.
fn with_tokens() -> Cluster {
    let (renewal, lifetime) = (RENEWAL_MS.to_string(), LIFETIME_MS.to_string());
    let mut cluster = Cluster::with(&[
        ("delegation.token.secret.key", "secret"),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:root"),
        ("delegation.token.expiry.time.ms", renewal.as_str()),
        ("delegation.token.max.lifetime.ms", lifetime.as_str()),
    ]);
    let mut image = MetadataImage::new(&cluster.config);
    for record in cluster.image.to_records() {
        image.replay(&record).unwrap();
    }
    cluster.image = image;
    cluster
}

fn request(max_lifetime_ms: i64, renewers: &[(&str, &str)]) -> CreateDelegationTokenRequest {
    let renewers = renewers.iter().map(|(kind, name)| {
        CreatableRenewers::default()
            .with_principal_type(text(kind))
            .with_principal_name(text(name))
    });
    CreateDelegationTokenRequest::default()
        .with_max_lifetime_ms(max_lifetime_ms)
        .with_renewers(renewers.collect())
}

impl Cluster {
    fn create_token(
        &mut self,
        request: &CreateDelegationTokenRequest,
    ) -> CreateDelegationTokenResponse {
        self.run(|controller| controller.create_delegation_token(request, "alice"))
    }

    /// Error code and expiry time.
    fn renew(&mut self, hmac: &[u8], user: &str, renew_period_ms: i64) -> (i16, i64) {
        let request = RenewDelegationTokenRequest::default()
            .with_hmac(hmac.to_vec().into())
            .with_renew_period_ms(renew_period_ms);
        let response = self.run(|controller| controller.renew_delegation_token(&request, user));
        (response.error_code, response.expiry_timestamp_ms)
    }

    /// Error code and expiry time.
    fn expire(&mut self, hmac: &[u8], user: &str, expiry_time_period_ms: i64) -> (i16, i64) {
        let request = ExpireDelegationTokenRequest::default()
            .with_hmac(hmac.to_vec().into())
            .with_expiry_time_period_ms(expiry_time_period_ms);
        let response = self.run(|controller| controller.expire_delegation_token(&request, user));
        (response.error_code, response.expiry_timestamp_ms)
    }
}

#[test]
fn a_token_has_an_owner_a_requester_and_renewers() {
    let mut cluster = with_tokens();
    let request = request(-1, &[("User", "bob")]);
    let for_carol = request
        .clone()
        .with_owner_principal_type(Some(text("User")))
        .with_owner_principal_name(Some(text("carol")));
    for (request, owner) in [(request, "alice"), (for_carol, "carol")] {
        let created = cluster.create_token(&request);
        let times = [
            created.issue_timestamp_ms,
            created.expiry_timestamp_ms,
            created.max_timestamp_ms,
        ];
        assert_eq!((created.error_code, times), (0, [1_000, 1_100, 1_250]));
        assert_eq!(
            (&*created.principal_type, &*created.principal_name),
            ("User", owner)
        );
        assert_eq!(&*created.token_requester_principal_name, "alice");
        let tokens = &cluster.image.delegation_tokens;
        let record = tokens.by_hmac(&created.hmac).unwrap().record();
        assert_eq!(
            (record.token_id.as_str(), record.token_id.len()),
            (&*created.token_id, 22)
        );
        assert_eq!(
            (&*record.owner, &*record.requester, &*record.renewers),
            (
                &*format!("User:{owner}"),
                "User:alice",
                &["User:bob".to_owned()][..]
            )
        );
    }
}

#[test]
fn tokens_that_cannot_be_made_are_refused() {
    let mut cluster = with_tokens();
    let group = cluster.create_token(&request(-1, &[("User", "bob"), ("Group", "ops")]));
    assert_eq!(group.error_code, ResponseError::InvalidPrincipalType.code());
    let name = "x".repeat(MAX_TEXT_LEN);
    let long = cluster.create_token(&request(-1, &[("User", name.as_str())]));
    assert_eq!(long.error_code, ResponseError::InvalidRequest.code());
    cluster.feature("metadata.version", MetadataVersion::IBP_3_6_IV2.0 - 1);
    let old = cluster.create_token(&request(-1, &[]));
    assert_eq!(old.error_code, ResponseError::UnsupportedVersion.code());
    assert_eq!(cluster.image.delegation_tokens.iter().count(), 0);

    let mut disabled = Cluster::new();
    let code = ResponseError::DelegationTokenAuthDisabled.code();
    assert_eq!(disabled.create_token(&request(-1, &[])).error_code, code);
    assert_eq!(disabled.renew(b"x", "alice", -1), (code, 0));
    assert_eq!(disabled.expire(b"x", "alice", -1), (code, 0));
}

#[test]
fn owner_and_renewers_renew_until_the_lifetime_ends() {
    let mut cluster = with_tokens();
    let hmac = cluster.create_token(&request(-1, &[("User", "bob")])).hmac;
    let mismatch = ResponseError::DelegationTokenOwnerMismatch.code();
    let not_found = ResponseError::DelegationTokenNotFound.code();
    let expired = ResponseError::DelegationTokenExpired.code();
    assert_eq!(cluster.renew(&hmac, "carol", -1), (mismatch, 0));
    assert_eq!(cluster.renew(b"x", "alice", -1), (not_found, 0));
    cluster.now = Timestamp(1_100);
    assert_eq!(cluster.renew(&hmac, "bob", 10), (0, 1_110));
    assert_eq!(cluster.renew(&hmac, "alice", i64::MAX), (0, 1_200));
    cluster.now = Timestamp(1_200);
    assert_eq!(cluster.renew(&hmac, "alice", 0), (0, 1_250));
    cluster.now = Timestamp(1_251);
    assert_eq!(cluster.renew(&hmac, "alice", -1), (expired, 0));
    assert_eq!(cluster.expire(&hmac, "alice", 5), (expired, 0));
    assert_eq!(cluster.expire(&hmac, "carol", -1), (mismatch, 0));
    assert_eq!(cluster.expire(&hmac, "alice", -1), (0, 1_251));
    assert_eq!(cluster.expire(&hmac, "alice", -1), (not_found, 0));
}

#[test]
fn a_super_user_removes_any_token_but_prolongs_none() {
    let mut cluster = with_tokens();
    let hmac = cluster.create_token(&request(-1, &[])).hmac;
    let mismatch = ResponseError::DelegationTokenOwnerMismatch.code();
    assert_eq!(cluster.renew(&hmac, "root", -1), (mismatch, 0));
    assert_eq!(cluster.expire(&hmac, "root", LIFETIME_MS), (mismatch, 0));
    assert_eq!(cluster.expire(&hmac, "root", -1), (0, 1_000));
    assert_eq!(cluster.image.delegation_tokens.iter().count(), 0);
}

#[test]
fn only_expired_tokens_are_removed() {
    let mut cluster = with_tokens();
    let short = cluster.create_token(&request(10, &[]));
    let long = cluster.create_token(&request(-1, &[]));
    cluster.now = Timestamp(1_011);
    let removed = |cluster: &mut Cluster| {
        cluster.run(|controller| controller.remove_expired_delegation_tokens())
    };
    assert_eq!((removed(&mut cluster), removed(&mut cluster)), (1, 0));
    let tokens = &cluster.image.delegation_tokens;
    assert!(tokens.get(&short.token_id).is_none() && tokens.get(&long.token_id).is_some());
}

#[derive(Clone, Debug)]
enum Step {
    Wait(i64),
    Renew(i64),
    Expire(i64),
}

fn any_ms() -> impl Strategy<Value = i64> {
    prop_oneof![-2..300_i64, Just(i64::MAX), Just(i64::MIN)]
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..120_i64).prop_map(Step::Wait),
        any_ms().prop_map(Step::Renew),
        any_ms().prop_map(Step::Expire),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    /// Whatever is asked for, a token never lasts longer than its maximum lifetime, no renewal is longer than configured, and
    /// an expired token does not come back.
    #[test]
    fn lifetimes_stay_within_their_limits(
        start in prop_oneof![Just(1_000_i64), Just(i64::MAX - 150)],
        lifetime in any_ms(),
        steps in prop::collection::vec(any_step(), 0..12),
    ) {
        let mut cluster = with_tokens();
        cluster.now = Timestamp(start);
        let created = cluster.create_token(&request(lifetime, &[]));
        let max = created.max_timestamp_ms;
        prop_assert!(start <= max && max - start <= LIFETIME_MS);
        prop_assert!(lifetime <= 0 || max - start <= lifetime);
        let mut expires = created.expiry_timestamp_ms;
        prop_assert!(expires <= max && expires - start <= RENEWAL_MS);
        for step in steps {
            let now = cluster.now.0;
            let (code, new) = match step {
                Step::Wait(ms) => {
                    cluster.now = Timestamp(now.saturating_add(ms));
                    continue;
                }
                Step::Renew(ms) => cluster.renew(&created.hmac, "alice", ms),
                Step::Expire(ms) => cluster.expire(&created.hmac, "alice", ms),
            };
            if matches!(step, Step::Expire(..0)) {
                prop_assert_eq!((code, new), (0, now));
                prop_assert_eq!(cluster.image.delegation_tokens.iter().count(), 0);
                break;
            }
            prop_assert_eq!(code != 0, expires < now);
            if code == 0 {
                prop_assert!(now <= new && new <= max);
                let renewed = matches!(step, Step::Renew(_));
                prop_assert!(!renewed || new - now <= RENEWAL_MS);
                expires = new;
            }
        }
    }
}
