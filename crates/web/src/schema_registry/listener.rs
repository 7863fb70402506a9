//! The registry's HTTP listener: TLS, logins, and the limits on connections and bodies.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use hyper::header::{
    ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, ORIGIN, SERVER, WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use ottla_client::schema_registry::{MEDIA_TYPE, OWN_SERVER};
use ottla_config::schema_registry::RegistryListener;
use ottla_node::descriptors;
use ottla_node::user_login::UserLogin;
use ottla_runtime::computation::spawn;
use ottla_schema::limits::MAX_BODY_BYTES;
use ottla_schema::{Code, Error, api};
use ottla_security::Principal;
use ottla_security::sasl::http_login::{HttpClient, Refusal};
use ottla_security::sasl::oauthbearer::SigningKeys;
use ottla_security::tls::{SslContext, SslContexts};
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::access::Caller;
use super::refusals;
use super::service::Service;
use crate::listener;
use crate::listener::connections::{Connections, Place};
use crate::listener::{HttpServer, Stream};

const MAX_CONNECTIONS: usize = 256;
/// Larger bodies of requests and responses share a limit.
const SMALL_BODY: usize = 64 << 10;
const MAX_LARGE_BODIES: usize = 128 << 20;
/// The time to receive a body, or to find room for one.
const BODY_LIMIT: Duration = Duration::from_secs(30);
/// A connection is closed this long after its last request, also if the client is still reading the response.
const SILENCE_LIMIT: Duration = Duration::from_secs(120);

/// The listener before it accepts connections.
pub struct BoundRegistry {
    /// One for each port.
    servers: Vec<HttpServer>,
    address: SocketAddr,
    host: String,
    is_https: bool,
    /// The name of the Kafka listener whose certificates and logins it has.
    model: String,
}

/// What all connections share.
struct Listener {
    bound: BoundRegistry,
    service: Service,
    tls: Option<Arc<SslContext>>,
    login: Option<Arc<UserLogin>>,
    /// A permit for each byte.
    bodies: Arc<Semaphore>,
}

/// The client of a connection.
struct Peer {
    host: IpAddr,
    has_tls: bool,
    /// The principal of its certificate.
    certified: Option<Principal>,
}

/// A response that counts against the limit until it is sent.
struct Counted {
    text: String,
    _room: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl BoundRegistry {
    pub async fn bind(settings: &RegistryListener<'_>) -> io::Result<Self> {
        let mut endpoint = settings.endpoint.clone();
        let mut servers = vec![HttpServer::bind(&endpoint).await?];
        for port in &settings.other_ports {
            endpoint.port = *port;
            servers.push(HttpServer::bind(&endpoint).await?);
        }
        let (host, model) = (settings.endpoint.host.clone(), settings.model.name.clone());
        Ok(Self {
            address: servers[0].local_addr()?,
            servers,
            host,
            is_https: settings.is_https,
            model,
        })
    }

    pub fn url(&self) -> String {
        format!(
            "{}://{}",
            if self.is_https { "https" } else { "http" },
            self.address
        )
    }

    pub(super) fn serve(
        self,
        service: Service,
        certificates: &SslContexts,
        keys: &SigningKeys,
    ) -> impl Future<Output = ()> + use<> {
        let listener = Arc::new(Listener {
            tls: certificates
                .for_listener(&self.model)
                .filter(|_| self.is_https),
            login: UserLogin::start(&service.broker, "the schema registry", &self.model, keys),
            bodies: Arc::new(Semaphore::new(MAX_LARGE_BODIES)),
            bound: self,
            service,
        });
        async move {
            tokio::select! {
                () = listener.service.broker.shutdown.requested() => {}
                () = listener.service.keep_highest_ids() => {}
                () = listener.accept() => {}
            }
        }
    }
}

impl Listener {
    async fn accept(self: &Arc<Self>) {
        let connections = Connections::new("schema_registry_connections", MAX_CONNECTIONS);
        self.service
            .broker
            .telemetry
            .add(Arc::clone(&connections) as _);
        let servers = self.bound.servers.iter();
        join_all(servers.map(|server| self.accept_on(server, &connections))).await;
    }

