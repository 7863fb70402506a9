//! The file `quorum-state` of a voter.
//!
//! Apache Kafka must not start on the directory of a voter: it would vote with a log that may lack committed entries. So
//! the file has a `data_version` that Kafka refuses. The votes themselves are in the Raft files.

use std::io;
use std::path::Path;

use ottla_protocol::ids::BrokerId;
use ottla_storage::fs::{Fs, write_atomically};
use serde_json::json;

use crate::metadata::quorum_state::{OF_VOTER, QuorumState};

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
        Ok(QuorumState::of_voter(fs, dir)?.map(|json| {
            let leader = json["leaderId"].as_u64().and_then(|id| id.try_into().ok());
            Self {
                last_leader: leader.map(BrokerId),
                is_recovered: json["recovered"] == true,
            }
        }))
    }

    /// Replace the file durably.
    pub fn write(self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        let json = json!({
            "writtenBy": "a voter of Ottla; see `ottla quorum leave`",
            "leaderId": self.last_leader.map_or(-1, |leader| leader.0),
            "recovered": self.is_recovered,
            "data_version": OF_VOTER,
        });
        write_atomically(fs, &QuorumState::path(dir), json.to_string().as_bytes())
    }
}
