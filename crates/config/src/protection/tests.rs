//! The table of settings that ask for protection: each is applied or stops the start by name.

use super::*;
use crate::testing::{assert_only_strict_refuses, assert_refused, loaded};

const SECURED: &str = "
    listeners=OUT://:1,MY_APPS://:2
    listener.security.protocol.map=OUT:SSL,MY_APPS:SASL_SSL,ELSEWHERE:SSL,CONTROLLER:SSL
    controller.listener.names=CONTROLLER
    sasl.enabled.mechanisms=SCRAM-SHA-512
";

#[test]
fn security_keys_without_effect_are_known_to_protect_nothing() {
    let harmless = [
        // How the broker would log in itself, with mechanisms that stop the start.
        "sasl.client.callback.handler.class",
        "sasl.kerberos.",
        "sasl.login.",
        "sasl.oauthbearer.assertion.",
        "sasl.oauthbearer.client.credentials.",
        "sasl.oauthbearer.jwt.retriever.class",
        "sasl.oauthbearer.scope",
        "sasl.oauthbearer.token.endpoint.url",
        // Random numbers come from the operating system, and connections to other nodes check the host.
        "ssl.secure.random.implementation",
        "ssl.endpoint.identification.algorithm",
    ];
    for key in [security::KEYS, sasl::KEYS, ssl::KEYS]
        .into_iter()
        .flatten()
    {
        let is_harmless = harmless.iter().any(|start| key.name.starts_with(start));
        assert!(is_protective(key) || is_harmless, "{}", key.name);
        assert!(!matches!(key.class, Class::Unsupported(_)), "{}", key.name);
    }
}

#[test]
fn every_slip_in_a_protective_key_is_noticed() {
    for key in KEYS.iter().filter(|key| is_protective(key)) {
        let name = key.name;
        let (start, end) = name.split_at(name.len() / 2);
        for slip in [
            format!("{start}{}", &end[1..]),
            format!("{start}q{end}"),
            name.replace('.', "_"),
            name.to_ascii_uppercase(),
            format!("listener.name.out.{name}s"),
            format!("listener.out.{name}"),
        ] {
            let found = meant(&slip, "a").and_then(crate::key);
            assert!(found.is_some_and(is_protective), "{slip}");
        }
    }
}

#[test]
fn what_would_be_passed_over_stops_the_start_by_name() {
    for line in [
        "ssl.client.auht=required",
        "ssl.client.authentication=required",
        "tls.client.auth=required",
        "authorizer.class=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.user=User:a",
        "listener=SSL://:3",
        "listener.security.protocol=OUT:SSL",
        "sasl.oauthbearer.expected.aud=a",
        "plain.sasl.jaas.config=hunter2",
        "listener.name.ssl.client.auth=required",
        "listener.name.ssl.ssl.client.auth=required",
        "listener.name.OUT.ssl.client.auth=required",
        "listener.name.outt.ssl.truststore.password=hunter2",
        "listeners.name.out.ssl.client.auth=required",
        "listener.name.out.super.users=User:a",
        "listener.name.out.authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "listener.name.my_apps.plain.ssl.client.auth=required",
        "listener.name.my_apps.scram-sha512.connections.max.reauth.ms=1",
        "listener.name.my_apps.plain.sasl.oauthbearer.expected.issuer=a",
        "listener.name.out.principal.builder.class=a.B",
        "listener.name.out.ssl.engine.factory.class=a.B",
        "security.providers=a.B",
        "ssl.provider=BCJSSE",
        "listener.name.out.ssl.trustmanager.algorithm=Spiffe",
        "ssl.keymanager.algorithm=Spiffe",
        "create.topic.policy.class.name=a.B",
        "alter.config.policy.class.name=a.B",
        "client.quota.callback.class=a.B",
        "config.providers.file.param.allowed.path=/a",
        "config.providers.file.param.allowed.paths=a",
        "config.providers.fiel.param.allowed.paths=/a",
        "config.providers.env.param.allowlist.pattern=(",
        "KAFKA_LISTENER_NAME_MY_APPS_SSL_CLIENT_AUTH=required",
        "KAFKA_LISTENER_NAME_MY_APPS_PLAIN_SASL_JAAS_CONFIG=hunter2",
        "KAFKA_SSL_KEYSTORE_PASSWORD_FILE=/a",
        "KAFKA_SSL_KEY_PASSWORD=\\uhunter2",
        "KAFKA_SSL_KEY_CREDENTIALS=missing",
        "KAFKA_CFG_SSL_CLIENTAUTH=required",
        "KAFKA_EXTRA_FLAGS=--override ssl.client.auth=required",
        "KAFKA_TLS_CLIENT_AUTH=yes",
        "KAFKA_TLS_CLIENTAUTH=required",
        "KAFKA_TLS_OUTT_CLIENT_AUTH=required",
        "KAFKA_TLS_INTER_BROKER_AUTH=required",
        "KAFKA_TLS_TYPE=DER",
        "KAFKA_CLIENT_USERS=alice",
        "KAFKA_CLIENT_PASSWORDS=hunter2,hunter2",
        "KAFKA_CLIENT_PASSWORDS_FILE=/missing",
    ] {
        let (name, _) = line.split_once('=').unwrap();
        assert_refused(&format!("{SECURED}{line}"), &[], name);
    }
    let handler = "listener.name.my_apps.scram-sha-512.sasl.server.callback.handler.class";
    assert_refused(
        &format!("{SECURED}{handler}=org.apache.kafka.Mine"),
        &[],
        "Mine",
    );
}