    async fn accept_on(self: &Arc<Self>, server: &HttpServer, connections: &Arc<Connections>) {
        loop {
            let accepted = server.accept(connections).await;
            let Some((stream, place)) =
                accepted.filter(|(it, _)| !descriptors::is_reserved(it, MAX_CONNECTIONS))
            else {
                continue;
            };
            let listener = Arc::clone(self);
            spawn::task(async move {
                tokio::select! {
                    () = listener.service.broker.shutdown.requested() => {}
                    () = place.displaced() => {}
                    served = listener.serve(stream, &place) => if let Err(error) = served {
                        ottla_runtime::debug!(%error, "a connection to the schema registry has ended");
                    },
                }
            });
        }
    }

    async fn serve(&self, stream: TcpStream, place: &Place) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let broker = &self.service.broker;
        let mut peer = Peer {
            host: stream.peer_addr()?.ip(),
            has_tls: false,
            certified: None,
        };
        let stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(stream),
            Some(tls) => match listener::handshake(stream, tls.server_config())
                .await
                .inspect_err(|error| {
                    if error.kind() == io::ErrorKind::InvalidData {
                        refusals::record_connection(
                            broker,
                            peer.host,
                            format!("its TLS handshake with the schema registry fails: {error}"),
                        );
                    }
                })? {
                Err(plain) => Box::new(plain),
                Ok(encrypted) => {
                    peer.certified = tls
                        .principal(encrypted.get_ref().1)
                        .map_err(io::Error::other)?;
                    peer.has_tls = true;
                    Box::new(encrypted)
                }
            },
        };
        let (peer, asked) = (&peer, Notify::new());
        let service = service_fn(|request| {
            asked.notify_one();
            async move { Ok::<_, Infallible>(self.respond(request, peer, place).await) }
        });
        let silence = async { while timeout(SILENCE_LIMIT, asked.notified()).await.is_ok() {} };
        let connection = listener::builder().serve_connection(TokioIo::new(stream), service);
        tokio::select! {
            served = connection => {
                if served.as_ref().is_err_and(hyper::Error::is_parse) {
                    let reason = "it does not speak HTTP to the schema registry";
                    refusals::record_connection(broker, peer.host, reason.to_owned());
                }
                served.map_err(io::Error::other)
            }
            () = silence => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    async fn respond(
        &self,
        request: Request<Incoming>,
        peer: &Peer,
        place: &Place,
    ) -> Response<Full<Bytes>> {
        let (head, body) = request.into_parts();
        let is_plain = head
            .headers
            .get(ACCEPT)
            .is_some_and(|it| it == "application/json");
        let media_type = if is_plain {
            "application/json"
        } else {
            MEDIA_TYPE
        };
        let failed = |user: &str, error: Error| {
            refusals::record(&self.service.broker, &head, (user, peer.host), &error);
            error_response(media_type, &error)
        };
        if let Err(error) = self.check_head(&head, peer) {
            return failed("", error);
        }
        if head.headers.contains_key(AUTHORIZATION) {
            refusals::record_credentials(&self.service.broker, &head, peer.host);
        }
        let client = self.authenticate(&head, peer).await;
        place.used(
            client
                .as_ref()
                .is_ok_and(|it| it.principal != Principal::anonymous()),
        );
        let client = match client {
            Ok(client) => client,
            Err(refusal) => return self.refuse(&head, peer, media_type, refusal).await,
        };
        let principal = client.principal.clone();
        let mut response = match self.answer(&head, body, peer, client.principal).await {
            Ok(body) => {
                let mut response = listener::content(StatusCode::OK, media_type, body);
                response
                    .headers_mut()
                    .insert(SERVER, HeaderValue::from_static(OWN_SERVER));
                response
            }
            Err(error) => failed(principal.name(), error),
        };
        if let Some(reply) = client.reply {
            response.headers_mut().insert(WWW_AUTHENTICATE, reply);
        }
        response
    }

    async fn refuse(
        &self,
        head: &Parts,
        peer: &Peer,
        media_type: &'static str,
        refusal: Refusal,
    ) -> Response<Full<Bytes>> {
        match refusal {
            Refusal::Unauthorized(reason) => {
                let error = Code::Unauthorized.because(reason);
                // Healthy clients send their credentials only after a challenge.
                if head.headers.contains_key(AUTHORIZATION) {
                    refusals::record(&self.service.broker, head, ("", peer.host), &error);
                } else {
                    refusals::record_challenge(&self.service.broker, head, peer.host);
                }
                let mut response = error_response(media_type, &error);
                if let Some(login) = &self.login {
                    login.challenge(response.headers_mut()).await;
                }
                response
            }
            // Confluent has no error code with this status.
            Refusal::Unavailable(reason) => {
                let body = Code::Timeout.because(reason).body();
                listener::content(StatusCode::SERVICE_UNAVAILABLE, media_type, body)
            }
        }
    }

    async fn answer(
        &self,
        head: &Parts,
        body: Incoming,
        peer: &Peer,
        principal: Principal,
    ) -> Result<Bytes, Error> {
        let caller = Caller {
            principal,
            host: peer.host,
            agent: (head.headers.get(hyper::header::USER_AGENT))
                .and_then(|it| Some(it.to_str().ok()?.to_owned())),
        };
        let len = body
            .size_hint()
            .exact()
            .unwrap_or(u64::MAX)
            .min(MAX_BODY_BYTES as u64);
        let room = timeout(BODY_LIMIT, self.room_for(len as usize))
            .await
            .map_err(|_| busy())?;
        let request = api::Request {
            method: if head.method == Method::HEAD {
                Method::GET.to_string()
            } else {
                head.method.to_string()
            },
            path: head.uri.path().to_owned(),
            query: head.uri.query().unwrap_or_default().to_owned(),
            body: receive(body).await?.into(),
        };
        let text = self.service.answer(request, caller).await?;
        drop(room);
        // A response that waited for room would hold its memory all the same.
        let _room = timeout(Duration::ZERO, self.room_for(text.len()))
            .await
            .map_err(|_| busy())?;
        Ok(Bytes::from_owner(Counted { text, _room }))
    }

    async fn room_for(&self, len: usize) -> Option<OwnedSemaphorePermit> {
        let permits = u32::try_from(len.min(MAX_LARGE_BODIES))
            .ok()
            .filter(|_| len > SMALL_BODY)?;
        Arc::clone(&self.bodies)
            .acquire_many_owned(permits)
            .await
            .ok()
    }

    /// A web page that the operator visits must not be able to use the registry. It can make its own name resolve
    /// to 127.0.0.1 (DNS rebinding), but that name is then in the `Host` header.
    fn check_head(&self, head: &Parts, peer: &Peer) -> Result<(), Error> {
        if self.bound.is_https && !peer.has_tls {
            return Err(
                Code::BadRequest.because("This registry uses TLS. Begin its URL with https://")
            );
        }
        let is_unprotected = self.bound.address.ip().to_canonical().is_loopback()
            && self.login.is_none()
            && !peer.has_tls;
        if is_unprotected && !names_this_machine(&self.bound.host, head) {
            return Err(Code::Forbidden.because("This registry listens only on a loopback address, so its URL must have localhost or that address"));
        }
        // A browser sends no other types to a foreign site without asking that site first.
        let media_type = head
            .headers
            .get(CONTENT_TYPE)
            .map(|it| it.to_str().unwrap_or_default().to_ascii_lowercase());
        let is_accepted = match media_type
            .as_deref()
            .and_then(|it| it.split(';').next())
            .map(str::trim)
        {
            Some(name) => name.ends_with("json") || name == "application/octet-stream",
            None => !head.headers.contains_key(ORIGIN),
        };
        match is_accepted || !matches!(head.method, Method::POST | Method::PUT) {
            true => Ok(()),
            false => Err(Code::UnsupportedMediaType
                .because("Send the header Content-Type: application/json")),
        }
    }

    async fn authenticate(&self, head: &Parts, peer: &Peer) -> Result<HttpClient, Refusal> {
        let Some(login) = &self.login else {
            let principal = peer.certified.clone().unwrap_or_else(Principal::anonymous);
            return Ok(principal.into());
        };
        let header = head.headers.get(AUTHORIZATION);
        let header = header.ok_or_else(|| Refusal::Unauthorized(login.advice().to_owned()))?;
        login
            .authenticate(&self.service.broker, header, peer.host)
            .await
    }
}

/// Whether a request names a loopback address or the listener's `own` host. The port may be another one, as in an SSH tunnel.
fn names_this_machine(own: &str, head: &Parts) -> bool {
    let is_this_machine = |authority: &Authority| {
        let host = authority.host().trim_matches(['[', ']']);
        let is_own = own.eq_ignore_ascii_case(host);
        let is_loopback = |address: IpAddr| address.to_canonical().is_loopback();
        !authority.as_str().contains('@')
            && (host.eq_ignore_ascii_case("localhost")
                || host.parse().is_ok_and(is_loopback)
                || is_own)
    };
    let mut hosts = head.headers.get_all(HOST).iter();
    let (Some(host), None) = (hosts.next(), hosts.next()) else {
        return false;
    };
    Authority::try_from(host.as_bytes()).is_ok_and(|host| is_this_machine(&host))
        && head.uri.authority().is_none_or(is_this_machine)
}

fn error_response(media_type: &'static str, error: &Error) -> Response<Full<Bytes>> {
    let status = StatusCode::from_u16(error.code.status());
    let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    listener::content(status, media_type, error.body())
}

async fn receive(mut body: Incoming) -> Result<Bytes, Error> {
    let received = async {
        let collected = Limited::new(&mut body, MAX_BODY_BYTES).collect().await;
        match collected.map_err(|error| error.is::<LengthLimitError>()) {
            Ok(all) => Ok(all.to_bytes()),
            Err(false) => Err(Code::BadRequest.because("The body is cut off")),
            Err(true) => {
                // Most clients read the response only after they have sent everything.
                while let Some(Ok(_)) = body.frame().await {}
                Err(Code::TooLarge.because(format!(
                    "The request has more than {} MiB",
                    MAX_BODY_BYTES >> 20
                )))
            }
        }
    };
    timeout(BODY_LIMIT, received)
        .await
        .unwrap_or_else(|_| Err(Code::BadRequest.because("The body has not arrived in time")))
}

fn busy() -> Error {
    Code::Timeout.because("Too many large requests and responses are under way. Try again")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_are_this_machine() {
        let is_accepted = |hosts: &[&str]| {
            let request =
                (hosts.iter()).fold(Request::builder(), |it, host| it.header(HOST, *host));
            names_this_machine("127.0.0.1", &request.body(()).unwrap().into_parts().0)
        };
        for host in ["LOCALHOST", "127.0.0.1:1", "127.8.0.1", "[::1]:8081"] {
            assert!(is_accepted(&[host]), "{host}");
        }
        for host in [
            "",
            "foreign.test:8081",
            "localhost.foreign.test",
            "foreign.test@localhost",
            "0.0.0.0:8081",
        ] {
            assert!(!is_accepted(&[host]), "{host}");
        }
        assert!(!is_accepted(&[]) && !is_accepted(&["localhost", "foreign.test"]));
    }
}
