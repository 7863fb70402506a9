//! Elects leaders for the partitions that have none, once their brokers have reported their logs (`log_comparison.rs`).
//!
//! Every other decision leaves such a partition without a leader rather than elect a broker that reports its logs.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_metadata::features::{PRESENCE_FEATURE, has_feature};
use ottla_metadata::image::PartitionRegistration;
use ottla_metadata::record::PartitionChangeRecord;
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};

use super::heartbeat_manager::BrokerHeartbeatManager;
use super::liveness::Liveness;
use super::log_comparison::{
    Candidate, Choice, LogKnowledge, choose, choose_on_request, deleted_below, needed_witnesses,
};
use super::partition_change::{ElectionRules, Target};
use super::{Controller, Decision};

/// A partition by topic id and index.
type PartitionId = (TopicId, PartitionIndex);

impl Controller<'_> {
    /// Whether the broker reports the logs of its partitions while they have no leader.
    pub(super) fn reports_logs(&self, broker: BrokerId) -> bool {
        let registered = self.image.cluster.broker(broker);
        !self.config.is_single_node()
            && registered.is_some_and(|it| has_feature(it, PRESENCE_FEATURE))
    }

    /// Hold the elections that the reports allow. Returns the names of the partitions whose leaders may lack records.
    pub fn elect_by_logs(
        &self,
        heartbeats: &BrokerHeartbeatManager,
        now: Duration,
    ) -> Decision<Vec<String>> {
        let liveness = heartbeats.liveness();
        let brokers = self.image.cluster.brokers();
        let processes = brokers.filter_map(|broker| liveness.process(broker));
        let mut reported = BTreeSet::new();
        processes.for_each(|process| reported.extend(process.logs.keys().copied()));
        let reported: Vec<PartitionId> = reported.into_iter().collect();
        let running = liveness.running(now);
        let (mut records, mut unclean) = (Vec::new(), Vec::new());
        for ids in reported.chunk_by(|one, next| one.0 == next.0) {
            let Some(topic) = self.image.topics.get(ids[0].0) else {
                continue;
            };
            let rules = self.rules(topic);
            for id in ids {
                let Some(partition) = topic.partition(id.1).filter(|it| !it.has_leader()) else {
                    continue;
                };
                let candidates = self.candidates(*id, partition, &liveness, &running);
                let witnesses = needed_witnesses(partition);
                if let Some(choice) = choose(&candidates, witnesses, rules.allows_unclean(), now) {
                    unclean.extend(
                        choice
                            .is_unclean
                            .then(|| format!("{}-{}", topic.name(), id.1)),
                    );
                    let change = self.chosen_change(*id, partition, &candidates, choice, rules);
                    records.extend(change.map(Into::into));
                }
            }
        }
        Decision {
            records,
            response: unclean,
        }
    }

    /// An unclean election on request, in a partition without a leader; `None` if no replica of it has reported its log.
    pub(super) fn elect_longest_log(
        &self,
        id: PartitionId,
        partition: &PartitionRegistration,
        rules: ElectionRules,
        heartbeats: &BrokerHeartbeatManager,
    ) -> Option<PartitionChangeRecord> {
        let liveness = heartbeats.liveness();
        let candidates = self.candidates(id, partition, &liveness, &[]);
        let mut logs = candidates.iter().map(|it| it.log);
        logs.find(|log| matches!(log, LogKnowledge::Reported(_)))?;
        let choice = choose_on_request(&candidates)?;
        self.chosen_change(id, partition, &candidates, choice, rules)
    }

    fn chosen_change(
        &self,
        id: PartitionId,
        partition: &PartitionRegistration,
        candidates: &[Candidate<'_>],
        choice: Choice,
        rules: ElectionRules,
    ) -> Option<PartitionChangeRecord> {
        let candidate = |broker: BrokerId| candidates.iter().find(|it| it.broker == broker);
        let leader = candidate(choice.leader)?;
        let has_lost_records =
            |broker| !candidate(broker).is_some_and(|it| it.stays_eligible(leader));
        let target = Target::from_partition(partition);
        self.sole_leader_change(id, partition, target, choice, &has_lost_records, rules)
    }

    fn candidates<'a>(
        &self,
        id: PartitionId,
        partition: &PartitionRegistration,
        liveness: &'a Liveness,
        running: &[BrokerId],
    ) -> Vec<Candidate<'a>> {
        let trusted = match partition.isr.is_empty() {
            true => &partition.eligible_leader_replicas,
            false => &partition.isr,
        };
        let report = |broker: &BrokerId| {
            let registered = self.image.cluster.broker(*broker)?;
            let report = liveness.process(registered)?.logs.get(&id);
            report.filter(|it| it.log.leader_epoch == partition.leader_epoch)
        };
        let deleted_below = deleted_below(partition.replicas.iter().filter_map(report));
        let candidate = |broker: &BrokerId| {
            // The next process of a broker may be the first one that reports.
            let will_report = self.reports_logs(*broker) || running.contains(broker);
            let is_active = self.image.cluster.is_active(*broker);
            Candidate {
                broker: *broker,
                is_trusted: trusted.contains(broker),
                has_led_last: partition.last_known_elr.contains(broker),
                is_being_added: partition.adding_replicas.contains(broker),
                is_registered: self.image.cluster.broker(*broker).is_some(),
                is_running: running.contains(broker),
                is_active,
                is_in_online_directory: self.is_in_online_directory(partition, *broker),
                log: match report(broker) {
                    Some(report) => LogKnowledge::Reported(report),
                    None if will_report => LogKnowledge::Awaited,
                    None => LogKnowledge::Unknown,
                },
                deleted_below,
            }
        };
        partition.replicas.iter().map(candidate).collect()
    }
}
