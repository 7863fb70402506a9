//! A transaction shard with its log, real partitions in memory and a manual clock. After every step the shard is
//! compared with a second one that only replays the log.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use ottla_config::{BrokerConfig, TopicConfig};
use ottla_metadata::restore::ClusterRestore;
use ottla_partition::disk_space::DiskSpace;
use ottla_partition::flusher::Flusher;
use ottla_partition::topic_rules::TopicRules;
use ottla_partition::{Isolation, Partition};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{
    Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId, TopicPartition,
};
use ottla_protocol::record::{BatchBuilder, BatchHeader, EndTxnMarker, RecordReader};
use ottla_runtime::clock::SystemClock;
use ottla_storage::fs::Source;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{Disposition, Fs, LogConfig, LogDir, LogManager};

use crate::record::{CoordinatorRecord, EncodedRecord};
use crate::shard::{AppendFailure, Deadline, Effect, Now, RecordOrigin, ReplyTo, Shard};
use crate::transaction::markers::Marker;
use crate::transaction::message::{
    Markers, Producer, Task, TransactionRequest, TransactionResponse,
};
use crate::transaction::metadata::TransactionMetadata;
use crate::transaction::records::TransactionRecord;
use crate::transaction::state::Partitions;
use crate::transaction::{TransactionConfig, TransactionShard};

/// Start of virtual time.
const START: Timestamp = Timestamp(1_700_000_000_000);
/// `max.message.bytes` of the shard's log.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The topic that producers write to.
pub(super) const TOPIC: &str = "t";

/// A transaction shard and its environment.
pub(super) struct World {
    pub(super) shard: TransactionShard,
    pub(super) now: Now,
    pub(super) log: Vec<EncodedRecord>,
    /// Tasks requested by the shard, for the test to execute.
    pub(super) tasks: Vec<Task>,
    pub(super) partitions: Vec<Arc<Partition>>,
    /// If set, appends of the shard fail with this error.
    pub(super) append_failure: Option<AppendFailure>,
    reloaded: TransactionShard,
    level: i16,
    /// By ticket, each with the length of the log that has to be committed before it is sent.
    pub(super) responses: BTreeMap<u64, (TransactionResponse, usize)>,
    next_ticket: u64,
    pub(super) next_producer_id: i64,
}

fn shard(level: i16) -> TransactionShard {
    let config = TransactionConfig {
        max_timeout_ms: 900_000,
        id_expiration_ms: 7 * 86_400_000,
        expiration_check_interval_ms: 3_600_000,
    };
    TransactionShard::new(Arc::new(config), Arc::new(move || level))
}

impl World {
    /// Create an environment with the feature `transaction.version` at `level`.
    pub(super) fn new(level: i16, partitions: usize) -> Self {
        let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
        let mut world = Self {
            shard: shard(level),
            now: Now {
                wall: START,
                monotonic: Deadline(1_000),
            },
            log: Vec::new(),
            tasks: Vec::new(),
            partitions: create_partitions(&fs, partitions),
            append_failure: None,
            reloaded: shard(level),
            level,
            responses: BTreeMap::new(),
            next_ticket: 0,
            next_producer_id: 1_000,
        };
        world.shard.handle_loaded(world.now);
        world.execute_effects();
        world
    }

    /// Send a request, with a new producer id if it needs one; [`Self::take_response`] returns the response.
    pub(super) fn send(
        &mut self,
        request: impl Fn(Option<ProducerId>) -> TransactionRequest,
    ) -> u64 {
        let ticket = self.send_one(request(None));
        if let Some((TransactionResponse::NeedsProducerId, _)) = self.responses.get(&ticket) {
            let id = self.new_producer_id();
            return self.send_one(request(Some(id)));
        }
        ticket
    }

    fn send_one(&mut self, request: TransactionRequest) -> u64 {
        self.next_ticket += 1;
        let reply_to = ReplyTo(self.next_ticket);
        self.shard.handle_request(self.now, request, reply_to);
        self.execute_effects();
        self.next_ticket
    }

    pub(super) fn new_producer_id(&mut self) -> ProducerId {
        self.next_producer_id += 1;
        ProducerId(self.next_producer_id)
    }

    /// The response to a request, if it has been sent.
    pub(super) fn take_response(&mut self, ticket: u64) -> Option<TransactionResponse> {
        self.responses.remove(&ticket).map(|(response, _)| response)
    }

    /// Advance the clock, firing every timer on the way.
    pub(super) fn sleep(&mut self, ms: u64) {
        let end = Deadline(self.now.monotonic.0 + ms);
        while let Some(at) = self.shard.poll_timeout().filter(|at| *at <= end) {
            self.advance_to(at.max(self.now.monotonic));
            self.shard.handle_timeout(self.now);
            self.execute_effects();
        }
        self.advance_to(end);
    }

    fn advance_to(&mut self, monotonic: Deadline) {
        let elapsed = monotonic.0 - self.now.monotonic.0;
        self.now.wall.0 += i64::try_from(elapsed).unwrap();
        self.now.monotonic = monotonic;
    }

