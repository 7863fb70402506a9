//! Starts a broker part by part and stops it in reverse order.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::fs::{Fs, OsFs};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::banner::local_address;
use crate::broker::Broker;
use crate::broker::producer_limit::ProducerLimit;
use crate::clock::{Clock, SystemClock};
use crate::cluster::Membership;
use crate::config::{BrokerConfig, SecurityProtocol};
use crate::coordinator::group::coordinator::GroupCoordinator;
use crate::coordinator::share;
use crate::coordinator::share::coordinator::ShareCoordinator;
use crate::coordinator::transaction::coordinator::{
    Dependencies, TransactionCoordinator, transaction_config,
};
use crate::housekeeping;
use crate::metadata::controller_client::ControllerClient;
use crate::metadata::publisher::MetadataPublisher;
use crate::metadata::service::MetadataService;
use crate::network::cold_read::ColdReads;
use crate::network::connection_slots::ConnectionSlots;
use crate::network::handshakes::Handshakes;
use crate::network::{NetworkLimits, NetworkResources};
use crate::partition::decompressed_limit::DecompressedLimit;
use crate::partition::fetch_session::cache::FetchSessionCache;
use crate::partition::manager::PartitionManager;
use crate::quota::ClientQuotas;
use crate::replica::fetcher_manager;
use crate::security::Authorizer;
use crate::security::sasl::oauthbearer::SigningKeys;
use crate::security::tls::SslContexts;
use crate::share::share_partition_manager::{self, SharePartitionManager};
use crate::shutdown::Shutdown;
use crate::status_page::Pages;
use crate::telemetry::{BrokerState, Telemetry};
use elections::UncleanElections;
use group_samples::GroupSamples;
use ignored_configs::IgnoredConfigs;
use listeners::bind_listeners;
use metadata_source::Opening;
use restore::Restore;
use samples::BrokerSamples;

