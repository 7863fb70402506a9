//! A stopped single node becomes a broker of Apache Kafka's controllers, and the other way round.
//!
//! Both change who continues the metadata log (`HandOver`). Everything else in the data directories stays as it is.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::{BrokerId, Timestamp, TopicPartition};
use ottla_storage::LogDirError;
use ottla_storage::fs::{Fs, write_atomically};
use ottla_storage::log_dir::DirName;
use ottla_storage::meta_properties::{self, MetaProperties};

use super::StartError;
use super::data_dirs::{DataDirError, DataDirs, NewCluster, has_segments, new_directory_id};
use super::embedded_controller::{failed, limits, replay};
use crate::config::{BrokerConfig, Endpoint};
use crate::metadata::deleted_topic::{DeletedTopic, TOPIC_FILE};
use crate::metadata::format::METADATA_DIR;
use crate::metadata::image::MetadataImage;
use crate::metadata::raft_log::LogReplay;
use crate::metadata::record::MetadataRecord;
use crate::metadata::record::control::{KRaftVersionFeature, Voter, VoterEndpoint, VotersRecord};

mod controller_properties;

/// File with the settings of an exported controller, in its data directory.
pub const CONTROLLER_PROPERTIES: &str = "controller.properties";

/// A controller that is to continue the metadata of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewController {
    /// Its `node.id`.
    pub id: BrokerId,
    /// Where brokers and other controllers reach it.
    pub endpoint: Endpoint,
}

/// What was handed over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandedOver {
    /// Id of the cluster, which stays the same.
    pub cluster_id: String,
    /// Number of topics.
    pub topics: usize,
    /// Topics with `ottla.delivery.delay.ms`, which Apache Kafka does not know.
    pub delayed: Vec<String>,
}

/// Why the metadata cannot be handed over. Nothing has changed then, except that [`Self::Start`] can leave an incomplete
/// export behind.
#[derive(Debug, thiserror::Error)]
pub enum HandOverError {
    /// There is no node.
    #[error(
        "{0} has no metadata log: run this command where the node runs, with the same --config or --override"
    )]
    NoMetadata(PathBuf),
    /// The node is running.
    #[error("{0}: stop the node first, and keep it stopped")]
    Running(DataDirError),
    /// The node was killed, so its last changes may be missing.
    #[error(
        "the node was not stopped cleanly: start it once more, and stop it with SIGTERM or Ctrl-C"
    )]
    NotCleanlyStopped,
    /// A new controller has the id of a broker.
    #[error(
        "--voters: {0} is a broker of this cluster, and each controller needs an id of its own"
    )]
    IsBroker(BrokerId),
    /// The node has other controllers already.
    #[error(
        "the metadata belongs to {} already: `ottla metadata standalone` takes it back",
        match .0.as_str() { "" => "other controllers".to_owned(), ids => format!("the controllers {ids}") }
    )]
    HasControllers(String),
    /// Deleted topics can still be brought back, but not in a cluster.
    #[error(
        "deleted topics are in the trash, which a cluster empties for good: bring back what you need with `ottla topic undelete`, or add --empty-trash: {}",
        .0.join(", ")
    )]
    InTrash(Vec<String>),
    /// The node is its own controller.
    #[error("this is a single node already")]
    IsStandalone,
    /// Other brokers have replicas.
    #[error(
        "{partition} {} not only on this broker: move everything to it with `ottla topic alter` and `ottla cluster drain`, and stop it again",
        match .others { 0 => "is".to_owned(), others => format!("and {others} more partitions are") }
    )]
    OtherReplicas {
        /// One of the partitions.
        partition: TopicPartition,
        /// Number of further ones.
        others: usize,
    },
    /// The target is in use.
    #[error("{0} is not empty: name a new directory")]
    NotEmpty(PathBuf),
    /// A file of the export cannot be written.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The data directories or the metadata log cannot be used.
    #[error(transparent)]
    Start(#[from] StartError),
}

