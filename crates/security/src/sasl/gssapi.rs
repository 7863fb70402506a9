//! The mechanism GSSAPI with Kerberos (RFC 4752). The broker needs a keytab for it, and never talks to a KDC.
//!
//! ```text
//! client  its ticket, and an authenticator
//! server  a reply that proves the server       (only if the client asks for that,
//! client  (empty)                               and only then this answer)
//! server  a wrap token that offers no security layer
//! client  a wrap token that agrees
//! ```
//!
//! `acceptor.rs` checks the first token, and `short_namer.rs` turns the client's name into a principal. `spnego.rs`
//! has the same first token in HTTP.

use ottla_protocol::ids::Timestamp;

use super::{Authenticated, Evaluated};
pub use acceptor::Acceptor;
use acceptor::Context;
pub use error::KerberosError;
use keytab::Protocol;

mod acceptor;
mod der;
mod encryption;
mod error;
mod keytab;
mod keytab_file;
mod krb5_conf;
mod messages;
mod name;
mod replay_cache;
mod short_namer;
mod spnego;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod wrap_token;

/// The bit for "no security layer".
const NO_LAYER: u8 = 1;
/// The layers and a buffer size, as Apache Kafka offers them.
const OFFER: [u8; 4] = [NO_LAYER, 1, 0, 0];

/// The server's side of one exchange.
#[derive(Debug, Default)]
pub(super) enum GssapiSaslServer {
    #[default]
    Start,
    Replied(Box<Context>),
    Offered(Box<Context>),
}

impl GssapiSaslServer {
    pub(super) fn awaits_ticket(&self) -> bool {
        matches!(self, Self::Start)
    }

    pub(super) fn evaluate(
        &mut self,
        acceptor: &Acceptor,
        token: &[u8],
        now: Timestamp,
    ) -> Result<Evaluated, KerberosError> {
        let (next, token) = match std::mem::take(self) {
            Self::Start => match acceptor.accept(Protocol::Kafka, token, now)? {
                (context, Some(reply)) => (Self::Replied(Box::new(context)), reply),
                (context, None) => Self::offer(Box::new(context))?,
            },
            Self::Replied(context) if token.is_empty() => Self::offer(context)?,
            Self::Replied(_) => {
                return Err(KerberosError::Malformed("answer to the reply"));
            }
            Self::Offered(context) => {
                let choice = wrap_token::unwrap(&context.key, context.client_sequence, token)?;
                // A name may follow. As in Apache Kafka, only that in the ticket counts.
                if choice.len() < OFFER.len() || choice[0] & NO_LAYER == 0 {
                    return Err(KerberosError::SecurityLayer);
                }
                return Ok(Evaluated {
                    token: Vec::new(),
                    client: Some(Authenticated::user(&context.user)),
                });
            }
        };
        *self = next;
        Ok(Evaluated {
            token,
            client: None,
        })
    }

    fn offer(context: Box<Context>) -> Result<(Self, Vec<u8>), KerberosError> {
        let token = wrap_token::wrap(&context.key, context.own_sequence, &OFFER)?;
        Ok((Self::Offered(context), token))
    }
}

/// Whether a frame is the first token of GSSAPI, which some clients send without a handshake. No request begins like this.
pub(super) fn is_first_token(frame: &[u8]) -> bool {
    frame.first() == Some(&der::APPLICATION)
}
