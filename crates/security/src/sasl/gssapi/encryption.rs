//! The four encryption types with AES: those with SHA-1 (RFC 3962), and those with SHA-2 (RFC 8009).

use std::fmt;

use aes::{Aes128, Aes256};
use aws_lc_rs::hmac;
use cts::{CbcCs1, CbcCs3, Decrypt, Encrypt, KeyIvInit};
use picky_krb::crypto::aes::{AesSize, derive_key};
use subtle::ConstantTimeEq;

const BLOCK: usize = 16;
const IV: [u8; BLOCK] = [0; BLOCK];

/// The value is the number of the type in messages and keytabs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EncryptionType {
    Aes128Sha1 = 17,
    Aes256Sha1 = 18,
    Aes128Sha256 = 19,
    Aes256Sha384 = 20,
}

/// What a key is used for in a message (RFC 4120, section 7.5.1, and RFC 4121, section 2).
#[derive(Clone, Copy)]
pub(super) enum Usage {
    Ticket = 2,
    Authenticator = 11,
    Reply = 12,
    AcceptorWrap = 22,
    InitiatorWrap = 24,
}

/// What a derived key does.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Checksum = 0x99,
    Encryption = 0xaa,
    Integrity = 0x55,
}

impl EncryptionType {
    pub(super) const ALL: [Self; 4] = [
        Self::Aes128Sha1,
        Self::Aes256Sha1,
        Self::Aes128Sha256,
        Self::Aes256Sha384,
    ];

    pub(super) fn from_number(number: i64) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as i64 == number)
    }

    /// Its name, and the others that krb5.conf knows it by.
    pub(super) const fn names(self) -> &'static [&'static str] {
        match self {
            Self::Aes128Sha1 => &["aes128-cts-hmac-sha1-96", "aes128-cts", "aes128-sha1"],
            Self::Aes256Sha1 => &["aes256-cts-hmac-sha1-96", "aes256-cts", "aes256-sha1"],
            Self::Aes128Sha256 => &["aes128-cts-hmac-sha256-128", "aes128-sha2"],
            Self::Aes256Sha384 => &["aes256-cts-hmac-sha384-192", "aes256-sha2"],
        }
    }

    pub(super) const fn name(self) -> &'static str {
        self.names()[0]
    }

    /// The name of a type that is not supported.
    pub(super) fn name_of_other(number: i64) -> String {
        match number {
            1..=3 => "DES".to_owned(),
            16 => "Triple DES".to_owned(),
            23 | 24 => "RC4".to_owned(),
            25 | 26 => "Camellia".to_owned(),
            _ => format!("the type {number}"),
        }
    }

    pub(super) const fn key_len(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes128Sha256 => 16,
            Self::Aes256Sha1 | Self::Aes256Sha384 => 32,
        }
    }

    pub(super) const fn checksum_len(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => 12,
            Self::Aes128Sha256 => 16,
            Self::Aes256Sha384 => 24,
        }
    }

    const fn has_sha1(self) -> bool {
        matches!(self, Self::Aes128Sha1 | Self::Aes256Sha1)
    }

    /// The HMAC of all parts, uncut.
    fn hmac(self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        let algorithm = match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Self::Aes128Sha256 => hmac::HMAC_SHA256,
            Self::Aes256Sha384 => hmac::HMAC_SHA384,
        };
        let tag = hmac::sign(&hmac::Key::new(algorithm, key), &parts.concat());
        tag.as_ref().to_vec()
    }
}

#[derive(Clone)]
pub(super) struct Key {
    pub(super) kind: EncryptionType,
    bytes: Vec<u8>,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.name())
    }
}

impl Key {
    /// `None` if the length is not that of the type.
    pub(super) fn new(kind: EncryptionType, bytes: &[u8]) -> Option<Self> {
        (bytes.len() == kind.key_len()).then(|| Self {
            kind,
            bytes: bytes.to_vec(),
        })
    }

    pub(super) fn checksum(&self, usage: Usage, parts: &[&[u8]]) -> Option<Vec<u8>> {
        self.tag(usage, Purpose::Checksum, parts)
    }

    pub(super) fn encrypt(&self, usage: Usage, message: &[u8]) -> Option<Vec<u8>> {
        let mut confounder = [0; BLOCK];
        aws_lc_rs::rand::fill(&mut confounder).ok()?;
        self.encrypt_after(&confounder, usage, message)
    }

    fn encrypt_after(&self, confounder: &[u8], usage: Usage, message: &[u8]) -> Option<Vec<u8>> {
        let plain = [confounder, message].concat();
        let mut cipher = plain.clone();
        with_stealing(
            &self.derive(usage, Purpose::Encryption)?,
            &mut cipher,
            Direction::Encrypt,
        )?;
        cipher.extend(self.integrity(usage, &plain, &cipher)?);
        Some(cipher)
    }

