//! Binds the listeners of a broker or a controller, and starts to accept connections on them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_config::schema_registry::{KEY, MODEL_KEY};
use ottla_config::{BrokerConfig, Endpoint, SecurityProtocol};
use ottla_network::cold_read::ColdReads;
use ottla_network::connection_slots::ConnectionSlots;
use ottla_network::handshakes::Handshakes;
use ottla_network::listener::Listener;
use ottla_network::transport::tls::support::KernelTls;
use ottla_network::{NetworkLimits, NetworkResources};
use ottla_node::broker::Broker;
use ottla_runtime::computation::spawn;
use ottla_security::sasl::oauthbearer::SigningKeys;
use ottla_security::tls::SslContexts;
use ottla_telemetry::Telemetry;
use ottla_web::schema_registry::BoundRegistry;
use tokio::net::lookup_host;

use super::opening::Opening;
use super::start_error::StartError;

/// The address that Debian and Ubuntu give to the machine's own name.
const OWN_NAME_ON_DEBIAN: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);

/// A start that takes longer than this seems to wait for something.
const USUAL_START: Duration = Duration::from_secs(1);

/// A listener's name, the address that was bound, and its protocol.
pub(super) type BoundAddress = (Arc<str>, SocketAddr, SecurityProtocol);

/// Bound listeners, in the order of `listeners`.
pub(super) type BoundListeners = Vec<(Listener, SecurityProtocol)>;

/// Binds the listeners for clients, and those for brokers if this node controls a cluster.
pub(super) async fn bind_listeners(
    config: &BrokerConfig,
) -> Result<(BoundListeners, BoundListeners), StartError> {
    let (mut for_clients, mut for_brokers) = (Vec::new(), Vec::new());
    for listener in config.open_listeners() {
        let listeners = match listener.is_controller {
            true => &mut for_brokers,
            false => &mut for_clients,
        };
        let (name, protocol) = (listener.name.clone(), listener.protocol);
        let bound = bind(config, &listener.endpoint, &name).await;
        let endpoint = listener.endpoint.clone();
        let address = bound.as_ref().ok().and_then(|it| it.local_addr().ok());
        if address.is_some_and(|it| it.ip() == OWN_NAME_ON_DEBIAN) && !endpoint.is_loopback() {
            tracing::warn!(
                "other machines cannot reach the listener {name}, because {} resolves to {OWN_NAME_ON_DEBIAN}: correct /etc/hosts",
                endpoint.host
            );
        }
        listeners.push((
            bound.map_err(|error| StartError::Listen {
                name,
                endpoint,
                error,
            })?,
            protocol,
        ));
    }
    let is_tls = |protocol| matches!(protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);
    if config
        .open_listeners()
        .any(|listener| is_tls(listener.protocol))
    {
        KernelTls::for_this_machine().log();
    }
    Ok((for_clients, for_brokers))
}

/// Binds the listener of the schema registry, if the broker has one. The configuration has been checked.
pub(super) async fn bind_registry(
    config: &BrokerConfig,
) -> Result<Option<BoundRegistry>, StartError> {
    let Some(settings) = config.registry_listener().map_err(io::Error::other)? else {
        return Ok(None);
    };
    let failed = |error| {
        io::Error::other(format!(
            "cannot listen on {} for the schema registry: {error}; set {KEY} to another address",
            settings.endpoint
        ))
    };
    let bound = BoundRegistry::bind(&settings).await.map_err(failed)?;
    tracing::info!(url = %bound.url(), protected_like = %settings.model.name, "the schema registry is on");
    for warning in settings.warnings(config) {
        tracing::warn!("{warning}; see {KEY} and {MODEL_KEY}");
    }
    Ok(Some(bound))
}

/// The addresses of `listeners`, with the ports that the system has chosen for port 0.
pub(super) fn bound_addresses(
    listeners: &[(Listener, SecurityProtocol)],
) -> io::Result<Vec<BoundAddress>> {
    let mut addresses = Vec::new();
    for (listener, protocol) in listeners {
        let name = Arc::clone(listener.name());
        addresses.push((name, listener.local_addr()?, *protocol));
    }
    Ok(addresses)
}

/// Binds the first address of the host that can be bound.
async fn bind(config: &BrokerConfig, endpoint: &Endpoint, name: &str) -> io::Result<Listener> {
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    for host in endpoint.bind_hosts() {
        for address in lookup_host((host, endpoint.port)).await? {
            match Listener::bind(name, address, config.network.socket_listen_backlog_size) {
                Ok(listener) => return Ok(listener),
                Err(error) => failure = error,
            }
        }
    }
    Err(failure)
}

/// Read the keys with which the listeners check tokens and tickets.
pub(super) fn signing_keys(config: &BrokerConfig) -> Result<SigningKeys, StartError> {
    let keys = SigningKeys::open(config)
        .map_err(|(name, error)| StartError::SigningKeys { name, error })?;
    Ok(keys.with_verifiers(config).map_err(io::Error::other)?)
}

/// Create what the connections of all listeners share.
pub(super) fn network_resources(
    config: &Arc<BrokerConfig>,
    telemetry: &Arc<Telemetry>,
    signing_keys: SigningKeys,
) -> io::Result<Arc<NetworkResources>> {
    let io_threads = config.thread_counts().cold_readers;
    Ok(Arc::new(NetworkResources {
        limits: NetworkLimits::new(config),
        cold_reads: ColdReads::new(io_threads, Arc::clone(telemetry))?,
        slots: Arc::new(ConnectionSlots::new(config)),
        handshakes: Handshakes::new(config),
        signing_keys,
    }))
}

/// Take a step of the start that may wait for the quorum. Meanwhile the listeners that everybody may use tell the commands
/// what the node waits for.
pub(super) async fn explaining_wait<T>(
    opening: &Opening<'_>,
    listeners: &mut BoundListeners,
    step: Pin<Box<dyn Future<Output = T> + Send + '_>>,
) -> T {
    let (config, telemetry) = (opening.config, opening.telemetry);
    let reason = || telemetry.health.failures().join("; ");
    let explain = async {
        tokio::time::sleep(USUAL_START).await;
        let has_acls = !config.security.authorizer_class_name.is_empty();
        let open = (listeners.iter_mut())
            .filter(|(_, protocol)| *protocol == SecurityProtocol::Plaintext && !has_acls);
        join_all(open.map(|(listener, _)| listener.explain_wait(&reason))).await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        done = step => done,
        never = explain => never,
    }
}

/// Accept connections on `listeners` until the broker stops.
pub(super) fn accept(
    broker: &Arc<Broker>,
    listeners: Vec<(Listener, SecurityProtocol)>,
    network: &Arc<NetworkResources>,
    certificates: &SslContexts,
) {
    for (listener, _) in listeners {
        let busy = broker.shutdown.busy();
        let (broker, network) = (Arc::clone(broker), Arc::clone(network));
        let ssl = certificates.for_listener(listener.name());
        spawn::task(async move {
            listener.run(broker, network, ssl).await;
            drop(busy);
        });
    }
}
