//! AlterPartition: the rules for the ISR that a leader asks for.

use ottla_protocol::ResponseError as E;
use ottla_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerId as WireId};

use super::*;

/// A request of the leader, broker 1, with the current epochs.
fn request(cluster: &Cluster, isr: &[i32]) -> AlterPartitionRequest {
    let partition = cluster.partition("t", 0);
    let member = |id: &i32| {
        let registered = cluster.image.cluster.broker(BrokerId(*id));
        BrokerState::default()
            .with_broker_id(WireId(*id))
            .with_broker_epoch(registered.map_or(-1, |known| known.epoch()))
    };
    let data = PartitionData::default()
        .with_leader_epoch(partition.leader_epoch.0)
        .with_partition_epoch(partition.partition_epoch)
        .with_new_isr_with_epochs(isr.iter().map(member).collect());
    let topic = TopicData::default()
        .with_topic_id(cluster.topic("t").id().0)
        .with_partitions(vec![data]);
    let leader = cluster.image.cluster.broker(BrokerId(1)).unwrap();
    AlterPartitionRequest::default()
        .with_broker_id(WireId(1))
        .with_broker_epoch(leader.epoch())
        .with_topics(vec![topic])
}

fn alter(cluster: &mut Cluster, request: &AlterPartitionRequest) -> AlterPartitionResponse {
    cluster.run(|controller| controller.alter_partition(request))
}

/// The error code of the only partition, or the top-level one.
fn error(response: &AlterPartitionResponse) -> i16 {
    let partition = response.topics.first().map(|topic| &topic.partitions[0]);
    partition.map_or(response.error_code, |partition| partition.error_code)
}

fn isr(cluster: &Cluster) -> Vec<i32> {
    let isr = cluster.partition("t", 0).isr.iter();
    isr.map(|broker| broker.0).collect()
}

#[test]
fn the_isr_shrinks_and_expands_and_each_change_has_a_new_partition_epoch() {
    let mut cluster = cluster(&[(&[1, 2], &[1, 2], 1)]);
    for (epoch, new) in [(1, &[1][..]), (2, &[1, 2]), (2, &[1, 2]), (3, &[1])] {
        let request = request(&cluster, new);
        let response = alter(&mut cluster, &request);
        let partition = &response.topics[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        assert_eq!(partition.partition_epoch, epoch, "unchanged if the ISR is");
        assert_eq!((partition.leader_id.0, partition.leader_epoch), (1, 0));
        assert_eq!(partition.isr.len(), new.len());
        assert_eq!(isr(&cluster), new);
    }
}

#[test]
fn refusals() {
    type Change = fn(&mut AlterPartitionRequest, &mut PartitionData);
    let table: [(&[i32], Change, E); 12] = [
        (&[1, 2], |_, data| data.leader_epoch = 1, E::NotController),
        (
            &[1, 2],
            |_, data| data.partition_epoch = 9,
            E::NotController,
        ),
        (
            &[1, 2],
            |_, data| data.leader_epoch = -1,
            E::FencedLeaderEpoch,
        ),
        (
            &[1, 2],
            |_, data| data.partition_epoch = -1,
            E::InvalidUpdateVersion,
        ),
        (
            &[1, 2],
            |_, data| data.partition_index = 7,
            E::UnknownTopicOrPartition,
        ),
        (
            &[1, 2],
            |_, data| data.leader_recovery_state = 1,
            E::InvalidRequest,
        ),
        (&[1, 2, 2], |_, _| {}, E::InvalidRequest),
        (&[1, 4], |_, _| {}, E::InvalidRequest),
        (&[2], |_, _| {}, E::InvalidRequest),
        (&[1, 3], |_, _| {}, E::IneligibleReplica),
        (
            &[1, 2],
            |_, data| data.new_isr_with_epochs[1].broker_epoch -= 1,
            E::IneligibleReplica,
        ),
        (
            &[1, 2],
            |request, _| request.broker_epoch += 1,
            E::StaleBrokerEpoch,
        ),
    ];
    for (isr, change, expected) in table {
        let mut cluster = cluster(&[(&[1, 2, 3], &[1], 1)]);
        let mut request = request(&cluster, isr);
        let mut data = request.topics[0].partitions[0].clone();
        change(&mut request, &mut data);
        request.topics[0].partitions[0] = data;
        let response = alter(&mut cluster, &request);
        assert_eq!(error(&response), expected.code(), "{expected:?}");
        assert_eq!(self::isr(&cluster), [1]);
    }
}

#[test]
fn a_member_without_an_epoch_is_not_checked_for_a_restart() {
    let mut cluster = cluster(&[(&[1, 2], &[1, 2], 1)]);
    let mut request = request(&cluster, &[1, 2]);
    request.topics[0].partitions[0].new_isr_with_epochs[1].broker_epoch = -1;
    assert_eq!(error(&alter(&mut cluster, &request)), 0);
}

/// The last replica of a reassignment has caught up, and the leader is to be removed.
#[test]
fn the_leader_learns_that_its_change_has_completed_a_reassignment() {
    let mut cluster = cluster(&[(&[1, 2], &[1], 1)]);
    cluster.run(|_| Decision {
        records: vec![
            ottla_metadata::record::PartitionChangeRecord {
                topic_id: TopicId(Uuid::from_u128(700)),
                partition_id: PartitionIndex(0),
                removing_replicas: Some(vec![BrokerId(1)]),
                adding_replicas: Some(vec![BrokerId(2)]),
                ..Default::default()
            }
            .into(),
        ],
        response: (),
    });
    let request = request(&cluster, &[1, 2]);
    let response = alter(&mut cluster, &request);
    assert_eq!(error(&response), E::NewLeaderElected.code());
    let partition = cluster.partition("t", 0);
    assert_eq!(
        (&partition.replicas[..], partition.leader),
        (&[BrokerId(2)][..], BrokerId(2))
    );
}
