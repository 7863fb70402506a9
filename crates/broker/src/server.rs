//! Starts a broker part by part and stops it in reverse order.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::fs::{Fs, OsFs};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::broker::Broker;
use crate::clock::{Clock, SystemClock};
use crate::cluster::Membership;
use crate::computation::spawn;
use crate::config::{BrokerConfig, SecurityProtocol};
use crate::housekeeping;
use crate::metadata::controller_client::ControllerClient;
use crate::metadata::service::MetadataService;
use crate::security::tls::SslContexts;
use crate::shutdown::Shutdown;
use crate::telemetry::{BrokerState, Telemetry};
use listeners::{bind_listeners, bound_addresses};
use metadata_source::Opening;
use startup::Recovered;

mod backup;
mod controller_listener;
mod data_dirs;
mod directory_states;
mod election_metrics;
mod embedded_controller;
mod exposure;
mod group_samples;
mod hand_over;
mod ignored_configs;
mod listeners;
mod metadata_source;
mod restore;
mod samples;
mod scram_users;
mod start_error;
mod startup;
mod warnings;

pub use data_dirs::{DataDirError, NewCluster, format_data_dirs};
pub use hand_over::{
    CONTROLLER_PROPERTIES, HandOverError, HandedOver, NewController, export_metadata,
    make_standalone,
};
pub use start_error::StartError;

/// How long a start waits for the last logs to open before it accepts clients. Until a partition is open, its clients
/// receive a retriable error.
const OPEN_LIMIT: Duration = Duration::from_millis(200);
/// How long a stop waits for the metadata log to close.
const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// A running broker, with everything needed to stop it.
pub struct RunningBroker {
    broker: Arc<Broker>,
    certificates: Arc<SslContexts>,
    addresses: Vec<(Arc<str>, SocketAddr, SecurityProtocol)>,
    controller_addresses: Vec<(Arc<str>, SocketAddr, SecurityProtocol)>,
    /// That of the broker on a node that controls a cluster.
    own_membership: Option<Membership>,
    /// Opens the logs.
    loading: JoinHandle<()>,
    loaded: watch::Receiver<bool>,
    controller: std::thread::JoinHandle<()>,
    is_new: bool,
}

impl fmt::Debug for RunningBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunningBroker")
            .field("addresses", &self.addresses)
            .finish_non_exhaustive()
    }
}

