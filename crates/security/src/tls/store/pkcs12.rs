//! Reads PKCS#12 stores (RFC 7292), and makes entries of their bags as Java's `PKCS12KeyStore` does.
//!
//! A file has *safes*, plain or encrypted with the password of the store, and a checksum of them all. A safe has *bags*, each
//! with one key or certificate. Attributes of the bags say which belong together.

use rustls::pki_types::CertificateDer;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::ber::{BMP_STRING, CONTEXT_0, OCTET_STRING, Reader, SEQUENCE, SET};
use super::error::KeyStoreError;
use super::key_store::{KeyStore, StoredKey};
use super::pbe::{self, Budget};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const X509_CERTIFICATE: &str = "1.2.840.113549.1.9.22.1";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// Java's mark of a trusted certificate.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";
/// Longest chain of certificates. Java's handshakes permit ten.
const MAX_CHAIN: usize = 32;

/// A key or a certificate with its attributes.
#[derive(Default)]
struct Bag {
    der: Vec<u8>,
    /// In lower case.
    alias: Option<String>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    keys: Vec<Bag>,
    certificates: Vec<Bag>,
}

pub(super) fn load(
    bytes: &[u8],
    password: Option<&str>,
    budget: &mut Budget,
) -> Result<KeyStore, KeyStoreError> {
    let mut file = Reader(bytes).enter(SEQUENCE)?;
    let _version = file.unsigned()?;
    let safes = match content_info(&mut file)? {
        (kind, mut content) if kind == DATA => content.string(OCTET_STRING)?,
        (kind, _) => return Err(unknown_content(&kind)),
    };
    if let Some(password) = password.filter(|_| !file.is_empty()) {
        pbe::verify_mac(file.enter(SEQUENCE)?, &safes, password, budget)?;
    }
    let (mut store, mut bags) = (KeyStore::default(), Bags::default());
    let mut safes = Reader(&safes).enter(SEQUENCE)?;
    while !safes.is_empty() {
        match open_safe(&mut safes, password.unwrap_or_default(), budget) {
            Err(KeyStoreError::WrongPassword) if password.is_none() => {
                store.has_hidden_parts = true
            }
            safe => bags.read(&safe?)?,
        }
    }
    bags.make_entries(&mut store)?;
    Ok(store)
}

/// The type and the content of the next `ContentInfo`. Bags begin alike.
fn content_info<'a>(outer: &mut Reader<'a>) -> Result<(String, Reader<'a>), KeyStoreError> {
    let mut info = outer.enter(SEQUENCE)?;
    Ok((info.identifier()?, info.enter(CONTEXT_0)?))
}

fn unknown_content(kind: &str) -> KeyStoreError {
    KeyStoreError::Unsupported(format!("protection without a password ({kind})"))
}

/// The encoded bags of the next safe.
fn open_safe(
    safes: &mut Reader<'_>,
    password: &str,
    budget: &mut Budget,
) -> Result<Vec<u8>, KeyStoreError> {
    let (kind, mut content) = content_info(safes)?;
    match kind.as_str() {
        DATA => content.string(OCTET_STRING),
        ENCRYPTED_DATA => {
            let mut data = content.enter(SEQUENCE)?;
            let _version = data.unsigned()?;
            let mut info = data.enter(SEQUENCE)?;
            let (_kind, algorithm) = (info.identifier()?, info.enter(SEQUENCE)?);
            pbe::decrypt(algorithm, &info.string(CONTEXT_0)?, password, budget)
        }
        _ => Err(unknown_content(&kind)),
    }
}

