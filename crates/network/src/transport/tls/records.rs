//! Finds the records in what the client sends, and decrypts them.

use std::io;

use bytes::{Buf, BytesMut};
use rustls::crypto::cipher::{InboundOpaqueMessage, InboundPlainMessage, MessageDecrypter};
use rustls::{
    ConnectionTrafficSecrets, ContentType, Error as TlsError, InvalidMessage, ProtocolVersion,
    SupportedCipherSuite,
};

use super::keys;

/// Type, version and length.
const HEADER_BYTES: usize = 5;
/// The longest encrypted record of TLS 1.2; with TLS 1.3 the decrypter accepts less.
const MAX_RECORD_BYTES: usize = (1 << 14) + 2048;

/// Splits incoming bytes into TLS records and decrypts them.
pub struct RecordReader {
    suite: SupportedCipherSuite,
    decrypter: Box<dyn MessageDecrypter>,
    /// Number of the next record under this key.
    sequence: u64,
    /// What arrived after the last record that was taken.
    pub received: BytesMut,
}

impl RecordReader {
    /// Continue with `received`, whose first record has the number `sequence`.
    ///
    /// # Errors
    /// Fails when `secrets` are not of a kind that `suite` uses.
    pub fn new(
        suite: SupportedCipherSuite,
        (sequence, secrets): (u64, ConnectionTrafficSecrets),
        received: BytesMut,
    ) -> io::Result<Self> {
        Ok(Self {
            suite,
            decrypter: keys::decrypter(suite, secrets)?,
            sequence,
            received,
        })
    }

    /// The client uses another key from the next record on.
    ///
    /// # Errors
    /// As in [`Self::new`].
    pub(crate) fn change_key(
        &mut self,
        (sequence, secrets): (u64, ConnectionTrafficSecrets),
    ) -> io::Result<()> {
        self.decrypter = keys::decrypter(self.suite, secrets)?;
        self.sequence = sequence;
        Ok(())
    }

    /// Whether [`Self::next_record`] has a result without more bytes from the client.
    pub fn is_ready(&self) -> bool {
        !matches!(self.next_length(), Ok(None))
    }

    /// Take the next record, still encrypted, if it is there as a whole.
    ///
    /// # Errors
    /// Fails when no record can begin like this.
    pub fn next_record(&mut self) -> Result<Option<BytesMut>, TlsError> {
        let length = self.next_length()?;
        Ok(length.map(|length| self.received.split_to(length)))
    }

    fn next_length(&self) -> Result<Option<usize>, TlsError> {
        let Some(&[kind, _, _, high, low]) = self.received.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        // The type of a TLS 1.3 record is encrypted, and the one outside is always the same.
        if self.suite.tls13().is_some() && ContentType::from(kind) != ContentType::ApplicationData {
            return Err(InvalidMessage::InvalidContentType.into());
        }
        let length = usize::from(u16::from_be_bytes([high, low]));
        if length > MAX_RECORD_BYTES {
            return Err(TlsError::PeerSentOversizedRecord);
        }
        let length = HEADER_BYTES + length;
        Ok((self.received.len() >= length).then_some(length))
    }

    /// Decrypt a record of [`Self::next_record`] in its place.
    ///
    /// # Errors
    /// Fails when the client has not encrypted it with its key.
    pub fn decrypt<'a>(
        &mut self,
        record: &'a mut BytesMut,
    ) -> Result<InboundPlainMessage<'a>, TlsError> {
        let kind = ContentType::from(record[0]);
        let version = ProtocolVersion::from(u16::from_be_bytes([record[1], record[2]]));
        record.advance(HEADER_BYTES);
        let message = InboundOpaqueMessage::new(kind, version, record);
        let plain = self.decrypter.decrypt(message, self.sequence)?;
        self.sequence += 1;
        Ok(plain)
    }
}
