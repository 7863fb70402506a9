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
//! | `/config` | every key with its value and source; secrets are hidden, and beyond loopback security settings are left out |
//! | `/` | status pages for people ([`StatusPages`]) |
//! | `/topics/NAME/records`, `/schemas/ID` | records and their schemas, for those whom `record_access.rs` admits |
//! | `/console/...` | forms that change things, if the console is on. It then has logins of its own for all pages |
//!
//! With TLS or a login, a request that lacks them gets only the status of the health checks, which probes need.
//!
//! Connections, header sizes and timeouts are limited. Only the console reads request bodies.
//!
//! hyper parses the requests; for these few routes a framework such as `axum` would add more code than it saves.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT_ENCODING, ALLOW, AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING,
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderMap, HeaderValue, REFERRER_POLICY, VARY,
    WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::log::Repeats;
use super::page::Pieces;
use super::{Telemetry, health};
use crate::clock::{Clock, SystemClock};
use crate::config::{BrokerConfig, Endpoint, docs};
use crate::shutdown::Shutdown;
use crate::version;
use connections::{Connections, Place};
use login::Login;

#[doc(hidden)]
pub mod connections;
#[doc(hidden)]
pub mod console;
#[doc(hidden)]
pub mod html;
#[doc(hidden)]
pub mod login;
#[doc(hidden)]
pub mod record_access;
#[doc(hidden)]
pub mod short_pages;

/// Maximum size of the request line and headers, bytes.
const MAX_HEAD: usize = 16 * 1024;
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
/// A wrong password is answered after this time, which limits the rate of guesses.
#[doc(hidden)]
pub const WRONG_LOGIN_DELAY: Duration = Duration::from_millis(500);
/// The value of `WWW-Authenticate`.
#[doc(hidden)]
pub const CHALLENGE: &str = "Basic realm=\"ottla\", charset=\"UTF-8\"";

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
    /// Only this machine can connect.
    is_loopback: bool,
}

/// What a request lacks to be answered.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MissingProtection {
    Tls,
    Login,
    RightPassword,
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
        })
    }

    /// Serves HTTPS with these certificates.
    pub fn with_tls(self, certificates: Certificates) -> Self {
        Self {
            certificates: Some(certificates),
            ..self
        }
    }

    /// The bound address, with the actual port.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves until `shutdown` is requested, which also closes open connections.
    pub async fn serve(self, context: HttpContext, shutdown: Shutdown) {
        let address = self.local_addr();
        if let Ok(address) = &address {
            let _ = context.telemetry.http_port.set(address.port());
        }
        let context = SharedContext {
            certificates: self.certificates.clone(),
            login: Login::of(&context.config),
            is_loopback: address.is_ok_and(|address| address.ip().to_canonical().is_loopback()),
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

    #[doc(hidden)]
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
#[doc(hidden)]
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The connection after the TLS handshake, or as it is if the client has not begun one.
#[doc(hidden)]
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
#[doc(hidden)]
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

async fn route(
    shared: &SharedContext,
    mut request: Request<Incoming>,
    place: &Place,
    peer: IpAddr,
    lacks_tls: bool,
) -> Response<Either<Body, console::Body>> {
    if let Some(uri) = without_prefix(request.uri(), &shared.context.config.http_path_prefix()) {
        *request.uri_mut() = uri;
    }
    let (lack, path) = (
        lack(shared, request.headers(), lacks_tls),
        request.uri().path(),
    );
    let has_page_login = lack.is_none() && shared.login.is_some();
    let console = shared
        .context
        .telemetry
        .console
        .get()
        .filter(|_| !lacks_tls);
    // The visitors of the console need these files too, and do not have the login of the page.
    if let Some(asset) = asset(path).filter(|_| lack.is_none() || console.is_some()) {
        return asset.map(|body| Either::Left(Either::Left(body)));
    }
    if let Some(console) = console
        && (is_status_page(path) || console::is_its_path(path))
    {
        let arrival = console::Arrival {
            peer,
            has_page_login,
            place,
        };
        match Arc::clone(console).respond(request, arrival).await {
            Ok(response) => return response.map(Either::Right),
            Err(returned) => request = returned,
        }
    }
    place.used(has_page_login);
    let response = match lack {
        None => respond(shared, &request).await,
        Some(lack) => refuse(&shared.context, request.uri(), lack)
            .await
            .map(Either::Left),
    };
    response.map(Either::Left)
}

/// The address without `ottla.http.path.prefix`, if the proxy has left that on.
fn without_prefix(uri: &Uri, prefix: &str) -> Option<Uri> {
    let rest = uri.path_and_query()?.as_str().strip_prefix(prefix)?;
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(match rest.chars().next() {
        Some('/') => rest.parse().ok()?,
        Some('?') | None => format!("/{rest}").parse().ok()?,
        Some(_) => return None,
    });
    Uri::from_parts(parts).ok()
}

fn lack(shared: &SharedContext, headers: &HeaderMap, lacks_tls: bool) -> Option<MissingProtection> {
    if lacks_tls {
        return Some(MissingProtection::Tls);
    }
    let login = shared.login.as_ref()?;
    match headers.get(AUTHORIZATION) {
        None => Some(MissingProtection::Login),
        Some(given) => (!login.accepts(given)).then_some(MissingProtection::RightPassword),
    }
}

/// Answers a request that lacks TLS or the login.
async fn refuse(
    context: &HttpContext,
    uri: &Uri,
    lack: MissingProtection,
) -> Response<Full<Bytes>> {
    if lack == MissingProtection::RightPassword {
        static WARNINGS: Repeats = Repeats::new(10_000);
        if let Some(suppressed) = WARNINGS.pass(SystemClock.now()) {
            ottla_runtime::warn!(suppressed, "HTTP: wrong user or password");
        }
        tokio::time::sleep(WRONG_LOGIN_DELAY).await;
    }
    match (uri.path(), lack) {
        ("/livez", _) => text(StatusCode::OK, "ok\n"),
        ("/readyz" | "/healthz", _) => match ready(context, uri).status() {
            StatusCode::OK => text(StatusCode::OK, "ok\n"),
            status => text(status, "not ready\n"),
        },
        (_, MissingProtection::Tls) => text(
            StatusCode::BAD_REQUEST,
            "this listener uses TLS: begin the address with https://\n",
        ),
        (_, MissingProtection::Login | MissingProtection::RightPassword) => {
            let mut response = text(
                StatusCode::UNAUTHORIZED,
                "a user and its password are needed\n",
            );
            let challenge = HeaderValue::from_static(CHALLENGE);
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            response
        }
    }
}

/// The body of a response: whole, or made while it is sent.
type Body = Either<Full<Bytes>, Pieces>;

async fn respond(shared: &SharedContext, request: &Request<Incoming>) -> Response<Body> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut response = text(
            StatusCode::METHOD_NOT_ALLOWED,
            "only GET and HEAD are allowed\n",
        );
        response
            .headers_mut()
            .insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response.map(Either::Left);
    }
    if request.uri().path() == "/metrics" {
        let gzip = accepts_gzip(request.headers());
        return metrics(shared, !has(request.uri(), "scope=broker"), gzip).await;
    }
    respond_whole(shared, request).await.map(Either::Left)
}

