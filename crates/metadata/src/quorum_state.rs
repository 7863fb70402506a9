//! The file `quorum-state` in the metadata log directory, which persists the election state of a voter.
//!
//! The file is a single JSON object (`QuorumStateData`, `FileQuorumStateStore`), which is replaced as a whole.
//! `data_version` 0 is used with `kraft.version` 0 and includes the voters; 1 is used with `kraft.version` 1, where the
//! voters are in the log. The id -1 means none.
//!
//! An observer adds `observerId`, its node id, before it copies anything. Apache Kafka ignores that field. Every voter and
//! every single node replaces the file when it starts, and so removes it.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::{BrokerId, LeaderEpoch, TopicId};
use ottla_storage::fs::{self, Entry, Fs};
use ottla_storage::kafka_barrier::KafkaBarrier;
use serde_json::{Value, json};
use uuid::Uuid;

/// Maximum size of the file, in bytes.
const MAX_LEN: usize = 64 * 1024;
const NAME: &str = "quorum-state";
/// The `data_version` of our voters, which Apache Kafka refuses. Such a file has no election state.
pub const OF_VOTER: i32 = 1000;
const OBSERVER_ID: &str = "observerId";
/// Prefix of the subdirectories with a former metadata log, which `ottla quorum leave` keeps.
pub const REPLACED: &str = "replaced-";

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumState {
    /// Leader of the epoch, if known.
    pub leader: Option<BrokerId>,
    /// The highest epoch that this node has seen.
    pub epoch: LeaderEpoch,
    /// The voters with `kraft.version` 0; `None` if they are in the log.
    pub voters: Option<Vec<BrokerId>>,
}

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum QuorumStateError {
    /// The file cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The content is invalid. The log has the epoch as well, so the file can be rebuilt.
    #[error("{path}: {reason}; `ottla log repair` can rebuild it")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
}

impl QuorumStateError {
    /// What is wrong, without the path.
    pub fn reason(self) -> String {
        match self {
            Self::Io { source, .. } => source.to_string(),
            Self::Malformed { reason, .. } => reason,
        }
    }
}

impl QuorumState {
    /// The file in the directory `dir` of the metadata log.
    pub fn path(dir: &Path) -> PathBuf {
        dir.join(NAME)
    }

    /// Whether `path` is this file in `dir`, or the barrier that a voter puts beside it. Both stay when the log is moved.
    pub fn is_mark(dir: &Path, path: &Path) -> bool {
        path == Self::path(dir) || path == KafkaBarrier::Voter.path(dir)
    }

    /// Remove the file and a voter's barrier durably.
    pub fn remove(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        KafkaBarrier::Voter.remove(fs, dir)?;
        fs::remove_if_exists(fs, &Self::path(dir))?;
        fs.sync_dir(dir)
    }

    /// Read the file in `dir`; `None` if it does not exist.
    pub fn read(fs: &dyn Fs, dir: &Path) -> Result<Option<Self>, QuorumStateError> {
        let path = Self::path(dir);
        let bytes = match fs::read_small(fs, &path, MAX_LEN) {
            Ok(bytes) => bytes,
            Err(source) => return Err(QuorumStateError::Io { path, source }),
        };
        bytes
            .map(|bytes| Self::parse(&bytes))
            .transpose()
            .map_err(|reason| QuorumStateError::Malformed { path, reason })
    }

