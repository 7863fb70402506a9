//! A partition with a replica on this broker: its role, its log, its high watermark and the requests that wait for it.
//! `manager` has all partitions and follows the metadata, and `quota` has the quotas of clients and of throttled
//! replicas.
//!
//! # Commits and fetches
//!
//! Each data directory has a pool in `flusher.rs`. One group commit writes the new batches of all its queued partitions
//! to the journal at once. The next may linger up to 1 ms for the producers that this one has answered, or up to
//! 5 ms while the workers are saturated (`flusher/linger.rs`). Another thread flushes the logs that have grown, so that no
//! group commit waits behind a large write. Responses that wait for a commit (Produce, transaction markers,
//! coordinators) use `pending_commits.rs`.
//!
//! `delayed_fetch.rs` first reads from memory only, and uses a blocking thread if index or header data has to be read
//! from disk. If there are too few bytes, it waits for an append or the deadline. A read that fails below the local
//! start offset goes to the remote tier (`remote_log.rs`).
//!
//! # Roles
//!
//! For each metadata change, `manager.rs` passes each `Partition` its role: leader, follower or none
//! (`Partition::apply` in `role.rs`). The coordinators load the shards of the partitions that this broker leads, and
//! drop the others. `Partition::check_leader` checks role and leader epoch for each request; appends check the role
//! again with the log locked.
//!
//! # Deleted topics
//!
//! The logs of a topic that the metadata has in the trash are renamed instead of deleted (`manager/trash.rs`), and an
//! undeleted topic takes them back. Its leaders end the transactions that have ended meanwhile (`kept_markers.rs`).
//!
//! # Who owns which state
//!
//! | State | Owner | Readers |
//! |---|---|---|
//! | a log | `Partition`, behind a mutex held for one append | `LogReader`, a snapshot without a lock |
//! | ISR and progress of followers | `LeaderState`, behind a mutex that is locked after the log's | the controller confirms each ISR |
//! | the high watermark | `Partition::raise_high_watermark` | whatever deletes or acknowledges, by `Partition::offsets`; fetches and ListOffsets, by `Partition::visible` |
//! | the log start offset | `Partition` advances it; `LogManager` checkpoints it before files are deleted | `LogReader` |
//! | whether a replica may lack records | `Losses`; the incomplete replicas are also in `ottla.incomplete-replicas` | the controller, while a partition has no leader |
//! | which replicas may be ahead of their disks | `manager/late_replicas.rs`, once a second, in `ottla.late-replicas` | the next start |
//! | fetch sessions, quota usage | `FetchSession` and `ClientQuotas`, in memory only. Partitions mark themselves in their sessions when they change | fetches, `/metrics` |
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | When is an expired record deleted? | `retention/check.rs`; `expired_records.rs` beside it tells that in advance |
//! | When was a topic last used, and when is that unknown? | `activity.rs`, and `manager/activity.rs` for restarts |
//! | Where does a partition learn that it leads? | `role.rs` |
//! | Which partitions does the next fetch of a session read? | `fetch_session.rs` |
//! | Which replicas are in sync, and which records committed? | `leader_state/`: `shrink_isr.rs`, `expand_isr.rs`, `high_watermark.rs`, `min_insync_replicas.rs` |
//! | Which replica should a consumer read from? | `replica_selector.rs` |
//! | What does a replica do that cannot be written? | `write_health.rs`; `manager/directories.rs` reports it to the controller |
//! | Which logs are left alone, and why? | `manager/unsupported_configs.rs` |
//! | What keeps producers out of a mirror? | `mirrored.rs` |
//! | Up to where do consumers see a partition? | `Partition::visible` in `delivery_delay.rs` |
//! | When is a batch acknowledged before its fsync? | `leader_state/majority.rs` has the rule, and `ahead_of_disk.rs` the permission and its bounds |
//! | What keeps a late write or marker out of the wrong transaction? | the guards of `verification.rs` |
//! | How are records deleted that cannot be committed? | `retention/uncommitted.rs`, after `leader_state/stalled_commits.rs` has had the controller empty the ELR |
//! | Does a follower keep what it truncates? | `kept_tail.rs` |
//! | What keeps an empty replica from leading, and the only copy from being deleted? | `manager/added_replicas.rs` and `manager/removed_replicas.rs` |
//! | What happens to a damaged replica? | `manager/scrubber.rs` and every reader that fails (`read_failure.rs`) make it suspect (`damage.rs`); `ottla-replication` repairs it |
//! | Which replicas may lack records, and when is one copied anew? | `manager/losses.rs` has the table of states |
//! | What happens when a disk hangs or is slow? | `disk_health.rs` decides; `leader_state/slow_followers.rs` keeps it out of the ISR |
//! | What if a log cannot be opened or created? | `offline.rs` retries |
//! | What if a data directory is missing, or returns? | `directory_history.rs` compares the directories with those that the node has had; `manager/missing_dirs.rs` keeps replicas waiting |
//! | Where are the failures of the node's own work recorded? | `manager/own_failures.rs` |

