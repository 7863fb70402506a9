//! Tiered storage: uploads and backfills beside Apache Kafka's `LocalTieredStorage`, a backfill from S3 beside bare ranged
//! GETs, a consumer at the end of another topic during a backfill, and the start with many remote segments.
//!
//! Each sample has a new topic, so no broker has any of it in a cache. Files of a directory are read from the disk.

use std::path::{Path as FilePath, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use self::seaweed::Seaweed;
use crate::case::{Case, Measure, Path};
use crate::client::connect;
use crate::clock::now;
use crate::cold::{Tail, evict};
use crate::error::{BenchError, Context, Result};
use crate::frame_reader::FrameReader;
use crate::kafka::Kafka;
use crate::request::Template;
use crate::sample::{Metric, Sample, Target};
use crate::server::{Server, free_address};
use crate::testbed::{Testbed, timestamp_ms};
use crate::versus::{KAFKA, eventually};
use crate::{batch, fetch_response, produce};

mod many_segments;
mod seaweed;

const BATCH_LEN: usize = 64 << 10;
const FETCH_LEN: usize = 1 << 20;
const SEGMENT_LEN: usize = 64 << 20;
const SEGMENTS: usize = 4;
const BATCHES: usize = SEGMENTS * SEGMENT_LEN / BATCH_LEN;
/// The timestamps of ListOffsets for the local start offset and the last offset in the tier.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
/// Both brokers look for work five times a second.
const INTERVALS: [&str; 3] = [
    "remote.log.manager.task.interval.ms=200",
    "log.retention.check.interval.ms=200",
    "log.initial.task.delay.ms=200",
];

/// The brokers.
pub(crate) struct Tiers<'a> {
    like: &'a Testbed,
    program: &'a FilePath,
    ottla: Tiered,
    kafka: Option<Tiered>,
    /// One for throughput, and one for latency.
    s3: Option<[(Tiered, Seaweed); 2]>,
}

/// A broker with a tier.
struct Tiered {
    testbed: Testbed,
    /// The directory with its objects, or with the files of its store.
    root: PathBuf,
    batch: Bytes,
    tail: Tail,
}

impl<'a> Tiers<'a> {
    /// Starts Ottla, with `jars` also Apache Kafka, and with the program `weed` two stores, each with another Ottla.
    pub(crate) fn start(
        like: &'a Testbed,
        program: &'a FilePath,
        jars: Option<&FilePath>,
        weed: Option<&FilePath>,
    ) -> Result<Self> {
        let new_dir = |name: &str| {
            let dir = like.scratch.join(name);
            std::fs::create_dir(&dir).context("creating a directory")?;
            Ok::<_, BenchError>(dir)
        };
        let on_ottla = |root: PathBuf, properties| {
            let data = root.with_extension("data");
            Tiered::new(like, ottla(like, program, &data, properties)?, data, root)
        };
        let on_kafka = |jars| {
            let root = new_dir("tier-of-kafka")?;
            let dir = root.with_extension("node");
            let kafka = Kafka::format_with(jars, &dir, None, &local_tiered_storage(&root))?;
            Tiered::new(like, kafka.start(&like.placement)?, kafka.data(), root)
        };
        let on_s3 = |weed, name, gives_way| {
            let root = new_dir(name)?;
            // With all CPUs, it would be slower by whatever the broker and the consumer take from it.
            let store = (like.placement).on_one_cpu(|| Seaweed::start(weed, &root, gives_way))?;
            Ok::<_, BenchError>((on_ottla(root, store.properties())?, store))
        };
        let on_two_stores = |weed| {
            let stores = [
                on_s3(weed, "store", false)?,
                on_s3(weed, "idle-store", true)?,
            ];
            Ok::<_, BenchError>(stores)
        };
        let root = new_dir("tier")?;
        Ok(Self {
            like,
            program,
            ottla: on_ottla(root.clone(), in_directory(&root))?,
            kafka: jars.map(on_kafka).transpose()?,
            s3: weed.map(on_two_stores).transpose()?,
        })
    }

