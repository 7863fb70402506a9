//! Commands on a stopped voter: it leaves its quorum, or starts a new one after the majority is lost.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_config::topic_name::TRANSACTIONS_TOPIC;
use ottla_controller::voter::replica::{has_records, set_aside};
use ottla_controller::voter::voter_state::{Recovery, VoterState};
use ottla_metadata::format::METADATA_DIR;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::quorum_state::QuorumState;
use ottla_protocol::ids::Timestamp;
use ottla_quorum::Summary;
use ottla_storage::backup::restored;
use ottla_storage::fs::{Fs, remove_if_exists};
use ottla_storage::own_files::LATE_REPLICAS;

use super::kafka_files::KafkaFiles;
use super::stale_raft_files::RaftFiles;
use super::{
    ControllerMigrationError, StoppedNode, io_failed, lock_dirs, refused, remove_raft_files,
};
use crate::server::embedded_controller::failed;

/// What a node would start a new quorum with.
#[derive(Debug)]
pub(crate) enum Survivor {
    /// Its Raft files.
    Voter(Summary),
    /// Its copy of the metadata log, up to this offset: it is a broker, or restored from a backup.
    Copy(i64),
}

/// Makes the directories of a voter or a broker those of a node without metadata. Its copy is kept in a subdirectory, which
/// is returned.
pub(crate) fn leave_quorum(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    now: Timestamp,
) -> Result<Option<std::path::PathBuf>, ControllerMigrationError> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let io = |error| io_failed(&dir, error);
    if fs.stat(&dir).map_err(io)?.is_none() {
        return Err(ControllerMigrationError::NoMetadata(
            config.metadata_log_dir(),
        ));
    }
    let _locked = match has_records(&**fs, &dir).map_err(io)? {
        true if VoterState::read(&**fs, &dir).map_err(io)?.is_none() => {
            let node = StoppedNode::open(fs, config, now)?;
            if node.log.is_sole_voter().map_err(failed)? {
                return Err(refused(
                    "this is a single node, which has the only copy of its metadata",
                ));
            }
            node.dirs
        }
        _ => lock_dirs(fs, config)?,
    };
    remove_raft_files(&**fs, &dir)?;
    KafkaFiles::new(&**fs, &dir).retire(now).map_err(io)?;
    let kept = set_aside(&**fs, &dir, now).map_err(io)?;
    // Until here Apache Kafka refuses the directory, and the command can be repeated.
    QuorumState::remove(&**fs, &dir).map_err(io)?;
    Ok(kept)
}

