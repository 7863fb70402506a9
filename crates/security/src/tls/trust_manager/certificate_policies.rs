//! The extensions of a certificate that concern policies (RFC 5280, sections 4.2.1.4, 4.2.1.5, 4.2.1.11 and 4.2.1.14).

use x509_parser::der_parser::asn1_rs::Oid;
use x509_parser::extensions::ParsedExtension;

/// The encoded id of `anyPolicy`, 2.5.29.32.0.
pub(super) const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// What one certificate says about policies.
#[derive(Debug, Default)]
pub(super) struct Policies {
    pub(super) ids: Vec<Vec<u8>>,
    pub(super) has_critical_qualifiers: bool,
    /// A policy of the issuer, and what the subject calls it.
    pub(super) mappings: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) require_explicit: Option<u32>,
    pub(super) inhibit_mapping: Option<u32>,
    pub(super) inhibit_any: Option<u32>,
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
            // RFC 5280 demands that it is critical, and Java ignores it otherwise.
            ParsedExtension::InhibitAnyPolicy(inhibit) if is_critical => {
                self.inhibit_any = Some(inhibit.skip_certs);
            }
            _ => {}
        }
    }
}
