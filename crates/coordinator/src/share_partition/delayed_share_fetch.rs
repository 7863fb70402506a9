//! Acquires records for a member of a share group, and waits if there are too few (`DelayedShareFetch`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use ottla_partition::Partition;
use ottla_partition::batch_fetch::FetchedBatches;
use ottla_partition::delayed_fetch::FetchParams;
use ottla_partition::waiters::Wakeup;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_runtime::computation::relay;
use ottla_storage::read::FileRange;
use tokio::time::Instant;

use super::group_settings::ShareGroupSettings;
use super::share_partition_handle::SharePartitionHandle;
use super::share_partition_manager::SharePartitionManager;
use super::state::{Acquire, AcquiredRecords, FetchedBatch};
use crate::share::message::SharePartitionKey;

/// How often a fetch tries again at once if other members have taken the records that it has found.
const RACES: usize = 3;

/// A member's request for records.
#[derive(Clone, Debug)]
pub struct ShareFetch {
    /// What to acquire in all partitions together.
    pub acquire: Acquire,
    /// The settings of the group.
    pub settings: ShareGroupSettings,
    /// Minimum size of the batches.
    pub min_bytes: u64,
    /// Maximum size of the batches, except for a single larger one.
    pub max_bytes: u32,
    /// Maximum wait.
    pub max_wait: Duration,
}

/// A partition from which a member fetches.
#[derive(Clone, Debug)]
pub struct FetchTarget {
    /// The partition of the group.
    pub key: SharePartitionKey,
    /// Its log.
    pub partition: Arc<Partition>,
}

/// Acquired records, and the batches that contain them.
pub struct SharedRecords {
    /// The records.
    pub acquired: Vec<AcquiredRecords>,
    /// The batches, in segment files.
    pub ranges: Vec<FileRange>,
    /// Total size of the batches.
    pub len: u32,
}

/// The result for a partition, with its index in the request.
pub type Fetched = (usize, Result<SharedRecords, ResponseError>);

/// The partitions of a request; `None` for those whose state is still being read.
type Opened = Vec<Option<Result<Arc<SharePartitionHandle>, ResponseError>>>;

/// One attempt to acquire records.
#[derive(Default)]
struct Attempt {
    results: Vec<Fetched>,
    /// There are records or errors to report.
    is_enough: bool,
    /// Other members have taken the records.
    was_late: bool,
    /// Aborted transactions were skipped.
    has_advanced: bool,
    /// The partitions that may have records later.
    shared: Vec<(usize, Arc<SharePartitionHandle>)>,
    /// When the next batch comes due, in a topic with a delay.
    next_due: Option<Timestamp>,
    /// When the next lock times out, or the remote tier is asked again.
    next_timeout: Option<Duration>,
}

/// Batches that may contain records to acquire.
struct Found {
    target: usize,
    shared: Arc<SharePartitionHandle>,
    from: i64,
    batches: FetchedBatches,
}

impl SharePartitionManager {
    /// Acquire records of these partitions; the first ones are preferred. Returns the partitions that have records or
    /// errors, and the time spent waiting.
    pub async fn fetch(
        self: &Arc<Self>,
        request: &ShareFetch,
        targets: &[FetchTarget],
    ) -> (Vec<Fetched>, Duration) {
        let mut waited = Duration::ZERO;
        let deadline = Instant::now() + request.max_wait;
        let mut waiting = Waiting::default();
        let (mut is_waiting, mut races) = (false, 0);
        let mut first = Some(self.open_some(request, targets).await);
        loop {
            let is_over = deadline <= Instant::now() || self.dependencies.shutdown.is_requested();
            let opened = match first.take() {
                Some(opened) => opened,
                None => self.open_all(request, targets).await,
            };
            let is_partial = opened.iter().any(Option::is_none);
            let attempt = self.attempt(request, targets, opened, is_over).await;
            if attempt.is_enough || is_over {
                return (attempt.results, waited);
            }
            if is_partial {
                continue;
            }
            if attempt.was_late && races < RACES {
                races += usize::from(!attempt.has_advanced);
                continue;
            }
            if !is_waiting {
                // Records may have come before this, so look again.
                waiting.join(targets, &attempt.shared);
                is_waiting = true;
                continue;
            }
            let parked = self.dependencies.telemetry.waiting.park_share_fetch();
            let parked_at = Instant::now();
            let until = parked_at + self.time_until(&attempt);
            tokio::select! {
                () = waiting.wakeup.woken() => {}
                () = tokio::time::sleep_until(until.min(deadline)) => {}
                () = self.dependencies.shutdown.requested() => {}
            }
            waited += parked_at.elapsed();
            drop(parked);
            relay::return_to_runtime().await;
            (is_waiting, races) = (false, 0);
        }
    }

