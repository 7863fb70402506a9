//! The HTTP client under `object_store`: hyper with the broker's TLS library, instead of a second client in the binary.
//!
//! Of an error, only the code is passed on. The rest may repeat the request, with its key id and token.

use std::error::Error;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::Response;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use tokio::sync::Notify;
use tokio::time::Sleep;

use super::agent::AgentToken;
use super::connector::{self, Connector};
use super::credentials::Credentials;
use super::options::AwsOptions;
use super::retries::{Contacts, is_transient, retried};

/// S3 closes connections that are idle for 20 s.
const IDLE_LIMIT: Duration = Duration::from_secs(15);
/// Bytes of a document that are read. The largest is a page of a listing, with 1,000 escaped keys of up to 1 KiB.
const MAX_DOCUMENT: usize = 16 << 20;
/// An upload has made progress when the connection takes another piece of this size.
const PIECE: usize = 64 << 10;

/// A pool of connections.
#[derive(Clone, Debug)]
pub struct Transport {
    client: Client<HttpsConnector<Connector>, WatchedBody>,
    /// How long a request or its response may make no progress.
    timeout: Duration,
    agent_token: Option<AgentToken>,
    /// Only for a command.
    contacts: Option<Arc<Contacts>>,
}

impl Transport {
    /// A client for a service, and for the source of its keys.
    pub fn new(
        credentials: &Credentials,
        options: &AwsOptions,
        timeout: Duration,
    ) -> Result<Self, String> {
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_LIMIT)
            .build(connector::with_tls(credentials, options)?);
        Ok(Self {
            client,
            timeout,
            agent_token: AgentToken::from_credentials(credentials, options)?,
            contacts: options.is_for_command.then(Arc::default),
        })
    }

    /// Send a request, and wait for the head of its response.
    pub async fn send(&self, mut request: HttpRequest) -> Result<Response<TimedBody>, HttpError> {
        if let Some(token) = &self.agent_token {
            token.add_to(&mut request);
        }
        let progress = Arc::new(Notify::new());
        let to = request.uri().clone();
        let mut answer = pin!(self.client.request(request.map(|body| WatchedBody {
            left: body.content_length(),
            body,
            taken: Bytes::new(),
            progress: Arc::clone(&progress),
        })));
        let answer = loop {
            tokio::select! {
                biased;
                answer = &mut answer => break answer,
                () = progress.notified() => {}
                () = tokio::time::sleep(self.timeout) => {
                    // A broker's next turn tries again, so a silent store costs it the timeout only once.
                    let is_repeated = self.contacts.as_ref().is_some_and(|it| it.note_timeout(&to));
                    let kind = if is_repeated { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
                    return Err(timed_out(kind));
                }
            }
        };
        let has_connected = !answer.as_ref().is_err_and(|error| error.is_connect());
        let is_wrong = (self.contacts.as_ref()).is_some_and(|it| it.note(&to, has_connected));
        // All other requests can be repeated: the keys of objects are never used again.
        let kind = if is_wrong {
            HttpErrorKind::Unknown
        } else {
            HttpErrorKind::Request
        };
        let answer = answer.map_err(|error| described(kind, &error))?;
        Ok(answer.map(|body| TimedBody {
            body,
            timeout: self.timeout,
            deadline: None,
        }))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = self.send(request).await?.into_parts();
        if head.status.is_success() {
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)));
        }
        let body = collect(body).await.unwrap_or_default();
        let code = error_code(&body);
        if is_transient(head.status, code) {
            return Err(retried(head.status, code));
        }
        Ok(HttpResponse::from_parts(head, code.to_owned().into()))
    }
}

/// The text of a document, such as an error or a listing. If it breaks off, the library repeats the request.
pub fn collect(body: TimedBody) -> Pin<Box<dyn Future<Output = Result<String, HttpError>> + Send>> {
    let collected = Limited::new(body, MAX_DOCUMENT).collect();
    Box::pin(async {
        let all = (collected.await).map_err(|error| described(HttpErrorKind::Request, &*error))?;
        Ok(String::from_utf8_lossy(&all.to_bytes()).into_owned())
    })
}

/// The code in the XML of an error.
pub fn error_code(body: &str) -> &str {
    word_in(body, "Code").unwrap_or("no code")
}

/// The content of an element in the XML of an error, if it is a single short word.
pub fn word_in<'a>(body: &'a str, element: &str) -> Option<&'a str> {
    let (_, rest) = body.split_once(&format!("<{element}>"))?;
    let (text, _) = rest.split_once('<')?;
    let text = text.trim();
    let is_word = |c: char| c.is_ascii_alphanumeric() || "-._:".contains(c);
    (text.len() < 64 && text.chars().all(is_word)).then_some(text)
}

/// The body of a request, which tells when the connection takes more of it.
#[derive(Debug)]
struct WatchedBody {
    body: HttpRequestBody,
    /// Bytes of `body` that are not passed on yet.
    taken: Bytes,
    /// The number of all bytes that are not.
    left: usize,
    progress: Arc<Notify>,
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        while self.taken.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)?) {
                Some(frame) => self.taken = frame.into_data().unwrap_or_default(),
                None => return Poll::Ready(None),
            }
        }
        let len = self.taken.len().min(PIECE);
        self.left -= len;
        self.progress.notify_one();
        Poll::Ready(Some(Ok(Frame::data(self.taken.split_to(len)))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left as u64)
    }
}

/// The body of a response, which fails when nothing of it arrives for too long.
pub struct TimedBody {
    body: Incoming,
    timeout: Duration,
    /// Set while the reader waits.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl Body for TimedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            self.deadline = None;
            let cut = |error| described(HttpErrorKind::Interrupted, &error);
            return Poll::Ready(frame.map(|frame| frame.map_err(cut)));
        }
        let timeout = self.timeout;
        let deadline = (self.deadline).get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        ready!(deadline.as_mut().poll(context));
        Poll::Ready(Some(Err(timed_out(HttpErrorKind::Timeout))))
    }
}

fn timed_out(kind: HttpErrorKind) -> HttpError {
    let error = io::Error::new(io::ErrorKind::TimedOut, "the store does not answer");
    HttpError::new(kind, error)
}

/// The error with its innermost cause, which says most.
fn described(kind: HttpErrorKind, error: &(dyn Error + 'static)) -> HttpError {
    HttpError::new(kind, io::Error::other(crate::error::root_cause(error)))
}
