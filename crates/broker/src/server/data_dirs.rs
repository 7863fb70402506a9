//! Opens the data directories at startup: locks them, checks that they match each other and the configuration, and
//! formats new ones.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_config::environment::NEW_CLUSTER_ID;
use ottla_config::{BrokerConfig, Origin, key_name};
use ottla_metadata::format;
use ottla_metadata::format::{FormatError, METADATA_DIR};
use ottla_metadata::quorum::Identity;
use ottla_metadata::random_id::new_id;
use ottla_metadata::record::control::VoterEndpoint;
use ottla_metadata::record::{MetadataRecord, MetadataVersion, UserScramCredentialRecord};
use ottla_protocol::ids::{Timestamp, TopicId};
use ottla_security::sasl::scram::credential;
use ottla_storage::backup::restored;
use ottla_storage::fs::Fs;
use ottla_storage::inspect::FileKind;
use ottla_storage::log_dir::{LogDir, LogDirError};
use ottla_storage::meta_properties::{MetaProperties, MetaPropertiesError};
use uuid::Uuid;

use super::acl_authorizer;

/// What a new cluster starts with.
#[derive(Debug, Clone)]
pub struct NewCluster {
    /// Its `metadata.version`, on which the levels of the other features depend.
    pub level: MetadataVersion,
    /// The levels of features that differ from the defaults for `level`.
    pub features: BTreeMap<String, i16>,
    /// Its users.
    pub credentials: Vec<UserScramCredentialRecord>,
}

impl Default for NewCluster {
    /// The same levels as by default from `kafka-storage format` of Apache Kafka 4.4, and no users.
    fn default() -> Self {
        Self {
            level: MetadataVersion::IBP_4_4_IV2,
            features: BTreeMap::new(),
            credentials: Vec::new(),
        }
    }
}

impl NewCluster {
    /// The first records of its metadata log.
    pub(super) fn records(&self) -> Vec<MetadataRecord> {
        let mut records = format::feature_records_with(self.level, &self.features);
        records.extend(self.credentials.iter().cloned().map(MetadataRecord::from));
        records
    }
}

/// Why the data directories cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// A directory cannot be locked or read.
    #[error(transparent)]
    Dir(LogDirError),
    /// The directory belongs to a broker with metadata in ZooKeeper.
    #[error(
        "{dir} was written by an Apache Kafka broker in ZooKeeper mode: migrate that cluster to KRaft with Apache Kafka 3.9 first, or start with an empty directory and copy the topics with MirrorMaker"
    )]
    ZooKeeper {
        /// The directory.
        dir: PathBuf,
    },
    /// The directories belong to different clusters.
    #[error(
        "{dir} belongs to cluster {found}, {other} to cluster {expected}: all directories in log.dirs must belong to the same cluster"
    )]
    ClusterId {
        /// One directory.
        dir: PathBuf,
        /// Its cluster id.
        found: String,
        /// Another directory.
        other: PathBuf,
        /// Its cluster id.
        expected: String,
    },
    /// The directories belong to a different cluster than configured.
    #[error(
        "{dir} belongs to cluster {found}, but ottla.cluster.id (or CLUSTER_ID) is {expected}: remove that setting, or use another directory"
    )]
    OtherCluster {
        /// The first formatted directory.
        dir: PathBuf,
        /// Its cluster id.
        found: String,
        /// The configured cluster id.
        expected: String,
    },
    /// The directory belongs to another node.
    #[error(
        "{dir} belongs to node {found}, but node.id is {expected}: set node.id={found}, or use another directory"
    )]
    NodeId {
        /// The directory.
        dir: PathBuf,
        /// Its node id.
        found: i32,
        /// The configured node id.
        expected: i32,
    },
    /// The metadata directory is new, but the cluster already exists.
    #[error(
        "{dir} holds no metadata, but the other directories belong to cluster {cluster_id}: mount its disk, or set metadata.log.dir to the directory that has __cluster_metadata-0"
    )]
    NoMetadata {
        /// The directory.
        dir: PathBuf,
        /// The cluster id.
        cluster_id: String,
    },
    /// The directories are new, but have held a cluster before.
    #[error(
        "{dir} is empty, but held the data of cluster {cluster_id} when this node last ran: mount its disk, or restore a backup. To start over with an empty cluster, run `ottla format` with this node's configuration"
    )]
    Emptied {
        /// The directory for the metadata.
        dir: PathBuf,
        /// The cluster that it has held.
        cluster_id: String,
    },
    /// A new broker of a cluster does not know the id of the cluster.
    #[error(
        "the data directories are new, and their cluster id is not known: set ottla.cluster.id to that of the cluster, which `kafka-cluster cluster-id` shows; a broker that starts asks the controllers"
    )]
    NoClusterId,
    /// One directory is named twice.
    #[error("log.dirs names the same directory twice: {dir} and {other}")]
    Duplicate {
        /// The directory.
        dir: PathBuf,
        /// The other name for it.
        other: PathBuf,
    },
    /// The directory has metadata, but no `meta.properties` that identifies its cluster and node.
    #[error(
        "{0} has a metadata log, but no meta.properties: restore the file, or let `ottla log repair` write it from the log"
    )]
    NoMetaProperties(PathBuf),
    /// A new directory cannot be formatted.
    #[error("{dir} cannot be formatted: {reason}")]
    Format {
        /// The directory.
        dir: PathBuf,
        /// The reason.
        reason: String,
    },
}

