use std::collections::BTreeMap;

use tempfile::TempDir;

use super::*;
use crate::sasl::gssapi::KerberosError;
use crate::sasl::gssapi::testing::{Client, KERBEROS, SERVICE, acceptor, keytab};

/// In seconds.
const STARTED: i64 = 1_800_000_000;

/// A node that has just started, with GSSAPI and these `others`, and with the keys of these `services`.
fn node(dir: &TempDir, others: &[SaslMechanism], services: &[&str]) -> HttpLogin {
    let entries = (services.iter()).flat_map(|it| keytab(it, &[(1, 18)]).split_off(2));
    let keys = Vec::from_iter([5, 2].into_iter().chain(entries));
    let listener = SaslListener {
        mechanisms: others.iter().map(|it| (*it, None)).collect(),
        plain_users: BTreeMap::new(),
        oauthbearer: None,
        max_token_bytes: 1 << 16,
    };
    let verifiers = Verifiers {
        kerberos: Some(acceptor(dir.path(), &keys, "").unwrap()),
        ..Verifiers::default()
    };
    HttpLogin {
        started: Timestamp(STARTED * 1000),
        ..HttpLogin::new(Arc::new(listener), None).with(Arc::new(verifiers))
    }
}

/// Why a token with this time is refused ten seconds after the start.
async fn refusal(node: &HttpLogin, time: i64) -> Option<HttpLoginError> {
    let token = Client::new("alice@HOME", time).spnego_token(&[KERBEROS]);
    let now = Timestamp((STARTED + 10) * 1000);
    node.negotiate(&token, now).await.err()
}

#[tokio::test]
async fn a_token_from_before_a_restart_is_refused() {
    let dir = TempDir::new().unwrap();
    let node = node(&dir, &[], &[SERVICE]);
    assert!(matches!(
        refusal(&node, STARTED - 1).await,
        Some(HttpLoginError::Login(LoginError::Kerberos(
            KerberosError::BeforeStart
        )))
    ));
    assert!(refusal(&node, STARTED).await.is_none());
}

#[tokio::test]
async fn negotiate_is_accepted_only_where_it_is_offered() {
    let plain = &[SaslMechanism::Plain][..];
    for (others, services, expected) in [
        (&[][..], &[SERVICE][..], true),
        (plain, &[SERVICE], false),
        (plain, &[SERVICE, "HTTP/broker@HOME"], true),
    ] {
        let dir = TempDir::new().unwrap();
        let node = node(&dir, others, services);
        let is_offered = node.challenges().await.contains(&NEGOTIATE);
        let is_accepted = refusal(&node, STARTED).await.is_none();
        assert_eq!(
            [is_offered, is_accepted],
            [expected; 2],
            "{others:?} {services:?}"
        );
    }
}
