use ottla_config::healing::DEMOTED_BROKERS;
use ottla_metadata::image::ConfigResourceType;
use ottla_metadata::record::{ConfigRecord, PartitionChangeRecord};
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::{AlterPartitionReassignmentsRequest, TopicName};

use super::*;

fn reassign(cluster: &mut Cluster, topic: &str, index: i32, replicas: Option<&[i32]>) -> i16 {
    reassign_with(cluster, topic, index, replicas, true)
}

fn reassign_with(
    cluster: &mut Cluster,
    topic: &str,
    index: i32,
    replicas: Option<&[i32]>,
    allow_factor_change: bool,
) -> i16 {
    let brokers = replicas.map(|ids| {
        ids.iter()
            .map(|id| messages::BrokerId(*id))
            .collect::<Vec<_>>()
    });
    let partition = ReassignablePartition::default()
        .with_partition_index(index)
        .with_replicas(brokers);
    let topic = ReassignableTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default()
        .with_allow_replication_factor_change(allow_factor_change)
        .with_topics(vec![topic]);
    let response = cluster.run(|controller| controller.alter_partition_reassignments(&request));
    assert_eq!(response.error_code, 0);
    response.responses[0].partitions[0].error_code
}

/// Replicas, ISR, removing and adding replicas; leader and leader epoch.
type State = ([Vec<i32>; 4], i32, i32);

fn state(cluster: &Cluster, index: i32) -> State {
    let partition = cluster.partition("t", index);
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
    let lists = [
        ids(&partition.replicas),
        ids(&partition.isr),
        ids(&partition.removing_replicas),
        ids(&partition.adding_replicas),
    ];
    assert_eq!(partition.directories.len(), partition.replicas.len());
    (lists, partition.leader.0, partition.leader_epoch.0)
}

#[test]
fn replicas_are_removed_immediately_if_the_others_are_in_sync() {
    let mut cluster = cluster(&[
        (&[1, 2], &[1, 2], 1),
        (&[3, 1], &[1], 1),
        (&[2, 1], &[1, 2], 2),
    ]);
    for index in 0..3 {
        assert_eq!(reassign(&mut cluster, "t", index, Some(&[1])), 0);
    }
    let alone = |epoch| ([vec![1], vec![1], vec![], vec![]], 1, epoch);
    // Removing a follower bumps the leader epoch, and so does a new leader.
    assert_eq!(state(&cluster, 0), alone(1));
    assert_eq!(state(&cluster, 1), alone(1));
    assert_eq!(state(&cluster, 2), alone(1));
    // Repeating the reassignment changes nothing.
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[1])), 0);
    assert_eq!(cluster.partition("t", 0).partition_epoch, 1);
}

#[test]
fn reassignment_waits_for_new_replicas_and_can_be_cancelled() {
    let mut cluster = cluster(&[(&[1], &[1], 1)]);
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[2])), 0);
    let in_progress = ([vec![2, 1], vec![1], vec![1], vec![2]], 1, 0);
    assert_eq!(state(&cluster, 0), in_progress);
    assert_eq!(reassign(&mut cluster, "t", 0, None), 0);
    assert_eq!(
        state(&cluster, 0),
        ([vec![1], vec![1], vec![], vec![]], 1, 1)
    );
    assert_eq!(reassign(&mut cluster, "t", 0, None), 85);
}

#[test]
fn a_reassignment_back_to_the_old_replicas_ends_the_one_in_progress() {
    let mut cluster = cluster(&[(&[1], &[1], 1)]);
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[2])), 0);
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[1])), 0);
    assert_eq!(
        state(&cluster, 0),
        ([vec![1], vec![1], vec![], vec![]], 1, 1)
    );
}

#[test]
fn replicas_can_be_reordered_immediately() {
    let mut cluster = cluster(&[(&[1, 2], &[1, 2], 1)]);
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[2, 1])), 0);
    assert_eq!(
        state(&cluster, 0),
        ([vec![2, 1], vec![1, 2], vec![], vec![]], 1, 0)
    );
}

