use std::path::Path;

use ottla_config::ClientAuth;

use super::super::renewal::Overrides;
use super::super::testing::{NOW, ca, params, self_signed, server, write};
use super::*;

struct Listener {
    context: SslContext,
}

impl Listener {
    fn new(keystore: &Path, keys: &[(&str, &str)]) -> Self {
        let location = ("ssl.keystore.location", keystore.to_str().unwrap());
        let keys = keys.iter().copied();
        let config = BrokerConfig::with_overrides(keys.chain([
            ("listeners", "SSL://:0"),
            ("ssl.keystore.type", "PEM"),
            location,
        ]));
        let config = config.unwrap();
        let context = SslContext::new(&config, &Overrides::new(), "SSL", SecurityProtocol::Ssl);
        Self {
            context: context.unwrap(),
        }
    }
}

#[test]
fn the_order_of_cipher_suites_counts_if_they_are_listed() {
    let dir = tempfile::tempdir().unwrap();
    let path = write(&dir, "broker.pem", server(&ca("ca")).pem());
    let usual = Listener::new(&path, &[]).context.server_config();
    assert!(!usual.ignore_client_order);
    let listed = [(
        "ssl.cipher.suites",
        "TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384",
    )];
    let listed = Listener::new(&path, &listed).context.server_config();
    assert!(listed.ignore_client_order);
    let first = listed.crypto_provider().cipher_suites[0].suite();
    assert_eq!(first, rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
}

#[test]
fn sasl_clients_need_a_certificate_only_if_their_listener_says_so() {
    let auth = |keys: &[(&str, &str)], protocol| {
        let listener = [
            ("listeners", "SECURE://127.0.0.1:0"),
            ("listener.security.protocol.map", "SECURE:SSL"),
        ];
        let config = BrokerConfig::with_overrides(keys.iter().copied().chain(listener)).unwrap();
        ssl_config(&config, &Overrides::new(), "SECURE", protocol).client_auth
    };
    let all = [("ssl.client.auth", "required")];
    let own = [("listener.name.secure.ssl.client.auth", "required")];
    assert_eq!(auth(&all, SecurityProtocol::Ssl), ClientAuth::Required);
    assert_eq!(auth(&all, SecurityProtocol::SaslSsl), ClientAuth::None);
    assert_eq!(auth(&own, SecurityProtocol::SaslSsl), ClientAuth::Required);
}

#[test]
fn the_metric_tells_when_certificates_expire() {
    let dir = tempfile::tempdir().unwrap();
    let made = self_signed(params("broker"));
    let listener = Listener::new(&write(&dir, "broker.pem", made.pem()), &[]);
    let mut page = Page::new(std::time::Duration::ZERO, NOW, true);
    listener.context.collect(&mut page);
    let left = (made.params.not_after.unix_timestamp() * 1000 - NOW.0) / 1000;
    let line = format!("{{listener=\"SSL\",subject=\"CN=broker\"}} {left}\n");
    let text = page.finish();
    assert!(text.contains(&line), "{text}");
}

#[test]
fn the_certificate_is_compared_with_the_advertised_host() {
    let dir = tempfile::tempdir().unwrap();
    let path = write(&dir, "broker.pem", server(&ca("ca")).pem());
    let context = Listener::new(&path, &[]).context;
    let mismatch = |advertised| {
        let config = BrokerConfig::with_overrides([
            ("listeners", "SSL://:0"),
            ("advertised.listeners", advertised),
            ("ssl.endpoint.identification.algorithm", ""),
        ]);
        context.host_mismatch(&config.unwrap())
    };
    assert_eq!(mismatch("SSL://localhost:9093"), None);
    let reason = mismatch("SSL://kafka-1:9093").unwrap();
    assert!(reason.starts_with("is not valid for kafka-1 (it names localhost)"));
}
