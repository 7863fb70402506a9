//! A node with one topic on a simulated disk, a store and a metadata topic in memory, and a model of what was written.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Wake, Waker};
use std::time::Duration;

use ottla_protocol::ids::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp,
    TopicId, TopicPartition,
};
use ottla_protocol::record::stored::split_stored;
use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
use ottla_protocol::testing::Random;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{Source, read_up_to};
use ottla_storage::{
    AbortedTransaction, AppendOrigin, Disposition, Expiry, FileRange, Fs, LogConfig, LogDir,
    LogManager, PartitionLog, ReadError, Retention,
};
use ottla_tiering::host::{Fetched, Limits};
use ottla_tiering::owner::Node as Identity;
use ottla_tiering::reader::{ReadRequest, RemoteRead};
use ottla_tiering::settings::{Location, Storage};
use ottla_tiering::store::{Content, Pace, Sink};
use ottla_tiering::{
    Clock, Host, MetadataTopic, PartitionId, Policy, RemoteLogManager, Replica, Settings, Store,
    StoreError, Tier,
};
use uuid::Uuid;

const TOPIC_ID: TopicId = TopicId(Uuid::from_u128(77));
pub(crate) const FOR_EVER: Retention = Retention { ms: -1, bytes: -1 };
/// Segments leave the disk as soon as they are copied, but the active one is not rolled.
pub(crate) const POLICY: Policy = Policy {
    is_tiered: true,
    is_copy_disabled: false,
    deletes_on_disable: false,
    retention: FOR_EVER,
    local_retention: Retention { ms: -1, bytes: 1 },
    copy_lag_ms: 0,
    copy_lag_bytes: -1,
};

pub(crate) fn partition(index: i32) -> PartitionId {
    PartitionId {
        topic: TOPIC_ID,
        index: PartitionIndex(index),
    }
}

/// What outlives a node.
#[derive(Clone, Default)]
pub(crate) struct Outside {
    pub(crate) objects: BTreeMap<String, Arc<Vec<u8>>>,
    /// The batches of the metadata topic, each with its end offset.
    pub(crate) metadata: Vec<(Offset, Arc<[u8]>)>,
    pub(crate) now: i64,
}

/// The store, the metadata topic and the time.
#[derive(Default)]
pub(crate) struct World {
    pub(crate) outside: Mutex<Outside>,
    /// Is called before each change of the store or the metadata topic.
    pub(crate) observer: OnceLock<Box<dyn Fn() + Send + Sync>>,
    pub(crate) is_store_down: AtomicBool,
    /// Downloads wait while this is locked.
    pub(crate) gate: Mutex<()>,
    pub(crate) downloaded: AtomicU64,
    pub(crate) gets: AtomicU64,
    monotonic_us: AtomicU64,
}

impl World {
    pub(crate) fn with(outside: Outside) -> Arc<Self> {
        Arc::new(Self {
            outside: Mutex::new(outside),
            ..Self::default()
        })
    }

    pub(crate) fn outside(&self) -> std::sync::MutexGuard<'_, Outside> {
        self.outside.lock().unwrap()
    }

    pub(crate) fn wait(&self, time: Duration) {
        self.monotonic_us.fetch_add(time.as_micros() as u64, SeqCst);
    }

    fn step(&self) {
        self.observer.get().inspect(|observer| observer());
    }

    fn reach(&self) -> Result<(), StoreError> {
        match self.is_store_down.load(SeqCst) {
            true => Err(StoreError::Failed("the store is down".into())),
            false => Ok(()),
        }
    }
}

impl Clock for World {
    fn now(&self) -> Timestamp {
        Timestamp(self.outside().now)
    }

    fn monotonic(&self) -> Duration {
        Duration::from_micros(self.monotonic_us.load(SeqCst))
    }
}

impl Store for World {
    fn check(&self, _: &str) -> Result<(), StoreError> {
        self.reach()
    }

