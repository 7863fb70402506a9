use std::path::PathBuf;

use super::*;
use crate::report::Verdict;

fn file(text: &str) -> Input<'static> {
    Input {
        file: Some((PathBuf::from("server.properties"), text.as_bytes().to_vec())),
        ..Input::default()
    }
}

fn verdict(report: &Report, key: &str) -> (Verdict, String) {
    let finding = report
        .findings
        .iter()
        .rfind(|finding| finding.key == key)
        .unwrap();
    (finding.verdict, finding.message.clone())
}

#[test]
fn later_sources_win_and_are_recorded() {
    let mut input = file(
        "num.partitions=2\nlog.retention.hours=24\nmessage.max.bytes=1000\nnum.partitions=3\n",
    );
    input.environment = vec![
        ("KAFKA_LOG_RETENTION_HOURS".into(), "48".into()),
        ("KAFKA_MESSAGE_MAX_BYTES".into(), "2000".into()),
    ];
    input.overrides = vec!["message.max.bytes=3000".into()];
    let config = load(&input).1.unwrap();
    let origin = |key: &str| config.setting(key).unwrap().origin.to_string();
    assert_eq!(
        (
            config.node.num_partitions,
            origin("num.partitions").as_str()
        ),
        (3, "server.properties:4")
    );
    assert_eq!(
        origin("log.retention.hours"),
        "environment KAFKA_LOG_RETENTION_HOURS"
    );
    assert_eq!(origin("message.max.bytes"), "--override");
    let topic = config.topic_defaults();
    assert_eq!(
        (topic.retention_ms, topic.max_message_bytes),
        (48 * 3_600_000, 3000)
    );
}

#[test]
fn report_has_a_verdict_and_source_for_every_key() {
    let text = "log.dirs=/data\nnum.io.threads=16\nmetric.reporters=a.B\nlog.retention.hour=1\nzookeeper.connect=zk:2181\n\
                rsm.config.bucket=b\nqwertz=1\n";
    let (report, config) = load(&file(text));
    assert!(config.is_ok());
    assert_eq!(
        verdict(&report, "log.dirs"),
        (Verdict::Applied, String::new())
    );
    assert_eq!(
        verdict(&report, "num.io.threads"),
        (Verdict::NoEffect, String::new())
    );
    assert_eq!(verdict(&report, "metric.reporters").0, Verdict::Unsupported);
    assert_eq!(
        verdict(&report, "log.retention.hour"),
        (Verdict::Unknown, "did you mean log.retention.hours?".into())
    );
    assert_eq!(verdict(&report, "zookeeper.connect").0, Verdict::Removed);
    assert_eq!(verdict(&report, "rsm.config.bucket").0, Verdict::NoEffect);
    assert_eq!(
        verdict(&report, "qwertz"),
        (Verdict::Unknown, String::new())
    );
    assert_eq!(
        report.summary(),
        "7 keys: 1 applied, 2 no effect, 1 not supported, 1 removed, 2 unknown"
    );
    let lines: Vec<_> = report.notable().map(ToString::to_string).collect();
    assert_eq!(
        lines[1],
        "server.properties:4 log.retention.hour: unknown, did you mean log.retention.hours?"
    );
    let strict = Input {
        strict: true,
        ..file(text)
    };
    assert_eq!(load(&strict).1.unwrap_err().0.len(), 4);
}

#[test]
fn unsafe_keys_are_rejected() {
    let mut input = file("authorizer.class.name=a.B\n");
    let (report, config) = load(&input);
    assert_eq!(verdict(&report, "authorizer.class.name").0, Verdict::Unsafe);
    assert!(
        config.unwrap_err().0[0]
            .starts_with("server.properties:1 authorizer.class.name: unsafe, rejected")
    );
    let standard = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    input.overrides = vec![standard.into()];
    assert!(
        load(&input).1.is_ok(),
        "a later source can name the class that is built in"
    );
    input.overrides = vec!["authorizer.class.name=".into()];
    assert!(load(&input).1.is_ok(), "a later source can reset the key");
}