    /// `None` if the message was changed, or is for another key.
    pub(super) fn decrypt(&self, usage: Usage, message: &[u8]) -> Option<Vec<u8>> {
        let (cipher, tag) = message.split_at(message.len().checked_sub(self.kind.checksum_len())?);
        let mut plain = cipher.to_vec();
        with_stealing(
            &self.derive(usage, Purpose::Encryption)?,
            &mut plain,
            Direction::Decrypt,
        )?;
        let is_intact = self.integrity(usage, &plain, cipher)?.ct_eq(tag);
        bool::from(is_intact).then(|| plain.split_off(BLOCK))
    }

    /// The older types protect the plain text, and the newer ones the cipher text.
    fn integrity(&self, usage: Usage, plain: &[u8], cipher: &[u8]) -> Option<Vec<u8>> {
        if self.kind.has_sha1() {
            self.tag(usage, Purpose::Integrity, &[plain])
        } else {
            self.tag(usage, Purpose::Integrity, &[&IV, cipher])
        }
    }

    fn tag(&self, usage: Usage, purpose: Purpose, parts: &[&[u8]]) -> Option<Vec<u8>> {
        let mut tag = self.kind.hmac(&self.derive(usage, purpose)?, parts);
        tag.truncate(self.kind.checksum_len());
        Some(tag)
    }

    fn derive(&self, usage: Usage, purpose: Purpose) -> Option<Vec<u8>> {
        self.derive_for(&[0, 0, 0, usage as u8, purpose as u8], purpose)
    }

