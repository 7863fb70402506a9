//! Retention on one broker, whose clock moves a second between two checks.

use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::record::BatchBuilder;
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::fs::{Source, write_atomically};

use super::*;
use crate::config::mirror_topic::SOURCE;
use crate::metadata::incarnation;
use crate::metadata::record::{PartitionChangeRecord, RegisterBrokerRecord};
use crate::partition::{Isolation, Partition};

const SECOND: i64 = 1000;
const RETENTION: i64 = 100 * SECOND;
const GRACE: i64 = RETENTION / 10;
const MODE: &str = "ottla.retention.mode";

struct Node {
    fs: Arc<dyn Fs>,
    clock: Arc<ManualClock>,
    image: MetadataImage,
    manager: PartitionManager,
}

impl Node {
    fn new(configs: &[(&str, &str)]) -> Self {
        let mut records = topic("t", 100).to_vec();
        let configs = [("retention.ms", "100000")].iter().chain(configs);
        records
            .extend(configs.map(|(name, value)| config(ConfigResource::topic("t"), name, value)));
        let image = delta(&MetadataImage::default(), &records).image().clone();
        let clock = Arc::new(ManualClock::new(Timestamp(100 * RETENTION)));
        Self::start(Arc::new(CrashFs::default()), clock, image)
    }

    fn with_grace(configs: &[(&str, &str)]) -> Self {
        Self::new(&[&[(MODE, "grace")], configs].concat())
    }

    fn start(fs: Arc<dyn Fs>, clock: Arc<ManualClock>, image: MetadataImage) -> Self {
        let settings = [
            ("log.retention.check.interval.ms", "1000"),
            ("ottla.journal.bytes", "0"),
        ];
        let config = Arc::new(BrokerConfig::with_overrides(settings).unwrap());
        let telemetry = Arc::new(Telemetry::new(&config, clock.clone()));
        let dirs = vec![LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap()];
        let manager = PartitionManager::open(
            config,
            clock.clone(),
            telemetry,
            Arc::clone(&fs),
            dirs,
            vec![],
            &image,
        )
        .unwrap();
        manager.load();
        Self {
            fs,
            clock,
            image,
            manager,
        }
    }

    /// Start again after a shutdown in this broker epoch. Only -1 is that of the retention checkpoint.
    fn restart(self, epoch: i64) -> Self {
        self.manager.logs().close(epoch).unwrap();
        drop(self.manager);
        Self::start(self.fs, self.clock, self.image)
    }

    fn publish(&mut self, records: &[MetadataRecord]) {
        let delta = delta(&self.image, records);
        self.image = delta.image().clone();
        self.manager.publish(&delta, &Arc::new(self.image.clone()));
    }

    fn set(&mut self, name: &str, value: Option<&str>) {
        let record = ConfigRecord {
            resource_type: ConfigResourceType::TOPIC.0,
            resource_name: "t".to_owned(),
            name: name.to_owned(),
            value: value.map(str::to_owned),
        };
        self.publish(&[record.into()]);
    }

    fn partition(&self) -> Arc<Partition> {
        Arc::clone(
            self.manager
                .topic("t")
                .unwrap()
                .partitions()
                .next()
                .unwrap(),
        )
    }

    /// Write one record of this age and size.
    fn write(&self, age_ms: i64, size: usize) {
        let now = self.clock.now();
        let mut batch = BatchBuilder::new();
        batch.append(Timestamp(now.0 - age_ms), Some(b"k"), Some(&vec![0; size]));
        self.partition()
            .produce(batch.build().unwrap(), None, false, now)
            .unwrap();
    }

    fn check(&self) {
        self.clock.advance(Duration::from_secs(1));
        self.manager.apply_retention();
    }

    fn idle(&self, seconds: i64) {
        (0..seconds).for_each(|_| self.check());
    }

    /// Write a record each second.
    fn trickle(&self, seconds: i64) {
        for _ in 0..seconds {
            self.write(0, 10);
            self.check();
        }
    }

    fn ask(&self) -> Offset {
        self.partition().offer_earliest_offset(self.clock.now())
    }

    /// The log start offset and the earliest offset.
    fn offsets(&self) -> (i64, i64) {
        let reader = self.partition().shared_reader();
        (reader.log_start_offset().0, reader.earliest_offset().0)
    }

    fn can_read(&self, offset: Offset) -> bool {
        (self.partition())
            .read(offset, Isolation::ReadUncommitted, 1, true, Source::Disk)
            .is_ok()
    }
}

/// A segment as Apache Kafka would have it.
#[derive(Clone, Copy, Debug)]
struct KafkaSegment {
    base: i64,
    size: i64,
    first: i64,
    newest: i64,
}

