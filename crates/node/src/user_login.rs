//! Logs in the users of a SASL listener over HTTP, for the schema registry and the console.

use std::net::IpAddr;
use std::sync::Arc;

use hyper::header::{HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use ottla_security::sasl::http_login::{
    HttpClient, HttpLogin, HttpLoginError, Refusal, WRONG_LOGIN_DELAY,
};
use ottla_security::sasl::oauthbearer::SigningKeys;
use ottla_telemetry::log::Repeats;
use ottla_telemetry::problem::{Kind, Problem, Problems, Severity, Subject};
use ottla_telemetry::{Collect, Page};

use crate::broker::Broker;

pub struct UserLogin {
    login: Arc<HttpLogin>,
    listener: String,
    /// As in "the console".
    service: &'static str,
}

impl UserLogin {
    /// `None` if the listener does not use SASL. Warns, also in the status, if its keytab has no key for HTTP.
    pub fn start(
        broker: &Broker,
        service: &'static str,
        listener: &str,
        keys: &SigningKeys,
    ) -> Option<Arc<Self>> {
        let sasl = Arc::clone(broker.config.sasl_listener(listener)?);
        let login = HttpLogin::new(sasl, keys.for_listener(listener).cloned());
        let login = Arc::new(Self {
            login: Arc::new(login.with(keys.verifiers(listener))),
            listener: listener.to_owned(),
            service,
        });
        if let Some(problem) = login.missing_http_key() {
            ottla_runtime::warn!("{}. {}", problem.line(), problem.advice);
        }
        broker.telemetry.add(Arc::new(Arc::downgrade(&login)));
        Some(login)
    }

    /// Who has sent this `Authorization` header.
    pub async fn authenticate(
        &self,
        broker: &Broker,
        header: &HeaderValue,
        peer: IpAddr,
    ) -> Result<HttpClient, Refusal> {
        let header = header.to_str().unwrap_or_default();
        let checked = self.check(broker, header).await;
        if let Err(error) = &checked {
            refuse(broker, self.service, peer, error).await;
        }
        checked.map_err(|error| error.refusal())
    }

    async fn check(&self, broker: &Broker, header: &str) -> Result<HttpClient, HttpLoginError> {
        let image = broker.metadata.cache.image();
        let client = Box::pin(self.login.authenticate(header, image, broker.now())).await?;
        Ok(HttpClient {
            principal: broker.authorizer.with_groups_in_force(&client.principal)?,
            ..client
        })
    }

    /// Add the schemes that a client can use to the headers of a response with the status 401.
    pub async fn challenge(&self, headers: &mut HeaderMap) {
        for challenge in self.login.challenges().await {
            headers.append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
    }

    /// What to tell a client that has sent no credentials.
    pub fn advice(&self) -> &'static str {
        if self.login.has_only_kerberos() {
            "Log in with a Kerberos ticket, by HTTP Negotiate"
        } else {
            "Log in with a user and password of the broker, or with a token"
        }
    }

    fn missing_http_key(&self) -> Option<Problem> {
        let principal = self.login.missing_http_principal()?;
        let service = self.service;
        let listener = &self.listener;
        let text = format!(
            "Kerberos clients of {service} ask for the service HTTP, but the keytab of listener {listener} has no key for it"
        );
        let advice = format!(
            "Add an AES key of {principal} to the keytab, with the host name in the clients' URL. The next request reads the file again."
        );
        let subject = Subject::Listener(listener.clone());
        let mut problem = Problem::new(Kind::KeytabUnusable, subject, text).with_advice(advice);
        if !self.login.has_only_kerberos() {
            problem.severity = Severity::Note;
        }
        Some(problem)
    }
}

impl Collect for UserLogin {
    fn collect(&self, _page: &mut Page) {}

    fn find_problems(&self, found: &mut Problems) {
        found.extend(self.missing_http_key());
    }
}

/// Log a failed login at `service`, and wait, which limits the rate of guesses.
pub async fn refuse(broker: &Broker, service: &str, peer: IpAddr, cause: &HttpLoginError) {
    static WARNINGS: Repeats = Repeats::new(10_000);
    if let Some(suppressed) = WARNINGS.pass(broker.now()) {
        ottla_runtime::warn!(%peer, suppressed, "{service} has refused a login: {cause}");
    }
    tokio::time::sleep(WRONG_LOGIN_DELAY).await;
}
