//! Builds the configuration of rustls from Kafka's keys.

use std::sync::Arc;

use ottla_config::{ClientAuth, SslConfig};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::crypto::aws_lc_rs::kx_group;
use rustls::server::WebPkiClientVerifier;

use super::certificate::Chains;
use super::cipher_suite;
use super::client_auth::ClientVerifier;
use super::principal_mapper::PrincipalMapper;
use super::ssl_error::SslError;
use super::stores::Stores;

/// Everything that the handshakes of a listener need.
pub(super) struct SslEngine {
    pub(super) server: Arc<ServerConfig>,
    pub(super) mapper: PrincipalMapper,
    pub(super) chains: Chains,
    pub(super) stores: Stores,
}

impl SslEngine {
    /// Read all files that `config` names.
    pub(super) fn new(config: &SslConfig) -> Result<Self, SslError> {
        Self::build(config, || Stores::for_server(config))
    }

    /// With stores that have been read.
    pub(super) fn from_stores(config: &SslConfig, stores: &Stores) -> Result<Self, SslError> {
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
