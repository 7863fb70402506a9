//! Joins a cluster, and runs what a member needs.
//!
//! The order is that of Apache Kafka's broker: read the metadata and register at the same time; once the controller says
//! that the broker has caught up, its parts start with the image; they then follow the changes; and when all logs are open,
//! the broker asks to be unfenced.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{fmt, panic, thread};

use ottla_client::{ClientConfig, ClientError, Connection, check};
use ottla_config::{BrokerConfig, Endpoint, SecurityProtocol};
use ottla_controller::raft_log::{FollowedLog, LogReplay, MetadataLogConfig, MetadataLogError};
use ottla_controller::server::ControllerServer;
use ottla_metadata::broker_epoch::BrokerEpoch;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::controller_client::ControllerCall;
use ottla_metadata::error::MetadataError;
use ottla_metadata::image::{ConfigResource, MetadataImage};
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::quorum::Identity;
use ottla_metadata::record::MetadataRecord;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_presence::OttlaPresenceRequest;
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_protocol::messages::{
    BrokerRegistrationRequest, DescribeClusterRequest, DescribeClusterResponse,
};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::backup::MetadataLogFiles;
use ottla_storage::fs::Fs;
use ottla_storage::lock::lock;
use ottla_telemetry::Health;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use super::controller_channel::ControllerChannel;
use super::detour::Route;
use super::disk_reporter::DiskReporter;
use super::fetch::Reader;
use super::lifecycle::manager;
use super::lifecycle::manager::{LifecycleManager, ReadDirectories};
use super::liveness::ReadLogs;
use super::local_reader::LocalReader;
use super::observer::Observer;
use super::reader::MetadataReader;
use super::registration_tracker::RegistrationTracker;
use super::remote_controller::RemoteController;
use super::status::MemberStatus;
use super::{liveness, observer};

/// The pause between two attempts to learn the cluster id.
const PAUSE: Duration = Duration::from_secs(1);

/// Why a broker cannot join a cluster. Transient failures are not errors: the broker tries again.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The broker was stopped before it had joined.
    #[error("stopped before the broker had joined its cluster")]
    Stopped,
    /// The connection to the controllers cannot be made as configured.
    #[error("{0}")]
    Config(String),
    /// The local copy of the metadata log cannot be opened.
    #[error(
        "{0}; if the controllers of this cluster have a leader, move {1} away, and this broker copies the metadata from them"
    )]
    Log(MetadataLogError, PathBuf),
    /// The node has been the controller of its own cluster.
    #[error(transparent)]
    OwnQuorum(MetadataLogError),
    /// The metadata cannot be applied.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
}

/// What is needed to join.
pub struct Joining<'a> {
    /// Configuration of this broker.
    pub config: &'a Arc<BrokerConfig>,
    /// The clock.
    pub clock: &'a Arc<dyn Clock>,
    /// The file system.
    pub fs: &'a Arc<dyn Fs>,
    /// Health checks, to which the membership is added.
    pub health: &'a Health,
    /// Directory for the metadata log.
    pub dir: PathBuf,
    /// Limits of the metadata log.
    pub limits: MetadataLogConfig,
    /// Node id and directory id.
    pub identity: Identity,
    /// The request to register with, which has the cluster id.
    pub registration: BrokerRegistrationRequest,
    /// Ends the attempt.
    pub shutdown: &'a Shutdown,
}

impl Joining<'_> {
    fn open_log(&self) -> Result<LogReplay, MetadataLogError> {
        let (fs, identity) = (Arc::clone(self.fs), self.identity.clone());
        LogReplay::open(fs, &self.dir, identity, self.limits, self.clock.now())
    }

    fn follow_log(&self) -> Result<FollowedLog, JoinError> {
        let log = self.open_log().and_then(LogReplay::follow);
        log.map_err(|error| match error {
            error @ MetadataLogError::OwnQuorum(_) => JoinError::OwnQuorum(error),
            error => JoinError::Log(error, self.dir.clone()),
        })
    }

    /// The dynamic configs of this broker in its own copy of the metadata, if the controllers use TLS: these may no longer accept
    /// the certificates of the static configuration. Errors of the log are left to the observer, which reads it next.
    fn saved_configs(&self) -> BTreeMap<String, String> {
        let mut configs = BTreeMap::new();
        let protocol = self.config.controller_listener().map(|it| it.protocol);
        if !matches!(
            protocol,
            Ok(SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
        ) {
            return configs;
        }
        let own = ConfigResource::broker(self.config.node_id());
        for replayed in self.open_log().into_iter().flatten().map_while(Result::ok) {
            if let MetadataRecord::Config(record) = replayed.record
                && record.resource_type == own.resource_type.0
                && record.resource_name == own.name
            {
                match record.value {
                    Some(value) => configs.insert(record.name, value),
                    None => configs.remove(&record.name),
                };
            }
        }
        configs
    }
}