    pub(crate) fn cases(&self) -> Vec<Case<'_>> {
        let mut cases = vec![
            self.ottla.tail_case("tail, backfill from a directory"),
            many_segments::case(self.like, self.program),
        ];
        if let Some(kafka) = &self.kafka {
            let both = |label, work: fn(&Tiered) -> Result<Sample>| {
                let theirs: Measure<'_> = Box::new(move || work(kafka));
                let ours: Measure<'_> = Box::new(move || work(&self.ottla));
                let sides = [(KAFKA, theirs), ("ottla", ours)];
                case(label, sides, vec![Target::TimesRaw(0.5)])
            };
            cases.push(both("upload to a directory", |broker| {
                broker.with_topic(&|topic| broker.upload(topic))
            }));
            cases.push(both("backfill from a directory", |broker| {
                broker.with_remote_topic(&|topic| broker.backfill(topic))
            }));
        }
        if let Some([(broker, store), (unhindered, _)]) = &self.s3 {
            let bare: Measure<'_> = Box::new(|| broker.with_remote_topic(&|it| store.get_all(it)));
            let ours: Measure<'_> =
                Box::new(|| broker.with_remote_topic(&|it| broker.backfill(it)));
            let sides = [("ranged GETs", bare), ("ottla", ours)];
            let targets = vec![Target::ThroughputTimesRaw(0.8)];
            cases.push(case("backfill from S3", sides, targets));
            cases.push(unhindered.tail_case("tail, backfill from S3"));
        }
        cases
    }
}

impl Tiered {
    fn new(like: &Testbed, broker: Server, data: PathBuf, root: PathBuf) -> Result<Self> {
        let testbed = like.beside(broker, data)?;
        Ok(Self {
            tail: Tail::create(&testbed)?,
            batch: batch::sized(BATCH_LEN, timestamp_ms())?,
            testbed,
            root,
        })
    }

    /// The offset after the closed segments of a topic.
    fn end(&self) -> i64 {
        (BATCHES * batch::records_in(&self.batch)) as i64
    }

    /// Measures `work` with a topic that is not tiered yet.
    fn with_topic(&self, work: &dyn Fn(&str) -> Result<Sample>) -> Result<Sample> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let topic = format!("bench-tiered-{}.", NEXT.fetch_add(1, Ordering::Relaxed));
        let (mut client, segment_len) = (self.testbed.client()?, SEGMENT_LEN.to_string());
        client.create_topic_with(&topic, 1, &[("segment.bytes", &segment_len)], &[])?;
        produce::fill(&self.testbed, &topic, 1, &self.batch, BATCHES + 1)?;
        self.testbed.sync()?;
        self.testbed.warm_memory(BATCHES * BATCH_LEN)?;
        let sample = work(&topic)?;
        client.delete_topic(&topic)?;
        self.testbed.await_removal(&topic);
        Ok(sample)
    }

    /// The same with a topic whose closed segments are only in the tier.
    fn with_remote_topic(&self, work: &dyn Fn(&str) -> Result<Sample>) -> Result<Sample> {
        self.with_topic(&|topic| {
            self.upload(topic)?;
            (self.testbed.client()?).configure(topic, "local.retention.bytes", "1")?;
            self.await_offset(topic, EARLIEST_LOCAL, self.end())?;
            evict_all(&self.root)?;
            self.testbed.warm_memory(2 * BATCHES * BATCH_LEN)?;
            work(topic)
        })
    }

    fn await_offset(&self, topic: &str, timestamp: i64, offset: i64) -> Result<()> {
        let mut client = self.testbed.client()?;
        eventually("segments in the tier", || {
            let found = client.offsets(topic, 1, timestamp)?;
            Ok(found.first().filter(|at| **at >= offset).map(drop))
        })
    }

    /// A sample of `work` on all closed segments.
    fn measure(&self, work: &dyn Fn() -> Result<()>) -> Result<Sample> {
        let broker = &self.testbed.broker;
        let (cpu, start) = (broker.clock.read()?, now());
        work()?;
        broker.with_usage(Sample {
            wall: now() - start,
            cpu: broker.clock.read()?.saturating_sub(cpu),
            bytes: (BATCHES * BATCH_LEN) as u64,
            ..Sample::default()
        })
    }

    fn upload(&self, topic: &str) -> Result<Sample> {
        self.measure(&|| {
            (self.testbed.client()?).configure(topic, "remote.storage.enable", "true")?;
            self.await_offset(topic, LATEST_TIERED, self.end() - 1)
        })
    }

    fn backfill(&self, topic: &str) -> Result<Sample> {
        let (address, records) = (self.testbed.broker.address, batch::records_in(&self.batch));
        self.measure(&|| read(address, topic, records))
    }

    fn tail_case(&self, label: &str) -> Case<'_> {
        let alone: Measure<'_> = Box::new(|| self.tail.measure(&self.testbed, None));
        let beside: Measure<'_> = Box::new(|| {
            let (address, records) = (self.testbed.broker.address, batch::records_in(&self.batch));
            self.with_remote_topic(&|topic| {
                let backfill = || read(address, topic, records).map(|()| BATCHES * BATCH_LEN);
                self.tail.measure(&self.testbed, Some(&backfill))
            })
        });
        let sides = [("tail alone", alone), ("with backfill", beside)];
        let targets = vec![Target::AtMostTimesFirst(Metric::P99, 2.0)];
        case(label, sides, targets)
    }
}

