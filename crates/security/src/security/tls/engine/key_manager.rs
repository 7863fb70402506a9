//! Chooses the key for a handshake among those of a keystore (`X509KeyManager`). A keystore may have an RSA key and an EC key
//! for different clients, or client certificates of several CAs.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::security::tls::certificate::Certificate;

/// The keys of a keystore, the preferred one first.
#[derive(Debug)]
pub(in crate::security::tls) struct KeyManager(pub(in crate::security::tls) Vec<Identity>);

/// A key with its certificates.
#[derive(Debug)]
pub(in crate::security::tls) struct Identity {
    pub(in crate::security::tls) certified: Arc<CertifiedKey>,
    /// The certificate of the key is the first.
    pub(in crate::security::tls) chain: Vec<Certificate>,
}

impl KeyManager {
    /// Among the `wanted` keys, the one for the scheme that the peer likes best.
    fn choose(
        &self,
        schemes: &[SignatureScheme],
        wanted: impl Fn(&Identity) -> bool,
    ) -> Option<&Identity> {
        if let [only] = &self.0[..] {
            return Some(only);
        }
        schemes.iter().find_map(|scheme| {
            let signs = |one: &&Identity| one.certified.key.choose_scheme(&[*scheme]).is_some();
            self.0.iter().filter(|one| wanted(one)).find(signs)
        })
    }
}

impl ResolvesServerCert for KeyManager {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let chosen = self.choose(hello.signature_schemes(), |_| true);
        // With a key that does not fit, rustls tells the client why the handshake fails.
        Some(Arc::clone(&chosen.or(self.0.first())?.certified))
    }
}

impl ResolvesClientCert for KeyManager {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_trusted = |one: &Identity| {
            (one.chain.iter()).any(|certificate| issuers.contains(&&certificate.issuer_der[..]))
        };
        let chosen = self.choose(schemes, is_trusted);
        let chosen = chosen.or_else(|| self.choose(schemes, |_| true))?;
        Some(Arc::clone(&chosen.certified))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
