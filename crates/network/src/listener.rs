//! A listener: binds its address and accepts connections within the connection limits.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_node::broker::Broker;
use ottla_node::client_usage::refusal::Refusal;
use ottla_node::connection_handle::ConnectionHandle;
use ottla_node::descriptors::SpareDescriptor;
use ottla_node::request::repeats_by_peer::RepeatsByPeer;
use ottla_node::{client_usage, descriptors};
use ottla_runtime::computation::spawn;
use ottla_security::tls::{NodeClaim, PrincipalError, SslContext};
use ottla_telemetry::ListenerMetrics;
use ottla_telemetry::log::Repeats;
use ottla_telemetry::problem::node_refusals::Obstacle;
use ottla_telemetry::problem::{Kind, Problem, Severity, Subject};
use rustls::AlertDescription;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::NetworkResources;
use crate::connection::Connection;
use crate::foreign_protocol::ForeignProtocol;
use crate::handshakes::Handshake;
use crate::node_link::NodeLink;
use crate::transport::handshake::HandshakeError;
use crate::transport::{Transport, handshake};

mod waiting;

/// Pause after a failed accept, to give other connections or files time to close.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Minimum time between two log lines about a listener that cannot accept connections.
const SHORTAGE_EVERY_MS: i64 = 10_000;

/// Rate-limits log lines about addresses that are at their connection limit.
static TOO_MANY: RepeatsByPeer = RepeatsByPeer::new();
/// Rate-limits log lines about failed handshakes.
static HANDSHAKES: RepeatsByPeer = RepeatsByPeer::new();

/// A bound address that clients connect to.
#[derive(Debug)]
pub struct Listener {
    name: Arc<str>,
    socket: TcpListener,
    /// Connections that were accepted before the broker ran.
    kept: VecDeque<(TcpStream, SocketAddr)>,
}

impl Listener {
    /// Bind `address`; port 0 selects any free port.
    ///
    /// # Errors
    /// The operating system's error, for example when the port is in use.
    pub fn bind(name: &str, address: SocketAddr, backlog: i32) -> io::Result<Self> {
        let socket = Socket::new(
            Domain::for_address(address),
            Type::STREAM,
            Some(Protocol::TCP),
        )?;
        socket.set_reuse_address(true)?;
        if address.is_ipv6() {
            // `[::]` accepts IPv4 clients as well, regardless of the system default, like the JVM's sockets.
            socket.set_only_v6(false)?;
        }
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(backlog)?;
        Ok(Self {
            name: name.into(),
            socket: TcpListener::from_std(socket.into())?,
            kept: VecDeque::new(),
        })
    }

    /// Name of the listener, as in `listeners`.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The bound address, with the actual port if port 0 was configured.
    ///
    /// # Errors
    /// Fails when the socket is closed.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Accept connections until the broker shuts down, then have the open ones end. With `ssl`, clients connect with TLS.
    pub async fn run(
        self,
        broker: Arc<Broker>,
        network: Arc<NetworkResources>,
        ssl: Option<Arc<SslContext>>,
    ) {
        let mut acceptor = Acceptor {
            metrics: broker.telemetry().network.listener(&self.name),
            listener: self,
            broker,
            network,
            ssl,
            spare: SpareDescriptor::open(),
            shortages: Repeats::new(SHORTAGE_EVERY_MS),
        };
        let shutdown = acceptor.broker.shutdown().clone();
        tokio::select! {
            () = shutdown.requested() => {}
            () = acceptor.run() => {}
        }
        acceptor.network.slots.wake_all();
    }
}

/// How long a shortage stays in the list of problems. Clients that are kept out try again sooner.
const SHORTAGE_LASTS: Duration = Duration::from_secs(45);

/// The accept loop of a listener.
struct Acceptor {
    listener: Listener,
    broker: Arc<Broker>,
    network: Arc<NetworkResources>,
    ssl: Option<Arc<SslContext>>,
    metrics: Arc<ListenerMetrics>,
    spare: SpareDescriptor,
    shortages: Repeats,
}