    /// The content of the file in `dir`, if it is that of one of our voters.
    pub fn read_for_voter(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Value>> {
        Ok(read_json(fs, dir)?.filter(|json| json["data_version"] == OF_VOTER))
    }

    /// Whether `node` has fetched the log in `dir` as an observer. The voters in such a log may be outdated: a former voter
    /// gets a snapshot and records from before its removal.
    pub fn is_of_observer(fs: &dyn Fs, dir: &Path, node: BrokerId) -> io::Result<bool> {
        let Some(json) = read_json(fs, dir)? else {
            return Ok(false);
        };
        if json[OBSERVER_ID] == node.0 {
            return Ok(true);
        }
        // Up to 0.3.0 there was no such field. A new voter of Apache Kafka can have the same file, but no replaced log.
        let has_other_leader =
            (json["leaderId"].as_i64()).is_some_and(|id| id >= 0 && id != i64::from(node.0));
        let has_no_voters = json["currentVoters"].as_array().is_some_and(Vec::is_empty);
        let is_replaced = |entry: &Entry| entry.name.starts_with(REPLACED);
        Ok(has_other_leader && has_no_voters && fs.list(dir)?.iter().any(is_replaced))
    }

    /// Replace the file in `dir`. The change is durable when this returns.
    pub fn write(&self, fs: &dyn Fs, dir: &Path) -> Result<(), QuorumStateError> {
        write_json(fs, dir, &self.to_json())
    }

    /// As [`Self::write`], for the observer `node`.
    pub fn write_as_observer(
        &self,
        fs: &dyn Fs,
        dir: &Path,
        node: BrokerId,
    ) -> Result<(), QuorumStateError> {
        let mut json = self.to_json();
        json[OBSERVER_ID] = node.0.into();
        write_json(fs, dir, &json)
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let json: Value = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let number = |object: &Value, name: &str| {
            let value = object
                .get(name)
                .and_then(Value::as_i64)
                .and_then(|value| i32::try_from(value).ok());
            value.ok_or_else(|| format!("{name} is missing or not a 32-bit number"))
        };
        let voters = match number(&json, "data_version")? {
            0 => match json.get("currentVoters") {
                Some(Value::Array(voters)) => {
                    let ids: Result<_, _> = voters
                        .iter()
                        .map(|voter| number(voter, "voterId").map(BrokerId))
                        .collect();
                    Some(ids?)
                }
                Some(Value::Null) => Some(Vec::new()),
                _ => return Err("currentVoters is missing or not a list".into()),
            },
            1 => None,
            OF_VOTER => {
                return Ok(Self {
                    leader: None,
                    epoch: LeaderEpoch(0),
                    voters: None,
                });
            }
            version => return Err(format!("unknown data_version {version}")),
        };
        let leader = number(&json, "leaderId")?;
        Ok(Self {
            leader: (leader >= 0).then_some(BrokerId(leader)),
            epoch: LeaderEpoch(number(&json, "leaderEpoch")?),
            voters,
        })
    }

    fn to_json(&self) -> Value {
        let leader = self.leader.map_or(-1, |leader| leader.0);
        match &self.voters {
            Some(voters) => {
                let voters: Vec<_> = voters
                    .iter()
                    .map(|voter| json!({ "voterId": voter.0 }))
                    .collect();
                json!({
                    "clusterId": "",
                    "leaderId": leader,
                    "leaderEpoch": self.epoch.0,
                    "votedId": -1,
                    "appliedOffset": 0,
                    "currentVoters": voters,
                    "data_version": 0,
                })
            }
            None => json!({
                "leaderId": leader,
                "leaderEpoch": self.epoch.0,
                "votedId": -1,
                "votedDirectoryId": TopicId(Uuid::nil()).to_string(),
                "data_version": 1,
            }),
        }
    }
}

/// The content of the file in `dir`; `None` if it is missing or not JSON.
fn read_json(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Value>> {
    let bytes = fs::read_small(fs, &QuorumState::path(dir), MAX_LEN)?;
    Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
}

fn write_json(fs: &dyn Fs, dir: &Path, json: &Value) -> Result<(), QuorumStateError> {
    let path = QuorumState::path(dir);
    (KafkaBarrier::Voter.remove(fs, dir))
        .and_then(|()| fs::write_atomically(fs, &path, json.to_string().as_bytes()))
        .map_err(|source| QuorumStateError::Io { path, source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_storage::fs::OsFs;

    #[test]
    fn files_of_apache_kafka_are_read() {
        let kafka_4_1 = br#"{"leaderId":1,"leaderEpoch":2,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#;
        let state = QuorumState {
            leader: Some(BrokerId(1)),
            epoch: LeaderEpoch(2),
            voters: None,
        };
        assert_eq!(QuorumState::parse(kafka_4_1), Ok(state));
        let static_quorum = br#"{"clusterId":"","leaderId":-1,"leaderEpoch":7,"votedId":3,"appliedOffset":0,"currentVoters":[{"voterId":3}],"data_version":0}"#;
        let state = QuorumState {
            leader: None,
            epoch: LeaderEpoch(7),
            voters: Some(vec![BrokerId(3)]),
        };
        assert_eq!(QuorumState::parse(static_quorum), Ok(state));
    }

    #[test]
    fn state_round_trips_through_the_file() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(QuorumState::read(&OsFs, dir.path()).unwrap(), None);
        for voters in [None, Some(vec![BrokerId(4)])] {
            let state = QuorumState {
                leader: Some(BrokerId(4)),
                epoch: LeaderEpoch(9),
                voters,
            };
            state.write(&OsFs, dir.path()).unwrap();
            assert_eq!(QuorumState::read(&OsFs, dir.path()).unwrap(), Some(state));
        }
    }

    #[test]
    fn invalid_files_are_rejected() {
        let table: &[(&[u8], &str)] = &[
            (b"", "EOF"),
            (b"{}", "data_version"),
            (br#"{"data_version":2}"#, "unknown data_version 2"),
            (br#"{"data_version":1,"leaderId":1}"#, "leaderEpoch"),
            (
                br#"{"data_version":1,"leaderId":1,"leaderEpoch":4294967296}"#,
                "leaderEpoch",
            ),
            (
                br#"{"data_version":0,"leaderId":1,"leaderEpoch":1}"#,
                "currentVoters",
            ),
        ];
        for (bytes, reason) in table {
            let error = QuorumState::parse(bytes).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