use std::io;
use std::sync::atomic::{AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp, TopicId, TopicPartition};
use ottla_protocol::record::{BatchHeader, ValidBatch};
use ottla_runtime::computation;
use ottla_storage::Log;
use ottla_storage::append::{AppendInfo, AppendOrigin};
use ottla_storage::error::{AppendError, ReadError};
use ottla_storage::fs::Source;
use ottla_storage::lock::order::{OrderedGuard, Rank};
use ottla_storage::log_manager::PartitionLog;
use ottla_storage::read::{LogReader, LogSlice};
use ottla_telemetry::log::Repeats;
use ottla_telemetry::topic::OwnWrites;

use crate::consumer_positions::ConsumerPositions;
use crate::damage::DamageState;
use crate::delayed_fetch::FetchParams;
use crate::delivery_delay::DeliveryDelay;
use crate::disk_space::DiskSpace;
use crate::flushed_offset::FlushedOffset;
use crate::flusher::Flusher;
use crate::replication::Replication;
use crate::retention::expired_records::ExpiredInTier;
use crate::role::{Assignment, AtomicAssignment, Role};
use crate::topic_rules::TopicRules;
use crate::verification::{VerificationGuard, Verifications};
use crate::waiters::Waiters;

pub mod activity;
mod ahead_of_disk;
pub mod batch_fetch;
pub(crate) mod cluster_clock;
mod commit;
mod conditional_append;
pub mod consumer_positions;
pub mod damage;
pub mod decompressed_limit;
pub mod delayed_fetch;
pub mod delivery_delay;
mod directory_history;
pub mod disk_health;
pub mod disk_space;
pub mod error_code;
pub mod fetch_session;
pub mod flushed_offset;
pub mod flusher;
pub mod follower;
pub mod follower_fetch;
pub mod in_sync_replicas;
mod invariants;
mod kept_markers;
pub mod kept_tail;
mod last_stable_offset;
mod leader_epoch_fencing;
pub mod leader_state;
mod load_progress;
pub mod log_dirs;
pub mod manager;
mod mirrored;
mod offline;
pub mod pending_commits;
mod producers;
pub mod quota;
mod read_failure;
pub mod record_count;
pub(crate) mod remote_log;
mod replica;
mod replica_context;
mod replica_selector;
pub mod replication;
mod retention;
mod retention_rules;
mod returning_follower;
pub mod role;
pub(crate) mod slow_brokers;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod throttling;
pub mod topic;
pub mod topic_rules;
pub mod verification;
pub mod waiters;
mod write_health;

pub use last_stable_offset::{Isolation, PartitionOffsets};

/// Result of appending a producer's batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Produced {
    /// Its offsets and timestamp.
    pub info: AppendInfo,
    /// If set, acknowledge the batch only once this is committed: see [`pending_commits`].
    pub commit_upto: Option<Uncommitted>,
}

/// Records that are committed once they are on disk and all in-sync replicas have them, if this broker still leads the
/// partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Uncommitted {
    /// Everything below this offset.
    pub upto: Offset,
    /// Leader epoch in which the last of them was appended.
    pub leader_epoch: LeaderEpoch,
    /// They have to be on the disk of this broker, or on a majority of the disks if that rule applies.
    pub must_flush: bool,
    /// All in-sync replicas have to have them, if there are others.
    pub must_replicate: bool,
}

