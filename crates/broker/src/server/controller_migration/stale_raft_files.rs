//! Recognizes the Raft files that a rollback without `ottla metadata rollback` has left behind.
//!
//! Up to 0.4.0, only the voter's mark in `quorum-state` kept Apache Kafka from starting, and the start scripts of Strimzi
//! and Bitnami delete that file. Kafka then continues the metadata log, and ignores the Raft files. A voter that
//! started from these would discard what Kafka has added.
//!
//! A missing mark alone proves nothing, because Kafka may never have had a quorum. The evidence is a metadata log that goes
//! beyond the Raft files. Whatever Kafka has committed is on a majority, so the voters whose Raft files still count cannot
//! elect a leader without it.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_controller::voter::raft_tail::RaftTail;
use ottla_controller::voter::replica::has_records;
use ottla_controller::voter::voter_state::VoterState;
use ottla_metadata::format::METADATA_DIR;
use ottla_protocol::ids::Timestamp;
use ottla_storage::fs::Fs;

use super::import::read_own_log;
use super::{ControllerMigrationError, io_failed};
use crate::server::embedded_controller::failed;

/// What the Raft files of a node are worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum RaftFiles {
    /// There are none, or they belong to no quorum yet.
    Unused,
    /// They have all that the metadata log has.
    Current,
    /// Another controller has continued the metadata log.
    Stale,
}

impl RaftFiles {
    /// Examines those of a node whose data directories are locked, and changes nothing.
    pub(in crate::server) fn find(
        fs: &Arc<dyn Fs>,
        config: &BrokerConfig,
        now: Timestamp,
    ) -> Result<Self, ControllerMigrationError> {
        let dir = config.metadata_log_dir().join(METADATA_DIR);
        let io = |error| io_failed(&dir, error);
        let files = ottla_quorum::inspect(Arc::clone(fs), &dir).map_err(failed)?;
        if files.is_none_or(|files| files.group.is_none()) {
            return Ok(Self::Unused);
        }
        let is_marked = VoterState::read(&**fs, &dir).map_err(io)?.is_some();
        if is_marked || !has_records(&**fs, &dir).map_err(io)? {
            return Ok(Self::Current);
        }
        let Some(contents) = ottla_quorum::contents(Arc::clone(fs), &dir).map_err(failed)? else {
            return Ok(Self::Stale);
        };
        let tail = RaftTail::new(contents, config.node_id()).map_err(io)?;
        if tail.is_behind(read_own_log(fs, config, now)?.0) {
            Ok(Self::Stale)
        } else {
            Ok(Self::Current)
        }
    }
}
