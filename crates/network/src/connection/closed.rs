//! Why a connection ends, and how that is logged and counted.

use ottla_config::SaslMechanism;
use ottla_node::client_usage::Client;
use ottla_node::client_usage::refusal::{Cause, Refusal};
use ottla_node::connection_handle::Eviction;
use ottla_node::request::repeats_by_peer::RepeatsByPeer;
use ottla_node::request::response::RequestError;
use ottla_protocol::messages::ApiKey;
use ottla_security::sasl::AuthenticationError;
use ottla_security::sasl::login_error::LoginError;
use ottla_security::sasl::oauthbearer::strimzi::StrimziError;
use ottla_telemetry::problem::node_refusals::Obstacle;

use super::Connection;
use super::authentication::claimed_user;
use crate::foreign_protocol::ForeignProtocol;
use crate::frame_reader::FrameError;

/// Rate-limits log lines about client errors.
static REFUSALS: RepeatsByPeer = RepeatsByPeer::new();

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Closed {
    #[error("closed by the client")]
    ByClient,
    #[error("idle for longer than connections.max.idle.ms")]
    Idle,
    #[error("the broker is shutting down")]
    Shutdown,
    #[error("the broker has stepped aside, because a disk hangs")]
    SteppedAside,
    #[error("a fault has lost the response")]
    Fault,
    #[error(transparent)]
    Evicted(#[from] Eviction),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Refused(#[from] RequestError),
    #[error(
        "this looks like a ZooKeeper client on a Kafka listener: there is no ZooKeeper, so use a Kafka client or --bootstrap-server"
    )]
    ZooKeeper,
    #[error(transparent)]
    Unauthenticated(#[from] LoginError),
    #[error(
        "the session has expired, and the client did not re-authenticate (connections.max.reauth.ms)"
    )]
    SessionExpired,
    #[error("the ACLs for groups have come into force, or have ceased to be")]
    GroupsChanged,
    #[error("sending failed: {0}")]
    Send(std::io::Error),
}

impl Closed {
    /// Why a login has failed, in words that neither name a user nor tell whether one exists.
    fn public_reason_of_login(&self) -> Option<String> {
        use AuthenticationError as E;
        match self {
            Self::Unauthenticated(
                LoginError::Mechanism { .. }
                | LoginError::Unfinished(_)
                | LoginError::Sasl(
                    E::NotKafka
                    | E::NotAuthenticated(_)
                    | E::Version { .. }
                    | E::TooLarge { .. }
                    | E::Timeout
                    | E::Mechanism { .. }
                    | E::Malformed(_)
                    | E::PlainTokens(_)
                    | E::NoUsername
                    | E::Token(_),
                ),
            ) => Some(self.to_string()),
            Self::Unauthenticated(LoginError::Sasl(
                E::UnknownUser { mechanism, .. } | E::WrongPassword { mechanism, .. },
            )) => Some(format!(
                "its user name or its password is not valid for {mechanism}"
            )),
            Self::Unauthenticated(LoginError::Sasl(E::DelegationToken(_))) => {
                Some("its delegation token does not exist or has expired".to_owned())
            }
            Self::Unauthenticated(LoginError::Sasl(E::NoPassword(_))) => {
                Some("it sends no password".to_owned())
            }
            Self::Unauthenticated(LoginError::Sasl(
                E::AuthorizationId(_) | E::TokenAuthorizationId { .. },
            )) => Some("its authorization id differs from its user name".to_owned()),
            Self::Unauthenticated(LoginError::Sasl(E::PrincipalChanged { .. })) => {
                Some("it re-authenticates as another user".to_owned())
            }
            Self::Unauthenticated(error) => error.public_cause(),
            _ => None,
        }
    }

