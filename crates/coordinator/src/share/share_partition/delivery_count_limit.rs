//! `share.delivery.count.limit`: a record that was delivered this often is archived instead of released.

use super::ShareLimits;
use crate::share::dead_letters::Cause;
use crate::share::in_flight::Settled;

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
