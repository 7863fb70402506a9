//! Decides whose certificates are accepted: those that Java 17's PKIX trust manager accepts, except weak ones. Listeners
//! ask it about clients; the command line and the broker about other nodes and the identity provider.
//!
//! x509-parser reads certificates and aws-lc verifies signatures. The rules between them are written here, because no
//! library has Java's: webpki refuses version 1, policies and directory names, aws-lc-rs does not expose its validator,
//! and pkix-path and certval follow RFC 5280, from which Java departs in both directions.
//!
//! `tests/integration/trust_manager.rs` of this crate compares the decisions with those of Java.

mod budget;
mod certificate_policies;
mod general_name;
pub(super) mod hostname;
mod name_constraints;
mod path;
mod path_builder;
mod path_constraints;
mod policies;
mod refusal;
pub(super) mod signature;
pub(super) mod x509;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_protocol::ids::Timestamp;
use rustls::pki_types::{CertificateDer, ServerName};

use self::path::Validation;
pub use self::refusal::{Reason, Refusal};
use self::x509::{Role, X509};
use super::distinguished_name::Name;

/// The most certificates that a peer may send, as in Java.
const MAX_CERTIFICATES: usize = 10;

/// The certificates of a truststore, and the decisions that follow from them.
#[derive(Debug)]
pub struct TrustManager {
    /// By subject; those that may sign come first.
    trusted: HashMap<Name, Vec<X509>>,
    has_warned_of_validity: AtomicBool,
}

impl TrustManager {
    /// Trust `certificates`, and what the CAs among them have signed.
    ///
    /// # Errors
    /// Fails if one of them cannot be read.
    pub fn new(certificates: &[CertificateDer<'_>]) -> Result<Self, Reason> {
        let parsed = certificates.iter().map(|der| X509::parse(der));
        Ok(Self::trusting(parsed.collect::<Result<_, _>>()?))
    }

    /// Like [`Self::new`] for those of `certificates` that can be read; `None` if there is none.
    pub(super) fn from_readable(certificates: &[CertificateDer<'_>]) -> Option<Self> {
        let parsed = certificates.iter().filter_map(|der| X509::parse(der).ok());
        Some(Self::trusting(parsed.collect())).filter(|manager| !manager.trusted.is_empty())
    }

    fn trusting(mut certificates: Vec<X509>) -> Self {
        certificates.sort_by_key(|certificate| path::check_anchor(certificate).is_err());
        let mut trusted = HashMap::<_, Vec<_>>::new();
        for certificate in certificates {
            let namesakes = trusted.entry(certificate.subject.clone()).or_default();
            namesakes.push(certificate);
        }
        Self {
            trusted,
            has_warned_of_validity: AtomicBool::new(false),
        }
    }

    /// Check the certificates that a client has sent, its own first.
    ///
    /// # Errors
    /// See [`Reason`].
    pub fn check_client(
        &self,
        chain: &[CertificateDer<'_>],
        now: Timestamp,
    ) -> Result<(), Refusal> {
        self.check(chain, Role::Client, None, now)
    }

    /// Check the certificates that a server has sent, its own first, and that this names `host`.
    ///
    /// # Errors
    /// See [`Reason`].
    pub fn check_server(
        &self,
        chain: &[CertificateDer<'_>],
        host: Option<&ServerName<'_>>,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        self.check(chain, Role::Server, host, now)
    }

    fn check(
        &self,
        chain: &[CertificateDer<'_>],
        role: Role,
        host: Option<&ServerName<'_>>,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        if chain.len() > MAX_CERTIFICATES {
            return Err(Reason::TooManyCertificates(MAX_CERTIFICATES).into());
        }
        let chain = chain.iter().map(|der| X509::parse(der));
        let chain = chain.collect::<Result<Vec<_>, _>>()?;
        let own = chain.first().ok_or(Reason::Damaged("is missing"))?;
        if self.contains(own) {
            self.warn_if_not_valid(own, now);
        } else {
            let mut validation = Validation::new(own, now, host.is_some());
            path_builder::find(self, &chain, &mut validation)?;
            own.check_role(role)?;
        }
        own.key.check()?;
        Ok(host.map_or(Ok(()), |host| hostname::check(own, host))?)
    }

    /// Java accepts a certificate of the truststore whatever it says, and stores whose certificates have long expired
    /// depend on that.
    fn warn_if_not_valid(&self, own: &X509, now: Timestamp) {
        let Err(reason) = own.check_validity(now) else {
            return;
        };
        if !self.has_warned_of_validity.swap(true, Ordering::Relaxed) {
            ottla_runtime::warn!(
                subject = own.label,
                "a certificate is accepted because it is in the truststore itself, as in Apache Kafka, but it {reason}"
            );
        }
    }

    /// The trusted certificates of `subject`.
    fn named(&self, subject: &Name) -> &[X509] {
        self.trusted.get(subject).map_or(&[], Vec::as_slice)
    }

    fn contains(&self, certificate: &X509) -> bool {
        let mut namesakes = self.named(&certificate.subject).iter();
        namesakes.any(|trusted| trusted.der == certificate.der)
    }
}

#[cfg(test)]
mod tests;