/// Why a partition did not append a batch.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NotAppended {
    /// This broker does not lead the partition, or has not led it since the epoch that the caller relies on.
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// The ISR is smaller than `min.insync.replicas`, or the topic is a mirror. Producers retry in both cases.
    #[error("the partition has fewer in-sync replicas than min.insync.replicas")]
    NotEnoughReplicas,
    /// The log does not end at the offset that the writer expects.
    #[error(
        "only the schema registry of the brokers can write to this topic, and only at the end that it has read"
    )]
    NotAtEnd,
    /// The log rejected the batch.
    #[error(transparent)]
    Log(#[from] AppendError),
}

impl NotAppended {
    /// The Kafka error code.
    pub fn code(&self) -> ResponseError {
        match self {
            Self::NotLeader => ResponseError::NotLeaderOrFollower,
            Self::NotEnoughReplicas => ResponseError::NotEnoughReplicas,
            Self::NotAtEnd => ResponseError::InvalidRecord,
            Self::Log(error) => error_code::for_append_error(error),
        }
    }
}

/// When a batch is committed and thus visible to consumers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Commit {
    /// All in-sync replicas must have it before it is acknowledged, and there must be enough of them.
    acks_all: bool,
    flush: Flush,
}

impl Commit {
    /// For a coordinator, which requests a flush itself.
    const COORDINATOR: Self = Self {
        acks_all: true,
        flush: Flush::No,
    };

    fn new(acks_all: bool, rules: &TopicRules) -> Self {
        let flush = match acks_all && rules.flush_on_acks_all {
            true => Flush::Yes,
            false => Flush::IfDue,
        };
        Self { acks_all, flush }
    }
}

/// Whether a batch must be on disk before it is committed. Consumers therefore do not see a record that requires a flush
/// and is then lost in a power failure, unless a later record that needs no flush commits it first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flush {
    /// No. The caller may request a flush later.
    No,
    /// If `flush.messages` requires it.
    IfDue,
    /// Yes.
    Yes,
}

/// A partition with a replica on this broker.
pub struct Partition {
    /// Topic name and partition index.
    pub id: TopicPartition,
    /// Topic id.
    pub topic_id: TopicId,
    log: Arc<PartitionLog>,
    /// Changes only while the log's lock is held.
    assignment: AtomicAssignment,
    /// The leader epoch in which this broker became leader. It may have led in further epochs without interruption.
    leader_since: AtomicI32,
    replication: Replication,
    high_watermark: AtomicI64,
    rules: ArcSwap<TopicRules>,
    delivery_delay: DeliveryDelay,
    /// The high watermark at the last retention check.
    checked_end: AtomicI64,
    expired_in_tier: ExpiredInTier,
    waiters: Waiters,
    verifications: Verifications,
    read_failures: Repeats,
    /// Never held during I/O.
    damage: Mutex<DamageState>,
    flushed_offset: FlushedOffset,
    flusher: Arc<Flusher>,
    /// That of the log's data directory.
    space: ArcSwap<DiskSpace>,
    /// Counts the records that the broker itself writes, not clients.
    pub own_writes: OwnWrites,
    /// Bytes that clients have written since the partition's rate was last sampled.
    pub produced_bytes: AtomicU64,
    /// Where its latest consumers fetch.
    pub consumer_positions: ConsumerPositions,
}

impl Partition {
    /// Create the partition for an open log. It has no role before the first [`Self::apply`]. Everything in the log is
    /// committed, unless there are other replicas (`continue_from`).
    pub fn new(
        id: TopicPartition,
        topic_id: TopicId,
        log: Arc<PartitionLog>,
        rules: Arc<TopicRules>,
        flusher: Arc<Flusher>,
        space: Arc<DiskSpace>,
    ) -> Self {
        let end = log.reader().log_end_offset();
        let flushed = log.lock().durable_offset();
        Self {
            id,
            topic_id,
            log,
            assignment: AtomicAssignment::new(Assignment {
                role: Role::None,
                leader_epoch: LeaderEpoch::NONE,
            }),
            leader_since: AtomicI32::new(LeaderEpoch::NONE.0),
            replication: Replication::default(),
            high_watermark: AtomicI64::new(end.0),
            delivery_delay: DeliveryDelay::new(rules.delivery_delay_ms),
            rules: ArcSwap::new(rules),
            checked_end: AtomicI64::new(end.0),
            expired_in_tier: ExpiredInTier::default(),
            waiters: Waiters::default(),
            verifications: Verifications::default(),
            read_failures: Repeats::new(60_000),
            damage: Mutex::default(),
            flushed_offset: FlushedOffset::new(flushed),
            flusher,
            space: ArcSwap::new(space),
            own_writes: OwnWrites::default(),
            produced_bytes: AtomicU64::new(0),
            consumer_positions: ConsumerPositions::default(),
        }
    }

