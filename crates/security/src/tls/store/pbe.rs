//! Password-based encryption and integrity, of PEM keys and within stores.
//!
//! | Schemes | Defined in | Written by |
//! |---|---|---|
//! | PBES2 | RFC 8018, 6.2 | OpenSSL and `keytool` by default |
//! | PBES1 | RFC 8018, 6.1 | `openssl pkcs8 -v1 PBE-MD5-DES` |
//! | those of PKCS#12 | RFC 7292, appendix C | `openssl pkcs8 -v1 PBE-SHA1-3DES`, `openssl pkcs12 -legacy`, Java 8 |
//! | those of JKS and JCEKS | Java's two classes `KeyProtector` | `keytool` |
//!
//! The weak ones are only read: they guard a file that the operator already has, and no connection.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit, StreamCipher};
use des::{Des, TdesEde2, TdesEde3};
use hmac::digest::Digest;
use hmac::digest::block_api::BlockSizeUser;
use hmac::{Mac, SimpleHmac};
use md5::Md5;
use pkcs8::der::{Decode, ErrorKind};
use pkcs8::pkcs5::pbes2::{self, Kdf};
use rc2::Rc2;
use rc4::Rc4;
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};

use super::ber::{OCTET_STRING, Reader, SEQUENCE};
use super::error::KeyStoreError::{self, Damaged, Effort, Unsupported, WrongPassword};
use super::error::{MAX_FILE_ITERATIONS, MAX_ITERATIONS, MAX_SCRYPT_MEMORY};
use super::pkcs12_kdf::{self, Hash, Purpose};

/// The iterations that a file may still ask for to derive keys from passwords, so that none keeps the broker busy.
#[derive(Debug)]
pub struct Budget(pub u32);

impl Default for Budget {
    fn default() -> Self {
        Self(MAX_FILE_ITERATIONS)
    }
}

impl Budget {
    fn spend(&mut self, iterations: u64) -> Result<u32, KeyStoreError> {
        match u32::try_from(iterations) {
            Ok(0) => Err(Damaged),
            Ok(iterations @ ..=MAX_ITERATIONS) => {
                self.0 = self.0.checked_sub(iterations).ok_or(Effort)?;
                Ok(iterations)
            }
            _ => Err(Effort),
        }
    }
}

/// How key and initialization vector come from the password.
#[derive(Clone, Copy)]
enum Derivation {
    Pbkdf1Md5,
    Pbkdf1Sha1,
    Pkcs12,
    Jceks,
}

#[derive(Clone, Copy)]
enum Cipher {
    Des,
    TripleDes2,
    TripleDes3,
    Rc2,
    Rc4,
}

/// Whether `der` is an `EncryptedPrivateKeyInfo`, which unlike a plain key does not begin with a version.
pub(super) fn is_encrypted_key(der: &[u8]) -> bool {
    (Reader(der).enter(SEQUENCE)).is_ok_and(|info| info.tag() == Some(SEQUENCE))
}

/// The PKCS#8 key in an `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(
    der: &[u8],
    password: &str,
    budget: &mut Budget,
) -> Result<Vec<u8>, KeyStoreError> {
    let mut info = Reader(der).enter(SEQUENCE)?;
    let algorithm = info.enter(SEQUENCE)?;
    decrypt(algorithm, &info.string(OCTET_STRING)?, password, budget)
}