    fn derive_for(&self, label: &[u8], purpose: Purpose) -> Option<Vec<u8>> {
        let len = match self.kind {
            EncryptionType::Aes128Sha1 => {
                return derive_key(&self.bytes, label, &AesSize::Aes128).ok();
            }
            EncryptionType::Aes256Sha1 => {
                return derive_key(&self.bytes, label, &AesSize::Aes256).ok();
            }
            _ if purpose == Purpose::Encryption => self.kind.key_len(),
            _ => self.kind.checksum_len(),
        };
        let bits = u32::try_from(len * 8).ok()?.to_be_bytes();
        let mut key = (self.kind).hmac(&self.bytes, &[&[0, 0, 0, 1], label, &[0], &bits]);
        key.truncate(len);
        Some(key)
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Encrypt,
    Decrypt,
}

/// `None` for less than a block. The crate's CS3 is wrong for a single block, for which all its variants should be equal.
fn with_stealing(key: &[u8], text: &mut [u8], direction: Direction) -> Option<()> {
    fn run<M: KeyIvInit + Encrypt + Decrypt>(
        key: &[u8],
        text: &mut [u8],
        direction: Direction,
    ) -> Option<()> {
        let mode = M::new_from_slices(key, &IV).ok()?;
        match direction {
            Direction::Encrypt => mode.encrypt(text).ok(),
            Direction::Decrypt => mode.decrypt(text).ok(),
        }
    }
    match (key.len(), text.len()) {
        (16, BLOCK) => run::<CbcCs1<Aes128>>(key, text, direction),
        (16, _) => run::<CbcCs3<Aes128>>(key, text, direction),
        (_, BLOCK) => run::<CbcCs1<Aes256>>(key, text, direction),
        _ => run::<CbcCs3<Aes256>>(key, text, direction),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        let pairs = (0..text.len()).step_by(2).map(|at| &text[at..at + 2]);
        pairs
            .map(|pair| u8::from_str_radix(pair, 16).unwrap())
            .collect()
    }

    #[test]
    fn ciphertext_stealing_gives_the_vectors_of_rfc_3962() {
        let text = b"I would like the General Gau's Chicken, please, and wonton soup.";
        for expected in [
            "c6353568f2bf8cb4d8a580362da7ff7f97",
            "fc00783e0efdb2c1d445d4c8eff7ed2297687268d6ecccc0c07b25e25ecfe5",
            "39312523a78662d5be7fcbcc98ebf5a897687268d6ecccc0c07b25e25ecfe584",
            "97687268d6ecccc0c07b25e25ecfe584b3fffd940c16a18c1b5549d2f838029e39312523a78662d5be7fcbcc98ebf5",
            "97687268d6ecccc0c07b25e25ecfe5849dad8bbb96c4cdc03bc103e1a194bbd839312523a78662d5be7fcbcc98ebf5a8",
            "97687268d6ecccc0c07b25e25ecfe58439312523a78662d5be7fcbcc98ebf5a84807efe836ee89a526730dbc2f7bc8409dad8bbb96c4cdc03bc103e1a194bbd8",
        ] {
            let plain = &text[..expected.len() / 2];
            let mut cipher = plain.to_vec();
            with_stealing(b"chicken teriyaki", &mut cipher, Direction::Encrypt).unwrap();
            assert_eq!(cipher, hex(expected));
            with_stealing(b"chicken teriyaki", &mut cipher, Direction::Decrypt).unwrap();
            assert_eq!(cipher, plain);
        }
    }

    #[test]
    fn keys_are_derived_as_in_the_vectors_of_rfc_3962() {
        for (kind, base, derived) in [
            (
                EncryptionType::Aes128Sha1,
                "cdedb5281bb2f801565a1122b2563515",
                "42263c6e89f4fc28b8df68ee09799f15",
            ),
            (
                EncryptionType::Aes128Sha1,
                "5c08eb61fdf71e4e4ec3cf6ba1f5512b",
                "4c01cd46d632d01e6dbe230a01ed642a",
            ),
            (
                EncryptionType::Aes256Sha1,
                "cdedb5281bb2f801565a1122b25635150ad1f7a04bb9f3a333ecc0e2e1f70837",
                "fe697b52bc0d3ce14432ba036a92e65bbb52280990a2fa27883998d72af30161",
            ),
        ] {
            let key = Key::new(kind, &hex(base)).unwrap();
            assert_eq!(
                key.derive_for(b"kerberos", Purpose::Encryption),
                Some(hex(derived))
            );
        }
    }

    #[test]
    fn messages_and_checksums_are_those_of_rfc_8009() {
        let short = Key::new(
            EncryptionType::Aes128Sha256,
            &hex("3705d96080c17728a0e800eab6e0d23c"),
        )
        .unwrap();
        let long = hex("6d404d37faf79f9df0d33568d320669800eb4836472ea8a026d16b7182460c52");
        let long = Key::new(EncryptionType::Aes256Sha384, &long).unwrap();
        let counting: Vec<u8> = (0..21).collect();
        for (key, len, confounder, expected) in [
            (
                &short,
                0,
                "7e5895eaf2672435bad817f545a37148",
                "ef85fb890bb8472f4dab20394dca781dad877eda39d50c870c0d5a0a8e48c718",
            ),
            (
                &short,
                6,
                "7bca285e2fd4130fb55b1a5c83bc5b24",
                "84d7f30754ed987bab0bf3506beb09cfb55402cef7e6877ce99e247e52d16ed4421dfdf8976c",
            ),
            (
                &short,
                16,
                "56ab21713ff62c0a1457200f6fa9948f",
                "3517d640f50ddc8ad3628722b3569d2ae07493fa8263254080ea65c1008e8fc295fb4852e7d83e1e7c48c37eebe6b0d3",
            ),
            (
                &short,
                21,
                "a7a4e29a4728ce10664fb64e49ad3fac",
                "720f73b18d9859cd6ccb4346115cd336c70f58edc0c4437c5573544c31c813bce1e6d072c186b39a413c2f92ca9b8334a287ffcbfc",
            ),
            (
                &long,
                0,
                "f764e9fa15c276478b2c7d0c4e5f58e4",
                "41f53fa5bfe7026d91faf9be959195a058707273a96a40f0a01960621ac612748b9bbfbe7eb4ce3c",
            ),
            (
                &long,
                6,
                "b80d3251c1f6471494256ffe712d0b9a",
                "4ed7b37c2bcac8f74f23c1cf07e62bc7b75fb3f637b9f559c7f664f69eab7b6092237526ea0d1f61cb20d69d10f2",
            ),
            (
                &long,
                16,
                "53bf8a0d105265d4e276428624ce5e63",
                "bc47ffec7998eb91e8115cf8d19dac4bbbe2e163e87dd37f49beca92027764f68cf51f14d798c2273f35df574d1f932e40c4ff255b36a266",
            ),
            (
                &long,
                21,
                "763e65367e864f02f55153c7e3b58af1",
                "40013e2df58e8751957d2878bcd2d6fe101ccfd556cb1eae79db3c3ee86429f2b2a602ac86fef6ecb647d6295fae077a1feb517508d2c16b4192e01f62",
            ),
        ] {
            let plain = &counting[..len];
            assert_eq!(
                key.encrypt_after(&hex(confounder), Usage::Ticket, plain),
                Some(hex(expected))
            );
            assert_eq!(key.decrypt(Usage::Ticket, &hex(expected)).unwrap(), plain);
        }
        for (key, expected) in [
            (&short, "d78367186643d67b411cba9139fc1dee"),
            (&long, "45ee791567eefca37f4ac1e0222de80d43c3bfa06699672a"),
        ] {
            assert_eq!(
                key.checksum(Usage::Ticket, &[&counting]),
                Some(hex(expected))
            );
        }
    }

    proptest! {
        #[test]
        fn only_the_unchanged_message_is_decrypted(
            kind in prop::sample::select(EncryptionType::ALL.to_vec()),
            plain in prop::collection::vec(any::<u8>(), 0..80),
            place in any::<prop::sample::Index>(),
        ) {
            let key = Key::new(kind, &[7; 32][..kind.key_len()]).unwrap();
            let mut cipher = key.encrypt(Usage::Ticket, &plain).unwrap();
            prop_assert_eq!(key.decrypt(Usage::Ticket, &cipher), Some(plain));
            prop_assert_eq!(key.decrypt(Usage::Reply, &cipher), None);
            let at = place.index(cipher.len());
            prop_assert_eq!(key.decrypt(Usage::Ticket, &cipher[..at]), None);
            cipher[at] ^= 1;
            prop_assert_eq!(key.decrypt(Usage::Ticket, &cipher), None);
        }
    }
}
