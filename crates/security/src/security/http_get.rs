//! A GET request, with TLS for `https:`, through proxies and along redirects. A request with a secret follows no redirect. A
//! [`Connection`] makes any other requests, but only directly.

mod abrupt_end;
mod connection;
mod proxy;
mod tunnel;
mod url;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ::url::form_urlencoded;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::{
    ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, LOCATION, PROXY_AUTHORIZATION, USER_AGENT,
};
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use self::abrupt_end::AbruptEnd;
pub use self::connection::Connection;
pub(super) use self::proxy::Proxies;
use self::proxy::{Protocol, Proxy, Route};
use self::url::Target;
use crate::config::Password;
use crate::security::tls::Refusal;

/// Largest body, bytes.
const MAX_BODY: usize = 1024 * 1024;
/// Most redirects, as in Java.
const MAX_REDIRECTS: usize = 20;
/// The time for an answer through a proxy that is optional.
const OPTIONAL_PROXY_LIMIT: Duration = Duration::from_secs(5);

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// There is no connection.
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    /// The TLS handshake failed.
    #[error(
        "the TLS handshake failed: {0}; certificates are checked with the truststore in the JAAS configuration, \
         or else those of the system"
    )]
    Tls(io::Error),
    /// The server did not answer with what was asked for.
    #[error("the server answered {0}")]
    Status(StatusCode),
    /// The answer broke off or is no HTTP.
    #[error("no valid answer: {0}")]
    Answer(Box<dyn std::error::Error + Send + Sync>),
    /// A redirect is not followed.
    #[error("the server redirects {0}")]
    Redirect(String),
    /// There is no answer through the proxy.
    #[error("{0}")]
    Proxy(String),
}

/// A request with a secret in it.
pub(super) struct Confidential {
    pub(super) authorization: Option<Password>,
    /// The body of a POST request. Without one, the method is GET.
    pub(super) form: Option<String>,
}

/// The header `Authorization` for a user and a password.
pub(super) fn basic(user: &str, password: &str) -> Password {
    let login = STANDARD.encode(format!("{user}:{password}"));
    Password::new(format!("Basic {login}"))
}

/// The body of a form with these fields.
pub(super) fn form(fields: &[(&str, impl AsRef<str>)]) -> String {
    let mut body = form_urlencoded::Serializer::new(String::new());
    body.extend_pairs(fields).finish()
}

/// What a server has said.
#[derive(Debug)]
enum Answer {
    /// Only the answer to a confidential request can have another status than 200.
    Body(StatusCode, Bytes),
    /// With the `Location`.
    Redirect(String),
}

impl From<hyper::Error> for HttpError {
    fn from(error: hyper::Error) -> Self {
        Self::Answer(error.into())
    }
}

/// The body at `url`. `tls` is for `https:` addresses; `None` if no certificate is trusted.
pub(super) async fn get(
    url: &Uri,
    tls: Option<&Arc<ClientConfig>>,
    proxies: &Proxies,
) -> Result<Bytes, HttpError> {
    let invalid = || HttpError::Connect(io::ErrorKind::InvalidInput.into());
    let mut target = Target::new(url).ok_or_else(invalid)?;
    for _ in 0..=MAX_REDIRECTS {
        let location = match ask_by(proxies.route(&target), &target, None, tls).await? {
            Answer::Body(_, body) => return Ok(body),
            Answer::Redirect(location) => location,
        };
        target = match target.resolve(&location) {
            Some(next) if target.may_redirect_to(&next) => next,
            Some(next) => {
                let to = format!("to http://{}, which is not encrypted", next.authority());
                return Err(HttpError::Redirect(to));
            }
            None => return Err(HttpError::Redirect("to no http: or https: address".into())),
        };
    }
    let endless = format!("on and on: there are more than {MAX_REDIRECTS} redirects");
    Err(HttpError::Redirect(endless))
}

/// The status and the body of the answer to a request. A redirect is an error, because it would get the secret too.
pub(super) async fn send(
    url: &Uri,
    secret: &Confidential,
    tls: Option<&Arc<ClientConfig>>,
    proxies: &Proxies,
) -> Result<(StatusCode, Bytes), HttpError> {
    let target = Target::new(url).ok_or(HttpError::Connect(io::ErrorKind::InvalidInput.into()))?;
    match ask_by(proxies.route(&target), &target, Some(secret), tls).await? {
        Answer::Body(status, body) => Ok((status, body)),
        Answer::Redirect(_) => Err(HttpError::Redirect(
            "the request, but a secret is sent only to the URL in the settings".to_owned(),
        )),
    }
}

async fn ask_by(
    route: Route,
    target: &Target,
    secret: Option<&Confidential>,
    tls: Option<&Arc<ClientConfig>>,
) -> Result<Answer, HttpError> {
    let through = async |proxy: &Proxy| {
        let asked = ask(Some(proxy), target, secret, tls).await;
        asked.map_err(|error| format!("through the proxy {proxy}: {error}"))
    };
    let failure = match route {
        Route::Direct => return ask(None, target, secret, tls).await,
        Route::Through(proxy) => return through(&proxy).await.map_err(HttpError::Proxy),
        Route::Preferably(Err(invalid)) => invalid.to_string(),
        Route::Preferably(Ok(proxy)) => {
            match timeout(OPTIONAL_PROXY_LIMIT, through(&proxy)).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(failure)) => failure,
                Err(_) => format!("the proxy {proxy} does not answer"),
            }
        }
    };
    let direct = ask(None, target, secret, tls).await;
    direct.map_err(|error| HttpError::Proxy(format!("{failure}; without a proxy: {error}")))
}

