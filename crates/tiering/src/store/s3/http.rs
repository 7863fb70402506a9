//! The HTTP client under `object_store`: hyper with the broker's TLS library, instead of a second client in the binary.
//!
//! Of an error, only the code is passed on, with a hint. The rest may repeat the request, with its key id and token.

use std::error::Error;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{AUTHORIZATION, CONTENT_RANGE, LOCATION, RANGE};
use hyper::{HeaderMap, Method, Response, StatusCode, Uri};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientOptions, CredentialProvider};
use tokio::sync::Notify;
use tokio::time::Sleep;

use super::agent::AgentToken;
use super::connector::{self, Connector};
use super::options::S3Options;
use super::retries::Contacts;
use crate::settings::{S3Settings, is_http_url, is_of_amazon};
use crate::store::StoreError;

/// S3 closes connections that are idle for 20 s.
const IDLE_LIMIT: Duration = Duration::from_secs(15);
/// Bytes of an error that are read.
const MAX_ERROR: usize = 64 << 10;
/// An upload has made progress when the connection takes another piece of this size.
const PIECE: usize = 64 << 10;

/// A pool of connections.
#[derive(Clone, Debug)]
pub(super) struct Http {
    client: Client<HttpsConnector<Connector>, WatchedBody>,
    /// How long a request or its response may make no progress.
    timeout: Duration,
    region: String,
    /// The source of the keys, which has a copy of this client.
    keys: Arc<OnceLock<Weak<dyn CredentialProvider<Credential = AwsCredential>>>>,
    agent_token: Option<AgentToken>,
    /// Only for a command.
    contacts: Option<Arc<Contacts>>,
}

impl Http {
    /// A client for a bucket, and for the source of its keys.
    pub(super) fn new(settings: &S3Settings, options: &S3Options) -> Result<Self, StoreError> {
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_LIMIT)
            .build(connector::with_tls(settings, options)?);
        Ok(Self {
            client,
            timeout: settings.timeout,
            region: settings.region.clone(),
            keys: Arc::default(),
            agent_token: AgentToken::of(settings, options)?,
            contacts: options.is_for_command.then(Arc::default),
        })
    }

    /// Sign redirected requests with these keys.
    pub(super) fn sign_with(&self, keys: &AwsCredentialProvider) {
        self.keys.get_or_init(|| Arc::downgrade(keys));
    }

    /// The request for the `Location` of a temporary redirect, which S3 sends for a new bucket. It has records and a token,
    /// so it goes only to the same host, or from one of Amazon's to another.
    async fn redirected(
        &self,
        mut request: HttpRequest,
        answer: &HeaderMap,
    ) -> Option<HttpRequest> {
        let to: Uri = answer.get(LOCATION)?.to_str().ok()?.parse().ok()?;
        let from = request.uri();
        let is_trusted = from.host() == to.host()
            || [from, &to].iter().all(|uri| is_of_amazon(&uri.to_string()));
        if !is_trusted
            || from.scheme() != to.scheme()
            || !is_http_url(to.to_string().split('?').next()?)
        {
            return None;
        }
        // Requests for the keys have no such header.
        let digest = request
            .headers()
            .get("x-amz-content-sha256")?
            .to_str()
            .ok()?;
        let bytes = (0..digest.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(digest.get(at..at + 2)?, 16).ok());
        let digest: Option<Vec<u8>> = bytes.collect();
        let keys = self.keys.get()?.upgrade()?.get_credential().await.ok()?;
        request.headers_mut().remove(AUTHORIZATION);
        *request.uri_mut() = to;
        let signer = AwsAuthorizer::new(&keys, "s3", &self.region);
        signer.try_authorize(&mut request, digest.as_deref()).ok()?;
        Some(request)
    }

    /// Send a request, and wait for the head of its response.
    async fn send(&self, request: HttpRequest) -> Result<Response<Incoming>, HttpError> {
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
                () = tokio::time::sleep(self.timeout) => return Err(timed_out()),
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
        answer.map_err(|error| described(kind, &error))
    }
}

