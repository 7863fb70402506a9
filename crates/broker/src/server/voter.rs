//! Starts and stops the controller of a voter.
//!
//! As in Apache Kafka, it is a server of its own beside the broker: it starts first and stops last, and has its own
//! listeners, connection limits, quotas and certificates. It also has its own threads, so that clients cannot delay Raft.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};

use ottla_client::ClientConfig;
use ottla_config::{BrokerConfig, Endpoint, key_name};
use ottla_controller::server::ControllerServer;
use ottla_controller::voter::details::VoterDetails;
use ottla_controller::voter::replica;
use ottla_controller::voter::replica::Replica;
use ottla_metadata::broker_epoch::BrokerEpoch;
use ottla_metadata::controller_client::ControllerClient;
use ottla_metadata::format::METADATA_DIR;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::record::ControllerEndpoint;
use ottla_metadata::service::MetadataService;
use ottla_network::samples::NetworkSamples;
use ottla_node::broker::{Broker, Role};
use ottla_node::housekeeping;
use ottla_partition::quota::ClientQuotas;
use ottla_protocol::ids::BrokerId;
use ottla_quorum::{Contact, Elections, Peer, Phase, Problem, Settings, State, TransferError};
use ottla_replication::cluster::{JoinError, RaftTransport};
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_security::Authorizer;
use ottla_security::tls::SslContexts;
use ottla_storage::backup::restored;
use ottla_storage::fs::Fs;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::Severity;
use tokio::runtime::{Handle, Runtime};
use tokio::time::{sleep, timeout};

use super::controller_migration::take_over;
use super::data_dirs::DataDirs;
use super::election_metrics::UncleanElections;
use super::embedded_controller::{advertised, failed, limits};
use super::formation::{Formation, SharedDirs};
use super::limit_samples::LimitSamples;
use super::listeners::{BoundAddress, BoundListeners, bound_addresses};
use super::node_links::Target;
use super::opening::Opening;
use super::samples::{BrokerSamples, CertificateProblems, Outsider, Unattached};
use super::{StartError, formation, listeners};

/// Threads for the connections and for Raft. One can decode a large entry while the other answers heartbeats.
const WORKERS: usize = 2;
/// How long a stop waits for brokers to learn what is committed and who leads now.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(2);
/// The time that a waiting fetch needs to name the new leader, and the pause between two looks at the brokers.
const PAUSE: Duration = Duration::from_millis(20);

/// The running controller of a voter.
pub(super) struct RunningVoter {
    /// What the handlers of the controller listeners share.
    pub(super) handlers: Arc<Broker>,
    pub(super) server: Arc<ControllerServer>,
    pub(super) certificates: Arc<SslContexts>,
    pub(super) addresses: Vec<BoundAddress>,
    elections: Arc<UncleanElections>,
    transport: Arc<RaftTransport>,
    dirs: SharedDirs,
    /// The signal of the whole node.
    node_shutdown: Shutdown,
    _threads: Threads,
}

/// Ends the threads of the controller when it is dropped.
struct Threads {
    runtime: Option<Runtime>,
    stop: Shutdown,
}

