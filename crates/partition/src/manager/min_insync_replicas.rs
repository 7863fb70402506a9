//! The minimum ISR of partitions that are being reassigned, while some nodes are Apache Kafka's.
//!
//! These count the new replicas (`leader_state/min_insync_replicas.rs`). A partition with fewer replicas than its
//! `min.insync.replicas` then refuses writes with acks=all, although all its original replicas are in sync.

use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::features::{keeps_min_isr, uncounted_replicas};
use ottla_telemetry::problem::{Kind, Problem, Subject};
use ottla_text::first_of;

use super::PartitionManager;
use super::health::LISTED;

impl PartitionManager {
    /// Apply the other rule to the running reassignments, when the last voter is upgraded or the first is rolled back.
    pub(super) fn update_min_isr(&self, delta: &MetadataDelta) {
        let broker = self.config.node_id();
        let cluster = &delta.image().cluster;
        if keeps_min_isr(&delta.previous().cluster, broker) == keeps_min_isr(cluster, broker) {
            return;
        }
        for partition in self.with_other_replicas() {
            if let Some(known) = self
                .registration(&partition.id)
                .filter(|it| it.is_reassigning())
            {
                if let Some(leader) = partition.replication.lock_leader().as_mut() {
                    leader.note_adding_replicas(&known, cluster);
                }
                partition.commit_replicated();
            }
        }
    }

    /// The problem of the partitions that refuse writes only because of their reassignment. Followers report it too,
    /// because Apache Kafka's leaders do not.
    pub(super) fn blocked_by_reassignments(&self) -> Option<Problem> {
        let cluster = self.replicas.cluster();
        let mut names = Vec::new();
        for topic in self.topics() {
            for partition in topic.with_other_replicas() {
                let known = topic
                    .slot(partition.id.partition)
                    .and_then(|it| it.registration());
                let Some(known) = known.filter(|it| it.is_reassigning() && it.has_leader()) else {
                    continue;
                };
                let is_enough = |uncounted: usize| {
                    let counted = known.replicas.len().saturating_sub(uncounted);
                    known.isr.len() >= partition.min_isr().min(counted)
                };
                if is_enough(known.adding_replicas.len())
                    && !is_enough(uncounted_replicas(&known, &cluster).len())
                {
                    names.push(partition.id.to_string());
                }
            }
        }
        names.sort();
        let text = "partitions refuse writes with acks=all until their new replicas are in sync";
        let advice = "Apache Kafka counts new replicas toward min.insync.replicas. Raise the throttle, cancel \
                      the reassignment, or lower min.insync.replicas of these topics until it completes.";
        let problem = Problem::new(Kind::UnderMinIsr, Subject::Node, text).with_advice(advice);
        (!names.is_empty()).then(|| problem.with_detail(first_of(&names, LISTED)))
    }
}