/// Says what this node has of the metadata. With `execute`, it becomes the only voter of a new quorum with that, and
/// the second result is what it has saved for its first claim. `is_restore` is the operator's choice of
/// [`Recovery::is_restore`].
pub(crate) fn recover_quorum(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    execute: bool,
    is_restore: Option<bool>,
    now: Timestamp,
) -> Result<(Survivor, Option<Recovery>), ControllerMigrationError> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let io = |error| io_failed(&dir, error);
    let recovered = VoterState {
        last_leader: None,
        is_recovered: true,
    };
    let inspect = || ottla_quorum::inspect(Arc::clone(fs), &dir).map_err(failed);
    let is_stale = || {
        let _locked = lock_dirs(fs, config)?;
        RaftFiles::find(fs, config, now).map(|files| files == RaftFiles::Stale)
    };
    if inspect()?.is_some_and(|files| files.last_entry.is_some()) && !is_stale()? {
        let mut recovery = None;
        match execute.then(|| StoppedNode::open(fs, config, now)) {
            Some(Ok(node)) => {
                recovery = Some(recovery_of(&**fs, config, &node, is_restore)?);
                give_up_witnesses(&**fs, config, &node.image)?;
            }
            Some(Err(error)) if is_restore == Some(true) => return Err(error),
            // If its copy of the metadata cannot be read, the replicas wait.
            Some(Err(_)) | None => {}
        }
        let _locked = lock_dirs(fs, config)?;
        if execute {
            recovered.write_with(recovery, &**fs, &dir).map_err(io)?;
            let before = ottla_quorum::recover(Arc::clone(fs), &dir).map_err(failed)?;
            return Ok((Survivor::Voter(before), recovery));
        }
        let files = inspect()?.ok_or(ControllerMigrationError::NoMetadata(dir))?;
        return Ok((Survivor::Voter(files), None));
    }
    let node = StoppedNode::open(fs, config, now)?;
    if node.voter.is_none() && node.log.is_sole_voter().map_err(failed)? {
        return Err(ControllerMigrationError::IsStandalone);
    }
    let end = node.image.provenance.last_contained_offset.0 + 1;
    let mut recovery = None;
    if execute {
        recovery = Some(recovery_of(&**fs, config, &node, is_restore)?);
        give_up_witnesses(&**fs, config, &node.image)?;
        let records = node.records();
        let log = node.log.migrate(node.dirs.identity().voters(), records);
        // The mark comes first: without it, the snapshot would be that of a single node which has lost nothing.
        recovered.write_with(recovery, &**fs, &dir).map_err(io)?;
        remove_raft_files(&**fs, &dir)?;
        log.write_to(&config.metadata_log_dir(), now)
            .map_err(failed)?;
    }
    Ok((Survivor::Copy(end), recovery))
}

/// The recovery of a survivor. An unfinished one continues: a start may have added uncommitted entries to its metadata log
/// since.
fn recovery_of(
    fs: &dyn Fs,
    config: &BrokerConfig,
    node: &StoppedNode,
    is_restore: Option<bool>,
) -> Result<Recovery, ControllerMigrationError> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let io = |error| io_failed(&dir, error);
    let provenance = &node.image.provenance;
    let epoch = provenance.last_contained_epoch;
    let is_backup = restored::recognize(fs, node.dirs.log_dirs()).map_err(io)?;
    let unfinished = Recovery::read(fs, &dir).map_err(io)?;
    let unfinished = unfinished.filter(|it| !it.is_claimed(epoch));
    let is_safe = config.is_broker() && !is_backup && !depends_on_other_logs(&node.image, config);
    let default = is_safe.then_some(false);
    let earlier = unfinished.map(|it| it.is_restore);
    let is_restore = is_restore.or(earlier).or(default);
    Ok(Recovery {
        epoch: unfinished.map_or(epoch, |it| it.epoch),
        committed_end: unfinished.map_or(provenance.last_contained_offset.plus(1), |it| {
            it.committed_end
        }),
        is_restore: is_restore.ok_or(ControllerMigrationError::TransactionsUndecided)?,
    })
}

/// Whether transactions may continue on the log of another broker, which may have been restored from a backup.
fn depends_on_other_logs(image: &MetadataImage, config: &BrokerConfig) -> bool {
    let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions());
    image.topics.by_name(TRANSACTIONS_TOPIC).is_some()
        && partitions.any(|(_, it)| !it.isr.contains(&config.node_id()))
}

/// Let the survivor lead with the logs that it has, if no other broker can have survived. After a crash, it would otherwise
/// wait for the lost nodes, to compare its logs with theirs.
fn give_up_witnesses(
    fs: &dyn Fs,
    config: &BrokerConfig,
    image: &MetadataImage,
) -> Result<(), ControllerMigrationError> {
    let voters = config.static_voters();
    let is_voter = |id| voters.iter().any(|(voter, _)| *voter == id);
    // Of up to three voters, one is left if half of them are lost.
    if voters.len() > 3 || !image.cluster.brokers().all(|it| is_voter(it.id())) {
        return Ok(());
    }
    config.log_dirs().iter().try_for_each(|dir| {
        let list = dir.join(LATE_REPLICAS);
        remove_if_exists(fs, &list).map_err(|error| io_failed(&list, error))
    })
}
