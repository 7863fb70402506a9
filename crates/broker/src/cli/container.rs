//! What differs in the container images, which set `OTTLA_IN_CONTAINER`.

use super::connect::variable;
use super::{ConfigArgs, load};
use crate::client::ClientConfig;

fn is_inside() -> bool {
    variable("OTTLA_IN_CONTAINER").is_some_and(|value| value == "true")
}

/// The address for `--schema-registry`. A published port does not lead to a container's loopback address.
pub(super) fn registry_address(is_ephemeral: bool) -> &'static str {
    match (is_ephemeral, is_inside()) {
        (true, _) => "127.0.0.1:0",
        (false, true) => ":8081",
        (false, false) => "127.0.0.1:8081",
    }
}

/// How a command that is told nothing reaches the node of its container. The addresses that the nodes advertise to clients
/// often work only outside, and a secured node lets in nobody without a login.
pub(super) fn own_node() -> Option<ClientConfig> {
    let config = is_inside().then(|| load::if_valid(&ConfigArgs::default()))??;
    ClientConfig::for_own_node(&config)
}