#[test]
fn the_default_rolls_and_deletes_as_apache_kafka_does() {
    const SEGMENT_MS: i64 = 40 * SECOND;
    const SEGMENT_BYTES: i64 = 1 << 20;
    for seed in seeds(8) {
        let mut random = Random(seed);
        let mut node = Node::new(&[("segment.ms", "40000"), ("segment.bytes", "1048576")]);
        let (mut segments, mut start, mut end) = (Vec::<KafkaSegment>::new(), 0, 0);
        let (mut ms, mut bytes) = (RETENTION, -1);
        for step in 0..300 {
            match random.below(20) {
                0 => {
                    ms = [-1, 5 * SECOND, RETENTION][random.index(3)];
                    node.set("retention.ms", Some(&ms.to_string()));
                }
                1 => {
                    bytes = [-1, -1, 0, 1_500_000][random.index(4)];
                    node.set("retention.bytes", Some(&bytes.to_string()));
                }
                2 => {
                    start = end.min(start + random.below_i64(20));
                    let trim = [(
                        node.partition(),
                        Offset(start),
                        node.partition().leader_epoch(),
                    )];
                    node.manager.delete_records(&trim).remove(0).unwrap();
                }
                3 => node = node.restart(-1),
                4..8 => node.clock.advance(Duration::from_secs(random.below(40))),
                8..17 => {
                    let age = [0, 0, 3 * RETENTION, 50 * SECOND, -30 * SECOND][random.index(5)];
                    let before = node.partition().reader().size();
                    node.write(age, [10, 10, 300_000][random.index(3)]);
                    let size = (node.partition().reader().size() - before) as i64;
                    let at = node.clock.now().0 - age;
                    match segments.last_mut() {
                        Some(it)
                            if it.size + size <= SEGMENT_BYTES && at - it.first <= SEGMENT_MS =>
                        {
                            (it.size, it.newest) = (it.size + size, it.newest.max(at));
                        }
                        _ => segments.push(KafkaSegment {
                            base: end,
                            size,
                            first: at,
                            newest: at,
                        }),
                    }
                    end += 1;
                }
                _ => {
                    node.check();
                    let now = node.clock.now().0;
                    while segments.get(1).is_some_and(|next| next.base <= start) {
                        segments.remove(0);
                    }
                    let rest =
                        |all: &[KafkaSegment]| all[1..].iter().map(|it| it.size).sum::<i64>();
                    while bytes >= 0 && !segments.is_empty() && rest(&segments) >= bytes {
                        segments.remove(0);
                    }
                    while ms >= 0 && segments.first().is_some_and(|it| now - it.newest > ms) {
                        segments.remove(0);
                    }
                    start = start.max(segments.first().map_or(end, |it| it.base));
                }
            }
            let active = node.partition().reader().first_and_active_base().1.0;
            assert_eq!(
                (node.offsets(), node.ask().0, active),
                (
                    (start, start),
                    start,
                    segments.last().map_or(end, |it| it.base)
                ),
                "seed {seed}, step {step}"
            );
        }
        let file = Path::new("/data/ottla.retention-checkpoint");
        assert_eq!(node.fs.stat(file).unwrap(), None);
    }
}

#[test]
fn the_cleaner_deletes_expired_segments_of_compacted_topics_only() {
    for (policy, start) in [("compact,delete", 1), ("compact", 0), ("delete", 0)] {
        let node = Node::new(&[("cleanup.policy", policy)]);
        node.write(2 * RETENTION, 10);
        node.manager.apply_retention_to_compacted();
        assert_eq!(node.offsets(), (start, start), "{policy}");
    }
}

#[test]
fn expired_records_go_within_the_time_that_was_told() {
    for (writes, segment_ms) in [(false, "500000"), (true, "500000"), (true, "60000")] {
        let node = Node::new(&[("segment.ms", segment_ms)]);
        let told = || node.partition().expired_records(node.clock.now()).unwrap();
        node.trickle(100);
        assert_eq!(told(), None);
        node.trickle(20);
        let told = told().unwrap();
        assert_eq!(
            told.at_most_ms == Some(told.if_idle_ms),
            segment_ms == "60000"
        );
        let (ms, wait): (_, fn(&Node, i64)) = match writes {
            true => (told.at_most_ms.unwrap(), Node::trickle),
            false => (told.if_idle_ms, Node::idle),
        };
        wait(&node, ms / SECOND - 1);
        assert_eq!(node.offsets(), (0, 0));
        wait(&node, 1);
        assert!(node.offsets().0 > 20);
    }
}

