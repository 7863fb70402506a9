//! Chooses the key for a handshake among those of a keystore (`X509KeyManager`). A keystore may have an RSA key and an EC key
//! for different clients, or client certificates of several CAs.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::{Certificate, chain};
use super::ssl_error::SslError;
use super::store::KeyEntry;

/// The keys of a keystore, the preferred one first.
#[derive(Debug)]
pub(super) struct KeyManager(pub(super) Vec<Identity>);

/// A key with its certificates.
#[derive(Debug)]
pub(super) struct Identity {
    pub(super) certified: Arc<CertifiedKey>,
    /// The certificate of the key is the first.
    pub(super) chain: Vec<Certificate>,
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

/// The keys with the certificates that belong to them. One that cannot be used, such as a DSA key that was left in the
/// keystore, is skipped if there are others.
pub(super) fn certified_key(keys: Vec<KeyEntry>) -> Result<Arc<KeyManager>, SslError> {
    let mut identities = Vec::new();
    let mut errors = Vec::new();
    for entry in keys {
        match identity(entry) {
            Ok(identity) => identities.push(identity),
            Err(error) => errors.push(error),
        }
    }
    for error in errors {
        if identities.is_empty() {
            return Err(error);
        }
        ottla_runtime::warn!("one of the keys in the keystore is skipped: {error}");
    }
    Ok(Arc::new(KeyManager(identities)))
}

fn identity(entry: KeyEntry) -> Result<Identity, SslError> {
    let key = aws_lc_rs::sign::any_supported_type(&entry.key).map_err(SslError::Key)?;
    let mut certificates = Vec::new();
    for der in entry.certificates {
        let certificate = Certificate::parse(&der).ok_or(SslError::Certificate)?;
        certificates.push((der, certificate));
    }
    let first = certificates.first().map(|(_, first)| first.subject.clone());
    let public_key = key.public_key();
    let public_key = public_key.as_deref().unwrap_or_default();
    let chain = chain(certificates, public_key).ok_or_else(|| SslError::Mismatch {
        subject: first.unwrap_or_default(),
    })?;
    let (ders, chain) = chain.into_iter().unzip();
    let certified = Arc::new(CertifiedKey::new(ders, key));
    Ok(Identity { certified, chain })
}
