use std::sync::Arc;

use ottla_protocol::testing::add_to_corpus;
use proptest::prelude::*;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, ExtendedKeyUsagePurpose, GeneralSubtree,
    IsCa, KeyUsagePurpose, NameConstraints, SanType, date_time_ymd,
};
use rustls::crypto::aws_lc_rs;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection,
    SupportedProtocolVersion,
};

use super::super::client_auth::ClientVerifier;
use super::super::server_auth::server_verifier;
use super::super::testing::{Made, NOW, ca, params, self_signed, server, signed_by, version1};
use super::*;

mod encodings;

fn ders(made: &[&Made]) -> Vec<CertificateDer<'static>> {
    made.iter().map(|made| made.der()).collect()
}

/// Hand the first trusted certificate and the chain to the fuzzer.
fn add_chain_to_corpus(trusted: &[&Made], chain: &[&Made]) {
    let all = trusted.iter().take(1).chain(chain);
    let ders: Vec<_> = all.map(|made| made.der().to_vec()).collect();
    add_to_corpus("certificates", &[&ders.join(&b"----"[..])]);
}

fn as_client(trusted: &[&Made], chain: &[&Made]) -> Result<(), Refusal> {
    add_chain_to_corpus(trusted, chain);
    let trust = TrustManager::new(&ders(trusted)).unwrap();
    trust.check_client(&ders(chain), NOW)
}

fn as_server(trusted: &[&Made], chain: &[&Made], host: Option<&str>) -> Result<(), Refusal> {
    add_chain_to_corpus(trusted, chain);
    let host = host.map(|host| ServerName::try_from(host).unwrap());
    let trust = TrustManager::new(&ders(trusted)).unwrap();
    trust.check_server(&ders(chain), host.as_ref(), NOW)
}

fn with(name: &str, change: impl FnOnce(&mut CertificateParams)) -> CertificateParams {
    let mut params = params(name);
    change(&mut params);
    params
}

fn authority(name: &str, change: impl FnOnce(&mut CertificateParams)) -> CertificateParams {
    with(name, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(params);
    })
}

fn blamed(authority: &str, reason: Reason) -> Result<(), Refusal> {
    let authority = Some(authority.to_owned());
    Err(Refusal { authority, reason })
}

#[test]
fn only_a_ca_signs_for_others() {
    let alice = self_signed(with("alice", |it| it.is_ca = IsCa::ExplicitNoCa));
    assert_eq!(as_client(&[&alice], &[&alice]), Ok(()));
    for admin in [
        signed_by(&alice, params("admin")),
        version1(&alice, "admin"),
    ] {
        for chain in [&[&admin][..], &[&admin, &alice], &[&admin, &admin, &alice]] {
            assert_eq!(
                as_client(&[&alice], chain),
                blamed("CN=alice", Reason::NotCa)
            );
        }
    }
    let root = ca("root");
    let no_signing = |it: &mut CertificateParams| it.key_usages = vec![KeyUsagePurpose::CrlSign];
    for (middle, reason) in [
        (signed_by(&root, params("middle")), Reason::NotCa),
        (version1(&root, "middle"), Reason::NotCa),
        (
            signed_by(&root, authority("middle", no_signing)),
            Reason::NoKeyCertSign,
        ),
    ] {
        let admin = signed_by(&middle, params("admin"));
        assert_eq!(
            as_client(&[&root], &[&admin, &middle]),
            blamed("CN=middle", reason)
        );
    }
}

#[test]
fn a_refusal_names_its_cause() {
    let root = ca("root");
    let mut unknown = CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]);
    unknown.set_criticality(true);
    for (params, cause) in [
        (
            with("a", |it| it.not_after = date_time_ymd(2021, 1, 1)),
            "has expired",
        ),
        (
            with("a", |it| it.not_before = date_time_ymd(2039, 1, 1)),
            "is not valid yet",
        ),
        (
            with("a", |it| it.custom_extensions = vec![unknown]),
            "not supported (1.2.3)",
        ),
        (
            with("a", |it| {
                it.is_ca = IsCa::ExplicitNoCa;
                it.key_usages = vec![KeyUsagePurpose::KeyEncipherment];
            }),
            "needs digitalSignature",
        ),
        (
            with("a", |it| {
                it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]
            }),
            "needs clientAuth",
        ),
    ] {
        let own = signed_by(&root, params);
        let refusal = as_client(&[&root], &[&own]).unwrap_err();
        assert!(refusal.to_string().contains(cause), "{cause}: {refusal}");
        let error = std::io::Error::other(rustls::Error::from(refusal.clone()));
        assert_eq!(Refusal::from_error(&error), Some(refusal));
        assert_eq!(as_client(&[&own], &[&own]), Ok(()), "it is trusted itself");
    }
    let old = authority("old\nCA", |it| it.not_after = date_time_ymd(2021, 1, 1));
    let old = signed_by(&root, old);
    let refusal = as_client(&[&root], &[&signed_by(&old, params("a")), &old]).unwrap_err();
    assert_eq!(
        refusal.to_string(),
        "depends on the certificate of CN=old?CA, which has expired: renew it"
    );
}