async fn respond_whole(
    shared: &SharedContext,
    request: &Request<Incoming>,
) -> Response<Full<Bytes>> {
    let context = &shared.context;
    match request.uri().path() {
        "/livez" => text(StatusCode::OK, "ok\n"),
        "/readyz" | "/healthz" => ready(context, request.uri()),
        "/v1/status/ready" => {
            let status = ready(context, request.uri()).status();
            let word = if status.is_success() {
                "ready"
            } else {
                "booting"
            };
            content(
                status,
                "application/json",
                format!(r#"{{"status":"{word}"}}"#),
            )
        }
        "/version" => content(StatusCode::OK, "application/json", version::json()),
        "/config" if shared.is_loopback => text(StatusCode::OK, docs::effective(&context.config)),
        "/config" => text(
            StatusCode::OK,
            docs::effective_without_security(&context.config),
        ),
        path if console::is_its_path(path) => match context.config.console() {
            Ok(Some(_)) => page(
                StatusCode::SERVICE_UNAVAILABLE,
                short_pages::starting(context),
            ),
            _ => page(
                StatusCode::FORBIDDEN,
                short_pages::refusal(
                    &context.config,
                    "The console is off",
                    console::HOW_TO_TURN_ON,
                ),
            ),
        },
        path if is_status_page(path) => {
            let (uri, headers) = (request.uri(), request.headers());
            let refusal = record_access::refusal(&context.config, shared.is_loopback, uri, headers);
            if let Some(reason) = refusal
                && shows_records(path)
            {
                let document =
                    short_pages::refusal(&context.config, "Records are not shown here", reason);
                return page(StatusCode::FORBIDDEN, document);
            }
            status_page(
                shared,
                path,
                uri.query().unwrap_or_default(),
                refusal.is_none(),
            )
            .await
        }
        _ => text(
            StatusCode::NOT_FOUND,
            "not found; available: / /metrics /livez /readyz /healthz /version /config\n",
        ),
    }
}

/// Renders the metrics on a blocking thread, because thousands of partitions take many milliseconds.
async fn metrics(shared: &SharedContext, partitions: bool, gzip: bool) -> Response<Body> {
    let telemetry = Arc::clone(&shared.context.telemetry);
    let permit = Arc::clone(&shared.scrapes).acquire_owned().await;
    let rendering = tokio::task::spawn_blocking(move || {
        // Held until the page is complete, even if the client has disconnected.
        let _permit = permit;
        let page = telemetry.scrape(partitions);
        match gzip {
            true => (page.finish_gzip()).map(|packed| Either::Left(Full::from(packed))),
            false => Ok(Either::Right(page.into_pieces())),
        }
    });
    match rendering.await.map_err(io::Error::other).flatten() {
        Ok(page) => {
            let content_type = "text/plain; version=0.0.4; charset=utf-8";
            let mut response = content(StatusCode::OK, content_type, "").map(|_| page);
            let headers = response.headers_mut();
            headers.insert(VARY, HeaderValue::from_static("accept-encoding"));
            if gzip {
                headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            }
            response
        }
        Err(error) => {
            ottla_runtime::error!(%error, "cannot collect metrics");
            text(
                StatusCode::INTERNAL_SERVER_ERROR,
                "cannot collect metrics, see the log\n",
            )
            .map(Either::Left)
        }
    }
}

/// Whether the client accepts gzip.
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).iter();
    let mut encodings = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    encodings.any(|encoding| {
        let mut parts = encoding.split(';').map(str::trim);
        let is_gzip = parts
            .next()
            .is_some_and(|name| name.eq_ignore_ascii_case("gzip"));
        let quality = parts.find_map(|part| part.strip_prefix("q="));
        is_gzip && quality.is_none_or(|q| q.parse().is_ok_and(|q: f32| q > 0.0))
    })
}