impl From<LogDirError> for DataDirError {
    fn from(error: LogDirError) -> Self {
        match error {
            // It lacks an id that KRaft needs.
            LogDirError::Meta {
                dir,
                error:
                    MetaPropertiesError::Value {
                        key: "version",
                        value,
                    },
            } if value == "0" => Self::ZooKeeper { dir },
            error => Self::Dir(error),
        }
    }
}

/// The locked data directories, and the identity of this node according to them.
pub(super) struct DataDirs {
    /// The one with the metadata log comes first, so that a crash never leaves a cluster id without metadata.
    dirs: Vec<LogDir>,
    /// The first directory has only the metadata log, because it is not in `log.dirs`.
    is_metadata_separate: bool,
    failed: Vec<PathBuf>,
    cluster_id: String,
    identity: Identity,
    is_new: bool,
}

impl DataDirs {
    /// Opens and locks all of `log.dirs`. Directories without `meta.properties` are formatted, with the cluster id of
    /// the others, or if all are new with `cluster_id`, the configured one or a new one.
    pub(super) fn open(
        fs: &Arc<dyn Fs>,
        config: &BrokerConfig,
        new_cluster: &NewCluster,
        cluster_id: Option<String>,
        now: Timestamp,
    ) -> Result<Self, DataDirError> {
        Self::lock(fs, config)?.formatted(fs, config, new_cluster, cluster_id, now)
    }

    /// The second half of [`Self::open`].
    pub(super) fn formatted(
        mut self,
        fs: &Arc<dyn Fs>,
        config: &BrokerConfig,
        new_cluster: &NewCluster,
        cluster_id: Option<String>,
        now: Timestamp,
    ) -> Result<Self, DataDirError> {
        // The members of a cluster get the metadata from its controllers.
        let new_cluster = (!config.joins_cluster()).then_some(new_cluster);
        self.format(fs, config, new_cluster, cluster_id, now)?;
        Ok(self)
    }

    /// As [`Self::lock`], for a node that starts. Before anything is written, it makes room on its own disks if they are full.
    pub(super) fn lock_for_start(
        fs: &Arc<dyn Fs>,
        config: &BrokerConfig,
    ) -> Result<Self, DataDirError> {
        let dirs = Self::lock(fs, config)?;
        let own = dirs.log_dirs().iter().filter(|dir| dir.meta().is_some());
        own.for_each(LogDir::free_unused_space);
        Ok(dirs)
    }