#[test]
fn a_server_must_name_its_host() {
    let root = ca("root");
    for (common_name, alternative, host, is_named) in [
        ("broker", None, "BROKER", true),
        ("broker", None, "broker.", true),
        ("broker", Some("other"), "broker", false),
        ("broker", Some("127.0.0.1"), "broker", true),
        ("broker", Some("127.0.0.1"), "127.0.0.1", true),
        ("127.0.0.1", None, "127.0.0.1", false),
        ("*.example.com", None, "a.example.com", true),
        ("x", Some("*.example.com"), "a.b.example.com", false),
        ("x", Some("*.example.com"), "example.com", false),
        ("x", Some("kafka-*.*.com"), "kafka-1.example.com", true),
        ("x", Some("example.*"), "example.com", false),
        ("x", Some("*"), "broker", false),
        ("x", Some("a_b"), "a_b", false),
    ] {
        let names = alternative.map(|name: &str| match name.parse() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(name.try_into().unwrap()),
        });
        let own = signed_by(
            &root,
            with(common_name, |it| it.subject_alt_names.extend(names)),
        );
        for trusted in [&root, &own] {
            let checked = as_server(&[trusted], &[&own], Some(host));
            assert_eq!(
                checked.is_ok(),
                is_named,
                "{common_name} {alternative:?} {host}"
            );
            assert_eq!(as_server(&[trusted], &[&own], None), Ok(()));
        }
    }
    let refusal = as_server(&[&ca("stranger")], &[&server(&root)], None);
    assert_eq!(refusal, Err(Reason::UnknownIssuer.into()));
}

#[test]
fn a_ca_cannot_escape_its_name_constraints() {
    let domain = || vec![GeneralSubtree::DnsName("example.com".to_owned())];
    let constrained = |name, permitted_subtrees, excluded_subtrees| {
        authority(name, |it| {
            it.name_constraints = Some(NameConstraints {
                permitted_subtrees,
                excluded_subtrees,
            });
        })
    };
    let root = ca("root");
    let upper = signed_by(&root, constrained("Upper CA", domain(), vec![]));
    let lower = signed_by(&upper, constrained("Lower CA", vec![], domain()));
    let check = |issuer: &Made, name: &str, host: &str| {
        let own = signed_by(issuer, params(name));
        let checked = as_server(&[&root], &[&own, &lower, &upper], Some(host));
        checked.map_err(|refusal| refusal.reason)
    };
    assert_eq!(check(&upper, "a.example.com", "a.example.com"), Ok(()));
    let forbidden = Reason::NameNotPermitted("DNS:a.test".to_owned());
    assert_eq!(check(&upper, "a.test", "a.test"), Err(forbidden));
    for (issuer, name) in [(&lower, "a.test"), (&upper, "*.test")] {
        let escapes = Reason::NameEscapesConstraints(format!("DNS:{name}"));
        assert_eq!(check(issuer, name, "a.test"), Err(escapes));
    }
}

#[test]
fn java_would_give_up_on_an_anchor_that_may_not_sign() {
    let root = ca("root");
    let middle = signed_by(&root, authority("middle", |_| {}));
    let own = signed_by(&middle, params("a"));
    let twin = with("middle", |it| it.is_ca = IsCa::ExplicitNoCa);
    let twin = twin.self_signed(&middle.key).unwrap().der().clone();
    let trust = TrustManager::new(&[root.der(), twin]).unwrap();
    let refusal = trust.check_client(&ders(&[&own, &root, &middle]), NOW);
    let fault = blamed("CN=middle", Reason::NotCa).unwrap_err();
    assert_eq!(refusal, Err(Reason::Ambiguous(Box::new(fault)).into()));
}