    fn put(&self, key: &str, content: Content<'_>, pace: &Pace<'_>) -> Result<(), StoreError> {
        self.reach()?;
        pace(content.size())?;
        let bytes = content.read(0..content.size()).unwrap();
        // A directory has a part of the object first.
        for len in [bytes.len() / 2, bytes.len()] {
            self.step();
            (self.outside().objects).insert(key.into(), Arc::new(bytes[..len].to_vec()));
        }
        Ok(())
    }

    fn get(&self, key: &str, range: Range<u64>, to: &mut Sink<'_>) -> Result<u64, StoreError> {
        drop(self.gate.lock());
        self.reach()?;
        let object = self.outside().objects.get(key).cloned();
        let object = object.ok_or_else(|| StoreError::NotFound(key.into()))?;
        let end = object.len().min(range.end as usize);
        let bytes = &object[end.min(range.start as usize)..end];
        self.downloaded.fetch_add(bytes.len() as u64, SeqCst);
        self.gets.fetch_add(1, SeqCst);
        to.put(bytes).map(|()| object.len() as u64)
    }

    fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        self.reach()?;
        for key in keys {
            self.step();
            self.outside().objects.remove(key);
        }
        Ok(())
    }

    fn list(&self, prefix: &str, visit: &mut dyn FnMut(&str, u64)) -> Result<(), StoreError> {
        let objects = self.outside().objects.clone();
        let objects = objects.iter().filter(|(key, _)| key.starts_with(prefix));
        objects.for_each(|(key, bytes)| visit(key, bytes.len() as u64));
        self.reach()
    }
}

/// The size of a node.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) broker: i32,
    pub(crate) partitions: i32,
    pub(crate) segment_bytes: u32,
    pub(crate) cache_bytes: u64,
    pub(crate) delete_delay_ms: i64,
}

/// Segments of a few batches, and chunks that cut them.
pub(crate) const SMALL: Shape = Shape {
    broker: 1,
    partitions: 1,
    segment_bytes: 1500,
    cache_bytes: 1 << 20,
    delete_delay_ms: 0,
};

/// What a broker has.
pub(crate) struct Broker {
    pub(crate) world: Arc<World>,
    pub(crate) logs: LogManager,
    pub(crate) policy: Mutex<Policy>,
    /// Negative for a follower.
    pub(crate) epoch: Arc<AtomicI32>,
    pub(crate) is_deleted: AtomicBool,
    /// With `is_deleted`: the topic is only missing, and the broker has not seen its deletion.
    pub(crate) is_unknown: AtomicBool,
    pub(crate) is_read_only: AtomicBool,
    pub(crate) fetch_rate: AtomicU64,
    shape: Shape,
    /// Records from here on are not due.
    pub(crate) visible_end: AtomicI64,
}

fn name_of(index: i32) -> TopicPartition {
    TopicPartition {
        topic: "t".into(),
        partition: PartitionIndex(index),
    }
}

impl MetadataTopic for Broker {
    fn describe(&self) -> Option<(TopicId, usize)> {
        Some((TopicId(Uuid::from_u128(5)), 1))
    }

    fn create(&self) -> io::Result<()> {
        Err(io::ErrorKind::AlreadyExists.into())
    }

    fn leads(&self, _: usize) -> bool {
        true
    }

    fn append(&self, _: usize, values: &[Vec<u8>]) -> io::Result<()> {
        self.world.step();
        let mut outside = self.world.outside();
        let end = outside.metadata.last().map_or(Offset(0), |(end, _)| *end);
        let mut builder = BatchBuilder::new().base_offset(end);
        for value in values {
            builder.append(Timestamp(0), None, Some(value));
        }
        let batch = builder.build().unwrap().to_bytes();
        (outside.metadata).push((end.plus(values.len() as i64), batch[..].into()));
        Ok(())
    }

