//! The elections that the controller holds from time to time (`ReplicationControlManager.maybeBalancePartitionLeaders`,
//! `maybeElectUncleanLeaders`).
//!
//! Each is a single pass over the partitions, where Apache Kafka holds a thousand elections at a time.

use ottla_protocol::ids::BrokerId;

use super::partition_change::{BrokerEvent, Election};
use super::{Controller, Decision};

impl Controller<'_> {
    /// Give the leaderships back to the preferred replicas that are in sync (`auto.leader.rebalance.enable`), except to
    /// the `excluded` brokers. Returns the number of changed partitions.
    pub fn elect_preferred_leaders(&self, excluded: &[BrokerId]) -> Decision<usize> {
        let election = Some(Election::Preferred);
        let records = self.changes_where(BrokerEvent::None, election, &|partition, _| {
            let preferred = partition
                .replicas
                .first()
                .filter(|id| !excluded.contains(id));
            let can_take_over = preferred.is_some_and(|preferred| {
                *preferred != partition.leader && partition.isr.contains(preferred)
            });
            (can_take_over && !self.prefers_demoted(partition)) || !partition.has_leader()
        });
        Decision {
            response: records.len(),
            records,
        }
    }

    /// Elect any running replica for the partitions without a leader whose topics have
    /// `unclean.leader.election.enable`, which may have been set after the leader was lost. Returns their number.
    pub fn elect_unclean_leaders(&self) -> Decision<usize> {
        let records = self.changes_where(BrokerEvent::None, None, &|partition, rules| {
            !partition.has_leader() && rules.allows_unclean()
        });
        Decision {
            response: records.len(),
            records,
        }
    }
}