    /// Replace the shard with a new one loaded from the log, as after a crash: pending responses and tasks are lost.
    pub(super) fn restart(&mut self) {
        self.restart_after(None);
    }

    /// As [`Self::restart`], in a cluster that may have been restored from backups.
    pub(super) fn restart_after(&mut self, restore: Option<ClusterRestore>) {
        self.shard = shard(self.level).after(restore);
        for (at, record) in self.log.iter().enumerate() {
            replay(&mut self.shard, at, record);
        }
        self.tasks.clear();
        self.shard.handle_loaded(self.now);
        self.execute_effects();
    }

    /// As [`Self::restart`], on a replica that has only the first `len` records of the log.
    pub(super) fn fail_over(&mut self, len: usize) {
        self.log.truncate(len);
        self.reloaded = shard(self.level);
        for (at, record) in self.log.iter().enumerate() {
            replay(&mut self.reloaded, at, record);
        }
        self.restart();
    }

    /// Append metadata to the log, as a previous coordinator may have left it.
    pub(super) fn store(&mut self, id: &str, metadata: &TransactionMetadata) {
        self.append(&[metadata.to_record(id, 1)]).unwrap();
    }

    /// Write one marker of a transaction.
    pub(super) fn write_marker(&self, markers: &Markers, partition: usize) {
        let written =
            Marker::from_markers(markers, 0).append_to(&self.partitions[partition], self.now.wall);
        written.unwrap();
    }

    /// Execute all pending tasks.
    pub(super) fn run_tasks(&mut self) {
        while let Some(task) = self.tasks.pop() {
            match task {
                Task::WriteMarkers(markers) => {
                    for partition in indexes(&markers.partitions) {
                        self.write_marker(&markers, partition);
                    }
                    self.send(|_| TransactionRequest::MarkersWritten(markers.producer.clone()));
                }
                // No partition has a transaction open.
                Task::FinishCommit(commit) => {
                    self.send(|_| {
                        TransactionRequest::MarkersWritten(commit.markers.producer.clone())
                    });
                }
                Task::NewProducerId(producer) => {
                    let id = self.new_producer_id();
                    self.send(|_| TransactionRequest::AbortTimedOut(producer.clone(), id));
                }
            }
        }
    }

    fn execute_effects(&mut self) {
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Append { records, then } => {
                    let outcome = self.append(&records);
                    self.shard.handle_append(self.now, then, outcome);
                }
                Effect::AppendTransactional { .. } | Effect::AppendMarker { .. } => {
                    panic!("a transaction shard only appends its own records")
                }
                Effect::Reply { to, response } => {
                    let previous = self.responses.insert(to.0, (response, self.log.len()));
                    assert_eq!(previous, None, "two responses to one request");
                }
                Effect::Spawn(task) => self.tasks.push(task),
            }
        }
        self.check_reload();
    }

    fn append(&mut self, records: &[TransactionRecord]) -> Result<(), AppendFailure> {
        assert!(!records.is_empty());
        if let Some(failure) = self.append_failure {
            return Err(failure);
        }
        let encoded: Vec<_> = records.iter().map(|of| of.encode().unwrap()).collect();
        let size = |of: &EncodedRecord| of.key.len() + of.value.as_deref().map_or(0, <[u8]>::len);
        if encoded.iter().map(size).sum::<usize>() > MAX_BATCH_BYTES {
            return Err(AppendFailure::TooLarge);
        }
        for (record, encoded) in records.iter().zip(encoded) {
            // As in the runtime, the live shard gets the record as it has made it.
            let origin = RecordOrigin::at(Offset(i64::try_from(self.log.len()).unwrap()));
            self.shard.replay(origin, record.clone());
            replay(&mut self.reloaded, self.log.len(), &encoded);
            self.log.push(encoded);
        }
        Ok(())
    }

    fn check_reload(&self) {
        let all = |shard: &TransactionShard| -> BTreeMap<_, _> {
            let transactions = shard.transactions();
            let transactions = transactions.map(|(id, metadata)| {
                let mut metadata = metadata.clone();
                // These fields are not in the log.
                metadata.last_producer_epoch = ProducerEpoch::NONE;
                if self.level == 0 {
                    metadata.previous_producer_id = ProducerId::NONE;
                }
                (Arc::clone(id), metadata)
            });
            transactions.collect()
        };
        assert_eq!(all(&self.shard), all(&self.reloaded));
    }

    /// The records below the last stable offset that a `read_committed` consumer sees. All records there must belong to
    /// transactions that have ended.
    pub(super) fn committed(&self, partition: usize) -> Vec<String> {
        let partition = &self.partitions[partition];
        let stable = partition.offsets().last_stable;
        let mut open: BTreeMap<i64, Vec<(Offset, String)>> = BTreeMap::new();
        let mut seen = Vec::new();
        for (header, values) in batches(partition) {
            let producer = header.producer_id().0;
            if let Some(committed) = values.is_marker {
                let ended = open.remove(&producer).unwrap_or_default();
                seen.extend(ended.into_iter().filter(|_| committed));
            } else {
                let base = header.base_offset();
                let values = (0..).zip(values.records);
                let values = values.map(|(at, value)| (base.plus(at), value));
                open.entry(producer).or_default().extend(values);
            }
        }
        let first_open = open.values().flatten().map(|(at, _)| *at).min();
        assert!(
            first_open.is_none_or(|at| at >= stable),
            "the last stable offset {stable} is above an open transaction at {first_open:?}"
        );
        seen.sort();
        let below = seen.into_iter().filter(|(at, _)| *at < stable);
        below.map(|(_, value)| value).collect()
    }

    /// Whether the partition has an open transaction.
    pub(super) fn is_hanging(&self, partition: usize) -> bool {
        let offsets = self.partitions[partition].offsets();
        offsets.last_stable < offsets.high_watermark
    }
}

