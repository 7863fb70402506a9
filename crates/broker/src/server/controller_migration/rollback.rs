//! A stopped voter becomes a controller of Apache Kafka on its own directories. Each node does that by itself.
//!
//! A majority of the voters has each committed entry in its Raft files. So each gives Kafka its whole log, and Kafka's
//! first election finds a leader that has all of them.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_controller::voter::raft_tail::RaftTail;
use ottla_controller::voter::replica::has_records;
use ottla_controller::voter::voter_state::VoterState;
use ottla_metadata::format::METADATA_DIR;
use ottla_metadata::kafka_release::rollback_warnings;
use ottla_metadata::record::MetadataVersion;
use ottla_metadata::record::control::VotersRecord;
use ottla_protocol::ids::{BrokerId, Timestamp};
use ottla_storage::fs::Fs;
use ottla_storage::inspect::journal;

use super::import::{SCRATCH, read_own_log, with_scratch};
use super::kafka_files::KafkaFiles;
use super::stale_raft_files::RaftFiles;
use super::voter::leave_quorum;
use super::{
    ControllerMigrationError, MigrationSummary, StoppedNode, io_failed, lock_dirs, refused,
    remove_raft_files,
};
use crate::server::embedded_controller::failed;

/// What Kafka finds in the directories.
#[derive(Debug)]
pub(crate) enum RollbackSummary {
    /// The metadata of the quorum.
    Metadata {
        summary: MigrationSummary,
        version: MetadataVersion,
        /// What the release of that version will not understand.
        warnings: Vec<String>,
    },
    /// The files that it had before an unfinished take-over, or that an interrupted command has written.
    KeptFiles,
    /// No copy of the metadata: this is only a broker, which fetches them again.
    NoMetadata,
    /// What was there, because this is no voter of Ottla's.
    Unchanged { warnings: Vec<String> },
}

/// Prepares the directories of a stopped node for Apache Kafka. If it is interrupted, it must be run again.
pub(crate) fn roll_back(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    now: Timestamp,
) -> Result<RollbackSummary, ControllerMigrationError> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let io = |error| io_failed(&dir, error);
    if fs.stat(&dir).map_err(io)?.is_none() {
        return Err(ControllerMigrationError::NoMetadata(
            config.metadata_log_dir(),
        ));
    }
    let locked = lock_dirs(fs, config)?;
    // After a power cut, only the journal may have some acknowledged records.
    for path in locked.log_dirs().iter().map(|it| it.path()) {
        journal::replay(fs, path).map_err(|error| io_failed(path, error))?;
    }
    let is_marked = || {
        VoterState::read(&**fs, &dir)
            .map(|it| it.is_some())
            .map_err(io)
    };
    if !is_marked()? {
        match RaftFiles::find(fs, config, now)? {
            RaftFiles::Unused => {}
            // A start script has deleted the mark, but Kafka has added nothing.
            RaftFiles::Current => VoterState::default().write(&**fs, &dir).map_err(io)?,
            RaftFiles::Stale => remove_raft_files(&**fs, &dir)?,
        }
    }
    if !is_marked()? {
        if !config.joins_cluster() {
            let mut warnings = Vec::new();
            if has_records(&**fs, &dir).map_err(io)? {
                warnings = rollback_warnings(&read_own_log(fs, config, now)?.1);
            }
            return Ok(RollbackSummary::Unchanged { warnings });
        }
        drop(locked);
        // Kafka before 3.9 cannot read the voters in the copy.
        return leave_quorum(fs, config, now).map(|_| RollbackSummary::NoMetadata);
    }
    let files = KafkaFiles::new(&**fs, &dir);
    let has_files = files.exist().map_err(io)?;
    let contents = ottla_quorum::contents(Arc::clone(fs), &dir).map_err(failed)?;
    let tail = contents.map(|it| RaftTail::new(it, config.node_id()));
    let (_locked, done) = match tail.transpose().map_err(io)? {
        Some(tail) if tail.was_active || !has_files => {
            drop(locked);
            let node = StoppedNode::open(fs, config, now)?;
            let version = node.image.features.metadata_version();
            let done = RollbackSummary::Metadata {
                summary: node.summary(),
                version,
                warnings: rollback_warnings(&node.image),
            };
            let is_dynamic = is_dynamic(config, &tail, version)?;
            let voters = VotersRecord {
                version: 0,
                voters: tail.voters.clone(),
            };
            let records = node.records();
            let log = node.log.migrate(voters, records);
            with_scratch(&**fs, &dir, || {
                let new = dir.join(SCRATCH);
                let written = log.write_for_kafka(&new, tail, is_dynamic, now);
                written.map_err(failed)?;
                files.replace_by(&new, now).map_err(io)
            })?;
            (node.dirs, done)
        }
        _ if has_files => (locked, RollbackSummary::KeptFiles),
        _ => {
            return Err(refused(
                "this voter has not copied the metadata yet: start it until `ottla quorum status` exits with 0",
            ));
        }
    };
    remove_raft_files(&**fs, &dir)?;
    files.restore(now).map_err(io)?;
    Ok(done)
}

/// Whether Kafka is to find the voters in the log. Otherwise it takes them from the settings, which must have the right ones.
fn is_dynamic(
    config: &BrokerConfig,
    tail: &RaftTail,
    version: MetadataVersion,
) -> Result<bool, ControllerMigrationError> {
    let servers = &config.quorum.controller_quorum_bootstrap_servers;
    if !servers.is_empty() && version >= MetadataVersion::IBP_3_9_IV0 {
        return Ok(true);
    }
    let mut listed: Vec<BrokerId> = config.static_voters().iter().map(|it| it.0).collect();
    let mut voters: Vec<BrokerId> = tail.voters.iter().map(|it| it.voter_id).collect();
    listed.sort();
    voters.sort();
    if listed == voters {
        return Ok(false);
    }
    let voters: Vec<_> = voters.iter().map(ToString::to_string).collect();
    Err(refused(&format!(
        "the voters are {}: list exactly these in controller.quorum.voters on all nodes, because Apache Kafka takes them \
         from there",
        voters.join(", ")
    )))
}
