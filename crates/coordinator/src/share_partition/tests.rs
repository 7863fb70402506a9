//! Members that share a partition of a log in memory, with the share coordinator behind it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_config::topic_name::SHARE_STATE_TOPIC;
use ottla_controller::testing::service;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::image::ConfigResource;
use ottla_metadata::record::{ConfigRecord, FeatureLevelRecord, MetadataRecord};
use ottla_metadata::service::MetadataService;
use ottla_partition::manager::PartitionManager;
use ottla_partition::testing::Node;
use ottla_partition::{Isolation, Partition};
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::batch::{CRC_AT, CRC_START, HEADER_LEN, crc32c};
use ottla_protocol::record::record::RecordReader;
use ottla_protocol::record::{BatchBuilder, ValidBatch};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::append::AppendOrigin;
use ottla_storage::fs::Source;
use ottla_storage::{Fs, LogDir};
use ottla_telemetry::Telemetry;

use super::delayed_share_fetch::{FetchTarget, Fetched, ShareFetch};
use super::share_partition_manager::{Dependencies, SharePartitionManager};
use super::share_session::{Member, SessionPartition};
use super::state::{AcknowledgeType, Acknowledgement, Acquire, AcquireMode};
use crate::loader::{batches, read_range};
use crate::share::coordinator;
use crate::share::coordinator::ShareCoordinator;
use crate::share::message::SharePartitionKey;

struct Group {
    coordinator: Arc<ShareCoordinator>,
    manager: Arc<SharePartitionManager>,
    key: SharePartitionKey,
    partition: Arc<Partition>,
    config: Arc<BrokerConfig>,
    node: Node,
}

impl Group {
    /// A group that reads topic `t` from its end.
    async fn new(overrides: &[(&str, &str)]) -> Self {
        let config = BrokerConfig::with_overrides(overrides.iter().copied());
        let mut node = Node::new();
        node.create_topic("t", 1);
        node.create_topic("dlq.t", 1);
        node.create_topic(SHARE_STATE_TOPIC, 2);
        let group = Self::start(Arc::new(config.unwrap()), node);
        let created = group.coordinator.initialize(group.key.clone(), 0, -1);
        created.await.unwrap();
        group
    }

    fn start(config: Arc<BrokerConfig>, node: Node) -> Self {
        let coordinator = ShareCoordinator::new(coordinator::Dependencies {
            max_content: usize::MAX,
            metadata: metadata(&node),
            partitions: Arc::clone(&node.partitions),
            clock: Arc::new(SystemClock),
            shutdown: Shutdown::new(),
            brokers: None,
        });
        assert!(coordinator.start());
        let topic = node.partitions.topic("t").unwrap();
        let key = SharePartitionKey {
            group: "g".into(),
            topic_id: topic.id,
            partition: 0,
        };
        Self {
            manager: manager(&config, &coordinator, &node),
            coordinator,
            key,
            partition: Arc::clone(topic.partition(0.into()).unwrap()),
            config,
            node,
        }
    }

    /// The broker after a power failure: what was not flushed is lost.
    fn power_failure(&self) -> Self {
        let disk = self.node.disk.crash(1, 0);
        let fs: Arc<dyn Fs> = Arc::new(disk.clone());
        let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let telemetry = Arc::new(Telemetry::new(&self.config, Arc::clone(&clock)));
        let (config, image) = (Arc::clone(&self.config), Arc::clone(&self.node.image));
        let dirs = vec![dir];
        let partitions = PartitionManager::open(config, clock, telemetry, fs, dirs, vec![], &image);
        let partitions = Arc::new(partitions.unwrap());
        partitions.load();
        let mut node = Node {
            disk,
            publishers: vec![Arc::clone(&partitions) as _],
            partitions,
            image,
        };
        node.elect("t", 1);
        Self::start(Arc::clone(&self.config), node)
    }

    /// A new process has only what is stored.
    fn restart(&mut self) {
        self.manager = manager(&self.config, &self.coordinator, &self.node);
    }

    /// The first offset that the group is not done with.
    fn start_offset(&self) -> i64 {
        self.manager.all()[0].lock().partition.start_offset()
    }

