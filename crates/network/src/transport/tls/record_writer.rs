//! Encrypts what the broker sends, where the kernel does not.
//!
//! Records are encrypted in the place into which their content was read, so that no byte is copied in user space.

use std::io;

use aws_lc_rs::aead::{
    AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, Tag, UnboundKey,
};
use rustls::crypto::cipher::{self, Iv, make_tls12_aad, make_tls13_aad};
use rustls::{ConnectionTrafficSecrets, ContentType, ProtocolVersion, SupportedCipherSuite};

use super::keys::UNKNOWN_CIPHER;

/// The longest content of a record.
pub(crate) const CONTENT_BYTES: usize = 1 << 14;
/// The longest record with [`CONTENT_BYTES`]: header, explicit nonce, content and tag.
pub(crate) const RECORD_BYTES: usize = HEADER_BYTES + NONCE_BYTES + CONTENT_BYTES + TAG_BYTES;

/// Type, version and length.
const HEADER_BYTES: usize = 5;
/// The part of the nonce that AES-GCM sends with each record of TLS 1.2.
const NONCE_BYTES: usize = 8;
const TAG_BYTES: usize = 16;
/// That of TLS 1.2, in records of TLS 1.3 as well.
const VERSION: [u8; 2] = [3, 3];

/// Encrypts outgoing TLS records in user space.
pub(crate) struct RecordWriter {
    key: LessSafeKey,
    iv: Iv,
    is_tls13: bool,
    /// Bytes between the header and the content.
    nonce_bytes: usize,
    /// Number of the next record under this key.
    sequence: u64,
}

impl RecordWriter {
    /// Continue a connection whose next record has the number `sequence`.
    pub(super) fn new(
        suite: SupportedCipherSuite,
        (sequence, secrets): (u64, ConnectionTrafficSecrets),
    ) -> io::Result<Self> {
        let is_tls13 = suite.tls13().is_some();
        let nonce_bytes = if is_tls13 { 0 } else { NONCE_BYTES };
        let (algorithm, key, iv, nonce_bytes) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&AES_128_GCM, key, iv, nonce_bytes),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, key, iv, nonce_bytes),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
                (&CHACHA20_POLY1305, key, iv, 0)
            }
            _ => return Err(io::Error::new(io::ErrorKind::Unsupported, UNKNOWN_CIPHER)),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(io::Error::other)?;
        Ok(Self {
            key: LessSafeKey::new(key),
            iv,
            is_tls13,
            nonce_bytes,
            sequence,
        })
    }

    /// The position of the content in a record.
    pub(crate) fn content_at(&self) -> usize {
        HEADER_BYTES + self.nonce_bytes
    }

    /// The length of a record with [`CONTENT_BYTES`].
    pub(crate) fn full_record_bytes(&self) -> usize {
        self.content_at() + CONTENT_BYTES + usize::from(self.is_tls13) + TAG_BYTES
    }

    /// Encrypt the `length` bytes at [`Self::content_at`] of `record`, which has room for [`RECORD_BYTES`]. Returns the length
    /// of the whole record.
    ///
    /// # Errors
    /// Fails when the cipher does.
    pub(crate) fn seal(
        &mut self,
        record: &mut [u8],
        length: usize,
        kind: ContentType,
    ) -> io::Result<usize> {
        let start = self.content_at();
        let nonce = cipher::Nonce::new(&self.iv, self.sequence).0;
        let sealed = Nonce::assume_unique_for_key(nonce);
        let (outer, end, tag) = if self.is_tls13 {
            // The real type is encrypted behind the content.
            let end = start + length + 1;
            record[end - 1] = kind.into();
            let aad = Aad::from(make_tls13_aad(length + 1 + TAG_BYTES));
            let tag = self.tag(sealed, aad, &mut record[start..end])?;
            (ContentType::ApplicationData, end, tag)
        } else {
            record[HEADER_BYTES..start].copy_from_slice(&nonce[nonce.len() - self.nonce_bytes..]);
            let end = start + length;
            let version = ProtocolVersion::TLSv1_2;
            let aad = Aad::from(make_tls12_aad(self.sequence, kind, version, length));
            let tag = self.tag(sealed, aad, &mut record[start..end])?;
            (kind, end, tag)
        };
        record[end..end + TAG_BYTES].copy_from_slice(tag.as_ref());
        let length = end + TAG_BYTES - HEADER_BYTES;
        record[0] = outer.into();
        record[1..3].copy_from_slice(&VERSION);
        record[3..HEADER_BYTES].copy_from_slice(&(length as u16).to_be_bytes());
        self.sequence += 1;
        Ok(HEADER_BYTES + length)
    }

    /// Forget the last record, of which nothing has been sent: the next one gets its number and its nonce.
    pub(super) fn take_back(&mut self) {
        self.sequence -= 1;
    }

    fn tag(&self, nonce: Nonce, aad: Aad<impl AsRef<[u8]>>, bytes: &mut [u8]) -> io::Result<Tag> {
        let tag = (self.key).seal_in_place_separate_tag(nonce, aad, bytes);
        tag.map_err(io::Error::other)
    }
}