#[test]
fn where_all_clients_log_in_only_keys_that_would_keep_some_out_stop_the_start() {
    let with =
        |line| format!("listeners=SASL_SSL://:1\nsasl.enabled.mechanisms=SCRAM-SHA-512\n{line}");
    for (line, starts) in [
        ("listener.name.gone.plain.sasl.jaas.config=hunter2", true),
        ("listener.name.gone.ssl.keystore.location=/a", true),
        ("listener.name.gone.ssl.truststore.location=/a", true),
        ("KAFKA_KEYSTORE_PASSWORD=hunter2", true),
        ("super.user=User:a", true),
        (
            "listener.name.gone.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
            true,
        ),
        (
            "listener.name.sasl_ssl.sasl.enabled.mechanism=SCRAM-SHA-256",
            false,
        ),
        ("ssl.client.auht=required", true),
        ("listener.name.sasl_ssl.ssl.client.auht=required", false),
        ("listener.name.SASL_SSL.ssl.client.auth=required", false),
        ("listener.name.http.ssl.keystore.location=/a", false),
        ("authorizer.class=a.B", false),
        ("allow.everyone.if.no.acl.found=false", false),
        ("sasl.oauthbearer.expected.aud=a", false),
        ("ssl.enabled.protocol=TLSv1.3", false),
        ("ssl.keymanager.algorithm=Spiffe", false),
    ] {
        let (key, _) = line.split_once('=').unwrap();
        match starts {
            true => assert_only_strict_refuses(&with(line), key),
            false => assert_refused(&with(line), &[], key),
        }
    }
    let certificates = "listener.name.sasl_ssl.ssl.client.auth=required\nssl.truststore.locaton=/a";
    assert_refused(&with(certificates), &[], "ssl.truststore.locaton");
}

