//! The parts of a node that exist before it starts.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_node::client_usage::ClientUsage;
use ottla_runtime::clock::Clock;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::fs::Fs;
use ottla_telemetry::Telemetry;
use ottla_web::listener::Site;

/// What the steps of a start have in common.
pub(super) struct Opening<'a> {
    pub(super) fs: &'a Arc<dyn Fs>,
    pub(super) config: &'a Arc<BrokerConfig>,
    pub(super) clock: &'a Arc<dyn Clock>,
    pub(super) telemetry: &'a Arc<Telemetry>,
    pub(super) site: &'a Arc<Site>,
    pub(super) usage: &'a Arc<ClientUsage>,
    pub(super) shutdown: &'a Shutdown,
}
