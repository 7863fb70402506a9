//! Coordinators whose partitions change their leader: by hand with requests that wait, and in random sequences.

use std::collections::HashMap;

use ottla_config::topic_name::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_metadata::record::PartitionChangeRecord;
use ottla_metadata::response_budget::ResponseBudget;
use ottla_partition::testing::{Node, batch};
use ottla_protocol::ids::{BrokerId, Offset, PartitionIndex};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{GroupId, JoinGroupRequest, OffsetCommitRequest};
use ottla_protocol::testing::{Random, seeds};
use tokio::task::JoinHandle;

use super::*;
use crate::group::coordinator::GroupCoordinator;
use crate::group::message::Origin;
use crate::group::partition_for;
use crate::transaction::TransactionConfig;
use crate::transaction::coordinator::{Dependencies, TransactionCoordinator};

/// Partitions of each topic in the simulation.
const PARTITIONS: i32 = 2;
/// Number of seeds by default.
const SEEDS: u64 = 20;
const STEPS: usize = 30;
/// Far above the time that anything here takes.
const LIMIT: Duration = Duration::from_secs(20);

/// A broker with a group coordinator, whose topic exists.
fn start(partitions: i32) -> (Node, Arc<GroupCoordinator>) {
    start_with(partitions, [])
}

fn start_with<const N: usize>(
    partitions: i32,
    overrides: [(&str, &str); N],
) -> (Node, Arc<GroupCoordinator>) {
    let mut node = Node::new();
    // A first member waits that long for others.
    let delay = ("group.initial.rebalance.delay.ms", "600000");
    let config = BrokerConfig::with_overrides(overrides.into_iter().chain([delay]));
    let groups = Arc::new(GroupCoordinator::new(
        &config.unwrap(),
        usize::MAX,
        &node.image,
        Arc::clone(&node.partitions),
        Arc::new(SystemClock),
        Shutdown::new(),
    ));
    node.publishers.push(groups.clone());
    node.create_topic(OFFSETS_TOPIC, partitions);
    (node, groups)
}

fn origin() -> Origin {
    Origin {
        version: 3,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
    }
}

/// Send a request, again while the shard is loading.
async fn ask(
    groups: &GroupCoordinator,
    group: &str,
    request: impl Fn() -> GroupRequest,
) -> Result<GroupResponse, ResponseError> {
    let asked = async {
        loop {
            match groups.ask(group, request()).await {
                Err(ResponseError::CoordinatorLoadInProgress) => tokio::task::yield_now().await,
                response => return response,
            }
        }
    };
    tokio::time::timeout(LIMIT, asked).await.unwrap()
}

async fn commit_offset(
    groups: &GroupCoordinator,
    group: &str,
    offset: i64,
) -> Result<(), ResponseError> {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(StrBytes::from_static_str("t").into())
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(StrBytes::from_string(group.to_owned())))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let request = || GroupRequest::OffsetCommit(origin(), request.clone());
    match ask(groups, group, request).await? {
        GroupResponse::OffsetCommit(response) => {
            assert_eq!(response.topics[0].partitions[0].error_code, 0);
            Ok(())
        }
        other => panic!("{other:?}"),
    }
}

/// The committed offset; -1 if there is none.
async fn committed(groups: &GroupCoordinator, group: &str) -> Result<i64, ResponseError> {
    let id = GroupId(StrBytes::from_string(group.to_owned()));
    let request = OffsetFetchRequestGroup::default()
        .with_group_id(id)
        .with_topics(None);
    let request = || GroupRequest::OffsetFetch(request.clone(), false, ResponseBudget::default());
    match ask(groups, group, request).await? {
        GroupResponse::OffsetFetch(response) => {
            let topic = response.topics.first();
            Ok(topic.map_or(-1, |topic| topic.partitions[0].committed_offset))
        }
        other => panic!("{other:?}"),
    }
}

type Waiting = JoinHandle<Result<GroupResponse, ResponseError>>;

/// Join a group, which is answered only after a long time.
async fn join(groups: &Arc<GroupCoordinator>, group: String) -> Waiting {
    let protocol =
        JoinGroupRequestProtocol::default().with_name(StrBytes::from_static_str("range"));
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(StrBytes::from_string(group.clone())))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol]);
    // The shard is active once it has answered this.
    committed(groups, &group).await.unwrap();
    let groups = Arc::clone(groups);
    let waiting = tokio::spawn(async move {
        let request = GroupRequest::JoinGroup(origin(), request);
        groups.ask(&group, request).await
    });
    tokio::task::yield_now().await;
    waiting
}

