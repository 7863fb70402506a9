//! The HTTP client under `object_store`: hyper with the broker's TLS library, instead of a second client in the binary.
//!
//! Of an error, only the code is passed on, with a hint. The rest may repeat the request, with its key id and token.

use std::error::Error;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::StatusCode;
use hyper::body::{Body, Frame, Incoming};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector as TcpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use tokio::time::Sleep;

use crate::settings::S3Settings;
use crate::store::StoreError;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// S3 closes connections that are idle for 20 s.
const IDLE_LIMIT: Duration = Duration::from_secs(15);
/// Bytes of an error that are read.
const MAX_ERROR: usize = 64 << 10;

/// A pool of connections.
#[derive(Clone, Debug)]
pub(super) struct Http {
    client: Client<HttpsConnector<TcpConnector>, HttpRequestBody>,
    /// For a request up to the head of its response, and for the body of that.
    timeout: Duration,
}

impl Http {
    /// A client that trusts the certificates of the system.
    pub(super) fn new(settings: &S3Settings) -> Result<Self, StoreError> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| StoreError::Failed(error.to_string()))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = TcpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_LIMIT));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_LIMIT)
            .build(connector);
        let timeout = settings.timeout;
        Ok(Self { client, timeout })
    }
}

impl HttpConnector for Http {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let answer = tokio::time::timeout(self.timeout, self.client.request(request)).await;
        let answer = answer.map_err(|_| timed_out())?;
        // All requests can be repeated: the keys of objects are never used again.
        let answer = answer.map_err(|error| described(HttpErrorKind::Request, &error))?;
        let (mut head, body) = answer.into_parts();
        let body = TimedBody {
            body,
            deadline: Box::pin(tokio::time::sleep(self.timeout)),
        };
        if head.status.is_success() {
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)));
        }
        let body = collect_error(body).await;
        let region = head.headers.get("x-amz-bucket-region");
        let text = reason(&body, region.and_then(|region| region.to_str().ok()));
        if head.status.is_redirection() {
            // The library would drop the reason.
            head.status = StatusCode::MISDIRECTED_REQUEST;
        }
        Ok(HttpResponse::from_parts(head, text.into()))
    }
}

fn collect_error(body: TimedBody) -> Pin<Box<dyn Future<Output = String> + Send>> {
    let collected = Limited::new(body, MAX_ERROR).collect();
    Box::pin(async {
        let bytes = collected.await.map(|all| all.to_bytes());
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    })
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
        ("PermanentRedirect" | "AuthorizationHeaderMalformed", Some(region)) => {
            format!("the bucket is in the region {region}")
        }
        _ => return code.to_owned(),
    };
    format!("{code} ({hint})")
}

/// The body of a response, which fails at a deadline.
struct TimedBody {
    body: Incoming,
    deadline: Pin<Box<Sleep>>,
}

impl Body for TimedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            let cut = |error| described(HttpErrorKind::Interrupted, &error);
            return Poll::Ready(frame.map(|frame| frame.map_err(cut)));
        }
        ready!(self.deadline.as_mut().poll(context));
        Poll::Ready(Some(Err(timed_out())))
    }
}

fn timed_out() -> HttpError {
    let error = io::Error::new(io::ErrorKind::TimedOut, "the store does not answer");
    HttpError::new(HttpErrorKind::Timeout, error)
}

/// The error with its innermost cause, which says most.
fn described(kind: HttpErrorKind, error: &(dyn Error + 'static)) -> HttpError {
    let cause = std::iter::successors(Some(error), |error| (*error).source()).last();
    HttpError::new(kind, io::Error::other(cause.unwrap_or(error).to_string()))
}
