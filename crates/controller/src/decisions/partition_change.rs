//! Changes of a partition's leader, replicas and ISR when a broker starts, shuts down or crashes, and for elections and
//! reassignments (`PartitionChangeBuilder`).

use std::collections::BTreeMap;

use ottla_config::key_name;
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};

use self::eligible_leader_replicas::{eligible_leader_replicas, last_known_leader};
use self::leader_election::elect;
pub(super) use self::reassignment::Target;
use super::Controller;
use super::log_comparison::Choice;
use ottla_config::{Value, dynamic, topic_key};
use ottla_metadata::features::has_majority_commits;
use ottla_metadata::image::{LeaderRecoveryState, PartitionRegistration, TopicImage};
use ottla_metadata::record::{MetadataRecord, MetadataVersion, NO_LEADER, PartitionChangeRecord};

mod eligible_leader_replicas;
mod leader_election;
mod reassignment;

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
    /// No broker event, but the controller takes over from Apache Kafka's or one of Ottla 0.3.0. They keep a removed replica
    /// in the ELR, so during a reassignment an entry may be from before its replica has deleted its log.
    Inherited,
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
    /// An operator has asked for an unclean election.
    is_forced: bool,
    elects_preferred: bool,
    /// Brokers that report their logs are left to `elect_by_logs.rs`, unless they are in sync with a leader.
    waits_for_logs: bool,
    bumps_epoch_on_isr_shrink: bool,
    /// The leader confirms that the replicas which stay after a reassignment have all committed records on disk.
    are_disks_confirmed: bool,
}

impl ElectionRules {
    /// Whether a replica outside the ISR can become leader.
    pub(super) fn allows_unclean(self) -> bool {
        self.allows_unclean
    }

    /// `min.insync.replicas` of the topic.
    pub(super) fn min_isr(self) -> usize {
        self.min_isr
    }

    /// The minimum ISR that the ELR relies on, which is 1 without that feature.
    pub(super) fn min_isr_of_elr(self) -> usize {
        if self.has_elr { self.min_isr } else { 1 }
    }

