//! A removed user, a changed password and a revoked delegation token end the connections that have used them.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::net::SocketAddr;
use std::time::Duration;

use ottla_protocol::messages::{CreateDelegationTokenRequest, FetchRequest, MetadataRequest};
use ottla_tests::client::{Client, fetch_request};
use ottla_tests::node::{Node, eventually};
use ottla_tests::port::Port;

use super::delegation_tokens::{expire, with_scram, with_token};
use super::sasl::ask;

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");

/// Starts these nodes with a further listener for SCRAM, and returns its ports.
fn start(nodes: &mut [Node]) -> Vec<Port> {
    let ports = Vec::from_iter(nodes.iter().map(|_| Port::reserve()));
    for (node, port) in nodes.iter_mut().zip(&ports) {
        node.set(&format!(
            "listeners=PLAINTEXT://{},CONTROLLER://{},SASL_PLAINTEXT://{}",
            node.address, node.controller, port.address
        ));
        node.set("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT");
        node.set("sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512");
        node.set("delegation.token.secret.key=secret");
        node.start();
    }
    nodes.iter().for_each(Node::ready);
    ports
}

/// Waits until the node knows the password.
async fn log_in(addr: SocketAddr, user: &str, password: &str) -> Client {
    for _ in 0..300 {
        let (client, answer) = with_scram(addr, user, password, "").await;
        if answer.error_code == 0 {
            return client;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("{user} cannot log in");
}

#[tokio::test]
async fn every_node_closes_the_idle_connections_of_one_user() {
    let mut nodes = Node::voters(OTTLA, 3);
    let ports = start(&mut nodes);
    for user in ["alice", "bob"] {
        eventually(|| nodes[0].ask(&format!("user add {user} -m SCRAM-SHA-256"), "leaked\n"));
    }
    let mut bob = log_in(ports[1].address, "bob", "leaked").await;
    for (password, command) in [("leaked", "user add alice"), ("fresh", "user remove alice")] {
        let mut open = Vec::new();
        for port in &ports {
            open.push((port.address, log_in(port.address, "alice", password).await));
        }
        nodes[0].ask(command, "fresh\n").unwrap();
        for (addr, mut client) in open {
            assert_eq!(client.receive_raw().await, None, "{command}");
            assert_eq!(
                with_scram(addr, "alice", password, "").await.1.error_code,
                58
            );
        }
        ask(&mut bob).await;
    }
}

#[tokio::test]
async fn a_token_ends_with_its_revocation_or_with_its_owner() {
    let mut nodes = [Node::new(OTTLA, 1)];
    let ports = start(&mut nodes);
    let (node, addr) = (&nodes[0], ports[0].address);
    node.ask("user add alice -m SCRAM-SHA-256", "p\n").unwrap();
    let mut alice = log_in(addr, "alice", "p").await;
    let create = CreateDelegationTokenRequest::default().with_max_lifetime_ms(-1);
    let kept = alice.call(3, &create).await;
    let (mut other, _) = with_token(addr, &kept).await;
    for period_ms in [-1, 0, 60_000] {
        let token = alice.call(3, &create).await;
        let (mut client, _) = with_token(addr, &token).await;
        ask(&mut client).await;
        assert_eq!(expire(&mut alice, &token, period_ms).await, 0);
        assert_eq!(client.receive_raw().await, None, "{period_ms}");
        ask(&mut other).await;
    }
    node.ask("user remove alice", "").unwrap();
    assert_eq!(other.receive_raw().await, None);
    assert_eq!(with_token(addr, &kept).await.1.error_code, 58);
}

#[tokio::test]
async fn a_waiting_fetch_and_the_requests_behind_it_get_nothing() {
    let mut nodes = [Node::new(OTTLA, 1)];
    let ports = start(&mut nodes);
    let node = &nodes[0];
    node.ask("topic create t -p 1", "").unwrap();
    node.ask("user add alice -m SCRAM-SHA-256", "p\n").unwrap();
    let mut alice = log_in(ports[0].address, "alice", "p").await;
    let fetch: FetchRequest = fetch_request("t", &[(0, 0)], 1000)
        .with_min_bytes(1)
        .with_max_wait_ms(600_000);
    alice.send(11, &fetch).await;
    alice.send(9, &MetadataRequest::default()).await;
    node.ask("user remove alice", "").unwrap();
    node.ask("produce t", "secret\n").unwrap();
    assert_eq!(alice.receive_raw().await, None);
}

#[test]
fn a_user_with_both_mechanisms_changes_its_own_password_and_removes_itself() {
    let mut nodes = [Node::new(OTTLA, 1)];
    let ports = start(&mut nodes);
    let dir = tempfile::tempdir().unwrap();
    for bits in [256, 512] {
        nodes[0]
            .ask(&format!("user add admin -m SCRAM-SHA-{bits}"), "old\n")
            .unwrap();
    }
    let open = std::mem::replace(&mut nodes[0].address, ports[0].address.to_string());
    let run = |bits: i32, password: &str, line: &str| {
        let file = dir.path().join("client.properties");
        let login = format!(
            "security.protocol=sasl_plaintext\nsasl.mechanisms=SCRAM-SHA-{bits}\nsasl.username=admin\nsasl.password={password}"
        );
        std::fs::write(&file, login).unwrap();
        nodes[0].ask(
            &format!("{line} --command-config {}", file.display()),
            "new\n",
        )
    };
    assert_eq!(
        run(256, "old", "user add admin").unwrap().trim(),
        "added admin"
    );
    for bits in [256, 512] {
        assert!(run(bits, "old", "user list").is_err() && run(bits, "new", "user list").is_ok());
    }
    run(256, "new", "user add second").unwrap();
    let users = run(256, "new", "user list").unwrap();
    let second = users.lines().find(|line| line.starts_with("second"));
    assert!(second.unwrap().ends_with(" SCRAM-SHA-256"), "{users}");
    run(256, "new", "user remove second").unwrap();
    assert_eq!(
        run(256, "new", "user remove admin").unwrap().trim(),
        "removed admin"
    );
    nodes[0].address = open;
    assert_eq!(nodes[0].ask("user list --json", "").unwrap(), "");
}
