//! The HTTP listener for metrics, health checks and information about the broker. It is bound to loopback by default.
//!
//! | path | response |
//! |---|---|
//! | `/metrics` | metrics in Prometheus' text format, compressed with gzip if the client accepts it; `?scope=broker`
//! omits metrics with a series per partition |
//! | `/livez` | 200 while the process runs |
//! | `/readyz`, `/healthz` | 200 if the broker is ready, else 503; lists offline partitions; `?verbose` lists the
//! checks; with `?caught-up` the node must also have been in sync since its start |
//! | `/v1/status/ready` | the same status under Redpanda's path, for the health checks of Compose files |
//! | `/version` | version and build information as JSON |
//! | `/config` | every key with its value and source, without secrets and security settings |
//! | `/` | status pages for people ([`StatusPages`]) |
//! | `/topics/NAME/records`, `/schemas/ID` | records and their schemas |
//! | `/console/...` | forms that change things, if the console is on. It then has logins of its own for all pages |
//!
//! `routes.rs` has the table of all paths, and `access.rs` decides how much a request may see.
//!
//! Connections, header sizes and timeouts are limited. Only the console reads request bodies.
//!
//! hyper parses the requests; for these few routes a framework such as `axum` would add more code than it saves.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_config::{BrokerConfig, Endpoint};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::shutdown::Shutdown;
use ottla_telemetry::Telemetry;
use ottla_telemetry::log::Repeats;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use connections::{Connections, Place};
use login::Login;
use routes::route;
use token::Token;

pub(crate) mod access;
pub(crate) mod connections;
pub(crate) mod console;
pub(crate) mod html;
pub(crate) mod login;
mod routes;
pub(crate) mod short_pages;
mod token;

pub use routes::paths;

/// Maximum size of the request line and headers, bytes. A SASL listener accepts a token or a ticket of 64 KiB, which
/// takes 86 KiB in Base64.
const MAX_HEAD: usize = 104 * 1024;
/// Maximum number of headers.
const MAX_HEADERS: usize = 64;
/// Timeout for receiving the headers of a request, and for the next request on a connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of concurrent scrapes, as each takes memory in proportion to the partitions. Further ones wait.
const MAX_SCRAPES: usize = 2;
/// Maximum number of status pages that are rendered at the same time. Further requests wait.
const MAX_RENDERINGS: usize = 2;
/// Pages may only use the style sheet, script and icon of this listener, so even a name that became markup by mistake
/// could not run anything.
const PAGE_POLICY: &str = "default-src 'none'; connect-src 'self'; img-src 'self'; script-src 'self'; \
    style-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
/// Pause after a failed accept, for example when no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Timeout for the first byte of a connection to a listener with TLS, and for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// Returns the TLS configuration for the next handshake.
pub type Certificates = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// Pages about the broker for people. They are added once the broker has started.
pub trait StatusPages: Send + Sync {
    /// The HTML of the page at `path` with the query string `query`; `None` if the broker is stopping. May block.
    fn render(&self, path: &str, query: &str) -> Option<StatusPage>;

    /// As [`Self::render`], which shows no records, for those of `topic`. The caller has checked who asks for them.
    fn render_records(&self, topic: &str, query: &str) -> Option<StatusPage> {
        self.render(&format!("/topics/{topic}/records"), query)
    }

    /// As [`Self::render`], for a reader who may see records. Such a reader also sees schemas and principals.
    fn render_in_full(&self, path: &str, query: &str) -> Option<StatusPage> {
        match topic_of_records(path) {
            Some(topic) => self.render_records(topic, query),
            None => self.render(path, query),
        }
    }
}

/// What a broker adds to the listener once it has started.
#[derive(Default)]
pub struct Site {
    pub pages: OnceLock<Arc<dyn StatusPages>>,
    /// Set before the pages, if the console is on.
    pub(crate) console: OnceLock<Arc<dyn console::Console>>,
}

/// A page in HTML.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusPage {
    /// Whether what the page is about exists.
    pub is_found: bool,
    /// The document.
    pub html: String,
}

/// A bound listener that does not accept connections yet.
pub struct HttpServer {
    listener: TcpListener,
    certificates: Option<Certificates>,
    token: Option<Token>,
}

impl std::fmt::Debug for HttpServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HttpServer")
            .field("listener", &self.listener)
            .finish_non_exhaustive()
    }
}

/// The sources of the responses.
#[derive(Clone)]
pub struct HttpContext {
    /// Metrics and health checks.
    pub telemetry: Arc<Telemetry>,
    pub site: Arc<Site>,
    /// The configuration with which the broker was started.
    pub config: Arc<BrokerConfig>,
}

/// State shared by all connections.
#[derive(Clone)]
struct SharedContext {
    context: HttpContext,
    scrapes: Arc<Semaphore>,
    renderings: Arc<Semaphore>,
    certificates: Option<Certificates>,
    login: Option<Login>,
    token: Option<Token>,
}

impl HttpServer {
    /// Binds the address of `ottla.http.listener`.
    pub async fn bind(endpoint: &Endpoint) -> io::Result<Self> {
        let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
        for host in endpoint.bind_hosts() {
            bound = TcpListener::bind((host, endpoint.port)).await;
            if bound.is_ok() {
                break;
            }
        }
        Ok(Self {
            listener: bound?,
            certificates: None,
            token: None,
        })
    }