    /// Wait until the group is done with all records below `offset`.
    async fn reaches(&self, offset: i64) {
        while self.start_offset() < offset {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn append(&self, records: usize) {
        let mut batch = BatchBuilder::new();
        for _ in 0..records {
            batch.append(Timestamp(5), None, Some(b"v"));
        }
        let batch = batch.build().unwrap();
        let epoch = self.partition.leader_epoch();
        let origin = AppendOrigin::Client;
        (self.partition)
            .append(batch, origin, epoch, Timestamp(5))
            .unwrap();
    }

    /// The state of a group without members is forgotten.
    fn open_session(&self, id: &str) {
        let member = Member {
            group: "g".into(),
            id: id.into(),
        };
        let manager = &self.manager;
        let connection = manager.new_connection();
        let opened = manager
            .sessions()
            .open(&member, connection, self.partitions());
        opened.unwrap();
    }

    fn partitions(&self) -> Vec<SessionPartition> {
        vec![(self.key.topic_id, self.key.partition)]
    }

    /// Fetch up to `max_records`, as whole batches.
    async fn fetch(&self, member: &str, max_records: i64, max_wait: Duration) -> Vec<Fetched> {
        let target = FetchTarget {
            key: self.key.clone(),
            partition: Arc::clone(&self.partition),
        };
        self.fetch_from(&[target], member, max_records, max_wait)
            .await
    }

    async fn fetch_from(
        &self,
        targets: &[FetchTarget],
        member: &str,
        max_records: i64,
        max_wait: Duration,
    ) -> Vec<Fetched> {
        let request = self.request(member, max_records, max_wait);
        self.manager.fetch(&request, targets).await.0
    }

    fn request(&self, member: &str, max_records: i64, max_wait: Duration) -> ShareFetch {
        ShareFetch {
            acquire: Acquire {
                member: member.into(),
                mode: AcquireMode::BatchOptimized,
                max_records,
                batch_size: max_records,
            },
            settings: self.manager.settings("g"),
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_wait,
        }
    }

    /// Fetch records: first offset, last offset, deliveries.
    async fn acquire(&self, member: &str, max_records: i64) -> Vec<(i64, i64, i16)> {
        let fetched = self
            .fetch(member, max_records, Duration::from_millis(20))
            .await;
        let records = fetched
            .into_iter()
            .flat_map(|(_, records)| records.unwrap().acquired);
        records
            .map(|found| (found.first, found.last, found.deliveries))
            .collect()
    }

    async fn acknowledge(&self, member: &str, first: i64, last: i64, what: AcknowledgeType) {
        let acknowledgement = Acknowledgement {
            first,
            last,
            types: &[what],
        };
        let settings = self.manager.settings("g");
        let written = (self.manager).acknowledge(
            &mut self.manager.writes(),
            &self.key,
            member,
            &[acknowledgement],
            &settings,
        );
        written.await.unwrap();
    }
}

fn metadata(node: &Node) -> MetadataService {
    MetadataService {
        cache: Arc::new(MetadataCache::new(Arc::clone(&node.image))),
        ..service(&[])
    }
}

fn manager(
    config: &Arc<BrokerConfig>,
    coordinator: &Arc<ShareCoordinator>,
    node: &Node,
) -> Arc<SharePartitionManager> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let dependencies = Dependencies {
        coordinator: Arc::clone(coordinator),
        metadata: metadata(node),
        partitions: Arc::clone(&node.partitions),
        clock: Arc::clone(&clock),
        shutdown: Shutdown::new(),
        telemetry: Arc::new(Telemetry::new(config, clock)),
        brokers: None,
    };
    Arc::new(SharePartitionManager::new(config, dependencies))
}

#[tokio::test(flavor = "multi_thread")]
async fn sixteen_members_get_each_record_once() {
    const BATCHES: usize = 300;
    const RECORDS: usize = 7;
    let group = Arc::new(Group::new(&[]).await);
    // The group starts at the end of the log.
    assert_eq!(group.acquire("m", 1).await, []);
    let members = (0..16).map(|member| {
        let (group, member) = (Arc::clone(&group), format!("m{member}"));
        group.open_session(&member);
        tokio::spawn(async move {
            let mut accepted = Vec::new();
            loop {
                let wait = Duration::from_secs(3);
                let fetched = group.fetch(&member, 10, wait).await;
                let Some((_, records)) = fetched.into_iter().next() else {
                    return accepted;
                };
                for found in records.unwrap().acquired {
                    assert_eq!(found.deliveries, 1);
                    let what = AcknowledgeType::Accept;
                    (group.acknowledge(&member, found.first, found.last, what)).await;
                    accepted.extend(found.first..=found.last);
                }
            }
        })
    });
    let members: Vec<_> = members.collect();
    for _ in 0..BATCHES {
        group.append(RECORDS);
        tokio::task::yield_now().await;
    }
    let mut owners = BTreeMap::new();
    for member in members {
        for offset in member.await.unwrap() {
            assert_eq!(owners.insert(offset, ()), None, "{offset} came twice");
        }
    }
    assert_eq!(owners.len(), BATCHES * RECORDS);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_only_records_that_were_not_accepted_come_again() {
    let mut group = Group::new(&[]).await;
    group.append(10);
    assert_eq!(
        group.acquire("a", 10).await,
        [],
        "the group starts at the end"
    );
    // It stays there, although nothing was acknowledged.
    group.append(10);
    group.restart();
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, [(10, 19, 1)]);
    group
        .acknowledge("a", 10, 14, AcknowledgeType::Accept)
        .await;
    group
        .acknowledge("a", 17, 17, AcknowledgeType::Release)
        .await;
    group.restart();
    group.open_session("b");
    assert_eq!(
        group.acquire("b", 10).await,
        [(15, 16, 1), (17, 17, 2), (18, 19, 1)]
    );
    group
        .acknowledge("b", 15, 19, AcknowledgeType::Accept)
        .await;
    group.restart();
    assert_eq!(group.acquire("a", 10).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_released_with_the_connection() {
    let group = Group::new(&[]).await;
    assert_eq!(group.acquire("a", 10).await, []);
    group.append(3);
    let member = |id: &str| Member {
        group: "g".into(),
        id: id.into(),
    };
    let manager = &group.manager;
    let connection = manager.new_connection();
    let sessions = manager.sessions();
    (sessions.open(&member("a"), connection, group.partitions())).unwrap();
    (sessions.open(&member("b"), manager.new_connection(), group.partitions())).unwrap();
    assert_eq!(group.acquire("a", 10).await, [(0, 2, 1)]);
    let waiting = group.fetch("b", 10, Duration::from_secs(30));
    let disconnect = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        manager.disconnected(connection);
    };
    let (fetched, ()) = tokio::join!(waiting, disconnect);
    let records = fetched.into_iter().next().unwrap().1.unwrap();
    assert_eq!(records.acquired[0].deliveries, 2);
    manager.close_session(&member("b"));
    while !manager.all().is_empty() {
        // The state is forgotten once it is written.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_that_times_out_wakes_a_waiting_member() {
    let group = Group::new(&[("group.share.record.lock.duration.ms", "1000")]).await;
    assert_eq!(group.acquire("a", 10).await, []);
    group.append(3);
    assert_eq!(group.acquire("a", 10).await, [(0, 2, 1)]);
    let fetched = group.fetch("b", 10, Duration::from_secs(30)).await;
    let records = fetched.into_iter().next().unwrap().1.unwrap();
    assert_eq!(records.acquired[0].deliveries, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_stuck_only_if_records_wait_for_members_that_do_not_fetch() {
    let group = Group::new(&[]).await;
    let stuck_after = |seconds| {
        let now = group.manager.now() + Duration::from_secs(seconds);
        let problems = group.manager.stuck_groups(now).into_iter();
        Vec::from_iter(problems.flat_map(|it| it.evidence))
    };
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, []);
    assert!(stuck_after(80).is_empty());
    group.append(3);
    assert!(stuck_after(10).is_empty());
    assert_eq!(stuck_after(80), ["3 unread offsets in t-0"]);

    // The member unsubscribes from the topic.
    let member = Member {
        group: "g".into(),
        id: "a".into(),
    };
    let sessions = group.manager.sessions();
    sessions.next(&member, 1, &[], &group.partitions()).unwrap();
    assert!(stuck_after(80).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_of_the_offsets_is_noticed() {
    let group = Group::new(&[]).await;
    assert_eq!(group.acquire("a", 10).await, []);
    group.append(3);
    assert_eq!(group.acquire("a", 10).await, [(0, 2, 1)]);
    let key = group.key.clone();
    group.coordinator.initialize(key, 1, 2).await.unwrap();
    let acknowledgement = Acknowledgement {
        first: 0,
        last: 2,
        types: &[AcknowledgeType::Accept],
    };
    let settings = group.manager.settings("g");
    let written = (group.manager).acknowledge(
        &mut group.manager.writes(),
        &group.key,
        "a",
        &[acknowledgement],
        &settings,
    );
    assert!(written.await.is_err());
    assert_eq!(group.acquire("a", 10).await, [(2, 2, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_reset_beyond_the_end_released_records_come_again() {
    let mut group = Group::new(&[]).await;
    group.append(2);
    let key = group.key.clone();
    group.coordinator.initialize(key, 1, 1_000).await.unwrap();
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, []);
    group.append(3);
    assert_eq!(group.acquire("a", 10).await, [(2, 4, 1)]);
    group.acknowledge("a", 2, 3, AcknowledgeType::Release).await;
    group.acknowledge("a", 4, 4, AcknowledgeType::Accept).await;
    group.restart();
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, [(2, 3, 2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_states_beyond_the_end_do_not_hide_those_of_the_next_records() {
    use crate::share::message::StateUpdate;
    use crate::share::records::StateBatch;
    let mut group = Group::new(&[]).await;
    group.append(4);
    let accepted = StateBatch {
        first_offset: 2,
        last_offset: 9,
        delivery_state: 2,
        delivery_count: 1,
    };
    let update = StateUpdate {
        state_epoch: 0,
        leader_epoch: group.partition.leader_epoch().0,
        start_offset: 0,
        delivery_complete_count: 8,
        batches: vec![accepted],
    };
    let key = group.key.clone();
    group.coordinator.write(key, update).await.unwrap();
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, [(0, 1, 1)]);
    group.append(3);
    assert_eq!(group.acquire("a", 10).await, [(4, 6, 1)]);
    group.acknowledge("a", 4, 6, AcknowledgeType::Release).await;
    group.restart();
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, [(0, 1, 1), (4, 6, 2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_in_place_of_lost_ones_are_delivered() {
    let group = Group::new(&[]).await;
    assert_eq!(group.acquire("a", 10).await, []);
    group.append(4);
    group.partition.log().flush().unwrap();
    group.append(6);
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, [(0, 9, 1)]);
    let what = AcknowledgeType::Accept;
    group.acknowledge("a", 0, 9, what).await;
    let group = group.power_failure();
    group.open_session("a");
    assert_eq!(group.partition.reader().log_end_offset().0, 4);
    group.append(20);
    assert_eq!(group.acquire("a", 20).await, [(4, 23, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_records_are_told_from_later_ones_after_further_restarts() {
    let group = Group::new(&[]).await;
    assert_eq!(group.acquire("a", 10).await, []);
    group.append(4);
    group.partition.log().flush().unwrap();
    group.append(6);
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, [(0, 9, 1)]);
    group.acknowledge("a", 0, 9, AcknowledgeType::Accept).await;
    let group = group.power_failure();
    group.append(20);
    group.partition.log().flush().unwrap();
    let group = group.power_failure();
    group.open_session("a");
    assert_eq!(group.acquire("a", 20).await, [(4, 23, 1)]);
    group.acknowledge("a", 4, 23, AcknowledgeType::Accept).await;
    let group = group.power_failure();
    assert_eq!(group.acquire("a", 20).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_offset_among_lost_records_is_taken_back_after_further_restarts() {
    let group = Group::new(&[]).await;
    group.append(6);
    let reset = group.coordinator.initialize(group.key.clone(), 1, 6);
    reset.await.unwrap();
    let group = group.power_failure();
    group.append(10);
    group.partition.log().flush().unwrap();
    let group = group.power_failure();
    group.open_session("a");
    assert_eq!(group.acquire("a", 20).await, [(0, 9, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_in_the_current_epoch_is_not_taken_back() {
    let group = Group::new(&[]).await.power_failure();
    group.append(5);
    group.append(5);
    let reset = group.coordinator.initialize(group.key.clone(), 1, 5);
    reset.await.unwrap();
    group.open_session("a");
    assert_eq!(group.acquire("a", 20).await, [(5, 9, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_that_waits_over_a_new_epoch_repeats_no_accepted_record() {
    let mut group = Group::new(&[]).await;
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, []);
    let other = group.node.partitions.topic("dlq.t").unwrap();
    let slow = FetchTarget {
        key: SharePartitionKey {
            topic_id: other.id,
            ..group.key.clone()
        },
        partition: Arc::clone(other.partition(0.into()).unwrap()),
    };
    let created = group.coordinator.initialize(slow.key.clone(), 0, -1);
    created.await.unwrap();
    let target = FetchTarget {
        key: group.key.clone(),
        partition: Arc::clone(&group.partition),
    };
    let targets = [target, slow];
    let request = group.request("a", 10, Duration::from_secs(30));
    let manager = Arc::clone(&group.manager);
    let mut fetching = std::pin::pin!(manager.fetch(&request, &targets));
    // It has the state of the first partition, and waits for that of the second.
    assert!(
        futures_util::future::poll_immediate(&mut fetching)
            .await
            .is_none()
    );
    let new_epoch = group.node.change("t", 0, 1, &[1]);
    group.node.publish(&[new_epoch]);
    group.append(3);
    assert_eq!(fetching.await.0.len(), 1);
    group.acknowledge("a", 0, 2, AcknowledgeType::Accept).await;
    group.restart();
    assert_eq!(group.acquire("a", 10).await, []);
}

/// The group with these configs, and topic `dlq.t` enabled for dead letters.
fn configured(group: Group, configs: &[(&str, &str)]) -> Group {
    let Group {
        config, mut node, ..
    } = group;
    let config_record = |of: ConfigResource, name: &str, value: &str| {
        MetadataRecord::from(ConfigRecord {
            resource_type: of.resource_type.0,
            resource_name: of.name,
            name: name.to_owned(),
            value: Some(value.to_owned()),
        })
    };
    let topic = ConfigResource::topic("dlq.t");
    let mut records = vec![
        config_record(topic, "errors.deadletterqueue.group.enable", "true"),
        FeatureLevelRecord {
            name: "share.version".to_owned(),
            feature_level: 2,
        }
        .into(),
    ];
    let of_group =
        |(name, value): &(&str, &str)| config_record(ConfigResource::group("g"), name, value);
    records.extend(configs.iter().map(of_group));
    node.publish(&records);
    Group::start(config, node)
}

/// Values, offset headers and messages of the dead letters.
fn dead_letters(group: &Group) -> Vec<(Option<String>, String, String)> {
    let topic = group.node.partitions.topic("dlq.t").unwrap();
    let partition = topic.partition(0.into()).unwrap();
    let isolation = Isolation::ReadUncommitted;
    let slice = partition.read(Offset(0), isolation, 1 << 20, true, Source::Disk);
    let mut letters = Vec::new();
    for range in slice.unwrap().ranges {
        for batch in batches(read_range(&range).unwrap()) {
            let (header, body) = batch.unwrap();
            let mut records = RecordReader::new(&header, &body, usize::MAX).unwrap();
            while let Some(record) = records.next().unwrap() {
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                let headers: Vec<_> = record
                    .headers
                    .map(|(_, value)| text(value.unwrap()))
                    .collect();
                letters.push((
                    record.value.map(text),
                    headers[2].clone(),
                    headers[5].clone(),
                ));
            }
        }
    }
    letters
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_records_come_to_the_dead_letter_topic() {
    let configs = [
        ("errors.deadletterqueue.topic.name", "dlq.t"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let group = configured(Group::new(&[]).await, &configs);
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, []);
    group.append(5);
    assert_eq!(group.acquire("a", 10).await, [(0, 4, 1)]);
    group.acknowledge("a", 0, 2, AcknowledgeType::Reject).await;
    group.acknowledge("a", 3, 4, AcknowledgeType::Accept).await;
    group.reaches(5).await;
    let letter = |offset: &str| {
        let message = "Offset rejected by client.".to_owned();
        (Some("v".to_owned()), offset.to_owned(), message)
    };
    assert_eq!(dead_letters(&group), ["0", "1", "2"].map(letter));
    // A topic that does not accept dead letters: the record is held until they can be written, even across a restart.
    let unusable = [("errors.deadletterqueue.topic.name", "t")];
    let group = configured(group, &unusable);
    group.open_session("a");
    group.append(1);
    assert_eq!(group.acquire("a", 10).await, [(5, 5, 1)]);
    group.acknowledge("a", 5, 5, AcknowledgeType::Reject).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(group.start_offset(), 5);
    let group = configured(group, &configs);
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, []);
    group.reaches(6).await;
    assert_eq!(dead_letters(&group), ["0", "1", "2", "5"].map(letter));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_gets_past_a_batch_whose_records_are_garbage() {
    let configs = [
        ("errors.deadletterqueue.topic.name", "dlq.t"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let group = configured(Group::new(&[]).await, &configs);
    group.open_session("a");
    assert_eq!(group.acquire("a", 10).await, []);
    group.append(1);
    // Its first record claims the offset of the one before the batch.
    let mut odd = BatchBuilder::new();
    odd.append(Timestamp(5), None, Some(b"false"));
    odd.append(Timestamp(5), None, Some(b"false"));
    let mut odd = odd.build().unwrap().to_bytes().to_vec();
    odd[HEADER_LEN + 3] = 1;
    let crc = crc32c(&odd[CRC_START..]);
    odd[CRC_AT..CRC_START].copy_from_slice(&crc.to_be_bytes());
    let odd = ValidBatch::from_trusted_bytes(odd.into()).unwrap();
    let epoch = group.partition.leader_epoch();
    (group.partition)
        .append(odd, AppendOrigin::Client, epoch, Timestamp(5))
        .unwrap();
    group.append(1);
    assert_eq!(group.acquire("a", 10).await.last().unwrap().1, 3);
    group.acknowledge("a", 0, 3, AcknowledgeType::Reject).await;
    group.reaches(4).await;
    let values = dead_letters(&group).into_iter().map(|letter| letter.0);
    let good = Some("v".to_owned());
    assert_eq!(values.collect::<Vec<_>>(), [good.clone(), None, None, good]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_answer_does_not_wait_for_all_partitions() {
    let group = Group::new(&[]).await;
    let targets = ["t", "dlq.t"].map(|name| {
        let topic = group.node.partitions.topic(name).unwrap();
        let partition = Arc::clone(topic.partition(0.into()).unwrap());
        let key = SharePartitionKey {
            topic_id: topic.id,
            ..group.key.clone()
        };
        FetchTarget { key, partition }
    });
    for FetchTarget { key, partition } in &targets {
        let mut batch = BatchBuilder::new();
        batch.append(Timestamp(5), None, Some(b"v"));
        let (batch, epoch) = (batch.build().unwrap(), partition.leader_epoch());
        let appended = partition.append(batch, AppendOrigin::Client, epoch, Timestamp(5));
        appended.unwrap();
        let started = group.coordinator.initialize(key.clone(), 1, 0);
        started.await.unwrap();
    }
    group.open_session("a");
    let mut answered = Vec::new();
    for _ in 0..2 {
        let wait = Duration::from_secs(5);
        let fetched = group.fetch_from(&targets, "a", 10, wait).await;
        assert_eq!(fetched.len(), 1);
        answered.extend(fetched.iter().map(|(target, _)| *target));
    }
    answered.sort();
    assert_eq!(answered, [0, 1]);
}