mod backup;
mod data_dirs;
mod directory_states;
mod elections;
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
        let listeners = bind_listeners(&config).await?;
        let mut addresses = Vec::new();
        for (listener, protocol) in &listeners {
            addresses.push((
                Arc::clone(listener.name()),
                listener.local_addr()?,
                *protocol,
            ));
        }
        let bound = addresses.iter();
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
        };
        let dirs = opening.data_dirs().await?;
        let restore = Restore::recognize(&opening, &dirs)?;
        let (cluster_id, is_new) = (dirs.cluster_id().to_owned(), dirs.is_new());
        let registration = embedded_controller::registration(&config, &dirs, &addresses);
        let mut controller = opening.metadata(&dirs, &registration).await?;
        for warning in scram_users::warnings(&config, controller.image()) {
            tracing::warn!("{warning}");
        }
        let certificates = SslContexts::open(&config, controller.image(), &clock);
        let certificates =
            Arc::new(certificates.map_err(|(name, error)| StartError::Ssl { name, error })?);
        let signing_keys = SigningKeys::open(&config)
            .map_err(|(name, error)| StartError::SigningKeys { name, error })?;
        let broker_epoch = controller.register(&registration, &cluster_id)?;
        restore.continue_metadata(&mut controller).await?;
        let (metadata_log, membership) = (controller.files(), controller.membership());

        telemetry.set_state(BrokerState::Recovery);
        let (log_dirs, lost_dirs) = dirs.into_log_dirs();
        let partitions = Arc::new(PartitionManager::open(
            Arc::clone(&config),
            Arc::clone(&clock),
            Arc::clone(&telemetry),
            Arc::clone(&fs),
            log_dirs,
            lost_dirs,
            controller.image(),
        )?);
        restore.complete(&mut controller, &partitions)?;
        let max_content = DecompressedLimit::new(&config.ottla).of_stored();
        let groups = Arc::new(GroupCoordinator::new(
            &config,
            max_content,
            controller.image(),
            Arc::clone(&partitions),
            Arc::clone(&clock),
            shutdown.clone(),
        ));
        groups.start();
        let quotas = Arc::new(ClientQuotas::new(&config.quotas, Arc::clone(&clock)));
        let slots = Arc::new(ConnectionSlots::new(&config));
        let elections = Arc::new(UncleanElections::default());
        let (client, calls) = ControllerClient::new();
        let metadata = MetadataService::new(
            cluster_id.into(),
            Arc::clone(&config),
            controller.cache(),
            client,
            broker_epoch,
        );
        let others = opening.other_brokers(&metadata.cache, &controller, &certificates)?;
        let brokers = others.as_ref().map(|others| Arc::clone(&others.brokers));
        let transactions = TransactionCoordinator::with_memory(
            Dependencies {
                config: Arc::new(transaction_config(&config.transactions)),
                max_content,
                write_timeout: Duration::from_millis(
                    u64::try_from(config.network.request_timeout_ms).unwrap_or(0),
                ),
                metadata: Arc::clone(&metadata.cache),
                producer_ids: Arc::clone(&metadata.producer_ids),
                partitions: Arc::clone(&partitions),
                groups: Arc::clone(&groups),
                clock: Arc::clone(&clock),
                shutdown: shutdown.clone(),
                others,
            },
            config.transactions.ottla_transactions_memory_bytes,
        );
        let shares = ShareCoordinator::new(share::coordinator::Dependencies {
            max_content,
            metadata: metadata.clone(),
            partitions: Arc::clone(&partitions),
            clock: Arc::clone(&clock),
            shutdown: shutdown.clone(),
            brokers: brokers.clone(),
        });
        shares.start();
        let share_partitions = Arc::new(SharePartitionManager::new(
            &config,
            share_partition_manager::Dependencies {
                coordinator: Arc::clone(&shares),
                metadata: metadata.clone(),
                partitions: Arc::clone(&partitions),
                clock: Arc::clone(&clock),
                shutdown: shutdown.clone(),
                telemetry: Arc::clone(&telemetry),
                brokers: brokers.clone(),
            },
        ));
        let authorizer = Authorizer::new(&config.security, Arc::clone(&metadata.cache));
        // The partitions change their roles first, then the coordinators follow.
        let publishers: Vec<Arc<dyn MetadataPublisher>> = vec![
            partitions.clone(),
            groups.clone(),
            Arc::new(Arc::downgrade(&transactions)),
            Arc::new(Arc::downgrade(&shares)),
            quotas.clone(),
            elections.clone(),
            slots.clone(),
            certificates.clone(),
            Arc::new(IgnoredConfigs(config.node_id())),
        ];
        let fatal = shutdown.clone();
        let thread = controller.run(calls, publishers, move |error| {
            tracing::error!(%error, "the metadata log has failed, stopping the broker");
            fatal.request();
        })?;
        if config.joins_cluster() {
            // Clients may have found this coordinator at another broker.
            transactions.start();
        }
        let connections = Arc::clone(&slots);
        let network = Arc::new(NetworkResources {
            limits: NetworkLimits::new(&config),
            cold_reads: ColdReads::new(
                usize::try_from(config.ottla.ottla_io_threads).unwrap_or(1),
                Arc::clone(&telemetry),
            )?,
            slots,
            handshakes: Handshakes::new(&config),
            signing_keys,
        });
        let broker = Arc::new(Broker {
            producer_limit: ProducerLimit::new(&config.transactions),
            fetch_sessions: Arc::new(FetchSessionCache::new(&config.network)),
            config,
            clock,
            telemetry,
            shutdown,
            metadata,
            partitions,
            groups,
            shares,
            share_partitions,
            transactions,
            quotas,
            authorizer: Arc::new(authorizer),
        });
        let samples = BrokerSamples::new(&broker, elections);
        broker.telemetry.add(Arc::new(samples));
        broker.telemetry.add(Arc::new(GroupSamples::new(&broker)));
        broker.telemetry.add(Arc::clone(&broker.quotas) as _);
        broker
            .telemetry
            .add(Arc::clone(&broker.fetch_sessions) as _);
        broker
            .telemetry
            .add(Arc::new(Arc::downgrade(&broker.share_partitions)));
        broker.telemetry.add(Arc::clone(&certificates) as _);
        let bound = addresses.iter();
        Pages::start(
            &broker,
            connections,
            Arc::clone(&certificates),
            local_address(bound.map(|(_, address, protocol)| (*address, *protocol))),
        );
        certificates.watch(&broker.shutdown);
        network.signing_keys.watch(&broker.shutdown).await;
        warnings::register(&broker);
        housekeeping::start(&broker);
        if let Some(brokers) = brokers {
            fetcher_manager::start(fetcher_manager::Dependencies {
                partitions: Arc::clone(&broker.partitions),
                metadata: broker.metadata.clone(),
                brokers,
                clock: Arc::clone(&broker.clock),
                shutdown: broker.shutdown.clone(),
            });
        }
        let (loading, mut loaded) = load(&broker, membership);
        backup::serve(&broker, fs, metadata_log, loaded.clone());
        let all_open = loaded.wait_for(|loaded| *loaded);
        drop(tokio::time::timeout(OPEN_LIMIT, all_open).await);
        for (listener, _) in listeners {
            let (busy, broker, network) = (
                broker.shutdown.busy(),
                Arc::clone(&broker),
                Arc::clone(&network),
            );
            let ssl = certificates.of_listener(listener.name());
            tokio::spawn(async move {
                listener.run(broker, network, ssl).await;
                drop(busy);
            });
        }
        Ok(Self {
            broker,
            certificates,
            loading,
            loaded,
            addresses,
            controller: thread,
            is_new,
        })
    }

    /// The listeners: name, the address that was bound, protocol.
    pub fn addresses(&self) -> &[(Arc<str>, SocketAddr, SecurityProtocol)] {
        &self.addresses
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
            ..
        } = self;
        broker
            .telemetry
            .set_state(BrokerState::PendingControlledShutdown);
        let leaves_cluster = broker.config.joins_cluster();
        if leaves_cluster {
            // The clients find the new leaders while this broker still answers them.
            leave(&broker).await;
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
        let closed = tokio::task::spawn_blocking(move || {
            partitions.checkpoint_high_watermarks();
            partitions.logs().close(broker_epoch)
        });
        let closed = closed.await.map_err(io::Error::other)?;
        loading.await.map_err(io::Error::other)?;
        // The controller closes its log once its last client is dropped.
        let ended = tokio::task::spawn_blocking(move || controller.join());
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
    let loading = tokio::spawn(async move {
        let partitions = Arc::clone(&broker.partitions);
        let load = tokio::task::spawn_blocking(move || partitions.load());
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
