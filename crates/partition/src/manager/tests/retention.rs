//! Retention on one broker, whose clock moves a second between two checks.

use ottla_protocol::ids::Offset;
use ottla_protocol::record::BatchBuilder;
use ottla_protocol::testing::{Random, seeds};

use super::*;
use crate::Partition;

const SECOND: i64 = 1000;
const RETENTION: i64 = 100 * SECOND;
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

    fn restart(self) -> Self {
        self.manager.logs().close(-1).unwrap();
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

    fn start_offset(&self) -> i64 {
        self.partition().reader().log_start_offset().0
    }

    /// Write a record each second.
    fn trickle(&self, seconds: i64) {
        for _ in 0..seconds {
            self.write(0, 10);
            self.check();
        }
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
                3 => node = node.restart(),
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
                (node.start_offset(), active),
                (start, segments.last().map_or(end, |it| it.base)),
                "seed {seed}, step {step}"
            );
        }
    }
}

#[test]
fn the_cleaner_deletes_expired_segments_of_compacted_topics_only() {
    for (policy, start) in [("compact,delete", 1), ("compact", 0), ("delete", 0)] {
        let node = Node::new(&[("cleanup.policy", policy)]);
        node.write(2 * RETENTION, 10);
        node.manager.apply_retention_to_compacted();
        assert_eq!(node.start_offset(), start, "{policy}");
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
        assert_eq!(node.start_offset(), 0);
        wait(&node, 1);
        assert!(node.start_offset() > 20);
    }
}

#[test]
fn a_stored_grace_mode_is_read_as_kafka_whatever_the_default_is() {
    let mut node = Node::new(&[(MODE, "grace")]);
    node.publish(&[config(ConfigResource::all_brokers(), MODE, "strict")]);
    node.trickle(150);
    assert_eq!(node.start_offset(), 0);
    node.idle(100);
    assert_eq!(node.start_offset(), 150);
}

#[test]
fn the_modes_delete_each_batch_or_whole_segments() {
    for (mode, start) in [("strict", 50), ("kafka", 0)] {
        let node = Node::new(&[(MODE, mode)]);
        node.trickle(150);
        assert_eq!(node.start_offset(), start, "{mode}");
        node.idle(100);
        assert_eq!(
            (node.start_offset(), node.partition().reader().size()),
            (150, 0),
            "{mode}"
        );
    }
}