    /// The rules for an election of this kind, whatever the topic allows.
    fn for_election(self, election: Election) -> Self {
        Self {
            allows_unclean: election == Election::Unclean,
            is_forced: election == Election::Unclean,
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
            BrokerEvent::Unfenced(_) | BrokerEvent::Inherited | BrokerEvent::None => {
                !partition.has_leader()
            }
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
        let layers = self.layers(configs);
        let value = |name: &str| {
            let key = topic_key(name)?;
            key.parse(&dynamic::effective_text(key, &layers)?).ok()
        };
        let min_isr = value(key_name!("min.insync.replicas")).and_then(|it| it.as_i64());
        let allows_unclean = value(key_name!("unclean.leader.election.enable"));
        let version = self.image.features.metadata_version();
        ElectionRules {
            has_elr: self.has_elr(),
            min_isr: min_isr.and_then(|it| usize::try_from(it).ok()).unwrap_or(1),
            allows_unclean: matches!(allows_unclean, Some(Value::Boolean(true))),
            is_forced: false,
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

    /// The change after which only the ISR of `target` can be elected, so that the leader can delete uncommitted records.
    pub(super) fn change_without_elr(
        &self,
        id: (TopicId, PartitionIndex),
        partition: &PartitionRegistration,
        target: Target,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        let same = Choice {
            leader: partition.leader,
            is_unclean: false,
        };
        self.record(id, partition, target, same, &|_| true, rules)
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
        self.change_to(
            id,
            partition,
            Target::from_partition(partition),
            event,
            rules,
        )
    }

    fn change_to(
        &self,
        id: (TopicId, PartitionIndex),
        partition: &PartitionRegistration,
        mut target: Target,
        event: BrokerEvent,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        let stopped = match event {
            BrokerEvent::CleanShutdown(broker) | BrokerEvent::UncleanShutdown(broker) => {
                Some(broker)
            }
            BrokerEvent::Unfenced(_) | BrokerEvent::Inherited | BrokerEvent::None => None,
        };
        let is_available = |broker: BrokerId| {
            Some(broker) != stopped
                && (event == BrokerEvent::Unfenced(broker) || self.image.cluster.is_active(broker))
                && self.is_in_online_directory(partition, broker)
        };
        let has_lost_records = |broker: BrokerId| {
            let is_doubtful = event == BrokerEvent::Inherited
                && partition.is_reassigning()
                && partition.last_known_elr != [broker];
            is_doubtful || event == BrokerEvent::UncleanShutdown(broker)
        };
        target.isr.retain(|broker| Some(*broker) != stopped);
        // Only a leader shows that the remaining replicas still have the records.
        if partition.has_leader() {
            self.complete_reassignment(partition, &mut target, rules);
        }
        let mut candidates = target.replicas.clone();
        if !rules.elects_preferred {
            self.put_demoted_last(&mut candidates);
        }
        let leaderless = target.with_leader(NO_LEADER);
        let elr = eligible_leader_replicas(partition, &leaderless, &has_lost_records, rules);
        let mut elected = elect(
            partition,
            &candidates,
            &target.isr,
            &elr,
            rules,
            is_available,
        );
        let is_in_sync = partition.has_leader() && target.isr.contains(&elected.leader);
        if rules.waits_for_logs
            && !is_in_sync
            && target.replicas.len() > 1
            && self.reports_logs(elected.leader)
        {
            elected.leader = NO_LEADER;
            elected.is_unclean = false;
        }
        let keeps_isr = target.isr.contains(&elected.leader)
            && (partition.has_leader() || target.isr.len() > 1);
        if elected.leader == NO_LEADER || keeps_isr {
            return self.record(id, partition, target, elected, &has_lost_records, rules);
        }
        self.sole_leader_change(id, partition, target, elected, &has_lost_records, rules)
    }

    /// The change that gives `partition` a leader that is alone in its ISR. `has_lost_records` tells which replicas are no
    /// longer eligible beside it.
    pub(super) fn sole_leader_change(
        &self,
        id: (TopicId, PartitionIndex),
        partition: &PartitionRegistration,
        mut target: Target,
        elected: Choice,
        has_lost_records: &dyn Fn(BrokerId) -> bool,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        target.isr = vec![elected.leader];
        if elected.is_unclean {
            return self.record(id, partition, target, elected, &|_| true, rules);
        }
        self.complete_reassignment(partition, &mut target, rules);
        self.record(id, partition, target, elected, has_lost_records, rules)
    }

    /// The record that gives `partition` these replicas and this leader; `None` if nothing changes. Every change of a
    /// leader, an ISR or the replicas ends here, so this is where the ELR is derived.
    fn record(
        &self,
        (topic_id, partition_id): (TopicId, PartitionIndex),
        partition: &PartitionRegistration,
        target: Target,
        elected: Choice,
        has_lost_records: &dyn Fn(BrokerId) -> bool,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        let changed = |new: Vec<BrokerId>, old: &Vec<BrokerId>| (new != *old).then_some(new);
        let unchanged = PartitionChangeRecord {
            topic_id,
            partition_id,
            ..Default::default()
        };
        let after = target.with_leader(elected.leader);
        let elr = eligible_leader_replicas(partition, &after, has_lost_records, rules);
        let last_known = last_known_leader(partition, &after, rules);
        let mut record = PartitionChangeRecord {
            eligible_leader_replicas: changed(elr, &partition.eligible_leader_replicas),
            last_known_elr: changed(last_known, &partition.last_known_elr),
            removing_replicas: changed(target.removing, &partition.removing_replicas),
            adding_replicas: changed(target.adding, &partition.adding_replicas),
            ..unchanged.clone()
        };
        // Without eligible leader replicas the last member stays in the ISR, because only it can become leader again.
        if rules.has_elr || !target.isr.is_empty() {
            record.isr = changed(target.isr, &partition.isr);
        }
        let is_shrunk =
            |isr: &Vec<BrokerId>| partition.isr.iter().any(|member| !isr.contains(member));
        // Replicas that were removed have to see a new leader epoch, so that they stop fetching.
        let needs_epoch = partition.replicas.iter().any(|it| !after.is_replica(*it))
            || rules.bumps_epoch_on_isr_shrink && record.isr.as_ref().is_some_and(is_shrunk);
        if elected.leader != partition.leader || needs_epoch {
            record.leader = elected.leader;
        }
        if elected.is_unclean && partition.leader_recovery_state != LeaderRecoveryState::Recovering
        {
            record.leader_recovery_state = RECOVERING;
        }
        if target.replicas != partition.replicas {
            let directory = |broker: &BrokerId| {
                let directory = partition.directory(*broker);
                directory.unwrap_or_else(|| self.default_directory(*broker))
            };
            let directories: Vec<_> = target.replicas.iter().map(directory).collect();
            record.directories = Some(directories).filter(|new| *new != partition.directories);
            record.replicas = Some(target.replicas);
        }
        (record != unchanged).then_some(record)
    }

    fn complete_reassignment(
        &self,
        partition: &PartitionRegistration,
        target: &mut Target,
        rules: ElectionRules,
    ) {
        target.complete_reassignment(rules.min_isr, || {
            rules.are_disks_confirmed || !self.awaits_confirmed_disks(partition)
        });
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
}
