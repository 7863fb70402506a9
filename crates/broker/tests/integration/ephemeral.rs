//! `ottla serve --ephemeral` as the program that runs a test uses it.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Starts a broker in `dir` and reads its line of JSON.
fn start(dir: &Path, arguments: &[&str]) -> (Child, serde_json::Value) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_ottla"))
        .args(["serve", "--ephemeral", "--stop-with-stdin"])
        .args(arguments)
        .current_dir(dir)
        .env_clear()
        // The defaults of a container image do not apply.
        .env("OTTLA_DEFAULT_LISTENERS", "PLAINTEXT://:9092")
        .env("KAFKA_NUM_PARTITIONS", "3")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    let mut output = BufReader::new(child.stdout.take().unwrap());
    output.read_line(&mut line).unwrap();
    (child, serde_json::from_str(&line).unwrap())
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
    for (child, ready) in [(&mut first, &ready), (&mut second, &other)] {
        let log_dir = Path::new(ready["log_dirs"][0].as_str().unwrap());
        assert!(log_dir.join("meta.properties").is_file());
        drop(child.stdin.take());
        assert!(child.wait().unwrap().success());
        assert!(!log_dir.exists());
    }
    assert!(!data.exists());
}
