//! Finds the path from the certificate of a peer to the truststore.
//!
//! Java has two ways, and their results differ. If the certificates that the peer has sent lead to the truststore in
//! that order, this path decides, even if another one would be better. Only otherwise does it search, by rules that
//! are a little stricter. Some faults of a path end its search, in an order that depends on hash codes; so all paths
//! are tried here, and none may have such a fault.

use super::path::{Validation, check_intermediate, intermediates};
use super::refusal::{Reason, Refusal};
use super::x509::X509;
use super::{MAX_CERTIFICATES, TrustManager};

/// The most intermediate CAs in a path that has to be searched for, as in Java.
const MAX_INTERMEDIATES: usize = 5;

/// Check that a valid path leads from the first of `chain` to a certificate that `trust` has.
pub(super) fn find(
    trust: &TrustManager,
    chain: &[X509],
    validation: &mut Validation<'_>,
) -> Result<(), Refusal> {
    let mut search = Search {
        trust,
        chain,
        validation,
        refusal: (0, Reason::UnknownIssuer.into()),
        is_found: false,
        fatal: None,
    };
    match in_order(trust, chain) {
        Some(path) => search.try_anchors(&path)?,
        None => search.extend(&mut chain.iter().take(1).collect())?,
    }
    match (search.is_found, search.fatal) {
        (true, None) => Ok(()),
        (true, Some(fatal)) => Err(Reason::Ambiguous(Box::new(fatal)).into()),
        (false, _) => Err(search.refusal.1),
    }
}

/// The beginning of `chain`, if it leads to the truststore as it is.
fn in_order<'a>(trust: &TrustManager, chain: &'a [X509]) -> Option<Vec<&'a X509>> {
    let mut path = vec![chain.first()?];
    for next in &chain[1..] {
        if path.last()?.issuer != next.subject {
            return None;
        }
        let mut namesakes = trust.named(&next.subject).iter();
        if namesakes.any(|trusted| trusted.key.encoded == next.key.encoded) {
            break;
        }
        path.push(next);
    }
    (!trust.named(&path.last()?.issuer).is_empty()).then_some(path)
}

/// Its methods fail only when the limit of work is reached.
struct Search<'a, 'b> {
    trust: &'a TrustManager,
    chain: &'a [X509],
    validation: &'a mut Validation<'b>,
    /// The most telling of the reasons why paths have failed, with its weight.
    refusal: (usize, Refusal),
    /// Whether a path was valid.
    is_found: bool,
    /// A fault at which Java would have stopped searching.
    fatal: Option<Refusal>,
}

