//! Changes of a partition's leader, replicas and ISR when a broker starts, shuts down or crashes, and for elections and
//! reassignments (`PartitionChangeBuilder`).

use std::collections::BTreeMap;

use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};

use self::eligible_leader_replicas::{eligible_leader_replicas, last_known_leader};
use self::leader_election::elect;
use super::Controller;
use super::log_comparison::Choice;
use super::presence::has_majority_commits;
use crate::config::dynamic;
use crate::metadata::image::{LeaderRecoveryState, PartitionRegistration, TopicImage};
use crate::metadata::record::{
    MetadataRecord, MetadataVersion, NO_LEADER, NO_LEADER_CHANGE, PartitionChangeRecord,
};

mod eligible_leader_replicas;
mod leader_election;

/// The feature for eligible leader replicas (KIP-966).
pub(super) const ELR_FEATURE: &str = "eligible.leader.replicas.version";

/// Value of `leaderRecoveryState` in a record.
const RECOVERING: i8 = 1;

/// Decides on the change of one partition, which is given with its topic id and index, under the rules of its topic.
type Change<'a> = &'a dyn Fn(
    (TopicId, PartitionIndex),
    &PartitionRegistration,
    ElectionRules,
) -> Option<PartitionChangeRecord>;

/// An event that changes partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrokerEvent {
    /// The broker shuts down cleanly, or did so: it has all acknowledged records.
    CleanShutdown(BrokerId),
    /// The broker crashed and may have lost acknowledged records.
    UncleanShutdown(BrokerId),
    /// The broker was unfenced and can become leader.
    Unfenced(BrokerId),
    /// No broker event, but an election or reassignment on request.
    None,
}

/// An election on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Elects the preferred replica, if it is in sync.
    Preferred,
    /// Elects any available replica, even if it has lost records.
    Unclean,
}

/// Configs and features that affect elections.
#[derive(Clone, Copy, Debug)]
pub(super) struct ElectionRules {
    has_elr: bool,
    min_isr: usize,
    allows_unclean: bool,
    elects_preferred: bool,
    /// Brokers that report their logs are left to `elect_by_logs.rs`, unless they are in sync with a leader.
    waits_for_logs: bool,
    bumps_epoch_on_isr_shrink: bool,
    /// The leader confirms that the replicas which stay after a reassignment have all committed records on disk.
    are_disks_confirmed: bool,
}

/// The replicas that a partition should have, before any election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// Replicas; the first one is the preferred leader.
    pub(super) replicas: Vec<BrokerId>,
    /// In-sync replicas.
    pub(super) isr: Vec<BrokerId>,
    /// Replicas to be removed once the others are in sync.
    pub(super) removing: Vec<BrokerId>,
    /// Replicas added by a reassignment.
    pub(super) adding: Vec<BrokerId>,
}

impl Target {
    /// The current replicas of `partition`.
    pub(super) fn of(partition: &PartitionRegistration) -> Self {
        Self {
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            removing: partition.removing_replicas.clone(),
            adding: partition.adding_replicas.clone(),
        }
    }

    /// Complete a reassignment once the added replicas are in sync. One that lowers the number of replicas waits for all
    /// that remain (`maybeCompleteReassignment`), and for `may_shrink`.
    fn complete_reassignment(&mut self, may_shrink: impl FnOnce() -> bool) {
        let is_shrinking = self.adding.len() < self.removing.len();
        if self.removing.is_empty() && self.adding.is_empty() || is_shrinking && !may_shrink() {
            return;
        }
        let remaining = |brokers: &[BrokerId]| -> Vec<BrokerId> {
            let brokers = brokers.iter().copied();
            brokers
                .filter(|broker| !self.removing.contains(broker))
                .collect()
        };
        let (replicas, isr) = (remaining(&self.replicas), remaining(&self.isr));
        let are_in_sync = |brokers: &[BrokerId]| brokers.iter().all(|broker| isr.contains(broker));
        // A reassignment that replaces another one can remove what that one was adding. Apache Kafka then waits for ever.
        let is_complete = are_in_sync(&replicas) || (!is_shrinking && are_in_sync(&self.adding));
        if !isr.is_empty() && is_complete {
            *self = Self {
                replicas,
                isr,
                removing: Vec::new(),
                adding: Vec::new(),
            };
        }
    }
}

impl ElectionRules {
    /// Whether a replica outside the ISR can become leader.
    pub(super) fn allows_unclean(self) -> bool {
        self.allows_unclean
    }

    /// The rules for an election of this kind, whatever the topic allows.
    fn for_election(self, election: Election) -> Self {
        Self {
            allows_unclean: election == Election::Unclean,
            elects_preferred: election == Election::Preferred,
            waits_for_logs: election == Election::Preferred,
            ..self
        }
    }

