//! Reads Java's own stores, JKS and JCEKS (`JavaKeyStore`, `JceKeyStore`).
//!
//! ```text
//! file         magic: u32, version: u32, count: u32, entry..., SHA-1 of password, "Mighty Aphrodite" and all of these
//! entry        kind: u32, alias: text, time: u64, and by kind
//!   1, key       EncryptedPrivateKeyInfo: bytes, count: u32, certificate...
//!   2, trusted   certificate
//!   3, secret    a serialized Java object, only in JCEKS
//! certificate  type: text (from version 2 on), DER: bytes
//! ```
//!
//! Numbers are big-endian. A text begins with its length as `u16`, bytes with theirs as `u32`.

use rustls::pki_types::CertificateDer;
use sha1::{Digest, Sha1};

use super::error::KeyStoreError::{self, Damaged};
use super::key_store::{Format, KeyStore, StoredKey};
use super::pbe;

pub(super) fn load(bytes: &[u8], password: Option<&str>) -> Result<KeyStore, KeyStoreError> {
    let mut input = Input(bytes);
    let (_magic, version) = (input.number(4)?, input.number(4)?);
    if !matches!(version, 1 | 2) {
        return Err(Damaged);
    }
    let mut store = KeyStore::default();
    for _ in 0..input.number(4)? {
        let (kind, alias, _time) = (input.number(4)?, input.sized(2)?, input.take(8)?);
        match kind {
            1 => {
                let der = input.sized(4)?.to_vec();
                let certificates = (0..input.number(4)?).map(|_| input.certificate(version));
                let certificates: Vec<_> = certificates.collect::<Result<_, _>>()?;
                store.trusted.extend(certificates.first().cloned());
                store.add_key(StoredKey {
                    alias: String::from_utf8_lossy(alias).into_owned(),
                    der,
                    certificates,
                })?;
            }
            2 => store.trusted.push(input.certificate(version)?),
            3 if Format::detect(bytes) == Some(Format::Jceks) => {
                return Err(KeyStoreError::SecretKeys);
            }
            _ => return Err(Damaged),
        }
    }
    if let Some(password) = password {
        let computed = Sha1::new()
            .chain_update(pbe::utf16(password))
            .chain_update("Mighty Aphrodite")
            .chain_update(&bytes[..bytes.len() - input.0.len()])
            .finalize();
        if input.take(computed.len())? != &computed[..] {
            return Err(KeyStoreError::WrongPassword);
        }
    }
    Ok(store)
}

/// What is left to read.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], KeyStoreError> {
        self.0.split_off(..count).ok_or(Damaged)
    }

    /// A number of `width` bytes.
    fn number(&mut self, width: usize) -> Result<usize, KeyStoreError> {
        let bytes = self.take(width)?.iter();
        Ok(bytes.fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Bytes behind their length, which has `width` bytes.
    fn sized(&mut self, width: usize) -> Result<&'a [u8], KeyStoreError> {
        let length = self.number(width)?;
        self.take(length)
    }

    fn certificate(&mut self, version: usize) -> Result<CertificateDer<'static>, KeyStoreError> {
        if version == 2 {
            // Java has no other type than X.509.
            self.sized(2)?;
        }
        Ok(self.sized(4)?.to_vec().into())
    }
}
