//! Keeps leaderships away from the brokers of `ottla cluster demote`.
//!
//! Wherever the controller orders replicas, these brokers come last. An order that a client has chosen is stored as it is,
//! because tools compare it with their plan. But it makes no demoted broker the first leader of a partition, and no
//! preferred election hands a partition over to one.

use ottla_config::healing::{DEMOTED_BROKERS, demoted_brokers};
use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::ids::BrokerId;

use super::Controller;

impl Controller<'_> {
    pub(super) fn is_demoted(&self, broker: BrokerId) -> bool {
        let list = self.image.configs.all_brokers().get(DEMOTED_BROKERS);
        demoted_brokers(list.map(String::as_str)).contains(&broker.0)
    }

    /// Keep the demoted brokers from being the preferred leader.
    pub(super) fn put_demoted_last(&self, replicas: &mut [BrokerId]) {
        replicas.sort_by_key(|broker| self.is_demoted(*broker));
    }

    /// Whether a preferred election would move the leadership from a broker that is not demoted to one that is.
    pub(super) fn prefers_demoted(&self, partition: &PartitionRegistration) -> bool {
        partition.has_leader()
            && partition
                .replicas
                .first()
                .is_some_and(|first| self.is_demoted(*first))
            && !self.is_demoted(partition.leader)
    }
}
