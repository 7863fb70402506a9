//! Certificate policies along a path (RFC 5280, section 6.1).
//!
//! Any policy is acceptable, so they only matter where a CA demands that there is one. For that the last level of the
//! RFC's tree is enough, which cannot grow beyond the size of the certificates.

use std::collections::BTreeSet;

use super::certificate_policies::{ANY, Policies};
use super::refusal::Reason;
use super::x509::X509;

/// What the certificates so far demand of the next one.
#[derive(Debug)]
pub(super) struct PolicyState<'a> {
    /// The policies that it can continue.
    expected: BTreeSet<&'a [u8]>,
    /// The certificates until a policy is required, until mappings are forbidden, and until `anyPolicy` is.
    until_explicit: u32,
    until_no_mapping: u32,
    until_no_any: u32,
}

impl<'a> PolicyState<'a> {
    /// The state at the anchor of a path of `length` certificates.
    pub(super) fn new(length: usize) -> Self {
        let never = u32::try_from(length + 1).unwrap_or(u32::MAX);
        Self {
            expected: BTreeSet::from([ANY]),
            until_explicit: never,
            until_no_mapping: never,
            until_no_any: never,
        }
    }

    /// Go on to `certificate`.
    pub(super) fn advance(&mut self, certificate: &'a X509, is_last: bool) -> Result<(), Reason> {
        let policies = &certificate.extensions.policies;
        if policies.has_critical_qualifiers && !self.expected.is_empty() {
            return Err(Reason::Policy("a critical policy must not have qualifiers"));
        }
        let ids = policies.ids.iter().map(Vec::as_slice);
        let continues = |id: &&[u8]| self.expected.contains(id) || self.expected.contains(ANY);
        let mut valid: BTreeSet<_> =
            (ids.clone().filter(|id| *id != ANY).filter(continues)).collect();
        let allows_any = self.until_no_any > 0 || (!is_last && certificate.is_self_issued());
        if allows_any && ids.clone().any(|id| id == ANY) {
            valid.extend(self.expected.iter().copied());
        }
        self.expected = match is_last || valid.is_empty() {
            true => valid,
            false => self.map(&valid, policies)?,
        };

        let step = u32::from(!certificate.is_self_issued());
        let count_down = |left: u32, limit: Option<u32>| {
            left.saturating_sub(step).min(limit.unwrap_or(u32::MAX))
        };
        let next = count_down(self.until_explicit, policies.require_explicit);
        let is_required = if is_last { next } else { self.until_explicit } == 0;
        if is_required && self.expected.is_empty() {
            return Err(Reason::Policy(
                "a policy is required, and it has none that its CAs allow",
            ));
        }
        self.until_explicit = next;
        self.until_no_mapping = count_down(self.until_no_mapping, policies.inhibit_mapping);
        self.until_no_any = count_down(self.until_no_any, policies.inhibit_any);
        Ok(())
    }

    /// What the `valid` policies of a CA are called below it.
    fn map(
        &self,
        valid: &BTreeSet<&'a [u8]>,
        policies: &'a Policies,
    ) -> Result<BTreeSet<&'a [u8]>, Reason> {
        let mut expected = valid.clone();
        for (from, to) in &policies.mappings {
            if from == ANY || to == ANY {
                return Err(Reason::Policy("anyPolicy must not be mapped"));
            }
            expected.remove(from.as_slice());
        }
        for (from, to) in &policies.mappings {
            let applies = valid.contains(from.as_slice()) || valid.contains(ANY);
            if applies && self.until_no_mapping > 0 {
                expected.insert(to.as_slice());
            }
        }
        Ok(expected)
    }
}
