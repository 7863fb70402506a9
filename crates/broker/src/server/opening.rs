//! The parts of a node that exist before it starts.

use std::sync::Arc;

use ottla_storage::fs::Fs;

use crate::client_usage::ClientUsage;
use crate::clock::Clock;
use crate::config::BrokerConfig;
use crate::shutdown::Shutdown;
use crate::telemetry::Telemetry;

/// What the steps of a start have in common.
pub(super) struct Opening<'a> {
    pub(super) fs: &'a Arc<dyn Fs>,
    pub(super) config: &'a Arc<BrokerConfig>,
    pub(super) clock: &'a Arc<dyn Clock>,
    pub(super) telemetry: &'a Arc<Telemetry>,
    pub(super) usage: &'a Arc<ClientUsage>,
    pub(super) shutdown: &'a Shutdown,
}
