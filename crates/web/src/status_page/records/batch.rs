//! Decodes a stored batch of any format, which may be damaged or expand without end. No I/O.

use ottla_protocol::record::{BatchHeader, Record, RecordError, StoredRecords, ValidBatch};

/// Maximum size of a batch, as it is stored and when it is decompressed, bytes.
pub(super) const MAX_BATCH: usize = 64 << 20;
/// What a record counts as besides its key, value and headers, bytes.
const RECORD_WORK: usize = 16;

/// How the decoding of a batch has ended.
#[derive(Debug)]
pub(super) struct Decoded {
    /// The first offset of the batch. A compressed message of format v0 or v1 does not have it in its header.
    pub(super) first: i64,
    /// The offset after the last record that was passed on, or `first`.
    pub(super) next: i64,
    /// Why the records from `next` on cannot be read.
    pub(super) error: Option<String>,
    /// Bytes of the records.
    pub(super) work: usize,
}

/// Gets offset, timestamp and content of a record.
pub(super) type ConsoleUser<'a> = &'a mut dyn FnMut(i64, i64, &Record<'_>);

/// Pass the records to `each`, by ascending offsets. `bytes` is the whole batch, unless it is too large.
pub(super) fn decode(header: &BatchHeader, bytes: &[u8], each: ConsoleUser<'_>) -> Decoded {
    let mut decoded = Decoded {
        first: header.base_offset().0,
        next: header.base_offset().0,
        error: None,
        work: 0,
    };
    decoded.error = if header.stored_size().is_some_and(|size| size > MAX_BATCH) {
        Some(too_large())
    } else if !header.matches_crc(bytes) {
        Some("the batch is damaged: its checksum is wrong".to_owned())
    } else {
        match decoded.read(header, bytes, each) {
            Ok(()) => None,
            Err(RecordError::TooLarge(_)) => {
                decoded.work = MAX_BATCH;
                Some(too_large())
            }
            Err(error) => Some(error.to_string()),
        }
    };
    decoded
}

fn too_large() -> String {
    format!(
        "the batch has more than {} MiB, the limit of this page; ottla consume reads it",
        MAX_BATCH >> 20
    )
}

impl Decoded {
    fn read(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        each: ConsoleUser<'_>,
    ) -> Result<(), RecordError> {
        let batch = ValidBatch::from_stored(*header, &bytes.to_vec().into())?;
        let (header, body) = (batch.header(), batch.body());
        (self.first, self.next) = (header.base_offset().0, header.base_offset().0);
        let mut records = StoredRecords::new(header, body, MAX_BATCH)?;
        while let Some((offset, record)) = records.next()? {
            self.work += size(&record) + RECORD_WORK * (1 + record.headers.len());
            each(offset.0, header.timestamp_of(&record).0, &record);
            self.next = offset.plus(1).0;
        }
        Ok(())
    }
}

/// Bytes in key, value and headers.
pub(super) fn size(record: &Record<'_>) -> usize {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.map(|(key, value)| key.len() + len(value));
    len(record.key) + len(record.value) + headers.sum::<usize>()
}
