//! `share.delivery.count.limit`: a record that was delivered this often is archived instead of released.

use super::{ShareLimits, SharePartition};
use crate::share_partition::dead_letters::Cause;
use crate::share_partition::in_flight::Settled;

impl ShareLimits {
    /// The state of a record that would get `state` after this number of `deliveries`.
    pub(super) fn limit_deliveries(&self, state: Settled, deliveries: i16) -> Settled {
        match state {
            Settled::Available if deliveries >= self.deliveries => {
                self.archived(Cause::DeliveriesUsedUp)
            }
            state => state,
        }
    }
}

impl SharePartition {
    /// Whether records have been archived at the limit, without a dead letter, since the last call.
    pub(in crate::share_partition) fn take_has_dropped(&mut self) -> bool {
        std::mem::take(&mut self.has_dropped)
    }
}