    /// Locks `log.dirs` and `metadata.log.dir`, and checks that they belong together. If all are new, there is no cluster id yet.
    pub(super) fn lock(fs: &Arc<dyn Fs>, config: &BrokerConfig) -> Result<Self, DataDirError> {
        let metadata_dir = config.metadata_log_dir();
        let mut dirs = Vec::new();
        let mut failed = Vec::new();
        for path in config.log_dirs() {
            match LogDir::open(Arc::clone(fs), &path) {
                Ok(dir) => dirs.push(dir),
                // Like Kafka, the broker starts without this directory, unless it holds the metadata.
                Err(error @ LogDirError::Io { .. }) if path != metadata_dir => {
                    tracing::error!(%error, "data directory failed, its partitions are offline");
                    failed.push((path, error));
                }
                Err(error) => {
                    let known = dirs.iter().map(LogDir::path);
                    let mut same = known.filter(|known| is_same(&**fs, known, &path));
                    return Err(match same.next() {
                        Some(dir) => DataDirError::Duplicate {
                            dir: dir.to_owned(),
                            other: path,
                        },
                        None => error.into(),
                    });
                }
            }
        }
        let has_metadata =
            |dir: &LogDir| dir.path() == metadata_dir || is_same(&**fs, dir.path(), &metadata_dir);
        dirs.sort_by_key(|dir| !has_metadata(dir));
        let is_metadata_separate = !dirs.first().is_some_and(has_metadata);
        if is_metadata_separate {
            check_is_no_backup(&**fs, &dirs)?;
            dirs.insert(0, LogDir::open(Arc::clone(fs), &metadata_dir)?);
        }
        check_has_left_zookeeper(&**fs, &dirs, config)?;
        let known = common_identity(&dirs, config)?;
        let is_new = known.is_none();
        let is_none_left = dirs.len() == usize::from(is_metadata_separate);
        if (is_new || is_none_left) && !failed.is_empty() {
            // The failed directory may belong to an existing cluster, so no new one is created.
            return Err(failed.swap_remove(0).1.into());
        }
        // Up to 0.2.0, a separate directory for the metadata got no `meta.properties`.
        for dir in &dirs[usize::from(is_metadata_separate)..] {
            if dir.meta().is_none() && has_segments(&**fs, &dir.path().join(METADATA_DIR))? {
                return Err(DataDirError::NoMetaProperties(dir.path().to_owned()));
            }
        }
        let directory_id = dirs.first().and_then(|dir| dir.meta()?.directory_id);
        Ok(Self {
            identity: identity(config, directory_id.unwrap_or_else(new_directory_id)),
            dirs,
            is_metadata_separate,
            failed: failed.into_iter().map(|(path, _)| path).collect(),
            cluster_id: known.unwrap_or_default(),
            is_new,
        })
    }

    /// Formats the directories without `meta.properties`. With `new_cluster` this node has to have the metadata, which
    /// begins with that if all directories are new.
    pub(super) fn format(
        &mut self,
        fs: &Arc<dyn Fs>,
        config: &BrokerConfig,
        new_cluster: Option<&NewCluster>,
        cluster_id: Option<String>,
        now: Timestamp,
    ) -> Result<(), DataDirError> {
        let begins_cluster = new_cluster.is_some() && self.begins_cluster(&**fs)?;
        if self.cluster_id.is_empty() {
            self.cluster_id = cluster_id.map_or_else(|| new_cluster_id(config), Ok)?;
        }
        for (index, dir) in self.dirs.iter_mut().enumerate() {
            if self.is_new {
                acl_authorizer::mark(&**fs, config, dir.path())?;
            }
            if dir.meta().is_none_or(|meta| meta.directory_id.is_none()) {
                let directory_id = match index {
                    0 => self.identity.directory_id,
                    _ => new_directory_id(),
                };
                let ids = (&*self.cluster_id, directory_id);
                let new_cluster = new_cluster.filter(|_| begins_cluster && index == 0);
                format_dir(fs, dir, config, ids, new_cluster, now)?;
            }
        }
        Ok(())
    }

    /// Whether a node that has to have the metadata begins a new cluster. An error if only some of its disks are new, and
    /// it cannot go on with the others.
    fn begins_cluster(&self, fs: &dyn Fs) -> Result<bool, DataDirError> {
        let metadata = &self.dirs[0];
        let dir = metadata.path().to_owned();
        if metadata.meta().is_some() {
            return Ok(false);
        }
        if has_segments(fs, &dir.join(METADATA_DIR))? {
            return match self.log_dirs().first().filter(|_| self.is_new) {
                Some(empty) => Err(DataDirError::Format {
                    dir: empty.path().to_owned(),
                    reason: format!(
                        "it is empty, but {0} has the metadata of a cluster. Mount the disk of this directory. If that is lost for good, run `ottla log repair --yes {0}`",
                        dir.display()
                    ),
                }),
                None => Ok(false),
            };
        }
        // `ottla format` of 0.2.0 has left a separate directory for the metadata to the first start.
        let is_unused = |dir: &LogDir| {
            let has_run = dir.clean_shutdown().is_some() || !matches!(dir.known_dirs(), Ok(None));
            !has_run && matches!(dir.has_logs(), Ok(false))
        };
        if self.is_new || self.is_metadata_separate && self.log_dirs().iter().all(is_unused) {
            return Ok(true);
        }
        let cluster_id = self.cluster_id.clone();
        Err(DataDirError::NoMetadata { dir, cluster_id })
    }

