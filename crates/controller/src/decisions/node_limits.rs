//! What a broker or controller may put into its registration. Every node of the cluster has to read the record, and
//! those of Apache Kafka stop at a listener without a name or with an unknown security protocol.

use ottla_metadata::api_error::ApiError;
use ottla_protocol::ResponseError;

/// Maximum number of registered brokers, and of registered controllers.
const MAX_NODES: usize = 10_000;
/// Maximum number of listeners, of names of features and racks, and of data directories of a node.
const MAX_ENTRIES: usize = 1_000;
/// Maximum length of a name or host, bytes.
const MAX_NAME_LEN: usize = 1_000;
/// The highest `SecurityProtocol.id`.
const SASL_SSL: i16 = 3;

/// A listener in a registration.
pub(super) struct NodeListener<'a> {
    pub(super) name: &'a str,
    pub(super) host: &'a str,
    pub(super) security_protocol: i16,
}

/// Check the registration of node `id`, beside which `others` of its kind are registered. `names` are those of its
/// features and its rack.
pub(super) fn check_node(
    id: i32,
    others: usize,
    listeners: &[NodeListener<'_>],
    names: &[&str],
    directories: usize,
) -> Result<(), ApiError> {
    let of_listeners = listeners.iter().flat_map(|one| [one.name, one.host]);
    let mut texts = of_listeners.chain(names.iter().copied());
    let is_unusable = |listener: &NodeListener<'_>| {
        listener.name.is_empty() || !(0..=SASL_SSL).contains(&listener.security_protocol)
    };
    let message = if id < 0 {
        format!("The node id {id} is negative.")
    } else if others >= MAX_NODES {
        format!("{MAX_NODES} nodes are registered already: unregister those that have left.")
    } else if listeners.len().max(names.len()).max(directories) > MAX_ENTRIES {
        format!("A node may have at most {MAX_ENTRIES} listeners, features and directories each.")
    } else if texts.any(|text| text.len() > MAX_NAME_LEN) {
        format!("A name or host is longer than {MAX_NAME_LEN} bytes.")
    } else if listeners.iter().any(is_unusable) {
        "A listener has no name, or an unknown security protocol.".to_owned()
    } else {
        return Ok(());
    };
    Err(ApiError::new(ResponseError::InvalidRegistration, message))
}
