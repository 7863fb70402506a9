//! The reassignments of the last day, so that healing does not work against them. They are read from the metadata log, so
//! a controller that has just started knows them too.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use ottla_metadata::raft_batch::{Content, decode, take_first};
use ottla_metadata::record::MetadataRecord;
use ottla_protocol::ids::{BrokerId, Offset, Timestamp};

use super::PartitionId;
use crate::raft_log::CommittedLog;

/// For this long, a full disk keeps a replica that a reassignment has put there.
const MEMORY: Duration = Duration::from_secs(24 * 3600);
const READ_BYTES: u32 = 1 << 20;

/// Times are readings of the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The offset of the next record to read.
    next: Offset,
    /// The brokers that each running move takes its partition from.
    leaving: HashMap<PartitionId, Vec<BrokerId>>,
    /// Until when a replica stays, because it was moved to its broker, or its move from there was cancelled.
    kept_until: HashMap<(PartitionId, BrokerId), Duration>,
    /// When a move away from a broker was last cancelled.
    cancelled_at: HashMap<BrokerId, Duration>,
    /// When the replicas of a partition have last changed.
    moved_at: Duration,
}

impl History {
    /// Reads the new records below `end`. It may wait for the disk.
    pub(crate) fn read(
        &mut self,
        log: &CommittedLog,
        end: Offset,
        date: Timestamp,
        now: Duration,
    ) -> io::Result<()> {
        self.kept_until.retain(|_, until| now < *until);
        self.next = self.next.max(log.start_offset());
        while self.next < end {
            let mut batches = log.read(self.next, end, READ_BYTES)?;
            if batches.is_empty() {
                break;
            }
            while let Some((header, body)) = take_first(&mut batches).map_err(io::Error::other)? {
                let age_ms = date.0.saturating_sub(header.max_timestamp().0);
                let age = Duration::from_millis(u64::try_from(age_ms).unwrap_or(0));
                if age < MEMORY
                    && let Content::Metadata(records) =
                        decode(&header, &body).map_err(io::Error::other)?
                {
                    records.iter().for_each(|it| self.replay(it, age, now));
                }
                self.next = header.next_offset();
            }
        }
        Ok(())
    }

    /// Notes a record that was written `age` ago.
    pub(crate) fn replay(&mut self, record: &MetadataRecord, age: Duration, now: Duration) {
        let MetadataRecord::PartitionChange(change) = record else {
            return;
        };
        let id = (change.topic_id, change.partition_id);
        if change.replicas.is_some() {
            self.moved_at = self.moved_at.max(now.saturating_sub(age));
        }
        let until = now + MEMORY.saturating_sub(age);
        for broker in change.adding_replicas.iter().flatten() {
            self.kept_until.insert((id, *broker), until);
        }
        let Some(leaving) = &change.removing_replicas else {
            return;
        };
        for broker in self.leaving.remove(&id).unwrap_or_default() {
            let is_replica = change
                .replicas
                .as_ref()
                .is_none_or(|it| it.contains(&broker));
            if is_replica && !leaving.contains(&broker) {
                self.kept_until.insert((id, broker), until);
                self.cancelled_at
                    .extend(now.checked_sub(age).map(|at| (broker, at)));
            }
        }
        if !leaving.is_empty() {
            self.leaving.insert(id, leaving.clone());
        }
    }

    /// Whether somebody has lately decided that this broker is to have the partition.
    pub(super) fn is_placed(&self, partition: PartitionId, broker: BrokerId) -> bool {
        self.kept_until.contains_key(&(partition, broker))
    }

    pub(super) fn moved_at(&self) -> Duration {
        self.moved_at
    }

    pub(super) fn cancelled_at(&self, broker: BrokerId) -> Option<Duration> {
        self.cancelled_at.get(&broker).copied()
    }
}
