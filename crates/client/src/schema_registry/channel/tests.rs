use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::Value;

use super::*;
use crate::schema_registry::RegistryClient;

/// What a node does after it has read a request.
#[derive(Clone, Copy, PartialEq)]
enum Step {
    Answer,
    AnswerAndClose,
    Close,
}

/// A node of a registry that follows a script, on one connection at a time.
struct Node {
    url: String,
    requests: mpsc::Receiver<String>,
}

impl Node {
    fn start(script: &'static [Step]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, requests) = mpsc::channel();
        std::thread::spawn(move || {
            let mut steps = script.iter().peekable();
            let mut number = 0;
            while steps.peek().is_some() {
                let (stream, _) = listener.accept().unwrap();
                number += 1;
                let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
                while let Some(first) = lines.next() {
                    lines.find(String::is_empty);
                    let method = first.split(' ').next().unwrap();
                    sender.send(format!("{method} on {number}")).unwrap();
                    let step = *steps.next().unwrap();
                    if step != Step::Close {
                        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
                        (&stream).write_all(response).unwrap();
                    }
                    if step != Step::Answer {
                        break;
                    }
                }
            }
        });
        Self { url, requests }
    }

    /// The method of each request so far, with the number of its connection.
    fn requests(&self) -> Vec<String> {
        self.requests.try_iter().collect()
    }
}

fn client(urls: &[&str]) -> RegistryClient {
    RegistryClient::new(&urls.join(","), None, &|| Err("no TLS".to_owned())).unwrap()
}

fn succeeds(client: &RegistryClient, method: Method) -> bool {
    client.call(method, "/subjects/s", &Value::Null).is_ok()
}

#[tokio::test]
async fn requests_from_within_a_runtime_share_a_connection() {
    let node = Node::start(&[Step::Answer; 3]);
    let client = client(&[&node.url]);
    for method in [Method::GET, Method::POST, Method::GET] {
        assert!(succeeds(&client, method));
    }
    assert_eq!(node.requests(), ["GET on 1", "POST on 1", "GET on 1"]);
}

#[test]
fn a_connection_that_the_node_closes_is_replaced() {
    let node = Node::start(&[
        Step::AnswerAndClose,
        Step::Answer,
        Step::Close,
        Step::Answer,
    ]);
    let client = client(&[&node.url]);
    for method in [Method::GET, Method::PUT, Method::POST] {
        assert!(succeeds(&client, method));
    }
    assert_eq!(
        node.requests(),
        ["GET on 1", "PUT on 2", "POST on 2", "POST on 3"]
    );
}

#[test]
fn a_connection_that_was_idle_for_long_is_replaced() {
    let node = Node::start(&[Step::Answer; 2]);
    let client = client(&[&node.url]);
    assert!(succeeds(&client, Method::GET));
    let mut idle = client.idle.lock().unwrap();
    let (_, channel) = idle.as_mut().unwrap();
    channel.kept.as_mut().unwrap().1 = Instant::now();
    drop(idle);
    assert!(succeeds(&client, Method::GET));
    assert_eq!(node.requests(), ["GET on 1", "GET on 2"]);
}

#[test]
fn a_deletion_that_may_have_arrived_is_not_sent_again() {
    let first = Node::start(&[Step::Answer, Step::Close, Step::Close]);
    let second = Node::start(&[Step::Answer]);
    let client = client(&[&first.url, &second.url]);
    assert!(succeeds(&client, Method::GET));
    let error = client.call(Method::DELETE, "/subjects/s", &Value::Null);
    let error = error.unwrap_err().to_string();
    assert!(
        error.ends_with("The deletion may still take effect"),
        "{error}"
    );
    assert!(succeeds(&client, Method::GET));
    assert_eq!(first.requests(), ["GET on 1", "DELETE on 2", "GET on 3"]);
    assert_eq!(second.requests(), ["GET on 1"]);
}

#[test]
fn a_deletion_passes_over_a_node_that_is_down() {
    // A port that is bound but does not listen refuses connections, and no other test can take it.
    let down = tokio::net::TcpSocket::new_v4().unwrap();
    down.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let node = Node::start(&[Step::Answer]);
    let client = client(&[&down.local_addr().unwrap().to_string(), &node.url]);
    assert!(succeeds(&client, Method::DELETE));
    assert_eq!(node.requests(), ["DELETE on 1"]);
}
