//! Nodes and mirrors with certificates or passwords that the other side does not accept.

use std::fs;

use ottla_runtime::clock::{Clock, SystemClock};
use ottla_security::tls::TrialCertificates;
use ottla_tests::node::{Node, eventually};

use super::{OTTLA, create, has, healthy, start, write};

/// Wait until the command and the page of `node` both have all these words. Returns what the command prints.
pub(super) fn shows(node: &Node, words: &[&str]) -> String {
    eventually(|| {
        let printed = node
            .ask("cluster status --verbose", "")
            .unwrap_or_else(|it| it);
        for text in [&printed, &node.get("/")] {
            if !words.iter().all(|it| text.contains(it)) {
                return Err(text.clone());
            }
        }
        Ok(printed)
    })
}

#[test]
fn a_certificate_waits_until_the_other_nodes_trust_its_ca() {
    let hosts = ["127.0.0.1".to_owned()];
    let make = || TrialCertificates::new(&hosts, "alice", SystemClock.now()).unwrap();
    let [old, new] = [make(), make()];
    let dir = tempfile::tempdir().unwrap();
    let put = |name: &str, id: i32, text: &str| {
        let path = dir.path().join(format!("{name}-{id}.pem"));
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let both = old.ca.clone() + &new.ca;
    let mut nodes = Node::voters(OTTLA, 3);
    for node in &mut nodes {
        let keys = put("keys", node.id, &old.broker);
        let trusted = put(
            "trusted",
            node.id,
            if node.id == 3 { &old.ca } else { &both },
        );
        node.set("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL");
        node.set("ssl.keystore.type=PEM");
        node.set("ssl.truststore.type=PEM");
        node.set(&format!("ssl.keystore.location={keys}"));
        node.set(&format!("ssl.truststore.location={trusted}"));
    }
    start(&mut nodes);
    nodes.iter().for_each(|node| node.says("kafka="));

    put("keys", 1, &new.broker);
    nodes[0].signal("HUP");
    put("trusted", 2, &new.ca);
    nodes[1].signal("HUP");
    let words = [
        "keys-1.pem: controller 3 would refuse",
        "trusted-2.pem: ",
        "Do not restart",
    ];
    shows(&nodes[2], &words);
    create(&nodes[0], "t", 3);

    put("trusted", 2, &both);
    put("trusted", 3, &both);
    eventually(|| {
        nodes.iter().for_each(|node| node.signal("HUP"));
        let printed = nodes[2].ask("cluster status --verbose", "")?;
        (!printed.contains("certificate"))
            .then_some(())
            .ok_or(printed)
    });
}

#[test]
fn a_node_whose_principal_is_denied_is_named_and_not_taken_for_a_client() {
    let login = |user| {
        format!(
            "listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=\"{user}\" password=\"p\" user_node=\"p\" user_other=\"p\";"
        )
    };
    let mut nodes = Node::voters(OTTLA, 3);
    for node in &mut nodes {
        node.set("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT");
        node.set("sasl.enabled.mechanisms=PLAIN");
        node.set("sasl.mechanism.controller.protocol=PLAIN");
        node.set("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        node.set("super.users=User:node;User:ANONYMOUS");
        node.set(&login("node"));
    }
    start(&mut nodes);
    create(&nodes[0], "t", 3);
    nodes[2].stop();
    nodes[2].set(&login("other"));
    nodes[2].start();
    let words = ["denies the requests of node 3", "Look at node 3 first"];
    let printed = shows(&nodes[0], &words);
    assert!(!printed.contains("denied to client"), "{printed}");
}

#[test]
fn a_node_with_a_wrong_password_is_named_and_not_taken_for_a_client() {
    let login = |password| {
        format!(
            "listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=\"node\" password=\"{password}\" user_node=\"right\";"
        )
    };
    let mut nodes = Node::voters(OTTLA, 3);
    for node in &mut nodes {
        node.set("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT");
        node.set("sasl.enabled.mechanisms=PLAIN");
        node.set("sasl.mechanism.controller.protocol=PLAIN");
        node.set(&login("right"));
    }
    start(&mut nodes);
    create(&nodes[0], "t", 3);
    nodes[2].stop();
    nodes[2].set(&login("wrong"));
    nodes[2].start();
    let words = [
        "ode 3 cannot log in to controller",
        "Look at node 3 first",
        "lients can read and write",
    ];
    let printed = shows(&nodes[0], &words);
    assert!(
        !printed.contains("not running") && !printed.contains("logins of"),
        "{printed}"
    );

    nodes[2].kill();
    nodes[2].set(&login("right"));
    nodes[2].start();
    healthy(&nodes[0]);
}

#[test]
fn a_mirror_keeps_its_settings_while_their_file_is_broken() {
    let mut source = Node::new(OTTLA, 1).started();
    source.ask("produce t", "a\n").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("old.properties");
    let settings = format!("bootstrap.servers={}", source.address);
    fs::write(&file, &settings).unwrap();
    let config = format!("ottla.mirror.old.config={}", file.display());
    let mirror = Node::new(OTTLA, 1)
        .with(&[&config, "ottla.mirror.old.topics=t"])
        .started();
    has(&mirror, &["a"]);

    fs::write(&file, "").unwrap();
    source.stop();
    shows(&mirror, &["bootstrap.servers is missing"]);
    source.start();
    write(&source, "b");
    has(&mirror, &["a", "b"]);
    shows(&mirror, &["old.properties stay in use"]);
    fs::write(&file, &settings).unwrap();
    eventually(|| {
        let printed = mirror.ask("cluster status --verbose", "")?;
        (!printed.contains("old.properties"))
            .then_some(())
            .ok_or(printed)
    });
}
