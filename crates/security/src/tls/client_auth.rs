//! Lets the trust manager judge the certificates of clients (`ssl.client.auth`) in rustls's handshakes.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::certificate::Certificate;
use super::peer::{HandshakeSignatures, sent_chain, timestamp};
use super::trust_manager::TrustManager;

/// The verifier of client certificates for rustls, backed by a trust manager.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: TrustManager,
    is_required: bool,
    /// The client is a node that asks whether this one would accept it as a server.
    judges_as_server: bool,
    /// The subjects in the truststore, by which clients choose their certificate.
    subjects: Vec<DistinguishedName>,
    signatures: HandshakeSignatures,
}

impl ClientVerifier {
    /// Trust `certificates` and what the CAs among them have signed. The error is the reason why one cannot be used.
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        is_required: bool,
        provider: &CryptoProvider,
    ) -> Result<Self, String> {
        let trust = TrustManager::new(&certificates).map_err(|reason| format!("it {reason}"))?;
        let parsed = certificates.iter().filter_map(Certificate::parse);
        Ok(Self {
            trust,
            is_required,
            judges_as_server: false,
            subjects: parsed.map(|known| known.subject_der.into()).collect(),
            signatures: HandshakeSignatures::new(provider),
        })
    }

    pub(super) fn judging_as_server(self) -> Self {
        Self {
            judges_as_server: true,
            ..self
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let chain = sent_chain(end_entity, intermediates);
        if self.judges_as_server {
            self.trust.check_server(&chain, None, timestamp(now))?;
        } else {
            self.trust.check_client(&chain, timestamp(now))?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        HandshakeSignatures::verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        (self.signatures).verify_tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        HandshakeSignatures::schemes()
    }
}