impl HttpConnector for Http {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(token) = &self.agent_token {
            token.add_to(&mut request);
        }
        let is_of_upload = request.method() == Method::POST
            && (request.uri().query()).is_some_and(|query| query.contains("upload"));
        let has_range = request.headers().contains_key(RANGE);
        let mut answer = self.send(request.clone()).await?;
        if answer.status() == StatusCode::TEMPORARY_REDIRECT
            && let Some(again) = self.redirected(request, answer.headers()).await
        {
            answer = self.send(again).await?;
        }
        let (mut head, body) = answer.into_parts();
        let body = TimedBody {
            body,
            timeout: self.timeout,
            deadline: None,
        };
        if head.status.is_success() && is_of_upload {
            let text = without_false_errors(collect(body).await?);
            return Ok(HttpResponse::from_parts(head, text.into()));
        }
        // rclone answers a range with 200. The library takes only 206, and then checks the range that is named.
        if head.status == StatusCode::OK && has_range && head.headers.contains_key(CONTENT_RANGE) {
            head.status = StatusCode::PARTIAL_CONTENT;
        }
        if head.status.is_success() {
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)));
        }
        let body = collect(body).await.unwrap_or_default();
        let region = head.headers.get("x-amz-bucket-region");
        let mut text = reason(&body, region.and_then(|region| region.to_str().ok()));
        if head.status.is_redirection() {
            if let Some(target) = head
                .headers
                .get(LOCATION)
                .and_then(|it| it.to_str().ok()?.split('?').next())
            {
                text += &format!(
                    " (status {} to {target}, which is not followed)",
                    head.status.as_u16()
                );
            }
            // The library would drop the reason.
            head.status = StatusCode::MISDIRECTED_REQUEST;
        } else if head.status == StatusCode::BAD_REQUEST && text == "RequestTimeout" {
            // S3 has waited too long for the body. The library repeats a request only after the usual status for that.
            head.status = StatusCode::REQUEST_TIMEOUT;
        } else if head.status == StatusCode::NOT_IMPLEMENTED {
            // This does not pass, but the library repeats a request after every status from 500 on.
            head.status = StatusCode::METHOD_NOT_ALLOWED;
        }
        Ok(HttpResponse::from_parts(head, text.into()))
    }
}

fn collect(body: TimedBody) -> Pin<Box<dyn Future<Output = Result<String, HttpError>> + Send>> {
    let collected = Limited::new(body, MAX_ERROR).collect();
    Box::pin(async {
        let all =
            (collected.await).map_err(|error| described(HttpErrorKind::Interrupted, &*error))?;
        Ok(String::from_utf8_lossy(&all.to_bytes()).into_owned())
    })
}

/// S3 can report an error in an answer with the status 200. The library looks for two words in the whole answer, which
/// also has the key of the object. So in an answer that is no error, a letter of each word becomes a reference of XML.
fn without_false_errors(answer: String) -> String {
    match answer.contains("<Error>") || answer.contains("<Error ") {
        true => answer,
        false => (answer.replace("InternalError", "Internal&#69;rror"))
            .replace("SlowDown", "Slow&#68;own"),
    }
}

/// The code in the XML of an error, and what to do about it.
fn reason(body: &str, region: Option<&str>) -> String {
    let element = |name: &str| {
        let (_, rest) = body.split_once(&format!("<{name}>"))?;
        let (text, _) = rest.split_once('<')?;
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '-';
        (text.len() < 64 && text.chars().all(is_word)).then_some(text)
    };
    let code = element("Code").unwrap_or("no code");
    let hint = match (code, element("Region").or(region)) {
        ("NoSuchBucket", _) => "the bucket does not exist".into(),
        ("InvalidAccessKeyId", _) => "the store does not know the access key".into(),
        ("SignatureDoesNotMatch", _) => "the secret key is wrong".into(),
        ("InvalidObjectState", _) => {
            "a rule of the bucket has archived the object: restore it".into()
        }
        (
            "PermanentRedirect" | "TemporaryRedirect" | "AuthorizationHeaderMalformed",
            Some(region),
        ) => {
            format!("the bucket is in the region {region}")
        }
        _ => return code.to_owned(),
    };
    format!("{code} ({hint})")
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
struct TimedBody {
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
        Poll::Ready(Some(Err(timed_out())))
    }
}

/// The library does not repeat a request after an error of this kind, so a silent store costs the timeout only once.
fn timed_out() -> HttpError {
    let error = io::Error::new(io::ErrorKind::TimedOut, "the store does not answer");
    HttpError::new(HttpErrorKind::Unknown, error)
}

/// The error with its innermost cause, which says most.
fn described(kind: HttpErrorKind, error: &(dyn Error + 'static)) -> HttpError {
    let cause = std::iter::successors(Some(error), |error| (*error).source()).last();
    HttpError::new(kind, io::Error::other(cause.unwrap_or(error).to_string()))
}