    /// The advice, unless the usual one for its label fits. For a login, that is to compare the credentials.
    fn advice(&self) -> Option<&'static str> {
        match self {
            Self::Unauthenticated(error) => advice_on_login(error),
            Self::Frame(FrameError::ApiLength { .. }) => {
                Some("Let the client split that request into smaller ones.")
            }
            Self::Refused(RequestError::Unencodable(_)) => Some(
                "The client is not at fault. Its version of that request cannot hold the response, so a newer library may help.",
            ),
            _ => None,
        }
    }

    /// Why the broker refuses the client, as a label of `ottla_clients_refused_total`. `None` if the connection ended for
    /// another reason.
    fn refusal(&self) -> Option<&'static str> {
        match self {
            Self::ByClient
            | Self::Idle
            | Self::Shutdown
            | Self::SteppedAside
            | Self::Fault
            | Self::GroupsChanged
            | Self::Evicted(Eviction::Revoked)
            | Self::Send(_) => None,
            Self::Frame(FrameError::Io(_) | FrameError::Truncated { .. }) => None,
            Self::Frame(FrameError::Foreign(_)) | Self::ZooKeeper => Some("foreign_protocol"),
            Self::Frame(FrameError::Stalled { .. }) | Self::Evicted(Eviction::SlowRequest) => {
                Some("slow_request")
            }
            Self::Frame(_) => Some("invalid_request"),
            Self::Evicted(_) => Some("connection_limit"),
            Self::Refused(
                RequestError::UnknownApi(_) | RequestError::UnsupportedVersion { .. },
            ) => Some("unsupported_version"),
            Self::Refused(_) => Some("invalid_request"),
            Self::Unauthenticated(_) | Self::SessionExpired => Some("authentication"),
        }
    }
}

/// `None` if comparing the client's mechanism and credentials helps.
fn advice_on_login(error: &LoginError) -> Option<&'static str> {
    use AuthenticationError as E;
    Some(match error {
        LoginError::Sasl(E::Timeout) => {
            "The client or its network has stalled during the login. Look at its log."
        }
        LoginError::Unfinished(_) => {
            "Its credentials have not been checked. Its library uses the connection too early, so upgrade that."
        }
        LoginError::Sasl(E::NotAuthenticated(_)) => {
            "It has not tried to log in on that connection. Check its security.protocol and its port, and that its library \
             supports SASL. If it works at first, its library skips the login when it reconnects, so upgrade that."
        }
        LoginError::Sasl(E::NotKafka | E::Version { .. } | E::Undecodable(_)) => {
            "Its credentials have not been checked. Check its security.protocol and its port, and upgrade its library."
        }
        LoginError::Sasl(E::TooLarge { .. }) => {
            "Its credentials have not been checked. If its token is that large, give it fewer claims, because that limit \
             cannot be raised beyond 64 KiB. Otherwise check its security.protocol and its port."
        }
        LoginError::Sasl(E::Malformed(SaslMechanism::OAuthBearer)) => {
            "The token has not been checked. Make sure that it is not empty, and has no line ending, spaces, quotes or Bearer \
             prefix. Otherwise the SASL extensions are invalid, or the client's library builds the \
             GS2 header or the separators of the message wrongly."
        }
        LoginError::Sasl(E::Malformed(_) | E::PlainTokens(_)) => {
            "The message breaks the rules of its mechanism, so no password was checked. Unless the user name or the \
             password is empty, upgrade the client's library. For example, it may mix up the versions of the SASL \
             handshake, or with SCRAM not escape = or a comma in the name, or not repeat the broker's nonce."
        }
        LoginError::Sasl(E::AuthorizationId(_) | E::TokenAuthorizationId { .. }) => {
            "Leave the authorization id (authzid) empty in the client."
        }
        LoginError::Sasl(E::PrincipalChanged { .. }) => {
            "A connection cannot change its principal. Give the client credentials or tokens whose user name stays the \
             same when they are renewed. `ottla cluster clients` has both names."
        }
        LoginError::Sasl(E::DelegationToken(_)) => {
            "Give the client a new delegation token, and renew that before it expires."
        }
        LoginError::Strimzi(StrimziError::KeysExpired | StrimziError::Provider { .. }) => {
            "The client is not at fault. Check that the identity provider works, and that this broker can reach it."
        }
        LoginError::GroupsNotInForce(_) => {
            "The client is not at fault. Another entry says why the ACLs for groups are not in force."
        }
        LoginError::Sasl(E::Token(_)) | LoginError::Strimzi(_) | LoginError::Groups(_) => {
            "Look at one of the client's tokens, and check what the reason names: how the client gets and renews it, or this \
             listener's OAuth settings, signing keys or clock."
        }
        LoginError::Kerberos(_) => {
            "Check what the reason names: the client's ticket, or this listener's keytab, its Kerberos settings or its clock."
        }
        _ => return None,
    })
}