    /// Serves HTTPS with these certificates.
    pub fn with_tls(self, certificates: Certificates) -> Self {
        Self {
            certificates: Some(certificates),
            ..self
        }
    }

    /// Creates the token, if `config` has no password instead. Returns the URL of the status page, with that token.
    pub fn issue_token(&mut self, config: &BrokerConfig) -> io::Result<String> {
        let mut address = self.local_addr()?;
        self.token = Token::new(config, address.port());
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let scheme = if config.is_https() { "https" } else { "http" };
        let query = self.token.as_ref().map(Token::query).unwrap_or_default();
        Ok(format!(
            "{scheme}://{address}{}/{query}",
            config.http_path_prefix()
        ))
    }

    /// The bound address, with the actual port.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves until `shutdown` is requested, which also closes open connections.
    pub async fn serve(self, context: HttpContext, shutdown: Shutdown) {
        if let Ok(address) = self.local_addr() {
            let _ = context.telemetry.http_port.set(address.port());
        }
        let context = SharedContext {
            certificates: self.certificates.clone(),
            login: Login::from_config(&context.config),
            token: self.token.clone(),
            context,
            scrapes: Arc::new(Semaphore::new(MAX_SCRAPES)),
            renderings: Arc::new(Semaphore::new(MAX_RENDERINGS)),
        };
        let connections = Connections::new("http_connections", connections::MAX_CONNECTIONS);
        context.context.telemetry.add(Arc::clone(&connections) as _);
        loop {
            let accepted = tokio::select! {
                () = shutdown.requested() => return,
                accepted = self.accept(&connections) => accepted,
            };
            let Some((stream, place)) = accepted else {
                continue;
            };
            let (context, shutdown) = (context.clone(), shutdown.clone());
            tokio::spawn(async move {
                tokio::select! {
                    () = shutdown.requested() => {}
                    () = place.displaced() => {}
                    () = serve_connection(stream, context, &place) => {}
                }
            });
        }
    }

    pub async fn accept(&self, connections: &Arc<Connections>) -> Option<(TcpStream, Place)> {
        match self.listener.accept().await {
            Ok((stream, peer)) => Some((stream, connections.admit(peer.ip()).await?)),
            Err(error) => {
                static WARNINGS: Repeats = Repeats::new(10_000);
                if let Some(suppressed) = WARNINGS.pass(SystemClock.now()) {
                    ottla_runtime::warn!(%error, suppressed, "HTTP: cannot accept connections");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                None
            }
        }
    }
}

/// An invalid request only ends the client's own connection.
async fn serve_connection(stream: TcpStream, context: SharedContext, place: &Place) {
    let Ok(peer) = stream.peer_addr().map(|it| it.ip().to_canonical()) else {
        return;
    };
    let Some(certificates) = &context.certificates else {
        return serve_requests(Box::new(stream), context, place, peer, false).await;
    };
    match handshake(stream, certificates()).await {
        Ok(Ok(encrypted)) => serve_requests(Box::new(encrypted), context, place, peer, false).await,
        Ok(Err(plain)) => serve_requests(Box::new(plain), context, place, peer, true).await,
        Err(error) => ottla_runtime::debug!(%error, "HTTP: the TLS handshake failed"),
    }
}

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The connection after the TLS handshake, or as it is if the client has not begun one.
pub async fn handshake(
    stream: TcpStream,
    config: Arc<ServerConfig>,
) -> io::Result<Result<TlsStream<TcpStream>, TcpStream>> {
    let shaken = async {
        let mut first = [0];
        stream.peek(&mut first).await?;
        match first {
            [TLS_HANDSHAKE] => TlsAcceptor::from(config).accept(stream).await.map(Ok),
            _ => Ok(Err(stream)),
        }
    };
    tokio::time::timeout(HANDSHAKE_TIMEOUT, shaken).await?
}

/// Serves a connection with the limits on the heads of requests.
pub fn builder() -> Builder {
    let mut builder = Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD)
        .max_headers(MAX_HEADERS);
    builder
}

async fn serve_requests(
    stream: Box<dyn Stream>,
    context: SharedContext,
    place: &Place,
    peer: IpAddr,
    lacks_tls: bool,
) {
    let context = &context;
    let service = service_fn(move |request| async move {
        Ok::<_, Infallible>(route(context, request, place, peer, lacks_tls).await)
    });
    let served = builder()
        .serve_connection(TokioIo::new(stream), service)
        .await;
    if let Err(error) = served {
        ottla_runtime::debug!(%error, "HTTP connection ended");
    }
}

/// Whether the page at `path` has records or their schemas.
pub(crate) fn shows_records(path: &str) -> bool {
    topic_of_records(path).is_some() || path.starts_with("/schemas/")
}

/// The topic whose records are at `path`, as it is written there.
pub(crate) fn topic_of_records(path: &str) -> Option<&str> {
    path.strip_prefix("/topics/")?.strip_suffix("/records")
}

fn page(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = content(status, "text/html; charset=utf-8", body);
    let policy = HeaderValue::from_static(PAGE_POLICY);
    (response.headers_mut()).insert(CONTENT_SECURITY_POLICY, policy);
    // An address can be long, and have what was searched for. With `no-referrer`, forms would not name their origin.
    (response.headers_mut()).insert(REFERRER_POLICY, HeaderValue::from_static("strict-origin"));
    response
}

pub fn content(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

#[cfg(test)]
mod tests;
