use crate::testing::{Loaded, assert_refused, loaded};

const TLS: &str = "
    KAFKA_CFG_LISTENERS=OUT://:1,APPS://:2
    KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=OUT:SSL,APPS:SSL
";
const SASL: &str = "
    KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1,INTERNAL://:2,CONTROLLER://:3
    KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=SASL_PLAINTEXT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
    KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
    KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256
";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

fn scram_users(loaded: &Loaded) -> Vec<String> {
    let users = loaded.config.first_scram_users().iter();
    let mut users: Vec<_> = users
        .map(|user| {
            format!(
                "{} {}:{}",
                user.mechanism,
                user.name,
                user.password.reveal()
            )
        })
        .collect();
    users.sort();
    users
}

#[test]
fn clients_need_certificates_as_in_the_image() {
    let files = [("/auth", "requested\n")];
    for (lines, expected) in [
        ("", ["required", "required"]),
        ("KAFKA_TLS_CLIENT_AUTH=", ["required", "required"]),
        ("KAFKA_TLS_CLIENT_AUTH=none", ["none", "none"]),
        (
            "KAFKA_TLS_CLIENT_AUTH_FILE=/auth",
            ["requested", "requested"],
        ),
        ("KAFKA_TLS_APPS_CLIENT_AUTH=none", ["required", "none"]),
        (
            "KAFKA_TLS_CLIENT_AUTH=required\nKAFKA_CFG_SSL_CLIENT_AUTH=none",
            ["none", "none"],
        ),
        // With a properties file the image has no defaults, and never weakens it.
        ("num.partitions=1", ["none", "none"]),
        (
            "num.partitions=1\nKAFKA_TLS_CLIENT_AUTH=required",
            ["required", "required"],
        ),
        (
            "ssl.client.auth=required\nKAFKA_TLS_CLIENT_AUTH=none",
            ["required", "required"],
        ),
    ] {
        let loaded = loaded(&format!("{TLS}{lines}"), &files).unwrap();
        assert_eq!(
            ["OUT", "APPS"].map(|name| loaded.text(name, "ssl.client.auth")),
            expected,
            "{lines}"
        );
    }
    let weaker = format!("{TLS}ssl.client.auth=requested\nKAFKA_TLS_CLIENT_AUTH=required");
    assert_refused(&weaker, &[], "KAFKA_TLS_CLIENT_AUTH");
    assert_refused(
        "ALLOW_PLAINTEXT_LISTENER=no",
        &[],
        "ALLOW_PLAINTEXT_LISTENER",
    );
    let of_apache = loaded("KAFKA_LISTENERS=SSL://:1\nKAFKA_CFG_NUM_PARTITIONS=1", &[]).unwrap();
    assert_eq!(of_apache.text("SSL", "ssl.client.auth"), "none");
}

#[test]
fn mounted_stores_are_found() {
    let (keystore, truststore) = (
        "/bitnami/kafka/config/certs/kafka.keystore.jks",
        "/opt/bitnami/kafka/config/certs/kafka.truststore.jks",
    );
    let files = [
        (keystore, ""),
        (truststore, ""),
        ("/own/certs/kafka.keystore.key", "key"),
        ("/own/certs/kafka.keystore.pem", "chain"),
        ("/own/certs/kafka.truststore.pem", ""),
    ];
    let keys = [
        "keystore.type",
        "keystore.location",
        "keystore.password",
        "keystore.key",
        "keystore.certificate.chain",
        "key.password",
        "truststore.location",
        "truststore.password",
    ];
    let secret = "hunter2";
    for (lines, expected) in [
        (
            "",
            ["JKS", keystore, secret, "", "", secret, truststore, secret],
        ),
        (
            "KAFKA_CFG_SSL_KEYSTORE_LOCATION=/opt/bitnami/kafka/config/certs/kafka.keystore.jks\nKAFKA_TLS_TRUSTSTORE_FILE=/t",
            ["JKS", keystore, secret, "", "", secret, "/t", secret],
        ),
        (
            "KAFKA_TLS_TYPE=PEM\nKAFKA_MOUNTED_CONF_DIR=/own",
            [
                "PEM",
                "",
                "",
                "key",
                "chain",
                secret,
                "/own/certs/kafka.truststore.pem",
                "",
            ],
        ),
    ] {
        let loaded = loaded(
            &format!("{TLS}KAFKA_CERTIFICATE_PASSWORD={secret}\n{lines}"),
            &files,
        )
        .unwrap();
        assert_eq!(
            keys.map(|key| loaded.text("OUT", &format!("ssl.{key}"))),
            expected,
            "{lines}"
        );
    }
}

#[test]
fn users_are_those_of_the_variables() {
    let lines = format!(
        "{SASL}KAFKA_CLIENT_USERS=alice; b@c
        KAFKA_CLIENT_PASSWORDS_FILE=/passwords
        KAFKA_INTER_BROKER_PASSWORD=i
        KAFKA_CONTROLLER_USER=boss
        KAFKA_CONTROLLER_PASSWORD=hunter2"
    );
    let loaded = loaded(&lines, &[("/passwords", "a,\"/\n")]).unwrap();
    assert_eq!(loaded.users("SASL_PLAINTEXT"), "alice:a b@c:\"/");
    assert_eq!(loaded.users("INTERNAL"), "alice:a b@c:\"/ user:i");
    assert_eq!(loaded.login("INTERNAL", "SCRAM-SHA-256"), "user:i");
    assert_eq!(loaded.login("CONTROLLER", "PLAIN"), "boss:hunter2");
    let expected = [
        "SCRAM-SHA-256 alice:a",
        "SCRAM-SHA-256 b@c:\"/",
        "SCRAM-SHA-256 user:i",
        "SCRAM-SHA-512 alice:a",
        "SCRAM-SHA-512 b@c:\"/",
    ];
    assert_eq!(scram_users(&loaded), expected);
}