/// A transactional batch with one record.
pub(super) fn batch(
    producer: &Producer,
    sequence: i32,
    value: &str,
    now: Timestamp,
) -> ottla_protocol::record::ValidBatch {
    let mut builder = BatchBuilder::new()
        .producer(producer.id, producer.epoch, Sequence(sequence))
        .transactional();
    builder.append(now, None, Some(value.as_bytes()));
    builder.build().unwrap()
}

/// Partitions of the test topic in the format of requests.
pub(super) fn partitions(indexes: &[usize]) -> Partitions {
    let indexes = indexes.iter().map(|index| i32::try_from(*index).unwrap());
    Partitions::from([(TOPIC.into(), indexes.collect())])
}

/// The partition indexes in a request.
pub(super) fn indexes(partitions: &Partitions) -> Vec<usize> {
    let indexes = partitions.values().flatten();
    indexes
        .map(|index| usize::try_from(*index).unwrap())
        .collect()
}

/// Response to InitProducerId and EndTxn: producer id and epoch.
pub(super) type ProducerResult = Result<(ProducerId, ProducerEpoch), ResponseError>;

fn replay(shard: &mut TransactionShard, at: usize, record: &EncodedRecord) {
    let origin = RecordOrigin::at(Offset(i64::try_from(at).unwrap()));
    let record = TransactionRecord::decode(&record.key, record.value.as_deref()).unwrap();
    shard.replay(origin, record);
}

fn create_partitions(fs: &Arc<dyn Fs>, count: usize) -> Vec<Arc<Partition>> {
    let dir = LogDir::open(Arc::clone(fs), Path::new("/data")).unwrap();
    let decide = |_: &TopicPartition, id| Disposition::Open(LogConfig::default(), id);
    let (manager, _) = LogManager::open(Arc::clone(fs), vec![dir], &decide, 1, START).unwrap();
    let rules = Arc::new(TopicRules::new(
        &TopicConfig::default(),
        &BrokerConfig::with_overrides([("ottla.flush.on.acks.all", "false")]).unwrap(),
    ));
    let indexes = 0..i32::try_from(count).unwrap();
    indexes
        .map(|index| {
            let id = TopicPartition {
                topic: TOPIC.to_owned(),
                partition: PartitionIndex(index),
            };
            let log = manager.create(&id, None, LogConfig::default(), START);
            let (log, rules) = (log.unwrap(), Arc::clone(&rules));
            let space = Arc::new(DiskSpace::new(0, u64::MAX));
            Partition::new(id, TopicId::METADATA, log, rules, flusher(), space).led()
        })
        .collect()
}

/// Nothing is flushed in these tests, but a partition requires a flusher.
fn flusher() -> Arc<Flusher> {
    static FLUSHER: OnceLock<Arc<Flusher>> = OnceLock::new();
    let start = || Arc::new(Flusher::start(1, 1, Arc::new(SystemClock)).unwrap());
    Arc::clone(FLUSHER.get_or_init(start))
}

struct Content {
    /// For a transaction marker: whether it is a commit.
    is_marker: Option<bool>,
    records: Vec<String>,
}

fn batches(partition: &Partition) -> Vec<(BatchHeader, Content)> {
    let start = partition.offsets().log_start;
    let slice = partition.read(
        start,
        Isolation::ReadUncommitted,
        u32::MAX,
        true,
        Source::Disk,
    );
    let mut found = Vec::new();
    for range in slice.unwrap().ranges {
        let mut bytes = vec![0; range.len as usize];
        assert_eq!(
            range.file.read_at(&mut bytes, range.position).unwrap(),
            bytes.len()
        );
        let mut rest = &bytes[..];
        while let Some(header) = BatchHeader::read(rest) {
            let (batch, next) = rest.split_at(header.size().unwrap());
            found.push((header, content(&header, &batch[61..])));
            rest = next;
        }
    }
    found
}

fn content(header: &BatchHeader, body: &[u8]) -> Content {
    let mut reader = RecordReader::new(header, body, usize::MAX).unwrap();
    let mut content = Content {
        is_marker: None,
        records: Vec::new(),
    };
    while let Some(record) = reader.next().unwrap() {
        match header.is_control() {
            true => content.is_marker = EndTxnMarker::parse(&record).map(|marker| marker.committed),
            false => {
                let value = String::from_utf8(record.value.unwrap().to_vec());
                content.records.push(value.unwrap());
            }
        }
    }
    content
}