#[test]
fn what_loses_no_protection_does_not_stop_the_start() {
    for line in [
        "security.protocol=SSL",
        "sasl.mechanism=PLAIN",
        "sasl.username=a",
        "ssl.ca.location=/a",
        "ssl.key.location=/a",
        "ssl.keystore.filename=a",
        "ssl.client.auht=",
        "sasl.enabled.mechanism=SCRAM-SHA-512",
        "sasl.kerberos.service.nam=kafka",
        "listener=PLAINTEXT://:3",
        "log.retention.hour=1",
        "ssl.provider=SunJSSE",
        "ssl.trustmanager.algorithm=SunX509",
        "ssl.secure.random.implementation=SHA1PRNG",
        "zookeeper.ssl.truststore.location=/a",
        "confluent.metrics.reporter.ssl.truststore.location=/a",
        "cruise.control.metrics.reporter.ssl.truststore.location=/a",
        "listener.name.controller.ssl.client.auth=required",
        "listener.name.elsewhere.ssl.client.auth=required",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=hunter2",
        "listener.name.my_apps.scram-sha-512.connections.max.reauth.ms=1",
        "listener.name.gone.max.connections=1",
        "config.providers.secrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider",
        "KAFKA_LISTENER_NAME_MY__APPS_SSL_CLIENT_AUTH=required",
        "KAFKA_LISTENER_NAME_OUT_SCRAM_SHA_512_SASL_JAAS_CONFIG=org.apache.kafka.common.security.scram.ScramLoginModule required;",
        "KAFKA_ZOOKEEPER_PASSWORD=hunter2",
        "KAFKA_TLS_SERVICE_HOST=10.0.0.2",
    ] {
        let error = loaded(&format!("{SECURED}{line}"), &[]).err();
        assert_eq!(error, None, "{line}");
    }
    let member = "process.roles=broker\ncontroller.quorum.bootstrap.servers=a:1\ninter.broker.listener.name=OUT";
    let policy = format!("{SECURED}{member}\ncreate.topic.policy.class.name=a.B");
    assert_eq!(loaded(&policy, &[]).err(), None);
}

#[test]
fn what_does_less_than_it_seems_to_gets_a_warning() {
    for (lines, words) in [
        (
            format!("{SECURED}ssl.client.auth=required"),
            "clients of MY_APPS need no certificate",
        ),
        (
            format!("{SECURED}ssl.client.auth=required\nottla.http.listener=https://127.0.0.1:3"),
            "clients of the HTTP listener need no certificate",
        ),
        (
            "ssl.client.auth=requested".to_owned(),
            "no listener has TLS",
        ),
        (
            "listener.name.gone.ssl.client.auth=requested".to_owned(),
            "there is no listener gone",
        ),
        (
            "listener.name.plaintext.ssl.client.auth=requested".to_owned(),
            "it has no TLS",
        ),
        (
            "KAFKA_TLS_CLIENT_AUTH=requested".to_owned(),
            "no listener has TLS",
        ),
        (
            "KAFKA_CLIENT_USERS=alice".to_owned(),
            "no listener has SASL",
        ),
        (
            "KAFKA_OPTS=-Djdk.tls.namedGroups=x448".to_owned(),
            "-Djdk.tls.namedGroups",
        ),
    ] {
        let notable = loaded(&lines, &[]).unwrap().notable;
        assert!(notable.contains(words), "{lines}\n{notable}");
    }
}

#[test]
fn options_of_the_jvm_are_met_or_stop_the_start() {
    let files = [
        ("/ttl", "networkaddress.cache.ttl=30"),
        ("/strict", "ocsp.enable=true"),
    ];
    for (option, is_met) in [
        ("-Dcom.sun.net.ssl.checkRevocation=true", false),
        ("-Dcom.sun.net.ssl.checkRevocation=false", true),
        ("-Dcom.sun.security.enableCRLDP=true", false),
        ("-Djdk.tls.disabledAlgorithms=AES_128_GCM", false),
        ("-Djdk.certpath.disabledAlgorithms=SHA256", false),
        ("-Djdk.tls.server.protocols=TLSv1.3", false),
        ("-Djdk.tls.client.protocols=TLSv1.2", true),
        ("-Djdk.tls.ephemeralDHKeySize=2048", true),
        ("-Dcom.redhat.fips=true", false),
        ("-Dcom.redhat.fips=false", true),
        ("-Djava.security.properties=/strict", false),
        ("-Djava.security.properties=/missing", false),
        ("-Djava.security.properties==/ttl", true),
        ("-Djava.security.manager", false),
        ("-Djava.security.manager=allow", true),
        ("-Djava.security.auth.login.conf=/a", false),
        ("-Djavax.net.ssl.truststore=/a", false),
        ("-Djavax.net.ssl.keyStorePassword=hunter2", true),
        ("-Djava.security.egd=file:/dev/urandom", true),
        ("-Dssl.key.password=hunter2", false),
        ("-Dcom.sun.management.jmxremote.ssl=true", true),
    ] {
        let lines = format!("{SECURED}KAFKA_OPTS=-Xmx1g {option}");
        match is_met {
            true => assert_eq!(loaded(&lines, &files).err(), None, "{option}"),
            false => assert_refused(&lines, &files, option.split('=').next().unwrap()),
        }
    }
}

