//! The errors of a TLS configuration.

use super::cipher_suite::ProtocolError;
use super::principal_mapper::RuleError;
use super::store::StoreError;

/// Why the TLS configuration of a listener is invalid. The messages say how to fix it.
#[derive(Debug, thiserror::Error)]
pub enum SslError {
    /// The keystore or truststore cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The TLS versions or cipher suites cannot be used.
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
    /// `ssl.principal.mapping.rules` is invalid.
    #[error(transparent)]
    Rules(#[from] RuleError),
    /// A certificate cannot be parsed.
    #[error("the keystore contains a certificate that is damaged")]
    Certificate,
    /// The private key has a type that is not supported.
    #[error(
        "the private key cannot be used ({0}): RSA keys of 2048 bits and more, P-256, P-384, P-521 and Ed25519 are supported"
    )]
    Key(rustls::Error),
    /// No certificate belongs to the private key.
    #[error(
        "the private key does not belong to the certificate of {subject}: the keystore mixes files of two certificates"
    )]
    Mismatch {
        /// The subject of the first certificate.
        subject: String,
    },
    /// Clients need a certificate, but there is nothing to check it against.
    #[error(
        "ssl.client.auth={0} needs the certificates that sign those of clients: set ssl.truststore.location and ssl.truststore.type"
    )]
    NoTruststore(&'static str),
    /// A trusted certificate cannot be used.
    #[error("the truststore contains a certificate that cannot be used: {0}")]
    Truststore(String),
    /// rustls rejects the combination.
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}