    fn read(&self, _: usize, from: Offset) -> io::Result<Fetched> {
        let all = &self.world.outside().metadata;
        let later = &all[all.partition_point(|(end, _)| *end <= from)..];
        Ok(Fetched {
            batches: (later
                .iter()
                .take(5)
                .flat_map(|(_, batch)| batch.iter().copied()))
            .collect(),
            end: all.last().map_or(Offset(0), |(end, _)| *end),
        })
    }
}

impl Host for Broker {
    fn tiered_partitions(&self) -> Vec<PartitionId> {
        let is_tiered = self.policy.lock().unwrap().is_tiered && !self.is_deleted.load(SeqCst);
        let all = (0..self.shape.partitions).map(partition);
        all.filter(|_| is_tiered).collect()
    }

    fn replica(&self, partition: PartitionId) -> Option<Box<dyn Replica>> {
        let log = self.logs.get(&name_of(partition.index.0));
        Some(Box::new(OwnReplica {
            log: log.filter(|_| !self.is_deleted.load(SeqCst))?,
            policy: *self.policy.lock().unwrap(),
            epoch: Arc::clone(&self.epoch),
            visible_end: Offset(self.visible_end.load(SeqCst)),
            now: self.world.now(),
        }))
    }

    fn has_topic(&self, _: TopicId) -> Option<bool> {
        (!self.is_unknown.load(SeqCst)).then(|| !self.is_deleted.load(SeqCst))
    }

    fn is_unknown(&self, _: TopicId) -> bool {
        self.is_unknown.load(SeqCst)
    }

    fn logs(&self) -> &LogManager {
        &self.logs
    }

    fn is_read_only(&self) -> bool {
        self.is_read_only.load(SeqCst)
    }

    fn node(&self) -> Identity {
        Identity {
            cluster: "cluster".into(),
            id: BrokerId(self.shape.broker),
            dirs: Vec::new(),
        }
    }

    fn limits(&self) -> Limits {
        Limits {
            copy_rate: u64::MAX,
            fetch_rate: self.fetch_rate.load(SeqCst),
            is_disk_tight: false,
        }
    }
}

struct OwnReplica {
    log: Arc<PartitionLog>,
    policy: Policy,
    epoch: Arc<AtomicI32>,
    visible_end: Offset,
    now: Timestamp,
}

impl Replica for OwnReplica {
    fn log(&self) -> &Arc<PartitionLog> {
        &self.log
    }

    fn policy(&self) -> Policy {
        self.policy
    }

    fn leads_in(&self) -> Option<LeaderEpoch> {
        Some(LeaderEpoch(self.epoch.load(SeqCst))).filter(|epoch| epoch.0 >= 0)
    }

    fn high_watermark(&self) -> Offset {
        self.log.reader().log_end_offset()
    }

    fn last_stable_offset(&self) -> Offset {
        let reader = self.log.reader();
        let open = reader.first_unstable_offset();
        (open.unwrap_or(reader.log_end_offset())).max(reader.log_start_offset())
    }

    fn visible_end(&self) -> io::Result<Offset> {
        Ok(self.visible_end)
    }

    fn expire(&self, expiry: Expiry) -> io::Result<()> {
        (self.log.lock().expire(&expiry, self.now)).map_err(io::Error::other)
    }
}

/// A running broker with its tier.
pub(crate) struct Node {
    pub(crate) broker: Arc<Broker>,
    pub(crate) tier: Arc<Tier>,
    pub(crate) manager: Arc<RemoteLogManager>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.manager.stop();
    }
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

pub(crate) fn waker() -> Waker {
    Arc::new(Unpark(std::thread::current())).into()
}

pub(crate) fn bytes_of(ranges: &[FileRange]) -> Vec<u8> {
    let mut all = Vec::new();
    for range in ranges {
        let mut bytes = vec![0; range.len as usize];
        let read = read_up_to(&*range.file, &mut bytes, range.position).unwrap();
        assert_eq!(read, bytes.len());
        all.append(&mut bytes);
    }
    all
}

