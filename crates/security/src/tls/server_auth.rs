//! Lets the trust manager judge the certificates of servers in rustls's handshakes: those of brokers, controllers and
//! identity providers.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};

use super::peer::{HandshakeSignatures, sent_chain, timestamp};
use super::trust_manager::TrustManager;

/// A verifier that trusts `truststore`, or without one the certificates of the system; `None` if there is nothing to
/// trust. Unless it `checks_host`, it accepts a trusted certificate for any host.
pub(crate) fn server_verifier(
    truststore: Option<Vec<CertificateDer<'static>>>,
    checks_host: bool,
    provider: &CryptoProvider,
) -> Option<Arc<dyn ServerCertVerifier>> {
    let trusted = truststore.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
    Some(Arc::new(ServerVerifier {
        trust: TrustManager::from_readable(&trusted)?,
        checks_host,
        signatures: HandshakeSignatures::new(provider),
    }))
}

#[derive(Debug)]
struct ServerVerifier {
    trust: TrustManager,
    checks_host: bool,
    signatures: HandshakeSignatures,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = sent_chain(end_entity, intermediates);
        let host = self.checks_host.then_some(server_name);
        self.trust.check_server(&chain, host, timestamp(now))?;
        Ok(ServerCertVerified::assertion())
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
