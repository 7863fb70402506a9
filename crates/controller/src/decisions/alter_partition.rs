//! AlterPartition (`ReplicationControlManager.alterPartition`): the leader of a partition changes its ISR.
//!
//! The partition epoch makes sure that the leader knows the current state of the partition, and the broker epochs that no
//! replica joins that has restarted since the leader has last heard from it. If the new ISR completes a reassignment, the
//! leader itself may have to go.

use std::collections::HashSet;

use ottla_metadata::image::{LeaderRecoveryState, PartitionRegistration, TopicImage};
use ottla_metadata::record::{NO_LEADER_CHANGE, PartitionChangeRecord};
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use ottla_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, alter_partition_response as response,
};
use ottla_protocol::{ResponseError, deletion_fields, messages};

use super::partition_change::Target;
use super::{Controller, Decision};

/// `LeaderRecoveryState.RECOVERED`.
const RECOVERED: i8 = 0;

impl Controller<'_> {
    /// Handle AlterPartition of version 3. Each partition has its own result.
    pub fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
    ) -> Decision<AlterPartitionResponse> {
        let broker = BrokerId(request.broker_id.0);
        let registered = self.image.cluster.broker(broker);
        if registered.is_none_or(|registered| registered.epoch() != request.broker_epoch) {
            let error = ResponseError::StaleBrokerEpoch.code();
            let response = AlterPartitionResponse::default().with_error_code(error);
            return Decision::without_records(response);
        }
        let mut records = Vec::new();
        let mut changed = HashSet::new();
        let topics = request.topics.iter().map(|requested| {
            let topic = self.image.topics.get(TopicId(requested.topic_id));
            let partitions = requested.partitions.iter().map(|data| {
                let altered = topic
                    .ok_or(ResponseError::UnknownTopicId)
                    .and_then(|topic| self.alter(broker, topic, data));
                let altered = altered.and_then(|(record, after)| {
                    // If the request has changed the partition already, its partition epoch is over.
                    let id = (requested.topic_id, data.partition_index);
                    if changed.contains(&id) {
                        return Err(ResponseError::InvalidUpdateVersion);
                    }
                    changed.extend(record.as_ref().map(|_| id));
                    let leader = record
                        .as_ref()
                        .map_or(NO_LEADER_CHANGE, |record| record.leader);
                    records.extend(record.map(Into::into));
                    match leader == broker || leader == NO_LEADER_CHANGE {
                        true => Ok(after),
                        false => Err(ResponseError::NewLeaderElected),
                    }
                });
                describe(data.partition_index, altered)
            });
            response::TopicData::default()
                .with_topic_id(requested.topic_id)
                .with_partitions(partitions.collect())
        });
        let response = AlterPartitionResponse::default().with_topics(topics.collect());
        Decision { records, response }
    }

    /// The change of one partition, if any, and its state afterwards.
    fn alter(
        &self,
        broker: BrokerId,
        topic: &TopicImage,
        data: &PartitionData,
    ) -> Result<(Option<PartitionChangeRecord>, PartitionRegistration), ResponseError> {
        let index = PartitionIndex(data.partition_index);
        let partition = topic.partition(index);
        let partition = partition.ok_or(ResponseError::UnknownTopicOrPartition)?;
        self.check_alteration(broker, partition, data)?;
        let isr = &data.new_isr_with_epochs;
        let target = Target {
            isr: isr
                .iter()
                .map(|member| BrokerId(member.broker_id.0))
                .collect(),
            ..Target::from_partition(partition)
        };
        let id = (topic.id(), index);
        let is_unchanged = target.isr.len() == partition.isr.len()
            && target.isr.iter().all(|it| partition.isr.contains(it));
        let rules = self.rules(topic);
        let mut record = if deletion_fields::clears_elr(data) {
            self.change_without_elr(id, partition, target, rules)
        } else {
            self.reassigned_change(
                id,
                partition,
                target,
                rules.with_confirmed_disks(is_unchanged),
            )
        };
        let has_recovered = partition.leader_recovery_state == LeaderRecoveryState::Recovering
            && data.leader_recovery_state == RECOVERED;
        if has_recovered {
            let unchanged = PartitionChangeRecord {
                topic_id: id.0,
                partition_id: id.1,
                ..Default::default()
            };
            record.get_or_insert(unchanged).leader_recovery_state = RECOVERED;
        }
        let after = match &record {
            Some(record) => partition
                .merge(record)
                .map_err(|_| ResponseError::UnknownServerError)?,
            None => partition.clone(),
        };
        Ok((record, after))
    }

    /// `ReplicationControlManager.validateAlterPartitionData`.
    fn check_alteration(
        &self,
        broker: BrokerId,
        partition: &PartitionRegistration,
        data: &PartitionData,
    ) -> Result<(), ResponseError> {
        let (leader_epoch, partition_epoch) = (partition.leader_epoch.0, partition.partition_epoch);
        if data.leader_epoch > leader_epoch || data.partition_epoch > partition_epoch {
            // The leader has seen a newer controller.
            return Err(ResponseError::NotController);
        }
        if data.leader_epoch < leader_epoch {
            return Err(ResponseError::FencedLeaderEpoch);
        }
        if broker != partition.leader {
            return Err(ResponseError::InvalidRequest);
        }
        if data.partition_epoch < partition_epoch {
            return Err(ResponseError::InvalidUpdateVersion);
        }
        let isr = &data.new_isr_with_epochs;
        let is_valid = |(at, member): (usize, &BrokerState)| {
            let is_repeated = isr[..at]
                .iter()
                .any(|other| other.broker_id == member.broker_id);
            !is_repeated && partition.is_replica(BrokerId(member.broker_id.0))
        };
        let has_leader = isr.iter().any(|member| member.broker_id.0 == broker.0);
        let is_recovering = data.leader_recovery_state != RECOVERED;
        let was_recovered = partition.leader_recovery_state == LeaderRecoveryState::Recovered;
        if !isr.iter().enumerate().all(is_valid)
            || !has_leader
            || is_recovering && (isr.len() > 1 || was_recovered)
        {
            return Err(ResponseError::InvalidRequest);
        }
        match isr.iter().all(|member| self.is_eligible(member)) {
            true => Ok(()),
            false => Err(ResponseError::IneligibleReplica),
        }
    }

    /// Whether a broker can be in an ISR: it runs, and has not restarted.
    fn is_eligible(&self, member: &BrokerState) -> bool {
        let registered = self.image.cluster.broker(BrokerId(member.broker_id.0));
        registered.is_some_and(|registered| {
            let is_current = [-1, registered.epoch()].contains(&member.broker_epoch);
            registered.is_active() && is_current
        })
    }
}

fn describe(
    index: i32,
    altered: Result<PartitionRegistration, ResponseError>,
) -> response::PartitionData {
    let data = response::PartitionData::default().with_partition_index(index);
    match altered {
        Err(error) => data.with_error_code(error.code()),
        Ok(partition) => {
            let isr = partition
                .isr
                .iter()
                .map(|broker| messages::BrokerId(broker.0));
            data.with_leader_id(messages::BrokerId(partition.leader.0))
                .with_leader_epoch(partition.leader_epoch.0)
                .with_isr(isr.collect())
                .with_leader_recovery_state(i8::from(
                    partition.leader_recovery_state == LeaderRecoveryState::Recovering,
                ))
                .with_partition_epoch(partition.partition_epoch)
        }
    }
}