async fn outcome(waiting: Waiting) -> Result<GroupResponse, ResponseError> {
    tokio::time::timeout(LIMIT, waiting).await.unwrap().unwrap()
}

/// The commit is in the log, but no response says so while another replica in the ISR does not fetch it.
#[tokio::test]
async fn a_commit_waits_for_other_replicas_only_for_some_time() {
    let (mut node, groups) = start_with(1, [("offsets.commit.timeout.ms", "100")]);
    // On a busy machine the flush alone may take longer.
    while commit_offset(&groups, "g", 7).await.is_err() {}
    let topic_id = node.image.topics.by_name(OFFSETS_TOPIC).unwrap().id();
    let isr = |isr: &[i32]| PartitionChangeRecord {
        topic_id,
        partition_id: PartitionIndex(0),
        isr: Some(isr.iter().copied().map(BrokerId).collect()),
        ..Default::default()
    };
    node.publish(&[isr(&[1, 2]).into()]);
    let late = commit_offset(&groups, "g", 8).await;
    assert_eq!(late, Err(ResponseError::CoordinatorNotAvailable));
    node.publish(&[isr(&[1]).into()]);
    assert_eq!(committed(&groups, "g").await, Ok(8));
}

/// Commits after `assign()` read them first, and must not wait for each other's replication.
#[tokio::test]
async fn the_latest_offsets_are_read_while_a_commit_waits_for_other_replicas() {
    let (mut node, groups) = start_with(1, [("offsets.commit.timeout.ms", "100")]);
    let change = PartitionChangeRecord {
        topic_id: node.image.topics.by_name(OFFSETS_TOPIC).unwrap().id(),
        partition_id: PartitionIndex(0),
        isr: Some(vec![BrokerId(1), BrokerId(2)]),
        ..Default::default()
    };
    node.publish(&[change.into()]);
    let waits = ResponseError::CoordinatorNotAvailable;
    assert_eq!(commit_offset(&groups, "g", 8).await, Err(waits));
    assert_eq!(committed(&groups, "g").await, Err(waits));
    let request = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId("g".into()))
        .with_topics(None);
    let latest = groups.latest_offsets(request).await.unwrap();
    assert_eq!(latest.topics[0].partitions[0].committed_offset, 8);
}

/// The previous leader may have acknowledged them: a follower learns the high watermark one fetch later.
#[tokio::test]
async fn a_new_coordinator_loads_the_records_above_its_high_watermark() {
    let (mut node, groups) = start_with(1, [("offsets.commit.timeout.ms", "100")]);
    let topic_id = node.image.topics.by_name(OFFSETS_TOPIC).unwrap().id();
    let elect = |leader, isr: &[i32]| PartitionChangeRecord {
        topic_id,
        partition_id: PartitionIndex(0),
        leader: BrokerId(leader),
        isr: Some(isr.iter().copied().map(BrokerId).collect()),
        ..Default::default()
    };
    let waits = ResponseError::CoordinatorNotAvailable;
    node.publish(&[elect(1, &[1, 2]).into()]);
    assert_eq!(commit_offset(&groups, "g", 8).await, Err(waits));
    node.publish(&[elect(2, &[1, 2]).into()]);
    node.publish(&[elect(1, &[1, 2]).into()]);
    // It is loaded, and shows nothing that the follower may lack.
    assert_eq!(committed(&groups, "g").await, Err(waits));
    node.publish(&[elect(1, &[1]).into()]);
    while committed(&groups, "g").await == Err(waits) {}
    assert_eq!(committed(&groups, "g").await, Ok(8));
}