    /// Whether its data directory has failed.
    pub fn is_offline(&self) -> bool {
        self.log.is_offline()
    }

    /// The topic's configuration as the append path needs it.
    #[inline]
    pub fn rules(&self) -> arc_swap::Guard<Arc<TopicRules>> {
        self.rules.load()
    }

    /// Apply a changed topic configuration.
    pub(crate) fn set_rules(&self, rules: Arc<TopicRules>) {
        let mut log = self.lock_log();
        rules.apply_to(&mut log);
        // The manager permits it again if the new rules do.
        self.replication.ahead.forbid(&log);
        drop(log);
        self.delivery_delay.set(rules.delivery_delay_ms);
        self.rules.store(rules);
        self.waiters.wake_all();
    }

    /// The log has moved to a data directory with this disk space.
    pub(crate) fn set_space(&self, space: Arc<DiskSpace>) {
        self.space.store(space);
    }

    /// The current leader epoch.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.assignment().leader_epoch
    }

    /// Fetches to wake on the next append.
    pub fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// The log.
    pub fn log(&self) -> &Arc<PartitionLog> {
        &self.log
    }

    /// Reads the log without its lock.
    pub fn reader(&self) -> &LogReader {
        self.log.reader()
    }

    /// As [`Self::reader`], to move to another thread.
    pub fn shared_reader(&self) -> Arc<LogReader> {
        Arc::clone(self.log.reader())
    }

    /// Append and commit a batch of a coordinator that was elected in leader epoch `elected`.
    ///
    /// # Errors
    /// The leadership was interrupted since, or the log rejected the batch; nothing has changed.
    pub fn append(
        &self,
        batch: ValidBatch,
        origin: AppendOrigin,
        elected: LeaderEpoch,
        now: Timestamp,
    ) -> Result<AppendInfo, NotAppended> {
        let commit = Commit::COORDINATOR;
        let produced = self.append_if(batch, origin, commit, None, now, |_, _| {
            self.check_elected(elected)
        })?;
        Ok(produced.info)
    }

    /// Append a producer's batch. A transactional batch requires that `guard` is still valid or, without one, that
    /// the transaction is open in this partition.
    ///
    /// # Errors
    /// This broker is not the leader, the log rejected the batch, or the partition is not part of the transaction;
    /// nothing has changed.
    pub fn produce(
        &self,
        batch: ValidBatch,
        guard: Option<VerificationGuard>,
        acks_all: bool,
        now: Timestamp,
    ) -> Result<Produced, NotAppended> {
        self.check_space(batch.size())?;
        let commit = Commit::new(acks_all, &self.rules());
        let origin = AppendOrigin::Client;
        self.append_if(batch, origin, commit, guard, now, |header, log| {
            if header.is_transactional() {
                self.verifications.check_batch(header, log, guard)?;
                self.verifications.check_first_sequence(header, log)?;
            }
            Ok(())
        })
    }

    /// Producers cannot use the reserve of the disk.
    fn check_space(&self, bytes: usize) -> Result<(), NotAppended> {
        if !self.take_space(bytes) && self.id.topic != ottla_tiering::record::TOPIC {
            let full = io::Error::new(
                io::ErrorKind::StorageFull,
                "only the disk space reserved by ottla.disk.reserve.bytes is left",
            );
            return Err(AppendError::NoSpace(Arc::new(full)).into());
        }
        Ok(())
    }

    /// Whether the disk has room for this many bytes beside its reserve.
    pub fn has_space_for(&self, bytes: u64) -> bool {
        let space = self.space.load();
        !space.is_full() && space.take(usize::try_from(bytes).unwrap_or(usize::MAX))
    }

    /// The thread that has the lock may be waiting for the disk.
    fn lock_log(&self) -> OrderedGuard<'_, Log> {
        Rank::Log.hold(computation::use_disk(false, || self.log.lock()))
    }

    /// Append `batch` if this broker is the leader and `check` succeeds, which is called with the log's lock held.
    fn append_if(
        &self,
        batch: ValidBatch,
        origin: AppendOrigin,
        commit: Commit,
        guard: Option<VerificationGuard>,
        now: Timestamp,
        check: impl FnOnce(&BatchHeader, &Log) -> Result<(), NotAppended>,
    ) -> Result<Produced, NotAppended> {
        let marker = batch.header().is_control().then(|| *batch.header());
        let (records, bytes) = (batch.header().records_count(), batch.size());
        let mut log = self.lock_log();
        let Assignment { role, leader_epoch } = self.assignment();
        if role != Role::Leader {
            return Err(NotAppended::NotLeader);
        }
        if self.is_mirror() {
            marker.inspect(|marker| self.verifications.revoke_guards(marker, guard));
            return mirrored::turn_away(batch.header(), &log);
        }
        let has_followers = self.has_followers();
        if has_followers && commit.acks_all {
            self.replication.check_min_isr(self.min_isr())?;
        }
        check(batch.header(), &log)?;
        let info = computation::use_disk(log.may_sync_for(&batch, now), || match commit.flush {
            Flush::Yes => log.append_to_flush(batch, leader_epoch, origin, now),
            Flush::No | Flush::IfDue => log.append(batch, leader_epoch, origin, now),
        });
        let info = info.inspect_err(|error| self.write_failed(error))?;
        if has_followers && !info.duplicate {
            self.replication.appended(info.base_offset);
        }
        let must_flush = match commit.flush {
            Flush::No => false,
            Flush::IfDue => log.flush_messages_reached(),
            Flush::Yes => true,
        };
        let end = log.log_end_offset();
        let is_raised = !must_flush && self.commit(&mut log, end);
        if let Some(marker) = &marker {
            self.verifications.revoke_guards(marker, guard);
        }
        drop(log);
        if origin == AppendOrigin::Coordinator {
            // A transaction marker is no record.
            let records = marker.map_or(u64::try_from(records).unwrap_or(0), |_| 0);
            self.own_writes.add(records, bytes as u64);
        }
        // Followers fetch records before they are committed.
        if is_raised || has_followers {
            self.waiters.wake_all();
        }
        // For a duplicate, `info` has the offsets of the original batch, which is the one that has to be on disk.
        let commit_upto = (must_flush || has_followers && commit.acks_all).then(|| Uncommitted {
            upto: info.last_offset.plus(1),
            leader_epoch,
            must_flush,
            must_replicate: commit.acks_all,
        });
        Ok(Produced { info, commit_upto })
    }

    /// Raise the high watermark to `to`. True if consumers may see more than before: the caller must then wake the
    /// waiting fetches.
    fn raise_high_watermark(&self, log: &mut Log, to: Offset) -> bool {
        let before = Offset(self.high_watermark.fetch_max(to.0, Ordering::AcqRel));
        if before >= to {
            return false;
        }
        let unstable = self.reader().first_unstable_offset();
        log.on_high_watermark(to);
        self.assert_offsets(log);
        let has_ended_transaction = unstable != self.reader().first_unstable_offset();
        has_ended_transaction || !self.delivery_delay.holds_back(before)
    }

    /// Find the whole batches from offset `from` up to the end for `isolation`, whether they are due or not. With
    /// [`Source::Disk`], this may also wait for the remote tier.
    ///
    /// # Errors
    /// `from` is below the log start offset or above the log end offset, or the log cannot be read.
    pub fn read(
        &self,
        from: Offset,
        isolation: Isolation,
        max_bytes: u32,
        whole_first_batch: bool,
        source: Source,
    ) -> Result<LogSlice, ReadError> {
        let below = self.offsets().end_for(isolation);
        match (self.reader()).read_via(source, from, below, max_bytes, whole_first_batch) {
            Err(_) if source == Source::Disk && self.is_remote(from) => {
                self.read_remote_directly(FetchParams {
                    from,
                    below,
                    isolation,
                    max_bytes,
                    whole_first_batch,
                })
            }
            read => read,
        }
    }

    /// The largest epoch not above `epoch` and its end offset, or `None` if unknown (`UnifiedLog.endOffsetForEpoch`).
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.reader().end_offset_for_epoch(epoch)
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Partition")
            .field("id", &self.id)
            .field("offsets", &self.offsets())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
