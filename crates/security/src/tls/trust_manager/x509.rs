//! A certificate with everything that decides whether it is accepted, and the checks that concern it alone.

use std::collections::HashSet;

use ottla_protocol::ids::Timestamp;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{
    ExtendedKeyUsage, GeneralName as Parsed, KeyUsage, NSCertType, ParsedExtension, X509Extension,
};
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use super::super::distinguished_name::{Name, issuer_and_subject, rfc2253, texts};
use super::certificate_policies::Policies;
use super::general_name::GeneralName;
use super::name_constraints::NameConstraints;
use super::refusal::{Reason, printable};
use super::signature::{Algorithm, PublicKey};
use crate::tls::der::{SEQUENCE, dotted, elements, is_one_value, is_sound};

const KEY_USAGE: &str = "2.5.29.15";
const ALTERNATIVE_NAMES: &str = "2.5.29.17";
const NAME_CONSTRAINTS: &str = "2.5.29.30";
const NETSCAPE_TYPE: &str = "2.16.840.1.113730.1.1";
/// The extensions that may be critical.
const SUPPORTED: [(&str, &str); 9] = [
    (KEY_USAGE, "keyUsage"),
    (ALTERNATIVE_NAMES, "subjectAltName"),
    ("2.5.29.19", "basicConstraints"),
    (NAME_CONSTRAINTS, "nameConstraints"),
    ("2.5.29.32", "certificatePolicies"),
    ("2.5.29.33", "policyMappings"),
    ("2.5.29.36", "policyConstraints"),
    ("2.5.29.37", "extendedKeyUsage"),
    ("2.5.29.54", "inhibitAnyPolicy"),
];
/// Server-gated cryptography of Microsoft and Netscape, which Java treats as `serverAuth`.
const OLD_SERVER_USAGES: [&str; 2] = ["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

/// What the owner of a certificate is in a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tls) enum Role {
    Client,
    Server,
}

/// A parsed X.509 certificate.
#[derive(Debug)]
pub(in crate::tls) struct X509 {
    pub(super) der: Vec<u8>,
    /// Whether it has version 1 or 2, and so no extensions.
    pub(super) is_old: bool,
    pub(super) serial: Vec<u8>,
    pub(in crate::tls) subject: Name,
    pub(in crate::tls) issuer: Name,
    /// The subject for messages.
    pub(super) label: String,
    /// The most specific CN of the subject.
    pub(super) common_name: Option<String>,
    /// The mail addresses in the subject.
    pub(super) emails: Vec<String>,
    pub(super) not_before: Timestamp,
    pub(super) not_after: Timestamp,
    pub(in crate::tls) key: PublicKey,
    pub(super) extensions: Extensions,
    signed: Vec<u8>,
    algorithm: Result<Algorithm, Reason>,
    signature: Vec<u8>,
}

/// What the extensions of a certificate say.
#[derive(Debug, Default)]
pub(super) struct Extensions {
    /// How many CAs may follow it; `None` if it is no CA.
    pub(super) path_length: Option<usize>,
    pub(super) key_id: Option<Vec<u8>>,
    pub(super) authority_key_id: Option<Vec<u8>>,
    pub(super) authority_serial: Option<Vec<u8>>,
    pub(super) alternative_names: Option<Vec<GeneralName>>,
    pub(super) name_constraints: Option<NameConstraints>,
    pub(super) policies: Policies,
    /// Why it cannot be part of a path. That does not matter in the truststore.
    pub(super) flaw: Option<Reason>,
    key_usage: Option<KeyUsage>,
    /// The roles that the extended key usage allows.
    roles: Option<Vec<Role>>,
    netscape_type: Option<NSCertType>,
    has_critical_names: bool,
}