impl<'a> Search<'a, '_> {
    /// Validate `path` with each anchor that its last certificate refers to.
    fn try_anchors(&mut self, path: &[&X509]) -> Result<(), Refusal> {
        let Some(&top) = path.last() else {
            return Ok(());
        };
        for anchor in self.trust.named(&top.issuer) {
            if !is_referred_to(anchor, top) {
                self.note(path, top, Reason::OtherAuthorityKey);
            } else if !self.is_found {
                self.try_path(path, anchor)?;
            }
        }
        Ok(())
    }

    /// Try all issuers for the last certificate of `path`, depth first.
    fn extend(&mut self, path: &mut Vec<&'a X509>) -> Result<(), Refusal> {
        let (Some(&top), now) = (path.last(), self.validation.now) else {
            return Ok(());
        };
        let mut sent = Vec::<&X509>::new();
        for issuer in self.chain {
            let is_new = issuer.subject == top.issuer && !is_repeated(issuer, path);
            if !is_new || self.trust.contains(issuer) || sent.iter().any(|it| it.der == issuer.der)
            {
                continue;
            }
            match check_intermediate(issuer, path, now) {
                Ok(()) if intermediates(path) < MAX_INTERMEDIATES => sent.push(issuer),
                Ok(()) => self.note(
                    path,
                    issuer,
                    Reason::OutOfOrder("has too many CAs below it"),
                ),
                Err(reason) => self.note(path, issuer, reason),
            }
        }
        // Java gives up on `top` as soon as it comes to a second self-issued certificate in a row.
        let dead_ends = (sent.iter()).filter(|next| top.is_self_issued() && next.is_self_issued());
        let trust = self.trust;
        let limit = dead_ends.map(|next| rank(trust, next, top)).min();
        let is_reached = |next: &X509| limit.is_none_or(|limit| rank(trust, next, top) < limit);

        for anchor in trust.named(&top.issuer) {
            self.validation.budget.step()?;
            if is_repeated(anchor, path) {
                continue;
            }
            let covers = anchor.not_before <= top.not_before && top.not_after <= anchor.not_after;
            if !is_reached(anchor) {
                self.note(path, top, Reason::OutOfOrder("several have its name"));
            } else if anchor.is_old && !covers {
                self.note(
                    path,
                    top,
                    Reason::OutOfOrder("is valid for longer than its CA"),
                );
            } else if let (2.., Err(reason)) = (path.len(), anchor.check_validity(now)) {
                self.note(path, anchor, reason);
            } else if let Some(fault) = self.try_path(path, anchor)? {
                // The intermediate CAs have been checked, so it is the anchor that may not sign.
                if let Reason::NotCa | Reason::NoKeyCertSign | Reason::UnusableConstraints(_) =
                    fault.reason
                {
                    self.fatal = Some(fault);
                }
            }
        }
        for issuer in sent.into_iter().filter(|next| is_reached(next)) {
            self.validation.budget.step()?;
            path.push(issuer);
            self.extend(path)?;
            path.pop();
        }
        Ok(())
    }

    /// The fault of `path`, if it has one.
    fn try_path(&mut self, path: &[&X509], anchor: &X509) -> Result<Option<Refusal>, Refusal> {
        let fault = self.validation.validate(path, anchor).err();
        match &fault {
            None => self.is_found = true,
            Some(fault) if fault.reason == Reason::TooMuchWork => return Err(fault.clone()),
            Some(fault) => self.keep(fault.clone(), MAX_CERTIFICATES + 1),
        }
        Ok(fault)
    }

    /// Note why `path` cannot be continued.
    fn note(&mut self, path: &[&X509], certificate: &X509, reason: Reason) {
        self.keep(self.validation.refusal_for(certificate, reason), path.len());
    }

    /// The further a path has come, the more its fault says; that a certificate is not the issuer says least.
    fn keep(&mut self, refusal: Refusal, progress: usize) {
        let weight = match refusal.reason {
            Reason::OtherAuthorityKey => 1,
            Reason::BadSignature => 2,
            _ => 3 + progress,
        };
        if weight > self.refusal.0 {
            self.refusal = (weight, refusal);
        }
    }
}

/// Whether nothing in the authority key identifier of `certificate` contradicts that `anchor` is its issuer.
fn is_referred_to(anchor: &X509, certificate: &X509) -> bool {
    let wanted = &certificate.extensions;
    let ids = (wanted.authority_key_id.as_ref()).zip(anchor.extensions.key_id.as_ref());
    let serial = wanted.authority_serial.as_ref().filter(|_| !anchor.is_old);
    ids.is_none_or(|(wanted, id)| wanted == id) && serial.is_none_or(|it| *it == anchor.serial)
}

/// Whether `path` has a certificate with the names and the key of `certificate` already.
fn is_repeated(certificate: &X509, path: &[&X509]) -> bool {
    path.iter().any(|known| {
        known.key.encoded == certificate.key.encoded
            && known.subject == certificate.subject
            && known.extensions.alternative_names == certificate.extensions.alternative_names
    })
}

/// How early Java tries `issuer` for `certificate`: the lower, the earlier.
fn rank(trust: &TrustManager, issuer: &X509, certificate: &X509) -> u8 {
    let wanted = &certificate.extensions.authority_key_id;
    match wanted.is_some() && *wanted == issuer.extensions.key_id {
        true => 0,
        false if !trust.named(&issuer.issuer).is_empty() => 1,
        false => 2,
    }
}
