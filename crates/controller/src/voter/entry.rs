//! An entry of the Raft log: batches for the metadata log, and the state of that log on which they were decided.
//!
//! ```text
//! version: u8 = 0, epoch: i32, end offset: i64, batches with their final offsets and epochs
//! ```

use bytes::{Buf, BufMut, Bytes};
use ottla_metadata::raft_batch;
use ottla_metadata::raft_batch::{Content, DecodeBatchError};
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::record::ValidBatch;
use ottla_protocol::record::batch::{BatchHeader, HEADER_LEN};

const VERSION: u8 = 0;

/// The end of a metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The epoch of its last record.
    pub epoch: LeaderEpoch,
    /// The offset of its next record.
    pub offset: Offset,
}

/// A decoded entry.
#[derive(Debug)]
pub(super) struct Entry {
    /// It takes effect only on a log that ends here.
    pub(super) expected: LogEnd,
    pub(super) batches: Vec<(ValidBatch, Content)>,
}

/// Why an entry cannot be applied.
#[derive(Debug, thiserror::Error)]
pub(super) enum EntryError {
    #[error("an entry has version {0}, of a later release: upgrade this node")]
    Version(u8),
    #[error("an entry is cut short, or its batches do not follow each other")]
    Malformed,
    #[error("an entry cannot be read, perhaps because a later release has written it: {0}")]
    Batch(#[from] DecodeBatchError),
}

impl Entry {
    /// The entry that appends `batches` in `epoch` to a log that ends at `expected`.
    pub(super) fn encode(expected: LogEnd, epoch: LeaderEpoch, batches: Vec<ValidBatch>) -> Bytes {
        let mut out = vec![VERSION];
        out.put_i32(expected.epoch.0);
        out.put_i64(expected.offset.0);
        let mut next = expected.offset;
        for mut batch in batches {
            let header = batch.header_mut();
            header.set_base_offset(next);
            header.set_leader_epoch(epoch);
            next = header.next_offset();
            out.extend_from_slice(batch.header().as_bytes());
            out.extend_from_slice(batch.body());
        }
        out.into()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Result<Self, EntryError> {
        match bytes.try_get_u8() {
            Ok(VERSION) => {}
            Ok(version) => return Err(EntryError::Version(version)),
            Err(_) => return Err(EntryError::Malformed),
        }
        let (Ok(epoch), Ok(offset @ 0..MAX_OFFSET)) = (bytes.try_get_i32(), bytes.try_get_i64())
        else {
            return Err(EntryError::Malformed);
        };
        let expected = LogEnd {
            epoch: LeaderEpoch(epoch),
            offset: Offset(offset),
        };
        let (mut end, mut batches) = (expected, Vec::new());
        while !bytes.is_empty() {
            let header = BatchHeader::read(&bytes).ok_or(EntryError::Malformed)?;
            let size = header.size().filter(|size| *size <= bytes.len());
            let size = size.ok_or(EntryError::Malformed)?;
            if header.base_offset() != end.offset || header.leader_epoch() < end.epoch {
                return Err(EntryError::Malformed);
            }
            let body = bytes.split_to(size).slice(HEADER_LEN..);
            let content = raft_batch::decode(&header, &body)?;
            (end.epoch, end.offset) = (header.leader_epoch(), header.next_offset());
            batches.push((ValidBatch::trusted(header, body), content));
        }
        Ok(Self { expected, batches })
    }
}

/// Leaves room for the offsets of any batches.
const MAX_OFFSET: i64 = i64::MAX / 2;
