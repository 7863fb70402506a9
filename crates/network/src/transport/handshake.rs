//! The TLS handshake of a client, and what to tell the operator when it fails.

use std::io;
use std::time::Duration;

use futures_util::FutureExt;
use ottla_protocol::api;
use ottla_security::tls::{NodeClaim, PrincipalError, Refusal, SslContext};
use ottla_telemetry::problem::node_refusals::Obstacle;
use rustls::{AlertDescription, Error as TlsError, PeerIncompatible};
use tokio::net::TcpStream;

use super::Transport;
use super::tls::TlsStream;
use super::tls::session::Session;
use super::tls::support::KernelTls;
use crate::foreign_protocol::{ForeignProtocol, HTTP_RESPONSE};
use crate::linger;

/// The first byte of a TLS connection: a handshake record.
const HANDSHAKE_RECORD: u8 = 0x16;
/// The first byte of a client that gives up before it has begun.
const ALERT_RECORD: u8 = 0x15;
/// What Apache Kafka sends to a client without TLS: a record with the fatal alert `internal_error`. Clients recognise it
/// where they expect the length of a response, and ask the user about TLS.
const ALERT: &[u8] = &[21, 3, 3, 0, 2, 2, 80];

/// The header of a request with a usual client id is shorter than this, bytes.
const MAX_HEADER: usize = 512;
/// The ClientHello of a node is shorter than this, bytes.
const MAX_HELLO_OF_NODE: usize = 4096;
/// A ClientHello may arrive in two packets. The second is waited for this often, for [`HELLO_PAUSE`] each time.
const HELLO_LOOKS: usize = 20;
const HELLO_PAUSE: Duration = Duration::from_millis(2);

/// Why a handshake failed. The messages say what to change.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    /// The client does not use TLS.
    #[error(
        "the client does not use TLS, but this is a TLS listener: set security.protocol=SSL (or SASL_SSL) in the client; \
         if a proxy adds TLS for it, make sure that no broker's address bypasses the proxy"
    )]
    Plaintext,
    /// The client uses neither TLS nor Kafka's protocol.
    #[error(transparent)]
    Foreign(ForeignProtocol),
    /// The handshake took too long.
    #[error("the TLS handshake did not end within ottla.handshake.timeout.ms")]
    TimedOut,
    /// The client sent no certificate, although it must.
    #[error(
        "the client has sent no certificate, but ssl.client.auth=required: either it has no keystore \
         (ssl.keystore.location), or its chain does not reach a CA in this listener's truststore"
    )]
    NoCertificate,
    /// The client's certificate is not accepted.
    #[error("the certificate of the client {0}")]
    Refused(Box<Refusal>),
    /// The client's certificate cannot be used in the handshake.
    #[error("the certificate of the client {0}")]
    Certificate(&'static str),
    /// The client does not accept the broker's certificate.
    #[error("the client rejects the certificate of this broker ({0:?}): {hint}", hint = alert_hint(*.0))]
    Rejected(AlertDescription),
    /// The client has ended the handshake for another reason.
    #[error("the client has ended the TLS handshake ({0:?}): see the log of the client")]
    Ended(AlertDescription),
    /// Client and broker have no TLS version or cipher suite in common.
    #[error("client and broker have {} in common ({:?})", lacking(.0), .0)]
    Incompatible(PeerIncompatible),
    /// Another violation of the protocol.
    #[error("the TLS handshake failed: {0}")]
    Tls(TlsError),
    /// The client's certificate gives it no name.
    #[error(transparent)]
    Principal(#[from] PrincipalError),
    /// The connection was lost.
    #[error(transparent)]
    Io(io::Error),
}

fn lacking(incompatibility: &PeerIncompatible) -> &'static str {
    use PeerIncompatible as P;
    match incompatibility {
        P::SupportedVersionsExtensionRequired
        | P::Tls12NotOffered
        | P::Tls12NotOfferedOrEnabled => "no TLS version of ssl.enabled.protocols",
        P::NoCipherSuitesInCommon => "none of ssl.cipher.suites",
        _ => "no TLS version, cipher suite or signature algorithm",
    }
}

impl HandshakeError {
    /// Whether the client merely went away, as port scanners and health checks do.
    pub(crate) fn is_lost_connection(&self) -> bool {
        matches!(self, Self::Io(_))
    }

