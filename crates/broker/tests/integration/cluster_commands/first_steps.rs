//! What a new user types and sees.

use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;

use serde_json::Value;
use tokio::net::TcpSocket;

use super::{Broker, words};
use crate::support::{self, Process};

#[test]
fn positions_have_the_names_that_kafka_gives_them() {
    let broker = Broker::start();
    broker.ok("topic create t -p 1", "");
    broker.ok("produce t", "a\nb\n");
    assert_eq!(
        broker.ok("consume t --from earliest --until latest", ""),
        "a\nb\n"
    );
    assert_eq!(broker.ok("consume t --from latest -e", ""), "");
    for (place, offset) in [("latest", 2), ("EARLIEST", 0)] {
        let reset = broker.ok(
            &format!("group reset-offsets g -t t --json --to {place}"),
            "",
        );
        assert!(
            reset.contains(&format!("\"newOffset\":{offset}")),
            "{reset}"
        );
        let trim = broker.ok(&format!("topic trim t --json --before {place}"), "");
        assert!(
            trim.contains(&format!("\"newStartOffset\":{offset}")),
            "{trim}"
        );
    }
}

#[test]
fn a_time_in_the_wrong_unit_is_refused() {
    let broker = Broker::start();
    broker.ok("topic create t -p 1 -c retention.ms=-1", "");
    broker.ok("produce t", "a\n");
    for time in ["1767225600", "1767225600000000"] {
        let records = format!(r#"[{{"value":"b"}},{{"value":"c","timestamp":{time}}}]"#);
        for (line, expected) in [
            ("produce t --json".to_owned(), 1),
            (format!("consume t --from @{time}"), 2),
            (format!("topic trim t --before @{time} --execute"), 2),
            (format!("group reset-offsets g -t t --to @{time}"), 2),
        ] {
            let input = if expected == 1 { &records } else { "" };
            let (code, _, errors) = broker.run(&words(&line), input.as_bytes());
            assert!(
                code == expected && errors.contains("timestamps are in milliseconds"),
                "{line}: {errors}"
            );
        }
    }
    let (code, _, errors) = broker.run(&words("topic trim t --before 2200-01-01 --execute"), b"");
    assert!(code == 78 && errors.contains("in the future"), "{errors}");
    let record = r#"{"value":"d","timestamp":1767225600}"#;
    broker.ok("produce t --json --force", record);
    broker.ok("produce t --json --now", record);
    assert_eq!(broker.ok("consume t", ""), "a\nd\nd\n");
}

#[test]
fn blank_lines_and_saved_lists_do_no_harm() {
    let broker = Broker::start();
    broker.output(&["topic", "create", "-p1", "\u{feff}t\r", "\r", "u\r"], b"");
    broker.ok("produce t -K :", "a:1\n   \n\t\r\nb: \n");
    broker.output(&["produce", "t", "-K", " "], b"  \nc 3\n");
    assert_eq!(broker.ok("consume t u -K =", ""), "a=1\nb= \nc=3\n");
    let (code, _, error) = broker.run(&words("produce t -K :"), b" x\n");
    assert!(code == 1 && error.contains("line 1 has no key"), "{error}");
}

#[test]
fn values_with_a_schema_may_span_lines_or_come_in_an_array() {
    let broker = Broker::start_with(&["--schema-registry"], Stdio::inherit());
    let url = broker.process.ready["schema_registry"].as_str().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let record = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}"#;
    let list = format!(r#"{{"type":"array","items":{record}}}"#);
    for (topic, file, schema) in [
        ("avro", "r.avsc", record),
        (
            "proto",
            "r.proto",
            r#"syntax = "proto3"; message R { int32 n = 1; }"#,
        ),
        (
            "json",
            "r.json",
            r#"{"type":"object","properties":{"n":{"type":"integer"}}}"#,
        ),
        ("list", "list.avsc", &list),
    ] {
        let file = dir.path().join(file);
        std::fs::write(&file, schema).unwrap();
        let subject = format!("{topic}-value");
        broker.output(
            &[
                "schema",
                "register",
                "-r",
                url,
                &subject,
                file.to_str().unwrap(),
            ],
            b"",
        );
        broker.ok(&format!("topic create {topic} -p 1"), "");
    }
    let produce = |topic: &str| format!("produce {topic} -r {url} --value-schema latest");
    let consume = |topic: &str| broker.ok(&format!("consume {topic} -r {url} -K ="), "");
    let array = "[\r\n  {\"n\": 3},\r\n\r\n  {\r\n    \"n\": 4\r\n  }\r\n]";
    for topic in ["avro", "proto", "json"] {
        broker.ok(
            &produce(topic),
            &format!("\u{feff}{{\n  \"n\": 1\n}}{{\"n\":2}}\n{array}"),
        );
        broker.ok(&format!("{} -K :", produce(topic)), "k:{\n \"n\": 5\n}\n");
        let faulty = b"[\n{\"n\":6},\n{\"n\":true}\n]";
        let (code, _, error) = broker.run(&words(&produce(topic)), faulty);
        assert!(code == 1 && error.contains("line 3, element 2"), "{error}");
        assert_eq!(
            consume(topic),
            "={\"n\":1}\n={\"n\":2}\n={\"n\":3}\n={\"n\":4}\nk={\"n\":5}\n"
        );
    }
    broker.ok(&produce("list"), array);
    assert_eq!(consume("list"), "=[{\"n\":3},{\"n\":4}]\n");
}

#[test]
fn a_trial_on_a_single_node_alarms_nobody() {
    let broker = Broker::start_with(&["--schema-registry"], Stdio::inherit());
    broker.ok("topic create t -p 2", "");
    broker.ok("produce t", "a\nb\n");
    broker.ok("consume t --group trial -n 1", "");
    let status: Value = serde_json::from_str(&broker.ok("cluster status --json", "")).unwrap();
    assert_eq!(status["controllers"][0]["controller"], 1, "{status}");
    assert!(status["controllers"][0]["address"].is_null(), "{status}");
    assert!(!status.to_string().contains("group_deserted"), "{status}");
    let page = broker.process.ready["http"].as_str().unwrap();
    let overview = support::get(page.trim_start_matches("http://").parse().unwrap(), "/");
    let overview = overview.replace('\u{a0}', " ");
    assert!(overview.contains("1 topic with 2 partitions"), "{overview}");
    assert!(!overview.contains("has no consumers"), "{overview}");
}

#[test]
fn brokers_without_a_configuration_run_side_by_side() {
    let start = || {
        // While it is bound and does not listen, the broker can take this port, and no other test gets it.
        let reserved = TcpSocket::new_v4().unwrap();
        reserved.set_reuseaddr(true).unwrap();
        reserved.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = reserved.local_addr().unwrap().port();
        if !cfg!(target_os = "linux") {
            drop(reserved);
        }
        let dir = tempfile::tempdir().unwrap();
        let mut command = support::command();
        command.args([
            "--port",
            &port.to_string(),
            "--override",
            "ottla.log.format=json",
        ]);
        // Other tests must keep the usual port of the status page.
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let page = taken.local_addr().unwrap();
        command.env("OTTLA_DEFAULT_OTTLA_HTTP_LISTENER", page.to_string());
        let mut process = Process::spawn(command.current_dir(dir.path()));
        let ready = process.wait_for("ready");
        let address = |field: &str| {
            ready[field]
                .as_str()
                .unwrap()
                .parse::<SocketAddr>()
                .unwrap()
        };
        assert_eq!(address("kafka"), ([127, 0, 0, 1], port).into());
        assert_ne!(address("http"), page);
        TcpStream::connect(address("kafka")).unwrap();
        assert!(dir.path().join("ottla-data/meta.properties").exists());
        (process, dir)
    };
    let _both = [start(), start()];
}
