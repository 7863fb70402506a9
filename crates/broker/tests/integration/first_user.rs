//! The ways to the first SCRAM user: `ottla format --add-scram`, and `ottla user add --node-config` for a broker that has
//! already run. The suite `documentation` does the latter in a cluster.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use ottla_broker::server::RunningBroker;
use ottla_config::BrokerConfig;

use crate::support;

const USER: &str = "SCRAM-SHA-512=[name=admin,password=secret]";

/// The exit code and all output of a command that gets a password as its input.
fn ottla(dir: &Path, args: &[&str]) -> (i32, String) {
    let (input, mut password) = std::io::pipe().unwrap();
    password.write_all(b"secret\n").unwrap();
    drop(password);
    let mut command = support::command();
    let command = command
        .args(args)
        .current_dir(dir)
        .stdin(Stdio::from(input));
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[tokio::test]
async fn a_broker_that_has_run_gets_a_user_while_it_is_stopped() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("node.properties"), "log.dirs=data\n").unwrap();
    let add = || {
        ottla(
            dir.path(),
            &["user", "add", "admin", "--node-config", "node.properties"],
        )
    };
    let data = dir.path().join("data");
    let settings = [
        ("log.dirs", data.to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ];
    let start = || RunningBroker::start(BrokerConfig::with_overrides(settings).unwrap());
    assert!(add().0 != 0 && !data.exists());

    let broker = start().await.unwrap();
    let (code, text) = add();
    assert!(code == 75 && text.contains("stop a single node"), "{text}");
    let cluster_id = broker.cluster_id().to_owned();
    broker.stop().await.unwrap();
    let (code, text) = ottla(
        dir.path(),
        &["format", "--config", "node.properties", "--add-scram", USER],
    );
    assert!(code == 1 && text.contains("--node-config"), "{text}");
    assert_eq!(add(), (0, "added admin\n".to_owned()));

    let broker = start().await.unwrap();
    assert_eq!(broker.cluster_id(), cluster_id);
    assert!(broker.metadata().image().scram.get(2, "admin").is_some());
    broker.stop().await.unwrap();
}

#[test]
fn a_start_script_can_format_with_users_again() {
    let dir = tempfile::tempdir().unwrap();
    let format = || {
        ottla(
            dir.path(),
            &["format", "--ignore-formatted", "--add-scram", USER],
        )
    };
    let bootstrap = || std::fs::read(dir.path().join("ottla-data/bootstrap.checkpoint")).unwrap();
    assert_eq!(format().0, 0);
    let first = bootstrap();
    let (code, text) = format();
    assert!(
        code == 0 && text.contains("--add-scram is ignored"),
        "{text}"
    );
    assert_eq!(bootstrap(), first);
}

#[test]
fn voters_are_not_formatted_with_different_cluster_ids() {
    let settings = "controller.quorum.voters=1@a:2,2@b:2,3@c:2\ncontroller.listener.names=CONTROLLER\n\
                    listeners=PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2\n";
    for (node, id, expected) in [
        (1, &[][..], 0),
        (2, &[], 78),
        (2, &["--cluster-id", "shared"], 0),
    ] {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(
            dir.path().join("server.properties"),
            format!("{settings}node.id={node}\n"),
        )
        .unwrap();
        let (code, text) = ottla(
            dir.path(),
            &[&["format", "--add-scram", USER][..], id].concat(),
        );
        assert_eq!(code, expected, "{text}");
        assert_eq!(dir.path().join("ottla-data").exists(), code == 0);
    }
}