    /// Whether any of them contains partition logs.
    pub(super) fn have_logs(&self) -> io::Result<bool> {
        let have = self.log_dirs().iter().map(LogDir::has_logs);
        have.reduce(|one, other| Ok(one? || other?))
            .unwrap_or(Ok(false))
    }

    /// The cluster id.
    pub(super) fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Whether the directories were just formatted.
    pub(super) fn is_new(&self) -> bool {
        self.is_new
    }

    /// The identity of this node in the metadata quorum.
    pub(super) fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The ids of the directories for partitions.
    pub(super) fn directory_ids(&self) -> Vec<Uuid> {
        self.log_dirs()
            .iter()
            .filter_map(|dir| dir.meta()?.directory_id)
            .collect()
    }

    /// The broker epoch recorded at the last shutdown if that was clean in all directories; otherwise -1.
    pub(super) fn previous_broker_epoch(&self) -> i64 {
        let mut epochs = self.log_dirs().iter().map(LogDir::clean_shutdown);
        let first = epochs.next().flatten();
        match first {
            Some(epoch) if epochs.all(|other| other == first) => epoch,
            _ => -1,
        }
    }

    /// The opened directories for partitions.
    pub(super) fn log_dirs(&self) -> &[LogDir] {
        &self.dirs[usize::from(self.is_metadata_separate)..]
    }

    /// The opened directories for partitions, and the paths of failed ones.
    pub(super) fn into_log_dirs(mut self) -> (Vec<LogDir>, Vec<PathBuf>) {
        if self.is_metadata_separate {
            let metadata = self.dirs.remove(0);
            self.dirs[0].keep_locked(metadata);
        }
        (self.dirs, self.failed)
    }
}

/// Formats new data directories and returns the cluster id. `new_cluster` only applies if all of them are new.
///
/// # Errors
/// If the directories cannot be locked or written, or do not belong together.
pub fn format_data_dirs(
    fs: Arc<dyn Fs>,
    config: &BrokerConfig,
    new_cluster: &NewCluster,
    now: Timestamp,
) -> Result<String, DataDirError> {
    DataDirs::open(&fs, config, new_cluster, None, now).map(|dirs| dirs.cluster_id)
}

/// Only a metadata log shows that a directory from ZooKeeper's time was migrated to KRaft. A broker can do without one,
/// because its controllers have the metadata, and compare the cluster id.
fn check_has_left_zookeeper(
    fs: &dyn Fs,
    dirs: &[LogDir],
    config: &BrokerConfig,
) -> Result<(), DataDirError> {
    let Some(old) = dirs.iter().find(|dir| dir.began_with_zookeeper()) else {
        return Ok(());
    };
    let dir = config.metadata_log_dir().join(METADATA_DIR);
    match fs.stat(&dir) {
        Ok(None) if !config.joins_cluster() => Err(DataDirError::ZooKeeper {
            dir: old.path().to_owned(),
        }),
        Ok(_) => Ok(()),
        Err(error) => Err(LogDirError::Io { dir, error }.into()),
    }
}

/// A backup has a metadata log of its own. With that of the node, it would lose the topics that were deleted since.
fn check_is_no_backup(fs: &dyn Fs, dirs: &[LogDir]) -> Result<(), DataDirError> {
    for dir in dirs.iter().map(LogDir::path) {
        let is_marked = matches!(fs.stat(&dir.join(restored::FILE_NAME)), Ok(Some(_)));
        if is_marked && has_segments(fs, &dir.join(METADATA_DIR))? {
            let error = io::Error::other(
                "this is a backup with its own metadata log: remove metadata.log.dir to start on it, or use `ottla restore`",
            );
            let dir = dir.to_owned();
            return Err(LogDirError::Io { dir, error }.into());
        }
    }
    Ok(())
}

pub(super) fn is_same(fs: &dyn Fs, one: &Path, other: &Path) -> bool {
    let paths = fs.canonicalize(one).ok().zip(fs.canonicalize(other).ok());
    paths.is_some_and(|(one, other)| one == other)
}

/// Whether `dir` exists and contains segments of a log.
pub(super) fn has_segments(fs: &dyn Fs, dir: &Path) -> Result<bool, DataDirError> {
    let names = match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => {
            let dir = dir.to_owned();
            return Err(LogDirError::Io { dir, error }.into());
        }
        Ok(names) => names,
    };
    let is_segment = |name: &str| matches!(FileKind::from_path(Path::new(name)), FileKind::Log(_));
    Ok(names.iter().any(|entry| is_segment(&entry.name)))
}