impl X509 {
    /// Read `der`. The errors are those for which Java refuses to read it.
    pub(in crate::tls) fn parse(der: &[u8]) -> Result<Self, Reason> {
        let Ok(([], parsed)) = X509Certificate::from_der(der) else {
            return Err(Reason::Damaged("is not encoded as X.509 demands"));
        };
        let has_unique_id = parsed.issuer_uid.is_some() || parsed.subject_uid.is_some();
        let is_old = match parsed.version() {
            X509Version::V3 => false,
            X509Version::V1 if has_unique_id => return Err(Reason::Damaged("has a wrong version")),
            X509Version::V1 | X509Version::V2 if parsed.extensions().is_empty() => true,
            _ => return Err(Reason::Damaged("has a wrong version")),
        };
        if !has_sound_envelope(der).unwrap_or(false) {
            return Err(Reason::Damaged("is not signed in the way that it says"));
        }
        if parsed.signature_value.unused_bits != 0 {
            return Err(Reason::Damaged("has a signature that ends within a byte"));
        }
        let extensions = Extensions::parse(parsed.extensions())?;
        let damaged = || Reason::Damaged("has a name that cannot be read");
        let signed: &[u8] = parsed.tbs_certificate.as_ref();
        let (issuer_der, subject_der) = issuer_and_subject(signed).ok_or_else(damaged)?;
        let subject = Name::new(subject_der).ok_or_else(damaged)?;
        let issuer = Name::new(issuer_der).ok_or_else(damaged)?;
        if issuer.is_empty() {
            return Err(Reason::Damaged("has no issuer"));
        }
        // Java only misses the subject in version 1, and where there are extensions.
        let needs_name = parsed.version() == X509Version::V1 || !parsed.extensions().is_empty();
        if subject.is_empty() && needs_name && !extensions.has_critical_names {
            return Err(Reason::Damaged(
                "has neither a subject nor a critical subjectAltName",
            ));
        }
        let time = |time: ASN1Time| Timestamp(time.timestamp().saturating_mul(1000));
        Ok(Self {
            der: der.to_vec(),
            is_old,
            serial: parsed.raw_serial().to_vec(),
            subject,
            issuer,
            label: printable(&rfc2253(subject_der)),
            common_name: (texts(subject_der, "2.5.4.3").into_iter().next()).flatten(),
            emails: (texts(subject_der, "1.2.840.113549.1.9.1").into_iter())
                .flatten()
                .collect(),
            not_before: time(parsed.validity().not_before),
            not_after: time(parsed.validity().not_after),
            key: PublicKey::new(parsed.public_key()),
            extensions,
            signed: signed.to_vec(),
            algorithm: Algorithm::parse(&parsed.tbs_certificate.signature),
            signature: parsed.signature_value.data.to_vec(),
        })
    }

    /// Whether subject and issuer are the same name, whichever key has signed it.
    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    pub(in crate::tls) fn check_signature(&self, issuer: &Self) -> Result<(), Reason> {
        (issuer.key).verify(self.algorithm.clone()?, &self.signed, &self.signature)
    }

    pub(super) fn check_validity(&self, now: Timestamp) -> Result<(), Reason> {
        match (now < self.not_before, now > self.not_after) {
            (true, _) => Err(Reason::NotValidYet),
            (_, true) => Err(Reason::Expired),
            _ => Ok(()),
        }
    }

    /// Check that its extensions make it a CA.
    pub(super) fn check_ca(&self) -> Result<(), Reason> {
        match (self.extensions.path_length, self.extensions.key_usage) {
            (None, _) => Err(Reason::NotCa),
            (_, Some(usage)) if !usage.key_cert_sign() => Err(Reason::NoKeyCertSign),
            _ => Ok(()),
        }
    }

    /// Check that its owner may have `role`. Only the certificate of the peer is asked that, not those of its CAs.
    pub(in crate::tls) fn check_role(&self, role: Role) -> Result<(), Reason> {
        let extensions = &self.extensions;
        let (name, usage, netscape): (_, _, fn(&NSCertType) -> bool) = match role {
            Role::Client => ("client", "clientAuth", NSCertType::ssl_client),
            Role::Server => ("server", "serverAuth", NSCertType::ssl_server),
        };
        let refuse = |extension, needs| Reason::Usage {
            role: name,
            extension,
            needs,
        };
        // The key signs in all handshakes that we have; it never encrypts.
        if (extensions.key_usage).is_some_and(|usage| !usage.digital_signature()) {
            return Err(refuse("key usage", "digitalSignature"));
        }
        if (extensions.roles.as_ref()).is_some_and(|roles| !roles.contains(&role)) {
            return Err(refuse("extended key usage", usage));
        }
        if (extensions.netscape_type.as_ref()).is_some_and(|kind| !netscape(kind)) {
            return Err(refuse("nsCertType", name));
        }
        Ok(())
    }
}

