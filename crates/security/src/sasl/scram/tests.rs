use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::record::DelegationTokenRecord;
use proptest::prelude::*;

use super::*;

const NOW: Timestamp = Timestamp(1_000);

/// The example of RFC 7677.
const RFC_USER: &str =
    "SCRAM-SHA-256=[name=user,password=pencil,salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\"]";

fn image(credentials: &[&str]) -> MetadataImage {
    let mut image = MetadataImage::default();
    for credential in credentials {
        let credential = credential::parse(credential).unwrap();
        image.replay(&credential.into()).unwrap();
    }
    image
}

fn text(evaluated: Evaluated) -> String {
    String::from_utf8(evaluated.token).unwrap()
}

/// Play the client `user` with `password`, which puts `repeated` before the nonce. Returns the salt and iterations it was given, and the result.
fn authenticate(
    image: &MetadataImage,
    mechanism: SaslMechanism,
    (user, password): (&str, &str),
    repeated: &str,
    damage: impl Fn(&mut Vec<u8>),
) -> (String, Result<String, AuthenticationError>) {
    let account = (user, password, "");
    let (salted, result) = exchange(image, mechanism, account, repeated, damage);
    (
        salted,
        result.map(|client| client.principal.name().to_owned()),
    )
}

/// As [`authenticate`], with extensions of the first message.
fn exchange(
    image: &MetadataImage,
    mechanism: SaslMechanism,
    (user, password, extensions): (&str, &str, &str),
    repeated: &str,
    damage: impl Fn(&mut Vec<u8>),
) -> (String, Result<Authenticated, AuthenticationError>) {
    let mut server = ScramSaslServer::new(mechanism);
    let hash = server.hash;
    let bare = format!("n={user},r=abc{extensions}");
    let first = format!("n,,{bare}");
    let challenge = text(server.evaluate(image, first.as_bytes(), NOW).unwrap());
    let (nonce, salted) = challenge[2..].split_once(",s=").unwrap();
    let (salt, iterations) = salted.split_once(",i=").unwrap();
    let salt = STANDARD.decode(salt).unwrap();
    let password = hash.salted_password(password.as_bytes(), &salt, iterations.parse().unwrap());
    let client_key = hash.hmac(&password, b"Client Key");
    let without_proof = format!("c=biws,r={repeated}{nonce}");
    let signed = format!("{bare},{challenge},{without_proof}");
    let signature = hash.hmac(&hash.digest(&client_key), signed.as_bytes());
    let proof = client_key.iter().zip(signature).map(|(a, b)| a ^ b);
    let proof = STANDARD.encode(proof.collect::<Vec<u8>>());
    let mut last = format!("{without_proof},p={proof}").into_bytes();
    damage(&mut last);
    let result = server.evaluate(image, &last, NOW);
    let result = result.map(|evaluated| {
        let server_key = hash.hmac(&password, b"Server Key");
        let expected = STANDARD.encode(hash.hmac(&server_key, signed.as_bytes()));
        assert_eq!(evaluated.token, format!("v={expected}").into_bytes());
        evaluated.client.unwrap()
    });
    (salted.to_owned(), result)
}