/// The cluster id of the formatted directories; `None` if all are new. Checks that they all belong to the same cluster
/// and to this node.
fn common_identity(dirs: &[LogDir], config: &BrokerConfig) -> Result<Option<String>, DataDirError> {
    let mut common: Option<(&Path, &str)> = None;
    for dir in dirs {
        let Some(meta) = dir.meta() else { continue };
        if meta.node_id != config.node_id() {
            let (found, expected) = (meta.node_id.0, config.node_id().0);
            return Err(DataDirError::NodeId {
                dir: dir.path().to_owned(),
                found,
                expected,
            });
        }
        match common {
            Some((other, expected)) if expected != meta.cluster_id => {
                return Err(DataDirError::ClusterId {
                    dir: dir.path().to_owned(),
                    found: meta.cluster_id.clone(),
                    other: other.to_owned(),
                    expected: expected.to_owned(),
                });
            }
            _ => common = Some((dir.path(), &meta.cluster_id)),
        }
    }
    let configured = &config.ottla.ottla_cluster_id;
    let origin = config
        .setting(key_name!("ottla.cluster.id"))
        .map(|setting| &setting.origin);
    let is_for_new_dirs = matches!(origin, Some(Origin::Environment(variable)) if NEW_CLUSTER_ID.contains(&variable.as_str()));
    match common {
        Some((dir, found)) if !configured.is_empty() && !is_for_new_dirs && found != configured => {
            Err(DataDirError::OtherCluster {
                dir: dir.to_owned(),
                found: found.to_owned(),
                expected: configured.clone(),
            })
        }
        _ => Ok(common.map(|(_, cluster_id)| cluster_id.to_owned())),
    }
}

fn new_cluster_id(config: &BrokerConfig) -> Result<String, DataDirError> {
    match config.ottla.ottla_cluster_id.as_str() {
        "" if config.joins_cluster() => Err(DataDirError::NoClusterId),
        "" => Ok(TopicId(new_id()).to_string()),
        configured => Ok(configured.to_owned()),
    }
}

/// Formats a directory. It holds the metadata if there is a `new_cluster`. `meta.properties` is written last, so a
/// directory that has one is complete.
fn format_dir(
    fs: &Arc<dyn Fs>,
    dir: &mut LogDir,
    config: &BrokerConfig,
    (cluster_id, directory_id): (&str, Uuid),
    new_cluster: Option<&NewCluster>,
    now: Timestamp,
) -> Result<(), DataDirError> {
    let path = dir.path().to_owned();
    let failed = |reason: String| DataDirError::Format {
        dir: path.clone(),
        reason,
    };
    if let Some(new_cluster) = new_cluster {
        let identity = identity(config, directory_id);
        let mut new_cluster = new_cluster.clone();
        if new_cluster.level >= MetadataVersion::IBP_3_5_IV2 {
            // The users of the configuration come first, so that those of `ottla format` replace them.
            new_cluster
                .credentials
                .splice(..0, credential::first_user_credentials(config));
        }
        let written = format::format(fs, &path, &identity, &new_cluster.records(), now);
        written.map_err(|error: FormatError| failed(error.to_string()))?;
    }
    let meta = MetaProperties {
        cluster_id: cluster_id.to_owned(),
        node_id: config.node_id(),
        directory_id: Some(directory_id),
    };
    dir.format(meta)
        .map_err(|error: io::Error| failed(error.to_string()))
}

fn identity(config: &BrokerConfig, directory_id: Uuid) -> Identity {
    // No node connects to a single node, but Apache Kafka requires an address.
    let endpoint = VoterEndpoint {
        name: "CONTROLLER".to_owned(),
        host: "localhost".to_owned(),
        port: 9093,
    };
    Identity {
        node_id: config.node_id(),
        directory_id,
        endpoints: vec![endpoint],
    }
}

/// An id for a new data directory.
pub(super) fn new_directory_id() -> Uuid {
    new_id()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_new_id_begins_with_a_dash() {
        let config = BrokerConfig::default();
        for _ in 0..2000 {
            let directory = new_directory_id();
            assert!(ottla_metadata::record::is_directory_id(directory));
            for id in [
                new_cluster_id(&config).unwrap(),
                TopicId(directory).to_string(),
            ] {
                assert!(!id.starts_with('-'), "{id}");
            }
        }
    }
}
