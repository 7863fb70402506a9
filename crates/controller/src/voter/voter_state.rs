//! The file `quorum-state` of a voter.
//!
//! Apache Kafka must not start on the directory of a voter: it would vote with a log that may lack committed entries. So
//! the file has a `data_version` that Kafka refuses. The start scripts of Strimzi and Bitnami delete it, so a
//! [`KafkaBarrier`] stands beside it. The votes themselves are in the Raft files.

use std::io;
use std::path::Path;

use ottla_metadata::quorum_state::{OF_VOTER, QuorumState};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset};
use ottla_storage::fs::{Fs, write_atomically};
use ottla_storage::kafka_barrier::KafkaBarrier;
use serde_json::json;

/// The epochs that the first claim after `ottla quorum recover` leaves out. Brokers may have seen them, with records that
/// are lost.
pub(super) const LOST_EPOCHS: i32 = 10_000;

/// What `ottla quorum recover` has found, for the first claim after it. The file has it while it has the mark of a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The last epoch of the survivor's metadata log.
    pub epoch: LeaderEpoch,
    /// The end of that log. The survivor does not know whether later Raft entries were committed.
    pub committed_end: Offset,
    /// Brokers were restored from backups, so coordinators and partitions may disagree on transactions.
    pub is_restore: bool,
}

impl Recovery {
    /// Read it from the file in the directory `dir` of a metadata log.
    pub fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Self>> {
        Ok(QuorumState::read_for_voter(fs, dir)?.and_then(|json| {
            let recovery = &json["recovery"];
            Some(Self {
                epoch: LeaderEpoch(recovery["epoch"].as_i64()?.try_into().ok()?),
                committed_end: Offset(recovery["committedEnd"].as_i64()?),
                is_restore: recovery["restore"] == true,
            })
        }))
    }

    /// Whether a metadata log that has reached `epoch` has the claim already. A crash can leave the mark in the file.
    pub fn is_claimed(self, epoch: LeaderEpoch) -> bool {
        epoch.0 >= self.epoch.0.saturating_add(LOST_EPOCHS)
    }
}

/// The content of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VoterState {
    /// The leader of the last epoch. It is set only from a clean stop to the next start.
    pub last_leader: Option<BrokerId>,
    /// Committed records may be lost, and no leader has made up for that yet.
    pub is_recovered: bool,
}

impl VoterState {
    /// Read the file in the directory `dir` of a metadata log; `None` if that is not a voter's.
    pub fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Self>> {
        if fs.stat(&QuorumState::path(dir))?.is_none() {
            return Ok(KafkaBarrier::Voter.is_in(fs, dir)?.then(Self::default));
        }
        Ok(QuorumState::read_for_voter(fs, dir)?.map(|json| {
            let leader = json["leaderId"].as_u64().and_then(|id| id.try_into().ok());
            Self {
                last_leader: leader.map(BrokerId),
                is_recovered: json["recovered"] == true,
            }
        }))
    }

    /// Replace the file durably.
    pub fn write(self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        self.write_with(None, fs, dir)
    }

    /// As [`Self::write`], with the details of a recovery.
    pub fn write_with(self, recovery: Option<Recovery>, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        let mut json = json!({
            "writtenBy": "a voter of Ottla; see `ottla quorum leave`",
            "leaderId": self.last_leader.map_or(-1, |leader| leader.0),
            "recovered": self.is_recovered,
            "data_version": OF_VOTER,
        });
        if let Some(recovery) = recovery.filter(|_| self.is_recovered) {
            json["recovery"] = json!({
                "epoch": recovery.epoch.0,
                "committedEnd": recovery.committed_end.0,
                "restore": recovery.is_restore,
            });
        }
        write_atomically(fs, &QuorumState::path(dir), json.to_string().as_bytes())?;
        // After the file, because a barrier alone is taken for a voter's state without a recovery.
        if !KafkaBarrier::Voter.is_in(fs, dir)? {
            KafkaBarrier::Voter.create(fs, dir)?;
            fs.sync_dir(dir)?;
        }
        Ok(())
    }
}
