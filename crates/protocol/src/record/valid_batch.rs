//! A batch that can be appended to a log.

use bytes::{Bytes, BytesMut};

use super::batch::{BatchHeader, HEADER_LEN};
use super::record::{RecordError, RecordReader};

/// A batch whose header and records are valid and follow the topic's settings. With
/// [`super::Validation::Header`] only the header is known to be valid.
///
/// The log sets base offset and leader epoch with [`Self::header_mut`]; the CRC covers neither.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidBatch {
    header: BatchHeader,
    body: Bytes,
}

impl ValidBatch {
    /// A batch that needs no validation, because this process built it.
    pub fn trusted(header: BatchHeader, body: Bytes) -> Self {
        Self { header, body }
    }

    /// A batch that needs no validation, because it was read from a log. `None` if `batch` is not exactly one batch.
    pub fn from_trusted_bytes(mut batch: Bytes) -> Option<Self> {
        let header = BatchHeader::read(&batch)?;
        if header.size() != Some(batch.len()) {
            return None;
        }
        Some(Self {
            header,
            body: batch.split_off(HEADER_LEN),
        })
    }

    /// The header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The header, for setting base offset and leader epoch.
    pub fn header_mut(&mut self) -> &mut BatchHeader {
        &mut self.header
    }

    /// The batch after the header: the records, which may be compressed.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Size of the whole batch in bytes.
    pub fn size(&self) -> usize {
        HEADER_LEN + self.body.len()
    }

    /// A copy of the whole batch.
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(self.size());
        bytes.extend_from_slice(self.header.as_bytes());
        bytes.extend_from_slice(&self.body);
        bytes.freeze()
    }

    /// Read the records. At most `max_content` bytes are decompressed.
    pub fn records(&self, max_content: usize) -> Result<RecordReader<'_>, RecordError> {
        RecordReader::new(&self.header, &self.body, max_content)
    }
}