#[test]
fn apache_kafkas_allow_lists_apply() {
    let oauth = "listener.name.my_apps.sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:/b
        sasl.oauthbearer.expected.issuer=a
        sasl.oauthbearer.expected.audience=b";
    let plain = "listener.name.my_apps.sasl.enabled.mechanisms=PLAIN
        sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_a=hunter2;";
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let provider = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
    for (lines, property, good, bad) in [
        (
            oauth,
            "sasl.oauthbearer.allowed.urls",
            "file:/a,file:/b",
            "file:/a",
        ),
        (plain, "allowed.login.modules", module, "a.B"),
        (plain, "disallowed.login.modules", "a.B", module),
        (
            "RACK=a\nbroker.rack=${env:RACK}",
            "automatic.config.providers",
            provider,
            "none",
        ),
    ] {
        let with =
            |value| format!("{SECURED}{lines}\nKAFKA_OPTS=-Dorg.apache.kafka.{property}={value}");
        assert_eq!(loaded(&with(good), &[]).err(), None, "{property}");
        assert_refused(&with(bad), &[], property);
    }
}

#[test]
fn the_truststore_of_the_jvm_applies_where_there_is_none() {
    let lines = format!(
        "{SECURED}listener.name.my_apps.ssl.truststore.certificates=own
        ssl.client.auth=requested
        sasl.enabled.mechanisms=OAUTHBEARER
        sasl.oauthbearer.jwks.endpoint.url=https://id.example
        sasl.oauthbearer.expected.issuer=a
        sasl.oauthbearer.expected.audience=b
        JAVA_TOOL_OPTIONS=-Djavax.net.ssl.trustStore=/trust -Djavax.net.ssl.trustStorePassword=hunter2"
    );
    let loaded = loaded(&lines, &[]).unwrap();
    let of = |listener| {
        ["location", "password"].map(|key| loaded.text(listener, &format!("ssl.truststore.{key}")))
    };
    assert_eq!(of("OUT"), ["/trust", "hunter2"]);
    assert_eq!(of("CONTROLLER"), ["/trust", "hunter2"]);
    assert_eq!(of("MY_APPS"), ["", ""]);
    let oauthbearer = &loaded.config.sasl_listener("MY_APPS").unwrap().oauthbearer;
    let Some(crate::OAuthBearerConfig::Signed(signed)) = oauthbearer else {
        panic!("signatures are checked");
    };
    assert_eq!(signed.jwks.truststore.location.as_deref(), Some("/trust"));
}

#[test]
fn the_truststore_of_the_jvm_is_only_read_where_one_is_needed() {
    let member = "process.roles=broker\ncontroller.quorum.bootstrap.servers=a:1\ninter.broker.listener.name=OUT";
    let voter = "controller.quorum.voters=1@a:3,2@b:3\ninter.broker.listener.name=OUT
        listeners=OUT://:1,CONTROLLER://:3";
    for (lines, location) in [
        ("", ""),
        (
            "ssl.client.auth=required\nlistener.name.out.ssl.client.auth=none",
            "",
        ),
        ("listener.name.out.ssl.client.auth=required", "/trust"),
        (member, "/trust"),
        (voter, "/trust"),
    ] {
        let lines = format!("{SECURED}{lines}\nKAFKA_OPTS=-Djavax.net.ssl.trustStore=/trust");
        let loaded = loaded(&lines, &[]).unwrap();
        assert_eq!(
            loaded.text("OUT", "ssl.truststore.location"),
            location,
            "{lines}"
        );
    }
}