impl Node {
    pub(crate) fn start(fs: &CrashFs, world: &Arc<World>, shape: Shape, policy: Policy) -> Self {
        let fs: Arc<dyn Fs> = Arc::new(fs.clone());
        let config = LogConfig {
            segment_bytes: shape.segment_bytes,
            index_interval_bytes: shape.segment_bytes / 8,
            ..LogConfig::default()
        };
        let (dir, now) = (
            LogDir::open(Arc::clone(&fs), Path::new("data")).unwrap(),
            world.now(),
        );
        let logs = LogManager::find(fs, vec![dir], 1, now).unwrap();
        logs.set_tiered("t", policy.is_tiered);
        let decide = |_: &TopicPartition, id| Disposition::Open(config.clone(), id);
        let loaded = logs.load(&|_| true, &decide, &|_, _| {}, now);
        assert!(loaded.failed.is_empty(), "{:?}", loaded.failed);
        for index in 0..shape.partitions {
            let log = logs.create(&name_of(index), Some(TOPIC_ID), config.clone(), now);
            let log = log.unwrap();
            let end = log.reader().log_end_offset();
            log.lock().on_high_watermark(end);
        }
        let settings = Settings {
            broker: BrokerId(shape.broker),
            storage: Storage {
                location: Location::Directory("memory".into()),
                prefix: "p/".into(),
                chunk_size: 4096,
            },
            cache_dir: std::env::temp_dir(),
            cache_bytes: shape.cache_bytes,
            cache_files: 128,
            reader_threads: 2,
            max_pending_searches: 2,
            task_interval: Duration::ZERO,
            delete_delay_ms: shape.delete_delay_ms,
            unknown_topic_grace: Duration::ZERO,
            prepare_thread: || {},
        };
        let tier = Tier::new(settings, Arc::clone(world) as _, Arc::clone(world) as _);
        let broker = Arc::new(Broker {
            world: Arc::clone(world),
            logs,
            policy: Mutex::new(policy),
            epoch: Arc::default(),
            is_deleted: AtomicBool::new(false),
            is_unknown: AtomicBool::new(false),
            is_read_only: AtomicBool::new(false),
            fetch_rate: AtomicU64::new(u64::MAX),
            shape,
            visible_end: AtomicI64::new(i64::MAX),
        });
        let manager = RemoteLogManager::new(Arc::clone(&tier), Arc::clone(&broker) as _);
        Self {
            broker,
            tier,
            manager,
        }
    }

    pub(crate) fn log(&self, index: i32) -> Arc<PartitionLog> {
        self.broker.logs.get(&name_of(index)).unwrap()
    }

    /// Log start offset and local start offset of the first partition.
    pub(crate) fn starts(&self) -> (i64, i64) {
        let log = self.log(0);
        let reader = log.reader();
        (reader.log_start_offset().0, reader.local_start_offset().0)
    }

    /// Read the metadata, and change nothing.
    pub(crate) fn load(&self) {
        let epoch = self.broker.epoch.swap(-1, SeqCst);
        let was_read_only = self.broker.is_read_only.swap(true, SeqCst);
        self.manager.run_once();
        self.broker.is_read_only.store(was_read_only, SeqCst);
        self.broker.epoch.store(epoch, SeqCst);
    }

    /// Do everything that is due, also the retention of local logs.
    pub(crate) fn settle(&self) {
        for _ in 0..2 {
            while self.manager.run_once() {}
            let (log, now) = (self.log(0), self.broker.world.now());
            let (reader, retention) = (log.reader(), self.broker.policy.lock().unwrap().retention);
            if reader.log_start_offset() == reader.local_start_offset() {
                let expiry = reader.expired(&retention, reader.log_end_offset(), now);
                log.lock().expire(&expiry.unwrap(), now).unwrap();
                self.broker.logs.release(&[log]).unwrap();
            }
        }
        self.manager.run_once();
    }