impl Threads {
    fn start() -> io::Result<(Self, Handle)> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(WORKERS)
            .enable_all()
            .thread_name("quorum")
            .build()?;
        let handle = runtime.handle().clone();
        let (runtime, stop) = (Some(runtime), Shutdown::new());
        Ok((Self { runtime, stop }, handle))
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.stop.request();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl RunningVoter {
    /// Lock the data directories, start to take part in the quorum, and accept connections on `listeners`.
    pub(super) async fn start(
        opening: &Opening<'_>,
        listeners: BoundListeners,
    ) -> Result<Self, StartError> {
        let Opening {
            fs, config, clock, ..
        } = *opening;
        let addresses = bound_addresses(&listeners)?;
        let (dirs, kafka_log) = formation::lock_dirs(fs, config, &**clock)?;
        let details =
            VoterDetails::own(dirs.identity().directory_id, endpoints(config, &addresses))
                .configured(config);
        let certificates = SslContexts::for_controllers(config, clock);
        let certificates = certificates.map_err(|(name, error)| StartError::Ssl { name, error })?;
        let certificates = Arc::new(certificates);
        let signing_keys = listeners::signing_keys(config)?;
        let client = ClientConfig::for_controllers(config, &BTreeMap::new());
        let client = client.map_err(|error| JoinError::Config(error.to_string()))?;
        let network = listeners::network_resources(config, opening.telemetry, signing_keys)?;
        (opening.telemetry).add(Arc::new(NetworkSamples::for_controller(&network)));
        (opening.telemetry).add(Arc::new(CertificateProblems(Arc::clone(&certificates))));
        let quotas = Arc::new(ClientQuotas::new(&config.quotas, Arc::clone(clock)));
        let elections = Arc::new(UncleanElections::default());
        let publishers: Vec<Arc<dyn MetadataPublisher>> = vec![
            quotas.clone(),
            network.slots.clone(),
            certificates.clone(),
            elections.clone(),
        ];
        let replica = Replica::new(replica::Dependencies {
            fs: Arc::clone(fs),
            dir: config.metadata_log_dir().join(METADATA_DIR),
            limits: limits(config),
            config: Arc::clone(config),
            clock: Arc::clone(clock),
            publishers,
        });
        opening.link(&client, Target::Controllers, &replica.cache, &certificates);
        let cluster_id = Some(dirs.cluster_id().to_owned()).filter(|id| !id.is_empty());
        let dirs = Arc::new(Mutex::new(Some(dirs)));
        let machine = replica.machine(Box::new(Formation {
            fs: Arc::clone(fs),
            config: Arc::clone(config),
            clock: Arc::clone(clock),
            endpoints: details.endpoints(),
            dirs: Arc::clone(&dirs),
            cluster_id,
            kafka_log,
        }));

        let (threads, handle) = Threads::start()?;
        let stop = threads.stop.clone();
        let transport = RaftTransport::new(Arc::new(client), Arc::clone(&replica.counters));
        let settings = settings(config, &details).map_err(JoinError::Config)?;
        let (when, transport) = (when_to_elect(config), Arc::new(transport));
        let quorum = ottla_quorum::start(
            settings,
            when,
            Arc::clone(fs),
            machine,
            Arc::clone(&transport) as _,
            &handle,
        );
        let quorum = quorum.map_err(|error| match error {
            ottla_quorum::StartError::Settings(fault) => JoinError::Config(fault).into(),
            error => failed(error),
        })?;
        let (client, calls) = ControllerClient::new();
        let cache = Arc::clone(&replica.cache);
        let (server, controller) = ControllerServer::new(
            quorum,
            replica,
            Arc::clone(config),
            Arc::clone(clock),
            calls,
            Arc::clone(&opening.telemetry.events),
        );
        run_controller(&handle, controller, stop.clone())?;
        let authorizer = Authorizer::for_node(config, Arc::clone(&cache));
        // The server has the cluster id, once there is one.
        let (no_id, no_epoch) = (Arc::default(), BrokerEpoch::default());
        let handlers = Arc::new(Broker {
            controller_versions: Default::default(),
            transactional_clients: Default::default(),
            config: Arc::clone(config),
            clock: Arc::clone(clock),
            telemetry: Arc::clone(opening.telemetry),
            shutdown: stop,
            metadata: MetadataService::new(no_id, Arc::clone(config), cache, client, no_epoch),
            quotas,
            authorizer: Arc::new(authorizer),
            usage: Arc::clone(opening.usage),
            role: Role::Controller(Arc::clone(&server)),
        });
        let voter = Self {
            handlers,
            server,
            certificates,
            addresses,
            elections,
            transport,
            dirs,
            node_shutdown: opening.shutdown.clone(),
            _threads: threads,
        };
        voter.announce();
        network.signing_keys.watch(&voter.handlers.shutdown).await;
        let _on_own_threads = handle.enter();
        voter.start_tasks();
        listeners::accept(&voter.handlers, listeners, &network, &voter.certificates);
        Ok(voter)
    }

    /// Tell the health checks and the log that this node is a voter.
    fn announce(&self) {
        self.report_health();
        let outsider = Outsider(self.handlers.config.node_id(), Arc::downgrade(&self.server));
        self.handlers.telemetry.add(Arc::new(outsider));
        for (listener, address, _) in &self.addresses {
            tracing::info!(%listener, %address, "this node is a voter");
        }
    }

    /// Start the background tasks on the current runtime.
    fn start_tasks(&self) {
        self.certificates.watch(&self.handlers.shutdown);
        let server = Arc::clone(&self.server);
        spawn::task(async move { server.follow_leadership().await });
        let (server, shutdown) = (Arc::clone(&self.server), self.node_shutdown.clone());
        spawn::task(stop_if_unfit(
            server,
            self.handlers.config.is_broker(),
            shutdown,
        ));
        housekeeping::start_controller(&self.handlers);
    }

    /// A node is not ready before it has joined. Later its broker goes on without a quorum, so that is only a warning.
    fn report_health(&self) {
        let (health, server) = (
            &self.handlers.telemetry.health,
            Arc::downgrade(&self.server),
        );
        let is_broker = self.handlers.config.is_broker();
        let refusals = Arc::clone(&self.handlers.telemetry.node_refusals);
        let clock = Arc::clone(&self.handlers.clock);
        let transport = Arc::downgrade(&self.transport);
        // The quorum takes each voter for silent whose call has failed, whatever the reason.
        let explain = move |reason: String| {
            let all = refusals.at(clock.monotonic());
            let own = all.iter().filter(|it| it.severity == Severity::Problem);
            let mut lines = Vec::from_iter(own.map(|it| it.line()));
            if lines.is_empty() {
                let failures = transport
                    .upgrade()
                    .map(|it| it.failures())
                    .unwrap_or_default();
                lines.extend(failures.iter().map(|it| it.reason.clone()));
                if lines.is_empty() {
                    return reason;
                }
                if failures.iter().all(|it| it.is_silence) {
                    return format!("{reason} ({})", lines.join("; "));
                }
            }
            format!("no controller is active here: {}", lines.join("; "))
        };
        let check = move |is_warning: bool| {
            let server = server.upgrade().ok_or("the voter has stopped")?;
            if (is_broker && server.cluster_id().is_some()) != is_warning {
                return Ok(());
            }
            let has_leader = server.leadership().borrow().leader.is_some();
            verdict(&server).map_err(|reason| if has_leader { reason } else { explain(reason) })
        };
        let (warning, catch_up) = (check.clone(), check.clone());
        health.add("quorum", move || check(false));
        health.add_warning("quorum", move || warning(true));
        health.add_catch_up("voter", move || catch_up(true));
    }

    /// Wait until this node has the metadata of a leader. That takes as long as there is none.
    pub(super) async fn joined(&self, fs: &dyn Fs) -> Result<Arc<str>, StartError> {
        let (mut leadership, waiting) = (self.server.leadership(), Arc::new(()));
        let unattached = Unattached(Arc::downgrade(&waiting));
        self.handlers.telemetry.add(Arc::new(unattached));
        tokio::select! {
            _ = leadership.wait_for(|known| known.leader.is_some()) => {}
            () = self.node_shutdown.requested() => {}
        }
        if self.server.leadership().borrow().leader.is_some() {
            take_over::complete(fs, &self.handlers.config, self.handlers.clock.now())?;
        }
        let cluster_id = self.server.cluster_id().cloned();
        Ok(cluster_id.ok_or(JoinError::Stopped)?)
    }

    /// The data directories for the broker, after [`Self::joined`].
    pub(super) fn take_dirs(&self) -> Option<DataDirs> {
        lock(&self.dirs).take()
    }

    /// Whether the data directories, which no broker has taken, were formatted by this start.
    pub(super) fn is_new(&self) -> bool {
        lock(&self.dirs).as_ref().is_some_and(DataDirs::is_new)
    }

    /// Remove the mark of a backup from the data directories, which no broker has taken, after [`Self::joined`].
    pub(super) fn complete_restore(&self, fs: &dyn Fs) -> io::Result<()> {
        let dirs = lock(&self.dirs);
        let dirs = dirs.as_ref().map_or(&[][..], DataDirs::log_dirs);
        if restored::recognize(fs, dirs)? {
            for dir in dirs {
                restored::complete(fs, dir.path())?;
            }
        }
        Ok(())
    }

    /// Report the metrics of the cluster on a node without a broker.
    pub(super) fn start_monitoring(&self) {
        let samples = BrokerSamples::new(&self.handlers, Arc::clone(&self.elections));
        let telemetry = &self.handlers.telemetry;
        telemetry.add(Arc::new(samples.with_voter(Some(&self.server))));
        telemetry.add(Arc::clone(&self.handlers.quotas) as _);
        telemetry.add(Arc::new(LimitSamples::new(&self.handlers)));
    }

    /// Why the voter has stopped for good, if it has.
    pub(super) fn failure(&self) -> Option<StartError> {
        match self.server.quorum.status().state.problem {
            Some(Problem::Failed(reason)) => Some(StartError::MetadataLog(reason.into())),
            _ => None,
        }
    }

    /// Resolves when the quorum has been without a leader for longer than an election takes.
    pub(super) async fn leaderless(&self) {
        let limit = 2 * self.handlers.config.quorum_fetch_timeout();
        let mut leadership = self.server.leadership();
        loop {
            drop(leadership.wait_for(|known| known.leader.is_none()).await);
            let elected = leadership.wait_for(|known| known.leader.is_some());
            if !matches!(timeout(limit, elected).await, Ok(Ok(_))) {
                return;
            }
        }
    }

    /// Hand the leadership over, leave the quorum, and close the metadata log. The data directories must still be locked.
    pub(super) async fn stop(self) -> io::Result<()> {
        let server = &self.server;
        let transferred = server.quorum.transfer_leadership().await;
        if let Err(TransferError::TimedOut) = transferred {
            tracing::warn!(
                "no other voter has taken the leadership over in time, stopping all the same"
            );
        }
        let told = async {
            match transferred {
                // Brokers that ask this node are sent on, instead of finding it gone.
                Ok(successor) => {
                    let mut leadership = server.leadership();
                    drop(leadership.wait_for(|it| it.leader == Some(successor)).await);
                    sleep(PAUSE).await;
                }
                // They could not take the broker of this node out of their ISRs later.
                Err(TransferError::NoSuccessor) => {
                    let applied = server.replica.applied();
                    while applied
                        .as_ref()
                        .is_some_and(|it| !server.have_all_fetched(it))
                    {
                        sleep(PAUSE).await;
                    }
                }
                Err(TransferError::NotLeader | TransferError::TimedOut) => {}
            }
        };
        let _ = timeout(HAND_OVER_LIMIT, told).await;
        self.handlers.shutdown.request();
        server.quorum.stop().await;
        let _ = timeout(HAND_OVER_LIMIT, self.handlers.shutdown.drained()).await;
        let replica = Arc::clone(&server.replica);
        let closed = spawn::blocking(move || replica.close()).await;
        drop(self.take_dirs());
        closed.map_err(io::Error::other)?
    }
}

/// Run the rounds of the controller on a thread of their own, because decisions can take long.
fn run_controller(
    runtime: &Handle,
    controller: impl Future<Output = ()> + Send + 'static,
    stop: Shutdown,
) -> io::Result<()> {
    let runtime = runtime.clone();
    let work = async move {
        tokio::select! {
            biased;
            () = stop.requested() => {}
            () = controller => {}
        }
    };
    let thread = thread::Builder::new().name("controller".to_owned());
    thread
        .spawn(move || spawn::block_on(&runtime, work))
        .map(drop)
}

/// Stop the node if its voter fails for good, or gets no more metadata for its broker.
async fn stop_if_unfit(server: Arc<ControllerServer>, is_broker: bool, shutdown: Shutdown) {
    let is_removed =
        |state: &State| is_broker && state.phase == Phase::Outside && server.cluster_id().is_some();
    let is_failed = |state: &State| matches!(state.problem, Some(Problem::Failed(_)));
    let mut states = server.quorum.watch();
    let Ok(state) = states.wait_for(|it| is_failed(it) || is_removed(it)).await else {
        return;
    };
    if is_removed(&state) {
        tracing::warn!(
            "stopping, because this node was removed from the quorum. Unless it has been decommissioned, run \
             `ottla quorum leave`, and start it with process.roles=broker"
        );
        return shutdown.request_as_planned();
    }
    shutdown.request();
}

/// Whether the voter works, and if not, why.
fn verdict(server: &ControllerServer) -> Result<(), String> {
    let state = server.quorum.watch().borrow().clone();
    match (state.problem, state.phase) {
        (Some(problem), _) => Err(problem.to_string()),
        (None, Phase::Voter) if server.leadership().borrow().leader.is_some() => Ok(()),
        (None, Phase::Voter) => Err("the quorum has no active controller yet".to_owned()),
        (None, Phase::Forming | Phase::Learner) => Err("this node is not a voter yet".to_owned()),
        (None, Phase::Outside | Phase::Failed | Phase::Stopped) => {
            Err("the voter has stopped".to_owned())
        }
    }
}

/// The addresses at which other nodes reach the controller listeners, with the one that they use first.
fn endpoints(config: &BrokerConfig, bound: &[BoundAddress]) -> Vec<ControllerEndpoint> {
    let endpoints = bound.iter().map(|(name, address, protocol)| {
        let Endpoint { host, port } = advertised(config, name, *address);
        ControllerEndpoint {
            name: name.to_string(),
            host,
            port,
            security_protocol: *protocol as i16,
        }
    });
    let first = config.controller_listener().map(|it| it.name);
    let (mut endpoints, others): (Vec<_>, Vec<_>) =
        endpoints.partition(|it| first.as_ref() == Ok(&it.name));
    endpoints.extend(others);
    endpoints
}

/// A timeout that the operator has chosen also holds for a leader whose process is gone.
fn when_to_elect(config: &BrokerConfig) -> Elections {
    match config.setting(key_name!("controller.quorum.fetch.timeout.ms")) {
        Some(_) => Elections::AfterTimeout,
        None => Elections::OnEvidence,
    }
}

fn settings(config: &BrokerConfig, details: &VoterDetails) -> Result<Settings, String> {
    let own = details
        .listeners
        .first()
        .ok_or("there is no controller listener")?;
    let (host, port) = (own.host.clone(), own.port);
    let peer = |(node_id, endpoint): (BrokerId, Endpoint)| Peer {
        node_id,
        address: endpoint.to_string(),
    };
    let own = peer((config.node_id(), Endpoint { host, port }));
    let mut voters: Vec<_> = config.static_voters().into_iter().map(peer).collect();
    if voters.is_empty() {
        voters.push(own.clone());
    }
    Ok(Settings {
        node_id: own.node_id,
        contact: Contact {
            address: own.address,
            details: details.encode()?,
        },
        voters,
        dir: config.metadata_log_dir().join(METADATA_DIR),
        fetch_timeout: config.quorum_fetch_timeout(),
        snapshot_bytes: limits(config).snapshot_bytes,
    })
}