#[tokio::test]
async fn groups_follow_the_leadership_of_their_partition() {
    const NOT_COORDINATOR: ResponseError = ResponseError::NotCoordinator;
    let (mut node, groups) = start(1);
    assert_eq!(commit_offset(&groups, "g", 7).await, Ok(()));
    let waiting = join(&groups, "joining".to_owned()).await;
    let coordinator = |node: &Node| groups.coordinator_of(&node.image, "g");
    assert_eq!(coordinator(&node), Some(BrokerId(1)));
    // A new epoch without an interruption changes nothing.
    node.elect(OFFSETS_TOPIC, 1);
    assert_eq!(groups.shard_states(), [0, 1, 0]);
    assert_eq!(commit_offset(&groups, "g", 8).await, Ok(()));
    assert!(!waiting.is_finished());

    node.elect(OFFSETS_TOPIC, 2);
    assert_eq!(outcome(waiting).await, Err(NOT_COORDINATOR));
    assert_eq!(committed(&groups, "g").await, Err(NOT_COORDINATOR));
    assert_eq!(groups.shard_states(), [0, 0, 0]);
    assert_eq!(groups.led_shards(), [0; 0]);
    assert_eq!(coordinator(&node), Some(BrokerId(2)));

    node.elect(OFFSETS_TOPIC, 1);
    assert_eq!(
        groups
            .ask("g", GroupRequest::Sample(Default::default()))
            .await,
        Err(ResponseError::CoordinatorLoadInProgress)
    );
    assert_eq!(committed(&groups, "g").await, Ok(8));

    let waiting = join(&groups, "joining".to_owned()).await;
    node.publish(&[node.change(OFFSETS_TOPIC, 0, 2, &[2])]);
    assert_eq!(outcome(waiting).await, Err(NOT_COORDINATOR));

    node.elect(OFFSETS_TOPIC, 1);
    assert_eq!(committed(&groups, "g").await, Ok(-1), "the log is new");
    let waiting = join(&groups, "joining".to_owned()).await;
    node.delete_topic(OFFSETS_TOPIC);
    assert_eq!(outcome(waiting).await, Err(NOT_COORDINATOR));
    assert!(!groups.start() && coordinator(&node).is_none());
}

#[tokio::test]
async fn transactions_follow_the_leadership_of_their_partition() {
    let (mut node, groups) = start(1);
    let service = ottla_controller::testing::service(&[]);
    let transactions = TransactionCoordinator::new(
        Dependencies {
            config: Arc::new(TransactionConfig {
                max_timeout_ms: 900_000,
                id_expiration_ms: 604_800_000,
                expiration_check_interval_ms: 3_600_000,
            }),
            max_content: usize::MAX,
            write_timeout: std::time::Duration::from_secs(30),
            metadata: Arc::new(service.clone()),
            partitions: Arc::clone(&node.partitions),
            groups,
            clock: Arc::new(SystemClock),
            shutdown: Shutdown::new(),
            others: None,
        },
        &ottla_config::BrokerConfig::default(),
    );
    node.publishers
        .push(Arc::new(Arc::downgrade(&transactions)));
    node.create_topic(TRANSACTIONS_TOPIC, 1);
    let initialize = async || {
        let initialized = async {
            loop {
                match transactions.initialize("id".into(), 60_000, None).await {
                    Err(ResponseError::CoordinatorLoadInProgress) => tokio::task::yield_now().await,
                    response => return response,
                }
            }
        };
        tokio::time::timeout(LIMIT, initialized).await.unwrap()
    };
    let (id, epoch) = initialize().await.unwrap();
    node.elect(TRANSACTIONS_TOPIC, 2);
    assert_eq!(initialize().await, Err(ResponseError::NotCoordinator));
    assert_eq!(transactions.list().await.unwrap(), []);
    let found = transactions.coordinator_of(&node.image, "id");
    assert_eq!(found, Some(BrokerId(2)));
    node.elect(TRANSACTIONS_TOPIC, 1);
    let next = ProducerEpoch(epoch.0 + 1);
    assert_eq!(initialize().await, Ok((id, next)), "its state is loaded");
}

/// What the broker should know and do.
#[derive(Default)]
struct Model {
    /// Leader and replicas, by topic and partition.
    assigned: HashMap<(&'static str, i32), (i32, Vec<i32>)>,
    /// Records in each partition of `t`.
    records: [i64; PARTITIONS as usize],
    /// Committed offsets by group.
    offsets: HashMap<String, i64>,
}

impl Model {
    fn leads(&self, topic: &'static str, index: i32) -> bool {
        (self.assigned.get(&(topic, index))).is_none_or(|(leader, _)| *leader == 1)
    }