    /// One attempt to read.
    pub(crate) fn try_read(
        &self,
        index: i32,
        from: Offset,
        max_bytes: u32,
    ) -> Result<RemoteRead, ReadError> {
        let request = ReadRequest {
            partition: partition(index),
            from,
            below: Offset(i64::MAX),
            max_bytes,
            whole_first_batch: true,
            is_read_committed: true,
        };
        (self.tier).read(self.log(index).reader(), &request, Source::Disk, &waker())
    }

    /// Read from either tier, and wait for downloads.
    pub(crate) fn read(
        &self,
        index: i32,
        from: Offset,
        max_bytes: u32,
    ) -> Result<(Vec<u8>, Vec<AbortedTransaction>), ReadError> {
        loop {
            match self.try_read(index, from, max_bytes)? {
                RemoteRead::Found(found) => {
                    return Ok((
                        bytes_of(&found.chunks.resolve(&found.slice.ranges)),
                        found.aborted,
                    ));
                }
                RemoteRead::Local(from) => {
                    let log = self.log(index);
                    let slice = log.reader().read(from, Offset(i64::MAX), max_bytes, true)?;
                    return Ok((
                        bytes_of(&slice.ranges),
                        log.reader().aborted_transactions(&slice)?,
                    ));
                }
                RemoteRead::Nothing => panic!("the first batch is always returned"),
                RemoteRead::Pending(None) => std::thread::park(),
                RemoteRead::Pending(Some(time)) => self.broker.world.wait(time),
            }
        }
    }

    /// Read the first partition from its start, and compare batches and aborted transactions with `model`.
    pub(crate) fn check(&self, model: &Model, random: &mut Random) {
        let start = Offset(self.starts().0);
        let mut next = start;
        assert_eq!(self.log(0).reader().log_end_offset(), model.end());
        while next < model.end() {
            let max_bytes = random.one_of(&[1, 700, 1 << 20]);
            let (bytes, aborted) = self.read(0, next, max_bytes).unwrap();
            let first = model.batches.partition_point(|batch| batch.end <= next);
            let (mut rest, mut expected) = (&bytes[..], model.batches[first..].iter());
            assert!(bytes.len() <= model.batches[first].bytes.len().max(max_bytes as usize));
            assert!(!bytes.is_empty());
            let from = next;
            while !rest.is_empty() {
                let (_, batch, after) = split_stored(rest).unwrap();
                let expected = expected.next().unwrap();
                assert_eq!(
                    batch,
                    &expected.bytes[..],
                    "the batch before {}",
                    expected.end
                );
                (rest, next) = (after, expected.end);
            }
            let overlaps =
                |txn: &&AbortedTransaction| txn.last_offset >= from && txn.first_offset < next;
            // A crash may lose where a transaction began, if that is below the log start offset.
            let in_log = |txn: &AbortedTransaction| AbortedTransaction {
                first_offset: txn.first_offset.max(start),
                ..*txn
            };
            let found: Vec<_> = aborted.iter().map(in_log).collect();
            let expected: Vec<_> = model.aborted.iter().filter(overlaps).map(in_log).collect();
            assert_eq!(found, expected, "from {from} to {next}");
        }
    }
}

/// A batch that was written.
#[derive(Clone)]
pub(crate) struct Batch {
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    pub(crate) time: i64,
    pub(crate) bytes: Arc<[u8]>,
}

/// What was written to a partition.
#[derive(Clone, Default)]
pub(crate) struct Model {
    pub(crate) batches: Vec<Batch>,
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// The next sequence of each producer, and the first offset of its open transaction.
    producers: HashMap<i64, (i32, Option<Offset>)>,
}

impl Model {
    pub(crate) fn end(&self) -> Offset {
        self.batches.last().map_or(Offset(0), |batch| batch.end)
    }