    /// The partitions whose states are in memory. If there are none, the first one whose state is read: a member does not
    /// wait for the others while there are records.
    async fn open_some(self: &Arc<Self>, request: &ShareFetch, targets: &[FetchTarget]) -> Opened {
        let mut loading = FuturesUnordered::new();
        let opened = targets.iter().enumerate().map(|(at, target)| {
            if let Err(error) = target.partition.check_leader(LeaderEpoch::NONE) {
                return Some(Err(error));
            }
            let loaded = self.loaded(&target.key, &target.partition);
            if loaded.is_none() {
                let (this, target, settings) = (Arc::clone(self), target.clone(), request.settings);
                // It is needed by the next fetch, even if this one does not wait for it.
                loading.push(tokio::spawn(async move {
                    let opened = this.open(&target.key, &target.partition, &settings).await;
                    // The member may have left in the meantime.
                    this.retire(&target.key.group);
                    (at, opened)
                }));
            }
            loaded.map(Ok)
        });
        let mut opened: Opened = opened.collect();
        if opened.iter().all(Option::is_none)
            && let Some(Ok((at, first))) = loading.next().await
        {
            opened[at] = Some(first);
        }
        opened
    }

    /// All partitions, once their states are read.
    async fn open_all(self: &Arc<Self>, request: &ShareFetch, targets: &[FetchTarget]) -> Opened {
        let open = targets.iter().map(async |target| {
            target.partition.check_leader(LeaderEpoch::NONE)?;
            self.open(&target.key, &target.partition, &request.settings)
                .await
        });
        join_all(open).await.into_iter().map(Some).collect()
    }

    /// How long nothing will change without an event.
    fn time_until(&self, attempt: &Attempt) -> Duration {
        const LONG: Duration = Duration::from_secs(3600);
        let now = self.dependencies.clock.now().0;
        let due = attempt.next_due.map_or(LONG, |due| {
            Duration::from_millis(u64::try_from(due.0.saturating_sub(now)).unwrap_or(0))
        });
        let timeout = attempt.next_timeout;
        let timeout = timeout.map_or(LONG, |timeout| timeout.saturating_sub(self.now()));
        // Timers are accurate to a millisecond.
        due.min(timeout) + Duration::from_millis(1)
    }

    /// Look for records in all partitions, and acquire them if there are enough or the wait `is_over`.
    async fn attempt(
        self: &Arc<Self>,
        request: &ShareFetch,
        targets: &[FetchTarget],
        opened: Opened,
        is_over: bool,
    ) -> Attempt {
        let mut attempt = Attempt::default();
        let (mut found, mut bytes) = (Vec::new(), 0);
        let mut records = request.acquire.max_records;
        let opened = opened.into_iter().enumerate();
        for (target, shared) in opened.filter_map(|(at, shared)| Some((at, shared?))) {
            let looked = match shared {
                Ok(shared) if records > 0 && bytes < u64::from(request.max_bytes) => {
                    attempt.shared.push((target, Arc::clone(&shared)));
                    let room = request.max_bytes.saturating_sub(bytes as u32);
                    let partition = &targets[target].partition;
                    self.look(
                        request,
                        partition,
                        shared,
                        (records, room, bytes == 0),
                        &mut attempt,
                    )
                    .await
                }
                Ok(_) => Ok(None),
                Err(error) => Err(error),
            };
            match looked {
                Ok(Some(mut looked)) => {
                    looked.target = target;
                    bytes += looked.size();
                    records -= looked.records();
                    found.push(looked);
                }
                Ok(None) => {}
                Err(error) => attempt.results.push((target, Err(error))),
            }
        }
        let all_failed = attempt.results.len() == targets.len();
        attempt.is_enough = all_failed;
        if found.is_empty() || (bytes < request.min_bytes && !is_over) {
            return attempt;
        }
        let mut acquire = request.acquire.clone();
        for found in found {
            if acquire.max_records <= 0 {
                break;
            }
            // The reads of later partitions may have waited.
            let partition = &targets[found.target].partition;
            if let Err(error) = partition.check_leader_since(found.shared.leader_epoch) {
                attempt.results.push((found.target, Err(error)));
                attempt.is_enough = true;
                continue;
            }
            let end = found.shared.lock().partition.end_offset();
            match self.acquire(&mut acquire, &request.settings, &found) {
                Some(records) => {
                    attempt.results.push((found.target, Ok(records)));
                    attempt.is_enough = true;
                }
                None => attempt.has_advanced |= end < found.shared.lock().partition.end_offset(),
            }
        }
        attempt.was_late = !attempt.is_enough;
        attempt
    }