/// A broker that has caught up with the metadata of its cluster, and whose parts can start.
pub struct ClusterMember {
    reader: Box<dyn MetadataReader>,
    client: Arc<ClientConfig>,
    membership: Membership,
    forwarding: ControllerChannel,
    own: ControllerChannel,
    node_id: BrokerId,
    clock: Arc<dyn Clock>,
    stop: Shutdown,
    /// The signal of the whole broker.
    shutdown: Shutdown,
}

/// The connection of a running broker to its controllers.
#[derive(Clone)]
pub struct Membership {
    lifecycle: LifecycleManager,
    epoch: BrokerEpoch,
    logs: Arc<OnceLock<ReadLogs>>,
    /// It is only copied, and never used itself.
    channel: Arc<ControllerChannel>,
}

impl fmt::Debug for ClusterMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterMember")
            .field("membership", &self.membership)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Membership")
            .field("epoch", &self.epoch)
            .finish_non_exhaustive()
    }
}

impl ClusterMember {
    /// Register with the controllers, and read the metadata until they say that this broker has caught up. That takes as
    /// long as there are no controllers.
    /// If this node has a `voter`, that has joined its quorum, and the broker gets the metadata from it.
    ///
    /// # Errors
    /// See [`JoinError`].
    pub async fn join(
        joining: Joining<'_>,
        voter: Option<&ControllerServer>,
    ) -> Result<Self, JoinError> {
        let Joining { config, clock, .. } = joining;
        let saved = match voter {
            Some(voter) => voter
                .replica
                .cache
                .load()
                .configs
                .broker(config.node_id())
                .clone(),
            None => joining.saved_configs(),
        };
        let client = ClientConfig::for_controllers(config, &saved);
        let client = Arc::new(client.map_err(|error| JoinError::Config(error.to_string()))?);
        let status = Arc::new(MemberStatus::default());
        let [verdict, warning] = [&status, &status].map(Arc::clone);
        joining.health.add("cluster", move || verdict.verdict());
        (joining.health).add_warning("controllers", move || warning.warning());
        let (leader, current_leader) = watch::channel(None);
        let (applied, reported) = watch::channel(Offset(-1));
        let stop = Shutdown::new();
        let quorum = &config.quorum;
        let fetches_as = |node_id| Reader {
            cluster_id: joining.registration.cluster_id.clone(),
            node_id,
            directory_id: joining.identity.directory_id,
            max_fetch_bytes: quorum.controller_quorum_fetch_max_bytes,
            max_snapshot_bytes: quorum.controller_quorum_fetch_snapshot_max_bytes,
        };
        let reader: Box<dyn MetadataReader> = match voter {
            Some(voter) => {
                let (status, senders) = (Arc::clone(&status), (leader, applied));
                let route = Route {
                    config: Arc::clone(config),
                    client: Arc::clone(&client),
                    // With its own id, the leader would list the voter among the observers too.
                    reader: fetches_as(BrokerId(-1)),
                };
                let reader = LocalReader::new(voter, route, status, senders, stop.clone());
                Box::new(reader.ok_or(JoinError::Stopped)?)
            }
            None => Box::new(Observer::new(observer::Dependencies {
                log: joining.follow_log()?,
                config: Arc::clone(config),
                client: Arc::clone(&client),
                reader: fetches_as(config.node_id()),
                clock: Arc::clone(clock),
                status: Arc::clone(&status),
                leader,
                applied,
                stop: stop.clone(),
            })),
        };
        let cluster_id = joining.registration.cluster_id.clone();
        let channel = || {
            ControllerChannel::new(
                Arc::clone(&client),
                cluster_id.clone(),
                current_leader.clone(),
            )
        };
        let epoch = BrokerEpoch::default();
        let ms = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let logs = Arc::default();
        let liveness = liveness::Sender {
            request: OttlaPresenceRequest {
                broker_id: config.node_id(),
                incarnation_id: joining.registration.incarnation_id,
                replicas: Vec::new(),
            },
            client: Arc::clone(&client),
            leader: current_leader.clone(),
            epoch: epoch.clone(),
            clock: Arc::clone(clock),
            logs: Arc::clone(&logs),
        };
        let lifecycle = LifecycleManager::start(manager::Dependencies {
            own_features: liveness::own_features(config),
            _liveness: liveness.start().map_err(MetadataError::Thread)?,
            channel: channel(),
            registration: joining.registration,
            epoch: epoch.clone(),
            applied: reported,
            status,
            clock: Arc::clone(clock),
            interval: ms(quorum.broker_heartbeat_interval_ms),
            session: ms(quorum.broker_session_timeout_ms),
        });
        let member = Self {
            reader,
            client: Arc::clone(&client),
            membership: Membership {
                lifecycle,
                epoch,
                logs,
                channel: Arc::new(channel()),
            },
            forwarding: channel(),
            own: channel(),
            node_id: config.node_id(),
            clock: Arc::clone(clock),
            stop,
            shutdown: joining.shutdown.clone(),
        };
        member.catch_up(joining.shutdown).await
    }