#[test]
fn all_invalid_values_are_reported_together() {
    let mut input = file("num.partitions=zero\nlog.segment.bytes=1\na=\\u00\n");
    assert_eq!(
        load(&input).1.unwrap_err().0.len(),
        1,
        "a file that cannot be parsed is the only error"
    );
    input = file("num.partitions=zero\nlog.segment.bytes=1\nssl.keystore.password=${env:NONE}\n");
    input.overrides = vec!["nonsense".into()];
    let error = load(&input).1.unwrap_err();
    assert_eq!(
        error.0,
        [
            "--override nonsense: must be key=value",
            "server.properties:1 num.partitions: Invalid value zero for configuration num.partitions: Not a number of type INT",
            "server.properties:2 log.segment.bytes: Invalid value 1 for configuration log.segment.bytes: Value must be at least 1048576",
            "server.properties:3 ssl.keystore.password: environment variable NONE is not set",
        ]
    );
}

#[test]
fn values_can_refer_to_files_and_variables() {
    let mut input = file("ssl.keystore.password=${file:/secrets:pw}\nbroker.rack=${env:RACK}\n");
    input.environment = vec![("RACK".into(), "b".into())];
    input.read = &|_| Ok(b"pw=s3cret".to_vec());
    let config = load(&input).1.unwrap();
    assert_eq!(config.node.broker_rack.as_deref(), Some("b"));
    let Some(Setting {
        value: Value::Password(password),
        ..
    }) = config.setting("ssl.keystore.password")
    else {
        panic!()
    };
    assert_eq!(password.reveal(), "s3cret");
}

#[test]
fn similar_keys_are_suggested_for_typos() {
    let table = [
        ("log.retention.hour", Some("log.retention.hours")),
        ("Log.Dirs", Some("log.dirs")),
        ("advertised.listener", Some("advertised.listeners")),
        ("num.partition", Some("num.partitions")),
        (
            "auto.create.topic.enable",
            Some("auto.create.topics.enable"),
        ),
        ("my.very.own.key", None),
        ("", None),
    ];
    for (typo, expected) in table {
        assert_eq!(did_you_mean(typo), expected, "{typo}");
    }
}

/// The text of notes and warnings.
fn notes_and_warnings(report: &Report) -> Vec<String> {
    let of = [Verdict::Note, Verdict::Warning];
    let notable = report
        .notable()
        .filter(|finding| of.contains(&finding.verdict));
    notable.map(ToString::to_string).collect()
}

#[test]
fn properties_file_without_listeners_gets_the_default_of_apache_kafka() {
    let table = [
        ("num.partitions=3\n", "PLAINTEXT://:9092"),
        (
            "advertised.listeners=PLAINTEXT://kafka:9092\n",
            "PLAINTEXT://:9092",
        ),
        // Apache Kafka also listens on 9092 here: the advertised port is forwarded.
        (
            "advertised.listeners=PLAINTEXT://kafka:19092\n",
            "PLAINTEXT://:9092",
        ),
        (
            "advertised.listeners=IN://kafka:9092,OUT://host:9094\nlistener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT\n",
            "IN://:9092,OUT://:9094",
        ),
        (
            "listeners=PLAINTEXT://127.0.0.1:1\n",
            "PLAINTEXT://127.0.0.1:1",
        ),
        // Without any configuration only local connections are accepted.
        (
            "# listeners=PLAINTEXT://:9092\n",
            "PLAINTEXT://127.0.0.1:9092",
        ),
    ];
    for (text, listeners) in table {
        let (report, config) = load(&file(text));
        let config = config.unwrap();
        assert_eq!(
            config.get("listeners").as_deref(),
            Some(listeners),
            "{text}"
        );
        let note = format!("listeners is not set: the broker listens on {listeners} and accepts");
        let has_note = notes_and_warnings(&report)
            .iter()
            .any(|line| line.starts_with(&note));
        assert_eq!(has_note, !listeners.contains("127.0.0.1"), "{text}");
    }
    let mut input = Input {
        environment: vec![("KAFKA_NUM_PARTITIONS".into(), "3".into())],
        ..Input::default()
    };
    let listeners = |input: &Input<'_>| load(input).1.unwrap().get("listeners");
    assert_eq!(
        listeners(&input).as_deref(),
        Some("PLAINTEXT://127.0.0.1:9092")
    );
    input.overrides = vec!["advertised.listeners=PLAINTEXT://kafka:9092".into()];
    assert_eq!(listeners(&input).as_deref(), Some("PLAINTEXT://:9092"));
}

