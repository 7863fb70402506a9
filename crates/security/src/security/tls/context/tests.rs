use std::path::Path;

use super::super::testing::{Made, NOW, ca, params, self_signed, server, signed_by, write};
use super::*;
use crate::security::tls::ClientTls;

struct Listener {
    config: BrokerConfig,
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
            config,
        }
    }

    /// One periodic check.
    fn check(&self) {
        self.refresh(&Overrides::new(), false);
    }

    fn refresh(&self, overrides: &Overrides, is_forced: bool) {
        let reread = if is_forced {
            Reread::Always
        } else {
            Reread::Settled
        };
        (self.context).refresh(&self.config, overrides, NOW, reread);
    }

    fn serves(&self, made: &Made) -> bool {
        let wanted = Certificate::parse(&made.der()).unwrap();
        self.context.engine.load().chains[0][0] == wanted
    }
}

#[test]
fn a_changed_file_is_read_once_it_is_complete() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca("ca");
    let (old, new) = (server(&ca), server(&ca));
    let path = write(&dir, "broker.pem", old.pem());
    let listener = Listener::new(&path, &[]);
    listener.check();
    assert!(listener.serves(&old));
    write(&dir, "broker.pem", &new.pem()[..300]);
    listener.check();
    write(&dir, "broker.pem", new.pem());
    listener.check();
    assert!(listener.serves(&old), "it may still be written");
    listener.check();
    assert!(listener.serves(&new));
}

#[test]
fn unusable_certificates_do_not_replace_those_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca("ca");
    let current = server(&ca);
    let path = write(&dir, "broker.pem", current.pem());
    let strict = Listener::new(&path, &[]);
    let lenient = Listener::new(
        &path,
        &[
            ("ssl.allow.dn.changes", "true"),
            ("ssl.allow.san.changes", "true"),
        ],
    );
    let mut expired = current.params.clone();
    expired.not_after = rcgen::date_time_ymd(2021, 1, 1);
    let other_name = signed_by(&ca, params("other"));
    let less_names = signed_by(&ca, params("broker"));
    let foreign_key = server(&ca).key.serialize_pem() + &current.certificate.pem();
    for (pem, allowed) in [
        ("-----BEGIN".to_owned(), None),
        (foreign_key, None),
        (signed_by(&ca, expired).pem(), None),
        (other_name.pem(), Some(&other_name)),
        (less_names.pem(), Some(&less_names)),
    ] {
        write(&dir, "broker.pem", pem);
        strict.refresh(&Overrides::new(), true);
        assert!(strict.serves(&current));
        lenient.refresh(&Overrides::new(), true);
        assert!(lenient.serves(allowed.unwrap_or(&current)));
    }
}

#[test]
fn an_early_certificate_is_taken_when_it_becomes_valid() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca("ca");
    let old = server(&ca);
    let mut params = old.params.clone();
    params.not_before = rcgen::date_time_ymd(2030, 1, 1);
    let from = params.not_before.unix_timestamp() * 1000;
    let new = signed_by(&ca, params);
    let listener = Listener::new(&write(&dir, "broker.pem", old.pem()), &[]);
    write(&dir, "broker.pem", format!("\n{}", new.pem()));
    for (now, served) in [(NOW.0, &old), (NOW.0, &old), (from - 1, &old), (from, &new)] {
        let (none, now) = (Overrides::new(), Timestamp(now));
        (listener.context).refresh(&listener.config, &none, now, Reread::Settled);
        assert!(listener.serves(served), "{now:?}");
    }
}

#[test]
fn dynamic_configs_of_the_listener_take_precedence() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca("ca");
    let (old, new) = (server(&ca), server(&ca));
    let listener = Listener::new(&write(&dir, "old.pem", old.pem()), &[]);
    let path = write(&dir, "new.pem", new.pem());
    let path = path.to_str().unwrap().to_owned();
    let overrides = |listener: &str| {
        let name = format!("listener.name.{listener}.ssl.keystore.location");
        Overrides::from([(name, path.clone())])
    };
    listener.refresh(&overrides("other"), false);
    assert!(listener.serves(&old));
    listener.refresh(&overrides("ssl"), false);
    assert!(listener.serves(&new));
    listener.refresh(&Overrides::new(), false);
    assert!(listener.serves(&old));
}

#[test]
fn connections_to_other_nodes_follow_the_rules_of_their_listener() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca("ca");
    let [old, new] = [server(&ca), server(&ca)];
    let mut early = old.params.clone();
    early.not_before = rcgen::date_time_ymd(2039, 1, 1);
    let from = Timestamp(early.not_before.unix_timestamp() * 1000);
    let (early, stranger) = (signed_by(&ca, early), signed_by(&ca, params("other")));
    let trusted = write(&dir, "ca.pem", ca.certificate.pem());
    let keys = [
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", trusted.to_str().unwrap()),
    ];
    let config = Listener::new(&write(&dir, "old.pem", old.pem()), &keys).config;
    let overrides = |name: &str, made: &Made| {
        let path = write(&dir, name, made.pem()).display().to_string();
        Overrides::from([("listener.name.ssl.ssl.keystore.location".to_owned(), path)])
    };
    let shown = |client: &ClientTls| {
        let keys = &client.config().client_auth_cert_resolver;
        keys.resolve(&[], &[]).unwrap().cert[0].clone()
    };
    let client = ClientTls::of_listener(&config, &overrides("new.pem", &new), "SSL").unwrap();
    assert_eq!(shown(&client), new.der());
    let too_early = overrides("early.pem", &early);
    for (overrides, now, expected) in [
        (&Overrides::new(), NOW, &old),
        (&overrides("stranger.pem", &stranger), NOW, &old),
        (&overrides("new.pem", &new), NOW, &new),
        (&too_early, NOW, &new),
        (&too_early, from, &early),
    ] {
        client.refresh(&config, overrides, now, Reread::Settled);
        assert_eq!(shown(&client), expected.der());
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
