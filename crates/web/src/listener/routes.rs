//! The table of all paths, with the access that each one needs, and the responses that need no console.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT_ENCODING, ALLOW, AUTHORIZATION, CONTENT_ENCODING, HeaderMap, HeaderValue, SET_COOKIE,
    VARY, WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode, Uri};
use ottla_config::docs;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_security::sasl::http_login::{CHALLENGE, WRONG_LOGIN_DELAY};
use ottla_telemetry::log::Repeats;
use ottla_telemetry::page::Pieces;
use ottla_telemetry::{health, version};

use super::access::{Access, Credential};
use super::connections::Place;
use super::{HttpContext, SharedContext, access, console, content, page, short_pages};

#[derive(Clone, Copy)]
enum Route {
    Live,
    Ready,
    ReadyAsRedpanda,
    /// A file that all pages use, with its content type.
    Asset(&'static str, &'static str),
    Version,
    Metrics,
    Config,
    Page,
    Records,
    Console,
}

/// A `*` stands for any text. The first match counts, and no other path is served.
const ROUTES: &[(&str, Route)] = &[
    ("/livez", Route::Live),
    ("/readyz", Route::Ready),
    ("/healthz", Route::Ready),
    ("/v1/status/ready", Route::ReadyAsRedpanda),
    (
        "/status.css",
        Route::Asset("text/css; charset=utf-8", include_str!("status.css")),
    ),
    (
        "/status.js",
        Route::Asset("text/javascript; charset=utf-8", include_str!("status.js")),
    ),
    (
        "/status.svg",
        Route::Asset("image/svg+xml", include_str!("status.svg")),
    ),
    ("/version", Route::Version),
    ("/metrics", Route::Metrics),
    ("/config", Route::Config),
    ("/", Route::Page),
    ("/topics", Route::Page),
    ("/topics/*/records", Route::Records),
    ("/topics/*", Route::Page),
    ("/groups", Route::Page),
    ("/groups/*", Route::Page),
    ("/clients", Route::Page),
    ("/clients/connections", Route::Page),
    ("/events", Route::Page),
    ("/schemas/*", Route::Records),
    ("/console", Route::Console),
    ("/console/*", Route::Console),
];

/// The patterns of all paths that the listener serves.
pub fn paths() -> impl Iterator<Item = &'static str> {
    ROUTES.iter().map(|(path, _)| *path)
}

impl Route {
    fn find(path: &str) -> Option<Self> {
        let matches = |pattern: &str| match pattern.split_once('*') {
            Some((start, end)) => path.strip_prefix(start).is_some_and(|it| it.ends_with(end)),
            None => path == pattern,
        };
        let found = ROUTES.iter().find(|(pattern, _)| matches(pattern));
        found.map(|(_, route)| *route)
    }

    fn needs(self) -> Access {
        match self {
            Self::Live | Self::Ready | Self::ReadyAsRedpanda | Self::Asset(..) => Access::Probes,
            Self::Version | Self::Metrics => Access::Totals,
            // Here the console only says that it is off or starting.
            Self::Config | Self::Page | Self::Console => Access::Names,
            Self::Records => Access::Records,
        }
    }
}

