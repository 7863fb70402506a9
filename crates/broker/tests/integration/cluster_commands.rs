//! The commands that talk to a cluster, as processes beside a broker: `ottla produce`, `consume`, `topic` and `group`.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

use ottla_broker::client::{Client, ClientConfig};
use ottla_broker::config::Endpoint;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

/// A broker for one test.
struct Broker {
    process: Child,
    address: String,
}

impl Broker {
    fn start() -> Self {
        Self::start_with(&[], Stdio::inherit())
    }

    fn start_with(options: &[&str], log: Stdio) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_ottla"))
            .args(["serve", "--ephemeral", "--stop-with-stdin"])
            .args(options)
            .stderr(log)
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        let mut output = BufReader::new(process.stdout.take().unwrap());
        output.read_line(&mut line).unwrap();
        let ready: serde_json::Value = serde_json::from_str(&line).unwrap();
        let address = ready["bootstrap_servers"].as_str().unwrap().to_owned();
        Self { process, address }
    }

    /// Runs a command with `input`: exit code, standard output and standard error.
    fn run(&self, arguments: &[&str], input: &[u8]) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"))
            .args(arguments)
            .env_clear()
            .env("OTTLA_BOOTSTRAP_SERVER", &self.address)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut given = command.stdin.take().unwrap();
        // A command that fails does not read all of it.
        let _ = given.write_all(input);
        drop(given);
        let output = command.wait_with_output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let code = output.status.code().unwrap();
        (code, text(output.stdout), text(output.stderr))
    }

    /// Standard output of a command that succeeds.
    fn output(&self, arguments: &[&str], input: &[u8]) -> String {
        let (code, output, errors) = self.run(arguments, input);
        assert_eq!((code, errors.as_str()), (0, ""), "{arguments:?}");
        output
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let _ = self.process.wait();
    }
}

#[test]
fn lines_become_records_and_lines_again() {
    let broker = Broker::start();
    broker.output(&["topic", "create", "t", "--partitions", "1"], b"");
    let lines: String = (0..20_000)
        .map(|number| format!("line {number}\n"))
        .collect();
    broker.output(&["produce", "t", "--compression", "lz4"], lines.as_bytes());
    assert_eq!(broker.output(&["consume", "t"], b""), lines);
    let last = ["consume", "t", "--from", "-1", "--format", r"%o %s\n"];
    assert_eq!(broker.output(&last, b""), "19999 line 19999\n");
    // What JSON has of a record comes back in another topic.
    let record = "{\"key\":\"k\",\"value\":null,\"headers\":[{\"key\":\"h\",\"valueBase64\":\"/w==\"}],\"timestamp\":5}\n";
    broker.output(
        &["produce", "u", "--json", "--partition", "0"],
        record.as_bytes(),
    );
    let read = broker.output(&["consume", "u", "--json"], b"");
    broker.output(
        &["produce", "v", "--json", "--partition", "0"],
        read.as_bytes(),
    );
    let copied = broker.output(&["consume", "v", "--json"], b"");
    assert_eq!(copied, read.replace("\"topic\":\"u\"", "\"topic\":\"v\""));
    assert!(
        read.contains("\"timestamp\":5,\"key\":\"k\",\"value\":null"),
        "{read}"
    );
}

#[test]
fn a_group_continues_where_it_has_stopped() {
    let broker = Broker::start();
    broker.output(&["topic", "create", "t", "--partitions", "1"], b"");
    broker.output(&["produce", "t"], b"a\nb\nc\n");
    let read = ["consume", "t", "--group", "g", "--max-messages", "2"];
    assert_eq!(broker.output(&read, b""), "a\nb\n");
    let lag = broker.output(&["group", "describe", "g", "--json"], b"");
    let lag: serde_json::Value = serde_json::from_str(&lag).unwrap();
    assert_eq!(
        (&lag["committedOffset"], &lag["lag"]),
        (&2.into(), &1.into())
    );
    assert_eq!(broker.output(&read, b""), "c\n");
    let (code, planned, note) = broker.run(&["group", "reset-offsets", "g", "--to", "1"], b"");
    assert!(code == 0 && planned.contains("NEW-OFFSET") && note.contains("--execute"));
    assert_eq!(broker.output(&read, b""), "", "a dry run changes nothing");
    broker.output(
        &["group", "reset-offsets", "g", "--to", "1", "--execute"],
        b"",
    );
    assert_eq!(broker.output(&read, b""), "b\nc\n");
}