    async fn catch_up(mut self, shutdown: &Shutdown) -> Result<Self, JoinError> {
        let done = Shutdown::new();
        let (until, stop) = (done.clone(), self.stop.clone());
        let lifecycle = self.membership.lifecycle.clone();
        let reading = spawn::blocking(move || {
            let read = self.reader.catch_up(&until);
            read.map(|()| self)
        });
        tokio::pin!(reading);
        let read = tokio::select! {
            read = &mut reading => read,
            () = lifecycle.caught_up() => {
                done.request();
                reading.await
            }
            () = shutdown.requested() => {
                stop.request();
                drop(reading.await);
                return Err(JoinError::Stopped);
            }
        };
        Ok(read.map_err(|_| MetadataError::Panicked)??)
    }

    /// The latest image.
    pub fn image(&self) -> &MetadataImage {
        self.reader.image()
    }

    /// Holds the latest published image; empty before [`Self::run`].
    pub fn cache(&self) -> Arc<MetadataCache> {
        Arc::clone(self.reader.cache())
    }

    /// The files of the metadata log, for a backup.
    pub fn files(&self) -> MetadataLogFiles {
        self.reader.files()
    }

    /// The id of the cluster.
    pub fn cluster_id(&self) -> &str {
        self.own.cluster_id()
    }

    /// The settings of the connections to the controllers.
    pub fn client(&self) -> &ClientConfig {
        &self.client
    }

    /// The connection to the controllers.
    pub fn membership(&self) -> Membership {
        self.membership.clone()
    }

    /// Publish the current image to `publishers`. Then pass `calls` on to the controller, and publish all changes on a new
    /// thread, until the last client of the controller is dropped; the thread closes the metadata log. `on_fatal` is called if
    /// the metadata cannot be applied or stored any more, and the broker has to stop.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn run(
        self,
        calls: mpsc::Receiver<ControllerCall>,
        mut publishers: Vec<Arc<dyn MetadataPublisher>>,
        on_fatal: impl FnOnce(MetadataError) + Send + 'static,
    ) -> Result<JoinHandle<()>, MetadataError> {
        let Self {
            mut reader, stop, ..
        } = self;
        let controller = RemoteController {
            forwarding: self.forwarding,
            own: self.own,
            lifecycle: self.membership.lifecycle,
            cache: Arc::clone(reader.cache()),
            clock: self.clock,
            shutdown: self.shutdown,
        };
        publishers.push(Arc::new(RegistrationTracker {
            node_id: self.node_id,
            lifecycle: controller.lifecycle.clone(),
        }));
        reader.publish_first(publishers);
        spawn::task(async move {
            controller.serve(calls).await;
            stop.request();
        });
        let observe = move || {
            // After a panic in the middle of a change the state is inconsistent, so it is handled like any other failure.
            let result = panic::catch_unwind(AssertUnwindSafe(|| reader.run()));
            if let Err(error) = result.unwrap_or(Err(MetadataError::Panicked)) {
                on_fatal(error);
            }
        };
        let thread = thread::Builder::new().name("metadata".to_owned());
        thread.spawn(observe).map_err(MetadataError::Thread)
    }
}

