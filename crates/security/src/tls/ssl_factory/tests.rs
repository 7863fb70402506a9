use std::sync::Mutex;
use std::time::Duration;

use ottla_metadata::image::MetadataImage;
use ottla_runtime::clock::{Clock, ManualClock};
use ottla_telemetry::Collect;
use ottla_telemetry::problem::{Problems, Purpose};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{CertificateParams, date_time_ymd};

use super::super::SslContexts;
use super::super::testing::{Made, NOW, ca, params, server, signed_by, write};
use super::*;

const KEYS: &str = "keys.pem";
const TRUSTED: &str = "trusted.pem";
const ANY_NAMES: [(&str, &str); 2] = [
    ("ssl.allow.dn.changes", "true"),
    ("ssl.allow.san.changes", "true"),
];

/// Other nodes whose answer the test chooses, and whether some cannot be asked. Only `CN=broker` may act as a node.
struct Others(Mutex<Result<bool, String>>, Mutex<bool>);

impl OtherNodes for Others {
    fn try_out(&self, _: Arc<ClientTls>, _: bool) -> Result<bool, String> {
        self.0.lock().unwrap().clone()
    }

    fn has_unasked_callers(&self) -> bool {
        *self.1.lock().unwrap()
    }

    fn may_act_as_node(&self, principal: &Principal) -> bool {
        principal.name() == "CN=broker"
    }
}

/// A broker of a cluster with the listeners INNER and APPS, which share their files.
struct Node {
    dir: tempfile::TempDir,
    clock: Arc<ManualClock>,
    contexts: SslContexts,
    client: Arc<ClientTls>,
    others: Arc<Others>,
}

impl Node {
    fn new(keys: &str, trusted: &Made, more: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let keys = write(&dir, KEYS, keys);
        let trusted = write(&dir, TRUSTED, trusted.certificate.pem());
        let usual = [
            ("process.roles", "broker"),
            ("controller.quorum.bootstrap.servers", "127.0.0.1:3"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "INNER://localhost:1,APPS://localhost:2"),
            ("inter.broker.listener.name", "INNER"),
            ("listener.security.protocol.map", "INNER:SSL,APPS:SSL"),
            ("ssl.client.auth", "required"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", keys.to_str().unwrap()),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", trusted.to_str().unwrap()),
        ];
        let config = BrokerConfig::with_overrides(usual.iter().chain(more).copied());
        let config = Arc::new(config.unwrap());
        let clock = Arc::new(ManualClock::new(NOW));
        let any_clock: Arc<dyn Clock> = clock.clone();
        let contexts = SslContexts::open(&config, &MetadataImage::default(), &any_clock).unwrap();
        let client = ClientTls::for_listener(&config, &Overrides::new(), "INNER");
        let client = Arc::new(client.unwrap());
        let others = Arc::new(Others(Mutex::new(Ok(false)), Mutex::new(false)));
        contexts.add_client(Arc::clone(&client), Some(others.clone()));
        Self {
            dir,
            clock,
            contexts,
            client,
            others,
        }
    }

    /// Replaces a file, and sends SIGHUP.
    fn replace(&self, name: &str, text: &str) {
        write(&self.dir, name, text);
        self.contexts.refresh(Reread::Always);
    }

    fn check(&self) {
        self.contexts.refresh(Reread::Settled);
    }

    /// Names new files of `listener` in the dynamic configs.
    fn set(&self, listener: &str, stores: &[(&str, String)]) {
        let configs = stores.iter().map(|(store, text)| {
            let name = format!("listener.name.{listener}.ssl.{store}.location");
            (name, write(&self.dir, store, text).display().to_string())
        });
        self.contexts.set_overrides(&configs.collect());
        self.check();
    }

    fn answer(&self, answer: Result<bool, &str>) {
        *self.others.0.lock().unwrap() = answer.map_err(str::to_owned);
    }

    /// Whether INNER, its client, and APPS show `made`.
    fn shows(&self, made: &Made) -> [bool; 3] {
        let served = |name| self.contexts.for_listener(name).unwrap().opened().1;
        let is_own = |stores: Stores| stores.shown().all(|it| it.encoded[0] == made.der());
        let of_client = self.client.config().client_auth_cert_resolver.clone();
        let of_client = of_client.resolve(&[], &[]).unwrap().cert[0] == made.der();
        [is_own(served("INNER")), of_client, is_own(served("APPS"))]
    }

