use std::cell::Cell;
use std::collections::BTreeMap;

use ottla_controller::testing::service;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::record::{
    MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use ottla_node::broker::testing::{NOW, broker_with};
use ottla_partition::Partition;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, Offset, PartitionIndex};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::TopicName;
use ottla_protocol::messages::fetch_request::{FetchPartition, ForgottenTopic};
use ottla_protocol::record::{BatchBuilder, ValidBatch};
use ottla_runtime::clock::{Clock, ManualClock};
use ottla_storage::append::AppendOrigin;
use uuid::Uuid;

use super::*;
use crate::testing::{connection, context};

mod min_bytes;
mod simulation;

thread_local! {
    pub(super) static PARTITION_READS: Cell<usize> = const { Cell::new(0) };
}

/// A version with topic ids.
const IDS: i16 = 17;
/// A version with topic names.
const NAMES: i16 = 12;

/// A broker whose topics are created and deleted by the test.
struct Cluster {
    broker: Broker,
    clock: Arc<ManualClock>,
    image: Arc<MetadataImage>,
}

/// What a response has for a partition: error code, high watermark, log start offset, and number of record bytes.
type Seen = (i16, i64, i64, u32);

impl Cluster {
    fn new(settings: &[(&str, &str)]) -> Self {
        let clock = Arc::new(ManualClock::new(NOW));
        Self {
            broker: broker_with(service(settings), Arc::clone(&clock) as _),
            clock,
            image: Arc::default(),
        }
    }

    fn publish(&mut self, records: &[MetadataRecord]) {
        let mut delta = MetadataDelta::new(Arc::clone(&self.image));
        (records.iter()).for_each(|record| delta.replay(record).unwrap());
        self.image = Arc::new(delta.image().clone());
        self.broker.partitions().publish(&delta, &self.image);
    }

    fn create(&mut self, name: &str, partitions: i32) -> Uuid {
        let topic_id = TopicId(Uuid::new_v4());
        let name = name.to_owned();
        let mut records = vec![TopicRecord { name, topic_id }.into()];
        records.extend((0..partitions).map(|index| {
            let record = PartitionRecord {
                topic_id,
                replicas: vec![BrokerId(1), BrokerId(2)],
                isr: vec![BrokerId(1)],
                leader: BrokerId(1),
                partition_id: PartitionIndex(index),
                ..Default::default()
            };
            MetadataRecord::from(record)
        }));
        self.publish(&records);
        topic_id.0
    }

    fn delete(&mut self, name: &str) {
        let topic_id = self.image.topics.by_name(name).unwrap().id();
        self.publish(&[RemoveTopicRecord { topic_id }.into()]);
    }

    fn elect(&mut self, name: &str, index: i32, leader: i32) {
        let change = PartitionChangeRecord {
            topic_id: self.image.topics.by_name(name).unwrap().id(),
            partition_id: PartitionIndex(index),
            leader: BrokerId(leader),
            ..Default::default()
        };
        self.publish(&[change.into()]);
    }

    fn partition(&self, name: &str, index: i32) -> Option<Arc<Partition>> {
        let topic = self.broker.partitions().topic(name)?;
        topic.partition(PartitionIndex(index)).ok().cloned()
    }

    fn append(&self, name: &str, index: i32) {
        self.append_batch(name, index, BatchBuilder::new());
    }

    fn append_batch(&self, name: &str, index: i32, mut batch: BatchBuilder) {
        batch.append(self.clock.now(), None, Some(b"v"));
        self.append_valid(name, index, batch.build().unwrap(), AppendOrigin::Client);
    }

    fn append_valid(&self, name: &str, index: i32, batch: ValidBatch, origin: AppendOrigin) {
        if let Some(partition) = self.partition(name, index) {
            let epoch = partition.leader_epoch();
            (partition.append(batch, origin, epoch, self.clock.now())).unwrap();
        }
    }

    async fn fetch(&self, version: i16, request: &FetchRequest) -> Fetched {
        let connection = connection("PLAINTEXT", "192.0.2.1:9092");
        let context = context(&connection, API.name);
        let fetched = super::fetch(&self.broker, &context, version, &mut request.clone()).await;
        fetched.unwrap()
    }

    /// The partitions in the response to the next request of a session, which must have no error.
    async fn next(&self, id: i32, epoch: i32, topics: Vec<FetchTopic>) -> Vec<(i32, Seen)> {
        let fetched = self.fetch(IDS, &request(id, epoch, topics)).await;
        assert_eq!(fetched.response.error_code, 0);
        assert_eq!(fetched.response.session_id, id);
        let seen = seen(&fetched).into_iter();
        seen.map(|((_, _, index), seen)| (index, seen)).collect()
    }