pub(super) async fn route(
    shared: &SharedContext,
    mut request: Request<Incoming>,
    place: &Place,
    peer: IpAddr,
    lacks_tls: bool,
) -> Response<Either<Body, console::Body>> {
    if let Some(uri) = without_prefix(request.uri(), &shared.context.config.http_path_prefix()) {
        *request.uri_mut() = uri;
    }
    let route = Route::find(request.uri().path());
    if lacks_tls {
        place.used(false);
        let response = match route {
            Some(probe @ (Route::Live | Route::Ready | Route::ReadyAsRedpanda)) => {
                respond(shared, &request.into_parts().0, probe, Access::Probes).await
            }
            _ => {
                let reason = "this listener uses TLS: begin the address with https://\n";
                text(StatusCode::BAD_REQUEST, reason).map(Either::Left)
            }
        };
        return response.map(Either::Left);
    }
    let token = shared.token.as_ref();
    let in_url = token.filter(|token| token.is_in_url(request.uri()));
    let login = shared
        .login
        .as_ref()
        .zip(request.headers().get(AUTHORIZATION));
    let credential = if login.is_some_and(|(login, given)| login.accepts(given)) {
        Credential::Password
    } else if in_url.is_some() || token.is_some_and(|token| token.is_in_cookie(request.headers())) {
        Credential::Token
    } else {
        Credential::None
    };
    let arrival = console::Arrival {
        peer,
        credential,
        place,
    };
    let mut response = dispatch(shared, request, route, arrival).await;
    if let Some(cookie) = in_url.and_then(|token| token.cookie()) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

/// Lets the console answer for its users, and answers all other requests.
async fn dispatch(
    shared: &SharedContext,
    mut request: Request<Incoming>,
    route: Option<Route>,
    arrival: console::Arrival<'_>,
) -> Response<Either<Body, console::Body>> {
    let console::Arrival {
        credential, place, ..
    } = arrival;
    if let Some(console) = shared.context.site.console.get()
        && matches!(route, Some(Route::Page | Route::Records | Route::Console))
    {
        match Arc::clone(console).respond(request, arrival).await {
            Ok(response) => return response.map(Either::Right),
            Err(returned) => request = returned,
        }
    }
    place.used(credential != Credential::None);
    let (config, head) = (&shared.context.config, request.into_parts().0);
    let access = Access::from_config(config, credential);
    let is_guess = access == Access::Probes && head.headers.contains_key(AUTHORIZATION);
    // The users of the console send their own passwords for the files of its pages.
    if is_guess && !matches!(route, Some(Route::Asset(..))) {
        static WARNINGS: Repeats = Repeats::new(10_000);
        if let Some(suppressed) = WARNINGS.pass(SystemClock.now()) {
            ottla_runtime::warn!(suppressed, "HTTP: wrong user or password");
        }
        tokio::time::sleep(WRONG_LOGIN_DELAY).await;
    }
    let refusal = match route {
        Some(route) if access >= route.needs() => {
            return respond(shared, &head, route, access)
                .await
                .map(Either::Left);
        }
        _ if access == Access::Probes => ask_for_password(),
        Some(route) => forbidden(shared, "Not allowed", route.needs().advice(config)),
        None => text(
            StatusCode::NOT_FOUND,
            "not found; available: / /metrics /livez /readyz /healthz /version /config\n",
        ),
    };
    refusal.map(|body| Either::Left(Either::Left(body)))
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

fn ask_for_password() -> Response<Full<Bytes>> {
    let mut response = text(
        StatusCode::UNAUTHORIZED,
        "a user and its password are needed\n",
    );
    let challenge = HeaderValue::from_static(CHALLENGE);
    response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    response
}

fn forbidden(shared: &SharedContext, title: &str, reason: &str) -> Response<Full<Bytes>> {
    let document = short_pages::refusal(&shared.context.config, title, reason);
    page(StatusCode::FORBIDDEN, document)
}

/// The body of a response: whole, or made while it is sent.
type Body = Either<Full<Bytes>, Pieces>;

/// Answers a request whose `access` is enough for its `route`.
async fn respond(
    shared: &SharedContext,
    request: &Parts,
    route: Route,
    access: Access,
) -> Response<Body> {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        let mut response = text(
            StatusCode::METHOD_NOT_ALLOWED,
            "only GET and HEAD are allowed\n",
        );
        response
            .headers_mut()
            .insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response.map(Either::Left);
    }
    let (context, uri) = (&shared.context, &request.uri);
    let response = match route {
        Route::Live => text(StatusCode::OK, "ok\n"),
        Route::Ready if access >= Access::Names => ready(context, uri),
        // The reasons name partitions.
        Route::Ready => match ready(context, uri).status() {
            StatusCode::OK => text(StatusCode::OK, "ok\n"),
            status => text(status, "not ready\n"),
        },
        Route::ReadyAsRedpanda => {
            let status = ready(context, uri).status();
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
        Route::Asset(content_type, body) => content(StatusCode::OK, content_type, body),
        Route::Version => content(StatusCode::OK, "application/json", version::json()),
        Route::Metrics => return metrics(shared, request, access).await,
        Route::Config => text(
            StatusCode::OK,
            docs::effective_without_security(&context.config),
        ),
        Route::Console => match context.config.console() {
            Ok(Some(_)) => page(
                StatusCode::SERVICE_UNAVAILABLE,
                short_pages::starting(context),
            ),
            _ => forbidden(shared, "The console is off", console::HOW_TO_TURN_ON),
        },
        Route::Page | Route::Records => match (
            route,
            access::refusal_of_records(&context.config, &request.headers),
        ) {
            (Route::Records, Some(reason)) => forbidden(shared, "Not allowed", reason),
            (_, refusal) => {
                status_page(shared, uri, access == Access::Records && refusal.is_none()).await
            }
        },
    };
    response.map(Either::Left)
}

/// Renders the metrics on a blocking thread, because thousands of partitions take many milliseconds.
async fn metrics(shared: &SharedContext, request: &Parts, access: Access) -> Response<Body> {
    let partitions = !has(&request.uri, "scope=broker");
    let gzip = accepts_gzip(&request.headers);
    let telemetry = Arc::clone(&shared.context.telemetry);
    let permit = Arc::clone(&shared.scrapes).acquire_owned().await;
    let rendering = tokio::task::spawn_blocking(move || {
        // Held until the page is complete, even if the client has disconnected.
        let _permit = permit;
        let page = if access >= Access::Names {
            telemetry.scrape(partitions)
        } else {
            telemetry.scrape_without_names()
        };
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
pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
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

/// Renders a page on a blocking thread. While the broker starts or stops, there is only a short one.
async fn status_page(
    shared: &SharedContext,
    uri: &Uri,
    may_see_records: bool,
) -> Response<Full<Bytes>> {
    let Some(pages) = shared.context.site.pages.get().cloned() else {
        return page(StatusCode::OK, short_pages::starting(&shared.context));
    };
    let permit = Arc::clone(&shared.renderings).acquire_owned().await;
    let uri = uri.clone();
    let rendering = tokio::task::spawn_blocking(move || {
        // Held until the page is complete, even if the client has disconnected.
        let _permit = permit;
        let (path, query) = (uri.path(), uri.query().unwrap_or_default());
        if may_see_records {
            pages.render_in_full(path, query)
        } else {
            pages.render(path, query)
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

fn text(status: StatusCode, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    content(status, "text/plain; charset=utf-8", body)
}
