//! Builds the configuration of rustls from Kafka's keys.

pub(super) mod key_manager;

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::{self, kx_group};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;

use self::key_manager::{Identity, KeyManager};
use super::certificate::{Certificate, chain};
use super::cipher_suite::{self, ProtocolError};
use super::client_auth::ClientVerifier;
use super::principal_mapper::{PrincipalMapper, RuleError};
use super::store::{KeyEntry, StoreError};
use super::stores::Stores;
use crate::config::{ClientAuth, SslConfig};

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

/// Everything that the handshakes of a listener need.
pub(super) struct SslEngine {
    pub(super) server: Arc<ServerConfig>,
    pub(super) mapper: PrincipalMapper,
    pub(super) chains: Chains,
    pub(super) stores: Stores,
}

/// For each key the certificates that are sent to peers; that of the key is the first.
pub(super) type Chains = Vec<Vec<Certificate>>;

impl SslEngine {
    /// Read all files that `config` names.
    pub(super) fn new(config: &SslConfig) -> Result<Self, SslError> {
        Self::build(config, || Stores::of_server(config))
    }

    /// With stores that have been read.
    pub(super) fn of_stores(config: &SslConfig, stores: &Stores) -> Result<Self, SslError> {
        Self::build(config, || Ok(stores.clone()))
    }

    /// The configuration for a handshake that judges the certificate of the client as that of a server. `None` without a
    /// truststore.
    pub(super) fn judging_servers(&self) -> Option<Arc<ServerConfig>> {
        let provider = Arc::clone(self.server.crypto_provider());
        let verifier = ClientVerifier::new(self.stores.trusted.clone()?, true, &provider).ok()?;
        // It shares no sessions with the listener's own configuration, so none of these can be resumed there.
        let server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .ok()?
            .with_client_cert_verifier(Arc::new(verifier.judging_as_server()))
            .with_cert_resolver(Arc::clone(&self.server.cert_resolver));
        Some(Arc::new(server))
    }

    fn build(
        config: &SslConfig,
        stores: impl FnOnce() -> Result<Stores, SslError>,
    ) -> Result<Self, SslError> {
        let versions = cipher_suite::versions(&config.enabled_protocols, &config.protocol)?;
        let mut provider = aws_lc_rs::default_provider();
        // Most clients begin with X25519. The default order prefers P-384, which costs them another round trip.
        provider.kx_groups = vec![
            kx_group::X25519MLKEM768,
            kx_group::X25519,
            kx_group::SECP256R1,
            kx_group::SECP384R1,
        ];
        cipher_suite::select_suites(&mut provider, &config.cipher_suites, &versions)?;
        let provider = Arc::new(provider);
        let mapper = PrincipalMapper::new(&config.principal_mapping_rules)?;
        let stores = stores()?;
        let certified = stores.keys.clone().ok_or(SslError::Certificate)?;
        let verifier = match (config.client_auth, stores.trusted.clone()) {
            (ClientAuth::None, _) => WebPkiClientVerifier::no_client_auth(),
            (ClientAuth::Required, None) => return Err(SslError::NoTruststore("required")),
            (ClientAuth::Requested, None) => return Err(SslError::NoTruststore("requested")),
            (auth, Some(trusted)) => {
                let is_required = auth == ClientAuth::Required;
                let verifier = ClientVerifier::new(trusted, is_required, &provider);
                Arc::new(verifier.map_err(SslError::Truststore)?)
            }
        };
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(certified);
        server.ignore_client_order = !config.cipher_suites.is_empty();
        // The kernel needs the keys of the connections that it encrypts.
        server.enable_secret_extraction = true;
        Ok(Self {
            server: Arc::new(server),
            mapper,
            chains: stores.chains(),
            stores,
        })
    }
}

/// The keys with the certificates that belong to them. One that cannot be used, such as a DSA key that was left in the
/// keystore, is skipped if there are others.
pub(super) fn certified_key(keys: Vec<KeyEntry>) -> Result<Arc<KeyManager>, SslError> {
    let (mut identities, mut errors) = (Vec::new(), Vec::new());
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