    fn trusted(&self) -> usize {
        self.client.opened().1.trusted.unwrap().len()
    }

    /// The details of the warning about `listener`; empty if there is none.
    fn warning(&self, listener: &str) -> String {
        self.problem(listener)
            .map(|it| it.detail)
            .unwrap_or_default()
    }

    fn problem(&self, listener: &str) -> Option<Problem> {
        let mut found = Problems::new(Purpose::Report, NOW, Duration::ZERO);
        self.contexts.find_problems(&mut found);
        let subject = Subject::Listener(listener.to_owned());
        let mut all = found.into_list().into_iter();
        all.find(|it| it.kind == Kind::CertificateNotRenewed && it.subject == subject)
    }
}

/// A certificate as [`server`] makes it, but for `change`.
fn issued(ca: &Made, change: impl FnOnce(&mut CertificateParams)) -> Made {
    let mut params = server(ca).params;
    change(&mut params);
    signed_by(ca, params)
}

fn named(ca: &Made, name: &str) -> Made {
    issued(ca, |it| {
        it.distinguished_name = params(name).distinguished_name
    })
}

#[test]
fn a_changed_file_is_read_once_it_is_complete() {
    let ca = ca("ca");
    let [old, new] = [server(&ca), server(&ca)];
    let node = Node::new(&old.pem(), &ca, &[]);
    write(&node.dir, KEYS, &new.pem()[..300]);
    node.check();
    write(&node.dir, KEYS, new.pem());
    node.check();
    assert_eq!(node.shows(&old), [true; 3], "it may still be written");
    node.check();
    assert_eq!(node.shows(&new), [true; 3]);
}

#[test]
fn a_file_that_fails_in_one_role_is_used_in_none_until_it_is_corrected() {
    let [ca, other] = [ca("ca"), ca("other")];
    let old = server(&ca);
    let only = |usage| issued(&ca, |it| it.extended_key_usages = vec![usage]).pem();
    let expired = issued(&ca, |it| it.not_after = date_time_ymd(2021, 1, 1));
    let foreign_key = server(&ca).key.serialize_pem() + &old.certificate.pem();
    let rules = ("ssl.principal.mapping.rules", "RULE:^(CN=b.*)$/$1/");
    let node = Node::new(&old.pem(), &ca, &[ANY_NAMES[0], ANY_NAMES[1], rules]);
    node.answer(Ok(true));
    for (file, text, reason) in [
        (KEYS, only(ServerAuth), "needs clientAuth"),
        (KEYS, only(ClientAuth), "needs serverAuth"),
        (KEYS, server(&other).pem(), "is not signed by"),
        (KEYS, expired.pem(), "has expired"),
        (
            KEYS,
            signed_by(&ca, params("broker")).pem(),
            "for localhost",
        ),
        (KEYS, named(&ca, "bob").pem(), "User:CN=bob"),
        (KEYS, named(&ca, "eve").pem(), "mapping.rules"),
        (KEYS, old.pem()[..300].to_owned(), "cut off"),
        (KEYS, foreign_key, "does not belong"),
        (TRUSTED, other.certificate.pem(), "own certificate"),
        (TRUSTED, String::new(), "is empty"),
    ] {
        node.replace(file, &text);
        node.check();
        assert_eq!(node.shows(&old), [true; 3], "{reason}");
        assert_eq!(node.client.opened().1.trusted, Some(vec![ca.der()]));
        let warning = node.warning("INNER");
        assert!(
            warning.contains(file) && warning.contains(reason),
            "{reason}: {warning}"
        );
        node.replace(TRUSTED, &ca.certificate.pem());
        node.replace(KEYS, &old.pem());
        assert_eq!(node.warning("INNER") + &node.warning("APPS"), "");
    }
}