#[test]
fn the_exchange_of_the_rfc_is_reproduced() {
    let image = image(&[RFC_USER]);
    let mut server = ScramSaslServer::new(SaslMechanism::ScramSha256);
    let first = ClientFirst::parse("n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
    let challenge = server.challenge(&first, &image, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", NOW);
    assert_eq!(
        text(challenge.unwrap()),
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
    );
    let last = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                 p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    let done = server.evaluate(&image, last, NOW).unwrap();
    assert_eq!(done.client.as_ref().unwrap().principal.name(), "user");
    assert_eq!(text(done), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
}

#[test]
fn users_belong_to_a_mechanism_and_unknown_ones_look_like_others() {
    let image = image(&[
        "SCRAM-SHA-512=[name=al,password=secret,iterations=5000]",
        RFC_USER,
    ]);
    let run = |mechanism, user, password| {
        let (salted, result) = authenticate(&image, mechanism, (user, password), "", |_| {});
        let kind = match result {
            Ok(user) => user,
            Err(cause) => cause.for_client(mechanism, false),
        };
        (salted, kind)
    };
    let sha_512 = SaslMechanism::ScramSha512;
    let (known, result) = run(sha_512, "al", "secret");
    assert_eq!(result, "al");
    let wrong = run(sha_512, "al", "secre");
    let unknown = run(sha_512, "user", "pencil");
    assert_eq!(wrong, (known.clone(), unknown.1));
    assert_eq!(
        wrong.1,
        "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512"
    );
    assert_eq!(
        unknown.0,
        run(sha_512, "user", "x").0,
        "always the same salt"
    );
    assert_ne!(unknown.0, run(sha_512, "user2", "x").0);
    assert_eq!(unknown.0.len(), known.len());
    assert!(unknown.0.ends_with(",i=5000"));
}

/// librdkafka before 2.6.1.
#[test]
fn a_client_may_repeat_its_part_of_the_nonce() {
    let image = image(&[RFC_USER]);
    let (mechanism, user) = (SaslMechanism::ScramSha256, ("user", "pencil"));
    let (_, result) = authenticate(&image, mechanism, user, "abc", |_| {});
    assert_eq!(result.unwrap(), "user");
    let (_, result) = authenticate(&image, mechanism, user, "ab", |_| {});
    assert!(matches!(result, Err(AuthenticationError::Malformed(_))));
}

#[test]
fn a_client_with_a_delegation_token_is_its_owner() {
    let settings = [("delegation.token.secret.key", "secret")];
    let mut image = MetadataImage::new(&BrokerConfig::with_overrides(settings).unwrap());
    for (token_id, owner, expiration_timestamp) in [
        ("valid", "User:alice", 1_500),
        ("expired", "User:alice", 999),
        ("group", "Group:admin", 1_500),
    ] {
        let token = DelegationTokenRecord {
            owner: owner.to_owned(),
            token_id: token_id.to_owned(),
            max_timestamp: 2_000,
            expiration_timestamp,
            ..Default::default()
        };
        image.replay(&token.into()).unwrap();
    }
    let run = |mechanism, id: &str, extensions: &str| {
        let password = STANDARD.encode(image.delegation_tokens.hmac(id).unwrap());
        exchange(&image, mechanism, (id, &password, extensions), "", |_| {})
    };
    for mechanism in [SaslMechanism::ScramSha256, SaslMechanism::ScramSha512] {
        let (salted, client) = run(mechanism, "valid", ",tokenauth=true");
        let client = client.unwrap();
        assert!(client.principal.is_token_authenticated());
        assert_eq!(
            (client.principal.name(), client.lifetime),
            ("alice", Some(Duration::from_millis(500)))
        );
        // The right password does not help a token that is not valid, which looks like any other until then.
        for id in ["expired", "group", "unknown"] {
            let (decoy, refused) = run(mechanism, id, ",tokenauth=true");
            assert!(matches!(
                refused,
                Err(AuthenticationError::DelegationToken(_))
            ));
            assert_eq!(decoy.len(), salted.len());
        }
        let (_, as_user) = run(mechanism, "valid", "");
        assert!(matches!(
            as_user,
            Err(AuthenticationError::UnknownUser { .. })
        ));
        let account = ("valid", "secret", ",tokenauth=true");
        let (_, guessed) = exchange(&image, mechanism, account, "", |_| {});
        assert!(matches!(
            guessed,
            Err(AuthenticationError::WrongPassword { .. })
        ));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_proof_is_refused(at in any::<prop::sample::Index>(), bit in 0..8) {
        let image = image(&[RFC_USER]);
        let damage = |last: &mut Vec<u8>| {
            let at = at.index(last.len());
            last[at] ^= 1_u8 << bit;
        };
        let (_, result) = authenticate(&image, SaslMechanism::ScramSha256, ("user", "pencil"), "", damage);
        // The channel binding is signed like everything else.
        prop_assert!(result.is_err());
    }
}
