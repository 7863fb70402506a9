//! The controllers of Apache Kafka are replaced on their own directories (`ottla.metadata.import.enable`).
//!
//! The voters compare their logs while they form the quorum; see `formation/take_over.rs` in `crates/quorum`. Until all have
//! answered, Kafka's files stay as they are.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ottla_config::{BrokerConfig, Endpoint};
use ottla_controller::voter::replica::has_records;
use ottla_controller::voter::voter_state::VoterState;
use ottla_metadata::format::METADATA_DIR;
use ottla_metadata::quorum_state::QuorumState;
use ottla_protocol::ids::{LeaderEpoch, Timestamp};
use ottla_quorum::{DIR_NAME, KafkaLog};
use ottla_storage::backup::restored;
use ottla_storage::fs::{Fs, read_small, write_atomically};

use super::import::{Source, read_controller, with_scratch};
use super::kafka_files::KafkaFiles;
use super::{
    ControllerMigrationError, io_failed, lock_dirs, records_of, refused, remove_raft_files,
};
use crate::server::StartError;
use crate::server::data_dirs::DataDirs;
use crate::server::embedded_controller::{check_supported, failed};

const KEY: &str = "ottla.metadata.import.enable";
/// The file among the Raft files that says where Kafka's log ended when they were created.
const COMPARED_END: &str = "kafka-log-end";

/// What a starting voter without a group tells the others about the log of Kafka's that it has. An interrupted take-over is
/// undone first.
pub(in crate::server) fn kafka_log(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    dirs: &DataDirs,
    now: Timestamp,
) -> Result<Option<KafkaLog>, ControllerMigrationError> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let io = |error| io_failed(&dir, error);
    KafkaFiles::new(&**fs, &dir).restore(now).map_err(io)?;
    let is_enabled = is_enabled(config);
    let own = match source_for_voter(fs, config, now) {
        Ok(Some(own)) if !restored::recognize(&**fs, dirs.log_dirs()).map_err(io)? => own,
        Err(error) if is_enabled => return Err(error),
        // Whoever needs the log reports that it cannot be read.
        _ => return Ok(None),
    };
    if !is_enabled {
        return Err(refused(&format!(
            "{} belongs to a controller of Apache Kafka. To take its cluster over, stop all of Kafka's controllers, and \
             start Ottla in place of each with {KEY}=true. To move the controllers to other nodes, use `ottla metadata import`",
            dir.display()
        )));
    }
    check_supported(&own.image)?;
    let end = own.log.end();
    let compared = dir.join(DIR_NAME).join(COMPARED_END);
    let name = end.file_name();
    if read_small(&**fs, &compared, 256).map_err(io)?.as_deref() != Some(name.as_bytes()) {
        remove_raft_files(&**fs, &dir)?;
        fs.create_dir(&dir.join(DIR_NAME)).map_err(io)?;
        write_atomically(&**fs, &compared, name.as_bytes()).map_err(io)?;
    }
    let number = |epoch: LeaderEpoch| u32::try_from(epoch.0).unwrap_or(0);
    Ok(Some(KafkaLog {
        cluster_id: dirs.cluster_id().to_owned(),
        end: (number(end.epoch), end.end_offset.0.unsigned_abs()),
        epoch: number(own.epoch.max(end.epoch)),
        voters: own.voters,
    }))
}

fn is_enabled(config: &BrokerConfig) -> bool {
    config.quorum.ottla_metadata_import_enable
}

/// The metadata of this node, if it is one of several voters of Kafka's.
fn source_for_voter(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    now: Timestamp,
) -> Result<Option<Source>, ControllerMigrationError> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let io = |error| io_failed(&dir, error);
    if !has_records(&**fs, &dir).map_err(io)?
        || VoterState::read(&**fs, &dir).map_err(io)?.is_some()
    {
        return Ok(None);
    }
    let mut own = with_scratch(&**fs, &dir, || read_own(fs, config, now))?;
    // The voters of a static quorum are only in `quorum-state`, which start scripts delete. Kafka then uses its settings.
    let has_state = fs.stat(&QuorumState::path(&dir)).map_err(io)?.is_some();
    if own.voters.is_empty() && !has_state && is_enabled(config) {
        own.voters = config.static_voters().iter().map(|(id, _)| *id).collect();
    }
    Ok(Some(own).filter(|it| it.voters.len() > 1 && it.voters.contains(&it.id)))
}

fn read_own(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    now: Timestamp,
) -> Result<Source, ControllerMigrationError> {
    read_controller(
        fs,
        config,
        &config.metadata_log_dir(),
        config.node_id(),
        now,
    )
}

/// Let this node have the metadata of its log as a single node would, from where it founds the quorum after `epoch`.
pub(in crate::server) fn take_over(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    dirs: &mut DataDirs,
    epoch: LeaderEpoch,
    now: Timestamp,
) -> Result<(), ControllerMigrationError> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let io = |error| io_failed(&dir, error);
    let files = KafkaFiles::new(&**fs, &dir);
    files.restore(now).map_err(io)?;
    with_scratch(&**fs, &dir, || {
        let Source { log, image, .. } = read_own(fs, config, now)?;
        let formatted = dirs.format(fs, config, None, None, now);
        formatted.map_err(StartError::from)?;
        files.keep(now).map_err(io)?;
        let log = log.migrate(dirs.identity().voters(), records_of(&image));
        let written = log.after(epoch).write_to(&config.metadata_log_dir(), now);
        tracing::info!(
            topics = image.topics.len(),
            "taking the metadata over from Apache Kafka's controllers"
        );
        Ok(written.map_err(failed)?)
    })
}

/// This node joins the founder. It keeps Kafka's files, to go back if the quorum does not come about.
pub(in crate::server) fn keep_files(
    fs: &dyn Fs,
    config: &BrokerConfig,
    now: Timestamp,
) -> io::Result<()> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let files = KafkaFiles::new(fs, &dir);
    files.restore(now)?;
    files.keep(now)
}

/// A controller is active, so the files that Kafka had left are outdated.
pub(in crate::server) fn complete(
    fs: &dyn Fs,
    config: &BrokerConfig,
    now: Timestamp,
) -> io::Result<()> {
    KafkaFiles::new(fs, &config.metadata_log_dir().join(METADATA_DIR)).retire(now)
}

/// The value of `controller.quorum.voters` for a node of one of Kafka's dynamic quorums.
pub(crate) fn voter_list(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    now: Timestamp,
) -> Option<String> {
    // Locking would create the directories.
    let is_there = has_records(&**fs, &config.metadata_log_dir().join(METADATA_DIR)).ok()?;
    let _locked = is_there.then(|| lock_dirs(fs, config))?.ok()?;
    let own = source_for_voter(fs, config, now).ok()??;
    let listener = config.controller_listener().ok()?.name;
    let entries = own.log.voters().iter().map(|voter| {
        let endpoints = voter.endpoints.iter();
        let at = endpoints.min_by_key(|it| !it.name.eq_ignore_ascii_case(&listener))?;
        let address = Endpoint {
            host: at.host.clone(),
            port: at.port,
        };
        Some((voter.voter_id, format!("{}@{address}", voter.voter_id)))
    });
    let entries: BTreeMap<_, _> = entries.collect::<Option<_>>()?;
    let entries: Vec<_> = entries.into_values().collect();
    (!entries.is_empty()).then(|| entries.join(","))
}
