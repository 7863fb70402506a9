//! Looks up the partitions of a cold fetch concurrently.
//!
//! Finding the records of a cold partition takes a few small reads of its index and of batch headers. One partition after
//! the other, the disk would mostly be idle. So once a lookup has waited for the disk, those of the following partitions
//! are made in advance, several at a time. The fetch then repeats them with all its checks, from the page cache.
//!
//! With `read_committed`, the check for aborted transactions then loads the batches of the response. That too is done in
//! advance and beside the lookups, so that the small reads and the large ones fill each other's gaps.
//!
//! This goes on a little beyond the size of the response, to find what the next one will begin with.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use ottla_partition::delayed_fetch::FetchParams;
use ottla_partition::{Isolation, Partition};
use ottla_protocol::ids::Offset;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_storage::read::FileRange;
use tokio::sync::Semaphore;

/// Lookups that one fetch makes at a time.
const CONCURRENCY: u32 = 8;
/// Checks for aborted transactions that one fetch makes at a time. Each reads up to 1 MiB at once, and the writes of
/// producers wait in the same queue.
const CONCURRENT_CHECKS: usize = 2;
/// Bytes, and ranges, that are looked up beyond the response.
const BYTES_BEYOND: u64 = 12 << 20;
const RANGES_BEYOND: usize = 128;

/// Lookups of all fetches, each of which takes a thread. A fetch that gets no permits does without.
static PERMITS: Semaphore = Semaphore::const_new(4 * CONCURRENCY as usize);

/// The lookup of one partition.
pub(super) struct Lookup {
    /// The position of the partition in the request.
    position: usize,
    partition: Arc<Partition>,
    params: FetchParams,
}

impl Lookup {
    /// `None` if the partition has nothing to return.
    pub(super) fn new(
        position: usize,
        partition: &Arc<Partition>,
        wanted: &FetchPartition,
        isolation: Isolation,
        max_bytes: u32,
    ) -> Option<Self> {
        let params = FetchParams {
            from: Offset(wanted.fetch_offset),
            below: partition.offsets().end_for(isolation),
            isolation,
            max_bytes: max_bytes.min(u32::try_from(wanted.partition_max_bytes).ok()?),
            whole_first_batch: false,
        };
        (params.from < params.below).then(|| Self {
            position,
            partition: Arc::clone(partition),
            params,
        })
    }

    /// Find the records, without the check for aborted transactions. Errors are left to the fetch.
    async fn run(self) -> (Self, Vec<FileRange>) {
        let params = FetchParams {
            isolation: Isolation::ReadUncommitted,
            ..self.params
        };
        let records = self.partition.fetch(params).await;
        (self, records.unwrap_or_default().ranges)
    }

    /// Check the records that fit into `room` for aborted transactions, if the consumer needs that.
    async fn check(&self, room: u64) {
        let max_bytes = u64::from(self.params.max_bytes).min(room) as u32;
        if self.params.isolation == Isolation::ReadCommitted && max_bytes > 0 {
            let params = FetchParams {
                max_bytes,
                ..self.params
            };
            let _left_to_the_fetch = self.partition.fetch(params).await;
        }
    }
}

/// What the lookups have found.
pub(super) struct LookAhead {
    /// Empty ranges at the positions where the next fetch will probably read. The response begins with them, which tells
    /// the connection what to read ahead.
    pub(super) upcoming: Vec<FileRange>,
    /// The position in the request from which on no lookups were made, because far more was found than fits.
    stopped_at: Option<usize>,
}

impl LookAhead {
    /// Make `lookups` for a response that ends with `last` so far, and has `room` bytes left.
    pub(super) async fn run(last: &FileRange, lookups: Vec<Lookup>, room: u64) -> Self {
        let mut found = Self {
            upcoming: vec![FileRange {
                position: last.position + u64::from(last.len),
                len: 0,
                ..last.clone()
            }],
            stopped_at: None,
        };
        let Ok(_permits) = PERMITS.try_acquire_many(CONCURRENCY) else {
            return found;
        };
        let runs = Vec::from_iter(lookups.into_iter().map(Lookup::run));
        let mut room_left = room;
        let check = move |(lookup, ranges): (Lookup, Vec<FileRange>)| {
            let room = room_left;
            room_left = room.saturating_sub(ranges.iter().map(|it| u64::from(it.len)).sum());
            async move {
                lookup.check(room).await;
                (lookup.position, ranges)
            }
        };
        let looked_up = stream::iter(runs).buffered(CONCURRENCY as usize);
        let mut results = looked_up.map(check).buffered(CONCURRENT_CHECKS);
        let mut bytes = 0;
        while let Some((position, ranges)) = results.next().await {
            for range in ranges {
                bytes += u64::from(range.len);
                if bytes > room {
                    found.upcoming.push(FileRange { len: 0, ..range });
                }
            }
            if bytes >= room + BYTES_BEYOND || found.upcoming.len() >= RANGES_BEYOND {
                found.stopped_at = Some(position + 1);
                break;
            }
        }
        found
    }