#[test]
fn nobody_has_the_default_password() {
    assert_refused(SASL, &[], "KAFKA_CLIENT_USERS");
    let only_scram = loaded(
        &format!("{SASL}KAFKA_CFG_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256"),
        &[],
    );
    assert_eq!(scram_users(&only_scram.unwrap()), [""; 0]);
    let loaded = loaded(
        &format!("{SASL}KAFKA_BROKER_PASSWORD=b\nKAFKA_INTER_BROKER_USER=i"),
        &[],
    )
    .unwrap();
    assert_eq!(loaded.users("INTERNAL"), "user:b");
    assert!(
        loaded
            .notable
            .contains("KAFKA_INTER_BROKER_USER has no effect"),
        "{}",
        loaded.notable
    );
}

#[test]
fn a_key_and_the_mounted_jaas_file_replace_the_users_of_plain() {
    let lines = format!(
        "{SASL}KAFKA_CLIENT_USERS=alice\nKAFKA_CLIENT_PASSWORDS=a
        KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG={PLAIN} user_key=k;"
    );
    let file = format!("KafkaServer {{ {PLAIN} user_file=f; }};");
    for (files, users) in [
        (&[][..], "alice:a"),
        (
            &[("/bitnami/kafka/config/kafka_jaas.conf", &*file)],
            "file:f",
        ),
    ] {
        let loaded = loaded(&lines, files).unwrap();
        assert_eq!(loaded.users("SASL_PLAINTEXT"), "key:k");
        assert_eq!(loaded.users("INTERNAL"), users);
    }
}

#[test]
fn a_truststore_is_found_by_the_path_of_its_copy() {
    let mounted = "/bitnami/kafka/config/certs/own.jks";
    let lines = format!("{TLS}KAFKA_TLS_TRUSTSTORE_FILE=/opt{mounted}");
    let loaded = loaded(&lines, &[(mounted, "")]).unwrap();
    assert_eq!(loaded.text("OUT", "ssl.truststore.location"), mounted);
}

#[test]
fn variables_of_applications_only_get_a_warning() {
    for name in ["ENABLED", "KEYSTORE_FILE", "TRUSTSTORE_PASSWORD"] {
        let loaded = loaded(&format!("{TLS}KAFKA_TLS_{name}=hunter2"), &[]).unwrap();
        assert!(loaded.notable.contains(name), "{}", loaded.notable);
    }
}

const VOTER: &str = "
    KAFKA_CFG_NODE_ID=1
    KAFKA_CFG_PROCESS_ROLES=broker,controller
    KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=1@a:3,2@b:3,3@c:3
    KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_CFG_LISTENERS=APPS://:1,CONTROLLER://:3
    KAFKA_CFG_INTER_BROKER_LISTENER_NAME=APPS
    KAFKA_CLIENT_USERS=alice
    KAFKA_CLIENT_PASSWORDS=a
";

#[test]
fn several_initial_controllers_need_a_list_of_voters() {
    let initial =
        "KAFKA_INITIAL_CONTROLLERS=1@a:3:AAAAAAAAAAAAAAAAAAAAAQ,2@b:3:AAAAAAAAAAAAAAAAAAAAAg";
    let refusal = loaded(initial, &[]).err().unwrap();
    assert!(refusal.contains("KAFKA_INITIAL_CONTROLLERS"), "{refusal}");
    let map = "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=APPS:PLAINTEXT,CONTROLLER:PLAINTEXT";
    assert_eq!(loaded(&format!("{VOTER}{map}\n{initial}"), &[]).err(), None);
}

#[test]
fn the_controller_listener_needs_certificates_whatever_the_clients_use() {
    for clients in ["PLAINTEXT", "SASL_PLAINTEXT", "SASL_SSL"] {
        for (more, expected) in [
            ("", "required"),
            ("KAFKA_TLS_CLIENT_AUTH=none", "none"),
            ("KAFKA_TLS_CONTROLLER_CLIENT_AUTH=requested", "requested"),
        ] {
            let map =
                format!("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=APPS:{clients},CONTROLLER:SSL");
            let loaded = loaded(&format!("{VOTER}{map}\n{more}"), &[]).unwrap();
            let found = loaded.text("CONTROLLER", "ssl.client.auth");
            assert_eq!(found, expected, "{clients} {more}");
        }
    }
}

#[test]
fn users_of_clients_do_not_log_in_at_the_controllers() {
    let sasl =
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=APPS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
        KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
        KAFKA_CONTROLLER_PASSWORD=c";
    let jaas = format!("KafkaServer {{ {PLAIN} user_controller_user=c; }};");
    for files in [
        &[][..],
        &[("/bitnami/kafka/config/kafka_jaas.conf", &*jaas)],
    ] {
        for more in ["", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256"] {
            let loaded = loaded(&format!("{VOTER}{sasl}\n{more}"), files).unwrap();
            let offered = |name| loaded.config.sasl_listener(name).unwrap().mechanisms.len();
            assert!(offered("CONTROLLER") == 1 && offered("APPS") > 1, "{more}");
            assert_eq!(loaded.users("CONTROLLER"), "controller_user:c");
        }
    }
}
