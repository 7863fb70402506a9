//! Secrets stay secret: a broker is given a recognisable one wherever there is room for it, and none of them is in what it
//! logs, answers, measures and prints.

use std::fmt::Write as _;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use bytes::Bytes;
use nix::sys::signal::Signal;
use ottla_config::{BrokerConfig, ConfigType, KEYS};
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::record::ConfigRecord;
use ottla_protocol::api as wire;
use ottla_protocol::kafka_protocol::protocol::{Request, StrBytes};
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeConfigsRequest, DescribeUserScramCredentialsRequest,
    IncrementalAlterConfigsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_security::tls::TrialCertificates;

use crate::support;

/// Part of every secret.
const SECRET: &str = "hunter2";
const BROKER: i8 = 4;
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// The keys whose values are secrets.
fn password_keys() -> Vec<&'static str> {
    let passwords = KEYS.iter().filter(|key| key.kind == ConfigType::Password);
    passwords.map(|key| key.name).collect()
}

fn assert_no_secret(source: &str, text: &str) {
    // Also as `Debug` prints a list of bytes.
    let bytes = format!("{:?}", SECRET.as_bytes());
    for form in [SECRET, bytes.trim_matches(['[', ']'])] {
        let found = text.lines().find(|line| line.contains(form));
        assert_eq!(found, None, "in the output of {source}");
    }
}

fn ottla(dir: &Path, arguments: &[&str]) -> Command {
    let mut command = support::command();
    command.args(arguments).current_dir(dir);
    command.stdin(Stdio::null());
    command
}

/// What a command prints that ends by itself.
fn printed(dir: &Path, arguments: &[&str]) -> String {
    let output = ottla(dir, arguments).output().unwrap();
    String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap()
}

/// A file with a secret in every password key, for the whole broker and for one listener.
fn properties(dir: &Path) -> PathBuf {
    let hosts = ["localhost".to_owned()];
    let made = TrialCertificates::new(&hosts, "alice", SystemClock.now()).unwrap();
    let pem = made.broker.replace('\n', " ");
    let mut text = String::from(
        "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0\n\
         ottla.http.listener=127.0.0.1:0\nottla.log.level=trace\nottla.log.format=json\n\
         ottla.http.console.enable=false\n\
         sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\nssl.keystore.type=PEM\nssl.truststore.type=PEM\n",
    );
    for key in password_keys() {
        writeln!(text, "listener.name.plaintext.{key}={SECRET}-{key}").unwrap();
        // The TLS listener would inherit these two, which PEM does not have.
        if !key.ends_with("store.password") {
            writeln!(text, "{key}={SECRET}-{key}").unwrap();
        }
    }
    for prefix in ["", "listener.name.sasl_plaintext."] {
        for key in ["token", "jwks"].map(|it| format!("sasl.oauthbearer.{it}.endpoint.url")) {
            writeln!(
                text,
                "{prefix}{key}=https://app:{SECRET}@id.invalid/?key={SECRET}"
            )
            .unwrap();
        }
    }
    for key in [
        "keystore.key",
        "keystore.certificate.chain",
        "truststore.certificates",
    ] {
        writeln!(text, "listener.name.ssl.ssl.{key}={pem}").unwrap();
    }
    let key = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    writeln!(
        text,
        "{key}={MODULE} password={SECRET} user_alice={SECRET}-alice;"
    )
    .unwrap();
    let path = dir.join("server.properties");
    std::fs::write(&path, text).unwrap();
    path
}

struct Process {
    process: support::Process,
    addresses: Vec<SocketAddr>,
    http: SocketAddr,
}

impl Process {
    fn start(dir: &Path, config: &Path) -> Self {
        let mut command = ottla(dir, &["serve", "--config", config.to_str().unwrap()]);
        let mut process = support::Process::spawn(&mut command);
        let ready = process.wait_for("ready");
        let listeners = ready["listeners"].as_str().unwrap().split(',');
        Self {
            process,
            addresses: listeners
                .map(|listener| listener.split_once("://").unwrap().1.parse().unwrap())
                .collect(),
            http: ready["http"].as_str().unwrap().parse().unwrap(),
        }
    }

    fn get(&self, path: &str) -> String {
        support::get(self.http, path)
    }

    /// Stop the broker and return everything that it has logged.
    fn stop(self) -> String {
        self.process.signal(Signal::SIGTERM);
        let seen = self.process.seen.clone();
        let (code, rest) = self.process.end();
        assert_eq!(code, Some(0));
        seen + &rest
    }
}