#[test]
fn names_change_only_if_that_is_allowed() {
    let ca = ca("ca");
    let old = issued(&ca, |it| {
        let more = rcgen::SanType::DnsName("more".try_into().unwrap());
        it.subject_alt_names.push(more);
    });
    let mut renamed = old.params.clone();
    renamed.distinguished_name = params("other").distinguished_name;
    for new in [signed_by(&ca, renamed), server(&ca)] {
        for allowed in [&ANY_NAMES[..], &[]] {
            let keys = [allowed, &[("ssl.client.auth", "none")]].concat();
            let node = Node::new(&old.pem(), &ca, &keys);
            node.replace(KEYS, &new.pem());
            assert_eq!(node.shows(&new), [!allowed.is_empty(); 3]);
        }
    }
}

#[test]
fn a_certificate_only_for_servers_does_where_no_node_asks_for_it() {
    let ca = ca("ca");
    let new = issued(&ca, |it| it.extended_key_usages = vec![ServerAuth]);
    let unasked = ("listener.name.inner.ssl.client.auth", "none");
    let node = Node::new(&server(&ca).pem(), &ca, &[unasked]);
    node.replace(KEYS, &new.pem());
    assert_eq!(node.shows(&new), [true; 3]);
}

#[test]
fn time_lets_an_early_certificate_in() {
    let ca = ca("ca");
    let old = issued(&ca, |it| it.not_after = date_time_ymd(2030, 1, 1));
    let early = issued(&ca, |it| it.not_before = date_time_ymd(2030, 1, 1));
    let node = Node::new(&old.pem(), &ca, &[]);
    node.replace(KEYS, &early.pem());
    assert_eq!(node.shows(&old), [true; 3]);
    node.clock.advance(Duration::from_secs(4 * 365 * 86_400));
    node.check();
    assert_eq!(node.shows(&early), [true; 3]);
}

/// A node whose certificate of `ca` has expired, and that no other node answers.
fn expired_node(ca: &Made) -> Node {
    let old = issued(ca, |it| it.not_after = date_time_ymd(2021, 1, 1));
    Node::new(&old.pem(), ca, &[])
}

#[test]
fn between_nodes_only_what_can_work_replaces_an_expired_certificate() {
    let [ca, other] = [ca("ca"), ca("other")];
    let for_servers = issued(&ca, |it| it.extended_key_usages = vec![ServerAuth]);
    for (bad, reason) in [
        (for_servers, "needs clientAuth"),
        (server(&other), "is not signed by"),
    ] {
        let node = expired_node(&ca);
        node.replace(KEYS, &bad.pem());
        assert_eq!(node.shows(&bad), [false, false, true], "{reason}");
        let warning = node.warning("INNER");
        assert!(
            warning.contains(KEYS) && warning.contains(reason),
            "{warning}"
        );
        let good = server(&ca);
        node.replace(KEYS, &good.pem());
        assert_eq!(node.shows(&good), [true; 3], "{reason}");
    }
}

#[test]
fn a_node_with_an_expired_certificate_moves_to_another_ca_in_any_order() {
    let [ca, other] = [ca("ca"), ca("other")];
    let new = server(&other);
    let keys = (KEYS, new.pem());
    let alone = (TRUSTED, other.certificate.pem());
    let both = (TRUSTED, ca.certificate.pem() + &other.certificate.pem());
    for steps in [
        [&keys, &alone],
        [&alone, &keys],
        [&keys, &both],
        [&both, &keys],
    ] {
        let node = expired_node(&ca);
        for (file, text) in steps {
            node.replace(file, text);
        }
        assert_eq!(node.shows(&new), [true; 3]);
        assert_eq!(node.warning("INNER") + &node.warning("APPS"), "");
    }
}

#[test]
fn what_other_nodes_refuse_is_taken_when_they_accept_it() {
    let ca = ca("ca");
    let [old, new] = [server(&ca), server(&ca)];
    let node = Node::new(&old.pem(), &ca, &[]);
    node.answer(Err("broker 2 refuses it"));
    node.replace(KEYS, &new.pem());
    assert_eq!(node.shows(&old), [true; 3]);
    assert!(
        node.warning("INNER")
            .ends_with("keys.pem: broker 2 refuses it")
    );
    node.answer(Ok(true));
    node.check();
    assert_eq!(node.shows(&new), [true; 3]);
    assert_eq!(node.warning("INNER"), "");
}

