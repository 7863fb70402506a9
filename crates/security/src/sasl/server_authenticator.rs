//! The [`Authenticator`] for programs that use this library: without Kerberos and Strimzi's rules, it never has to wait.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use ottla_config::SaslListener;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ids::Timestamp;

use super::authenticator::{Authenticator, Mechanism};
use super::oauthbearer::RefreshingJwks;
use super::{AuthenticationError, Failure, LoginError, Session, Step};

/// Authenticates one client with PLAIN, SCRAM, or a token for Apache Kafka's validator. There is no I/O in it.
#[derive(Debug)]
pub struct SaslServerAuthenticator<'a>(Authenticator<'a>);

impl<'a> SaslServerAuthenticator<'a> {
    /// Authenticate a client of `listener`, or re-authenticate it after `previous`. `keys` are the signing keys of the
    /// listener, if it needs any.
    pub fn new(
        listener: &'a SaslListener,
        keys: Option<&'a RefreshingJwks>,
        previous: Option<&'a Session>,
    ) -> Self {
        let previous =
            previous.map(|session| session.clone().by(Mechanism::Other(session.mechanism)));
        Self(Authenticator::new(listener, keys, previous))
    }

    /// Handle a frame, which comes without its length field.
    ///
    /// # Errors
    /// Fails when the client is not who it claims to be, or does not follow the protocol.
    pub fn receive(
        &mut self,
        frame: &Bytes,
        image: &MetadataImage,
        now: Timestamp,
    ) -> Result<Step, Failure> {
        match pin!(self.0.receive(frame, image, now)).poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(Ok(Step::ApiVersions)) => Ok(Step::ApiVersions),
            Poll::Ready(Ok(Step::Continue(response))) => Ok(Step::Continue(response)),
            Poll::Ready(Ok(Step::Complete(
                response,
                session @ Session {
                    mechanism: Mechanism::Other(mechanism),
                    ..
                },
            ))) => Ok(Step::Complete(response, session.by(mechanism))),
            Poll::Ready(Err(Failure {
                response,
                cause: LoginError::Sasl(cause),
            })) => Err(Failure { response, cause }),
            Poll::Ready(Err(Failure {
                response,
                cause: LoginError::Unfinished(api),
            })) => Err(Failure {
                response,
                cause: AuthenticationError::NotAuthenticated(api),
            }),
            _ => unreachable!("invariant: all else needs verifiers"),
        }
    }

    /// Why the client has failed, if it knows and closes the connection instead of waiting for the end.
    pub fn into_refusal(self) -> Option<AuthenticationError> {
        self.0.into_refusal()
    }
}

impl<M> Session<M> {
    fn by<N>(self, mechanism: N) -> Session<N> {
        Session {
            principal: self.principal,
            mechanism,
            lifetime: self.lifetime,
            credential: self.credential,
        }
    }
}