impl Bags {
    /// Add the bags of a safe. Secrets and revocation lists are skipped.
    fn read(&mut self, safe: &[u8]) -> Result<(), KeyStoreError> {
        let mut bags = Reader(safe).enter(SEQUENCE)?;
        while !bags.is_empty() {
            let mut bag = bags.enter(SEQUENCE)?;
            let (kind, mut value) = (bag.identifier()?, bag.enter(CONTEXT_0)?);
            match kind.as_str() {
                KEY_BAG | ENCRYPTED_KEY_BAG => {
                    self.keys.push(Bag::new(value.encoded()?.to_vec(), bag)?);
                }
                CERTIFICATE_BAG => {
                    let (kind, mut content) = content_info(&mut value)?;
                    if kind == X509_CERTIFICATE {
                        let der = content.string(OCTET_STRING)?;
                        self.certificates.push(Bag::new(der, bag)?);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn make_entries(self, store: &mut KeyStore) -> Result<(), KeyStoreError> {
        let all = &self.certificates;
        let der = |bag: &Bag| CertificateDer::from(bag.der.clone());
        store.trusted = all.iter().filter(|bag| bag.is_trusted).map(der).collect();
        let links: Vec<_> = match self.keys.is_empty() {
            true => Vec::new(),
            false => all.iter().map(|bag| Link::new(&bag.der)).collect(),
        };
        let mut unnamed = 0;
        for key in self.keys {
            let certificates: Vec<_> = match key.certificate(all) {
                Some(own) => chain(own, &links).map(|at| der(&all[at])).collect(),
                // Without attributes, the public key will tell. Java takes the first certificate.
                None if store.keys.is_empty() => {
                    all.iter().filter(|bag| !bag.is_trusted).map(der).collect()
                }
                None => Vec::new(),
            };
            store.trusted.extend(certificates.first().cloned());
            unnamed += usize::from(key.alias.is_none());
            store.add_key(StoredKey {
                alias: key.alias.unwrap_or_else(|| unnamed.to_string()),
                der: key.der,
                certificates,
            })?;
        }
        // `openssl pkcs12 -export -nokeys` marks nothing. Java finds such a truststore empty, which cannot be meant.
        if store.trusted.is_empty() && store.keys.is_empty() {
            let has_owners = all.iter().any(|bag| bag.key_id.is_some());
            let meant = all.iter().filter(|bag| bag.key_id.is_some() == has_owners);
            store.trusted = meant.map(der).collect();
        }
        Ok(())
    }
}

impl Bag {
    /// `rest` is what follows the value of the bag.
    fn new(der: Vec<u8>, mut rest: Reader<'_>) -> Result<Self, KeyStoreError> {
        let mut bag = Self {
            der,
            ..Self::default()
        };
        let mut attributes = if rest.is_empty() {
            rest
        } else {
            rest.enter(SET)?
        };
        while !attributes.is_empty() {
            let mut attribute = attributes.enter(SEQUENCE)?;
            let (kind, mut values) = (attribute.identifier()?, attribute.enter(SET)?);
            match kind.as_str() {
                FRIENDLY_NAME => {
                    let name = values.string(BMP_STRING).unwrap_or_default();
                    let units = name.as_chunks().0.iter().copied().map(u16::from_be_bytes);
                    let name = String::from_utf16_lossy(&units.collect::<Vec<_>>());
                    bag.alias = Some(name.to_lowercase());
                }
                LOCAL_KEY_ID => bag.key_id = values.string(OCTET_STRING).ok(),
                TRUSTED_KEY_USAGE => bag.is_trusted = true,
                _ => {}
            }
        }
        Ok(bag)
    }

    /// The place of the certificate of this key: one with the same id and alias, or else the same id, or else the same alias.
    fn certificate(&self, certificates: &[Self]) -> Option<usize> {
        let likeness = |bag: &Self| {
            let has_id = self.key_id.is_some() && self.key_id == bag.key_id;
            (has_id, self.alias.is_some() && self.alias == bag.alias)
        };
        let own = certificates.iter().enumerate().rev();
        let own = own.filter(|(_, bag)| !bag.is_trusted || likeness(bag).0);
        let (at, best) = own.max_by_key(|(_, bag)| likeness(bag))?;
        (likeness(best) != (false, false)).then_some(at)
    }
}

/// What ties a certificate to its issuer.
struct Link {
    subject: Vec<u8>,
    issuer: Vec<u8>,
    key_id: Option<Vec<u8>>,
    issuer_key_id: Option<Vec<u8>>,
}

impl Link {
    fn new(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let mut link = Self {
            subject: certificate.subject().as_raw().to_vec(),
            issuer: certificate.issuer().as_raw().to_vec(),
            key_id: None,
            issuer_key_id: None,
        };
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => link.key_id = Some(id.0.to_vec()),
                ParsedExtension::AuthorityKeyIdentifier(issuer) => {
                    link.issuer_key_id = issuer.key_identifier.as_ref().map(|id| id.0.to_vec());
                }
                _ => {}
            }
        }
        Some(link)
    }

    /// After a CA has got a new key, a store has two certificates of that name.
    fn is_issued_by(&self, other: &Self) -> bool {
        let ids = self.issuer_key_id.as_ref().zip(other.key_id.as_ref());
        self.issuer == other.subject && ids.is_none_or(|(wanted, found)| wanted == found)
    }
}

/// The places of the certificate at `first` and of its issuers.
fn chain(first: usize, links: &[Option<Link>]) -> impl Iterator<Item = usize> {
    let (mut chain, mut last) = (vec![first], first);
    while let Some(link) = &links[last]
        && !link.is_issued_by(link)
        && chain.len() < MAX_CHAIN
    {
        let is_issuer =
            |other: &Option<Link>| other.as_ref().is_some_and(|it| link.is_issued_by(it));
        match links.iter().position(is_issuer) {
            Some(issuer) if !chain.contains(&issuer) => last = issuer,
            _ => break,
        }
        chain.push(last);
    }
    chain.into_iter()
}