    /// Look for batches with records that can be acquired.
    async fn look(
        self: &Arc<Self>,
        request: &ShareFetch,
        partition: &Arc<Partition>,
        shared: Arc<SharePartitionHandle>,
        (max_records, max_bytes, whole_first_batch): (i64, u32, bool),
        attempt: &mut Attempt,
    ) -> Result<Option<Found>, ResponseError> {
        let visible = partition.visible(self.dependencies.clock.as_ref()).await;
        let failed =
            |error| partition.report_read_failure(partition.offsets().high_watermark, &error);
        let visible = visible.map_err(failed)?;
        let (settings, now) = (&request.settings, self.now());
        let log_start = visible.offsets.log_start;
        let (range, expired) = shared.next_fetch(settings, log_start, max_records, now);
        if expired > 0 {
            let expired = expired.unsigned_abs();
            shared.timeouts.fetch_add(expired, Ordering::Relaxed);
            self.write_changes(&shared);
        }
        let timeout = shared.lock().partition.next_timeout();
        attempt.next_timeout = attempt.next_timeout.into_iter().chain(timeout).min();
        attempt.next_due = attempt.next_due.into_iter().chain(visible.next_due).min();
        let below = visible.offsets.end_for(settings.isolation);
        let Some(range) = range.filter(|range| range.from < below.0) else {
            return Ok(None);
        };
        let params = FetchParams {
            from: Offset(range.from),
            below,
            isolation: settings.isolation,
            max_bytes,
            whole_first_batch,
        };
        let batches = partition.fetch_batches(params, Offset(range.to)).await;
        // Progress is stored under the epoch of `shared`, and counts only for records up to that epoch (`lost_records.rs`).
        partition.check_leader_since(shared.leader_epoch)?;
        if partition.leader_epoch() != shared.leader_epoch {
            return Ok(None);
        }
        let batches = batches.map_err(|error| partition.report_read_failure(params.from, &error));
        let retry = batches.as_ref().ok().and_then(FetchedBatches::retry_after);
        let retry_at = retry.map(|retry| now + retry);
        attempt.next_timeout = attempt.next_timeout.into_iter().chain(retry_at).min();
        Ok(match batches {
            // Records were deleted in the meantime.
            Err(ResponseError::OffsetOutOfRange) => None,
            Err(error) => return Err(error),
            Ok(batches) => (!batches.batches.is_empty()).then_some(Found {
                target: 0,
                shared,
                from: range.from,
                batches,
            }),
        })
    }

    /// Acquire records in these batches. `None` if other members have taken them.
    fn acquire(
        self: &Arc<Self>,
        acquire: &mut Acquire,
        settings: &ShareGroupSettings,
        found: &Found,
    ) -> Option<SharedRecords> {
        let batches = found.batches.batches.iter().map(|batch| FetchedBatch {
            first: batch.header.base_offset().0,
            last: batch.header.last_offset().0,
            is_aborted: found.batches.is_aborted(batch),
        });
        let batches: Vec<_> = batches.collect();
        let mut work = found.shared.lock();
        if work.is_closed {
            return None;
        }
        let partition = &mut work.partition;
        let limits = &settings.limits;
        let acquired = partition.acquire(acquire, found.from, &batches, limits, self.now());
        let has_more = partition.has_available();
        drop(work);
        if has_more {
            found.shared.waiting.wake_next();
        }
        acquire.max_records -= acquired.count;
        let ranges = found.batches.ranges(&acquired.batches);
        (acquired.count > 0).then(|| SharedRecords {
            acquired: acquired.records,
            len: ranges.iter().map(|range| range.len).sum(),
            ranges,
        })
    }
}

impl Found {
    fn size(&self) -> u64 {
        let batches = self.batches.batches.iter();
        batches.map(|batch| u64::from(batch.size)).sum()
    }

    /// Number of records at most.
    fn records(&self) -> i64 {
        let last = self.batches.batches.last();
        last.map_or(0, |last| last.header.next_offset().0 - self.from)
    }
}

/// The place of a request among the members that wait. Others move up when it is dropped.
#[derive(Default)]
struct Waiting {
    wakeup: Arc<Wakeup>,
    shared: Vec<Arc<SharePartitionHandle>>,
}

impl Waiting {
    fn join(&mut self, targets: &[FetchTarget], shared: &[(usize, Arc<SharePartitionHandle>)]) {
        let before = std::mem::take(&mut self.shared);
        for (target, shared) in shared {
            let log = targets[*target].partition.waiters();
            shared.waiting.join(&self.wakeup, log);
            self.shared.push(Arc::clone(shared));
        }
        for (index, before) in before.iter().enumerate() {
            let is_same = |now: &Arc<SharePartitionHandle>| Arc::ptr_eq(now, before);
            if !self.shared.get(index).is_some_and(is_same) && !self.shared.iter().any(is_same) {
                before.waiting.leave(&self.wakeup);
            }
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        for shared in &self.shared {
            shared.waiting.leave(&self.wakeup);
        }
    }
}
