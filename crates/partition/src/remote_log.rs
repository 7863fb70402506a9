//! The records of a partition that are only in the remote tier: those from the log start offset to the local start offset.
//!
//! A read tries the local log first, and comes here when that fails. So a partition that is not tiered pays nothing.

use std::io;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::ValidBatch;
use ottla_runtime::computation::spawn;
use ottla_storage::fs::Source;
use ottla_storage::{AppendOrigin, Expiry, LogSlice, ReadError, TimestampMatch};
use ottla_tiering::reader::{ReadRequest, RemoteRead};
use ottla_tiering::{PartitionId, Policy, Tier};
use tokio::sync::oneshot;

use super::delayed_fetch::{FetchParams, FetchedRecords};
use super::{Commit, Flush, Isolation, NotAppended, Partition, Produced};
use crate::error_code;

/// The tier of a broker, and what it does with a topic.
#[derive(Clone, Debug)]
pub struct RemoteRules {
    pub(crate) tier: Arc<Tier>,
    pub policy: Policy,
    /// `remote.fetch.max.wait.ms`
    pub fetch_wait: Duration,
    /// `remote.list.offsets.request.timeout.ms`
    pub(crate) search_limit: Duration,
}

/// A download has ended, so the requests that wait for the partition read again.
impl Wake for Partition {
    fn wake(self: Arc<Self>) {
        self.waiters.wake_all();
    }
}

impl Partition {
    /// The partition as the tier knows it.
    pub fn remote_id(&self) -> PartitionId {
        PartitionId {
            topic: self.topic_id,
            index: self.id.partition,
        }
    }

    /// The tier, if the topic uses it.
    pub fn tier(&self) -> Option<Arc<Tier>> {
        self.rules().tier().cloned()
    }

    /// Whether the record at `offset` is only in the tier.
    pub fn is_remote(&self, offset: Offset) -> bool {
        let reader = self.reader();
        // In this order, an offset that the log start passes meanwhile does not count.
        offset < reader.local_start_offset() && offset >= reader.log_start_offset()
    }

    /// As [`Self::fetch`], from the tier. Without records, it may say when to read again; otherwise the partition's waiters
    /// are woken.
    pub async fn fetch_remote(
        self: &Arc<Self>,
        params: FetchParams,
    ) -> Result<(FetchedRecords, Option<Duration>), ReadError> {
        let waker = Waker::from(Arc::clone(self));
        let read = self.without_blocking(move |partition, source| {
            let found = match partition.read_remote(params, source, &waker)? {
                RemoteRead::Found(found) => found,
                RemoteRead::Nothing => return Ok((FetchedRecords::default(), None)),
                RemoteRead::Pending(retry) => return Ok((FetchedRecords::default(), retry)),
                RemoteRead::Local(from) => {
                    return match partition.look_up(FetchParams { from, ..params }, source) {
                        Err(_) if partition.is_remote(from) => {
                            Ok((FetchedRecords::default(), Some(Duration::ZERO)))
                        }
                        read => Ok((read?, None)),
                    };
                }
            };
            let aborted = (found.aborted.iter()).map(|one| (one.producer_id, one.first_offset));
            let records = FetchedRecords {
                ranges: found.chunks.resolve(&found.slice.ranges),
                len: found.slice.len,
                aborted: (params.isolation == Isolation::ReadCommitted).then(|| aborted.collect()),
            };
            Ok((records, None))
        });
        read.await
    }

    /// Find batches in the cache of the tier.
    pub(super) fn read_remote(
        &self,
        params: FetchParams,
        source: Source,
        waker: &Waker,
    ) -> Result<RemoteRead, ReadError> {
        (self.required_tier()?).read(self.reader(), &self.request(params), source, waker)
    }

    /// As [`Self::read`], on a thread that may wait for the store.
    pub(super) fn read_remote_directly(&self, params: FetchParams) -> Result<LogSlice, ReadError> {
        (self.required_tier()?).read_directly(self.reader(), &self.request(params))
    }

    fn required_tier(&self) -> io::Result<Arc<Tier>> {
        (self.tier()).ok_or_else(|| io::Error::other("tiered storage is being turned on or off"))
    }

    fn request(&self, params: FetchParams) -> ReadRequest {
        ReadRequest {
            partition: self.remote_id(),
            from: params.from,
            below: params.below,
            max_bytes: params.max_bytes,
            whole_first_batch: params.whole_first_batch,
            is_read_committed: params.isolation == Isolation::ReadCommitted,
        }
    }

    /// Find the first record of both tiers with timestamp `at` or later. `None` if the topic is not tiered.
    pub async fn search_tiers(
        &self,
        at: Timestamp,
        below: Offset,
    ) -> Option<Result<Option<TimestampMatch>, ResponseError>> {
        let remote = self.rules().remote.clone();
        let RemoteRules {
            tier, search_limit, ..
        } = remote.filter(|remote| remote.policy.is_tiered)?;
        let (id, reader) = (self.remote_id(), self.shared_reader());
        let (done, found) = oneshot::channel();
        let is_local = !self.is_remote(reader.log_start_offset());
        let searching = Arc::clone(&tier);
        let search = move || {
            // The request may have timed out while this was queued.
            if !done.is_closed() {
                drop(done.send(searching.offset_for_timestamp(id, &reader, at, below)));
            }
        };
        // If too many searches are waiting, this one is dropped, and times out at once.
        match is_local {
            true => drop(spawn::blocking(search)),
            false => _ = tier.submit(Box::new(search)),
        }
        Some(match tokio::time::timeout(search_limit, found).await {
            Ok(Ok(found)) => found.map_err(|error| error_code::for_read_error(&error)),
            _ => Err(ResponseError::RequestTimedOut),
        })
    }

    /// The first offset that is not in the tier; `None` if no offset is, or the topic is not tiered.
    pub fn copied_until(&self) -> Result<Option<Offset>, ReadError> {
        let tier = self.tier();
        tier.map_or(Ok(None), |tier| {
            tier.copied_until(self.remote_id(), self.reader())
        })
    }

    /// The time of the record at `offset`, without a download: for one in the tier, that of the newest in its segment.
    pub fn timestamp_at(&self, offset: Offset) -> Result<Option<Timestamp>, ReadError> {
        if !self.is_remote(offset) {
            return self.reader().timestamp_at(offset);
        }
        let at = (self.required_tier()?).max_timestamp_at(self.remote_id(), self.reader(), offset);
        Ok(Some(at.unwrap_or(Timestamp::NONE)))
    }

    /// Apply what the tier has found to have expired.
    pub fn expire_tiered(&self, expiry: Expiry, now: Timestamp) -> io::Result<()> {
        self.apply_expiry(expiry, now).map_err(io::Error::other)?;
        self.waiters.wake_all();
        Ok(())
    }

    /// Append a batch of the tier's metadata, which is committed only once it is on disk. It may use the disk's reserve,
    /// because copies and deletions are how a full disk gets space again.
    pub fn append_remote_metadata(
        &self,
        batch: ValidBatch,
        now: Timestamp,
    ) -> Result<Produced, NotAppended> {
        let commit = Commit {
            acks_all: true,
            flush: Flush::Yes,
        };
        self.append_if(
            batch,
            AppendOrigin::Coordinator,
            commit,
            None,
            now,
            |_, _| Ok(()),
        )
    }
}
