//! Requests to OAuth providers, through proxies and along redirects. A request with a secret follows no redirect.

mod proxy;
mod url;

use std::sync::Arc;
use std::time::Duration;

use ::url::form_urlencoded;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, LOCATION, USER_AGENT};
use hyper::{Method, Request, StatusCode, Uri};
use ottla_http::{Client, read_body};
use rustls::ClientConfig;
use tokio::time::timeout;

pub(super) use self::proxy::Proxies;
use self::proxy::{Proxy, Route};
use self::url::Target;
use crate::tls::Refusal;
use ottla_config::Password;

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
    Connect(String),
    /// The TLS handshake failed.
    #[error(
        "the TLS handshake failed: {0}; certificates are checked with the truststore in the JAAS configuration, \
         or else those of the system"
    )]
    Tls(String),
    /// The server did not answer with what was asked for.
    #[error("the server answered {0}")]
    Status(StatusCode),
    /// The answer broke off or is no HTTP.
    #[error("no valid answer: {0}")]
    Answer(String),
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

impl From<ottla_http::Error> for HttpError {
    fn from(error: ottla_http::Error) -> Self {
        match error {
            ottla_http::Error::Connect(reason) => Self::Connect(reason),
            ottla_http::Error::Response(reason) => Self::Answer(reason),
            ottla_http::Error::Tls(error) => Self::Tls(match Refusal::from_error(&error) {
                Some(refusal) => format!("its certificate {refusal}"),
                None => error.to_string(),
            }),
        }
    }
}

fn invalid_url() -> HttpError {
    HttpError::Connect("the URL is not valid".to_owned())
}

/// The body at `url`. `tls` is for `https:` addresses; `None` if no certificate is trusted.
pub(super) async fn get(
    url: &Uri,
    tls: Option<&Arc<ClientConfig>>,
    proxies: &Proxies,
) -> Result<Bytes, HttpError> {
    let mut target = Target::new(url).ok_or_else(invalid_url)?;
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
    let target = Target::new(url).ok_or_else(invalid_url)?;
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
    let proxy = proxy.map(|proxy| proxy.for_client().ok_or_else(invalid_url));
    let client = Client::new(tls.cloned(), proxy.transpose()?);
    let response = client.send(request(target, secret)?).await?;
    let status = response.status();
    let location = response.headers().get(LOCATION).map(|it| it.to_str());
    if let (300..=303 | 307 | 308, Some(Ok(to))) = (status.as_u16(), location) {
        return Ok(Answer::Redirect(to.to_owned()));
    }
    if status == StatusCode::OK || (secret.is_some() && status.is_client_error()) {
        let body = read_body(response, MAX_BODY).await?.into_body();
        Ok(Answer::Body(status, body))
    } else if secret.is_some() {
        Ok(Answer::Body(status, Bytes::new()))
    } else {
        Err(HttpError::Status(status))
    }
}

fn request(target: &Target, secret: Option<&Confidential>) -> Result<Request<Bytes>, HttpError> {
    let mut request = Request::get(target.url())
        .header(HOST, target.authority())
        .header(ACCEPT, "application/json, */*")
        .header(USER_AGENT, "ottla");
    if let Some(login) = secret.and_then(|it| it.authorization.as_ref()) {
        request = request.header(AUTHORIZATION, login.reveal());
    }
    let body = secret.and_then(|it| it.form.clone());
    if body.is_some() {
        request = request
            .method(Method::POST)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    }
    let request = request.body(body.map_or_else(Bytes::new, Bytes::from));
    request.map_err(|error| HttpError::Answer(error.to_string()))
}

#[cfg(test)]
mod tests;
