//! Reads stored batches, and waits for more if there are too few (Kafka's `DelayedFetch`).

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::{Offset, ProducerId, Timestamp};
use ottla_runtime::clock::Clock;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::error::ReadError;
use ottla_storage::fs::Source;
use ottla_storage::read::FileRange;
use ottla_telemetry::Telemetry;
use tokio::time::Instant;

use crate::waiters::Wakeup;
use crate::{Isolation, Partition};

/// Which records of a partition to read.
#[derive(Clone, Copy, Debug)]
pub struct FetchParams {
    /// First offset.
    pub from: Offset,
    /// All batches end below this offset.
    pub below: Offset,
    /// Isolation level.
    pub isolation: Isolation,
    /// Maximum number of bytes.
    pub max_bytes: u32,
    /// Return the first batch even if it is larger than `max_bytes`.
    pub whole_first_batch: bool,
}

/// Where the stored batches of one partition are.
#[derive(Default)]
pub struct FetchedRecords {
    /// Ranges of segment files, in order.
    pub ranges: Vec<FileRange>,
    /// Total size in bytes.
    pub len: u32,
    /// Aborted transactions in these batches, by producer id and first offset. `None` for read_uncommitted, and if even
    /// the first batch did not fit (`ReplicaManager.readFromLog`).
    pub aborted: Option<Vec<(ProducerId, Offset)>>,
}

impl Partition {
    /// Find batches: on this thread if all index and header data is in memory, otherwise on a blocking thread.
    ///
    /// # Errors
    /// `from` is below the log start offset or above the log end offset, or the log cannot be read.
    pub async fn fetch(self: &Arc<Self>, params: FetchParams) -> Result<FetchedRecords, ReadError> {
        self.without_blocking(move |partition, source| partition.look_up(params, source))
            .await
    }

    pub(super) fn look_up(
        &self,
        params: FetchParams,
        source: Source,
    ) -> Result<FetchedRecords, ReadError> {
        let FetchParams {
            from,
            below,
            isolation,
            max_bytes,
            whole_first_batch,
        } = params;
        let reader = self.reader();
        let slice = reader.read_via(source, from, below, max_bytes, whole_first_batch)?;
        let aborted = match isolation {
            Isolation::ReadCommitted if !slice.leaves_out_first_batch() => {
                let aborted = reader.aborted_transactions_via(source, &slice)?;
                let aborted = aborted
                    .iter()
                    .map(|one| (one.producer_id, one.first_offset));
                Some(aborted.collect())
            }
            _ => None,
        };
        Ok(FetchedRecords {
            ranges: slice.ranges,
            len: slice.len,
            aborted,
        })
    }
}

/// What one read of a [`DelayedFetch`] has found.
pub trait Found {
    /// Whether it is enough for the response.
    fn is_enough(&self) -> bool;

    /// Whether it is something, so that the next append will probably not make it enough either.
    fn is_something(&self) -> bool;

    /// When the next stored batch comes due.
    fn next_due(&self) -> Option<Timestamp>;

    /// How long to wait even if the client has asked for less, because records are being downloaded.
    fn min_wait(&self) -> Duration {
        Duration::ZERO
    }
}

/// Follows the partitions that change while a fetch waits, so that an append does not make it read all the others again.
pub trait Tally {
    /// Take in the changes since the last call. False only if another read would certainly not be enough.
    fn may_be_enough(&mut self) -> impl Future<Output = bool> + Send;
}

/// Repeats a read until it returns enough.
pub struct DelayedFetch<'a> {
    /// Maximum wait.
    pub max_wait: Duration,
    /// Ends the wait early.
    pub shutdown: &'a Shutdown,
    /// Counts the waiting requests.
    pub telemetry: &'a Telemetry,
    /// Tells when a batch comes due.
    pub clock: &'a dyn Clock,
}

impl DelayedFetch<'_> {
    /// Read; until the result is enough, wait for a change or for the time when the next stored batch comes due, and read
    /// again. `watch` registers a wakeup with the partitions that were read. Returns the last result and the total time
    /// spent waiting.
    /// If `tally` returns one for the latest read, that decides whether a change is worth another read.
    pub async fn run<F: Found, Reading: Future<Output = F>, T: Tally>(
        &self,
        read: impl Fn() -> Reading,
        watch: impl Fn(&F) -> Arc<Wakeup>,
        tally: impl Fn(&F, &Arc<Wakeup>) -> Option<T>,
    ) -> (F, Duration) {
        let found = read().await;
        if found.is_enough() || self.max_wait.max(found.min_wait()).is_zero() {
            return (found, Duration::ZERO);
        }
        // Most requests do not wait, so they need no room for it.
        Box::pin(self.wait(found, read, watch, tally)).await
    }

    async fn wait<F: Found, Reading: Future<Output = F>, T: Tally>(
        &self,
        mut found: F,
        read: impl Fn() -> Reading,
        watch: impl Fn(&F) -> Arc<Wakeup>,
        tally: impl Fn(&F, &Arc<Wakeup>) -> Option<T>,
    ) -> (F, Duration) {
        let mut waited = Duration::ZERO;
        let max_wait = self.max_wait.max(found.min_wait());
        let deadline = Instant::now() + max_wait;
        loop {
            let wakeup = watch(&found);
            // A change before the registration does not wake this request, so read again.
            found = read().await;
            if found.is_enough() {
                return (found, waited);
            }
            let parked = self.telemetry.waiting.park_fetch();
            let parked_at = Instant::now();
            let read_again_at = found.next_due().map_or(deadline, |due| {
                deadline.min(parked_at + self.time_until(due).min(max_wait))
            });
            let mut tally = tally(&found, &wakeup);
            let mut is_outdated = false;
            let is_over = {
                let mut timer = pin!(tokio::time::sleep_until(read_again_at));
                let mut shutdown = pin!(self.shutdown.requested());
                loop {
                    tokio::select! {
                        () = wakeup.woken() => {}
                        () = &mut timer => break read_again_at == deadline,
                        () = &mut shutdown => break true,
                    }
                    let Some(tally) = &mut tally else { break false };
                    if tally.may_be_enough().await {
                        break false;
                    }
                    is_outdated = true;
                }
            };
            waited += parked_at.elapsed();
            drop(parked);
            if is_over {
                if is_outdated {
                    found = read().await;
                }
                return (found, waited);
            }
            // For most requests one record is enough. They are not registered again, so that the next append finds no
            // waiters.
            if tally.is_some() || !found.is_something() {
                found = read().await;
                if found.is_enough() {
                    return (found, waited);
                }
            }
        }
    }

    fn time_until(&self, due: Timestamp) -> Duration {
        let ms = due.0.saturating_sub(self.clock.now().0);
        Duration::from_millis(u64::try_from(ms).unwrap_or(0))
    }
}
