//! The endpoints at which the clients of a listener reach the brokers of the cluster.

use ottla_metadata::image::{BrokerRegistration, MetadataImage};
use ottla_metadata::service::MetadataService;
use ottla_node::request::ConnectionContext;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::kafka_protocol::protocol::StrBytes;

/// A broker, as returned to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    /// Broker id.
    pub id: BrokerId,
    /// Host name or IP address.
    pub host: StrBytes,
    /// Port.
    pub port: i32,
    /// The broker's rack.
    pub rack: Option<StrBytes>,
    /// Whether the broker is fenced.
    pub is_fenced: bool,
}

/// The brokers that have the listener of `connection`, sorted by id. Fenced brokers are included on request.
pub(super) fn nodes(
    metadata: &MetadataService,
    image: &MetadataImage,
    connection: &ConnectionContext,
    include_fenced: bool,
) -> Vec<Node> {
    let wanted = image
        .cluster
        .brokers()
        .filter(|broker| include_fenced || !broker.record().fenced);
    wanted
        .filter_map(|broker| node(metadata, broker, connection))
        .collect()
}

/// A broker, if it has the listener of `connection`.
pub(super) fn node(
    metadata: &MetadataService,
    broker: &BrokerRegistration,
    connection: &ConnectionContext,
) -> Option<Node> {
    let (host, port) = if broker.id() == metadata.node_id() {
        own_endpoint(metadata, connection)
    } else {
        let endpoint = broker.listener(&connection.listener)?;
        (endpoint.host.clone(), endpoint.port)
    };
    Some(Node {
        id: broker.id(),
        host: StrBytes::from_string(host),
        port: i32::from(port),
        rack: broker.record().rack.clone().map(StrBytes::from_string),
        is_fenced: broker.record().fenced,
    })
}

/// The advertised endpoint of the connection's listener or, without one, the address that this client connected to.
/// Clients with TLS, and those of a listener on `localhost`, get a name instead.
fn own_endpoint(metadata: &MetadataService, connection: &ConnectionContext) -> (String, u16) {
    let local = connection.local_addr;
    let listener = metadata
        .config
        .listeners
        .all
        .iter()
        .find(|listener| listener.name == *connection.listener);
    match listener.and_then(|listener| listener.advertised.as_ref()) {
        Some(endpoint) if endpoint.port == 0 => (endpoint.host.clone(), local.port()),
        Some(endpoint) => (endpoint.host.clone(), endpoint.port),
        None => match listener.and_then(|listener| metadata.config.name_to_advertise(listener)) {
            Some(name) => (name.to_owned(), local.port()),
            // An IPv4 client of an IPv6 socket needs the IPv4 address.
            None => (local.ip().to_canonical().to_string(), local.port()),
        },
    }
}
