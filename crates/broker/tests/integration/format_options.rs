//! `ottla format` accepts each option of `kafka-storage format`, or refuses it with the reason.

use crate::support;

const THREE_VOTERS: &str = "controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3";

/// The bootstrap records of a node with these properties, or the output of the refusal.
fn format(properties: &str, options: &str) -> Result<String, String> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(
        dir.path().join("node"),
        format!("log.dirs=data\n{properties}"),
    )
    .unwrap();
    let run = |line: &str| {
        let mut command = support::command();
        command
            .args(line.split_whitespace())
            .current_dir(dir.path());
        command.output().unwrap()
    };
    let output = run(&format!(
        "format -c node -t 5L6g3nShT-eMCtK--X86sw {options}"
    ));
    if !output.status.success() {
        assert!(!dir.path().join("data").exists(), "{options}");
        return Err(String::from_utf8(output.stderr).unwrap());
    }
    Ok(String::from_utf8(run("metadata dump data/bootstrap.checkpoint").stdout).unwrap())
}

#[test]
fn features_get_the_requested_levels() {
    let options = "--feature transaction.version=1 -f share.version=0 -f metadata.version=31 -f kraft.version=1";
    let records = format("", options).unwrap();
    let has = |name: &str, level: i16| {
        let level = format!(r#""featureLevel":{level}"#);
        records
            .lines()
            .any(|line| line.contains(name) && line.contains(&level))
    };
    assert!(
        has("transaction.version", 1) && has("metadata.version", 31) && has("group.version", 1),
        "{records}"
    );
    assert!(
        !records.contains("share.version") && !records.contains("kraft.version"),
        "{records}"
    );
}

#[test]
fn an_option_that_cannot_be_honoured_is_refused_with_the_reason() {
    for (options, reason) in [
        ("-f transaction.version", "a feature and its level"),
        ("-f transaction.version=3", "levels are 0 to 2"),
        ("-f metadata.version=1", "levels are 7 to"),
        ("-f other.version=1", "unknown feature"),
        ("-f kraft.version=0", "kraft.version=1"),
        ("-r 4.1 -f metadata.version=27", "both set"),
        (
            "-r 3.9 -f eligible.leader.replicas.version=1",
            "4.0-IV1 or later",
        ),
        ("-N", "controller.quorum.voters"),
        (
            "-I 1@a:9093:x,2@b:9093:y",
            "controller.quorum.voters=1@a:9093,2@b:9093",
        ),
        ("-I 1@a:9093", "id@host:port:directory"),
        ("-s -N", "cannot be used with"),
    ] {
        let refusal = format("", options).unwrap_err();
        assert!(refusal.contains(reason), "{options}: {refusal}");
    }
}

#[test]
fn quorum_options_that_agree_with_the_configuration_are_accepted() {
    format("", "--initial-controllers 1@a:9093:x").unwrap();
    format(THREE_VOTERS, "--no-initial-controllers").unwrap();
    format(THREE_VOTERS, "-I 3@c:9093:z,1@a:9093:x,2@b:9093:y").unwrap();
}

#[test]
fn a_sasl_listener_needs_no_jaas_file_yet() {
    for mechanism in ["PLAIN", "GSSAPI"] {
        let listener = "listeners=SASL_PLAINTEXT://127.0.0.1:0";
        format(
            &format!("{listener}\nsasl.enabled.mechanisms={mechanism}"),
            "",
        )
        .unwrap();
    }
}