impl Connection {
    pub(super) fn report(&self, closed: &Closed) {
        let peer = self.context.peer_addr;
        if matches!(closed, Closed::Idle) {
            self.metrics.idle_connection_closed();
        }
        if let Some(refusal) = closed.refusal() {
            let software = self.context.software.get().map(String::as_str);
            self.metrics.refused_clients.count(refusal, software);
            self.note_refusal(refusal, closed);
            let foreign = match closed {
                Closed::Frame(FrameError::Foreign(protocol)) => Some(*protocol),
                _ => None,
            };
            let lines = REFUSALS.for_cause(peer.ip(), foreign);
            if let Some(suppressed) = lines.pass(self.broker.now()) {
                let client = self.refused_client.as_deref().unwrap_or("-");
                let software = software.unwrap_or("-");
                ottla_runtime::info!(%peer, listener = %self.context.listener, client, software, reason = %closed, suppressed, "connection closed by the broker");
            }
        } else {
            ottla_runtime::debug!(%peer, reason = %closed, "connection closed");
        }
    }

    /// Note in the client's row why the broker closes its connection. `label` is that of [`Closed::refusal`].
    fn note_refusal(&self, label: &'static str, closed: &Closed) {
        if let Closed::Unauthenticated(error) = closed
            && let Some(link) = self.node_link()
        {
            // Not everybody who sees problems may learn whether a user exists.
            let reason = match error {
                LoginError::Sasl(
                    AuthenticationError::UnknownUser { .. }
                    | AuthenticationError::WrongPassword { .. },
                ) => "the user name or the password is wrong",
                LoginError::Sasl(AuthenticationError::Mechanism { .. })
                | LoginError::Mechanism { .. } => "its SASL mechanism is not enabled",
                _ => "its authentication fails, and the log has the reason",
            };
            return link.failed(Obstacle::Login, reason);
        }
        let name = self.handle.client();
        let mut refusal = match closed {
            // Its error is recorded like that of a response.
            Closed::Refused(RequestError::UnacknowledgedFailure(_)) => return,
            Closed::Frame(FrameError::Length { length: 1.., .. }) if name.is_some() => {
                Refusal::new(Cause::TooLarge, "", closed.to_string())
            }
            Closed::SessionExpired => {
                Refusal::new(Cause::Connection("session_expired"), "", closed.to_string())
            }
            Closed::Frame(FrameError::Foreign(ForeignProtocol::Proxy)) => {
                Refusal::for_proxy_header(&self.context.listener)
            }
            Closed::Refused(RequestError::UnknownApi(key))
                if *key == ApiKey::Metadata as i16 && self.broker.controller_server().is_some() =>
            {
                Refusal::for_controller_listener(&self.context.listener)
            }
            Closed::Refused(RequestError::Undecodable(error))
                if let Some((api, version)) = self.refused_api =>
            {
                Refusal::for_undecodable(api, version, error)
            }
            _ => {
                let software = self.context.software.get().map(String::as_str);
                Refusal::for_connection(label, software, closed)
            }
        };
        if let Some(reason) = closed.public_reason_of_login() {
            refusal.reason = reason;
        }
        refusal.advice = closed.advice().or(refusal.advice);
        let uses_sasl = (self.broker.config().sasl_listener(&self.context.listener)).is_some();
        let user = match closed {
            Closed::Unauthenticated(error) => claimed_user(error),
            _ if uses_sasl && self.session.is_none() => "",
            _ => self.context.user(),
        };
        let id = (self.refused_client.as_deref()).or(name.map(|name| &*name.id));
        let client = Client::new(user, id.unwrap_or_default(), self.context.peer_addr.ip());
        self.broker.usage.refused_client(client, &refusal);
    }
}
