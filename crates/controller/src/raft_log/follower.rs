//! The metadata log of a broker that observes the quorum of other controllers.
//!
//! Batches are appended as the leader has them, with its offsets and epochs. Their records are returned once the leader
//! has reported them as committed; uncommitted batches can still be removed, if another leader does not have them. Like a
//! broker of Apache Kafka, an observer does not sync what it appends: after a power failure it fetches the end of the log
//! again.

use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::loader::Replayed;
use ottla_metadata::quorum::{Quorum, is_led_by};
use ottla_metadata::quorum_state::QuorumState;
use ottla_metadata::raft_batch;
use ottla_metadata::raft_batch::{DecodeBatchError, LogState};
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::record::control::Voter;
use ottla_metadata::snapshot::download::SnapshotDownload;
use ottla_metadata::snapshot::{SnapshotId, SnapshotReader};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::ValidBatch;
use ottla_storage::AppendOrigin;
use ottla_storage::backup::MetadataLogFiles;

use super::replay::LogReplay;
use super::{MetadataLogError, SnapshotMeta, remove};

/// The log of an observer. Iterate over it for the committed records that were not returned yet, oldest first.
pub struct FollowedLog {
    replay: LogReplay,
    /// The leader that `quorum-state` has, and its epoch.
    saved: (Option<BrokerId>, LeaderEpoch),
    /// Whether `quorum-state` was written since the log was opened, so that it names this node as an observer.
    is_marked: bool,
}

impl LogReplay {
    /// Follow the leader of a quorum to which this node does not belong. Only the latest snapshot is known to be
    /// committed; how far the log is, the leader has to say.
    ///
    /// # Errors
    /// This node is itself a voter of the quorum that has written the log.
    pub fn follow(mut self) -> Result<FollowedLog, MetadataLogError> {
        let fs = &*self.log.fs;
        let dir = &self.log.dir;
        let state = QuorumState::read(fs, dir)?;
        let is_observer = QuorumState::is_of_observer(fs, dir, self.identity.node_id);
        let is_observer = is_observer.map_err(|source| MetadataLogError::Io {
            path: dir.clone(),
            source,
        })?;
        if !is_observer && is_led_by(&self.last_quorum()?, state.as_ref(), &self.identity) {
            return Err(MetadataLogError::OwnQuorum(self.identity.node_id));
        }
        self.end_offset = self.next_offset;
        let saved = state.map_or((None, LeaderEpoch(0)), |state| (state.leader, state.epoch));
        Ok(FollowedLog {
            replay: self,
            saved,
            is_marked: false,
        })
    }
}

impl FollowedLog {
    /// Where to fetch from: the log end offset, and the epoch of the last record before it, which is 0 if there is none.
    pub fn end(&self) -> (Offset, LeaderEpoch) {
        let reader = &self.replay.reader;
        let end = reader.log_end_offset();
        // After a kill the epochs of the log are those of its last flush, which can be older than a snapshot that has
        // replaced it since.
        let snapshot = self.replay.log.latest_snapshot();
        let of_snapshot = snapshot.filter(|id| id.end_offset == end);
        let epoch = of_snapshot
            .map(|id| id.epoch)
            .or_else(|| reader.latest_epoch());
        (end, epoch.unwrap_or(LeaderEpoch(0)))
    }

    /// The part of the log that is known to be committed.
    pub fn high_watermark(&self) -> Offset {
        self.replay.end_offset
    }

    /// The epoch and its leader, as far as they were known when they were last saved.
    pub fn saved_leader(&self) -> (Option<BrokerId>, LeaderEpoch) {
        self.saved
    }

    /// The voters, if the log records them.
    pub fn voters(&self) -> &[Voter] {
        let voters = self.replay.log.quorum.voters.as_ref();
        voters.map_or(&[], |record| &record.voters)
    }

    /// Level of the feature `kraft.version`.
    pub fn kraft_version(&self) -> i16 {
        self.replay.log.quorum.kraft_version
    }

    /// Its files, for a backup.
    pub fn files(&self) -> MetadataLogFiles {
        self.replay.log.files()
    }

    /// Append batches from the leader, which must continue the log. An incomplete batch at the end is ignored. Returns the
    /// number of records.
    ///
    /// # Errors
    /// A batch is corrupt, does not continue the log, or cannot be written. Batches before it were appended.
    pub fn append(&mut self, records: &Bytes, now: Timestamp) -> Result<i64, MetadataLogError> {
        self.mark_as_observer()?;
        let start = self.end().0;
        let mut rest = records.clone();
        loop {
            let offset = self.end().0;
            let failed = |reason| MetadataLogError::Batch { offset, reason };
            let Some((header, body)) = raft_batch::take_first(&mut rest).map_err(failed)? else {
                break;
            };
            if header.base_offset() != offset || !raft_batch::is_intact(&header, &body) {
                return Err(failed(DecodeBatchError::Corrupt));
            }
            let batch = ValidBatch::trusted(header, body);
            let epoch = header.leader_epoch();
            let log = &mut self.replay.log.log;
            log.append(batch, epoch, AppendOrigin::Replication, now)?;
        }
        Ok(self.end().0.0 - start.0)
    }

