//! Consumers with fetch sessions see exactly what a request that lists all partitions would return at the same moment,
//! while records are appended and deleted, topics are deleted and created again, leaders change, and sessions are lost.

use ottla_metadata::record::ConfigRecord;
use ottla_protocol::ids::{ProducerEpoch, ProducerId, Sequence};
use ottla_protocol::record::EndTxnMarker;
use ottla_protocol::testing::{Random, seeds};

use super::*;

/// Number of seeds by default.
const SEEDS: u64 = 60;
const STEPS: u64 = 150;
const PARTITIONS: i32 = 3;
/// The last one has a delivery delay.
const TOPICS: [&str; 3] = ["a", "b", "delayed"];
const DELAY_MS: u64 = 50;
const CONSUMERS: usize = 3;

type Key = (String, Uuid, i32);

fn random_partition(random: &mut Random) -> (&'static str, i32) {
    let topic = random.one_of(&TOPICS);
    (topic, random.below(PARTITIONS as u64) as i32)
}

/// A client that keeps its session as Apache Kafka's does (`FetchSessionHandler`).
struct Consumer {
    version: i16,
    isolation: i8,
    session: i32,
    epoch: i32,
    /// The partitions that it wants, with the offsets.
    wanted: BTreeMap<Key, i64>,
    /// Those that the broker knows, with the offsets sent.
    sent: BTreeMap<Key, i64>,
    /// The partitions in the order in which the broker reads them.
    order: Vec<Key>,
    /// High watermark and log start offset in the last response for each partition.
    known: BTreeMap<Key, (i64, i64)>,
}

impl Consumer {
    fn new(version: i16, isolation: i8) -> Self {
        Self {
            version,
            isolation,
            session: 0,
            epoch: 0,
            wanted: BTreeMap::new(),
            sent: BTreeMap::new(),
            order: Vec::new(),
            known: BTreeMap::new(),
        }
    }

    fn topic(&self, (name_, id, index): &Key, offset: i64) -> FetchTopic {
        let topic = topic(*id, &[(*index, offset)]);
        topic.with_topic(name(name_))
    }

    fn request(&self, id: i32, epoch: i32, wanted: &[(&Key, i64)], max_bytes: i32) -> FetchRequest {
        let topics = wanted.iter().map(|(key, offset)| self.topic(key, *offset));
        request(id, epoch, topics.collect())
            .with_max_bytes(max_bytes)
            .with_isolation_level(self.isolation)
    }

    /// What a request without a session returns now.
    async fn truth(&self, cluster: &Cluster) -> BTreeMap<Key, Seen> {
        let all: Vec<_> = self
            .wanted
            .iter()
            .map(|(key, offset)| (key, *offset))
            .collect();
        let request = self.request(0, -1, &all, i32::MAX);
        seen(&cluster.fetch(self.version, &request).await)
    }

    async fn poll(&mut self, cluster: &Cluster, is_limited: bool) {
        let truth = self.truth(cluster).await;
        let is_full = self.epoch == 0;
        if is_full {
            self.sent.clear();
            self.known.clear();
            self.order.clear();
        }
        let changed: Vec<_> = (self.wanted.iter())
            .filter(|(key, offset)| self.sent.get(*key) != Some(offset))
            .map(|(key, offset)| (key, *offset))
            .collect();
        let forgotten = (self.sent.keys()).filter(|key| !self.wanted.contains_key(*key));
        let forgotten: Vec<_> = forgotten.cloned().collect();
        let max_bytes = if is_limited { 1 } else { i32::MAX };
        let request = self.request(self.session, self.epoch, &changed, max_bytes);
        let request = request.with_forgotten_topics_data(
            (forgotten.iter())
                .map(|(name_, id, index)| {
                    ForgottenTopic::default()
                        .with_topic(name(name_))
                        .with_topic_id(*id)
                        .with_partitions(vec![*index])
                })
                .collect(),
        );
        let added = changed.iter().map(|(key, _)| (*key).clone());
        let added: Vec<_> = added.filter(|key| !self.sent.contains_key(key)).collect();
        self.order.retain(|key| !forgotten.contains(key));
        self.order.extend(added);
        self.sent = self.wanted.clone();
        let fetched = cluster.fetch(self.version, &request).await;
        let response = &fetched.response;
        if response.error_code != 0 {
            assert_eq!(
                response.error_code,
                ResponseError::FetchSessionIdNotFound.code()
            );
            (self.session, self.epoch) = (0, 0);
            return;
        }
        assert_eq!(response.session_id == 0, self.wanted.is_empty() && !is_full);
        self.session = response.session_id;
        self.epoch = if self.session == 0 { 0 } else { self.epoch + 1 };
        let news = seen(&fetched);
        self.check(&truth, &news, is_limited);
        if is_full {
            // Partitions that do not exist come last.
            let topics = response.responses.iter();
            let keys = topics.flat_map(|topic| {
                let partitions = topic.partitions.iter();
                partitions.map(|partition| {
                    let index = partition.partition_index;
                    (topic.topic.to_string(), topic.topic_id, index)
                })
            });
            self.order = keys.collect();
        }
        let (full, empty): (Vec<Key>, Vec<Key>) = std::mem::take(&mut self.order)
            .into_iter()
            .partition(|key| !is_full && news.get(key).is_some_and(|(.., bytes)| *bytes > 0));
        self.order = [empty, full].concat();
    }

