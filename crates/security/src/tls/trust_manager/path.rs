//! Validates a path: the certificates from that of a peer up to an *anchor*, which is in the truststore (RFC 5280,
//! section 6.1). As in Java, an anchor must be able to sign, but its validity and its constraints do not count.

use ottla_protocol::ids::Timestamp;

use super::budget::Budget;
use super::path_constraints::Constraints;
use super::policies::PolicyState;
use super::refusal::{Reason, Refusal};
use super::x509::X509;

/// The validation of the certificate of one peer, along any number of paths.
#[derive(Debug)]
pub(super) struct Validation<'a> {
    own: &'a X509,
    pub(super) now: Timestamp,
    checks_host: bool,
    pub(super) budget: Budget,
}

impl<'a> Validation<'a> {
    pub(super) fn new(own: &'a X509, now: Timestamp, checks_host: bool) -> Self {
        Self {
            own,
            now,
            checks_host,
            budget: Budget::default(),
        }
    }

    /// The refusal for what is wrong with `certificate`.
    pub(super) fn refusal_for(&self, certificate: &X509, reason: Reason) -> Refusal {
        let is_own = std::ptr::eq(certificate, self.own) || reason == Reason::TooMuchWork;
        Refusal {
            authority: (!is_own).then(|| certificate.label.clone()),
            reason,
        }
    }

    /// Validate `path`, which begins with the certificate of the peer, and in which each is followed by one with the
    /// name of its issuer. `anchor` has the name of the last one's issuer.
    pub(super) fn validate(&mut self, path: &[&X509], anchor: &X509) -> Result<(), Refusal> {
        // Signatures come first: what a certificate says means nothing, and is not worth any work, if it is forged.
        let mut issuer = anchor;
        for &certificate in path.iter().rev() {
            self.budget.signature()?;
            match certificate.check_signature(issuer) {
                Ok(()) => issuer = certificate,
                Err(reason @ Reason::WeakKey(_)) => return Err(self.refusal_for(issuer, reason)),
                Err(reason) => return Err(self.refusal_for(certificate, reason)),
            }
        }
        check_anchor(anchor).map_err(|reason| self.refusal_for(anchor, reason))?;
        let (mut names, mut policies) = (Constraints::default(), PolicyState::new(path.len()));
        for (index, &certificate) in path.iter().enumerate().rev() {
            let is_own = index == 0;
            let mut check = || {
                match is_own {
                    true => check_usable(certificate, self.now)?,
                    // A root without extensions may certify its own new key.
                    false
                        if certificate.is_old
                            && certificate.is_self_issued()
                            && index + 1 == path.len() =>
                    {
                        check_usable(certificate, self.now)?;
                    }
                    false => check_intermediate(certificate, &path[..index], self.now)?,
                }
                if is_own || !certificate.is_self_issued() {
                    names.check(certificate, is_own && self.checks_host, &mut self.budget)?;
                }
                names.add(certificate, &mut self.budget)?;
                policies.advance(certificate, is_own)
            };
            check().map_err(|reason| self.refusal_for(certificate, reason))?;
        }
        Ok(())
    }
}

/// Check that a trusted certificate may sign others. One without extensions cannot say, and may.
pub(super) fn check_anchor(anchor: &X509) -> Result<(), Reason> {
    match anchor.is_old {
        true => Ok(()),
        false => anchor.check_ca(),
    }
}

/// Check that `certificate`, which is not trusted by itself, may stand above `below`.
pub(super) fn check_intermediate(
    certificate: &X509,
    below: &[&X509],
    now: Timestamp,
) -> Result<(), Reason> {
    check_usable(certificate, now)?;
    certificate.check_ca()?;
    match certificate.extensions.path_length < Some(intermediates(below)) {
        true => Err(Reason::PathTooLong),
        false => Ok(()),
    }
}

/// The CAs in `path` that count for its length: not those that have only changed their key.
pub(super) fn intermediates(path: &[&X509]) -> usize {
    let authorities = path.iter().skip(1);
    authorities.filter(|ca| !ca.is_self_issued()).count()
}

fn check_usable(certificate: &X509, now: Timestamp) -> Result<(), Reason> {
    match &certificate.extensions.flaw {
        Some(flaw) => Err(flaw.clone()),
        None => certificate.check_validity(now),
    }
}