    /// The leader has no more than `end_offset` of the records in `epoch`, and nothing in later epochs that this log has:
    /// remove what differs. Returns the new log end offset (`ReplicatedLog.truncateToEndOffset`).
    ///
    /// # Errors
    /// Committed records would be removed, so the cluster has lost them. Nothing was removed then.
    pub fn truncate(
        &mut self,
        epoch: LeaderEpoch,
        end_offset: Offset,
        now: Timestamp,
    ) -> Result<Offset, MetadataLogError> {
        let (end, _) = self.end();
        let ours = self.replay.reader.end_offset_for_epoch(epoch);
        let to = match ours {
            _ if epoch == LeaderEpoch(0) => end.min(end_offset),
            Some((found, end)) if found == epoch => end.min(end_offset),
            Some((_, end)) => end,
            None => end.min(end_offset),
        };
        let committed = self.high_watermark();
        if to < committed {
            return Err(MetadataLogError::CommittedRemoved {
                end_offset: to,
                committed,
            });
        }
        self.replay.log.log.truncate_to(to, now)?;
        Ok(to)
    }

    /// The leader has reported everything below `high_watermark` as committed.
    pub fn commit(&mut self, high_watermark: Offset) {
        let known = high_watermark.min(self.end().0);
        self.replay.end_offset = self.replay.end_offset.max(known);
    }

    /// Save the epoch and its leader in `quorum-state`, as observers of Apache Kafka do.
    pub fn save_leader(
        &mut self,
        leader: Option<BrokerId>,
        epoch: LeaderEpoch,
    ) -> Result<(), MetadataLogError> {
        if self.saved == (leader, epoch) {
            return Ok(());
        }
        self.save(leader, epoch)
    }

    /// What the leader sends can list this node as a voter, so the next start must know that it was only fetched.
    fn mark_as_observer(&mut self) -> Result<(), MetadataLogError> {
        if self.is_marked {
            return Ok(());
        }
        self.save(self.saved.0, self.saved.1)
    }

    fn save(
        &mut self,
        leader: Option<BrokerId>,
        epoch: LeaderEpoch,
    ) -> Result<(), MetadataLogError> {
        let voters = (self.kraft_version() == 0)
            .then(|| self.voters().iter().map(|voter| voter.voter_id).collect());
        let state = QuorumState {
            leader,
            epoch,
            voters,
        };
        let LogReplay { log, identity, .. } = &self.replay;
        state.write_as_observer(&*log.fs, &log.dir, identity.node_id)?;
        self.is_marked = true;
        self.saved = (leader, epoch);
        Ok(())
    }

    /// Start to copy a snapshot of the leader.
    pub fn download(&self, id: SnapshotId) -> Result<SnapshotDownload, MetadataLogError> {
        let log = &self.replay.log;
        Ok(SnapshotDownload::create(Arc::clone(&log.fs), &log.dir, id)?)
    }

    /// Continue with a snapshot of the leader that was copied here. The next records are those of the snapshot; the log and
    /// its older snapshots are removed.
    ///
    /// # Errors
    /// The snapshot is corrupt, or a file cannot be written.
    pub fn install(
        &mut self,
        snapshot: SnapshotDownload,
        now: Timestamp,
    ) -> Result<(), MetadataLogError> {
        self.mark_as_observer()?;
        let id = snapshot.finish()?;
        let log = &mut self.replay.log;
        log.log.truncate_fully(id.end_offset, now)?;
        let (content, head) = SnapshotReader::open(&*log.fs, &log.dir.join(id.file_name()))?;
        log.quorum = Quorum::default();
        head.iter().for_each(|record| log.quorum.replay(record));
        log.state = LogState::default();
        log.last_timestamp = content.last_contained_timestamp();
        log.bytes_since_snapshot = 0;
        log.last_snapshot_at = now;
        for older in std::mem::take(&mut log.snapshots).into_keys() {
            if older != id {
                remove(&*log.fs, &log.dir.join(older.file_name()))?;
            }
        }
        let meta = SnapshotMeta {
            len: content.file_len(),
            last_contained: content.last_contained_timestamp(),
        };
        log.snapshots.insert(id, meta);
        self.replay.restart(id, content);
        Ok(())
    }

    /// Whether a snapshot is due. All committed records must have been read.
    pub fn should_snapshot(&self, now: Timestamp) -> bool {
        self.replay.log.should_snapshot(now)
    }

    /// Write a snapshot of the state after the record at `last`, the last one that was read, and delete expired snapshots
    /// and log segments.
    pub fn snapshot(
        &mut self,
        last: (Offset, LeaderEpoch),
        records: Vec<MetadataRecord>,
        now: Timestamp,
    ) -> Result<(), MetadataLogError> {
        let id = SnapshotId {
            end_offset: last.0.plus(1),
            epoch: last.1,
        };
        let log = &mut self.replay.log;
        let written = log.begin_snapshot_at(id, now)?.write(records, now)?;
        log.complete_snapshot(written, now)
    }

    /// Close the log at a clean shutdown.
    pub fn close(self) -> Result<(), MetadataLogError> {
        self.replay.log.close()
    }
}

impl Iterator for FollowedLog {
    type Item = Result<Replayed, MetadataLogError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.replay.next()
    }
}
