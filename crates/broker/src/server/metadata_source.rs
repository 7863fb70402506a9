//! Where a broker has the cluster metadata from: its own controller, or those of the cluster that it joins.

use std::sync::Arc;
use std::thread::JoinHandle;

use ottla_client::{Brokers, ClientConfig};
use ottla_controller::embedded::EmbeddedController;
use ottla_controller::raft_log::MetadataLog;
use ottla_controller::server::ControllerServer;
use ottla_controller::voter::voter_state::VoterState;
use ottla_coordinator::transaction::other_brokers::OtherBrokers;
use ottla_metadata::broker_epoch::BrokerEpoch;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::controller_client::ControllerCall;
use ottla_metadata::error::MetadataError;
use ottla_metadata::format::METADATA_DIR;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_replication::cluster::{ClusterMember, JoinError, Joining, Membership, find_cluster_id};
use ottla_security::tls::SslContexts;
use ottla_storage::backup::MetadataLogFiles;
use tokio::sync::mpsc::Receiver;

use super::data_dirs::{DataDirError, DataDirs, NewCluster};
use super::embedded_controller::limits;
use super::node_links::Target;
use super::opening::Opening;
use super::{StartError, embedded_controller};

/// The source of the cluster metadata. Both kinds offer the same: an image to start the parts of the broker with, then
/// changes for them, and a mailbox for what the controller decides.
pub(super) enum MetadataSource {
    /// A single node is its own controller.
    Own(Box<EmbeddedController<MetadataLog>>),
    /// The broker has joined a cluster.
    Cluster(Box<ClusterMember>),
}

impl Opening<'_> {
    /// Open the data directories. A new broker of a cluster asks the controllers for the cluster id.
    pub(super) async fn data_dirs(&self) -> Result<DataDirs, StartError> {
        let dir = self.config.metadata_log_dir().join(METADATA_DIR);
        if matches!(VoterState::read(&**self.fs, &dir), Ok(Some(_))) {
            return Err(StartError::Cluster(JoinError::Config(format!(
                "{} belongs to a voter of a quorum: set process.roles and controller.quorum.voters as they were (the only \
                 voter also needs ottla.controller.listener.enable=true), or see \
                 `ottla quorum leave --help` for a broker and `ottla metadata standalone --help` for a single node",
                dir.display()
            ))));
        }
        super::siblings::check(self.fs, self.config).await?;
        let new_cluster = NewCluster::default();
        let open = |id| {
            let dirs = DataDirs::lock_for_start(self.fs, self.config)?;
            if self.config.is_single_node() {
                super::last_cluster::check(self.config, &dirs)?;
            }
            dirs.formatted(self.fs, self.config, &new_cluster, id, self.clock.now())
        };
        let dirs = match open(None) {
            Err(DataDirError::NoClusterId) => {
                let health = &self.telemetry.health;
                let id = find_cluster_id(self.config, health, self.shutdown).await?;
                tracing::info!(cluster_id = %id, "formatting the data directories for the cluster of the controllers");
                open(Some(id))?
            }
            opened => opened?,
        };
        super::last_cluster::remember(self.config, dirs.cluster_id());
        Ok(dirs)
    }

    /// Open the metadata log as its controller, or join the cluster with `registration`.
    pub(super) async fn metadata(
        &self,
        dirs: &DataDirs,
        registration: &BrokerRegistrationRequest,
        voter: Option<&ControllerServer>,
    ) -> Result<MetadataSource, StartError> {
        let Self {
            fs, config, clock, ..
        } = *self;
        if config.is_single_node() {
            let identity = dirs.identity().clone();
            let controller = embedded_controller::open(fs, config, clock, dirs, identity)?;
            let controller = controller.reporting_to(Arc::clone(&self.telemetry.events));
            return Ok(MetadataSource::Own(Box::new(controller)));
        }
        let joining = Joining {
            config,
            clock,
            fs,
            health: &self.telemetry.health,
            dir: config.metadata_log_dir().join(METADATA_DIR),
            limits: limits(config),
            identity: dirs.identity().clone(),
            registration: registration.clone(),
            shutdown: self.shutdown,
        };
        let member = ClusterMember::join(joining, voter).await?;
        Ok(MetadataSource::Cluster(Box::new(member)))
    }

    /// The other brokers of the cluster in `metadata`; `None` for a single node. From now on `certificates` renews those
    /// of the connections to them and to the controllers.
    pub(super) fn other_brokers(
        &self,
        metadata: &Arc<MetadataCache>,
        source: &MetadataSource,
        certificates: &SslContexts,
    ) -> Result<Option<OtherBrokers>, StartError> {
        let MetadataSource::Cluster(member) = source else {
            return Ok(None);
        };
        let overrides = member.image().configs.broker(self.config.node_id());
        let client = ClientConfig::for_brokers(self.config, overrides);
        let client = client.map_err(|error| JoinError::Config(error.to_string()))?;
        self.link(&client, Target::Brokers, metadata, certificates);
        self.link(member.client(), Target::Controllers, metadata, certificates);
        let listener = self.config.inter_broker_listener();
        let listener = listener.map_err(JoinError::Config)?.name;
        let brokers = Brokers::new(client, listener, Arc::clone(metadata));
        Ok(Some(OtherBrokers {
            node_id: self.config.node_id(),
            metadata: Arc::clone(metadata),
            brokers: Arc::new(brokers.with_cluster_id(member.cluster_id())),
        }))
    }
}

impl MetadataSource {
    /// Register this broker, unless it has joined a cluster, which includes that. Returns its epoch.
    pub(super) fn register(
        &mut self,
        registration: &BrokerRegistrationRequest,
        cluster_id: &str,
    ) -> Result<BrokerEpoch, MetadataError> {
        match self {
            Self::Own(controller) => Ok(controller.register(registration, cluster_id)?.into()),
            Self::Cluster(member) => Ok(member.membership().epoch()),
        }
    }

    /// The latest image.
    pub(super) fn image(&self) -> &MetadataImage {
        match self {
            Self::Own(controller) => controller.image(),
            Self::Cluster(member) => member.image(),
        }
    }

    /// Holds the latest published image; empty before [`Self::run`].
    pub(super) fn cache(&self) -> Arc<MetadataCache> {
        match self {
            Self::Own(controller) => controller.cache(),
            Self::Cluster(member) => member.cache(),
        }
    }

    /// The files of the metadata log, for a backup.
    pub(super) fn files(&self) -> MetadataLogFiles {
        match self {
            Self::Own(controller) => controller.log().files(),
            Self::Cluster(member) => member.files(),
        }
    }

    /// The connection to the controllers; `None` for a single node.
    pub(super) fn membership(&self) -> Option<Membership> {
        match self {
            Self::Own(_) => None,
            Self::Cluster(member) => Some(member.membership()),
        }
    }

    /// How this broker logs in at the controllers; `None` for a single node.
    pub(super) fn client_config(&self) -> Option<ClientConfig> {
        match self {
            Self::Own(_) => None,
            Self::Cluster(member) => Some(member.client().clone()),
        }
    }

    /// Publish the current image to `publishers` and serve `calls` until the last client of the controller is dropped.
    pub(super) fn run(
        self,
        calls: Receiver<ControllerCall>,
        publishers: Vec<Arc<dyn MetadataPublisher>>,
        on_fatal: impl FnOnce(MetadataError) + Send + 'static,
    ) -> Result<JoinHandle<()>, MetadataError> {
        match self {
            Self::Own(controller) => controller.run(calls, publishers, on_fatal),
            Self::Cluster(member) => member.run(calls, publishers, on_fatal),
        }
    }
}
