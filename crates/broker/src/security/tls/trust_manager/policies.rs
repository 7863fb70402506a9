//! Certificate policies along a path (RFC 5280, section 6.1).
//!
//! Any policy is acceptable, so they only matter where a CA demands that there is one. For that the last level of the
//! RFC's tree is enough, which cannot grow beyond the size of the certificates.

use std::collections::BTreeSet;

use x509_parser::der_parser::asn1_rs::Oid;
use x509_parser::extensions::ParsedExtension;

use super::refusal::Reason;
use super::x509::X509;

/// The encoded id of `anyPolicy`, 2.5.29.32.0.
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// What one certificate says about policies.
#[derive(Debug, Default)]
pub(super) struct Policies {
    ids: Vec<Vec<u8>>,
    has_critical_qualifiers: bool,
    /// A policy of the issuer, and what the subject calls it.
    mappings: Vec<(Vec<u8>, Vec<u8>)>,
    require_explicit: Option<u32>,
    inhibit_mapping: Option<u32>,
    inhibit_any: Option<u32>,
}

impl Policies {
    /// Take in `extension` if it is about policies.
    pub(super) fn read(&mut self, extension: &ParsedExtension<'_>, is_critical: bool) {
        let bytes = |id: &Oid<'_>| id.as_bytes().to_vec();
        match extension {
            ParsedExtension::CertificatePolicies(policies) => {
                self.ids = policies.iter().map(|it| bytes(&it.policy_id)).collect();
                let mut named = policies.iter().filter(|it| it.policy_id.as_bytes() != ANY);
                self.has_critical_qualifiers =
                    is_critical && named.any(|it| it.policy_qualifiers.is_some());
            }
            ParsedExtension::PolicyMappings(all) => {
                for mapping in &all.mappings {
                    let from = bytes(&mapping.issuer_domain_policy);
                    (self.mappings).push((from, bytes(&mapping.subject_domain_policy)));
                }
            }
            ParsedExtension::PolicyConstraints(constraints) => {
                self.require_explicit = constraints.require_explicit_policy;
                self.inhibit_mapping = constraints.inhibit_policy_mapping;
            }
            // RFC 5280 demands that it is critical, and Java passes over it otherwise.
            ParsedExtension::InhibitAnyPolicy(inhibit) if is_critical => {
                self.inhibit_any = Some(inhibit.skip_certs);
            }
            _ => {}
        }
    }
}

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