#[test]
fn work_is_limited() {
    let root = ca("root");
    let own = signed_by(&root, params("a"));
    let refusal = as_client(&[&root], &[&own; 11]);
    assert_eq!(refusal, Err(Reason::TooManyCertificates(10).into()));

    let namesakes: Vec<_> = (0..101).map(|_| ca("root")).collect();
    let refusal = as_client(&namesakes.iter().collect::<Vec<_>>(), &[&own]);
    assert_eq!(refusal, Err(Reason::TooMuchWork.into()));

    // Each of these can follow half of the others.
    let (left, right) = (ca("left"), ca("right"));
    let mut maze = vec![signed_by(&left, params("a"))];
    for _ in 0..4 {
        maze.push(signed_by(&left, authority("right", |_| {})));
        maze.push(signed_by(&right, authority("left", |_| {})));
    }
    let refusal = as_client(&[&ca("left")], &maze.iter().collect::<Vec<_>>());
    assert_eq!(refusal, Err(Reason::TooMuchWork.into()));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 32,
        rng_seed: proptest::test_runner::RngSeed::Fixed(27),
        ..ProptestConfig::default()
    })]

    #[test]
    fn order_does_not_matter(order in Just(vec![0, 1, 2, 3]).prop_shuffle()) {
        let (root, stranger) = (ca("root"), ca("stranger"));
        let upper = signed_by(&root, authority("upper", |_| {}));
        let lower = signed_by(&upper, authority("lower", |_| {}));
        let own = version1(&lower, "alice");
        let others = [&root, &upper, &lower, &stranger];
        let mut chain = vec![&own];
        chain.extend(order.iter().map(|index: &usize| others[*index]));
        prop_assert_eq!(as_client(&[&root], &chain), Ok(()));
    }
}

#[test]
fn no_bit_of_a_certificate_can_be_changed() {
    let root = ca("root");
    let (trust, own) = (
        TrustManager::new(&[root.der()]).unwrap(),
        server(&root).der(),
    );
    for bit in 0..own.len() * 8 {
        let mut changed = own.to_vec();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(
            trust.check_client(&[changed.into()], NOW).is_err(),
            "bit {bit}"
        );
    }
    assert_eq!(trust.check_client(&[own], NOW), Ok(()));
}

/// A certificate, and the one whose key is used with it.
type Identity<'a> = (&'a Made, &'a Made);

/// A handshake in which both sides trust `root`.
fn handshake(
    version: &'static SupportedProtocolVersion,
    root: &Made,
    client: Identity<'_>,
    server: Identity<'_>,
) -> Result<(), rustls::Error> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let resolver = |(shown, owner): Identity<'_>| {
        let key = owner.key.serialize_der().try_into().unwrap();
        let key = aws_lc_rs::sign::any_supported_type(&key).unwrap();
        Arc::new(SingleCertAndKey::from(CertifiedKey::new(
            vec![shown.der()],
            key,
        )))
    };
    let of_clients = ClientVerifier::new(vec![root.der()], true, &provider).unwrap();
    let of_servers = server_verifier(Some(vec![root.der()]), true, &provider).unwrap();
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[version])?
        .with_client_cert_verifier(Arc::new(of_clients))
        .with_cert_resolver(resolver(server));
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])?
        .dangerous()
        .with_custom_certificate_verifier(of_servers)
        .with_client_cert_resolver(resolver(client));
    let host = ServerName::try_from("localhost").unwrap();
    let mut from = Connection::from(ClientConnection::new(Arc::new(client), host)?);
    let mut to = Connection::from(ServerConnection::new(Arc::new(server))?);
    while from.is_handshaking() || to.is_handshaking() {
        let mut bytes = Vec::new();
        assert!(from.write_tls(&mut bytes).unwrap() > 0);
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            to.read_tls(&mut rest).unwrap();
            to.process_new_packets()?;
        }
        std::mem::swap(&mut from, &mut to);
    }
    Ok(())
}

#[test]
fn both_sides_prove_that_they_own_certificates_of_version_1() {
    let root = ca("root");
    let (alice, broker) = (version1(&root, "alice"), version1(&root, "localhost"));
    for version in [&TLS12, &TLS13] {
        let shake = |client, server| {
            let shaken = handshake(version, &root, (&alice, client), (&broker, server));
            shaken.map_err(|error| Refusal::from_error(&std::io::Error::other(error)))
        };
        assert_eq!(shake(&alice, &broker), Ok(()));
        assert_eq!(shake(&broker, &broker), Err(Some(Reason::NotOwner.into())));
        assert_eq!(shake(&alice, &alice), Err(Some(Reason::NotOwner.into())));
    }
}