/// Writes a data directory for each of `controllers` to `target`, and makes this node a broker of theirs. Deleted topics in
/// the trash are lost at its next start, which `empty_trash` allows.
///
/// # Errors
/// See [`HandOverError`].
pub fn export_metadata(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    controllers: &[NewController],
    target: &Path,
    empty_trash: bool,
    now: Timestamp,
) -> Result<HandedOver, HandOverError> {
    let node = StoppedNode::open(fs, config, now)?;
    if !node.log.is_sole_voter().map_err(failed)? {
        let voters = node.log.voters().iter();
        let ids: Vec<_> = voters.map(|voter| voter.voter_id.to_string()).collect();
        return Err(HandOverError::HasControllers(ids.join(", ")));
    }
    // The last changes may be missing, and the controllers would never learn of them.
    if node.dirs.previous_broker_epoch() < 0 {
        return Err(HandOverError::NotCleanlyStopped);
    }
    let is_broker = |id| id == config.node_id() || node.image.cluster.broker(id).is_some();
    if let Some(controller) = controllers.iter().find(|one| is_broker(one.id)) {
        return Err(HandOverError::IsBroker(controller.id));
    }
    let io = |path: &Path, source| HandOverError::Io {
        path: path.to_owned(),
        source,
    };
    let is_used = match fs.stat(target).map_err(|error| io(target, error))? {
        Some(_) => !(fs.list(target).map_err(|error| io(target, error))?).is_empty(),
        None => false,
    };
    if is_used {
        return Err(HandOverError::NotEmpty(target.to_owned()));
    }
    let in_trash = node.in_trash(&**fs, config);
    if !empty_trash && !in_trash.is_empty() {
        return Err(HandOverError::InTrash(in_trash));
    }
    let listener = config.controller_listener();
    let listener = listener.map_or("CONTROLLER".to_owned(), |listener| listener.name);
    let voters: Vec<_> = (controllers.iter())
        .map(|controller| voter(controller, &listener))
        .collect();
    let dirs = voters.iter().map(|voter| voter.voter_directory_id);
    let dirs: Vec<_> = dirs.zip(controllers).collect();
    let (handed_over, records) = (node.summary(), node.records());
    let cluster_id = &handed_over.cluster_id;
    let log = (node.log).hand_over(VotersRecord { version: 0, voters }, records);
    for (directory_id, controller) in dirs {
        let dir = target.join(controller.id.to_string());
        log.write_to(&dir, now).map_err(failed)?;
        let settings =
            controller_properties::text(config, controllers, controller, &listener, &dir);
        let meta = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: controller.id,
            directory_id: Some(directory_id),
        };
        // A directory with `meta.properties` is complete.
        for (name, text) in [
            (CONTROLLER_PROPERTIES, settings),
            (meta_properties::FILE_NAME, meta.format()),
        ] {
            let path = dir.join(name);
            write_atomically(&**fs, &path, text.as_bytes()).map_err(|error| io(&path, error))?;
        }
    }
    log.complete(now).map_err(failed)?;
    Ok(handed_over)
}

/// Makes a broker of a cluster a single node again, if it has all partitions for itself. It may have been killed: without
/// controllers it cannot stop cleanly, and its next start recovers the logs.
///
/// # Errors
/// See [`HandOverError`].
pub fn make_standalone(
    fs: &Arc<dyn Fs>,
    config: &BrokerConfig,
    now: Timestamp,
) -> Result<HandedOver, HandOverError> {
    let node = StoppedNode::open(fs, config, now)?;
    if node.log.is_sole_voter().map_err(failed)? {
        return Err(HandOverError::IsStandalone);
    }
    let mut shared = node.shared_partitions(config.node_id());
    if let Some(partition) = shared.next() {
        let others = shared.count();
        return Err(HandOverError::OtherReplicas { partition, others });
    }
    drop(shared);
    let (handed_over, mut records) = (node.summary(), node.records());
    records.retain(|record| match record {
        MetadataRecord::RegisterBroker(broker) => broker.broker_id == config.node_id(),
        _ => true,
    });
    let log = (node.log).hand_over(node.dirs.identity().voters(), records);
    log.complete(now).map_err(failed)?;
    Ok(handed_over)
}

