//! Faults from which a cluster recovers without its operator, and settings that would split one.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::{fs, io, thread};

use ottla_tests::node::{Node, eventually};

use super::{OTTLA, cluster, create, has, has_voters, healthy, lists, start, write};

/// Passes connections on to a controller listener, unless it is closed.
struct Gate {
    address: String,
    /// The sockets that lead through it; `None` while it is closed.
    sockets: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Gate {
    fn before(target: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let gate = Self {
            address: listener.local_addr().unwrap().to_string(),
            sockets: Arc::new(Mutex::new(Some(Vec::new()))),
        };
        let sockets = Arc::clone(&gate.sockets);
        thread::spawn(move || {
            for outer in listener.incoming().flatten() {
                if let Some(sockets) = &mut *sockets.lock().unwrap()
                    && let Ok(inner) = TcpStream::connect(&target)
                {
                    pass(&outer, &inner);
                    pass(&inner, &outer);
                    sockets.push(outer);
                }
            }
        });
        gate
    }

    fn close(&self) {
        for socket in self.sockets.lock().unwrap().take().unwrap() {
            drop(socket.shutdown(Shutdown::Both));
        }
    }

    fn open(&self) {
        *self.sockets.lock().unwrap() = Some(Vec::new());
    }
}

fn pass(from: &TcpStream, to: &TcpStream) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    drop(to.set_nodelay(true));
    thread::spawn(move || {
        drop(io::copy(&mut from, &mut to));
        drop(to.shutdown(Shutdown::Both));
    });
}

/// Three running nodes with the topic `t`, which reach each other's controller listeners through gates.
fn gated_cluster(settings: &[&str]) -> (Vec<Node>, Vec<Gate>) {
    let mut nodes = Node::voters(OTTLA, 3);
    let before = |node: &Node| Gate::before(node.controller.clone());
    let gates: Vec<_> = nodes.iter().map(before).collect();
    let voter = |(id, gate): (i32, &Gate)| format!("{id}@{}", gate.address);
    let voters: Vec<_> = (1..).zip(&gates).map(voter).collect();
    for (node, gate) in nodes.iter_mut().zip(&gates) {
        node.set(&format!("controller.quorum.voters={}", voters.join(",")));
        node.set(&format!(
            "advertised.listeners=PLAINTEXT://{},CONTROLLER://{}",
            node.address, gate.address
        ));
        settings.iter().for_each(|setting| node.set(setting));
    }
    start(&mut nodes);
    create(&nodes[0], "t", 3);
    (nodes, gates)
}

fn is_left_behind(node: &Node) {
    eventually(|| match node.get("/readyz?verbose") {
        page if page.contains("the voter of this node gets no metadata") => Ok(()),
        page => Err(page),
    });
}

#[test]
fn a_leader_that_accepts_no_connections_is_replaced_and_still_knows_the_metadata() {
    let (nodes, gates) = gated_cluster(&[]);
    let leader = has_voters(&nodes[0], &[1, 2, 3]);
    let (cut, other) = (&nodes[leader], &nodes[(leader + 1) % 3]);
    gates[leader].close();
    is_left_behind(cut);
    create(other, "meanwhile", 2);
    lists(cut, &["t", "meanwhile"]);
    write(other, "a");
    has(cut, &["a"]);
    gates[leader].open();
    cut.ready();
    healthy(cut);
    create(other, "later", 3);
    lists(cut, &["t", "meanwhile", "later"]);
    has(cut, &["a"]);
}

#[test]
fn a_broker_whose_voter_is_behind_the_start_of_the_log_reads_a_snapshot() {
    let (nodes, gates) = gated_cluster(&[
        "metadata.log.max.record.bytes.between.snapshots=300",
        "metadata.log.segment.ms=300",
        "metadata.max.retention.bytes=1",
    ]);
    let index = (has_voters(&nodes[0], &[1, 2, 3]) + 1) % 3;
    let (cut, others) = (&nodes[index], [1, 2].map(|it| &nodes[(index + it) % 3]));
    gates[index].close();
    cut.signal("STOP");
    create(others[0], "meanwhile", 2);
    let names = |node: &Node| {
        let entries = fs::read_dir(node.metadata_dir()).unwrap().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        names.filter(|it| it.ends_with(".log")).collect::<Vec<_>>()
    };
    for other in others {
        lists(other, &["meanwhile"]);
        let last = names(other).into_iter().max();
        eventually(|| match names(other).into_iter().min() {
            first if first > last => Ok(()),
            first => Err(format!("the log still begins with {first:?}")),
        });
    }
    cut.signal("CONT");
    lists(cut, &["t", "meanwhile"]);
    is_left_behind(cut);
    gates[index].open();
    cut.ready();
    healthy(cut);
}

#[test]
fn a_voter_on_an_older_image_of_its_metadata_catches_up() {
    let mut nodes = cluster();
    let leader = has_voters(&nodes[0], &[1, 2, 3]);
    let index = (leader + 1) % 3;
    let (dir, image) = (nodes[index].metadata_dir(), tempfile::tempdir().unwrap());
    let copy = |from: &std::path::Path, to: &std::path::Path| {
        let mut command = std::process::Command::new("cp");
        let status = command.arg("-R").arg(from.join(".")).arg(to).status();
        assert!(status.unwrap().success());
    };
    nodes[index].stop();
    copy(&dir, image.path());
    start(&mut nodes[index..=index]);
    create(&nodes[leader], "later", 3);
    lists(&nodes[index], &["later"]);
    nodes[index].stop();
    fs::remove_dir_all(&dir).unwrap();
    copy(image.path(), &dir);
    start(&mut nodes[index..=index]);
    lists(&nodes[index], &["t", "later"]);
    has_voters(&nodes[index], &[1, 2, 3]);
}

#[test]
fn the_last_node_does_not_wait_for_the_answer_to_a_forwarded_request() {
    let mut nodes = cluster();
    nodes[0].stop();
    nodes[1].stop();
    let last = &nodes[2];
    last.says("the quorum has no leader");
    // CreateTopics v2 for the topic `u`, without a client id.
    let request = [
        &[0, 0, 0, 36, 0, 19, 0, 2, 0, 0, 0, 1, 255, 255][..],
        &[0, 0, 0, 1, 0, 1, b'u', 0, 0, 0, 1, 0, 1],
        &[0; 8],
        &[0, 0, 255, 255, 0],
    ];
    let mut client = TcpStream::connect(&last.address).unwrap();
    io::Write::write_all(&mut client, &request.concat()).unwrap();
    last.signal("TERM");
    let answered = io::copy(&mut client, &mut io::sink()).unwrap();
    assert!(answered > 0, "the client is told to retry");
    assert_eq!(nodes[2].ended(), Some(0));
    let log = nodes[2].log();
    assert!(!log.contains("did not complete"), "{log}");
}

#[test]
fn a_node_with_another_as_its_only_bootstrap_server_is_refused() {
    let mut nodes = [Node::new(OTTLA, 1), Node::new(OTTLA, 2)];
    let first = &nodes[0].controller;
    let setting = format!("controller.quorum.bootstrap.servers={first}");
    for node in &mut nodes {
        node.set(&setting);
        node.start();
    }
    nodes[0].ready();
    assert_eq!(nodes[1].ended(), Some(78));
    nodes[1].says("which is not the controller listener of this node");
}