    /// The rules for a request of the leader, which may be its confirmation (`partition/leader_state/fewer_replicas.rs`).
    pub(super) fn with_confirmed_disks(self, are_disks_confirmed: bool) -> Self {
        Self {
            are_disks_confirmed,
            ..self
        }
    }

    /// The same rules without unclean elections.
    pub(super) fn without_unclean(self) -> Self {
        Self {
            allows_unclean: false,
            ..self
        }
    }
}

impl Controller<'_> {
    /// The changes to all partitions affected by `event`.
    pub(super) fn partition_changes(&self, event: BrokerEvent) -> Vec<MetadataRecord> {
        self.changes_where(event, None, &|partition, _| match event {
            BrokerEvent::CleanShutdown(broker) => partition.isr.contains(&broker),
            BrokerEvent::UncleanShutdown(broker) => {
                partition.isr.contains(&broker)
                    || partition.eligible_leader_replicas.contains(&broker)
            }
            BrokerEvent::Unfenced(_) | BrokerEvent::None => !partition.has_leader(),
        })
    }

    /// The changes by `event`, or by an election, to the partitions that are affected under the rules of their topics.
    pub(super) fn changes_where(
        &self,
        event: BrokerEvent,
        election: Option<Election>,
        is_affected: &dyn Fn(&PartitionRegistration, ElectionRules) -> bool,
    ) -> Vec<MetadataRecord> {
        self.changes_by(&|(topic_id, index), partition, rules| {
            let rules = election.map_or(rules, |election| rules.for_election(election));
            let change = || self.change(topic_id, index, partition, event, rules);
            is_affected(partition, rules).then(change)?
        })
    }

    /// The changes that `change` makes to any partitions.
    pub(super) fn changes_by(&self, change: Change<'_>) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        // There can be many topics, and most have the same configs as others.
        let mut by_configs = BTreeMap::new();
        for topic in self.image.topics.iter() {
            let configs = self.image.configs.topic(topic.name());
            let rules =
                *(by_configs.entry(configs)).or_insert_with(|| self.rules_for_configs(configs));
            records.extend(topic.partitions().filter_map(|(index, partition)| {
                change((topic.id(), index), partition, rules).map(MetadataRecord::from)
            }));
        }
        records
    }

    /// Whether the cluster has eligible leader replicas.
    pub(super) fn has_elr(&self) -> bool {
        let features = &self.image.features;
        features.level(ELR_FEATURE) > 0
            && features.metadata_version() >= MetadataVersion::IBP_4_0_IV1
    }

    /// The election rules of a topic.
    pub(super) fn rules(&self, topic: &TopicImage) -> ElectionRules {
        self.rules_for_configs(self.image.configs.topic(topic.name()))
    }

    fn rules_for_configs(&self, configs: &BTreeMap<String, String>) -> ElectionRules {
        let config = dynamic::topic_config(&self.layers(configs));
        let version = self.image.features.metadata_version();
        ElectionRules {
            has_elr: self.has_elr(),
            min_isr: usize::try_from(config.min_insync_replicas).unwrap_or(1),
            allows_unclean: config.unclean_leader_election_enable,
            elects_preferred: false,
            waits_for_logs: true,
            bumps_epoch_on_isr_shrink: version < MetadataVersion(12),
            are_disks_confirmed: false,
        }
    }

    /// The result of an election on request; `None` if nothing changes.
    pub(super) fn elected_change(
        &self,
        topic_id: TopicId,
        partition_id: PartitionIndex,
        partition: &PartitionRegistration,
        election: Election,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        let rules = rules.for_election(election);
        self.change(topic_id, partition_id, partition, BrokerEvent::None, rules)
    }

    /// The change that gives `partition` the target replicas; `None` if nothing changes.
    pub(super) fn reassigned_change(
        &self,
        (topic_id, partition_id): (TopicId, PartitionIndex),
        partition: &PartitionRegistration,
        target: Target,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        let id = (topic_id, partition_id);
        self.change_to(id, partition, target, BrokerEvent::None, rules)
    }

    /// The change of one partition by `event`; `None` if nothing changes.
    pub(super) fn change(
        &self,
        topic_id: TopicId,
        partition_id: PartitionIndex,
        partition: &PartitionRegistration,
        event: BrokerEvent,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        let id = (topic_id, partition_id);
        self.change_to(id, partition, Target::of(partition), event, rules)
    }

    fn change_to(
        &self,
        (topic_id, partition_id): (TopicId, PartitionIndex),
        partition: &PartitionRegistration,
        mut target: Target,
        event: BrokerEvent,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        let stopped = match event {
            BrokerEvent::CleanShutdown(broker) | BrokerEvent::UncleanShutdown(broker) => {
                Some(broker)
            }
            BrokerEvent::Unfenced(_) | BrokerEvent::None => None,
        };
        let is_available = |broker: BrokerId| {
            Some(broker) != stopped
                && (event == BrokerEvent::Unfenced(broker) || self.image.cluster.is_active(broker))
                && self.is_in_online_directory(partition, broker)
        };
        target.isr.retain(|broker| Some(*broker) != stopped);
        target.complete_reassignment(|| {
            rules.are_disks_confirmed || !self.awaits_confirmed_disks(partition)
        });
        let mut isr = target.isr.clone();
        let mut elr = eligible_leader_replicas(partition, &isr, event, rules);
        let mut elected = elect(partition, &target.replicas, &isr, &elr, rules, is_available);
        let is_in_sync = partition.has_leader() && isr.contains(&elected.leader);
        if rules.waits_for_logs
            && !is_in_sync
            && target.replicas.len() > 1
            && self.reports_logs(elected.leader)
        {
            (elected.leader, elected.is_unclean) = (NO_LEADER, false);
        }

        let mut record = PartitionChangeRecord {
            topic_id,
            partition_id,
            ..Default::default()
        };
        if elected.leader != partition.leader {
            record.leader = elected.leader;
            if elr.contains(&elected.leader) {
                isr = vec![elected.leader];
                elr.retain(|broker| *broker != elected.leader);
            } else if elected.is_unclean {
                record.isr = Some(vec![elected.leader]);
                elr.clear();
                if partition.leader_recovery_state != LeaderRecoveryState::Recovering {
                    record.leader_recovery_state = RECOVERING;
                }
            }
        }
        // Replicas that were removed have to see a new leader epoch, so that they stop fetching.
        let is_still_replica = |broker: &BrokerId| target.replicas.contains(broker);
        if record.leader == NO_LEADER_CHANGE && !partition.replicas.iter().all(is_still_replica) {
            record.leader = partition.leader;
        }
        if !rules.has_elr {
            elr.clear();
        }
        if elr != partition.eligible_leader_replicas {
            record.eligible_leader_replicas = Some(elr);
        }
        // Without eligible leader replicas the last member stays in the ISR, because only it can become leader again.
        if record.isr.is_none() && (!isr.is_empty() || rules.has_elr) && isr != partition.isr {
            record.isr = Some(isr);
        }
        let is_shrunk =
            |isr: &Vec<BrokerId>| partition.isr.iter().any(|member| !isr.contains(member));
        if rules.bumps_epoch_on_isr_shrink
            && record.leader == NO_LEADER_CHANGE
            && record.isr.as_ref().is_some_and(is_shrunk)
        {
            record.leader = partition.leader;
        }
        if rules.has_elr {
            record.last_known_elr = last_known_leader(partition, &record);
        }
        self.set_replicas(partition, target, &mut record);
        let unchanged = PartitionChangeRecord {
            topic_id,
            partition_id,
            ..Default::default()
        };
        (record != unchanged).then_some(record)
    }

    /// Whether the partition's leader, or the next one, will confirm that it can do with fewer replicas.
    fn awaits_confirmed_disks(&self, partition: &PartitionRegistration) -> bool {
        let confirms = |broker: &BrokerId| has_majority_commits(&self.image.cluster, *broker);
        if partition.has_leader() {
            confirms(&partition.leader)
        } else {
            partition.replicas.iter().all(confirms)
        }
    }

    fn set_replicas(
        &self,
        partition: &PartitionRegistration,
        target: Target,
        record: &mut PartitionChangeRecord,
    ) {
        if target.replicas != partition.replicas {
            let directory = |broker: &BrokerId| {
                let directory = partition.directory(*broker);
                directory.unwrap_or_else(|| self.default_directory(*broker))
            };
            let directories: Vec<_> = target.replicas.iter().map(directory).collect();
            record.directories = Some(directories).filter(|new| *new != partition.directories);
            record.replicas = Some(target.replicas);
        }
        if target.removing != partition.removing_replicas {
            record.removing_replicas = Some(target.removing);
        }
        if target.adding != partition.adding_replicas {
            record.adding_replicas = Some(target.adding);
        }
    }
}

/// The change that gives a partition without a leader this one, alone in its ISR. `eligible` are the other replicas that
/// have all committed records.
pub(super) fn sole_leader_change(
    (topic_id, partition_id): (TopicId, PartitionIndex),
    partition: &PartitionRegistration,
    Choice { leader, is_unclean }: Choice,
    mut eligible: Vec<BrokerId>,
    rules: ElectionRules,
) -> PartitionChangeRecord {
    if is_unclean || !rules.has_elr || rules.min_isr <= 1 {
        eligible.clear();
    }
    let mut record = PartitionChangeRecord {
        topic_id,
        partition_id,
        leader,
        isr: Some(vec![leader]),
        eligible_leader_replicas: Some(eligible)
            .filter(|new| *new != partition.eligible_leader_replicas),
        ..Default::default()
    };
    if is_unclean && partition.leader_recovery_state != LeaderRecoveryState::Recovering {
        record.leader_recovery_state = RECOVERING;
    }
    if rules.has_elr {
        record.last_known_elr = last_known_leader(partition, &record);
    }
    record
}