impl RunningBroker {
    /// Start a broker with the system clock and new metrics.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(config: BrokerConfig) -> Result<Self, StartError> {
        let (config, clock) = (Arc::new(config), Arc::new(SystemClock));
        let telemetry = Arc::new(Telemetry::new(&config, clock.clone()));
        Self::start_with(config, telemetry, clock, Shutdown::new()).await
    }

    /// Start a broker that stops when `shutdown` is requested; call [`Self::stop`] then.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_with(
        config: Arc<BrokerConfig>,
        telemetry: Arc<Telemetry>,
        clock: Arc<dyn Clock>,
        shutdown: Shutdown,
    ) -> Result<Self, StartError> {
        Self::start_on(Arc::new(OsFs), config, telemetry, clock, shutdown).await
    }

    /// As [`Self::start_with`], on another file system. For tests that simulate disk failures.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_on(
        fs: Arc<dyn Fs>,
        config: Arc<BrokerConfig>,
        telemetry: Arc<Telemetry>,
        clock: Arc<dyn Clock>,
        shutdown: Shutdown,
    ) -> Result<Self, StartError> {
        telemetry.set_state(BrokerState::Starting);
        let (listeners, controller_listeners) = bind_listeners(&config).await?;
        let addresses = bound_addresses(&listeners)?;
        let controller_addresses = bound_addresses(&controller_listeners)?;
        let bound = addresses.iter().chain(&controller_addresses);
        exposure::warn(
            &config,
            bound.map(|(name, address, protocol)| (&**name, *address, *protocol)),
        );
        let opening = Opening {
            fs: &fs,
            config: &config,
            clock: &clock,
            telemetry: &telemetry,
            shutdown: &shutdown,
            controller_addresses: &controller_addresses,
        };
        let recovered = startup::recover(&opening, &addresses).await?;
        let (client, calls) = ControllerClient::new();
        let (broker, other_brokers) = startup::assemble(&opening, &recovered, client)?;
        let Recovered {
            source,
            metadata_log,
            certificates,
            signing_keys,
            is_new,
            registration,
            ..
        } = recovered;
        let network = startup::network_resources(&broker, signing_keys)?;
        let own_membership = startup::join_own_controller(&broker, registration);
        let membership = source.membership().or_else(|| own_membership.clone());
        let own = own_membership.as_ref();
        let controller =
            startup::publish_metadata(&broker, source, calls, &network, &certificates, own)?;
        startup::start_monitoring(&broker, &network, &certificates, &addresses);
        certificates.watch(&broker.shutdown);
        network.signing_keys.watch(&broker.shutdown).await;
        warnings::register(&broker);
        if let Some(server) = broker.controller_server() {
            server.activate();
            for (listener, address, _) in &controller_addresses {
                tracing::info!(%listener, %address, "controlling a cluster as its only controller, without fail-over");
            }
            startup::accept(&broker, controller_listeners, &network, &certificates);
        }
        housekeeping::start(&broker);
        if let Some(other_brokers) = other_brokers {
            startup::start_replication(&broker, other_brokers);
        }
        let (loading, mut loaded) = load(&broker, membership);
        backup::serve(&broker, fs, metadata_log, loaded.clone());
        let all_open = loaded.wait_for(|loaded| *loaded);
        drop(tokio::time::timeout(OPEN_LIMIT, all_open).await);
        startup::accept(&broker, listeners, &network, &certificates);
        Ok(Self {
            broker,
            certificates,
            loading,
            loaded,
            addresses,
            controller_addresses,
            own_membership,
            controller,
            is_new,
        })
    }

    /// The listeners for clients: name, the address that was bound, protocol.
    pub fn addresses(&self) -> &[(Arc<str>, SocketAddr, SecurityProtocol)] {
        &self.addresses
    }

    /// The same for the controller listeners, which are open only if this node controls a cluster.
    pub fn controller_addresses(&self) -> &[(Arc<str>, SocketAddr, SecurityProtocol)] {
        &self.controller_addresses
    }

    /// Id of the cluster.
    pub fn cluster_id(&self) -> &str {
        &self.broker.metadata.cluster_id
    }

    /// Whether the data directories were formatted by this start.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// The certificates of the TLS listeners.
    pub fn certificates(&self) -> &Arc<SslContexts> {
        &self.certificates
    }

    /// The broker's metrics.
    pub fn telemetry(&self) -> &Arc<Telemetry> {
        self.broker.telemetry()
    }

    /// The cluster metadata, and the client for changing it.
    pub fn metadata(&self) -> &MetadataService {
        self.broker.metadata()
    }

    /// Returns when the logs of all partitions are open, or when the broker stops. Partitions are served earlier, each
    /// as soon as its log is open.
    pub async fn loaded(&self) {
        let mut loaded = self.loaded.clone();
        tokio::select! {
            _ = loaded.wait_for(|loaded| *loaded) => {}
            () = self.broker.shutdown.requested() => {}
        }
    }

    /// Controlled shutdown: stop accepting requests, complete those in progress, unregister as leader, and close the
    /// logs.
    ///
    /// # Errors
    /// When a log could not be closed cleanly: the next start will recover it.
    pub async fn stop(self) -> io::Result<()> {
        let Self {
            broker,
            loading,
            controller,
            own_membership,
            ..
        } = self;
        broker
            .telemetry
            .set_state(BrokerState::PendingControlledShutdown);
        let leaves_cluster = !broker.config.is_single_node();
        if leaves_cluster {
            // The clients find the new leaders while this broker still answers them.
            if let Some(membership) = own_membership {
                membership.shut_down().await;
            }
            leave(&broker).await;
            controller_listener::wait_for_brokers(&broker).await;
        }
        broker.shutdown.request();
        let limit = Duration::from_millis(
            u64::try_from(broker.config.ottla.ottla_shutdown_timeout_ms).unwrap_or(0),
        );
        if tokio::time::timeout(limit, broker.shutdown.drained())
            .await
            .is_err()
        {
            tracing::warn!(
                "some requests did not complete within ottla.shutdown.timeout.ms and are aborted"
            );
        }
        broker.telemetry.set_state(BrokerState::ShuttingDown);
        if !leaves_cluster {
            leave(&broker).await;
        }
        let broker_epoch = broker.metadata.broker_epoch.get();
        let partitions = Arc::clone(&broker.partitions);
        drop(broker);
        let closed = spawn::blocking(move || {
            partitions.checkpoint_high_watermarks();
            partitions.logs().close(broker_epoch)
        });
        let closed = closed.await.map_err(io::Error::other)?;
        loading.await.map_err(io::Error::other)?;
        // The controller closes its log once its last client is dropped.
        let ended = spawn::blocking(move || controller.join());
        if tokio::time::timeout(CLOSE_LIMIT, ended).await.is_err() {
            tracing::warn!(
                "the metadata log was not closed cleanly and will be recovered at the next start"
            );
        }
        closed
    }
}

/// Controlled shutdown: have the controller move the leaderships away from this broker.
async fn leave(broker: &Broker) {
    let controller = &broker.metadata.controller;
    let left = controller.shut_down_broker(broker.config.node_id()).await;
    if left.is_err() {
        tracing::warn!("controller unavailable, skipping controlled shutdown");
    }
}

/// Open the remaining logs while the broker is already serving requests. When all are open, compaction starts, and the
/// broker is ready; the controllers of a cluster then give it leaderships.
fn load(
    broker: &Arc<Broker>,
    membership: Option<Membership>,
) -> (JoinHandle<()>, watch::Receiver<bool>) {
    let (done, loaded) = watch::channel(false);
    let broker = Arc::clone(broker);
    let loading = spawn::task(async move {
        let partitions = Arc::clone(&broker.partitions);
        let load = spawn::blocking(move || partitions.load());
        if let Err(error) = load.await {
            tracing::error!(%error, "not all logs were opened, stopping the broker");
            broker.shutdown.request();
        }
        if !broker.shutdown.is_requested() {
            housekeeping::cleaner::start(&broker);
            if let Some(membership) = membership {
                let directories = directory_states::of(&broker);
                tokio::select! {
                    () = membership.unfence(directories) => {}
                    () = broker.shutdown.requested() => {}
                }
            }
            broker.telemetry.recovered();
        }
        done.send_replace(true);
    });
    (loading, loaded)
}
