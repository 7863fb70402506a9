//! Who may use the console.

use std::sync::Arc;

use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderValue, ORIGIN, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_config::console::{ConsoleLogin, PASSWORD_KEY};
use ottla_node::broker::Broker;
use ottla_node::user_login;
use ottla_node::user_login::UserLogin;
use ottla_security::Principal;
use ottla_security::sasl::http_login::{CHALLENGE, HttpClient, HttpLoginError, Refusal};
use ottla_security::sasl::oauthbearer::SigningKeys;
use ottla_telemetry::problem::sentence;

use crate::listener::access::Credential;
use crate::listener::console::Arrival;
use crate::listener::login::Login;
use crate::status_page::console_user::ConsoleUser;

const SERVICE: &str = "the console";

/// See [`ConsoleLogin`].
pub(super) enum Admission {
    Token,
    Password(Login),
    Users(Arc<UserLogin>),
}

/// Who has sent a request. The status and the reason are the answer to what that sender may not have.
pub(super) enum Admitted {
    /// With the header `WWW-Authenticate` that completes a Kerberos login.
    ConsoleUser(ConsoleUser, Option<HeaderValue>),
    /// Gets the status pages as if there were no console.
    Reader((StatusCode, String)),
    Nobody((StatusCode, String)),
}

impl Admission {
    /// `None` if the console is off.
    pub(super) fn for_broker(broker: &Broker, keys: &SigningKeys) -> Option<Self> {
        let config = broker.config();
        let login = config.console().ok()??;
        if !config.uses_http_token() && !config.is_https() && !config.http_listener()?.is_loopback()
        {
            ottla_runtime::warn!(
                "passwords travel to the console unencrypted: begin ottla.http.listener with https://"
            );
        }
        Some(match login {
            ConsoleLogin::Token => Self::Token,
            ConsoleLogin::Password(password) => Self::Password(Login::with(config, password)),
            ConsoleLogin::Users(listener) => {
                Self::Users(UserLogin::start(broker, SERVICE, &listener.name, keys)?)
            }
        })
    }

    pub(super) async fn admit(
        &self,
        broker: &Broker,
        head: &Parts,
        arrival: &Arrival<'_>,
    ) -> Admitted {
        let advice = match self {
            Self::Users(login) => sentence(login.advice()),
            _ => format!(
                "Log in with the password of {PASSWORD_KEY}. The user is ottla, unless ottla.http.username is set."
            ),
        };
        let refusal = (StatusCode::UNAUTHORIZED, advice);
        let client = match (self, head.headers.get(AUTHORIZATION)) {
            _ if arrival.credential == Credential::Password => return Admitted::Reader(refusal),
            (Self::Token, _) if arrival.credential == Credential::Token => {
                HttpClient::from(Principal::anonymous())
            }
            (Self::Token, _) => {
                let reason = format!(
                    "Open the URL with the token that the node has printed at startup, or set {PASSWORD_KEY}."
                );
                return Admitted::Reader((StatusCode::FORBIDDEN, reason));
            }
            (_, None) => return Admitted::Nobody(refusal),
            (Self::Password(login), Some(header)) if login.accepts(header) => {
                Principal::anonymous().into()
            }
            (Self::Password(_), Some(_)) => {
                user_login::refuse(broker, SERVICE, arrival.peer, &HttpLoginError::Password).await;
                return Admitted::Nobody(refusal);
            }
            (Self::Users(login), Some(header)) => {
                match login.authenticate(broker, header, arrival.peer).await {
                    Ok(client) => client,
                    Err(Refusal::Unauthorized(reason)) => {
                        return Admitted::Nobody((StatusCode::UNAUTHORIZED, sentence(&reason)));
                    }
                    Err(Refusal::Unavailable(reason)) => {
                        let status = StatusCode::SERVICE_UNAVAILABLE;
                        return Admitted::Nobody((status, sentence(&reason)));
                    }
                }
            }
        };
        let console_user = ConsoleUser {
            principal: client.principal,
            host: arrival.peer,
            authorizer: Arc::clone(&broker.authorizer),
        };
        Admitted::ConsoleUser(console_user, client.reply)
    }

    /// Add the schemes that a client can use to the headers of a response with the status 401.
    pub(super) async fn challenge(&self, headers: &mut HeaderMap) {
        if let Self::Users(login) = self {
            login.challenge(headers).await;
        } else {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
        }
    }
}

/// Only forms take POST, and only from a page of the console. Browsers send their passwords for other sites' forms too.
pub(super) fn check_request(head: &Parts, is_form: bool) -> Result<(), (StatusCode, String)> {
    let (status, reason) = match head.method {
        Method::GET | Method::HEAD => return Ok(()),
        Method::POST if is_form && is_same_origin(&head.headers) => return Ok(()),
        Method::POST if is_form => (
            StatusCode::FORBIDDEN,
            "This form was submitted from another site. Behind a proxy, forward the Host header with its port, or set X-Forwarded-Host.",
        ),
        _ => (
            StatusCode::METHOD_NOT_ALLOWED,
            "This page does not support that method.",
        ),
    };
    Err((status, reason.to_owned()))
}

fn is_same_origin(headers: &HeaderMap) -> bool {
    // Browsers send it over TLS and to localhost.
    match headers.get("sec-fetch-site") {
        Some(site) => site == "same-origin",
        None => is_origin_the_host(headers),
    }
}

/// Whether the page that has sent a request is at the address that the request names.
fn is_origin_the_host(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let Some((_, origin)) = text(ORIGIN.as_str()).and_then(|it| it.split_once("://")) else {
        return false;
    };
    let mut hosts = [HOST.as_str(), "x-forwarded-host"]
        .into_iter()
        .filter_map(text);
    hosts.any(|host| host.eq_ignore_ascii_case(origin))
}