async fn ask(
    proxy: Option<&Proxy>,
    target: &Target,
    secret: Option<&Confidential>,
    tls: Option<&Arc<ClientConfig>>,
) -> Result<Answer, HttpError> {
    let address = proxy.map_or((target.name(), target.port), |it| (&it.host, it.port));
    let mut stream = (TcpStream::connect(address).await).map_err(HttpError::Connect)?;
    match proxy {
        Some(proxy) if proxy.protocol == Protocol::Http && !target.is_https => {
            return request(target, secret, Some(proxy), stream).await;
        }
        Some(proxy) => {
            (tunnel::open(&mut stream, proxy, target).await).map_err(HttpError::Connect)?
        }
        None => {}
    }
    if !target.is_https {
        return request(target, secret, None, stream).await;
    }
    request(target, secret, None, encrypt(stream, target, tls).await?).await
}

async fn encrypt(
    stream: TcpStream,
    target: &Target,
    tls: Option<&Arc<ClientConfig>>,
) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, HttpError> {
    let tls = tls.ok_or_else(|| HttpError::Tls(io::Error::other("no certificate is trusted")))?;
    let name = ServerName::try_from(target.name().to_owned());
    let name = name.map_err(|error| HttpError::Connect(io::Error::other(error)))?;
    let shaken = TlsConnector::from(Arc::clone(tls)).connect(name, stream);
    Ok(AbruptEnd(shaken.await.map_err(tls_error)?))
}

/// The error of a handshake, in plain words if the certificate is its cause.
fn tls_error(error: io::Error) -> HttpError {
    HttpError::Tls(match Refusal::of(&error) {
        Some(refusal) => io::Error::new(error.kind(), format!("its certificate {refusal}")),
        None => error,
    })
}

/// The response of a server on this machine, with any status. There is no TLS, proxy or redirect.
pub async fn get_local(host: &str, port: u16, path: &str) -> Result<Response<Bytes>, HttpError> {
    let stream = (TcpStream::connect((host, port)).await).map_err(HttpError::Connect)?;
    let target = Target {
        is_https: false,
        host: "localhost".to_owned(),
        port,
        path: path.to_owned(),
    };
    exchange(&target, None, None, stream, |_| true).await
}

/// `proxy` is at the other end of `stream`, and passes the request on.
async fn request(
    target: &Target,
    secret: Option<&Confidential>,
    proxy: Option<&Proxy>,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<Answer, HttpError> {
    let reads_body = match secret {
        Some(_) => |status: StatusCode| status == StatusCode::OK || status.is_client_error(),
        None => |status| status == StatusCode::OK,
    };
    let response = exchange(target, secret, proxy, stream, reads_body).await?;
    let location = response.headers().get(LOCATION);
    match (response.status().as_u16(), location.map(|it| it.to_str())) {
        (300..=303 | 307 | 308, Some(Ok(to))) => Ok(Answer::Redirect(to.to_owned())),
        (status, _) if status == 200 || secret.is_some() => {
            Ok(Answer::Body(response.status(), response.body().clone()))
        }
        _ => Err(HttpError::Status(response.status())),
    }
}

/// Send a request and receive its response. The body is empty unless the status is one that `reads_body` accepts.
async fn exchange(
    target: &Target,
    secret: Option<&Confidential>,
    proxy: Option<&Proxy>,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    reads_body: fn(StatusCode) -> bool,
) -> Result<Response<Bytes>, HttpError> {
    let mut request = Request::get(match proxy {
        Some(_) => format!("http://{}{}", target.authority(), target.path),
        None => target.path.clone(),
    });
    if let Some(login) = proxy.and_then(|proxy| proxy.authorization.as_ref()) {
        request = request.header(PROXY_AUTHORIZATION, login.reveal());
    }
    if let Some(login) = secret.and_then(|it| it.authorization.as_ref()) {
        request = request.header(AUTHORIZATION, login.reveal());
    }
    let body = secret.and_then(|it| it.form.clone());
    if body.is_some() {
        request = (request.method(Method::POST))
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    }
    let request = request
        .header(HOST, target.authority())
        .header(ACCEPT, "application/json, */*")
        .header(USER_AGENT, "ottla")
        .body(body.map_or_else(Bytes::new, Bytes::from))
        .map_err(|error| HttpError::Answer(error.into()))?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let answer = async {
        let (head, body) = sender
            .send_request(request.map(Full::new))
            .await?
            .into_parts();
        let body = match reads_body(head.status) {
            true => {
                let collected = Limited::new(body, MAX_BODY).collect().await;
                collected.map_err(HttpError::Answer)?.to_bytes()
            }
            false => Bytes::new(),
        };
        Ok(Response::from_parts(head, body))
    };
    tokio::pin!(answer);
    // The connection has to be driven until the answer is there.
    tokio::select! {
        answer = &mut answer => answer,
        // It may end first, with the answer on its way.
        _ = connection => answer.await,
    }
}

#[cfg(test)]
mod tests;