/// A node that does not run, with its data directories locked.
struct StoppedNode {
    dirs: DataDirs,
    log: LogReplay,
    image: MetadataImage,
}

impl StoppedNode {
    fn open(
        fs: &Arc<dyn Fs>,
        config: &BrokerConfig,
        now: Timestamp,
    ) -> Result<Self, HandOverError> {
        let dir = config.metadata_log_dir();
        let metadata_dir = dir.join(METADATA_DIR);
        // Opening would format new directories.
        if !has_segments(&**fs, &metadata_dir).map_err(StartError::from)? {
            return Err(HandOverError::NoMetadata(dir));
        }
        let dirs = DataDirs::open(fs, config, &NewCluster::default(), None, now);
        let dirs = dirs.map_err(|error| match error {
            DataDirError::Dir(LogDirError::Locked { .. }) => HandOverError::Running(error),
            error => StartError::from(error).into(),
        })?;
        let identity = dirs.identity().clone();
        let log = LogReplay::open(Arc::clone(fs), &metadata_dir, identity, limits(config), now);
        let mut log = log.map_err(failed)?;
        let (loader, _) = replay(&mut log, config, now)?;
        if loader.open_transaction().is_some() {
            return Err(HandOverError::NotCleanlyStopped);
        }
        let image = loader.latest().clone();
        Ok(Self { dirs, log, image })
    }

    fn summary(&self) -> HandedOver {
        let names = self.image.topics.iter().map(|topic| topic.name());
        let delayed = names.filter(|name| {
            let configs = self.image.configs.topic(name);
            configs.contains_key("ottla.delivery.delay.ms")
        });
        HandedOver {
            cluster_id: self.dirs.cluster_id().to_owned(),
            topics: self.image.topics.len(),
            delayed: delayed.map(ToString::to_string).collect(),
        }
    }

    /// Names of the deleted topics that can still be brought back.
    fn in_trash(&self, fs: &dyn Fs, config: &BrokerConfig) -> Vec<String> {
        let mut names = BTreeSet::new();
        for dir in config.log_dirs() {
            let entries = fs.list(&dir).unwrap_or_default().into_iter();
            for entry in entries.filter(|entry| DirName::parse(&entry.name) == DirName::Deleted) {
                // Only the directory that describes the topic has this file.
                let file = dir.join(entry.name).join(TOPIC_FILE);
                let deleted = DeletedTopic::read(fs, &file).ok();
                let topic = deleted.as_ref().and_then(DeletedTopic::topic);
                let topic = topic.filter(|topic| self.image.topics.get(topic.id()).is_none());
                names.extend(topic.map(|topic| topic.name().to_string()));
            }
        }
        names.into_iter().collect()
    }

    /// The metadata without the registrations of the previous controllers. The new ones register when they start.
    fn records(&self) -> Vec<MetadataRecord> {
        let mut records = self.image.to_records();
        records.retain(|record| !matches!(record, MetadataRecord::RegisterController(_)));
        records
    }

    /// The partitions that have a replica on another broker than `node`.
    fn shared_partitions(&self, node: BrokerId) -> impl Iterator<Item = TopicPartition> {
        self.image.topics.iter().flat_map(move |topic| {
            let partitions = topic.partitions();
            let shared = partitions.filter(move |(_, partition)| partition.replicas != [node]);
            shared.map(|(partition, _)| TopicPartition {
                topic: topic.name().to_string(),
                partition,
            })
        })
    }
}

fn voter(controller: &NewController, listener: &str) -> Voter {
    Voter {
        voter_id: controller.id,
        voter_directory_id: new_directory_id(),
        endpoints: vec![VoterEndpoint {
            name: listener.to_owned(),
            host: controller.endpoint.host.clone(),
            port: controller.endpoint.port,
        }],
        k_raft_version_feature: KRaftVersionFeature {
            min_supported_version: 0,
            max_supported_version: 1,
        },
    }
}