    /// Whether the lookups have stopped before the partition at this position of the request.
    pub(super) fn has_stopped_before(&self, position: usize) -> bool {
        self.stopped_at.is_some_and(|first| position >= first)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_protocol::ids::{PartitionIndex, Timestamp, TopicId, TopicPartition};
    use ottla_storage::fs::Source;
    use ottla_storage::fs::crash::CrashFs;
    use ottla_storage::{Disposition, Fs, LogConfig, LogDir, LogManager};

    use super::*;
    use ottla_config::{BrokerConfig, TopicConfig};
    use ottla_partition::disk_space::DiskSpace;
    use ottla_partition::flusher::Flusher;
    use ottla_partition::testing::batch;
    use ottla_partition::topic_rules::TopicRules;
    use ottla_runtime::clock::SystemClock;

    const NOW: Timestamp = Timestamp(0);

    /// Start a broker's logs, with twenty partitions.
    fn start(fs: &Arc<dyn Fs>) -> (LogManager, Vec<Arc<Partition>>) {
        let dir = LogDir::open(Arc::clone(fs), Path::new("/data")).unwrap();
        let decide = |_: &TopicPartition, id| Disposition::Open(LogConfig::default(), id);
        let (logs, _) = LogManager::open(Arc::clone(fs), vec![dir], &decide, 1, NOW).unwrap();
        let rules = Arc::new(TopicRules::new(
            &TopicConfig::default(),
            &BrokerConfig::default(),
        ));
        let flusher = Arc::new(Flusher::start(1, 1, Arc::new(SystemClock)).unwrap());
        let partitions = Vec::from_iter((0..20).map(|index| {
            let id = TopicPartition {
                topic: "t".to_owned(),
                partition: PartitionIndex(index),
            };
            let log = logs.create(&id, None, LogConfig::default(), NOW).unwrap();
            let space = Arc::new(DiskSpace::new(0, u64::MAX));
            Partition::new(
                id,
                TopicId::METADATA,
                log,
                rules.clone(),
                flusher.clone(),
                space,
            )
            .led()
        }));
        (logs, partitions)
    }

    #[tokio::test]
    async fn the_partitions_of_the_response_are_checked_in_advance_and_no_others() {
        for (isolation, expected) in [
            (Isolation::ReadCommitted, 12),
            (Isolation::ReadUncommitted, 0),
        ] {
            let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
            let (logs, partitions) = start(&fs);
            for partition in partitions {
                partition.produce(batch(), None, false, NOW).unwrap();
            }
            logs.close(0).unwrap();
            drop(logs);

            let (_logs, partitions) = start(&fs);
            let slice = |it: &Partition| {
                it.reader()
                    .read(Offset(0), Offset(1), 1 << 20, true)
                    .unwrap()
            };
            let wanted = FetchPartition::default().with_partition_max_bytes(1 << 20);
            let lookups = (partitions.iter().enumerate()).filter_map(|(at, partition)| {
                Lookup::new(at, partition, &wanted, isolation, 1 << 20)
            });
            let last = slice(&partitions[0]).ranges.remove(0);
            LookAhead::run(&last, lookups.collect(), 12 * u64::from(last.len)).await;

            let needs_no_disk = Vec::from_iter(partitions.iter().map(|it| {
                (it.reader()
                    .aborted_transactions_via(Source::PageCache, &slice(it)))
                .is_ok()
            }));
            assert_eq!(
                needs_no_disk,
                Vec::from_iter((0..20).map(|at| at < expected))
            );
        }
    }
}
