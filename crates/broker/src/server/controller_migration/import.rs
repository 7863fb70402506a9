//! A stopped node takes the metadata over from the stopped controllers of Apache Kafka, to found a quorum with it.
//!
//! Every committed record is on a majority of them. So among a majority, the log with the highest epoch and offset has all,
//! as an election would find. Their directories are only read.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_controller::raft_log::LogReplay;
use ottla_controller::voter::replica::{has_records, set_aside};
use ottla_controller::voter::voter_state::VoterState;
use ottla_metadata::format::METADATA_DIR;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::quorum::Identity;
use ottla_metadata::quorum_state::QuorumState;
use ottla_metadata::record::AbortTransactionRecord;
use ottla_metadata::snapshot::SnapshotId;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, Timestamp};
use ottla_storage::fs::{EntryKind, Fs};
use ottla_storage::log_dir::{LogDir, LogDirError};
use ottla_storage::meta_properties;
use ottla_storage::meta_properties::MetaProperties;

use super::{
    ControllerMigrationError, MigrationSummary, StoppedNode, io_failed, lock_dirs, records_of,
    refused, remove_raft_files, summary,
};
use crate::server::StartError;
use crate::server::data_dirs::{DataDirError, is_same};
use crate::server::embedded_controller::{check_supported, failed, limits, replay};

/// The directory in that of the metadata log with copies of the controllers' logs, which opening them may repair.
pub(super) const SCRATCH: &str = "importing";

/// The metadata of one controller.
pub(super) struct Source {
    pub(super) id: BrokerId,
    pub(super) log: LogReplay,
    pub(super) image: MetadataImage,
    /// The voters that it knows.
    pub(super) voters: Vec<BrokerId>,
    /// The highest epoch that it has seen.
    pub(super) epoch: LeaderEpoch,
}

/// Makes this node the founder of a quorum with the metadata of the controllers whose data directories are `from`. Returns
/// what it has taken, and from which of them.
pub(crate) fn import_metadata(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    from: &[PathBuf],
    now: Timestamp,
) -> Result<(MigrationSummary, BrokerId), ControllerMigrationError> {
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    let io = |error| io_failed(&dir, error);
    let mut locks = Vec::new();
    let mut named: Vec<(&Path, MetaProperties)> = Vec::new();
    for path in from {
        if named.iter().any(|(other, _)| is_same(&**fs, path, other)) {
            continue;
        }
        let (lock, meta) = lock_controller(fs, path)?;
        // The node's own directory is locked together with its others.
        if !is_same(&**fs, path, &config.metadata_log_dir()) {
            locks.push(lock);
        }
        named.push((path, meta));
    }
    let (_, first) = named
        .first()
        .ok_or_else(|| refused("no directory is named"))?;
    let cluster_id = &first.cluster_id;
    if let Some((other, _)) = named.iter().find(|(_, it)| it.cluster_id != *cluster_id) {
        let first = from[0].display();
        let other = other.display();
        return Err(refused(&format!(
            "{first} and {other} belong to different clusters"
        )));
    }
    if VoterState::read(&**fs, &dir).map_err(io)?.is_some() {
        return Err(refused(
            "this node is a voter already: see `ottla quorum leave --help`",
        ));
    }
    let mut dirs = match has_records(&**fs, &dir).map_err(io)? {
        true => {
            let node = StoppedNode::open(fs, config, now)?;
            if node.log.is_sole_voter().map_err(failed)? {
                return Err(refused(
                    "this node has metadata of its own, which would be lost",
                ));
            }
            node.dirs
        }
        false => lock_dirs(fs, config)?,
    };
    if !dirs.is_new() && dirs.cluster_id() != cluster_id {
        let own = dirs.cluster_id();
        return Err(refused(&format!(
            "the controllers belong to cluster {cluster_id}, but this node to cluster {own}"
        )));
    }
    with_scratch(&**fs, &dir, || {
        let read = |(path, meta): &(&Path, MetaProperties)| {
            read_controller(fs, config, path, meta.node_id, now)
        };
        let sources = named.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        let own = QuorumState::read(&**fs, &dir).map_err(failed)?;
        let epochs = sources.iter().map(|it| it.epoch);
        let epoch = epochs.chain(own.map(|it| it.epoch)).max();
        let Source { id, log, image, .. } = choose(sources)?;
        check_supported(&image)?;
        let formatted = dirs.format(fs, config, None, Some(cluster_id.clone()), now);
        formatted.map_err(StartError::from)?;
        remove_raft_files(&**fs, &dir)?;
        set_aside(&**fs, &dir, now).map_err(io)?;
        let state = QuorumState {
            leader: None,
            epoch: epoch.unwrap_or(LeaderEpoch(0)),
            voters: None,
        };
        state.write(&**fs, &dir).map_err(failed)?;
        let log = log.migrate(dirs.identity().voters(), records_of(&image));
        log.write_to(&config.metadata_log_dir(), now)
            .map_err(failed)?;
        Ok((summary(cluster_id, &image), id))
    })
}

