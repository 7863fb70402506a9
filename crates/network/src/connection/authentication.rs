//! Authenticates the client of a SASL listener before its first request, and again when its session ends (KIP-368).
//!
//! Until then the connection takes only small frames, has to finish within `ottla.handshake.timeout.ms`, and counts
//! towards `ottla.handshake.max.connections`. After a failure the client gets its response, and the connection is
//! closed, `connection.failed.authentication.delay.ms` later, which slows down guessing.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_config::SaslListener;
use ottla_node::request::response::Reply;
use ottla_protocol::api;
use ottla_protocol::api::RequestPrefix;
use ottla_protocol::ids::Offset;
use ottla_protocol::messages::ApiKey;
use ottla_security::sasl::authenticator::{Authenticator, Mechanism, unanswered};
use ottla_security::sasl::login_error::LoginError;
use ottla_security::sasl::{AuthenticationError, Failure, Session, Step};
use ottla_security::tls::NodeClaim;
use tokio::time::{Instant, sleep, timeout};

use super::{Closed, Connection};
use crate::frame_reader::{Frame, FrameError};
use crate::node_link::NodeLink;

/// Largest frame before authentication. With its length field it fits in the reader's buffer.
const MAX_FRAME: usize = 64 * 1024 - 4;
/// Minimum time between two re-authentications (`KafkaChannel.MIN_REAUTH_INTERVAL_ONE_SECOND_NANOS`).
const REAUTHENTICATION_INTERVAL: Duration = Duration::from_secs(1);

/// The session of an authenticated connection.
#[derive(Debug)]
pub(super) struct OpenSession {
    session: Session<Mechanism>,
    /// The offset of the metadata by which the client's groups were last found to count, or not to.
    groups_checked: Option<Offset>,
    /// When the latest re-authentication began.
    renewed: Option<Instant>,
    expires: Option<Instant>,
}

/// The user as whom a client has tried to log in; empty if it has not got that far, or has named several.
pub(super) fn claimed_user(error: &LoginError) -> &str {
    let LoginError::Sasl(error) = error else {
        return "";
    };
    match error {
        AuthenticationError::NoPassword(user)
        | AuthenticationError::AuthorizationId(user)
        | AuthenticationError::UnknownUser { user, .. }
        | AuthenticationError::WrongPassword { user, .. } => user,
        _ => "",
    }
}

fn is_handshake(frame: &Frame) -> bool {
    let prefix = RequestPrefix::read(&frame.bytes);
    prefix.is_some_and(|prefix| prefix.api_key == ApiKey::SaslHandshake as i16)
}

impl Connection {
    /// Authenticate the client, if the listener uses SASL. For re-authentication, `first` is the frame that began it.
    pub(super) async fn authenticate(&mut self, first: Option<Frame>) -> Result<(), Closed> {
        let admitted = self.handshake.take();
        let config = Arc::clone(self.broker.config());
        let Some(listener) = config
            .sasl_listener(&self.context.listener)
            .filter(|_| !self.is_for_console_user)
        else {
            return Ok(());
        };
        let renewed = first.is_some().then(Instant::now);
        let previous = self.session.take().map(|open| open.session);
        let is_first = previous.is_none();
        let begin = || {
            let handshakes = &self.network.handshakes;
            handshakes.begin(
                self.context.peer_addr.ip(),
                &self.context.listener,
                &self.handle,
                &self.metrics,
            )
        };
        let handshake = admitted.or_else(|| is_first.then(begin));
        self.reader
            .set_max_frame(MAX_FRAME.min(listener.max_token_bytes));
        self.reader.allow_empty_frames(true);
        let time = Duration::from_millis(config.ottla.ottla_handshake_timeout_ms.unsigned_abs());
        let exchange = timeout(time, self.exchange(listener, previous, first)).await;
        let result = match exchange {
            Ok(Err(Closed::Frame(FrameError::Length { length, max }))) => {
                Err(unanswered(AuthenticationError::TooLarge { length, max }))
            }
            Ok(result) => result?,
            Err(_) => Err(unanswered(AuthenticationError::Timeout)),
        };
        self.metrics.authenticated(result.is_ok(), is_first);
        match result {
            Ok(session) => {
                if let Some(handshake) = handshake {
                    handshake.succeeded();
                }
                self.reader
                    .set_max_frame(self.network.limits.max_request_bytes);
                self.reader.allow_empty_frames(false);
                if let Some(link) = self.node_link() {
                    link.succeeded();
                }
                let principal = self
                    .broker
                    .authorizer
                    .with_groups_in_force(&session.principal);
                self.context.principal = principal.map_err(LoginError::from)?;
                (self.network.slots.revocations)
                    .logged_in(&self.handle, session.credential.clone());
                let expires = session.lifetime.map(|lifetime| Instant::now() + lifetime);
                self.session = Some(OpenSession {
                    session,
                    groups_checked: None,
                    renewed,
                    expires,
                });
                Ok(())
            }
            Err(Failure { response, cause }) => {
                let delay = config
                    .sasl
                    .connection_failed_authentication_delay_ms
                    .unsigned_abs();
                tokio::select! {
                    () = self.broker.shutdown().requested() => {}
                    _ = self.handle.evicted() => {}
                    () = sleep(Duration::from_millis(delay.into())) => {}
                }
                if let Some(response) = response {
                    self.send(Reply::Bytes(response))
                        .await
                        .map_err(Closed::Send)?;
                }
                Err(Closed::Unauthenticated(cause))
            }
        }
    }