    /// How many partitions a session reads before its request with this epoch.
    fn marked(&self, id: i32, epoch: i32) -> usize {
        let session = self.broker.fetch_sessions().get(id).unwrap();
        session.marked(epoch, |_| None).partitions.len()
    }
}

fn request(session_id: i32, session_epoch: i32, topics: Vec<FetchTopic>) -> FetchRequest {
    FetchRequest::default()
        .with_session_id(session_id)
        .with_session_epoch(session_epoch)
        .with_topics(topics)
        .with_min_bytes(1)
}

fn name(name: &str) -> TopicName {
    StrBytes::from_string(name.to_owned()).into()
}

/// A topic, with the partitions to fetch and their offsets.
fn topic(id: Uuid, partitions: &[(i32, i64)]) -> FetchTopic {
    let partitions = partitions.iter().map(|(index, offset)| {
        FetchPartition::default()
            .with_partition(*index)
            .with_fetch_offset(*offset)
            .with_current_leader_epoch(-1)
            .with_last_fetched_epoch(-1)
            .with_partition_max_bytes(1 << 20)
    });
    FetchTopic::default()
        .with_topic_id(id)
        .with_partitions(partitions.collect())
}

/// The partitions of a response, by topic name, topic id and index.
fn seen(fetched: &Fetched) -> BTreeMap<(String, Uuid, i32), Seen> {
    let topics = fetched.response.responses.iter();
    let partitions = topics.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(move |partition| (topic, partition))
    });
    let seen = partitions.zip(&fetched.records);
    seen.map(|((topic, partition), records)| {
        let key = (
            topic.topic.to_string(),
            topic.topic_id,
            partition.partition_index,
        );
        let seen = (
            partition.error_code,
            partition.high_watermark,
            partition.log_start_offset,
            records.len,
        );
        (key, seen)
    })
    .collect()
}

/// The error code of a request in a session.
async fn error(cluster: &Cluster, version: i16, request: &FetchRequest) -> i16 {
    let fetched = cluster.fetch(version, request).await;
    assert!(fetched.response.responses.is_empty());
    fetched.response.error_code
}