/// Run `work`, which may use [`SCRATCH`] in the directory `dir` of the metadata log.
pub(super) fn with_scratch<T>(
    fs: &dyn Fs,
    dir: &Path,
    work: impl FnOnce() -> Result<T, ControllerMigrationError>,
) -> Result<T, ControllerMigrationError> {
    let scratch = dir.join(SCRATCH);
    let remove = || match fs.stat(&scratch)? {
        Some(_) => fs.remove_dir(&scratch),
        None => Ok(()),
    };
    remove().map_err(|error| io_failed(&scratch, error))?;
    let result = work();
    remove().map_err(|error| io_failed(&scratch, error))?;
    result
}

/// Where this node's own metadata log ends, and its metadata. The files stay as they are.
pub(super) fn read_own_log(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    now: Timestamp,
) -> Result<(SnapshotId, MetadataImage), ControllerMigrationError> {
    let path = config.metadata_log_dir();
    with_scratch(&**fs, &path.join(METADATA_DIR), || {
        let own = read_controller(fs, config, &path, config.node_id(), now)?;
        Ok((own.log.end(), own.image))
    })
}

fn lock_controller(
    fs: &Arc<dyn Fs>,
    path: &Path,
) -> Result<(LogDir, MetaProperties), ControllerMigrationError> {
    let other = || {
        let path = path.display();
        refused(&format!(
            "{path} is not the data directory of a controller, with meta.properties and {METADATA_DIR}"
        ))
    };
    for name in [meta_properties::FILE_NAME, METADATA_DIR] {
        let found = fs.stat(&path.join(name));
        found
            .map_err(|error| io_failed(path, error))?
            .ok_or_else(other)?;
    }
    let dir = LogDir::open(Arc::clone(fs), path).map_err(|error| match error {
        LogDirError::Locked { .. } => ControllerMigrationError::Running(DataDirError::Dir(error)),
        error => StartError::DataDir(error.into()).into(),
    })?;
    let meta = dir.meta().cloned().ok_or_else(other)?;
    Ok((dir, meta))
}

/// Read a copy of the log in the data directory `path` of the controller `id`.
pub(super) fn read_controller(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    path: &Path,
    id: BrokerId,
    now: Timestamp,
) -> Result<Source, ControllerMigrationError> {
    let dir = path.join(METADATA_DIR);
    let scratch = config.metadata_log_dir().join(METADATA_DIR).join(SCRATCH);
    let copy = &scratch.join(id.to_string());
    let copied = (|| {
        if VoterState::read(&**fs, &dir)?.is_some() {
            return Err(std::io::Error::other("it belongs to a voter of Ottla"));
        }
        if fs.stat(copy)?.is_some() {
            fs.remove_dir(copy)?;
        }
        fs.create_dir(copy)?;
        for entry in fs
            .list(&dir)?
            .iter()
            .filter(|it| it.kind == EntryKind::File)
        {
            let from = dir.join(&entry.name);
            let len = fs.stat(&from)?.map_or(0, |stat| stat.len);
            fs.copy(&from, &copy.join(&entry.name), len)?;
        }
        Ok(())
    })();
    copied.map_err(|error| io_failed(&dir, error))?;
    let log = LogReplay::open(
        Arc::clone(fs),
        copy,
        Identity::nobody(),
        limits(config),
        now,
    );
    let mut log = log.map_err(failed)?;
    let (mut loader, _) = replay(&mut log, config, now)?;
    if loader.open_transaction().is_some() {
        let (abort, at) = (
            AbortTransactionRecord::default(),
            loader.latest().provenance,
        );
        loader.replay(&abort.into(), at).map_err(failed)?;
    }
    let state = QuorumState::read(&**fs, copy).map_err(failed)?;
    let voters = match log.voters() {
        [] => state
            .as_ref()
            .and_then(|it| it.voters.clone())
            .unwrap_or_default(),
        voters => voters.iter().map(|voter| voter.voter_id).collect(),
    };
    Ok(Source {
        id,
        image: loader.latest().clone(),
        voters,
        epoch: state.map_or(LeaderEpoch(0), |it| it.epoch),
        log,
    })
}

/// The source with the longest log, if they are a majority of its voters.
fn choose(sources: Vec<Source>) -> Result<Source, ControllerMigrationError> {
    let given: Vec<_> = sources.iter().map(|it| it.id).collect();
    let longest = sources.into_iter().max_by_key(|it| it.log.end());
    let longest = longest.filter(|it| it.image.provenance.last_contained_offset >= Offset(0));
    let longest = longest.ok_or_else(|| refused("the controllers have no metadata"))?;
    let present = longest
        .voters
        .iter()
        .filter(|id| given.contains(id))
        .count();
    if 2 * present <= longest.voters.len() {
        let voters: Vec<_> = longest.voters.iter().map(ToString::to_string).collect();
        return Err(refused(&format!(
            "the voters are {}, and only a majority of them has all metadata: name the directories of more of them",
            voters.join(", ")
        )));
    }
    Ok(longest)
}