#[test]
fn records_that_grace_has_hidden_are_seen_at_once_in_another_mode() {
    for restarts in [false, true] {
        let mut node = Node::with_grace(&[]);
        node.trickle(105);
        assert_eq!(node.offsets(), (0, 5));
        if restarts {
            // As after an upgrade, the checkpoint is from a time when the topic had this mode.
            let kafka = config(ConfigResource::topic("t"), MODE, "kafka");
            node.image = delta(&node.image, &[kafka]).image().clone();
            node = node.restart(-1);
        } else {
            node.set(MODE, None);
        }
        assert_eq!((node.offsets(), node.ask()), ((0, 0), Offset(0)));
        node.check();
        assert_eq!(node.offsets(), (0, 0));
    }
}

#[test]
fn an_earliest_offset_is_exact_and_stays_readable_and_its_bytes_go_soon() {
    for seed in seeds(6) {
        let mut random = Random(seed);
        let is_compacted = seed % 3 == 2;
        let mut node = Node::with_grace(&[(
            "cleanup.policy",
            if is_compacted {
                "compact,delete"
            } else {
                "delete"
            },
        )]);
        let (mut written, mut told, mut is_busy) = (Vec::new(), Vec::new(), true);
        for _ in 0..400 {
            is_busy ^= random.chance(1);
            if is_busy && random.chance(70) {
                written.push(node.clock.now().0);
                node.write(0, 10);
            }
            node.check();
            if random.chance(5) {
                node = node.restart(-1);
            }
            let now = node.clock.now().0;
            let first_within = |ms: i64| written.partition_point(|at| now - at > ms) as i64;
            let earliest = node.ask();
            assert_eq!(earliest.0, first_within(RETENTION), "seed {seed}");
            let reader = node.partition().shared_reader();
            let found = reader
                .offset_for_timestamp(Timestamp(0), Offset(i64::MAX))
                .unwrap();
            assert_eq!(
                found.map_or(reader.log_end_offset(), |it| it.offset),
                earliest,
                "seed {seed}"
            );
            // The same answer is given until the next check.
            told.push((now + SECOND, earliest));
            told.retain(|(at, _)| now - at <= GRACE);
            assert!(node.can_read(told[0].1), "seed {seed}");
            let stored = if is_compacted {
                reader.log_start_offset()
            } else {
                reader.first_and_active_base().0
            };
            assert!(
                stored.0 >= first_within(RETENTION + RETENTION / 10 + GRACE + 3 * SECOND),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn records_that_arrive_expired_stay_only_if_a_reader_was_sent_to_them() {
    let node = Node::with_grace(&[]);
    node.write(5 * RETENTION, 10);
    node.check();
    assert_eq!(node.offsets(), (1, 1));
    node.write(5 * RETENTION, 10);
    assert_eq!(node.ask(), Offset(1));
    node.idle(5);
    let node = node.restart(-1);
    node.idle(5);
    assert_eq!(node.offsets(), (1, 2));
    node.check();
    assert_eq!(
        (node.offsets(), node.partition().reader().size()),
        ((2, 2), 0)
    );
}

#[test]
fn an_answer_outlives_a_restart_before_the_next_check() {
    let node = Node::with_grace(&[]);
    node.write(5 * RETENTION, 10);
    assert_eq!(node.ask(), Offset(0));
    node.manager.checkpoint();
    let node = node.restart(-1);
    node.idle(5);
    assert_eq!(node.offsets(), (0, 1));
}

#[test]
fn adding_the_policy_delete_is_no_purge() {
    let mut node = Node::with_grace(&[("cleanup.policy", "compact")]);
    node.write(5 * RETENTION, 10);
    node.check();
    assert_eq!(node.ask(), Offset(0));
    node.set("cleanup.policy", Some("compact,delete"));
    node.check();
    assert_eq!(node.offsets(), (0, 1));
}

#[test]
fn the_other_modes_delete_each_batch_or_whole_segments() {
    for (mode, start) in [("strict", 50), ("kafka", 0)] {
        let node = Node::new(&[(MODE, mode)]);
        node.trickle(150);
        assert_eq!(
            (node.offsets(), node.ask().0),
            ((start, start), start),
            "{mode}"
        );
        node.idle(100);
        assert_eq!(
            (node.offsets(), node.partition().reader().size()),
            ((150, 150), 0),
            "{mode}"
        );
    }
}

#[test]
fn retention_by_size_deletes_what_kafka_deletes() {
    // The slow start gives the log small segments.
    for slow_seconds in [0, 30] {
        let [ours, kafka] = ["grace", "kafka"].map(|mode| {
            let node = Node::new(&[
                (MODE, mode),
                ("retention.bytes", "500000"),
                ("segment.bytes", "1048576"),
            ]);
            node.trickle(slow_seconds);
            let starts = (0..40).map(|_| {
                node.write(0, 100_000);
                node.ask();
                node.check();
                node.offsets()
            });
            starts.collect::<Vec<_>>()
        });
        assert_eq!(ours, kafka);
        assert_eq!(ours.last().unwrap().0, slow_seconds + 30);
    }
}

#[test]
fn a_lowered_retention_purges_at_once_also_over_a_restart() {
    for restarts in [false, true] {
        let mut node = Node::with_grace(&[]);
        node.trickle(8);
        node.set("retention.ms", Some("2000"));
        if restarts {
            node = node.restart(-1);
        }
        assert_eq!(node.ask(), Offset(0));
        node.check();
        assert_eq!(node.offsets(), (7, 7));
        node.check();
        assert_eq!(node.offsets(), (8, 8));
    }
}

#[test]
fn purged_records_do_not_return_but_a_longer_retention_saves_expired_ones() {
    let mut node = Node::with_grace(&[]);
    node.trickle(105);
    assert_eq!(node.offsets(), (0, 5));
    node.set("retention.ms", Some("-1"));
    node.check();
    assert_eq!(node.offsets(), (0, 0));
    node.set("retention.ms", Some("20000"));
    node.check();
    node.trickle(18);
    assert!(matches!(node.offsets(), (..105, 105)));
    node.set("retention.ms", Some("-1"));
    node.check();
    assert_eq!(node.offsets(), (105, 105));
}

#[test]
fn a_slightly_lower_retention_keeps_what_a_reader_was_told() {
    let mut node = Node::with_grace(&[]);
    node.trickle(105);
    let told = node.ask();
    node.set("retention.ms", Some("50000"));
    node.trickle(5);
    assert!(node.can_read(told));
    node.check();
    assert!(!node.can_read(told));
}

/// Broker 2 leads the partition for one check.
fn follow(node: &mut Node, incarnation_id: Uuid) {
    let broker_id = BrokerId(2);
    node.publish(&[RegisterBrokerRecord {
        broker_id,
        incarnation_id,
        ..Default::default()
    }
    .into()]);
    for leader in [broker_id, BrokerId(1)] {
        let change = PartitionChangeRecord {
            topic_id: node.partition().topic_id,
            partition_id: PartitionIndex(0),
            leader,
            isr: Some(vec![leader]),
            replicas: Some(vec![BrokerId(1), broker_id]),
            ..Default::default()
        };
        node.publish(&[change.into()]);
        node.manager.apply_retention();
    }
    assert!(node.partition().leader_epoch() > LeaderEpoch(0));
}

#[test]
fn a_new_leader_keeps_what_the_old_one_may_have_told() {
    let mut node = Node::with_grace(&[]);
    node.write(5 * RETENTION, 10);
    follow(&mut node, incarnation::new_id());
    node.idle(10);
    assert_eq!(node.offsets(), (0, 1));
    node.check();
    assert_eq!(node.offsets(), (1, 1));
}

#[test]
fn inherited_records_expire_with_the_segment_that_kafka_would_have_written() {
    for way in [
        "new directory",
        "returning directory",
        "mirror",
        "cluster",
        "cluster of Ottla",
        "directory of Ottla",
    ] {
        let mut node = Node::with_grace(&[("segment.ms", "500000")]);
        if way == "returning directory" {
            node.check();
        } else if way == "new directory" {
            for file in [
                "/data/cleaner-offset-checkpoint",
                "/data/replication-offset-checkpoint",
            ] {
                write_atomically(&*node.fs, Path::new(file), b"").unwrap();
            }
        }
        node.write(3 * RETENTION, 10);
        node.write(0, 10);
        match way {
            "mirror" => {
                node.set(SOURCE, Some("old"));
                node.manager.apply_retention();
                node.set(SOURCE, None);
            }
            "cluster" => follow(&mut node, Uuid::from_u128(7)),
            "cluster of Ottla" => follow(&mut node, incarnation::new_id()),
            _ => node = node.restart(9),
        }
        node.trickle(50);
        if way.ends_with("of Ottla") {
            assert_eq!(node.offsets().1, 1);
            continue;
        }
        node = node.restart(-1);
        // The segment is rolled 200 s after the takeover, and has expired 100 s later.
        node.trickle(250);
        assert_eq!(node.offsets(), (0, 0), "{way}");
        node.trickle(15);
        assert_eq!(node.offsets(), (203, 217), "{way}");
    }
}
