//! Valid record batches, and checksums for changed ones. A fuzzer cannot guess a checksum.

use ottla_protocol::compression::Compression;
use ottla_protocol::ids::{ProducerEpoch, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::batch::{CRC_AT, CRC_START, crc32c};
use ottla_protocol::record::{BatchBuilder, BatchHeader};

/// The time of the records in [`valid_batches`].
pub const NOW: Timestamp = Timestamp(1_700_000_000_000);

/// Batches in each codec, with and without a transaction.
pub fn valid_batches() -> Vec<Vec<u8>> {
    let mut batches = Vec::new();
    for codec in (0..).map_while(Compression::from_id) {
        let idempotent = BatchBuilder::new().producer(ProducerId(4), ProducerEpoch(1), Sequence(0));
        for builder in [BatchBuilder::new(), idempotent.transactional()] {
            let mut builder = builder.codec(codec);
            builder.append(NOW, Some(b"key"), Some(&[7; 90]));
            builder.append_with_headers(NOW, Some(b""), None, &[(b"a", Some(b"b")), (b"c", None)]);
            batches.push(builder.build().expect("a batch").to_bytes().to_vec());
        }
    }
    batches
}

/// A copy of `bytes` in which each batch from the position `at` on has the checksum of its content.
pub fn with_checksums(bytes: &[u8], mut at: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    while let Some(header) = bytes.get(at..).and_then(BatchHeader::read)
        && let Some(size) = header.size()
        && let Some(batch) = bytes.get_mut(at..at + size)
    {
        if !header.is_legacy() {
            let crc = crc32c(&batch[CRC_START..]);
            batch[CRC_AT..CRC_START].copy_from_slice(&crc.to_be_bytes());
        }
        at += size;
    }
    bytes
}