/// Decrypt an ASN.1 sequence. `algorithm` is the content of an `AlgorithmIdentifier`.
pub(super) fn decrypt(
    mut algorithm: Reader<'_>,
    data: &[u8],
    password: &str,
    budget: &mut Budget,
) -> Result<Vec<u8>, KeyStoreError> {
    let identifier = algorithm.identifier()?;
    let (derivation, cipher, key_length) = match identifier.as_str() {
        "1.2.840.113549.1.5.13" => return pbes2(algorithm.encoded()?, data, password, budget),
        "1.3.6.1.4.1.42.2.17.1.1" => return jks(data, password),
        "1.3.6.1.4.1.42.2.19.1" => (Derivation::Jceks, Cipher::TripleDes3, 24),
        "1.2.840.113549.1.5.3" => (Derivation::Pbkdf1Md5, Cipher::Des, 8),
        "1.2.840.113549.1.5.6" => (Derivation::Pbkdf1Md5, Cipher::Rc2, 8),
        "1.2.840.113549.1.5.10" => (Derivation::Pbkdf1Sha1, Cipher::Des, 8),
        "1.2.840.113549.1.5.11" => (Derivation::Pbkdf1Sha1, Cipher::Rc2, 8),
        "1.2.840.113549.1.12.1.1" => (Derivation::Pkcs12, Cipher::Rc4, 16),
        "1.2.840.113549.1.12.1.2" => (Derivation::Pkcs12, Cipher::Rc4, 5),
        "1.2.840.113549.1.12.1.3" => (Derivation::Pkcs12, Cipher::TripleDes3, 24),
        "1.2.840.113549.1.12.1.4" => (Derivation::Pkcs12, Cipher::TripleDes2, 16),
        "1.2.840.113549.1.12.1.5" => (Derivation::Pkcs12, Cipher::Rc2, 16),
        "1.2.840.113549.1.12.1.6" => (Derivation::Pkcs12, Cipher::Rc2, 5),
        _ => return Err(Unsupported(format!("the encryption {identifier}"))),
    };
    let mut parameters = algorithm.enter(SEQUENCE)?;
    let (salt, iterations) = (parameters.string(OCTET_STRING)?, parameters.unsigned()?);
    let forms = match derivation {
        Derivation::Pkcs12 => pkcs12_forms(password),
        _ => vec![password.as_bytes().to_vec()],
    };
    for password in &forms {
        let iterations = budget.spend(iterations)?;
        let derive = |purpose, length| {
            pkcs12_kdf::derive(
                &hash::<Sha1>(),
                password,
                &salt,
                purpose,
                iterations,
                length,
            )
        };
        let derived = match derivation {
            Derivation::Pbkdf1Md5 => repeated::<Md5>([password, &salt], &[], iterations),
            Derivation::Pbkdf1Sha1 => repeated::<Sha1>([password, &salt], &[], iterations),
            Derivation::Jceks => jceks_kdf(password, &salt, iterations)?,
            Derivation::Pkcs12 => {
                [derive(Purpose::Key, key_length), derive(Purpose::Vector, 8)].concat()
            }
        };
        let (key, vector) = (&derived[..key_length], &derived[key_length..][..8]);
        let plain = match cipher {
            Cipher::Des => cbc::<Des>(key, vector, data),
            Cipher::TripleDes2 => cbc::<TdesEde2>(key, vector, data),
            Cipher::TripleDes3 => cbc::<TdesEde3>(key, vector, data),
            Cipher::Rc2 => cbc::<Rc2>(key, vector, data),
            Cipher::Rc4 => rc4(key, data),
        };
        if let Some(plain) = plain.filter(|plain| is_sequence(plain)) {
            return Ok(plain);
        }
    }
    Err(WrongPassword)
}

/// Check the content of the `MacData` of a PKCS#12 file against `data`.
pub(super) fn verify_mac(
    mut mac: Reader<'_>,
    data: &[u8],
    password: &str,
    budget: &mut Budget,
) -> Result<(), KeyStoreError> {
    let mut digest = mac.enter(SEQUENCE)?;
    let compute = match digest.enter(SEQUENCE)?.identifier()?.as_str() {
        "1.2.840.113549.2.5" => pkcs12_mac::<Md5>,
        "1.3.14.3.2.26" => pkcs12_mac::<Sha1>,
        "2.16.840.1.101.3.4.2.1" => pkcs12_mac::<Sha256>,
        "2.16.840.1.101.3.4.2.2" => pkcs12_mac::<Sha384>,
        "2.16.840.1.101.3.4.2.3" => pkcs12_mac::<Sha512>,
        "2.16.840.1.101.3.4.2.4" => pkcs12_mac::<Sha224>,
        "2.16.840.1.101.3.4.2.5" => pkcs12_mac::<Sha512_224>,
        "2.16.840.1.101.3.4.2.6" => pkcs12_mac::<Sha512_256>,
        "1.2.840.113549.1.5.14" => return Err(Unsupported("the checksum PBMAC1".to_owned())),
        other => return Err(Unsupported(format!("the checksum {other}"))),
    };
    let (expected, salt) = (digest.string(OCTET_STRING)?, mac.string(OCTET_STRING)?);
    let iterations = if mac.is_empty() { 1 } else { mac.unsigned()? };
    for password in pkcs12_forms(password) {
        if compute(&password, &salt, budget.spend(iterations)?, data)? == expected {
            return Ok(());
        }
    }
    Err(WrongPassword)
}

/// A password as Java's own formats hash it.
pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// A password ends with a zero in PKCS#12. Some programs leave that out if it is empty.
fn pkcs12_forms(password: &str) -> Vec<Vec<u8>> {
    let mut forms = vec![[utf16(password), vec![0, 0]].concat()];
    forms.extend(password.is_empty().then(Vec::new));
    forms
}

