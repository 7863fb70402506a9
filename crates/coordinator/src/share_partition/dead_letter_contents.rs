//! Reads the keys and values of the records that a group has given up, for their dead letters
//! (`ShareGroupDLQRecordFetcher`).

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_partition::{Isolation, Partition};
use ottla_protocol::ids::Offset;
use ottla_protocol::record::{BatchHeader, RecordError, StoredRecords};
use ottla_storage::fs::Source;

use super::dead_letters::{Contents, DeadLetters};
use crate::loader::{LoadError, batches, read_range};

/// Bytes per read, and of keys and values in memory; a larger batch is read whole.
const READ_BYTES: u32 = 1024 * 1024;

impl Contents {
    /// Read the records of these dead letters from offset `from` on, as many as fit into memory at once. Blocks on disk reads.
    pub(super) fn read(
        partition: &Partition,
        letters: &[DeadLetters],
        from: i64,
        max_content: usize,
    ) -> Result<Self, LoadError> {
        let last = letters.last().map_or(-1, |letters| letters.last);
        let mut contents = Self {
            records: BTreeMap::new(),
            end: from.max(partition.offsets().log_start.0),
        };
        let mut bytes = 0;
        'read: while contents.end <= last {
            let next = Offset(contents.end);
            let slice = partition.read(
                next,
                Isolation::ReadUncommitted,
                READ_BYTES,
                true,
                Source::Disk,
            );
            let slice = slice.inspect_err(|error| _ = partition.report_damage(next, error))?;
            if slice.len == 0 {
                break;
            }
            for range in &slice.ranges {
                let read =
                    read_range(range).inspect_err(|_| partition.suspect(Offset(contents.end)));
                for batch in batches(read?) {
                    let batch = batch.inspect_err(|_| partition.suspect(Offset(contents.end)));
                    let (header, body) = match batch {
                        Err(error @ LoadError::Batch { offset, .. }) => {
                            ottla_runtime::warn!(partition = %partition.id, %offset, %error, "dead letters have no keys and values of a corrupt batch");
                            contents.end = offset.0.max(contents.end) + 1;
                            continue 'read;
                        }
                        batch => batch?,
                    };
                    if bytes >= READ_BYTES as usize {
                        contents.end = header.base_offset().0;
                        return Ok(contents);
                    }
                    // The slice's next offset may be within a compressed message of format v0 or v1.
                    contents.end = header.next_offset().0;
                    match contents.copy(&header, &body, letters, max_content) {
                        Ok(copied) => bytes += copied,
                        Err(error) => {
                            let offset = header.base_offset().0;
                            contents.records.retain(|at, _| *at < offset);
                            ottla_runtime::warn!(partition = %partition.id, offset, %error, "dead letters have no keys and values of a corrupt batch");
                        }
                    }
                }
            }
        }
        contents.end = i64::MAX;
        Ok(contents)
    }

    /// Copy the records of a batch that have dead letters. Returns the size of their keys and values.
    fn copy(
        &mut self,
        header: &BatchHeader,
        body: &[u8],
        letters: &[DeadLetters],
        max_content: usize,
    ) -> Result<usize, RecordError> {
        let is_wanted = |offset: i64| {
            let at = letters.partition_point(|letters| letters.last < offset);
            letters
                .get(at)
                .is_some_and(|letters| letters.first <= offset)
        };
        let mut copied = 0;
        let mut records = StoredRecords::new(header, body, max_content)?;
        while let Some((Offset(offset), record)) = records.next()? {
            if is_wanted(offset) && !header.is_control() {
                let copy = |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice);
                let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
                copied += len(record.key) + len(record.value);
                self.records
                    .insert(offset, (copy(record.key), copy(record.value)));
            }
        }
        Ok(copied)
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::compression::{Codec, Compression};
    use ottla_protocol::ids::{LeaderEpoch, PartitionIndex, Timestamp};

    use super::*;
    use crate::share_partition::dead_letters::Cause;
    use ottla_partition::testing::{Node, batch};

    /// A message of format v0 without a key.
    fn message(offset: i64, codec: Compression, value: &[u8]) -> Vec<u8> {
        let length = |bytes: usize| (bytes as i32).to_be_bytes();
        let body = [
            &[0, codec.id()][..],
            &[0xff; 4],
            &length(value.len()),
            value,
        ]
        .concat();
        let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &body) as u32;
        let offset = offset.to_be_bytes();
        [
            &offset[..],
            &length(4 + body.len()),
            &crc.to_be_bytes(),
            &body,
        ]
        .concat()
    }

    #[tokio::test]
    async fn old_messages_are_read_and_an_unreadable_wrapper_is_passed_over() {
        let plain = |offset: i64| message(offset, Compression::None, &[offset as u8]);
        let (inner, mut compressed) = ([plain(1), plain(2), plain(3)].concat(), Vec::new());
        let gzip = Codec::from(Compression::Gzip);
        gzip.compress(&inner, &mut compressed).unwrap();
        let log = [
            plain(0),
            message(3, Compression::Gzip, &compressed),
            message(5, Compression::Gzip, b"not gzip"),
            plain(6),
        ];
        let mut node = Node::new();
        node.create_topic("t", 1);
        let topic = node.partitions.topic("t").unwrap();
        let partition = topic.partition(PartitionIndex(0)).unwrap();
        let (log, now) = (log.concat(), Timestamp(0));
        let appended = (partition.log().lock()).append_as_follower(&log, LeaderEpoch(0), now);
        assert_eq!(appended.unwrap(), log.len());
        // This moves the high watermark.
        partition.produce(batch(), None, false, now).unwrap();

        let letters = [(0, 0), (2, 6)].map(|(first, last)| DeadLetters {
            first,
            last,
            deliveries: 1,
            cause: Cause::Rejected,
        });
        let contents = Contents::read(partition, &letters, 0, 1 << 20).unwrap();
        assert_eq!(contents.end, i64::MAX);
        let values = (0..7).filter_map(|offset| contents.key_and_value(offset).1);
        assert_eq!(values.collect::<Vec<_>>(), [[0], [2], [3], [6]]);
    }
}
