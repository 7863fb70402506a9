//! Asks the controller for changes of the ISR (`AlterPartitionManager`): all changes that are due in one request, and only
//! one request at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_partition::Partition;
use ottla_partition::in_sync_replicas::IsrAnswer;
use ottla_partition::leader_state::{Answered, IsrProposal};
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use ottla_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerId as WireId, alter_partition_response,
};
use ottla_protocol::{ResponseError, deletion_fields};

/// The ISR changes that wait to be sent to the controller.
#[derive(Debug, Default)]
pub(super) struct AlterPartitionManager {
    /// One change per partition: a newer one replaces an older one, whose answer would be ignored.
    unsent: BTreeMap<(TopicId, PartitionIndex), Change>,
}

#[derive(Clone, Debug)]
struct Change {
    partition: Arc<Partition>,
    proposal: IsrProposal,
}

/// The changes in a request.
#[derive(Debug)]
pub(super) struct PendingAlterPartition(BTreeMap<(TopicId, PartitionIndex), Change>);

impl AlterPartitionManager {
    /// Add a change to the next request.
    pub(crate) fn submit(&mut self, partition: Arc<Partition>, proposal: IsrProposal) {
        let key = (partition.topic_id, partition.id.partition);
        let change = Change {
            partition,
            proposal,
        };
        self.unsent.insert(key, change);
    }

    /// The next request, if any change is due.
    pub(super) fn next_request(
        &mut self,
        broker: BrokerId,
        broker_epoch: i64,
    ) -> Option<(AlterPartitionRequest, PendingAlterPartition)> {
        if self.unsent.is_empty() {
            return None;
        }
        let changes = std::mem::take(&mut self.unsent);
        let mut topics: Vec<TopicData> = Vec::new();
        for ((topic_id, index), change) in &changes {
            let data = describe(*index, &change.proposal);
            match topics
                .last_mut()
                .filter(|topic| topic.topic_id == topic_id.0)
            {
                Some(topic) => topic.partitions.push(data),
                None => topics.push(
                    TopicData::default()
                        .with_topic_id(topic_id.0)
                        .with_partitions(vec![data]),
                ),
            }
        }
        let request = AlterPartitionRequest::default()
            .with_broker_id(WireId(broker.0))
            .with_broker_epoch(broker_epoch)
            .with_topics(topics);
        Some((request, PendingAlterPartition(changes)))
    }

    /// Apply the controller's response. False if some changes have to be sent again, after a short time.
    pub(crate) fn handle_response(
        &mut self,
        pending: PendingAlterPartition,
        response: &AlterPartitionResponse,
    ) -> bool {
        if response.error_code != 0 {
            self.handle_failure(pending);
            return false;
        }
        let mut is_done = true;
        let PendingAlterPartition(mut changes) = pending;
        for topic in &response.topics {
            for data in &topic.partitions {
                let key = (
                    TopicId(topic.topic_id),
                    PartitionIndex(data.partition_index),
                );
                let Some(change) = changes.remove(&key) else {
                    continue;
                };
                let answered = change
                    .partition
                    .isr_answered(change.proposal.id, answer(data));
                if answered == Answered::Retry {
                    is_done = false;
                    self.unsent.entry(key).or_insert(change);
                }
            }
        }
        is_done
    }

    /// The request was not answered: it is unknown whether the changes were made. Send them again.
    pub(crate) fn handle_failure(&mut self, pending: PendingAlterPartition) {
        for (key, change) in pending.0 {
            self.unsent.entry(key).or_insert(change);
        }
    }
}

fn describe(index: PartitionIndex, proposal: &IsrProposal) -> PartitionData {
    let isr = proposal.isr.iter().map(|(broker, epoch)| {
        BrokerState::default()
            .with_broker_id(WireId(broker.0))
            .with_broker_epoch(*epoch)
    });
    let mut change = PartitionData::default()
        .with_partition_index(index.0)
        .with_leader_epoch(proposal.leader_epoch.0)
        .with_partition_epoch(proposal.partition_epoch)
        .with_new_isr_with_epochs(isr.collect());
    if proposal.clears_elr {
        deletion_fields::ask_to_clear_elr(&mut change);
    }
    change
}

fn answer(data: &alter_partition_response::PartitionData) -> IsrAnswer {
    match ResponseError::try_from_code(data.error_code) {
        Some(error) => IsrAnswer::Refused(error),
        None => IsrAnswer::Accepted {
            partition_epoch: data.partition_epoch,
        },
    }
}