impl Acceptor {
    async fn run(&mut self) {
        for (stream, peer) in std::mem::take(&mut self.listener.kept) {
            self.admit(stream, peer).await;
        }
        loop {
            match self.listener.socket.accept().await {
                Ok((stream, _))
                    if descriptors::is_reserved(&stream, self.network.slots.taken())
                        && !self.network.slots.make_room_for(&self.listener.name) =>
                {
                    self.refuse_without_descriptor();
                }
                Ok((stream, peer)) => self.admit(stream, peer).await,
                // macOS reports a client that has given up before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) if descriptors::ran_out(&error) => {
                    let is_refused = self.spare.refuse_next(&self.listener.socket);
                    self.refuse_without_descriptor();
                    if !is_refused {
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                }
                Err(error) => {
                    if let Some(suppressed) = self.shortages.pass(self.broker.now()) {
                        ottla_runtime::warn!(listener = %self.listener.name, %error, suppressed, "cannot accept a connection");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn refuse_without_descriptor(&self) {
        self.metrics.connection_refused();
        if let Some(suppressed) = self.shortages.pass(self.broker.now()) {
            ottla_runtime::warn!(listener = %self.listener.name, suppressed,
                "connection refused: too few file descriptors are left; raise the limit of open files (ulimit -n, LimitNOFILE)");
            let mut problem = self.shortage(
                "too few file descriptors are left",
                "Raise the limit of open files (ulimit -n, LimitNOFILE).",
            );
            // Nobody has chosen this limit for the clients, and it keeps all of them out.
            problem.severity = Severity::Problem;
            self.note(problem.urgent(true));
        }
    }

    /// The warning that new connections are closed or have to wait.
    fn shortage(&self, reason: &str, remedy: &str) -> Problem {
        let name = self.listener.name.to_string();
        let text = format!("listener {name} keeps new connections out");
        Problem::new(Kind::ConnectionsRefused, Subject::Listener(name), text)
            .with_detail(reason)
            .with_advice(format!(
                "{remedy} Or, if a client leaks connections, stop it."
            ))
    }

    fn note(&self, problem: Problem) {
        (self.broker.telemetry().recent_problems).note(problem, SHORTAGE_LASTS);
    }

    async fn admit(&self, stream: TcpStream, peer: SocketAddr) {
        let name = &self.listener.name;
        let pause = self.network.slots.throttle(name);
        if !pause.is_zero() {
            if let Some(suppressed) = self.shortages.pass(self.broker.now()) {
                ottla_runtime::warn!(listener = %name, suppressed, "max.connection.creation.rate is reached: new connections wait");
                self.note(self.shortage(
                    "max.connection.creation.rate is reached",
                    "Raise that limit.",
                ));
            }
            tokio::time::sleep(pause).await;
        }
        let handle = Arc::new(ConnectionHandle::new(Instant::now()));
        let when_full = |limit| {
            let handshakes = &self.network.handshakes;
            handshakes.make_room(limit, name, Instant::now());
            if let Some(suppressed) = self.shortages.pass(self.broker.now()) {
                ottla_runtime::warn!(listener = %name, suppressed, "max.connections is reached: new connections wait until others close");
                self.note(
                    self.shortage("max.connections is reached", "Raise that limit.")
                        .urgent(true),
                );
            }
        };
        let slot = match (self.network.slots.take(name, peer.ip(), &handle, when_full)).await {
            Ok(slot) => slot,
            Err(error) => {
                self.metrics.connection_refused();
                if let Some(suppressed) = TOO_MANY.for_peer(peer.ip()).pass(self.broker.now()) {
                    ottla_runtime::info!(listener = %name, suppressed, "connection refused: {error}");
                    self.note(self.shortage(&error.to_string(), "Raise max.connections.per.ip."));
                }
                return;
            }
        };
        if let Some(delay) = self.broker.quotas().connection_opened(peer.ip()) {
            self.metrics.connection_refused();
            ottla_runtime::debug!(%peer, listener = %name, ?delay, "connection refused: connection_creation_rate exceeded");
            note_refusal(&self.broker, peer, "", &Refusal::for_connection_rate());
            // Other connections may use the slot during the delay.
            drop(slot);
            let shutdown = self.broker.shutdown().clone();
            spawn::task(async move {
                // Nothing is read from the connection. Closing it immediately would make the client reconnect
                // immediately.
                drop(tokio::time::timeout(delay, shutdown.requested()).await);
                drop(stream);
            });
            return;
        }
        let mut handshake = None;
        if self.ssl.is_some() || self.broker.config().sasl_listener(name).is_some() {
            let handshakes = &self.network.handshakes;
            let admitted = handshakes.admit(peer.ip(), name, &handle, &self.metrics);
            handshake = Some(admitted.await);
        }
        let client = Client {
            broker: Arc::clone(&self.broker),
            network: Arc::clone(&self.network),
            listener: Arc::clone(name),
            peer,
            handle,
            handshake,
        };
        let busy = self.broker.shutdown().busy();
        let ssl = self.ssl.clone();
        spawn::task(async move {
            match ssl {
                None => client.serve(stream.into()).await,
                Some(ssl) => client.serve_encrypted(stream, &ssl).await,
            }
            drop((slot, busy));
        });
    }
}

/// Record the refusal of a client of which only the address is known.
fn note_refusal(broker: &Broker, peer: SocketAddr, id: &str, refusal: &Refusal<'_>) {
    let client = client_usage::Client::new("", id, peer.ip());
    broker.usage.refused_client(client, refusal);
}

/// An accepted client.
struct Client {
    broker: Arc<Broker>,
    network: Arc<NetworkResources>,
    listener: Arc<str>,
    peer: SocketAddr,
    handle: Arc<ConnectionHandle>,
    /// Its place from the first byte of TLS to the last of SASL.
    handshake: Option<Handshake>,
}

impl Client {
    async fn serve(self, stream: Transport) {
        let (broker, network, peer) = (self.broker, self.network, self.peer);
        match Connection::new(broker, network, stream, self.listener, peer, self.handle) {
            Ok(connection) => Box::new(connection.admitted(self.handshake)).run().await,
            Err(error) => ottla_runtime::debug!(%peer, %error, "connection lost"),
        }
    }

    /// The handshake has a deadline, so that a silent client does not keep its slot.
    async fn serve_encrypted(mut self, stream: TcpStream, ssl: &SslContext) {
        let metrics = self.broker.telemetry().network.listener(&self.listener);
        let limit = self.network.limits.handshake;
        let mut claim = None;
        let accepted = tokio::select! {
            accepted = handshake::accept(stream, ssl, limit, &mut claim) => accepted,
            () = self.broker.shutdown().requested() => return,
            reason = self.handle.evicted() => {
                self.count_refusal("connection_limit", &reason, &metrics);
                let refusal = Refusal::for_connection("connection_limit", None, &reason);
                return note_refusal(&self.broker, self.peer, "", &refusal);
            }
        };
        match accepted {
            Ok(stream) => {
                if self.broker.config().sasl_listener(&self.listener).is_none() {
                    if let Some(handshake) = self.handshake.take() {
                        handshake.succeeded();
                    }
                    metrics.authenticated(true, true);
                    if let Some(link) = self.node_link(claim) {
                        link.succeeded();
                    }
                }
                self.serve(stream).await;
            }
            Err(failed) => {
                self.log_failure(&failed, claim, ssl, &metrics);
                tokio::select! {
                    () = failed.close() => {}
                    () = self.broker.shutdown().requested() => {}
                    _ = self.handle.evicted() => {}
                }
            }
        }
    }

    fn node_link(&self, claim: Option<NodeClaim>) -> Option<NodeLink<'_>> {
        claim.filter(|it| matches!(it, NodeClaim::Node(_)))?;
        NodeLink::new(&self.broker, &self.listener, self.peer.ip(), claim)
    }

    fn log_failure(
        &self,
        failed: &handshake::FailedHandshake,
        claim: Option<NodeClaim>,
        ssl: &SslContext,
        metrics: &ListenerMetrics,
    ) {
        let error = &failed.error;
        if error.is_lost_connection() {
            let (peer, listener) = (self.peer, &self.listener);
            return ottla_runtime::debug!(%peer, %listener, %error, "connection lost in the TLS handshake");
        }
        metrics.authenticated(false, true);
        self.count_refusal("tls_handshake", error, metrics);
        let Some((obstacle, reason)) = claim.and_then(|_| error.obstacle()) else {
            let id = failed.client_id().unwrap_or_default();
            return note_refusal(&self.broker, self.peer, &id, &self.refusal_of(error, ssl));
        };
        // A node that tries new certificates reports the failure itself.
        if let Some(link) = self.node_link(claim) {
            link.failed(obstacle, &reason);
        }
    }

    fn refusal_of(&self, error: &HandshakeError, ssl: &SslContext) -> Refusal<'static> {
        if matches!(error, HandshakeError::Foreign(ForeignProtocol::Proxy)) {
            return Refusal::for_proxy_header(&self.listener);
        }
        if error.may_be_host_mismatch()
            && let Some(mismatch) = ssl.host_mismatch(self.broker.config())
        {
            return Refusal::for_host_mismatch(&self.listener, &mismatch);
        }
        let advice = match error.obstacle() {
            _ if matches!(error, HandshakeError::Principal(PrincipalError::NoRule(_))) => {
                "The certificate itself is trusted, and `ottla cluster clients` shows its subject. Add a rule for it, end the \
                 rules with DEFAULT, or give the client a certificate whose subject matches."
            }
            _ if matches!(
                error,
                HandshakeError::Rejected(AlertDescription::CertificateExpired)
            ) =>
            {
                "Unless another entry reports this broker's certificate as invalid, the client's truststore has an expired \
                 CA, or its clock is wrong."
            }
            _ if error.may_be_host_mismatch() => {
                "The certificate names the advertised host, and the client's log says which check has failed. The host in \
                 its bootstrap.servers must be in the certificate too, spelled the same way. If it does not trust the \
                 certificate, correct its truststore, or add any intermediate CA to the broker's keystore."
            }
            Some((Obstacle::CertificateOfCalled, _)) => {
                "If that certificate comes from an intermediate CA, the broker's keystore needs the whole chain. Otherwise \
                 check that the client trusts it."
            }
            Some(_) => {
                "Give the client a valid certificate that allows clientAuth and that the broker's truststore accepts, \
                 with all its intermediate CAs."
            }
            None => "Check the port, security.protocol and the TLS settings of the client.",
        };
        Refusal {
            reason: format!("on listener {}, {}", self.listener, error.public_reason()),
            advice: Some(advice),
            ..Refusal::for_connection("tls_handshake", None, error)
        }
    }

    /// Report a refusal in the metrics, with `label`, and in the log.
    fn count_refusal(
        &self,
        label: &'static str,
        reason: &dyn std::error::Error,
        metrics: &ListenerMetrics,
    ) {
        metrics.refused_clients.count(label, None);
        let (peer, listener) = (self.peer, &self.listener);
        if let Some(suppressed) = HANDSHAKES.for_peer(peer.ip()).pass(self.broker.now()) {
            ottla_runtime::info!(%peer, %listener, %reason, suppressed, "connection closed by the broker");
        }
    }
}
