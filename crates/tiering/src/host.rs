//! What the tier needs of the broker. All calls may block.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp, TopicId};
use ottla_storage::retention::RetainedLog;
use ottla_storage::{Expiry, LogManager, PartitionLog};

use crate::owner::Node;
use crate::policy::Policy;
use crate::segment::PartitionId;

/// A source of time.
pub trait Clock: Send + Sync {
    /// Milliseconds since the Unix epoch.
    fn now(&self) -> Timestamp;
    /// Time since a fixed moment; it never decreases.
    fn monotonic(&self) -> Duration;
}

/// The broker.
pub trait Host: MetadataTopic {
    /// The partitions of tiered topics whose logs are open.
    fn tiered_partitions(&self) -> Vec<PartitionId>;
    /// The replica of a partition, if its log is open.
    fn replica(&self, partition: PartitionId) -> Option<Box<dyn Replica>>;
    /// `Some(true)` if a topic exists or is in the trash. `Some(false)` deletes its objects, so it needs evidence that
    /// somebody has deleted the topic. `None` in all other cases, also for an id that the broker has never heard of.
    fn has_topic(&self, topic: TopicId) -> Option<bool>;
    /// Whether the broker has current metadata, and knows neither the topic nor its deletion.
    fn is_unknown(&self, _topic: TopicId) -> bool {
        false
    }
    /// The logs.
    fn logs(&self) -> &LogManager;
    /// Whether the broker must not change the store, because it runs on a backup.
    fn is_read_only(&self) -> bool;
    /// This node.
    fn node(&self) -> Node;
    /// The limits that change while the broker runs.
    fn limits(&self) -> Limits;
}

/// Limits that change while the broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `remote.log.manager.copy.max.bytes.per.second`
    pub copy_rate: u64,
    /// `remote.log.manager.fetch.max.bytes.per.second`
    pub fetch_rate: u64,
    /// The disk with the cache is nearly full.
    pub is_disk_tight: bool,
}

/// The topic `__remote_log_metadata`.
pub trait MetadataTopic: Send + Sync {
    /// Its id and number of partitions, if it exists.
    fn describe(&self) -> Option<(TopicId, usize)>;
    /// Create it, unless it exists.
    fn create(&self) -> io::Result<()>;
    /// Whether this broker leads a partition of it.
    fn leads(&self, partition: usize) -> bool;
    /// Append records with these values. When this returns, they are committed.
    fn append(&self, partition: usize, values: &[Vec<u8>]) -> io::Result<()>;
    /// Read some committed batches from offset `from` on, or from the start if that is later.
    fn read(&self, partition: usize, from: Offset) -> io::Result<Fetched>;
}

/// Batches of the metadata topic.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    /// The batches. The last one may be cut.
    pub batches: Vec<u8>,
    /// The high watermark; that of the start if there is nothing to read.
    pub end: Offset,
}

/// A replica on this broker.
pub trait Replica {
    /// Its log.
    fn log(&self) -> &Arc<PartitionLog>;
    /// The configs of its topic.
    fn policy(&self) -> Policy;
    /// The leader epoch, if this broker leads the partition.
    fn leads_in(&self) -> Option<LeaderEpoch>;
    /// The high watermark.
    fn high_watermark(&self) -> Offset;
    /// The last stable offset.
    fn last_stable_offset(&self) -> Offset;
    /// Consumers can see the records below this offset. The others stay on the local disk.
    fn visible_end(&self) -> io::Result<Offset>;
    /// Advance the log start offset, or roll the active segment.
    fn expire(&self, expiry: Expiry) -> io::Result<()>;
    /// Have the segment with this base offset examined, because it cannot be copied as it is. True if its damage is
    /// known, and no replica has a better copy.
    fn report_damage(&self, _base: Offset) -> bool {
        true
    }
    /// Apply the retention to `records`, which are those of both tiers. By default, expired batches are deleted at once.
    fn apply_retention(&self, records: &dyn RetainedLog) -> io::Result<()> {
        let (reader, limits) = (self.log().reader(), self.policy().retention);
        // Whole segments come first, because they also expire while the store is gone.
        for find in [RetainedLog::first_segment, RetainedLog::first_batch] {
            let start = find(records, &limits).map_err(io::Error::other)?;
            if start > reader.log_start_offset() {
                self.expire(Expiry {
                    start,
                    roll: reader.is_roll_due(start).map_err(io::Error::other)?,
                    looked: false,
                })?;
            }
        }
        Ok(())
    }
}
