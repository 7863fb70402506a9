//! Looks up the partitions of a cold fetch concurrently.
//!
//! Finding the records of a cold partition takes a few small reads of its index and of batch headers. One partition after
//! the other, the disk would mostly be idle. So once a lookup has waited for the disk, those of the following partitions
//! are made in advance, several at a time. The fetch then repeats them with all its checks, from the page cache.
//!
//! This goes on a little beyond the size of the response, to find what the next one will begin with.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use ottla_protocol::ids::Offset;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_storage::read::FileRange;
use tokio::sync::Semaphore;

use crate::partition::delayed_fetch::FetchParams;
use crate::partition::{Isolation, Partition};

/// Lookups that one fetch makes at a time.
const CONCURRENCY: u32 = 8;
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
            // The check for aborted transactions reads whole batches. Several of those would fill the queue of the disk.
            isolation: Isolation::ReadUncommitted,
            max_bytes: max_bytes.min(u32::try_from(wanted.partition_max_bytes).ok()?),
            whole_first_batch: false,
        };
        (params.from < params.below).then(|| Self {
            position,
            partition: Arc::clone(partition),
            params,
        })
    }

    /// Errors are left to the fetch.
    async fn run(self) -> (usize, Vec<FileRange>) {
        let records = self.partition.fetch(self.params).await;
        (self.position, records.unwrap_or_default().ranges)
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
        let mut results = stream::iter(runs).buffered(CONCURRENCY as usize);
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