fn call<R: Request>(stream: &mut TcpStream, version: i16, request: &R) -> R::Response {
    let frame = wire::encode_request(version, 1, "test", request).unwrap();
    stream.write_all(&frame).unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut response = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
    stream.read_exact(&mut response).unwrap();
    let response = wire::decode_response::<R>(&mut Bytes::from(response), version);
    response.unwrap().1
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Set a key of the broker, or of all brokers, to a secret. Returns whether that was accepted.
fn alter(stream: &mut TcpStream, broker: &str, key: &str) -> bool {
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_value(Some(text(&format!("{SECRET}-dynamic-{key}"))));
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(text(broker))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = call(stream, 1, &request);
    assert_no_secret(key, &format!("{response:?}"));
    response.responses[0].error_code == 0
}

#[test]
fn a_running_broker_keeps_its_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let config = properties(dir.path());
    let broker = Process::start(dir.path(), &config);
    let mut admin = TcpStream::connect(broker.addresses[0]).unwrap();

    let mut accepted = 0;
    for key in password_keys() {
        accepted += usize::from(alter(&mut admin, "1", &format!("listener.name.ssl.{key}")));
        for broker in ["1", ""] {
            accepted += usize::from(alter(&mut admin, broker, key));
        }
    }
    // A key that is not encrypted opens with any password.
    assert!(accepted > 0, "no secret in the dynamic configuration");
    for name in ["1", ""] {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(text(name))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource])
            .with_include_synonyms(true)
            .with_include_documentation(true);
        let response = call(&mut admin, 4, &request);
        assert_no_secret("DescribeConfigs", &format!("{response:?}"));
        assert!(!response.results[0].configs.is_empty());
    }

    let secret = Bytes::from(SECRET.repeat(5));
    for iterations in [4096, 1] {
        let user = ScramCredentialUpsertion::default()
            .with_name(text("bob"))
            .with_mechanism(1)
            .with_iterations(iterations)
            .with_salt(secret.clone())
            .with_salted_password(secret.clone());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
        let response = call(&mut admin, 0, &request);
        assert_eq!(response.results[0].error_code == 0, iterations > 1);
        assert_no_secret("AlterUserScramCredentials", &format!("{response:?}"));
    }
    let request = DescribeUserScramCredentialsRequest::default();
    let response = call(&mut admin, 0, &request);
    assert_no_secret("DescribeUserScramCredentials", &format!("{response:?}"));

    for (token, error) in [
        (format!("\0alice\0{SECRET}-alice"), 0),
        (format!("\0alice\0{SECRET}-wrong"), 58),
        (format!("\0nobody\0{SECRET}"), 58),
        (format!("{SECRET}\0alice\0{SECRET}-alice"), 58),
        (format!("alice {SECRET}"), 58),
    ] {
        let mut client = TcpStream::connect(broker.addresses[2]).unwrap();
        let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
        call(&mut client, 1, &handshake);
        let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from(token));
        let response = call(&mut client, 2, &request);
        assert_eq!(response.error_code, error);
        assert_no_secret("SaslAuthenticate", &format!("{response:?}"));
    }

    for path in ["/metrics", "/readyz?verbose", "/livez"] {
        assert_no_secret(path, &broker.get(path));
    }
    assert_no_secret("the log", &broker.stop());
}

#[test]
fn commands_and_errors_show_no_secret() {
    let dir = tempfile::tempdir().unwrap();
    let config = properties(dir.path());
    let config = config.to_str().unwrap();
    let shown = printed(dir.path(), &["config", "print", "--config", config]);
    assert!(
        shown.contains("listener.name.ssl.ssl.keystore.key"),
        "{shown}"
    );
    assert_no_secret("config print", &shown);
    assert_no_secret(
        "config check",
        &printed(dir.path(), &["config", "check", config]),
    );

    let jaas = format!("sasl.jaas.config={MODULE} user_alice=\"{SECRET}\"");
    let sasl = "listeners=SASL_PLAINTEXT://127.0.0.1:0";
    let ssl = "listeners=SSL://127.0.0.1:0";
    let mut mistakes = vec![
        vec![
            sasl.to_owned(),
            "sasl.enabled.mechanisms=PLAIN".into(),
            jaas,
        ],
        vec![format!("ssl.key.password {SECRET}")],
        vec![format!("ssl.key.password:{SECRET}")],
        vec![format!("ssl.key.pasword={SECRET}")],
    ];
    for key in password_keys() {
        for kind in ["PEM", "PKCS12"] {
            mistakes.push(vec![
                ssl.to_owned(),
                format!("ssl.keystore.type={kind}"),
                format!("ssl.keystore.location={config}"),
                format!("{key}={SECRET}"),
            ]);
        }
    }
    // Here is no server.properties that the broker would read.
    let elsewhere = tempfile::tempdir().unwrap();
    for mistake in mistakes {
        let mut arguments = vec!["serve", "--strict"];
        for setting in &mistake {
            arguments.extend(["--override", setting]);
        }
        let shown = printed(elsewhere.path(), &arguments);
        assert!(!shown.is_empty());
        assert_no_secret(&format!("serve with {mistake:?}"), &shown);
    }

    let user = format!("SCRAM-SHA-256=[name=alice,password={SECRET}");
    let format = [
        "format",
        "--override",
        "log.dirs=data",
        "--add-scram",
        &user,
    ];
    assert_no_secret("format", &printed(elsewhere.path(), &format));
}

#[test]
fn structures_show_no_secret() {
    let mut settings = vec![
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0".to_owned()),
        ("sasl.enabled.mechanisms", "PLAIN".to_owned()),
        ("ottla.http.console.enable", "false".to_owned()),
    ];
    for key in password_keys() {
        settings.push((key, format!("{MODULE} user_alice={SECRET};")));
    }
    let settings = settings.iter().map(|(key, value)| (*key, value.as_str()));
    let config = BrokerConfig::with_overrides(settings).unwrap();
    assert_no_secret("the configuration", &format!("{config:#?}"));

    let mut metadata = MetadataLoader::new(Default::default());
    let record = ConfigRecord {
        resource_type: BROKER,
        resource_name: "1".into(),
        name: "ssl.key.password".into(),
        value: Some(SECRET.into()),
    };
    metadata.replay_snapshot(&record.into()).unwrap();
    let shown = format!("{:#?}", metadata.latest());
    assert!(shown.contains("ssl.key.password"), "{shown}");
    assert_no_secret("the metadata", &shown);
}
