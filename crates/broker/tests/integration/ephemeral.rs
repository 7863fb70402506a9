//! `ottla serve --ephemeral` as the program that runs a test uses it.

use std::io::Write;
use std::net::TcpStream;
use std::path::Path;

use crate::support;

/// Starts a broker in `dir` and reads its line of JSON.
fn start(dir: &Path, arguments: &[&str]) -> (support::Ephemeral, serde_json::Value) {
    let broker = support::Ephemeral::start(|command| {
        command
            .args(arguments)
            .current_dir(dir)
            // The defaults of a container image do not apply.
            .env("OTTLA_DEFAULT_LISTENERS", "PLAINTEXT://:9092")
            .env("KAFKA_NUM_PARTITIONS", "3")
    });
    let ready = broker.ready.clone();
    (broker, ready)
}

#[test]
fn it_says_where_it_listens_and_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    // A file that lies there is for another broker.
    std::fs::write(dir.path().join("server.properties"), "num.partition=1\n").unwrap();
    let mine = format!("log.dirs={}", data.display());
    let arguments = ["--strict", "--override", &mine];
    let (mut first, ready) = start(dir.path(), &arguments);
    let (mut second, other) = start(dir.path(), &arguments);
    for ready in [&ready, &other] {
        let address = ready["bootstrap_servers"].as_str().unwrap();
        TcpStream::connect(address).unwrap();
        assert_eq!(ready["listeners"]["PLAINTEXT"], address);
        let http = ready["http"].as_str().unwrap();
        TcpStream::connect(http.strip_prefix("http://").unwrap()).unwrap();
    }
    assert_ne!(ready["cluster_id"], other["cluster_id"]);
    for (child, ready) in [(&mut first.child, &ready), (&mut second.child, &other)] {
        let log_dir = Path::new(ready["log_dirs"][0].as_str().unwrap());
        assert!(log_dir.join("meta.properties").is_file());
        drop(child.stdin.take());
        assert!(child.wait().unwrap().success());
        assert!(!log_dir.exists());
    }
    assert!(!data.exists());
}

/// Runs a command against the broker, and returns its output or its error.
fn ottla(ready: &serde_json::Value, line: &str, input: &str) -> Result<String, String> {
    let mut stdin = tempfile::NamedTempFile::new().unwrap();
    stdin.write_all(input.as_bytes()).unwrap();
    let output = (support::command().args(line.split(' ')))
        .env(
            "OTTLA_BOOTSTRAP_SERVER",
            ready["bootstrap_servers"].as_str().unwrap(),
        )
        .env("OTTLA_FAULTS", ready["faults"].as_str().unwrap_or_default())
        .stdin(stdin.reopen().unwrap())
        .output()
        .unwrap();
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

#[test]
fn nodes_return_with_their_ports_and_their_data() {
    for options in [&["--faults"][..], &["--faults", "--nodes=3"]] {
        let broker = support::Ephemeral::start(|command| command.args(options));
        let (ready, nodes) = (&broker.ready, broker.ready["nodes"].as_array().unwrap());
        let all = |action: &str| {
            for number in 1..=nodes.len() {
                ottla(ready, &format!("fault node {number} {action}"), "").unwrap();
            }
        };
        ottla(ready, "produce orders", "17\n").unwrap();
        ottla(ready, "fault node 1 stop", "").unwrap();
        assert!(
            ottla(ready, "fault node 1 kill", "")
                .unwrap_err()
                .contains("is stopped")
        );
        for action in ["start", "pause", "resume", "kill"] {
            all(action);
        }
        let page = ready["http"]
            .as_str()
            .unwrap()
            .strip_prefix("http://")
            .unwrap();
        assert!(TcpStream::connect(page).is_err());
        all("start");
        TcpStream::connect(page).unwrap();
        assert_eq!(ottla(ready, "consume orders", "").unwrap(), "17\n");
        all("pause");
        let dir = Path::new(nodes[0]["log_dirs"][0].as_str().unwrap()).to_owned();
        drop(broker);
        assert!(!dir.parent().unwrap().exists());
    }
}

#[test]
fn a_refused_record_is_not_stored_and_a_fault_has_to_fire() {
    let broker = support::Ephemeral::start(|command| command.arg("--faults"));
    let run = |line, input| ottla(&broker.ready, line, input);
    assert_eq!(run("fault add refuse --topic orders", "").unwrap(), "1\n");
    run("fault add lose-response", "").unwrap();
    assert!(
        run("fault wait 1 --timeout 1ms", "")
            .unwrap_err()
            .contains("has not fired")
    );
    run("produce orders", "refused\n").unwrap_err();
    run("produce orders", "sent twice\n").unwrap();
    run("fault remove", "").unwrap();
    assert_eq!(run("consume orders", "").unwrap(), "sent twice\n");
    run("fault add fence", "").unwrap();
    assert!(
        run("fault remove 3", "")
            .unwrap_err()
            .contains("has not fired")
    );
    let guess = format!(
        "fault list --url {}0",
        broker.ready["faults"].as_str().unwrap()
    );
    assert!(run(&guess, "").unwrap_err().contains("use the URL"));
}

#[test]
fn faults_are_only_for_data_that_is_thrown_away() {
    let dir = tempfile::tempdir().unwrap();
    let foreign = "--override=process.roles=broker --override=controller.listener.names=CONTROLLER --override=node.id=1 --override=controller.quorum.voters=9@127.0.0.1:1";
    for (options, expected) in [
        ("--faults", "--ephemeral"),
        (
            "--faults --ephemeral --node-dir ./data",
            "only for the nodes",
        ),
        (
            &format!("--faults --ephemeral {foreign}"),
            "other controllers",
        ),
    ] {
        let output = support::command()
            .arg("serve")
            .args(options.split(' '))
            .current_dir(&dir)
            .output()
            .unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && message.contains(expected),
            "{message}"
        );
    }
}