/// Whether the query has this parameter.
fn has(uri: &Uri, parameter: &str) -> bool {
    let query = uri.query().unwrap_or_default();
    query.split('&').any(|part| part == parameter)
}

fn ready(context: &HttpContext, uri: &Uri) -> Response<Full<Bytes>> {
    let is_on = |flag: &str| has(uri, flag) || has(uri, &format!("{flag}=true"));
    let (what, is_verbose) = (uri.path().trim_start_matches('/'), is_on("verbose"));
    let running = if context.telemetry.is_running() {
        Ok(())
    } else {
        Err("the broker is not running".to_owned())
    };
    let mut results = vec![("broker", running)];
    results.extend(context.telemetry.health.results());
    if is_on("caught-up") && results.iter().all(|(_, verdict)| verdict.is_ok()) {
        results.extend(context.telemetry.health.catch_up_results());
    }
    let is_ready = results.iter().all(|(_, verdict)| verdict.is_ok());
    let status = if is_ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let warnings = context.telemetry.health.warnings();
    if is_ready && !is_verbose {
        text(status, format!("ok\n{warnings}"))
    } else {
        text(status, warnings + &health::verbose(&results, what))
    }
}

fn is_status_page(path: &str) -> bool {
    let section = path.split('/').nth(1);
    path == "/"
        || matches!(
            section,
            Some("topics" | "groups" | "clients" | "events" | "schemas")
        )
}

/// Whether the page at `path` has records or their schemas.
#[doc(hidden)]
pub fn shows_records(path: &str) -> bool {
    topic_of_records(path).is_some() || path.starts_with("/schemas/")
}

/// The topic whose records are at `path`, as it is written there.
#[doc(hidden)]
pub fn topic_of_records(path: &str) -> Option<&str> {
    path.strip_prefix("/topics/")?.strip_suffix("/records")
}

/// Renders a page on a blocking thread. While the broker starts or stops, there is only a short one.
async fn status_page(
    shared: &SharedContext,
    path: &str,
    query: &str,
    may_see_records: bool,
) -> Response<Full<Bytes>> {
    let Some(pages) = shared.context.telemetry.status_pages.get().cloned() else {
        return page(StatusCode::OK, short_pages::starting(&shared.context));
    };
    let permit = Arc::clone(&shared.renderings).acquire_owned().await;
    let (path, query) = (path.to_owned(), query.to_owned());
    let rendering = tokio::task::spawn_blocking(move || {
        // Held until the page is complete, even if the client has disconnected.
        let _permit = permit;
        match may_see_records {
            true => pages.render_in_full(&path, &query),
            false => pages.render(&path, &query),
        }
    });
    match rendering.await {
        Ok(Some(it)) if it.is_found => page(StatusCode::OK, it.html),
        Ok(Some(it)) => page(StatusCode::NOT_FOUND, it.html),
        Ok(None) => page(StatusCode::OK, short_pages::starting(&shared.context)),
        Err(error) => {
            ottla_runtime::error!(%error, "cannot render the status page");
            text(
                StatusCode::INTERNAL_SERVER_ERROR,
                "cannot render the status page, see the log\n",
            )
        }
    }
}

fn page(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = content(status, "text/html; charset=utf-8", body);
    let policy = HeaderValue::from_static(PAGE_POLICY);
    (response.headers_mut()).insert(CONTENT_SECURITY_POLICY, policy);
    // An address can be long, and have what was searched for. With `no-referrer`, forms would not name their origin.
    (response.headers_mut()).insert(REFERRER_POLICY, HeaderValue::from_static("strict-origin"));
    response
}

/// The files that all pages use.
fn asset(path: &str) -> Option<Response<Full<Bytes>>> {
    let (content_type, body) = match path {
        "/status.css" => ("text/css; charset=utf-8", include_str!("http/status.css")),
        "/status.js" => (
            "text/javascript; charset=utf-8",
            include_str!("http/status.js"),
        ),
        "/status.svg" => ("image/svg+xml", include_str!("http/status.svg")),
        _ => return None,
    };
    Some(content(StatusCode::OK, content_type, body))
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    content(status, "text/plain; charset=utf-8", body)
}

#[doc(hidden)]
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