#[test]
fn invalid_reassignments_are_rejected() {
    let mut cluster = cluster(&[(&[1, 2], &[1, 2], 1)]);
    for (topic, index, replicas, error) in [
        ("none", 0, Some(&[1][..]), 3),
        ("t", 9, Some(&[1]), 3),
        ("t", -1, None, 3),
        ("t", 0, Some(&[]), 39),
        ("t", 0, Some(&[1, 1]), 39),
        ("t", 0, Some(&[1, 77]), 39),
        ("t", 0, None, 85),
    ] {
        let found = reassign(&mut cluster, topic, index, replicas);
        assert_eq!(found, error, "{topic}-{index} to {replicas:?}");
    }
    let factor = reassign_with(&mut cluster, "t", 0, Some(&[1]), false);
    assert_eq!(factor, 38);
    assert_eq!(cluster.partition("t", 0).partition_epoch, 0);
    assert_eq!(reassign_with(&mut cluster, "t", 0, Some(&[2, 1]), false), 0);
}

fn set(
    cluster: &mut Cluster,
    resource_type: ConfigResourceType,
    resource: &str,
    name: &str,
    value: &str,
) {
    let record = ConfigRecord {
        resource_type: resource_type.0,
        resource_name: resource.to_owned(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    cluster.image.replay(&record.into()).unwrap();
}

/// The sole replica on broker 1 is being moved to the brokers 2 and 3.
fn moving_a_sole_replica() -> Cluster {
    let mut cluster = Cluster::empty(true);
    for broker in 1..=3 {
        cluster.start(broker, -1);
    }
    cluster.add_topic(&[(&[1], &[1], 1)]);
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[2, 3])), 0);
    cluster
}

fn join_isr(cluster: &mut Cluster, isr: &[i32]) {
    let joined = PartitionChangeRecord {
        topic_id: cluster.topic("t").id(),
        partition_id: PartitionIndex(0),
        isr: Some(isr.iter().copied().map(BrokerId).collect()),
        ..Default::default()
    };
    cluster.image.replay(&joined.into()).unwrap();
}

#[test]
fn a_move_can_be_cancelled_while_its_only_eligible_replica_is_down() {
    let mut cluster = moving_a_sole_replica();
    cluster.run(|it| it.shut_down_broker(BrokerId(1)));
    assert_eq!(reassign(&mut cluster, "t", 0, None), 0);
    assert_eq!(state(&cluster, 0).0, [vec![1], vec![], vec![], vec![]]);
    assert_eq!(
        cluster.partition("t", 0).eligible_leader_replicas,
        [BrokerId(1)]
    );
}

#[test]
fn a_cancellation_never_removes_the_only_replica_with_all_records() {
    let mut cluster = moving_a_sole_replica();
    set(
        &mut cluster,
        ConfigResourceType::TOPIC,
        "t",
        "unclean.leader.election.enable",
        "true",
    );
    join_isr(&mut cluster, &[1, 2]);
    cluster.run(|it| it.shut_down_broker(BrokerId(1)));
    assert_eq!(reassign(&mut cluster, "t", 0, None), 39);
    assert_eq!(cluster.partition("t", 0).leader, BrokerId(2));
}

#[test]
fn a_move_that_removes_the_leader_does_not_elect_a_demoted_broker() {
    let mut cluster = moving_a_sole_replica();
    set(
        &mut cluster,
        ConfigResourceType::BROKER,
        "",
        DEMOTED_BROKERS,
        "2",
    );
    join_isr(&mut cluster, &[1, 2, 3]);
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[2, 3])), 0);
    assert_eq!(
        state(&cluster, 0),
        ([vec![2, 3], vec![2, 3], vec![], vec![]], 3, 1)
    );
}
