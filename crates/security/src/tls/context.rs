//! The certificates and rules of one listener. They are replaced while it serves: open connections are not affected.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ottla_config::{BrokerConfig, SecurityProtocol};
use ottla_protocol::ids::Timestamp;
use ottla_telemetry::events::words::rough_span;
use ottla_telemetry::problem::fact::Fact;
use ottla_telemetry::problem::{Kind, Problem, Problems, Subject};
use ottla_telemetry::{Name, Page};
use rustls::{CommonState, ServerConfig};

use super::certificate::Certificate;
use super::engine::SslEngine;
use super::principal_mapper::NoMatchingRule;
use super::renewal::{Source, ssl_config};
use super::roles::{host_mismatch, is_between_nodes};
use super::ssl_error::SslError;
use super::stores::Stores;
use crate::Principal;

/// The advice for a certificate that is not valid, on a listener between nodes.
const INVALID_BETWEEN_NODES: &str = "The other nodes reject it, so no new connection between them succeeds. Replace its \
    file: the node reads it again by itself.";
/// A certificate is reported this long before it expires, ms.
const EXPIRY_WARNING_MS: i64 = 14 * 86_400_000;

/// Why a client with a certificate has no principal.
#[derive(Debug, thiserror::Error)]
pub enum PrincipalError {
    /// No rule applies.
    #[error(transparent)]
    NoRule(#[from] NoMatchingRule),
    /// The certificate cannot be parsed.
    #[error("the certificate of the client is damaged")]
    Unreadable,
}

/// The TLS configuration of one listener, which can be replaced while it serves.
pub struct SslContext {
    listener: Arc<str>,
    pub(super) protocol: SecurityProtocol,
    is_between_nodes: bool,
    engine: ArcSwap<SslEngine>,
    /// What the first certificates were read from.
    source: Source,
}

impl fmt::Debug for SslContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SslContext")
            .field("listener", &self.listener)
            .finish_non_exhaustive()
    }
}

impl SslContext {
    /// Read the certificates of `listener`. `overrides` are the dynamic configs of this broker.
    ///
    /// # Errors
    /// See [`SslError`].
    pub fn new(
        config: &BrokerConfig,
        overrides: &BTreeMap<String, String>,
        listener: &str,
        protocol: SecurityProtocol,
    ) -> Result<Self, SslError> {
        let source = Source::new(ssl_config(config, overrides, listener, protocol));
        Ok(Self {
            listener: listener.into(),
            protocol,
            is_between_nodes: is_between_nodes(config, listener),
            engine: ArcSwap::from_pointee(SslEngine::new(&source.config)?),
            source,
        })
    }

    /// Name of the listener.
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// The configuration for the next handshake.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.engine.load().server)
    }

    /// Whether other nodes of the cluster connect to this listener.
    pub fn is_between_nodes(&self) -> bool {
        self.is_between_nodes
    }

    /// The configuration for a [trial as a server](super::NodeClaim::TrialAsServer), whose connection must not be
    /// served. `None` without a truststore.
    pub fn trial_config(&self) -> Option<Arc<ServerConfig>> {
        self.engine.load().judging_servers()
    }

    /// The principal of a client after its handshake; `None` if it has no certificate, or authenticates with SASL.
    ///
    /// # Errors
    /// See [`PrincipalError`].
    pub fn principal(&self, session: &CommonState) -> Result<Option<Principal>, PrincipalError> {
        let certificate = match session.peer_certificates() {
            Some([first, ..]) if self.protocol == SecurityProtocol::Ssl => first,
            _ => return Ok(None),
        };
        let certificate = Certificate::parse(certificate).ok_or(PrincipalError::Unreadable)?;
        let user = self.engine.load().mapper.user(&certificate.subject)?;
        Ok(Some(Principal::user(&user)))
    }

    /// Why the certificate is not valid for the advertised host, if that is so. The text continues "the certificate".
    pub fn host_mismatch(&self, config: &BrokerConfig) -> Option<String> {
        host_mismatch(config, &self.listener, &self.engine.load().stores)
    }

    /// Warn about a certificate that clients will not accept.
    pub(super) fn warn_if_not_valid(&self, now: Timestamp) {
        let engine = self.engine.load();
        if let Some(server) = (engine.chains.iter().flatten()).find(|known| !known.is_valid_at(now))
        {
            ottla_runtime::warn!(listener = %self.listener, subject = server.subject, valid = %server.validity(),
                "the certificate has expired or is not valid yet, so clients reject it; replace the file, and the broker reads it again");
        }
    }

    /// The first stores, and what they were read from. Call this before [`Self::replace`].
    pub(super) fn opened(&self) -> (Source, Stores) {
        (self.source.clone(), self.engine.load().stores.clone())
    }

    pub(super) fn replace(&self, engine: SslEngine) {
        self.engine.store(Arc::new(engine));
    }

    /// The subject of each certificate, and when it expires; of several with one subject the first to do so.
    pub(crate) fn expiries(&self) -> Vec<(String, Timestamp)> {
        let mut expiries: Vec<(String, Timestamp)> = Vec::new();
        for one in self.engine.load().chains.iter().flatten() {
            match expiries.iter_mut().find(|known| known.0 == one.subject) {
                Some((_, end)) => *end = one.not_after.min(*end),
                None => expiries.push((one.subject.clone(), one.not_after)),
            }
        }
        expiries
    }

    pub(super) fn find_problems(&self, found: &mut Problems) {
        let (listener, now) = (&self.listener, found.now);
        let problem =
            |kind, text| Problem::new(kind, Subject::Listener(listener.to_string()), text);
        let engine = self.engine.load();
        for (place, certificate) in engine
            .chains
            .iter()
            .flat_map(|chain| chain.iter().enumerate())
        {
            // Clients may not need an issuer at the end of the chain.
            let invalid = if place == 0 {
                Kind::CertificateInvalid
            } else {
                Kind::CertificateExpiring
            };
            let (kind, state) = match certificate.not_after.0.saturating_sub(now.0) {
                ..0 => (invalid, "has expired".to_owned()),
                _ if !certificate.is_valid_at(now) => (invalid, "is not valid yet".to_owned()),
                left @ 0..EXPIRY_WARNING_MS => (
                    Kind::CertificateExpiring,
                    format!("expires in {}", rough_span(left)),
                ),
                _ => continue,
            };
            let text = format!("a certificate of listener {listener} {state}");
            let mut problem = problem(kind, text).with_detail(&certificate.subject);
            if kind == Kind::CertificateInvalid && self.is_between_nodes {
                problem = problem.with_advice(INVALID_BETWEEN_NODES);
                problem.fact = Some(Fact::InvalidCertificate);
            }
            found.add(problem);
        }
    }

    /// The seconds until each certificate expires.
    pub(super) fn collect(&self, page: &mut Page) {
        for (subject, not_after) in self.expiries() {
            let labels = [&*self.listener, &subject];
            let left = not_after.0 - page.now.0;
            page.signed(Name::CertificateExpiry, &labels, left / 1000);
        }
    }
}

#[cfg(test)]
mod tests;