    /// Whether the client has sent one of the alerts that TLS libraries use for a certificate of another host.
    pub(crate) fn may_be_host_mismatch(&self) -> bool {
        use AlertDescription::{BadCertificate, CertificateUnknown};
        matches!(self, Self::Rejected(BadCertificate | CertificateUnknown))
    }

    /// The error in words that name no principal.
    pub(crate) fn public_reason(&self) -> String {
        match (self, self.obstacle()) {
            (Self::Refused(_) | Self::Principal(_), Some((_, reason))) => {
                format!("its certificate is refused, because {reason}")
            }
            _ => self.to_string(),
        }
    }

    /// Whose certificate has failed, and why. The reason names no principal.
    pub(crate) fn obstacle(&self) -> Option<(Obstacle, String)> {
        let of_caller = |reason: &dyn std::fmt::Display| {
            Some((Obstacle::CertificateOfCaller, format!("it {reason}")))
        };
        match self {
            Self::Refused(refusal) if refusal.authority.is_some() => of_caller(&format!(
                "depends on a CA's certificate that {}",
                refusal.reason
            )),
            Self::Refused(refusal) => of_caller(&refusal.reason),
            Self::Certificate(reason) => of_caller(reason),
            Self::NoCertificate => {
                of_caller(&"is missing, or its chain does not reach a trusted CA")
            }
            Self::Principal(_) => {
                of_caller(&"has a subject to which none of ssl.principal.mapping.rules applies")
            }
            Self::Rejected(alert) => {
                let reason = match alert {
                    AlertDescription::CertificateExpired => "it has expired or is not valid yet",
                    AlertDescription::UnknownCA => {
                        "it is not signed by a certificate in the truststore there"
                    }
                    _ => {
                        "it is not trusted there, does not name this host, or is not meant for servers"
                    }
                };
                Some((Obstacle::CertificateOfCalled, reason.to_owned()))
            }
            _ => None,
        }
    }

    /// What the client is told, unless rustls has sent its alert already.
    fn answer(&self) -> &'static [u8] {
        match self {
            Self::Plaintext => ALERT,
            Self::Foreign(ForeignProtocol::Http) => HTTP_RESPONSE,
            _ => &[],
        }
    }

    fn on(self, socket: TcpStream) -> FailedHandshake {
        FailedHandshake {
            error: self,
            socket: Some(socket),
        }
    }
}

/// A handshake that failed, with the socket if that is still open.
#[derive(Debug)]
pub(crate) struct FailedHandshake {
    /// The reason.
    pub error: HandshakeError,
    socket: Option<TcpStream>,
}

impl FailedHandshake {
    /// The client id of a request without TLS, which is still in the socket.
    pub(crate) fn client_id(&self) -> Option<String> {
        let socket =
            (self.socket.as_ref()).filter(|_| matches!(self.error, HandshakeError::Plaintext))?;
        let mut bytes = [0; MAX_HEADER];
        let length = socket.peek(&mut bytes).now_or_never()?.ok()?;
        api::client_id(bytes.get(size_of::<i32>()..length)?).map(str::to_owned)
    }

    /// Tell the client, and close the connection.
    pub(crate) async fn close(self) {
        if let Some(socket) = self.socket {
            linger::close(&socket, self.error.answer()).await;
        }
    }
}

/// Accept a TLS connection on `socket`, within `limit`.
/// On a listener between nodes, sets `claim` if the client says that it is one.
///
/// # Errors
/// See [`HandshakeError`].
pub(crate) async fn accept(
    socket: TcpStream,
    context: &SslContext,
    limit: Duration,
    claim: &mut Option<NodeClaim>,
) -> Result<Transport, FailedHandshake> {
    let accepted = tokio::time::timeout(limit, handshake(socket, context, claim));
    accepted.await.unwrap_or(Err(FailedHandshake {
        error: HandshakeError::TimedOut,
        socket: None,
    }))
}

