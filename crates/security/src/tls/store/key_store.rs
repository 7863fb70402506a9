//! The entries of a binary store, whichever of Java's formats it has (`java.security.KeyStore`).

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::ber::{INTEGER, SEQUENCE};
use super::error::{KeyStoreError, MAX_KEYS};
use super::pbe::{self, Budget};

/// The formats of stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Jks,
    Jceks,
    Pkcs12,
}

impl Format {
    /// The format by the first bytes.
    pub(super) fn detect(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => Some(Self::Jks),
            [0xce, 0xce, 0xce, 0xce, ..] => Some(Self::Jceks),
            [SEQUENCE, length, rest @ ..] => {
                // Behind the length comes version 3, which keys and certificates in DER do not have there.
                let content = rest.get(length.saturating_sub(0x80).into()..)?;
                (content.starts_with(&[INTEGER, 1, 3])).then_some(Self::Pkcs12)
            }
            _ => None,
        }
    }

    /// Its name in `ssl.keystore.type`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Jks => "JKS",
            Self::Jceks => "JCEKS",
            Self::Pkcs12 => "PKCS12",
        }
    }
}

/// The private keys and certificates of a Java keystore or truststore.
#[derive(Default)]
pub struct KeyStore {
    pub(super) keys: Vec<StoredKey>,
    /// What counts if it is used as a truststore: trusted certificates, and the first certificate of each key.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    /// Parts were skipped, because there is no password to decrypt them.
    pub(super) has_hidden_parts: bool,
}

/// A private key as it is stored, which has a password of its own.
pub(super) struct StoredKey {
    pub(super) alias: String,
    /// An `EncryptedPrivateKeyInfo`, or a plain `PrivateKeyInfo`.
    pub(super) der: Vec<u8>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
}

/// A private key and the certificates that were stored with it.
#[derive(Debug)]
pub struct KeyEntry {
    /// The key.
    pub key: PrivateKeyDer<'static>,
    /// Its certificate and those of its issuers, in any order.
    pub certificates: Vec<CertificateDer<'static>>,
}

impl std::fmt::Debug for KeyStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyStore")
            .field("keys", &self.keys.len())
            .field("trusted", &self.trusted.len())
            .finish_non_exhaustive()
    }
}

impl KeyStore {
    /// The keys that have certificates, each decrypted with the first of `passwords` that fits, in the order in which Java
    /// prefers them.
    ///
    /// # Errors
    /// The alias of a key that cannot be decrypted, and the reason.
    pub fn into_keys(
        self,
        passwords: &[&str],
        budget: &mut Budget,
    ) -> Result<Vec<KeyEntry>, (String, KeyStoreError)> {
        let mut keys = self.keys;
        keys.retain(|key| !key.certificates.is_empty());
        let count = keys.len();
        keys.sort_by_key(|key| bucket(&key.alias, count));
        let open = |stored: StoredKey| {
            let key = decrypt(stored.der, passwords, budget);
            Ok(KeyEntry {
                key: PrivatePkcs8KeyDer::from(key.map_err(|error| (stored.alias, error))?).into(),
                certificates: stored.certificates,
            })
        };
        keys.into_iter().map(open).collect()
    }

    pub(super) fn add_key(&mut self, key: StoredKey) -> Result<(), KeyStoreError> {
        self.keys.push(key);
        match self.keys.len() {
            ..=MAX_KEYS => Ok(()),
            _ => Err(KeyStoreError::TooManyKeys),
        }
    }
}

fn decrypt(
    der: Vec<u8>,
    passwords: &[&str],
    budget: &mut Budget,
) -> Result<Vec<u8>, KeyStoreError> {
    if !pbe::is_encrypted_key(&der) {
        return Ok(der);
    }
    let mut attempts = (passwords.iter()).map(|password| pbe::decrypt_key(&der, password, budget));
    let wrong = Err(KeyStoreError::WrongPassword);
    attempts.find(|attempt| *attempt != wrong).unwrap_or(wrong)
}

/// Of several keys of one type, Java's `SunX509` key manager takes the first in a `HashMap` by alias. This is the place of
/// `alias` in such a map of `count` entries, so that clients see the same certificate as before.
fn bucket(alias: &str, count: usize) -> usize {
    let hash = ottla_text::java_hash(alias).cast_unsigned();
    let buckets = (count * 4).div_ceil(3).next_power_of_two().max(16);
    (hash ^ (hash >> 16)) as usize % buckets
}