    /// Compare the response with what a request without a session returns.
    fn check(&mut self, truth: &BTreeMap<Key, Seen>, news: &BTreeMap<Key, Seen>, is_limited: bool) {
        assert!(news.keys().all(|key| self.wanted.contains_key(key)));
        let has_records = |key: &&Key| truth[*key].3 > 0;
        let first = self.order.iter().find(has_records).cloned();
        for (key, seen) in truth {
            let (error, high_watermark, log_start, bytes) = *seen;
            let is_served = !is_limited || first.as_ref() == Some(key);
            let expected = if is_served { bytes } else { 0 };
            match news.get(key) {
                Some((found, ..)) if error != 0 => assert_ne!(*found, 0, "{key:?}"),
                Some(found) if is_limited && expected > 0 => assert!(found.3 > 0, "{key:?}"),
                Some(found) => {
                    assert_eq!(*found, (0, high_watermark, log_start, expected), "{key:?}");
                }
                None => {
                    assert_eq!((error, expected), (0, 0), "{key:?}");
                    let known = self.known.get(key);
                    assert_eq!(known, Some(&(high_watermark, log_start)), "{key:?}");
                }
            }
        }
        let known = news
            .iter()
            .map(|(key, seen)| (key.clone(), (seen.1, seen.2)));
        self.known.extend(known);
    }
}

struct Simulation {
    random: Random,
    cluster: Cluster,
    consumers: Vec<Consumer>,
    /// The producer with an open transaction, and its next sequence number, by partition.
    open: BTreeMap<(&'static str, i32), (ProducerId, i32)>,
    producers: i64,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let cluster = Cluster::new(&[]);
        let consumers = (0..CONSUMERS).map(|_| {
            let version = [IDS, NAMES][random.index(2)];
            Consumer::new(version, random.index(2) as i8)
        });
        let consumers = consumers.collect();
        let mut simulation = Self {
            random,
            cluster,
            consumers,
            open: BTreeMap::new(),
            producers: 0,
        };
        let delay = ConfigRecord {
            resource_type: 2,
            resource_name: "delayed".to_owned(),
            name: "ottla.delivery.delay.ms".to_owned(),
            value: Some(DELAY_MS.to_string()),
        };
        simulation.cluster.publish(&[delay.into()]);
        for topic in TOPICS {
            simulation.cluster.create(topic, PARTITIONS);
        }
        simulation
    }

    async fn run(&mut self) {
        for _ in 0..STEPS {
            for _ in 0..self.random.index(4) {
                self.change();
            }
            let at = self.random.index(CONSUMERS);
            self.move_on(at);
            let is_limited = self.random.chance(30);
            self.consumers[at].poll(&self.cluster, is_limited).await;
        }
        self.drain().await;
    }

    /// Something happens at the broker.
    fn change(&mut self) {
        let (topic, index) = random_partition(&mut self.random);
        let cluster = &mut self.cluster;
        match self.random.index(20) {
            0 => {
                cluster.delete(topic);
                self.open.retain(|(open, _), _| *open != topic);
                cluster.create(topic, PARTITIONS);
            }
            1 => cluster.elect(topic, index, 2),
            2 | 3 => cluster.elect(topic, index, 1),
            4 => {
                let at = self.random.index(CONSUMERS);
                (cluster.broker.fetch_sessions()).remove(self.consumers[at].session);
            }
            5 | 6 => {
                if let Some(partition) = cluster.partition(topic, index) {
                    let end = partition.offsets().last_stable.0;
                    let to = Offset(self.random.below_i64(end + 1));
                    let epoch = partition.leader_epoch();
                    cluster
                        .broker
                        .partitions()
                        .delete_records(&[(partition, to, epoch)]);
                }
            }
            7 | 8 => (cluster.clock).advance(Duration::from_millis(self.random.below(60))),
            9..=11 => self.write_transaction(topic, index),
            _ => cluster.append_batch(topic, index, stamped(topic, cluster.clock.now())),
        }
    }

