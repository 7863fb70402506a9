//! Lets other voters continue a metadata log, while no node has it open.
//!
//! The voters are part of the log, and a snapshot at its end replaces all records before. So a snapshot that has the same
//! metadata and other voters hands the log over to them. Each of them starts with nothing but this file, in the epoch after
//! that of the snapshot. Any other node with the same log and snapshot follows them from there on, as it would after an
//! election.

use std::path::Path;

use ottla_metadata::format::METADATA_DIR;
use ottla_metadata::quorum::Identity;
use ottla_metadata::quorum_state::QuorumState;
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::record::control::{ControlRecord, Voter, VotersRecord};
use ottla_metadata::snapshot::{SnapshotId, SnapshotWriter};
use ottla_protocol::ids::{LeaderEpoch, Timestamp};
use ottla_storage::AppendOrigin;

use super::replay::LogReplay;
use super::{MetadataLog, MetadataLogError};
use crate::voter::raft_tail::RaftTail;

/// Number of records that are encoded at a time.
const CHUNK_RECORDS: usize = 4096;

/// A metadata log with the voters that will continue it.
pub struct LogMigration {
    log: MetadataLog,
    end: SnapshotId,
    voters: VotersRecord,
    /// The metadata at the end of the log.
    records: Vec<MetadataRecord>,
}

impl LogReplay {
    /// The voters, if the log records them.
    pub fn voters(&self) -> &[Voter] {
        let voters = self.log.quorum.voters.as_ref();
        voters.map_or(&[], |record| &record.voters)
    }

    /// Whether this node is the only voter. All records must have been read.
    ///
    /// # Errors
    /// `quorum-state` cannot be read.
    pub fn is_sole_voter(&self) -> Result<bool, MetadataLogError> {
        let state = QuorumState::read(&*self.log.fs, &self.log.dir)?;
        let voters = &self.log.quorum;
        Ok(voters
            .check_sole_voter(state.as_ref(), &self.identity)
            .is_ok())
    }

    /// The epoch of the last record, and the log end offset.
    pub fn end(&self) -> SnapshotId {
        let of_log = self.reader.latest_epoch().unwrap_or(LeaderEpoch(0));
        SnapshotId {
            epoch: of_log.max(self.log.epoch),
            end_offset: self.reader.log_end_offset(),
        }
    }

    /// Prepare to hand the log over to `voters`. All records must have been read, and `records` is the metadata that results
    /// from them, with the feature level of `metadata.version` first.
    pub fn migrate(self, voters: VotersRecord, records: Vec<MetadataRecord>) -> LogMigration {
        LogMigration {
            end: self.end(),
            log: self.log,
            voters,
            records,
        }
    }
}

impl LogMigration {
    /// Let the voters begin after `epoch`, which brokers may have heard of although the log has no record of it.
    #[must_use]
    pub fn after(mut self, epoch: LeaderEpoch) -> Self {
        self.end.epoch = self.end.epoch.max(epoch);
        self
    }

    /// Write the log of one of Apache Kafka's voters to the new directory `dir`, with the rest of `tail` after the snapshot.
    /// Only a dynamic quorum has its voters in the log.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write_for_kafka(
        self,
        dir: &Path,
        tail: RaftTail,
        is_dynamic: bool,
        now: Timestamp,
    ) -> Result<(), MetadataLogError> {
        let fs = &self.log.fs;
        fs.create_dir(dir).map_err(|source| MetadataLogError::Io {
            path: dir.to_owned(),
            source,
        })?;
        let head = self.head();
        self.write_snapshot(dir, if is_dynamic { &head } else { &[] }, now)?;
        let mut new = LogReplay::open(fs.clone(), dir, Identity::nobody(), self.log.config, now)?;
        let mut epoch = self.end.epoch;
        for batch in tail.after(self.end.end_offset) {
            epoch = batch.header().leader_epoch();
            (new.log.log).append(batch, epoch, AppendOrigin::Replication, now)?;
        }
        new.log.close()?;
        let ids = self.voters.voters.iter().map(|voter| voter.voter_id);
        let state = QuorumState {
            leader: None,
            epoch,
            voters: (!is_dynamic).then(|| ids.collect()),
        };
        state.write(&**fs, dir)?;
        self.log.close()
    }

    /// Write the metadata log with which a voter starts to `log_dir`, its new data directory.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write_to(&self, log_dir: &Path, now: Timestamp) -> Result<(), MetadataLogError> {
        let dir = log_dir.join(METADATA_DIR);
        let io = |source| MetadataLogError::Io {
            path: dir.clone(),
            source,
        };
        self.log.fs.create_dir(&dir).map_err(io)?;
        self.write_snapshot(&dir, &self.head(), now)?;
        self.log.fs.sync_dir(log_dir).map_err(io)
    }

    /// Hand over the log of this node. After a crash in between, it still belongs to the previous voters.
    ///
    /// # Errors
    /// A file cannot be written, or `quorum-state` cannot be read.
    pub fn complete(self, now: Timestamp) -> Result<(), MetadataLogError> {
        let previous = QuorumState::read(&*self.log.fs, &self.log.dir)?;
        let epoch = previous.as_ref().map(|state| state.epoch);
        // If the log does not record the previous voters, those of this file apply until the snapshot is there.
        let voters = match self.log.quorum.voters {
            Some(_) => None,
            None => previous.and_then(|state| state.voters),
        };
        // The leader of the previous voters must not be mistaken for one of the new voters.
        let state = QuorumState {
            leader: None,
            epoch: epoch.map_or(self.end.epoch, |epoch| epoch.max(self.end.epoch)),
            voters,
        };
        state.write(&*self.log.fs, &self.log.dir)?;
        self.write_snapshot(&self.log.dir, &self.head(), now)?;
        self.log.close()
    }

    fn head(&self) -> [ControlRecord; 2] {
        [
            ControlRecord::kraft_version(1),
            ControlRecord::Voters(self.voters.clone()),
        ]
    }

    fn write_snapshot(
        &self,
        dir: &Path,
        head: &[ControlRecord],
        now: Timestamp,
    ) -> Result<(), MetadataLogError> {
        let mut writer = SnapshotWriter::create(
            self.log.fs.clone(),
            dir.join(self.end.file_name()),
            self.end.epoch,
            self.log.last_timestamp,
            head,
            now,
        )?;
        for chunk in self.records.chunks(CHUNK_RECORDS) {
            writer.append(chunk, now)?;
        }
        writer.freeze(now)?;
        Ok(())
    }
}
