//! Metrics of the limits on connections and requests. The controller listeners of a voter have limits of their own.

use std::sync::{Arc, Weak};

use ottla_security::sasl::oauthbearer::token_source::TokenSource;
use ottla_telemetry::problem::Problems;
use ottla_telemetry::{Collect, Page};

use super::NetworkResources;

/// Collects the use of the limits that a group of listeners shares.
pub struct NetworkSamples {
    /// Weak, because the resources own the telemetry that owns this.
    network: Weak<NetworkResources>,
    prefix: &'static str,
}

impl NetworkSamples {
    /// For the listeners of a broker.
    pub fn for_broker(network: &Arc<NetworkResources>) -> Self {
        Self {
            network: Arc::downgrade(network),
            prefix: "",
        }
    }

    /// For the controller listeners.
    pub fn for_controller(network: &Arc<NetworkResources>) -> Self {
        Self {
            prefix: "controller_",
            ..Self::for_broker(network)
        }
    }
}

impl Collect for NetworkSamples {
    fn collect(&self, page: &mut Page) {
        let Some(network) = self.network.upgrade() else {
            return;
        };
        for (limit, usage) in [
            ("connections", network.slots.usage()),
            ("handshakes", network.handshakes.usage()),
            ("requests_bytes", network.limits.request_memory.usage()),
        ] {
            usage.write(&format!("{}{limit}", self.prefix), page);
        }
    }

    fn find_problems(&self, found: &mut Problems) {
        found.add_limits(|page| self.collect(page));
        if let Some(network) = self.network.upgrade() {
            network.signing_keys.find_problems(found);
        }
        TokenSource::find_problems(found);
    }
}