    /// Begin, continue or end a transaction.
    fn write_transaction(&mut self, topic: &'static str, index: i32) {
        if self.cluster.partition(topic, index).is_none() {
            return;
        }
        let open = self.open.get(&(topic, index)).copied();
        if let Some((id, _)) = open
            && self.random.chance(50)
        {
            let marker = EndTxnMarker {
                committed: self.random.chance(50),
                coordinator_epoch: 0,
            };
            let end = marker.batch(id, ProducerEpoch(0), self.cluster.clock.now());
            let origin = AppendOrigin::Coordinator;
            (self.cluster).append_valid(topic, index, end.unwrap(), origin);
            self.open.remove(&(topic, index));
            return;
        }
        let (id, sequence) = open.unwrap_or_else(|| {
            self.producers += 1;
            (ProducerId(self.producers), 0)
        });
        let batch = stamped(topic, self.cluster.clock.now()).transactional();
        let batch = batch.producer(id, ProducerEpoch(0), Sequence(sequence));
        self.cluster.append_batch(topic, index, batch);
        self.open.insert((topic, index), (id, sequence + 1));
    }

    /// A consumer takes in other partitions, and moves to other offsets.
    fn move_on(&mut self, at: usize) {
        let consumer = &mut self.consumers[at];
        let image = &self.cluster.image;
        if self.random.chance(30) {
            let exists = |id: Uuid| id.is_nil() || image.topics.get(TopicId(id)).is_some();
            consumer.wanted.retain(|(_, id, _), _| exists(*id));
        }
        for _ in 0..self.random.index(4) {
            let (topic, index) = random_partition(&mut self.random);
            let id = image.topics.by_name(topic).unwrap().id().0;
            let key = match consumer.version {
                IDS => (String::new(), id, index),
                _ => (topic.to_owned(), Uuid::nil(), index),
            };
            match self.random.index(4) {
                0 => _ = consumer.wanted.remove(&key),
                _ => {
                    let partition = self.cluster.partition(topic, index);
                    let offsets = partition.map(|partition| partition.offsets());
                    let (start, end) = offsets.map_or((0, 0), |offsets| {
                        (offsets.log_start.0, offsets.high_watermark.0)
                    });
                    let offset = match self.random.index(3) {
                        0 => start,
                        1 => end,
                        _ => start + self.random.below_i64(end - start + 1),
                    };
                    consumer.wanted.insert(key, offset);
                }
            }
        }
    }

    /// When nothing changes any more, sessions read nothing.
    async fn drain(&mut self) {
        self.cluster.clock.advance(Duration::from_secs(10));
        for topic in TOPICS {
            (0..PARTITIONS).for_each(|index| self.cluster.elect(topic, index, 1));
        }
        for consumer in &mut self.consumers {
            let image = &self.cluster.image;
            consumer.wanted.clear();
            for topic in TOPICS {
                let id = image.topics.by_name(topic).unwrap().id().0;
                for index in 0..PARTITIONS {
                    let key = match consumer.version {
                        IDS => (String::new(), id, index),
                        _ => (topic.to_owned(), Uuid::nil(), index),
                    };
                    let partition = self.cluster.partition(topic, index).unwrap();
                    consumer
                        .wanted
                        .insert(key, partition.offsets().high_watermark.0);
                }
            }
            for _ in 0..4 {
                consumer.poll(&self.cluster, false).await;
            }
            assert_eq!(self.cluster.marked(consumer.session, consumer.epoch), 0);
        }
    }
}

/// A batch with the broker's timestamp in the topic with a delay.
fn stamped(topic: &str, now: ottla_protocol::ids::Timestamp) -> BatchBuilder {
    match topic {
        "delayed" => BatchBuilder::new().log_append_time(now),
        _ => BatchBuilder::new(),
    }
}

#[tokio::test]
async fn sessions_return_what_full_requests_return() {
    for seed in seeds(SEEDS) {
        Simulation::new(seed).run().await;
    }
}