#[tokio::test]
async fn a_session_returns_only_news_and_reads_only_marked_partitions() {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create("t", 100);
    let all: Vec<_> = (0..100).map(|index| (index, 0)).collect();
    let begun = cluster
        .fetch(IDS, &request(0, 0, vec![topic(id, &all)]))
        .await;
    let session = begun.response.session_id;
    assert!(session > 0);
    assert_eq!(begun.records.len(), 100);
    assert_eq!(cluster.next(session, 1, vec![]).await, []);
    assert_eq!(cluster.next(session, 2, vec![]).await, []);
    assert_eq!(cluster.marked(session, 3), 0);

    cluster.append("t", 7);
    assert_eq!(cluster.marked(session, 3), 1);
    let [(7, (0, 1, 0, bytes))] = cluster.next(session, 3, vec![]).await[..] else {
        panic!("one partition has records");
    };
    assert!(bytes > 0);
    // The client has not moved on, so it gets the record again.
    assert_eq!(
        cluster.next(session, 4, vec![]).await,
        [(7, (0, 1, 0, bytes))]
    );
    assert_eq!(
        cluster.next(session, 5, vec![topic(id, &[(7, 1)])]).await,
        []
    );
    assert_eq!(cluster.next(session, 6, vec![]).await, []);
    assert_eq!(cluster.marked(session, 7), 0);

    // A deleted record changes the log start offset, which is news even without records.
    let partition = cluster.partition("t", 7).unwrap();
    let epoch = partition.leader_epoch();
    let deleted = (cluster.broker.partitions()).delete_records(&[(partition, Offset(1), epoch)]);
    assert_eq!(*deleted[0].as_ref().unwrap(), Offset(1));
    assert_eq!(cluster.next(session, 7, vec![]).await, [(7, (0, 1, 1, 0))]);

    // Followers serve consumers, too, so another leader is no news.
    cluster.elect("t", 7, 2);
    assert_eq!(cluster.next(session, 8, vec![]).await, []);
    cluster.elect("t", 7, 1);
    assert_eq!(cluster.next(session, 9, vec![]).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_session_waits_for_min_bytes_over_several_appends() {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create("t", 1);
    let begin = request(0, 0, vec![topic(id, &[(0, 0)])]);
    let session = cluster.fetch(IDS, &begin).await.response.session_id;
    assert_eq!(cluster.next(session, 1, vec![]).await, []);
    let patient = request(session, 2, vec![])
        .with_min_bytes(300)
        .with_max_wait_ms(60_000);
    let start = tokio::time::Instant::now();
    let appends = async {
        for _ in 0..6 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            cluster.append("t", 0);
        }
    };
    let (fetched, ()) = tokio::join!(cluster.fetch(IDS, &patient), appends);
    assert!(fetched.records[0].len >= 300);
    assert!(start.elapsed() < Duration::from_secs(10));
}

#[tokio::test]
async fn epochs_and_ids_are_checked() {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create("t", 1);
    let wanted = || vec![topic(id, &[(0, 0)])];
    let missing = ResponseError::FetchSessionIdNotFound.code();
    assert_eq!(
        error(&cluster, IDS, &request(0, 1, wanted())).await,
        missing
    );
    assert_eq!(
        error(&cluster, IDS, &request(5, 1, wanted())).await,
        missing
    );
    assert_eq!(
        error(&cluster, IDS, &request(-5, -7, wanted())).await,
        missing
    );
    let begun = cluster.fetch(IDS, &request(5, 0, wanted())).await;
    let session = begun.response.session_id;
    let invalid = ResponseError::InvalidFetchSessionEpoch.code();
    assert_eq!(
        error(&cluster, IDS, &request(session, 2, vec![])).await,
        invalid
    );
    let names = ResponseError::FetchSessionTopicIdError.code();
    assert_eq!(
        error(&cluster, NAMES, &request(session, 1, vec![])).await,
        names
    );
    assert_eq!(cluster.next(session, 1, vec![]).await, []);
    assert_eq!(
        error(&cluster, IDS, &request(session, 1, vec![])).await,
        invalid
    );

    // A full request ends the session that it names.
    let closed = cluster.fetch(IDS, &request(session, -1, wanted())).await;
    assert_eq!((closed.response.session_id, closed.records.len()), (0, 1));
    assert_eq!(
        error(&cluster, IDS, &request(session, 2, vec![])).await,
        missing
    );
    let begun = cluster.fetch(IDS, &request(0, 0, wanted())).await;
    let again = cluster
        .fetch(IDS, &request(begun.response.session_id, 0, wanted()))
        .await;
    assert_ne!(again.response.session_id, begun.response.session_id);
    assert!(
        cluster
            .broker
            .fetch_sessions()
            .get(begun.response.session_id)
            .is_none()
    );
}

#[tokio::test]
async fn a_session_ends_when_all_its_partitions_are_forgotten() {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create("t", 2);
    let begun = cluster
        .fetch(IDS, &request(0, 0, vec![topic(id, &[(0, 0), (1, 0)])]))
        .await;
    let session = begun.response.session_id;
    let forget = |epoch, index| {
        let topic = ForgottenTopic::default()
            .with_topic_id(id)
            .with_partitions(vec![index, 5]);
        request(session, epoch, vec![]).with_forgotten_topics_data(vec![topic])
    };
    let one_left = cluster.fetch(IDS, &forget(1, 0)).await;
    assert_eq!(one_left.response.session_id, session);
    cluster.append("t", 0);
    assert_eq!(cluster.next(session, 2, vec![]).await, []);
    let none_left = cluster.fetch(IDS, &forget(3, 1)).await;
    assert_eq!(
        (none_left.response.session_id, none_left.response.error_code),
        (0, 0)
    );
    assert!(cluster.broker.fetch_sessions().get(session).is_none());
}

#[tokio::test]
async fn a_deleted_topic_is_not_confused_with_a_new_one_of_its_name() {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create("t", 2);
    let begun = cluster
        .fetch(IDS, &request(0, 0, vec![topic(id, &[(0, 0), (1, 0)])]))
        .await;
    let session = begun.response.session_id;
    let named = topic(Uuid::nil(), &[(0, 0)]).with_topic(name("t"));
    let by_name = cluster
        .fetch(NAMES, &request(0, 0, vec![named]))
        .await
        .response
        .session_id;
    for epoch in [1, 2] {
        assert_eq!(cluster.next(session, epoch, vec![]).await, []);
    }
    let (unknown, other) = (
        ResponseError::UnknownTopicOrPartition.code(),
        ResponseError::InconsistentTopicId.code(),
    );
    let all = vec![topic(id, &[(0, 0), (1, 0)])];
    let late = cluster.fetch(IDS, &request(0, 0, all)).await;
    let late = late.response.session_id;
    cluster.delete("t");
    let gone = (unknown, -1, -1, 0);
    let seen = cluster.next(session, 3, vec![]).await;
    assert_eq!(seen, [(0, gone), (1, gone)]);
    assert_eq!(cluster.next(late, 1, vec![]).await, seen);
    // The id means nothing for a partition that comes now.
    let unknown_id = (ResponseError::UnknownTopicId.code(), -1, -1, 0);
    let seen = cluster.next(late, 2, vec![topic(id, &[(2, 0)])]).await;
    assert_eq!(seen, [(0, gone), (1, gone), (2, unknown_id)]);
    cluster.create("t", 1);
    cluster.append("t", 0);
    let seen = cluster.next(session, 4, vec![]).await;
    assert_eq!(seen, [(0, (other, -1, -1, 0)), (1, gone)]);

    let next = cluster.fetch(NAMES, &request(by_name, 1, vec![])).await;
    assert_eq!(next.response.responses[0].partitions[0].high_watermark, 1);
    assert!(next.records[0].len > 0);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_request_notices_partitions_that_were_not_marked() {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create("t", 3);
    let wanted = topic(id, &[(0, 0), (1, 0), (2, 0), (9, 0)]);
    let begun = cluster.fetch(IDS, &request(0, 0, vec![wanted])).await;
    let session = begun.response.session_id;
    let patient = |epoch| request(session, epoch, vec![]).with_max_wait_ms(60_000);
    // The partition that does not exist does not keep the others from waiting.
    let unknown = (ResponseError::UnknownTopicOrPartition.code(), -1, -1, 0);
    for epoch in [1, 2] {
        let start = tokio::time::Instant::now();
        let fetched = cluster.fetch(IDS, &patient(epoch)).await;
        assert_eq!(seen(&fetched).into_values().collect::<Vec<_>>(), [unknown]);
        assert_eq!(start.elapsed().as_secs(), 60);
    }
    assert_eq!(cluster.marked(session, 3), 1);
    let start = tokio::time::Instant::now();
    let request = patient(3);
    let append = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.append("t", 1);
    };
    let (fetched, ()) = tokio::join!(cluster.fetch(IDS, &request), append);
    assert_eq!(start.elapsed().as_secs(), 1);
    let seen = seen(&fetched);
    assert_eq!(seen.len(), 2);
    assert!(seen[&(String::new(), id, 1)].3 > 0);
}

#[tokio::test]
async fn without_slots_every_request_is_a_full_one() {
    let mut cluster = Cluster::new(&[("max.incremental.fetch.session.cache.slots", "0")]);
    let id = cluster.create("t", 1);
    let fetched = cluster
        .fetch(IDS, &request(0, 0, vec![topic(id, &[(0, 0)])]))
        .await;
    assert_eq!((fetched.response.session_id, fetched.records.len()), (0, 1));
}

#[tokio::test]
async fn a_session_checks_the_permissions_of_whoever_continues_it() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = [
        ("authorizer.class.name", class),
        ("super.users", "User:alice"),
    ];
    let mut cluster = Cluster::new(&settings);
    let id = cluster.create("t", 2);
    let fetch = async |user: &str, id, epoch, topics| {
        let mut connection = connection("PLAINTEXT", "192.0.2.1:9092");
        connection.principal = ottla_security::Principal::user(user);
        let context = context(&connection, API.name);
        let mut request = request(id, epoch, topics);
        let fetched = super::fetch(&cluster.broker, &context, IDS, &mut request);
        let fetched = fetched.await.unwrap();
        let errors = seen(&fetched).into_values().map(|(error, ..)| error);
        (fetched.response.session_id, errors.collect::<Vec<_>>())
    };
    let denied = ResponseError::TopicAuthorizationFailed.code();
    let (session, errors) = fetch("alice", 0, 0, vec![topic(id, &[(0, 0), (1, 0)])]).await;
    assert_eq!(errors, [0, 0]);
    for epoch in [1, 2, 3] {
        assert!(fetch("alice", session, epoch, vec![]).await.1.is_empty());
    }
    assert_eq!(fetch("bob", session, 4, vec![]).await.1, [denied, denied]);
    assert_eq!(fetch("alice", session, 5, vec![]).await.1, [0, 0]);
    assert!(fetch("alice", session, 6, vec![]).await.1.is_empty());
}