impl Extensions {
    fn parse(all: &[X509Extension<'_>]) -> Result<Self, Reason> {
        let (mut extensions, mut seen) = (Self::default(), HashSet::new());
        for extension in all {
            if !seen.insert(extension.oid.as_bytes()) {
                return Err(Reason::Damaged("has an extension twice"));
            }
            if !is_sound(&extension.oid) {
                return Err(Reason::Damaged("has an extension whose id cannot be read"));
            }
            let id = dotted(&extension.oid);
            let supported = SUPPORTED.iter().find(|(known, _)| *known == id);
            let is_read = extensions.read(&id, extension).is_some();
            let flaw = match supported {
                None if extension.critical => Reason::CriticalExtension(printable(&id)),
                _ if is_read => continue,
                _ if extension.critical => {
                    return Err(Reason::Damaged(
                        "has a critical extension that cannot be read",
                    ));
                }
                // Names that cannot be read grant nothing. What other extensions would have forbidden is unknown.
                Some((ALTERNATIVE_NAMES, _)) if !java_may_read(extension) => continue,
                Some((_, name)) => Reason::DamagedExtension((*name).to_owned()),
                None if id == NETSCAPE_TYPE => Reason::DamagedExtension("nsCertType".to_owned()),
                None => continue,
            };
            extensions.flaw.get_or_insert(flaw);
        }
        Ok(extensions)
    }

    /// Take in `extension`; `None` if it is damaged.
    fn read(&mut self, id: &str, extension: &X509Extension<'_>) -> Option<()> {
        if (extension.parsed_extension().error().is_some() && id != NAME_CONSTRAINTS)
            || !is_one_value(extension.value)
        {
            if id == KEY_USAGE {
                self.key_usage = Some(KeyUsage { flags: 0 });
            }
            return None;
        }
        match extension.parsed_extension() {
            // x509-parser skips the parts of this one that it cannot read.
            _ if id == NAME_CONSTRAINTS => {
                self.name_constraints = Some(NameConstraints::parse(extension.value)?);
            }
            ParsedExtension::BasicConstraints(constraints) => {
                let length = constraints.path_len_constraint.map(usize::try_from);
                let length = length.map_or(usize::MAX, |length| length.unwrap_or(usize::MAX));
                self.path_length = constraints.ca.then_some(length);
            }
            ParsedExtension::KeyUsage(usage) => self.key_usage = Some(*usage),
            ParsedExtension::ExtendedKeyUsage(usage) => self.roles = Some(roles(usage)),
            ParsedExtension::NSCertType(kind) => self.netscape_type = Some(*kind),
            ParsedExtension::SubjectKeyIdentifier(id) => self.key_id = Some(id.0.to_vec()),
            ParsedExtension::AuthorityKeyIdentifier(authority) => {
                self.authority_key_id = authority.key_identifier.as_ref().map(|id| id.0.to_vec());
                self.authority_serial = authority.authority_cert_serial.map(<[u8]>::to_vec);
            }
            ParsedExtension::SubjectAlternativeName(names) => {
                let names = names.general_names.iter().map(GeneralName::from_subject);
                let names = names.collect::<Option<Vec<_>>>()?;
                self.has_critical_names = extension.critical && !names.is_empty();
                self.alternative_names = Some(names);
            }
            other => self.policies.read(other, extension.critical),
        }
        Some(())
    }
}

/// Whether Java may read alternative `names` that we cannot, so that the CN must not stand in for them: it reads BER, and
/// directory names with an empty component.
fn java_may_read(names: &X509Extension<'_>) -> bool {
    match names.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(all) => all.general_names.iter().any(|name| {
            matches!(name, Parsed::DirectoryName(_)) && GeneralName::from_subject(name).is_none()
        }),
        _ => names.value.starts_with(&[SEQUENCE]),
    }
}

/// Whether what lies around the signed part of a certificate, which anybody can change, is as it must be: the same
/// algorithm as within, and the signature. `None` if it cannot be taken apart.
fn has_sound_envelope(der: &[u8]) -> Option<bool> {
    const BIT_STRING: u8 = 3;
    const NULL: &[u8] = &[5, 0];
    let [signed, outer, signature] = <[_; 3]>::try_from(elements(SEQUENCE, der)?).ok()?;
    // Only the version and the serial number come before it.
    let inner = (elements(SEQUENCE, signed)?.into_iter()).find(|it| it.starts_with(&[SEQUENCE]))?;
    let [inner, outer] = [inner, outer].map(|algorithm| {
        let mut parts = elements(SEQUENCE, algorithm)?;
        parts.pop_if(|parameters| *parameters == NULL);
        Some(parts)
    });
    Some(inner? == outer? && signature.starts_with(&[BIT_STRING]))
}

fn roles(usage: &ExtendedKeyUsage<'_>) -> Vec<Role> {
    let mut others = usage.other.iter().map(dotted);
    let is_server = usage.server_auth || others.any(|id| OLD_SERVER_USAGES.contains(&id.as_str()));
    let roles = [(Role::Client, usage.client_auth), (Role::Server, is_server)];
    let allowed = roles.into_iter().filter(|(_, named)| *named || usage.any);
    allowed.map(|(role, _)| role).collect()
}