#[test]
fn a_new_ca_needs_a_truststore_with_both_or_an_order() {
    let [ca, other] = [ca("ca"), ca("other")];
    let [old, new] = [server(&ca), server(&other)];
    let node = Node::new(&old.pem(), &ca, &[]);
    write(&node.dir, KEYS, new.pem());
    node.replace(TRUSTED, &other.certificate.pem());
    assert_eq!(node.shows(&old), [true; 3]);
    assert!(node.warning("INNER").contains("first add the new CA"));
    node.replace(TRUSTED, &(ca.certificate.pem() + &other.certificate.pem()));
    assert_eq!((node.shows(&new), node.trusted()), ([true; 3], 2));
    node.replace(TRUSTED, &other.certificate.pem());
    assert_eq!(node.trusted(), 1);

    node.answer(Err("they do not know it yet"));
    let pair = [
        ("keystore", old.pem()),
        ("truststore", ca.certificate.pem()),
    ];
    node.set("inner", &pair);
    assert_eq!(node.shows(&old), [true, true, false]);
}

#[test]
fn a_dynamic_config_may_give_clients_a_certificate_of_any_ca() {
    let ca = ca("ca");
    let [old, new] = [server(&ca), server(&self::ca("public"))];
    let node = Node::new(&old.pem(), &ca, &[]);
    node.set("apps", &[("keystore", new.pem())]);
    assert_eq!(node.shows(&new), [false, false, true]);
    node.set("apps", &[]);
    assert_eq!(node.shows(&old), [true; 3]);
}

#[test]
fn a_chain_keeps_its_intermediate_ca_also_if_the_root_is_unknown() {
    let issuer = signed_by(&ca("root"), ca("intermediate").params);
    let [old, new] = [server(&issuer), server(&issuer)];
    let with_issuer = |own: &Made| own.pem() + &issuer.certificate.pem();
    let node = Node::new(&with_issuer(&old), &ca("clients"), &[]);
    node.replace(KEYS, &new.pem());
    assert!(node.warning("APPS").contains("CN=intermediate"));
    node.replace(KEYS, &with_issuer(&new));
    assert_eq!(node.shows(&new), [true; 3]);
}

#[test]
fn a_node_that_cannot_ask_all_its_callers_stays_with_its_authority() {
    let old = ca("old");
    let new = ca("new");
    let node = Node::new(&server(&old).pem(), &old, &[]);
    *node.others.1.lock().unwrap() = true;
    node.answer(Ok(true));
    let renewed = server(&old);
    node.replace(KEYS, &renewed.pem());
    node.replace(TRUSTED, &(old.certificate.pem() + &new.certificate.pem()));
    assert_eq!(node.trusted(), 2);
    node.replace(KEYS, &server(&new).pem());
    assert!(node.warning("INNER").contains("of another CA"));
    for listener in ["INNER", "APPS"] {
        assert_eq!(node.problem(listener).unwrap().advice, RESTART);
    }
    node.replace(KEYS, &renewed.pem());
    node.replace(TRUSTED, &old.certificate.pem());
    assert!(node.warning("INNER").contains("lacks a CA"));
    assert_eq!(node.shows(&renewed), [true; 3]);
}

#[test]
fn a_subject_that_the_others_deny_can_be_replaced() {
    let authority = ca("ca");
    let stranger = signed_by(&authority, params("stranger"));
    let node = Node::new(&stranger.pem(), &authority, &[]);
    let right = server(&authority);
    node.replace(KEYS, &right.pem());
    assert_eq!(node.shows(&right)[..2], [true; 2]);
}

#[test]
fn an_unrelated_config_admits_no_file_that_was_refused() {
    let authority = ca("ca");
    let first = server(&authority);
    let node = Node::new(&first.pem(), &authority, &[]);
    node.set("apps", &[("keystore", first.pem())]);
    let file = write(&node.dir, "keystore", server(&ca("other")).pem());
    let key = "listener.name.apps.ssl.keystore.location";
    let configs = [(key, file.to_str().unwrap()), ("log.retention.ms", "1")];
    let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned()));
    for is_repeated in [false, true] {
        node.contexts.set_overrides(&configs.clone().into());
        node.contexts.refresh(Reread::Always);
        assert_eq!(node.shows(&first)[2], !is_repeated);
    }
}
