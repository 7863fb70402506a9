//! The epoch of this broker's registration (`BrokerLifecycleManager.brokerEpoch`).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::lease::Lease;

/// The epoch that the controller has assigned to this broker; -1 before the first registration. It changes when the
/// broker has to register again, so it is read for each request that carries it. Clones share it.
#[derive(Clone, Debug)]
pub struct BrokerEpoch(Arc<(AtomicI64, Lease)>);

impl BrokerEpoch {
    /// The current epoch.
    pub fn get(&self) -> i64 {
        self.0.0.load(Ordering::Acquire)
    }

    /// Set the epoch of a new registration.
    pub fn set(&self, epoch: i64) {
        self.0.0.store(epoch, Ordering::Release);
    }

    /// How long the registration is known to hold.
    pub fn lease(&self) -> &Lease {
        &self.0.1
    }
}

impl From<i64> for BrokerEpoch {
    fn from(epoch: i64) -> Self {
        Self(Arc::new((AtomicI64::new(epoch), Lease::default())))
    }
}

impl Default for BrokerEpoch {
    fn default() -> Self {
        Self::from(-1)
    }
}
