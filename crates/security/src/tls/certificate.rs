//! What the broker needs to know about an X.509 certificate.

use std::collections::BTreeSet;

use ottla_protocol::ids::Timestamp;
use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

use super::distinguished_name::{issuer_and_subject, rfc2253};
use super::trust_manager::x509::X509;

/// The fields of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Certificate {
    /// The subject as Java prints it.
    pub(super) subject: String,
    /// The encoded subject.
    pub(super) subject_der: Vec<u8>,
    /// The encoded issuer.
    pub(super) issuer_der: Vec<u8>,
    /// The encoded `SubjectPublicKeyInfo`.
    pub(super) public_key: Vec<u8>,
    /// Names and addresses of the server, as text.
    pub(super) alternative_names: BTreeSet<String>,
    pub(super) not_before: Timestamp,
    pub(super) not_after: Timestamp,
}

impl Certificate {
    /// Parse `der`; `None` if it is not a certificate.
    pub(super) fn parse(der: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let (issuer, subject) = issuer_and_subject(certificate.tbs_certificate.as_ref())?;
        let names = certificate.subject_alternative_name().ok().flatten();
        let names = names.map(|extension| extension.value.general_names.iter());
        let time = |seconds: i64| Timestamp(seconds.saturating_mul(1000));
        Some(Self {
            subject: rfc2253(subject),
            subject_der: subject.to_vec(),
            issuer_der: issuer.to_vec(),
            public_key: certificate.public_key().raw.to_vec(),
            alternative_names: names
                .into_iter()
                .flatten()
                .map(ToString::to_string)
                .collect(),
            not_before: time(certificate.validity().not_before.timestamp()),
            not_after: time(certificate.validity().not_after.timestamp()),
        })
    }

    /// When it is valid, as text.
    pub(super) fn validity(&self) -> String {
        format!("{} to {}", text(self.not_before), text(self.not_after))
    }

    /// Whether its validity has begun and not ended.
    pub(super) fn is_valid_at(&self, now: Timestamp) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }
}

/// The day of `time`.
fn text(time: Timestamp) -> String {
    let time = ASN1Time::from_timestamp(time.0 / 1000);
    time.map_or_else(
        |_| "unknown".to_owned(),
        |time| time.to_datetime().date().to_string(),
    )
}

/// Put `certificates` in the order of a handshake: that of `public_key` first, and each followed by its issuer. Files have
/// them in any order. `None` if none belongs to the key.
pub(super) fn chain(
    certificates: Vec<(CertificateDer<'static>, Certificate)>,
    public_key: &[u8],
) -> Option<Vec<(CertificateDer<'static>, Certificate)>> {
    let mut left: Vec<_> = (certificates.into_iter())
        .map(|(der, certificate)| (X509::parse(&der).ok(), (der, certificate)))
        .collect();
    let mut chain = Vec::new();
    let mut next = Some((left.iter()).position(|(_, (_, known))| known.public_key == public_key)?);
    while let Some(index) = next {
        let (parsed, found) = left.remove(index);
        next = match parsed {
            Some(parsed) => issuer(&parsed, left.iter().map(|(parsed, _)| parsed.as_ref())),
            // Peers other than Java may read it.
            None => {
                (left.iter()).position(|(_, (_, known))| known.subject_der == found.1.issuer_der)
            }
        };
        chain.push(found);
    }
    Some(chain)
}

/// The position of the issuer of `certificate`. Several can have its name, for example after a CA has changed its key.
fn issuer<'a>(
    certificate: &X509,
    candidates: impl Iterator<Item = Option<&'a X509>>,
) -> Option<usize> {
    let named = (candidates.enumerate()).filter_map(|(index, known)| Some((index, known?)));
    let named: Vec<_> = (named.filter(|(_, known)| known.subject == certificate.issuer)).collect();
    let has_signed = |issuer: &X509| certificate.check_signature(issuer).is_ok();
    if has_signed(certificate) {
        return None;
    }
    // A signature that is too weak for us may do for the peer.
    let by_name = (named.first()).filter(|_| certificate.subject != certificate.issuer);
    let found = named.iter().find(|(_, known)| has_signed(known));
    found.or(by_name).map(|(index, _)| *index)
}

/// For each key the certificates that are sent to peers; that of the key is the first.
pub(super) type Chains = Vec<Vec<Certificate>>;

#[cfg(test)]
mod tests;