impl Membership {
    /// The epoch of the registration.
    pub fn epoch(&self) -> BrokerEpoch {
        self.epoch.clone()
    }

    /// Everything works: ask to be unfenced, so that the broker gets leaderships and clients. Resolves when it is, or when it
    /// leaves the cluster.
    pub async fn unfence(&self, directories: ReadDirectories) {
        self.lifecycle.unfence(directories).await;
    }

    /// All logs are open: from now on the controller gets those of partitions without a leader.
    pub fn report_logs(&self, read: ReadLogs) {
        // It is set once.
        let _ = self.logs.set(read);
    }

    /// The way for this broker's reports to a controller that heals.
    pub fn disk_reporter(&self) -> DiskReporter {
        DiskReporter(self.channel.sibling())
    }

    /// Ask to be fenced and serve no clients, or end that.
    pub fn step_aside(&self, steps_aside: bool) {
        self.epoch.lease().set_given_up(steps_aside);
        self.lifecycle.step_aside(steps_aside);
    }
}

/// Ask the controllers for the id of their cluster, for the data directories of a new broker. Until one answers, `health`
/// says why.
///
/// # Errors
/// The connection cannot be made as configured, or the broker was stopped.
pub async fn find_cluster_id(
    config: &BrokerConfig,
    health: &Health,
    shutdown: &Shutdown,
) -> Result<String, JoinError> {
    let client = ClientConfig::for_controllers(config, &BTreeMap::new());
    let client = client.map_err(|error| JoinError::Config(error.to_string()))?;
    let fault = Arc::new(Mutex::new(None::<String>));
    let reported = Arc::clone(&fault);
    health.add("cluster-id", move || {
        lock(&reported).clone().map_or(Ok(()), Err)
    });
    loop {
        for controller in &client.bootstrap {
            let asked = tokio::select! {
                asked = ask_cluster_id(controller, &client) => asked,
                () = shutdown.requested() => return Err(JoinError::Stopped),
            };
            let error = match asked {
                Ok(id) => {
                    *lock(&fault) = None;
                    return Ok(id);
                }
                Err(error) => error,
            };
            // One log line covers all controllers that are down, but each refusal is logged.
            let is_too_old = matches!(error, ClientError::Unsupported { .. })
                || error.code() == Some(ResponseError::UnsupportedVersion);
            let reason = match error.code() {
                _ if is_too_old => {
                    "Apache Kafka's controllers tell it only from metadata.version 3.7 on, so a broker with empty data \
                     directories cannot join by itself. Set ottla.cluster.id (or CLUSTER_ID) to what `kafka-cluster \
                     cluster-id` prints, and start this broker again"
                        .to_owned()
                }
                // Unlike what a broker does later, it needs Alter on the cluster.
                Some(ResponseError::ClusterAuthorizationFailed) => {
                    "this broker's principal may not ask for the cluster id: add it to super.users of the controllers, or set \
                     ottla.cluster.id to what `kafka-cluster cluster-id` prints"
                        .to_owned()
                }
                _ => error.for_log(),
            };
            let known = lock(&fault).clone();
            if known.is_none() || !error.is_retriable() && known.as_ref() != Some(&reason) {
                let advice = match error.code() {
                    None if !is_too_old => super::leader::advice_for(&client.bootstrap),
                    _ => "",
                };
                ottla_runtime::warn!(
                    "cannot ask the controllers for their cluster id, retrying: {reason}{advice}"
                );
            }
            *lock(&fault) = Some(reason);
        }
        tokio::select! {
            () = sleep(PAUSE) => {}
            () = shutdown.requested() => return Err(JoinError::Stopped),
        }
    }
}

async fn ask_cluster_id(
    controller: &Endpoint,
    client: &ClientConfig,
) -> Result<String, ClientError> {
    /// `EndpointType.CONTROLLER`.
    const CONTROLLERS: i8 = 2;
    let connection = Connection::open(controller, client).await?;
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
    let answer: DescribeClusterResponse = connection.call(&request, 1).await?;
    check(
        answer.error_code,
        answer.error_message.as_ref(),
        "the cluster id",
    )?;
    Ok(answer.cluster_id.to_string())
}
