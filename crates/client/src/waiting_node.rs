//! Asks a node that does not answer what it waits for.
//!
//! A node that has not started answers one request only, which is the first on its connection: OttlaHealth
//! (`network/listener/waiting.rs`). A node that runs but has lost its quorum tells that in the same field.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::Endpoint;
use ottla_protocol::api::{decode_response, encode_request};
use ottla_protocol::declared::ottla_health::OttlaHealthRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::SOFTWARE_NAME;

/// The time for the connection, and again for the answer.
const LIMIT: Duration = Duration::from_millis(400);
/// Maximum size of the answer, bytes.
const MAX_ANSWER: u32 = 64 << 10;

/// What is behind an address that is silent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Silence {
    /// Nothing accepts connections there.
    Unreached,
    /// Something accepts connections, and says no more.
    Unexplained,
    /// A node that waits for this.
    Waiting(String),
}

/// A listener with TLS or a login tells nothing before these, so only one that `is_plaintext` is asked.
pub(super) async fn silence_of(endpoint: &Endpoint, is_plaintext: bool) -> Silence {
    let connected = TcpStream::connect((endpoint.host.as_str(), endpoint.port));
    let Ok(Ok(stream)) = timeout(LIMIT, connected).await else {
        return Silence::Unreached;
    };
    if is_plaintext
        && let Ok(Ok(reason)) = timeout(LIMIT, ask(stream)).await
        && !reason.is_empty()
    {
        return Silence::Waiting(reason);
    }
    Silence::Unexplained
}

async fn ask(mut stream: TcpStream) -> io::Result<String> {
    let request = encode_request(0, 0, SOFTWARE_NAME, &OttlaHealthRequest::default());
    stream
        .write_all(&request.map_err(io::Error::other)?)
        .await?;
    let mut frame = vec![0; stream.read_u32().await?.min(MAX_ANSWER) as usize];
    stream.read_exact(&mut frame).await?;
    let response = decode_response::<OttlaHealthRequest>(&mut Bytes::from(frame), 0);
    Ok(response.map_err(io::Error::other)?.1.waits_for)
}