#[test]
fn mistakes_have_one_sentence_and_an_exit_code() {
    let broker = Broker::start();
    broker.output(&["topic", "create", "t", "--partitions", "1"], b"");
    for (arguments, input, code, words) in [
        (&["consume", "none"][..], "", 1, "there is no such topic"),
        (&["topic", "create", "t"], "", 1, "exists already"),
        (&["topic", "alter", "t"], "", 78, "nothing to change"),
        (
            &["produce", "t", "--json"],
            "{\"value\":\"a\"}\nb\n",
            1,
            "line 2: ",
        ),
        (&["produce", "t", "-p", "3"], "a\n", 1, "no partition 3"),
        (&["acl", "list"], "", 1, "authorizer.class.name"),
        (
            &["topic", "list", "-b", "127.0.0.1:1"],
            "",
            1,
            "nothing listens there",
        ),
    ] {
        let (found, output, error) = broker.run(arguments, input.as_bytes());
        assert_eq!(
            (found, output.as_str()),
            (code, ""),
            "{arguments:?}: {error}"
        );
        assert!(
            error.contains(words) && error.lines().count() == 1,
            "{error}"
        );
    }
}

#[test]
fn undelete_names_the_topics_in_the_trash_and_does_not_guess() {
    let broker = Broker::start_with(
        &["--override", "ottla.topic.trash.retention.ms=3600000"],
        Stdio::inherit(),
    );
    broker.output(&["produce", "orders"], b"precious\n");
    let described = broker.output(&["topic", "describe", "orders", "--json"], b"");
    let described: serde_json::Value = serde_json::from_str(&described).unwrap();
    let id = described["id"].as_str().unwrap();
    broker.output(&["topic", "delete", "orders"], b"");
    broker.output(&["produce", "orders"], b"next\n");
    for reason in ["already exists", "has 2 topics"] {
        let (code, _, errors) = broker.run(&["topic", "undelete", "orders"], b"");
        assert_eq!(code, 1);
        let names_it = errors.contains(&format!("orders with id {id}"));
        assert!(names_it && errors.contains(reason), "{errors}");
        broker.output(&["topic", "delete", "--if-exists", "orders"], b"");
    }
    broker.output(&["topic", "undelete", "orders", "--id", id], b"");
    assert_eq!(broker.output(&["consume", "orders"], b""), "precious\n");
}

#[test]
fn a_cluster_id_may_begin_with_a_dash() {
    let (dir, id) = (tempfile::tempdir().unwrap(), "-L6g3nShT-eMCtK--X86sw");
    let mut format = Command::new(env!("CARGO_BIN_EXE_ottla"));
    format.args(["format", "--cluster-id", id]);
    let output = format.current_dir(dir.path()).env_clear().output().unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains(id),
        "{output:?}"
    );
}

#[tokio::test]
async fn a_client_changes_the_log_level() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let broker = Broker::start_with(&[], log.reopen().unwrap().into());
    let address: std::net::SocketAddr = broker.address.parse().unwrap();
    let endpoint = Endpoint {
        host: address.ip().to_string(),
        port: address.port(),
    };
    let client = Client::connect(ClientConfig::plaintext(vec![endpoint]))
        .await
        .unwrap();
    let level = AlterableConfig::default()
        .with_name(StrBytes::from_static_str("ottla_broker.partition"))
        .with_value(Some(StrBytes::from_static_str("DEBUG")));
    let loggers = AlterConfigsResource::default()
        .with_resource_type(8)
        .with_resource_name(StrBytes::from_static_str("1"))
        .with_configs(vec![level]);
    for (validate_only, topic) in [(true, "quiet"), (false, "loud")] {
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![loggers.clone()])
            .with_validate_only(validate_only);
        let response = client.to_controller(&request, 1).await.unwrap();
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
        broker.output(&["topic", "create", topic], b"");
        let logged = std::fs::read_to_string(log.path()).unwrap();
        assert_eq!(
            logged.contains(" DEBUG partition: "),
            !validate_only,
            "{logged}"
        );
    }
}