#[test]
fn warnings_include_file_and_line() {
    let input = file(
        "listeners=PLAINTEXT://:9092\ndefault.replication.factor=3\nlog.dirs=\"/data\"\nbroker.rack=Z\u{fc}rich\n",
    );
    assert_eq!(
        notes_and_warnings(&load(&input).0),
        [
            "server.properties:3 log.dirs: the quotes are part of the value, remove them",
            "server.properties:2 default.replication.factor: creating a topic without a replication factor will fail, \
             because the default is 3 and the cluster has one broker; set it to 1, or set ottla.replication.factor.clamp=true",
        ]
    );
    let error = load(&file("num.partitions=3 # many\n")).1.unwrap_err();
    assert!(error.0.len() == 2 && error.0[1].contains("a comment must be on its own line"));
}

#[test]
fn a_file_in_utf_16_is_read() {
    let mut input = file("");
    let text = "\u{feff}broker.rack=Zürich\r\n".encode_utf16();
    let bytes = text.flat_map(u16::to_le_bytes).collect();
    input.file = Some(("server.properties".into(), bytes));
    let config = load(&input).1.unwrap();
    assert_eq!(config.get("broker.rack").unwrap(), "Zürich");
}

#[test]
fn latin_1_is_rejected_in_a_value_but_not_in_a_comment() {
    let mut input = file("");
    input.file = Some((
        "latin.properties".into(),
        b"# Z\xfcrich\nbroker.rack=a\n".to_vec(),
    ));
    assert_eq!(load(&input).1.unwrap().get("broker.rack").unwrap(), "a");
    input.file = Some((
        "latin.properties".into(),
        b"# a\nbroker.rack=Z\xfcrich\n".to_vec(),
    ));
    let error = load(&input).1.unwrap_err().to_string();
    assert!(
        error.starts_with("latin.properties:2 ") && error.contains("Latin-1"),
        "{error}"
    );
}

#[test]
fn strict_mode_ignores_foreign_variables() {
    let set = |names: &[&str]| {
        let environment = names.iter().map(|name| ((*name).into(), "80".into()));
        let input = Input {
            environment: environment.collect(),
            strict: true,
            ..Input::default()
        };
        load(&input)
    };
    let (report, config) = set(&[
        "KAFKA_UI_SERVICE_HOST",
        "KAFKA_UI_PORT_80_TCP_PROTO",
        "KAFKA_OPTS",
    ]);
    assert!(config.is_ok() && report.findings.is_empty(), "{report:?}");
    assert!(set(&["KAFKA_LOG_RETENTION_HOUR"]).1.is_err());
}

#[test]
fn durations_and_sizes_can_have_units() {
    let mut input = file("log.retention.hours=7d\n");
    input.overrides = vec!["log.segment.bytes=1GiB".into()];
    let config = load(&input).1.unwrap();
    assert_eq!(config.get("log.retention.hours").as_deref(), Some("168"));
    assert_eq!(
        config.get("log.segment.bytes").as_deref(),
        Some("1073741824")
    );
    let error = load(&file("log.retention.bytes=5G\n")).1.unwrap_err();
    assert!(
        error
            .to_string()
            .contains("log.retention.bytes: G is ambiguous"),
        "{error}"
    );
}
