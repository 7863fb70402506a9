//! Reads PEM text: certificates and private keys between `-----BEGIN` and `-----END` lines.
//!
//! Text in a properties file or an environment variable often has spaces where a file has line ends, which the usual
//! parsers reject. As in Kafka's `PemParser`, white space does not matter here, and text between the blocks is ignored.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::ber;
use super::error::KeyStoreError;
use super::pbe::{self, Budget};

/// Some programs omit the padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Why PEM text cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// There is no block of the wanted kind.
    #[error("contains no certificate (-----BEGIN CERTIFICATE-----)")]
    NoCertificate,
    /// There is no private key.
    #[error("contains no private key (-----BEGIN PRIVATE KEY-----)")]
    NoKey,
    /// There are several private keys.
    #[error("contains {0} private keys, where one is expected")]
    Keys(usize),
    /// A block is damaged.
    #[error("is damaged or cut off: a block that begins with -----BEGIN is not complete")]
    Damaged,
    /// The key is encrypted, but there is no password.
    #[error("contains an encrypted private key: set ssl.key.password")]
    NoPassword,
    /// The key cannot be decrypted.
    #[error("contains a private key that ssl.key.password does not decrypt")]
    WrongPassword,
    /// The key is encrypted in the format that OpenSSL used before PKCS#8.
    #[error(
        "contains a private key in an old encrypted format: convert it with `openssl pkcs8 -topk8 -in OLD.key -out NEW.key`"
    )]
    OldEncryption,
    /// The key is encrypted with a rare algorithm.
    #[error(
        "contains a private key whose encryption is not supported: convert it with `openssl pkcs8 -topk8 -in OLD.key -out NEW.key`"
    )]
    UnknownEncryption,
    /// Decrypting the key would take too long.
    #[error("contains a private key that {}", KeyStoreError::Effort)]
    Effort,
}

/// The certificates in `text`, in order; at least one.
pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let mut certificates = Vec::new();
    for block in blocks(text) {
        let block = block?;
        match block.label {
            "CERTIFICATE" | "X509 CERTIFICATE" => certificates.push(block.der()?.into()),
            // OpenSSL's settings follow the certificate. Kafka ignores them.
            "TRUSTED CERTIFICATE" => {
                let der = block.der()?;
                let certificate = ber::Reader(&der).encoded();
                certificates.push(certificate.map_err(|_| PemError::Damaged)?.to_vec().into());
            }
            _ => {}
        }
    }
    match certificates.is_empty() {
        true => Err(PemError::NoCertificate),
        false => Ok(certificates),
    }
}

/// The private key in `text`, decrypted with `password` if it is encrypted.
pub(super) fn private_key(
    text: &str,
    password: Option<&str>,
) -> Result<PrivateKeyDer<'static>, PemError> {
    let blocks: Vec<_> = blocks(text).collect::<Result<_, _>>()?;
    let keys = blocks.iter();
    let keys: Vec<_> = keys
        .filter(|block| block.label.ends_with("PRIVATE KEY"))
        .collect();
    let key = match keys.as_slice() {
        [] => return Err(PemError::NoKey),
        [key] => key,
        several => return Err(PemError::Keys(several.len())),
    };
    if key.body.contains(",ENCRYPTED") {
        return Err(PemError::OldEncryption);
    }
    let der = key.der()?;
    Ok(match key.label {
        label if label.starts_with("ENCRYPTED") || pbe::is_encrypted_key(&der) => {
            let key = pbe::decrypt_key(&der, password.unwrap_or_default(), &mut Budget::default());
            let key = key.map_err(|error| match error {
                KeyStoreError::WrongPassword if password.is_none() => PemError::NoPassword,
                KeyStoreError::WrongPassword => PemError::WrongPassword,
                KeyStoreError::Unsupported(_) => PemError::UnknownEncryption,
                KeyStoreError::Effort => PemError::Effort,
                _ => PemError::Damaged,
            })?;
            PrivatePkcs8KeyDer::from(key).into()
        }
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der.into()),
        _ => PrivateKeyDer::Pkcs8(der.into()),
    })
}

/// A block with its label, such as `CERTIFICATE`.
struct Block<'a> {
    label: &'a str,
    body: &'a str,
}

impl Block<'_> {
    fn der(&self) -> Result<Vec<u8>, PemError> {
        // Headers such as `Bag Attributes` or `friendlyName: broker`.
        let lines = self.body.lines().filter(|line| !line.contains(':'));
        let der = base64(&lines.collect::<String>());
        der.filter(|der| !der.is_empty()).ok_or(PemError::Damaged)
    }
}

/// Decode Base64 with any white space.
pub(super) fn base64(text: &str) -> Option<Vec<u8>> {
    let text: String = text.split_whitespace().collect();
    BASE64.decode(text).ok()
}

fn blocks(text: &str) -> impl Iterator<Item = Result<Block<'_>, PemError>> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let (_, begun) = rest.split_once("-----BEGIN ")?;
        rest = "";
        let Some((label, body)) = begun.split_once("-----") else {
            return Some(Err(PemError::Damaged));
        };
        let Some((body, behind)) = body.split_once(&format!("-----END {label}-----")) else {
            return Some(Err(PemError::Damaged));
        };
        rest = behind;
        Some(Ok(Block { label, body }))
    })
}

#[cfg(test)]
mod tests;
