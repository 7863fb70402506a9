//! Checks that a node with new stores and the nodes that still have the old ones accept each other's certificates, as
//! the handshakes in Kafka's `SslFactory.SslEngineValidator` do. The old stores of this node stand in for those of the
//! other nodes.

use ottla_protocol::ids::Timestamp;
use rustls::pki_types::CertificateDer;

use super::certificate::{Certificate, chain};
use super::engine::Chains;
use super::store;
use super::trust_manager::TrustManager;
use crate::config::{ClientAuth, SslConfig};

type Certificates = Vec<CertificateDer<'static>>;

/// What a node shows and whom it trusts on one listener.
pub(super) struct Stores {
    /// The chain of each key, with the time from which all its certificates are valid.
    chains: Vec<(Certificates, Timestamp)>,
    trusted: Certificates,
    asks_clients: bool,
}

impl Stores {
    /// Reads the stores of `settings`, whose usable keys have the chains `shown`. `None` if there is no such key, or a
    /// store cannot be read.
    pub(super) fn read(settings: &SslConfig, shown: &Chains) -> Option<Self> {
        let mut chains = Vec::new();
        for entry in store::keystore(settings).ok()? {
            let parse =
                |der: &CertificateDer<'static>| Some((der.clone(), Certificate::parse(der)?));
            let parsed: Vec<_> = entry.certificates.iter().filter_map(parse).collect();
            for own in shown.iter().filter_map(|one| one.first()) {
                let Some(found) = chain(parsed.clone(), &own.public_key) else {
                    continue;
                };
                let starts = found.iter().map(|(_, known)| known.not_before);
                let valid_from = starts.max().unwrap_or(own.not_before);
                let ders: Certificates = found.into_iter().map(|(der, _)| der).collect();
                chains.push((ders, valid_from));
            }
        }
        if chains.is_empty() {
            return None;
        }
        let trusted = match store::truststore(&settings.truststore) {
            Ok(Some(trusted)) => trusted,
            Ok(None) => rustls_native_certs::load_native_certs().certs,
            Err(_) => Vec::new(),
        };
        Some(Self {
            chains,
            trusted,
            asks_clients: settings.client_auth != ClientAuth::None,
        })
    }

    /// Whether a node with these stores accepts one of the chains of `peer`. A chain that is not valid yet is judged at
    /// the time when it will be used.
    fn accepts(&self, peer: &Self, now: Timestamp) -> bool {
        let Some(trust) = TrustManager::of_readable(&self.trusted) else {
            return false;
        };
        peer.chains.iter().any(|(chain, valid_from)| {
            let time = now.max(*valid_from);
            trust.check_server(chain, None, time).is_ok()
                && (!self.asks_clients || trust.check_client(chain, time).is_ok())
        })
    }
}

/// # Errors
/// The reason why the change from `old` to `new` would cut this node off from the others.
pub(super) fn check(old: &Stores, new: &Stores, now: Timestamp) -> Result<(), &'static str> {
    // If the old stores do not accept their own certificate, they say nothing about the other nodes. It must also stay
    // possible to replace them.
    if !old.accepts(old, now) {
        return Ok(());
    }
    match (old.accepts(new, now), new.accepts(old, now)) {
        (true, true) => Ok(()),
        // Whoever replaces both stores with a matching pair moves all nodes to another CA on purpose.
        (false, false) if new.accepts(new, now) => Ok(()),
        (false, _) => Err(
            "the current truststore does not accept the new certificate, so the other nodes would refuse this one; \
             first add the new CA to the truststores of all nodes",
        ),
        (true, false) => Err(
            "the new truststore does not accept the current certificate, so this node would refuse the others; keep \
             the old CA in it until all nodes have their new keystores",
        ),
    }
}
