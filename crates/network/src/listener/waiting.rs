//! A listener of a node that has not started yet, because it waits for its quorum.
//!
//! It tells the commands what the node waits for (`client/waiting_node.rs`). It reads nothing from any other connection,
//! and keeps that for the broker, as the kernel's backlog would.

use std::convert::Infallible;
use std::time::Duration;

use ottla_protocol::api::encode_response;
use ottla_protocol::declared::ottla_health::{OttlaHealthRequest, OttlaHealthResponse};
use ottla_protocol::kafka_protocol::protocol::Request;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{ACCEPT_PAUSE, Listener};

/// Maximum number of connections that are kept. Beyond it the oldest is closed, and its client connects again.
const MAX_KEPT: usize = 128;
/// How long the first bytes of a connection are waited for.
const FIRST_BYTES: Duration = Duration::from_millis(100);
/// Maximum size of the question, bytes.
const MAX_QUESTION: usize = 64;

impl Listener {
    /// Answer with `reason` until the future is dropped.
    pub async fn explain_wait(&mut self, reason: &(dyn Fn() -> String + Sync)) -> Infallible {
        loop {
            let Ok(accepted) = self.socket.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            if self.kept.len() == MAX_KEPT {
                self.kept.pop_front();
            }
            self.kept.push_back(accepted);
            if let Some((stream, _)) = self.kept.back()
                && let Ok(Some((len, correlation_id))) =
                    timeout(FIRST_BYTES, question(stream)).await
                && let Some((stream, _)) = self.kept.pop_back()
            {
                let _unless_gone =
                    timeout(FIRST_BYTES, answer(stream, len, correlation_id, reason())).await;
            }
        }
    }
}

/// The size and the correlation id of the first request, if that is the question.
async fn question(stream: &TcpStream) -> Option<(usize, i32)> {
    let mut bytes = [0; MAX_QUESTION];
    let len = stream.peek(&mut bytes).await.ok()?;
    let [_, _, _, _, key_high, key_low, 0, 0, a, b, c, d, ..] = bytes[..len] else {
        return None;
    };
    let is_question = i16::from_be_bytes([key_high, key_low]) == OttlaHealthRequest::KEY;
    is_question.then_some((len, i32::from_be_bytes([a, b, c, d])))
}

async fn answer(
    mut stream: TcpStream,
    len: usize,
    correlation_id: i32,
    waits_for: String,
) -> Option<()> {
    // Closing a connection with unread bytes would reset it, and could lose the answer.
    stream
        .read_exact(&mut [0; MAX_QUESTION][..len])
        .await
        .ok()?;
    let response = OttlaHealthResponse {
        waits_for,
        ..Default::default()
    };
    let frame = encode_response(OttlaHealthRequest::KEY, 0, correlation_id, &response).ok()?;
    stream.write_all(&frame).await.ok()
}