/// A wrong password gives a valid padding once in 256 times, and RC4 has none.
fn is_sequence(plain: &[u8]) -> bool {
    let mut reader = Reader(plain);
    reader.enter(SEQUENCE).is_ok() && reader.is_empty()
}

fn pbes2(
    parameters: &[u8],
    data: &[u8],
    password: &str,
    budget: &mut Budget,
) -> Result<Vec<u8>, KeyStoreError> {
    let unknown = || Unsupported("PBES2 with unusual parameters".to_owned());
    let parameters =
        pbes2::Parameters::from_der(parameters).map_err(|error| match error.kind() {
            ErrorKind::OidUnknown { oid } => Unsupported(format!("the encryption {oid}")),
            _ => unknown(),
        })?;
    budget.spend(match &parameters.kdf {
        Kdf::Pbkdf2(pbkdf2) => pbkdf2.iteration_count.into(),
        Kdf::Scrypt(scrypt) => {
            let cost = scrypt.cost_parameter;
            let [size, lanes] = [scrypt.block_size, scrypt.parallelization].map(u64::from);
            if cost.saturating_add(lanes).saturating_mul(128 * size) > MAX_SCRYPT_MEMORY {
                return Err(Effort);
            }
            cost * size * lanes
        }
        _ => return Err(unknown()),
    })?;
    match parameters.decrypt(password, data) {
        Ok(plain) if is_sequence(&plain) => Ok(plain),
        Ok(_) | Err(pkcs8::pkcs5::Error::DecryptFailed) => Err(WrongPassword),
        Err(_) => Err(unknown()),
    }
}

/// A salt, the key combined with a stream of hashes that begins with the salt, and a hash of password and key.
fn jks(data: &[u8], password: &str) -> Result<Vec<u8>, KeyStoreError> {
    let (salt, rest) = data.split_first_chunk::<20>().ok_or(Damaged)?;
    let (encrypted, checksum) = rest.split_last_chunk::<20>().ok_or(Damaged)?;
    let password = utf16(password);
    let hash = |bytes: &[u8]| repeated::<Sha1>([&password, bytes], &[], 1);
    let stream = std::iter::successors(Some(hash(salt)), |last| Some(hash(last)));
    let pairs = encrypted.iter().zip(stream.flatten());
    let key: Vec<_> = pairs.map(|(byte, mask)| byte ^ mask).collect();
    (hash(&key) == checksum).then_some(key).ok_or(WrongPassword)
}

/// Each half of the salt gives half of the 32 bytes.
fn jceks_kdf(password: &[u8], salt: &[u8], iterations: u32) -> Result<Vec<u8>, KeyStoreError> {
    let mut salt = <[u8; 8]>::try_from(salt).map_err(|_| Damaged)?;
    if salt[..4] == salt[4..] {
        salt[..4].reverse();
    }
    let halves = salt.chunks(4);
    let hash = |half| repeated::<Md5>([half, password], password, iterations);
    Ok(halves.flat_map(hash).collect())
}

/// Hash `first`, and then again and again the result followed by `behind`.
fn repeated<D: Digest>(first: [&[u8]; 2], behind: &[u8], iterations: u32) -> Vec<u8> {
    let hash = |one: &[u8], two: &[u8]| D::new().chain_update(one).chain_update(two).finalize();
    let first = hash(first[0], first[1]);
    (1..iterations)
        .fold(first, |last, _| hash(&last, behind))
        .to_vec()
}

fn hash<D: Digest + BlockSizeUser>() -> Hash {
    Hash {
        block_len: D::block_size(),
        of: |bytes| D::digest(bytes).to_vec(),
    }
}

fn pkcs12_mac<D: Digest + BlockSizeUser>(
    password: &[u8],
    salt: &[u8],
    iterations: u32,
    data: &[u8],
) -> Result<Vec<u8>, KeyStoreError> {
    let length = <D as Digest>::output_size();
    let key = pkcs12_kdf::derive(
        &hash::<D>(),
        password,
        salt,
        Purpose::Mac,
        iterations,
        length,
    );
    let mac = SimpleHmac::<D>::new_from_slice(&key).map_err(|_| Damaged)?;
    Ok(mac.chain_update(data).finalize().into_bytes().to_vec())
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], vector: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, vector).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(data).ok()
}

fn rc4(key: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mut plain = data.to_vec();
    Rc4::new_from_slice(key).ok()?.apply_keystream(&mut plain);
    Some(plain)
}
