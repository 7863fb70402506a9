//! The contents of a keystore and a truststore. They are read once, so that all roles of a listener use the same ones.

use std::sync::Arc;

use ottla_config::{ClientAuth, SslConfig};
use ottla_protocol::ids::Timestamp;
use rustls::pki_types::CertificateDer;

use super::certificate::{Certificate, Chains};
use super::key_manager::{KeyManager, certified_key};
use super::ssl_error::SslError;
use super::store;
use super::store::StoreError;
use super::trust_manager::TrustManager;

pub(super) type Certificates = Vec<CertificateDer<'static>>;

/// What a node shows, and whom it trusts.
#[derive(Clone)]
pub(super) struct Stores {
    /// A client may have none.
    pub(super) keys: Option<Arc<KeyManager>>,
    /// Without a truststore, the CAs of the system are trusted.
    pub(super) trusted: Option<Certificates>,
}

/// The certificates of one key, its own first.
#[derive(Clone, Copy)]
pub(super) struct Shown<'a> {
    pub(super) encoded: &'a [CertificateDer<'static>],
    pub(super) parsed: &'a [Certificate],
}

impl Stores {
    pub(super) fn for_server(config: &SslConfig) -> Result<Self, SslError> {
        Ok(Self {
            keys: read_keys(config, true)?,
            trusted: read_trusted(config, false)?,
        })
    }

    pub(super) fn for_client(config: &SslConfig) -> Result<Self, SslError> {
        Ok(Self {
            trusted: read_trusted(config, true)?,
            keys: read_keys(config, false)?,
        })
    }

    pub(super) fn shown(&self) -> impl Iterator<Item = Shown<'_>> {
        let identities = self.keys.iter().flat_map(|keys| &keys.0);
        identities.map(|one| Shown {
            encoded: &one.certified.cert,
            parsed: &one.chain,
        })
    }

    /// Whether it has certificates, and all of them have expired.
    pub(super) fn has_expired(&self, now: Timestamp) -> bool {
        let ends = self.shown().map(|one| one.parsed[0].not_after);
        ends.max().is_some_and(|end| end < now)
    }

    pub(super) fn chains(&self) -> Chains {
        self.shown().map(|one| one.parsed.to_vec()).collect()
    }

    pub(super) fn has_keys_of(&self, other: &Self) -> bool {
        let own = self.shown().map(|one| one.encoded);
        own.eq(other.shown().map(|one| one.encoded))
    }

    /// `None` if nothing is trusted.
    pub(super) fn trust_manager(&self) -> Option<TrustManager> {
        match &self.trusted {
            Some(trusted) => TrustManager::from_readable(trusted),
            None => TrustManager::from_readable(&rustls_native_certs::load_native_certs().certs),
        }
    }
}

/// Only a server needs a keystore.
pub(super) fn read_keys(
    config: &SslConfig,
    is_server: bool,
) -> Result<Option<Arc<KeyManager>>, SslError> {
    if !is_server && config.keystore.location.is_none() && config.key.is_none() {
        return Ok(None);
    }
    certified_key(store::keystore(config)?).map(Some)
}

pub(super) fn read_trusted(
    config: &SslConfig,
    is_client: bool,
) -> Result<Option<Certificates>, SslError> {
    let is_needed = is_client || config.client_auth != ClientAuth::None;
    match store::truststore(&config.truststore) {
        // Kafka starts with such a truststore, and nobody looks into it.
        Err(StoreError::NothingTrusted { .. }) if !is_needed => Ok(None),
        trusted => Ok(trusted?),
    }
}
