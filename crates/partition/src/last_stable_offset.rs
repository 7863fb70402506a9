//! How far consumers read: with `read_uncommitted` up to the high watermark, with `read_committed` up to the last
//! stable offset, which is the first offset of the oldest open transaction.

use std::sync::atomic::Ordering;

use ottla_protocol::ids::Offset;

use super::Partition;

/// Isolation level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset, so that records of open transactions are not visible.
    ReadCommitted,
}

impl Isolation {
    /// Convert from the protocol's value: 1 is read_committed.
    pub fn from_wire(level: i8) -> Self {
        if level == 1 {
            Self::ReadCommitted
        } else {
            Self::ReadUncommitted
        }
    }
}

/// Offsets of a partition for a response. They are read one after the other, not as an atomic snapshot, but are
/// always in order: log start <= last stable offset <= high watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionOffsets {
    /// Log start offset.
    pub log_start: Offset,
    /// High watermark.
    pub high_watermark: Offset,
    /// Last stable offset.
    pub last_stable: Offset,
}

impl PartitionOffsets {
    /// The offset that a consumer with this isolation level can read up to.
    pub fn end_for(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
        }
    }

    /// The offsets for a consumer that sees nothing from offset `end` on.
    pub(super) fn up_to(self, end: Offset) -> Self {
        // The records below the log start offset may have been deleted before `end` was reached.
        let end = end.max(self.log_start);
        Self {
            high_watermark: self.high_watermark.min(end),
            last_stable: self.last_stable.min(end),
            ..self
        }
    }
}

impl Partition {
    /// The current offsets. Consumers of a topic with a delay see [`Self::visible`] instead.
    pub fn offsets(&self) -> PartitionOffsets {
        let high_watermark = Offset(self.high_watermark.load(Ordering::Acquire));
        let last_stable = self
            .reader()
            .first_unstable_offset()
            .map_or(high_watermark, |open| open.min(high_watermark));
        let log_start = self.reader().log_start_offset();
        PartitionOffsets {
            log_start,
            // More records may have been committed and deleted since the high watermark was read.
            high_watermark: high_watermark.max(log_start),
            // The first records of an open transaction may have been deleted.
            last_stable: last_stable.max(log_start),
        }
    }
}
