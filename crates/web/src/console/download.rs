//! The records of a search as a file for `ottla produce --json`. They are sent while they are read.
//!
//! If records are missing, the last line is `{"incomplete":"REASON"}`, which `ottla produce` reports. If even that line
//! cannot be sent, the response breaks off, so that the browser shows a failed download.

use std::cell::Cell;
use std::io;
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::header::CONTENT_DISPOSITION;
use hyper::{Response, StatusCode};
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::search::Search;
use super::session::Session;
use crate::listener::console::Body;
use crate::listener::content;
use crate::status_page::records::query::Query;
use crate::status_page::url::parameter;

/// Pieces of about 256 KiB that wait for the browser.
const PIECES: usize = 4;
/// How long a browser may take nothing, and how often that is checked.
const STALL_LIMIT: Duration = Duration::from_secs(60);
const STALL_POLL: Duration = Duration::from_millis(5);

enum Piece {
    Records(Bytes),
    /// With the reason why records are missing, if any are.
    End(Option<String>),
}

/// Fails if the command ends before its first record although there may be some.
pub(super) async fn start(
    session: Session,
    query: &str,
    permit: OwnedSemaphorePermit,
) -> Result<Response<Body>, String> {
    let name = parameter(query, "topic").unwrap_or_default();
    let search = Search::from_query(&session, &name, &Query::from_query_string(query))?;
    let line = search.command(&name);
    let ((sender, mut pieces), stop) = (mpsc::channel(PIECES), Shutdown::new());
    let reader = StopsOnDrop(stop.clone());
    spawn::blocking(move || {
        let (_held_to_the_end, output) = (permit, Output(Rc::new(Cell::new(Some(sender)))));
        let outcome = session.run_into(&line, Box::new(output.clone()), &stop, Duration::MAX);
        drop(output.send(Piece::End(outcome.map_or_else(
            |refusal| Some(refusal.to_string()),
            |printed| search.gap.or(printed.gap),
        ))));
    });
    let first = match pieces.recv().await {
        Some(Piece::End(Some(reason))) => return Err(reason),
        first => first,
    };
    let mut is_over = matches!(first, Some(Piece::End(_)));
    let rest = stream::poll_fn(move |context| {
        let _held_to_the_end = &reader;
        pieces.poll_recv(context).map(|piece| {
            is_over |= matches!(piece, Some(Piece::End(_)));
            (piece.is_some() || !is_over).then_some(piece)
        })
    });
    let frames = stream::iter([first]).chain(rest).map(|piece| match piece {
        Some(Piece::Records(bytes)) => Ok(Frame::data(bytes)),
        Some(Piece::End(None)) => Ok(Frame::data(Bytes::new())),
        Some(Piece::End(Some(reason))) => Ok(Frame::data(
            format!("{}\n", json!({ "incomplete": reason })).into(),
        )),
        None => Err(io::Error::from(io::ErrorKind::TimedOut)),
    });
    let mut response = content(StatusCode::OK, "application/x-ndjson", "")
        .map(|_| StreamBody::new(frames).boxed_unsync());
    // The name of a topic has only letters, digits and `._-`.
    if let Ok(file) = format!("attachment; filename=\"{name}.jsonl\"").parse() {
        response.headers_mut().insert(CONTENT_DISPOSITION, file);
    }
    Ok(response)
}

/// Ends a search whose browser has gone, also if it finds nothing to send.
struct StopsOnDrop(Shutdown);

impl Drop for StopsOnDrop {
    fn drop(&mut self) {
        self.0.request();
    }
}

/// The standard output of the command. After a failure it has no sender, so nothing follows a lost piece.
#[derive(Clone)]
struct Output(Rc<Cell<Option<mpsc::Sender<Piece>>>>);

impl Output {
    /// It polls, because the command runs inside the runtime, where tokio refuses to block on a channel.
    fn send(&self, piece: Piece) -> io::Result<()> {
        let sender = self.0.take().ok_or(io::ErrorKind::TimedOut)?;
        let mut waited = Duration::ZERO;
        while sender.capacity() == 0 && !sender.is_closed() && waited < STALL_LIMIT {
            std::thread::sleep(STALL_POLL);
            waited += STALL_POLL;
        }
        sender
            .try_send(piece)
            .map_err(|_| io::ErrorKind::TimedOut)?;
        self.0.set(Some(sender));
        Ok(())
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(Piece::Records(Bytes::copy_from_slice(bytes)))
            .map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
