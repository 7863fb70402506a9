//! The tokens of HTTP Negotiate (RFC 4559): a Kerberos token, either bare or wrapped by SPNEGO (RFC 4178).
//!
//! Kerberos must be the client's first choice. The exchange then takes one round trip, and needs no checksum of the list
//! of mechanisms.

use super::KerberosError;
use super::der::{self, APPLICATION, CONTEXT, Fields, OCTET_STRING, SEQUENCE};
use super::messages::MECHANISM;

/// The object id of SPNEGO, with its tag and length.
const SPNEGO: [u8; 8] = [6, 6, 0x2b, 6, 1, 5, 5, 2];
/// The object id under which Windows offers Kerberos first.
const MICROSOFT_KERBEROS: [u8; 11] = [6, 9, 0x2a, 0x86, 0x48, 0x82, 0xf7, 0x12, 1, 2, 2];
const ACCEPT_COMPLETED: [u8; 3] = [0x0a, 1, 0];
const NTLM_SIGNATURE: &[u8] = b"NTLMSSP\0";

/// What a client has sent.
pub(super) struct NegTokenInit<'a> {
    /// The first token of Kerberos.
    pub(super) token: &'a [u8],
    /// The object id by which the client has named Kerberos; `None` for a bare token.
    mechanism: Option<&'a [u8]>,
}

impl<'a> NegTokenInit<'a> {
    pub(super) fn parse(token: &'a [u8]) -> Result<Self, KerberosError> {
        if token.starts_with(NTLM_SIGNATURE) {
            return Err(KerberosError::OtherMechanism);
        }
        let wrapped = der::content(APPLICATION, token).and_then(|it| it.strip_prefix(&SPNEGO));
        let Some(wrapped) = wrapped else {
            return Ok(Self {
                token,
                mechanism: None,
            });
        };
        let malformed = || KerberosError::Malformed("SPNEGO token");
        let fields = Fields::inside(CONTEXT, wrapped).ok_or_else(malformed)?;
        let offered = fields.get(0).and_then(der::elements);
        let first = *offered.unwrap_or_default().first().ok_or_else(malformed)?;
        if first != MECHANISM && first != MICROSOFT_KERBEROS {
            return Err(KerberosError::OtherMechanism);
        }
        let token = fields.get(2).and_then(|it| der::content(OCTET_STRING, it));
        Ok(Self {
            token: token.ok_or_else(malformed)?,
            mechanism: Some(first),
        })
    }

    /// The token that completes the exchange, with the `reply` of Kerberos if the client has asked for one.
    pub(super) fn response(&self, reply: Option<Vec<u8>>) -> Option<Vec<u8>> {
        let Some(mechanism) = self.mechanism else {
            return reply;
        };
        let mut fields = der::encode(CONTEXT, &ACCEPT_COMPLETED)?;
        fields.extend(der::encode(CONTEXT + 1, mechanism)?);
        if let Some(reply) = reply {
            let token = der::encode(OCTET_STRING, &reply)?;
            fields.extend(der::encode(CONTEXT + 2, &token)?);
        }
        der::encode(CONTEXT + 1, &der::encode(SEQUENCE, &fields)?)
    }
}