    /// `None` unless the client has said that it is a node, on a listener that nodes use.
    pub(super) fn node_link(&self) -> Option<NodeLink<'_>> {
        if !self.claims_to_be_node.load(Ordering::Relaxed) {
            return None;
        }
        let claim = self.handle.client().and_then(|it| NodeClaim::parse(&it.id));
        let context = &self.context;
        NodeLink::new(
            &self.broker,
            &context.listener,
            context.peer_addr.ip(),
            claim,
        )
    }

    async fn exchange(
        &mut self,
        listener: &SaslListener,
        previous: Option<Session<Mechanism>>,
        mut first: Option<Frame>,
    ) -> Result<Result<Session<Mechanism>, Failure<LoginError>>, Closed> {
        let mut idle = pin!(sleep(self.max_idle));
        let keys = self
            .network
            .signing_keys
            .for_listener(&self.context.listener);
        let keys = keys.cloned();
        let verifiers = self.network.signing_keys.verifiers(&self.context.listener);
        let authorizer = Arc::clone(&self.broker.authorizer);
        let mut authenticator =
            Authenticator::new(listener, keys.as_deref(), previous).with(&verifiers, &authorizer);
        let mut has_chosen_mechanism = false;
        loop {
            let frame = match first.take() {
                Some(frame) => frame,
                None => match self.next_frame(idle.as_mut()).await {
                    Ok(frame) => frame,
                    Err(closed) => match authenticator.into_refusal() {
                        Some(cause) => return Ok(Err(unanswered(cause))),
                        None => return Err(closed),
                    },
                },
            };
            if is_handshake(&frame) {
                has_chosen_mechanism = true;
                // Not all clients have asked for the versions before.
                self.handle.name(api::client_id(&frame.bytes), None);
            }
            let image = self.broker.metadata().image();
            let now = self.broker.clock().now();
            let step = tokio::select! {
                biased;
                step = Box::pin(authenticator.receive(&frame.bytes, &image, now)) => step,
                reason = self.handle.evicted_or(self.broker.shutdown()) => {
                    return Err(reason.map_or(Closed::Shutdown, Closed::from));
                }
            };
            let (response, session) = match step {
                Ok(Step::ApiVersions) => {
                    self.answer(frame).await?;
                    continue;
                }
                Ok(Step::Continue(response)) => (response, None),
                Ok(Step::Complete(response, session)) => (response, Some(session)),
                Err(failure) => {
                    // Any other frame may be a token, which must not pass for a client id.
                    if matches!(
                        failure.cause,
                        LoginError::Sasl(AuthenticationError::NotAuthenticated(_))
                    ) && !has_chosen_mechanism
                    {
                        self.handle.name(api::client_id(&frame.bytes), None);
                    }
                    return Ok(Err(failure));
                }
            };
            self.send(Reply::Bytes(response))
                .await
                .map_err(Closed::Send)?;
            if let Some(session) = session {
                return Ok(Ok(session));
            }
        }
    }

    /// Fails if the client's credential may have been revoked. An eviction alone would wait until the client pauses.
    #[inline]
    pub(super) fn check_credential(&self) -> Result<(), Closed> {
        match (&self.session, self.handle.eviction()) {
            (Some(open), Some(reason)) if open.session.credential.is_some() => Err(reason.into()),
            _ => Ok(()),
        }
    }

    /// Fails if other groups of the client count now than at its login. It then connects again.
    fn check_groups(&mut self) -> Result<(), Closed> {
        let is_affected = |open: &&mut OpenSession| {
            let principal = &open.session.principal;
            principal.has_groups() || principal.is_token_authenticated()
        };
        let Some(open) = self
            .session
            .as_mut()
            .filter(is_affected)
            .filter(|_| !self.is_for_console_user)
        else {
            return Ok(());
        };
        let offset = Some(
            self.broker
                .metadata
                .cache
                .load()
                .provenance
                .last_contained_offset,
        );
        if std::mem::replace(&mut open.groups_checked, offset) == offset {
            return Ok(());
        }
        let now = self
            .broker
            .authorizer
            .with_groups_in_force(&open.session.principal);
        if now.is_ok_and(|now| now.group_lines() == self.context.principal.group_lines()) {
            return Ok(());
        }
        Err(Closed::GroupsChanged)
    }

    /// Return `frame` if it is to be handled as a request. If it begins a re-authentication, that is done here.
    ///
    /// As in Apache Kafka, SaslHandshake is an ordinary request, whose response is an error, when the session does not
    /// expire or was renewed a moment ago.
    pub(super) async fn within_session(&mut self, frame: Frame) -> Result<Option<Frame>, Closed> {
        self.check_credential()?;
        self.check_groups()?;
        let Some(OpenSession {
            renewed,
            expires: Some(expires),
            ..
        }) = &self.session
        else {
            return Ok(Some(frame));
        };
        let now = Instant::now();
        if is_handshake(&frame)
            && renewed.is_none_or(|renewed| now >= renewed + REAUTHENTICATION_INTERVAL)
        {
            self.answer_all_parked().await?;
            Box::pin(self.authenticate(Some(frame))).await?;
            return Ok(None);
        }
        if now > *expires {
            self.metrics.expired_connection_closed();
            return Err(Closed::SessionExpired);
        }
        Ok(Some(frame))
    }
}