async fn handshake(
    mut socket: TcpStream,
    context: &SslContext,
    claim: &mut Option<NodeClaim>,
) -> Result<Transport, FailedHandshake> {
    if let Err(error) = check_first_bytes(&socket).await {
        return Err(error.on(socket));
    }
    if context.is_between_nodes() {
        *claim = peek_claim(&socket).await;
    }
    if *claim == Some(NodeClaim::TrialAsServer) {
        return Err(judge_as_server(&mut socket, context).await.on(socket));
    }
    let session = Session::accept(&mut socket, context.server_config()).await;
    let checked = session.map_err(classify).and_then(|session| {
        let principal = context.principal(session.state())?;
        Ok((session, principal))
    });
    let (session, principal) = match checked {
        Ok(checked) => checked,
        Err(error) => return Err(error.on(socket)),
    };
    match TlsStream::new(socket, session, principal) {
        Ok(stream) if KernelTls::for_this_machine().encrypts() => {
            Ok(Transport::KernelTls(Box::new(stream)))
        }
        Ok(stream) => Ok(Transport::Tls(Box::new(stream))),
        Err(error) => Err(FailedHandshake {
            error: classify(error),
            socket: None,
        }),
    }
}

/// The claim in the ClientHello, which stays in the socket.
async fn peek_claim(socket: &TcpStream) -> Option<NodeClaim> {
    let mut bytes = vec![0; MAX_HELLO_OF_NODE];
    for _ in 0..HELLO_LOOKS {
        let arrived = socket.peek(&mut bytes).await.ok()?;
        if let [_, _, _, high, low, hello @ ..] = &bytes[..arrived]
            && hello.len() >= usize::from(u16::from_be_bytes([*high, *low]))
        {
            return NodeClaim::from_client_hello(&bytes[..arrived]);
        }
        if arrived == bytes.len() {
            break;
        }
        tokio::time::sleep(HELLO_PAUSE).await;
    }
    None
}

/// A node asks whether this one would accept its new certificate from a server. If not, it gets an alert. The connection
/// is never served.
async fn judge_as_server(socket: &mut TcpStream, context: &SslContext) -> HandshakeError {
    if let Some(config) = context.trial_config()
        && let Err(error) = Session::accept(socket, config).await
    {
        return classify(error);
    }
    HandshakeError::Io(io::Error::other("the trial of a certificate has ended"))
}

/// rustls cannot explain the bytes of a client without TLS.
async fn check_first_bytes(socket: &TcpStream) -> Result<(), HandshakeError> {
    socket.set_nodelay(true).map_err(HandshakeError::Io)?;
    let mut first = [0; 16];
    let length = socket.peek(&mut first).await.map_err(HandshakeError::Io)?;
    match &first[..length] {
        [] => Err(HandshakeError::Io(io::ErrorKind::UnexpectedEof.into())),
        [HANDSHAKE_RECORD, ..] => Ok(()),
        [ALERT_RECORD, 3, ..] => Err(HandshakeError::Io(io::ErrorKind::ConnectionAborted.into())),
        bytes => Err(ForeignProtocol::detect(bytes)
            .map_or(HandshakeError::Plaintext, HandshakeError::Foreign)),
    }
}

fn classify(error: io::Error) -> HandshakeError {
    let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref()) else {
        return HandshakeError::Io(error);
    };
    match tls {
        TlsError::NoCertificatesPresented => HandshakeError::NoCertificate,
        TlsError::InvalidCertificate(_) => match Refusal::from_error(&error) {
            Some(refusal) => HandshakeError::Refused(Box::new(refusal)),
            None => HandshakeError::Certificate(
                "has a key that does not fit the signature of the handshake",
            ),
        },
        TlsError::AlertReceived(alert) if is_about_certificate(*alert) => {
            HandshakeError::Rejected(*alert)
        }
        TlsError::AlertReceived(alert) => HandshakeError::Ended(*alert),
        TlsError::PeerIncompatible(reason) => HandshakeError::Incompatible(reason.clone()),
        other => HandshakeError::Tls(other.clone()),
    }
}

fn is_about_certificate(alert: AlertDescription) -> bool {
    matches!(
        alert,
        AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
    )
}

fn alert_hint(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::CertificateExpired => {
            "the client takes it, or a CA in its own truststore, for expired"
        }
        AlertDescription::UnknownCA => {
            "add the certificate of its CA to the truststore of the client"
        }
        AlertDescription::CertificateUnknown | AlertDescription::BadCertificate => {
            "check that it names the host that the client connects to, that it is valid today, and that its CA is in the \
             truststore of the client"
        }
        _ => "see the log of the client",
    }
}