fn case<'a>(
    label: &str,
    sides: [(&'static str, Measure<'a>); 2],
    targets: Vec<Target>,
) -> Case<'a> {
    Case {
        path: Path::Tiering,
        label: label.to_owned(),
        sides: sides.into(),
        targets,
    }
}

/// Fetches the batches of the closed segments, each of which has this number of records.
fn read(address: std::net::SocketAddr, topic: &str, records: usize) -> Result<()> {
    let mut responses = FrameReader::new(connect(address)?);
    let (mut fetch, mut done) = (Template::fetch(topic, 1, FETCH_LEN)?, 0);
    while done < BATCHES {
        fetch.set_offset(0, (done * records) as i64);
        let sent = fetch.send(responses.socket())?;
        fetch_response::begin(&mut responses, sent)?;
        // One topic with its name, and one partition.
        responses.compact_count()?;
        responses.skip_compact()?;
        responses.compact_count()?;
        done += fetch_response::begin_partition(&mut responses)?.1 / BATCH_LEN;
        responses.skip_rest()?;
    }
    Ok(())
}

/// Drops the files below a directory from the page cache. The broker may be deleting some.
fn evict_all(dir: &FilePath) -> Result<()> {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => evict_all(&entry.path())?,
            Ok(kind) if kind.is_file() => match evict(&entry.path()) {
                Err(error) if entry.path().exists() => return Err(error),
                _ => {}
            },
            _ => {}
        }
    }
    Ok(())
}

fn ottla(
    like: &Testbed,
    program: &FilePath,
    data: &FilePath,
    mut properties: Vec<String>,
) -> Result<Server> {
    let address = free_address()?;
    properties.extend(INTERVALS.map(String::from));
    properties.push(format!("listeners=PLAINTEXT://{address}"));
    properties.push("ottla.topic.trash.retention.ms=0".into());
    properties.push("ottla.remote.delete.delay.ms=0".into());
    Server::broker_with(properties, address, program, data, &like.placement)
}

fn in_directory(root: &FilePath) -> Vec<String> {
    vec![format!(
        "ottla.remote.storage.url=file://{}",
        root.display()
    )]
}

fn local_tiered_storage(root: &FilePath) -> String {
    format!(
        "remote.log.storage.system.enable=true\n\
         remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage\n\
         remote.log.metadata.manager.listener.name=PLAINTEXT\n\
         rlmm.config.remote.log.metadata.topic.replication.factor=1\n\
         rlmm.config.remote.log.metadata.topic.min.isr=1\n\
         rsm.config.dir={}\n\
         {}\n",
        root.display(),
        INTERVALS.join("\n")
    )
}
