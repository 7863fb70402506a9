//! Why a certificate is not accepted, in words that continue "the certificate of the client".

use std::sync::Arc;
use std::{fmt, io};

use rustls::{CertificateError, OtherError};

/// What is wrong with a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Reason {
    /// It, or one that came with it, is not a well-formed certificate.
    #[error("is damaged, or comes with one that is: it {0}")]
    Damaged(&'static str),
    /// An extension that restricts it cannot be read. Java ignores it unless it is critical.
    #[error("has an extension that cannot be read ({0}): issue it again")]
    DamagedExtension(String),
    /// The peer has sent more certificates than this.
    #[error("comes in a chain of more than {0} certificates: send only those of its CAs")]
    TooManyCertificates(usize),
    /// The limit of work is reached.
    #[error(
        "takes too much work to verify: too many certificates have the same name, or there are too many name constraints"
    )]
    TooMuchWork,
    /// Its validity has ended.
    #[error("has expired: renew it")]
    Expired,
    /// Its validity has not begun.
    #[error("is not valid yet: check the clocks of both sides")]
    NotValidYet,
    /// No path leads to the truststore.
    #[error(
        "is not signed by a certificate in the truststore: add that of its CA to ssl.truststore.location, and those of \
         intermediate CAs to the keystore of its owner"
    )]
    UnknownIssuer,
    /// The certificate with the name of its issuer has not signed it.
    #[error(
        "is not signed by the CA that has the name of its issuer, whose key does not match: the CA may have been made anew"
    )]
    BadSignature,
    /// The peer has signed the handshake with another key.
    #[error("does not match the key that has signed the handshake")]
    NotOwner,
    /// It names another certificate of its issuer than that in the truststore.
    #[error(
        "names another certificate of its CA than the one in the truststore: its authorityKeyIdentifier does not match"
    )]
    OtherAuthorityKey,
    /// The signature algorithm is weak or not supported.
    #[error(
        "is signed with {0}, which is too weak or not supported: sign it with SHA-256, SHA-384 or SHA-512"
    )]
    WeakSignature(String),
    /// The key is weak or not supported.
    #[error(
        "has a key that is too weak or not supported ({0}): use RSA of 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519"
    )]
    WeakKey(String),
    /// It has signed another, but is no CA.
    #[error("is not that of a CA: it needs basicConstraints CA:TRUE to sign others")]
    NotCa,
    /// It has signed another, but its key is not meant for that.
    #[error("may not sign certificates: its key usage needs keyCertSign")]
    NoKeyCertSign,
    /// There are more CAs below it than it allows.
    #[error("has more CAs below it than the pathlen of its basicConstraints allows")]
    PathTooLong,
    /// It would only be accepted in a chain that is in order.
    #[error(
        "is in a chain that is out of order, and {0}: send each certificate followed by that of its issuer, and no others"
    )]
    OutOfOrder(&'static str),
    /// One of its paths is valid, but Java gives up if it tries another one first, which has this fault.
    #[error(
        "is in a chain that is out of order, with a valid path and one on which it {0}: send only the valid one"
    )]
    Ambiguous(Box<Refusal>),
    /// It has a critical extension with this id.
    #[error(
        "has a critical extension that is not supported ({0}): issue it without, or not critical"
    )]
    CriticalExtension(String),
    /// Its key usage, extended key usage or Netscape type forbids this use.
    #[error("is not meant for {role}s: its {extension} needs {needs}")]
    Usage {
        /// `client` or `server`.
        role: &'static str,
        /// The extension that forbids it.
        extension: &'static str,
        /// What would allow it.
        needs: &'static str,
    },
    /// The name constraints of its CAs forbid this name.
    #[error("has a name that the name constraints of its CAs do not permit: {0}")]
    NameNotPermitted(String),
    /// The name constraints of one of its CAs forbid this name, which Java overlooks.
    #[error("has a name that the name constraints of one of its CAs do not permit: {0}")]
    NameEscapesConstraints(String),
    /// Name constraints cannot be applied.
    #[error("is subject to name constraints that cannot be applied: {0}")]
    UnusableConstraints(&'static str),
    /// Its certificate policies are not acceptable.
    #[error("violates the rules for certificate policies: {0}")]
    Policy(&'static str),
    /// It does not name the host.
    #[error(
        "is not valid for {host} (it names {names}): connect by a name that it has, or add the host to its subjectAltName"
    )]
    OtherHost {
        /// The host of the connection.
        host: String,
        /// The hosts that it names.
        names: String,
    },
    /// No certificate can name this host.
    #[error(
        "cannot be valid for {0}: as in Java, a host name that is checked has only letters, digits, hyphens and dots"
    )]
    IllegalHost(String),
}

/// Why the certificate of a peer is not accepted.
#[derive(Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The subject of the CA that `reason` is about; `None` if it is about the certificate of the peer.
    pub authority: Option<String>,
    /// What is wrong.
    pub reason: Reason,
}

impl Refusal {
    /// The refusal that has ended a handshake with `error`, if it was one.
    pub fn from_error(error: &io::Error) -> Option<Self> {
        let rustls::Error::InvalidCertificate(error) = error.get_ref()?.downcast_ref()? else {
            return None;
        };
        match error {
            CertificateError::Other(other) => other.0.downcast_ref().cloned(),
            _ => (with_own_alert().into_iter())
                .find(|(_, known)| known == error)
                .map(|(reason, _)| reason.into()),
        }
    }
}

/// The reasons that TLS has an alert for, by which the peer learns them, too.
fn with_own_alert() -> [(Reason, CertificateError); 4] {
    [
        (Reason::Expired, CertificateError::Expired),
        (Reason::NotValidYet, CertificateError::NotValidYet),
        (Reason::UnknownIssuer, CertificateError::UnknownIssuer),
        (Reason::BadSignature, CertificateError::BadSignature),
    ]
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Self {
        Self {
            authority: None,
            reason,
        }
    }
}

impl From<Refusal> for rustls::Error {
    fn from(refusal: Refusal) -> Self {
        let mut known = with_own_alert().into_iter();
        match known.find(|(reason, _)| *reason == refusal.reason && refusal.authority.is_none()) {
            Some((_, error)) => error.into(),
            None => CertificateError::Other(OtherError(Arc::new(refusal))).into(),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(authority) = &self.authority {
            write!(f, "depends on the certificate of {authority}, which ")?;
        }
        write!(f, "{}", self.reason)
    }
}

/// rustls prints the errors of verifiers in this form.
impl fmt::Debug for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the certificate {self}")
    }
}

impl std::error::Error for Refusal {}

/// `text` from a certificate, made fit for one line of the log.
pub(super) fn printable(text: &str) -> String {
    const LIMIT: usize = 200;
    let visible = |c: char| if c.is_control() { '?' } else { c };
    let mut line: String = text.chars().take(LIMIT).map(visible).collect();
    if text.chars().nth(LIMIT).is_some() {
        line.push_str("...");
    }
    line
}