    /// Append a batch of one of three transactional producers, a marker, or a plain batch. It takes 10 ms.
    pub(crate) fn write(&mut self, node: &Node, random: &mut Random) {
        let id = random.below_i64(5);
        let is_open = self
            .producers
            .get(&id)
            .is_some_and(|(_, first)| first.is_some());
        if is_open && random.chance(45) {
            return self.end_transaction(node, id, random.chance(50));
        }
        let (count, size) = (1 + random.index(3), random.index(150));
        self.write_records(
            node,
            0,
            (id < 3).then_some(id),
            &vec![random.bytes(size); count],
        );
    }

    /// Append a batch, in a transaction if there is a producer.
    pub(crate) fn write_records(
        &mut self,
        node: &Node,
        index: i32,
        producer: Option<i64>,
        values: &[Vec<u8>],
    ) {
        let (mut builder, start) = (BatchBuilder::new(), self.end());
        if let Some(id) = producer {
            let (sequence, first) = self.producers.entry(id).or_default();
            builder = (builder.transactional()).producer(
                ProducerId(id),
                ProducerEpoch(0),
                Sequence(*sequence),
            );
            *sequence += values.len() as i32;
            first.get_or_insert(start);
        }
        for value in values {
            builder.append(node.broker.world.now(), None, Some(value));
        }
        self.append(node, index, builder.build().unwrap(), AppendOrigin::Client);
    }

    pub(crate) fn end_transaction(&mut self, node: &Node, id: i64, committed: bool) {
        let first = self
            .producers
            .get_mut(&id)
            .and_then(|(_, first)| first.take());
        let Some(first_offset) = first else { return };
        if !committed {
            self.aborted.push(AbortedTransaction {
                producer_id: ProducerId(id),
                first_offset,
                last_offset: self.end(),
            });
        }
        let marker = EndTxnMarker {
            committed,
            coordinator_epoch: 1,
        };
        let batch = marker.batch(ProducerId(id), ProducerEpoch(0), node.broker.world.now());
        self.append(node, 0, batch.unwrap(), AppendOrigin::Coordinator);
    }

    fn append(
        &mut self,
        node: &Node,
        index: i32,
        batch: ottla_protocol::record::ValidBatch,
        origin: AppendOrigin,
    ) {
        let (log, now, start) = (node.log(index), node.broker.world.now(), self.end());
        let epoch = LeaderEpoch(node.broker.epoch.load(SeqCst));
        let end = (log
            .lock()
            .append(batch, epoch, origin, now)
            .unwrap()
            .last_offset)
            .plus(1);
        log.lock().on_high_watermark(end);
        let bytes = bytes_of(&log.reader().read(start, end, 0, true).unwrap().ranges).into();
        self.batches.push(Batch {
            start,
            end,
            time: now.0,
            bytes,
        });
        node.broker.world.outside().now += 10;
    }

    /// The offset of the first batch that `retention` keeps.
    pub(crate) fn start_for(&self, retention: Retention, now: i64) -> i64 {
        let mut rest: i64 = self
            .batches
            .iter()
            .map(|batch| batch.bytes.len() as i64)
            .sum();
        let kept = self.batches.iter().find(|batch| {
            rest -= batch.bytes.len() as i64;
            let is_old = retention.ms >= 0 && now - batch.time > retention.ms;
            !is_old && (retention.bytes < 0 || rest < retention.bytes)
        });
        kept.map_or(self.end(), |batch| batch.start).0
    }
}

/// A node that has written `count` batches, and tiered them.
pub(crate) fn tiered(count: usize, shape: Shape, random: &mut Random) -> (Node, Model, CrashFs) {
    let (fs, mut model) = (CrashFs::default(), Model::default());
    let node = Node::start(&fs, &Arc::default(), shape, POLICY);
    (0..count).for_each(|_| model.write(&node, random));
    (0..3).for_each(|id| model.end_transaction(&node, id, false));
    node.settle();
    assert!(node.starts().1 > 0, "{:?}", node.manager.problem());
    (node, model, fs)
}