#[test]
fn variables_that_only_resemble_keys_do_not_stop_the_start() {
    for (unknown, reason) in [
        (
            "KAFKA_KEYSTORE_PASSWORD=hunter2",
            "listener.name.out.ssl.keystore.password=own",
        ),
        (
            "KAFKA_TRUSTSTORE_LOCATION=/a",
            "ssl.truststore.location=${env:KAFKA_TRUSTSTORE_LOCATION}",
        ),
    ] {
        let (name, _) = unknown.split_once('=').unwrap();
        assert_refused(&format!("{SECURED}{unknown}"), &[], name);
        let error = loaded(&format!("{SECURED}{unknown}\n{reason}"), &[]).err();
        assert_eq!(error, None);
        // Without TLS it is that of a client.
        assert!(loaded(unknown, &[]).unwrap().notable.contains(name));
    }
    assert_refused("ssl.client.auht=required", &[], "ssl.client.auht");
}

#[test]
fn the_key_of_the_broker_does_not_stand_in_for_that_of_a_listener_with_sasl() {
    for name in [
        "listener.name.my_apps.ssl.client.auht",
        "KAFKA_LISTENER_NAME_MY_OWN_APPS_SSL_CLIENT_AUTH",
    ] {
        let lines = format!("{SECURED}ssl.client.auth=required\n{name}=required");
        assert_refused(&lines, &[], name);
    }
}

#[test]
fn settings_of_strimzi_and_confluent_are_resolved() {
    let lines = r"
        listeners=REPLICATION-9091://:9091
        listener.security.protocol.map=REPLICATION-9091:SSL
        listener.name.replication-9091.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
        broker.rack=${strimzidir:/opt/kafka/init:rack.id}
        config.providers=strimzienv,strimzidir
        config.providers.strimzienv.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
        config.providers.strimzienv.param.allowlist.pattern=.*
        config.providers.strimzidir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
        config.providers.strimzidir.param.allowed.paths=/opt/kafka
        CERTS_STORE_PASSWORD=hunter2
        KAFKA_SSL_KEY_CREDENTIALS=key
        KAFKA_SSL_KEYSTORE_LOCATION=/opt/kafka/config/store
        KAFKA_SSL_PRINCIPAL_MAPPING_RULES=RULE:^CN=(\\w+)$/$1/";
    let files = [
        ("/opt/kafka/init/rack.id", "a\n"),
        ("/etc/kafka/secrets/key", "\u{feff}hunter2\r\n"),
        ("/mnt/shared/config/store", ""),
    ];
    let loaded = loaded(lines, &files).unwrap();
    for (key, text) in [
        ("ssl.keystore.password", "hunter2"),
        ("broker.rack", "a"),
        ("ssl.key.password", "hunter2"),
        ("ssl.keystore.location", "/mnt/shared/config/store"),
        ("ssl.principal.mapping.rules", r"RULE:^CN=(\w+)$/$1/"),
    ] {
        assert_eq!(loaded.text("REPLICATION-9091", key), text);
    }
    assert_eq!(loaded.notable, "");
}

#[test]
fn a_private_key_without_backslashes_is_not_logged() {
    for start in ["", "\n"] {
        let lines = format!(
            "ssl.keystore.key={start}-----BEGIN PRIVATE KEY-----\nhunter2/a\nhunter2==\n-----END PRIVATE KEY-----
            listeners=SSL://:1"
        );
        let loaded = loaded(&lines, &[]).unwrap();
        assert!(
            loaded.notable.contains("must end with a backslash"),
            "{}",
            loaded.notable
        );
        assert_eq!(loaded.config.get("listeners").unwrap(), "SSL://:1");
    }
}