    fn assign(&mut self, topic: &'static str, index: i32, leader: i32, replicas: &[i32]) {
        let assigned = (leader, replicas.to_vec());
        self.assigned.insert((topic, index), assigned);
        if replicas.contains(&1) {
            return;
        }
        match topic {
            OFFSETS_TOPIC => self.offsets.retain(|group, _| shard(group) != index),
            _ => self.records[index as usize] = 0,
        }
    }
}

fn shard(group: &str) -> i32 {
    partition_for(group, PARTITIONS as usize) as i32
}

/// Random role changes, one or several at a time, between writes to partitions and groups. After each step, exactly the
/// partitions and groups that the metadata assigns to this broker are served, with everything they contained.
async fn simulate(seed: u64) {
    let mut random = Random(seed);
    let (mut node, groups) = start(PARTITIONS);
    node.create_topic("t", PARTITIONS);
    let mut model = Model::default();
    let mut waiting: Vec<(i32, Waiting)> = Vec::new();
    for step in 0..STEPS {
        let at = format!("seed {seed}, step {step}");
        let mut records: Vec<(_, i32, &[i32])> = Vec::new();
        for _ in 0..random.below(3) {
            let topic = [OFFSETS_TOPIC, "t"][random.below(2) as usize];
            let index = random.below(PARTITIONS as u64) as i32;
            let (leader, replicas): (i32, &[i32]) = match random.below(6) {
                0..3 => (1, &[1, 2]),
                3 => (2, &[1, 2]),
                4 => (-1, &[1, 2]),
                _ => (2, &[2]),
            };
            // Only the last of several changes in one image counts.
            let is_first = records
                .iter()
                .all(|(changed, ..)| *changed != (topic, index));
            if is_first {
                records.push(((topic, index), leader, replicas));
            }
        }
        let changes = records.iter();
        let changes: Vec<_> = changes
            .map(|((topic, index), leader, replicas)| node.change(topic, *index, *leader, replicas))
            .collect();
        if !changes.is_empty() {
            node.publish(&changes);
        }
        for ((topic, index), leader, replicas) in records {
            model.assign(topic, index, leader, replicas);
        }

        let topic = node.partitions.topic("t").unwrap();
        for index in 0..PARTITIONS {
            let partition = topic.partition(PartitionIndex(index));
            assert_eq!(partition.is_ok(), model.leads("t", index), "{at}");
            let Ok(partition) = partition else { continue };
            let records = &mut model.records[index as usize];
            let end = partition.reader().log_end_offset();
            assert_eq!(end, Offset(*records), "{at}");
            let epoch = partition.leader_epoch();
            assert_eq!(
                partition.end_offset_for_epoch(epoch),
                Some((epoch, end)),
                "{at}"
            );
            partition
                .produce(batch(), None, random.below(2) == 0, Timestamp(5))
                .unwrap();
            *records += 1;
        }

        let (ended, still): (Vec<_>, Vec<_>) =
            (waiting.into_iter()).partition(|(shard, _)| !model.leads(OFFSETS_TOPIC, *shard));
        for (_, request) in ended {
            assert_eq!(
                outcome(request).await,
                Err(ResponseError::NotCoordinator),
                "{at}"
            );
        }
        assert!(
            still.iter().all(|(_, request)| !request.is_finished()),
            "{at}"
        );
        waiting = still;
        for number in 0..4 {
            let group = format!("g{number}");
            let expected = match model.leads(OFFSETS_TOPIC, shard(&group)) {
                true => Ok(model.offsets.get(&group).copied().unwrap_or(-1)),
                false => Err(ResponseError::NotCoordinator),
            };
            assert_eq!(committed(&groups, &group).await, expected, "{at}");
            if expected.is_ok() && random.below(2) == 0 {
                commit_offset(&groups, &group, step as i64).await.unwrap();
                model.offsets.insert(group, step as i64);
            }
        }
        let group = format!("joining {step}");
        if model.leads(OFFSETS_TOPIC, shard(&group)) {
            waiting.push((shard(&group), join(&groups, group).await));
        }
    }
}

#[tokio::test]
async fn exactly_the_assigned_partitions_and_groups_are_served_in_any_sequence_of_role_changes() {
    for seed in seeds(SEEDS) {
        simulate(seed).await;
    }
}
