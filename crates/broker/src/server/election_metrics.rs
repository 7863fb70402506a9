//! Counts unclean elections (`ControllerStats.UncleanLeaderElectionsPerSec`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_metadata::delta::{ChangedTopic, MetadataDelta};
use ottla_metadata::image::{LeaderRecoveryState, MetadataImage, PartitionRegistration};
use ottla_metadata::metadata_publisher::MetadataPublisher;

/// The number of unclean leader elections since the start.
#[derive(Debug, Default)]
pub(super) struct UncleanElections(AtomicU64);

impl UncleanElections {
    pub(super) fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl MetadataPublisher for UncleanElections {
    fn publish(&self, delta: &MetadataDelta, _: &Arc<MetadataImage>) {
        let unclean = delta.changed_topics().map(|topic| count_unclean(&topic));
        self.0.fetch_add(unclean.sum(), Ordering::Relaxed);
    }
}

fn count_unclean(topic: &ChangedTopic<'_>) -> u64 {
    let changed = topic.partitions.iter().filter(|index| {
        let before = topic.before.and_then(|topic| topic.partition(**index));
        before
            .zip(topic.after.partition(**index))
            .is_some_and(|(before, after)| is_unclean(before, after))
    });
    changed.count() as u64
}

/// The opposite of `PartitionRegistration.electionWasClean`. A leader that is elected in place of an eligible replica because
/// it has all records of that one is clean, too. It has nothing to recover from.
fn is_unclean(before: &PartitionRegistration, after: &PartitionRegistration) -> bool {
    let had_eligible = !(before.isr.is_empty() && before.eligible_leader_replicas.is_empty());
    let has_longer_log = !before.has_leader()
        && had_eligible
        && after.leader_recovery_state == LeaderRecoveryState::Recovered;
    after.has_leader()
        && !has_longer_log
        && !before.isr.contains(&after.leader)
        && !before.eligible_leader_replicas.contains(&after.leader)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::BrokerId;
    use uuid::Uuid;

    #[test]
    fn election_is_unclean_if_the_new_leader_was_not_in_sync() {
        let [one, two] = [1, 2].map(BrokerId);
        let mut before =
            PartitionRegistration::new(vec![two, one], vec![Uuid::nil(); 2], vec![two]);
        let mut after = before.clone();
        assert!(!is_unclean(&before, &after));
        after.leader = one;
        assert!(is_unclean(&before, &after));
        before.eligible_leader_replicas = vec![one];
        assert!(!is_unclean(&before, &after));
        before.eligible_leader_replicas.clear();
        after.leader = ottla_metadata::record::NO_LEADER;
        assert!(!is_unclean(&before, &after), "no leader was elected");
    }
}
