//! The records of a stored batch, which nobody may have checked ([`super::validate::Validation::Header`]).
//!
//! A record that claims an offset outside of its batch could be taken for a record of another batch: compaction would
//! remove that one. So here the offsets have to increase and to lie within the batch.

use bytes::Bytes;

use super::batch::{BatchHeader, HEADER_LEN};
use super::legacy_record::LegacyBatch;
use super::record::{Record, RecordError, RecordReader};
use super::valid_batch::ValidBatch;
use crate::ids::Offset;

impl ValidBatch {
    /// A stored batch of any format as a batch of the current one. `bytes` is all of it, and `header` is what
    /// [`BatchHeader::read_stored`] has read from it. Only a message of format v0 or v1 is copied.
    ///
    /// # Errors
    /// It is such a message, and is damaged or too large for a batch.
    pub fn from_stored(header: BatchHeader, bytes: &Bytes) -> Result<Self, RecordError> {
        let skipped = if header.is_legacy() {
            0
        } else {
            HEADER_LEN.min(bytes.len())
        };
        Self::from_body(header, bytes.slice(skipped..))
    }

    /// As [`Self::from_stored`], with the bytes after the header. Those of an old message are the whole message.
    ///
    /// # Errors
    /// An old message cannot be read.
    pub fn from_body(header: BatchHeader, body: Bytes) -> Result<Self, RecordError> {
        match header.is_legacy() {
            true => LegacyBatch::parse(&body)?.up_convert(),
            false => Ok(Self::trusted(header, body)),
        }
    }
}

/// Reads records with their offsets: `while let Some((offset, record)) = records.next()? { .. }`.
pub struct StoredRecords<'a> {
    reader: RecordReader<'a>,
    /// The lowest offset that the next record may have.
    lowest: Offset,
    base: Offset,
    last: Offset,
    read: i32,
}

impl<'a> StoredRecords<'a> {
    /// As [`RecordReader::new`].
    pub fn new(
        header: &BatchHeader,
        body: &'a [u8],
        max_content: usize,
    ) -> Result<Self, RecordError> {
        Ok(Self {
            reader: RecordReader::new(header, body, max_content)?,
            lowest: header.base_offset(),
            base: header.base_offset(),
            last: header.last_offset(),
            read: 0,
        })
    }

    /// Read all records of a batch, only to see that they can be read.
    pub fn check(header: &BatchHeader, body: &[u8], max_content: usize) -> Result<(), RecordError> {
        let mut records = StoredRecords::new(header, body, max_content)?;
        while records.next()?.is_some() {}
        Ok(())
    }

    /// Limit the memory for a record of a compressed batch to `max` bytes; a larger one is an error.
    #[must_use]
    pub fn with_max_record(mut self, max: usize) -> Self {
        self.reader = self.reader.with_max_record(max);
        self
    }

    /// The next record and its offset, or `None` after the last one.
    #[expect(
        clippy::should_implement_trait,
        reason = "a record borrows from the reader, so it is no Iterator"
    )]
    pub fn next(&mut self) -> Result<Option<(Offset, Record<'_>)>, RecordError> {
        let Some(record) = self.reader.next()? else {
            return Ok(None);
        };
        let offset = self.base.plus(record.offset_delta.into());
        if !(self.lowest..=self.last).contains(&offset) {
            return Err(RecordError::Malformed {
                index: self.read,
                reason: "its offset is out of order, or outside of the batch",
            });
        }
        self.lowest = offset.plus(1);
        self.read += 1;
        Ok(Some((offset, record)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Timestamp;
    use crate::record::BatchBuilder;

    #[test]
    fn offsets_may_have_gaps_but_stay_in_order_and_within_the_batch() {
        let is_readable = |deltas: &[i32]| {
            let mut source = BatchBuilder::new();
            source.append(Timestamp(1), None, None);
            let source = source.build().unwrap();
            let mut source = source.records(0).unwrap();
            let record = source.next().unwrap().unwrap();
            let mut odd = BatchBuilder::new();
            for delta in deltas {
                odd.append_record(*delta, Timestamp(1), &record);
            }
            let odd = odd.build().unwrap();
            let mut header = *odd.header().as_bytes();
            header[23..27].copy_from_slice(&5_i32.to_be_bytes());
            let header = BatchHeader::read(&header).unwrap();
            StoredRecords::check(&header, odd.body(), 0).is_ok()
        };
        assert!(is_readable(&[0, 1, 2]) && is_readable(&[1, 5]));
        for wrong in [&[0, 0][..], &[2, 1], &[-1, 0], &[0, 6]] {
            assert!(!is_readable(wrong), "{wrong:?}");
        }
    }
}
