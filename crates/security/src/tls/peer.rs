//! What the peer of a handshake presents, whether it is the client or the server: its certificates, and the signature
//! which proves that it has their key. rustls's own functions for that signature refuse certificates of version 1.

use ottla_protocol::ids::Timestamp;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, SignatureScheme};

use super::trust_manager::signature::SCHEMES;
use super::trust_manager::x509::X509;
use super::trust_manager::{Reason, Refusal};

/// The certificates of a peer in the order in which it has sent them.
pub(super) fn sent_chain<'a>(
    own: &'a CertificateDer<'_>,
    others: &'a [CertificateDer<'_>],
) -> Vec<CertificateDer<'a>> {
    let others = others.iter().map(|other| &**other);
    let all = std::iter::once(&**own).chain(others);
    all.map(CertificateDer::from).collect()
}

pub(super) fn timestamp(time: UnixTime) -> Timestamp {
    let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    Timestamp(seconds.saturating_mul(1000))
}

/// Verifies the signatures of handshakes.
#[derive(Debug)]
pub(super) struct HandshakeSignatures(WebPkiSupportedAlgorithms);

impl HandshakeSignatures {
    pub(super) fn new(provider: &CryptoProvider) -> Self {
        Self(provider.signature_verification_algorithms)
    }

    pub(super) fn schemes() -> Vec<SignatureScheme> {
        SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
    }

    pub(super) fn verify_tls12(
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let known = SCHEMES.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let (_, algorithm) =
            known.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        let key = X509::parse(certificate).map_err(Refusal::from)?.key;
        match key.verify(*algorithm, message, signed.signature()) {
            Ok(()) => Ok(HandshakeSignatureValid::assertion()),
            Err(_) => Err(Refusal::from(Reason::NotOwner).into()),
        }
    }

    pub(super) fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = X509::parse(certificate).map_err(Refusal::from)?.key;
        match verify_tls13_signature_with_raw_key(message, &key.encoded.into(), signed, &self.0) {
            Err(Error::InvalidCertificate(CertificateError::BadSignature)) => {
                Err(Refusal::from(Reason::NotOwner).into())
            }
            verified => verified,
        }
    }
}
