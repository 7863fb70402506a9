//! Tests of the runtime with shards on an in-memory partition: transactional appends, panics and failed loads.

mod roles;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::path::Path;

use ottla_config::{BrokerConfig, TopicConfig};
use ottla_partition::Partition;
use ottla_partition::disk_space::DiskSpace;
use ottla_partition::flusher::Flusher;
use ottla_partition::topic_rules::TopicRules;
use ottla_partition::verification::{Verification, VerificationGuard};
use ottla_protocol::compression::Compression;
use ottla_protocol::ids::{
    LeaderEpoch, ProducerEpoch, ProducerId, Timestamp, TopicId, TopicPartition,
};
use ottla_protocol::messages::TxnOffsetCommitRequest;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::record::EndTxnMarker;
use ottla_runtime::clock::SystemClock;
use ottla_storage::append::AppendOrigin;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{Disposition, Fs, LogConfig, LogDir, LogManager};

use super::testing::Groups;
use super::*;
use crate::group::message::{GroupRequest, GroupResponse};
use crate::shard::{
    AppendFailure, Deadline, Effect, Now, RecordOrigin, ReplyTo, TransactionalProducer,
};
use crate::{internal_topic, loader};

const PRODUCER: (ProducerId, ProducerEpoch) = (ProducerId(1), ProducerEpoch(0));

fn partition() -> Arc<Partition> {
    partition_on(&(Arc::new(CrashFs::default()) as _))
}

fn partition_on(fs: &Arc<dyn Fs>) -> Arc<Partition> {
    let dir = LogDir::open(Arc::clone(fs), Path::new("/data")).unwrap();
    let decide = |_: &TopicPartition, id| Disposition::Open(LogConfig::default(), id);
    let now = Timestamp(0);
    let (manager, _) = LogManager::open(Arc::clone(fs), vec![dir], &decide, 1, now).unwrap();
    let id = TopicPartition {
        topic: "__consumer_offsets".to_owned(),
        partition: PartitionIndex(0),
    };
    let log = manager.create(&id, None, LogConfig::default(), now);
    let unflushed = BrokerConfig::with_overrides([("ottla.flush.on.acks.all", "false")]).unwrap();
    let rules = TopicRules::new(&TopicConfig::default(), &unflushed);
    let flusher = Flusher::start(1, 1, Arc::new(SystemClock)).unwrap();
    Partition::new(
        id,
        TopicId::METADATA,
        log.unwrap(),
        Arc::new(rules),
        Arc::new(flusher),
        Arc::new(DiskSpace::new(0, u64::MAX)),
    )
    .led()
}

fn new_task<S: Shard<Task = Infallible>>(shard: S, partition: Arc<Partition>) -> ShardTask<S> {
    testing::new_task(shard, partition, LeaderEpoch(0))
}

fn producer(guard: Option<VerificationGuard>) -> TransactionalProducer {
    let (id, epoch) = PRODUCER;
    TransactionalProducer { id, epoch, guard }
}

/// The error code of a commit of partition 0 of topic `t`.
fn commit(groups: &mut Groups, guard: Option<VerificationGuard>) -> i16 {
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(5);
    let topic = TxnOffsetCommitRequestTopic::default().with_partitions(vec![partition]);
    let request = TxnOffsetCommitRequest::default()
        .with_group_id(ottla_protocol::messages::GroupId("g".into()))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    match groups.ask(GroupRequest::TxnOffsetCommit(producer(guard), request)) {
        GroupResponse::TxnOffsetCommit(response) => response.topics[0].partitions[0].error_code,
        other => panic!("{other:?}"),
    }
}

fn guard(partition: &Partition) -> VerificationGuard {
    match partition.begin_verification(
        PRODUCER.0,
        PRODUCER.1,
        ottla_protocol::ids::Sequence::NONE,
        false,
    ) {
        Verification::Needed(guard) => guard,
        Verification::Open => panic!("the transaction is open"),
    }
}

/// The result of a marker with the producer's epoch.
fn abort(groups: &mut Groups, guard: Option<VerificationGuard>) -> Result<(), ResponseError> {
    let marker = EndTxnMarker {
        committed: false,
        coordinator_epoch: 0,
    };
    match groups.ask(GroupRequest::EndTransaction(producer(guard), marker)) {
        GroupResponse::EndTransaction(result) => result,
        other => panic!("{other:?}"),
    }
}

/// Without an open transaction no marker would follow, and the offsets would stay pending forever.
#[test]
fn transactional_offset_commit_requires_a_valid_verification_guard() {
    const INVALID_TXN_STATE: i16 = 48;
    let partition = partition();
    let groups = &mut Groups::load(&partition);
    assert_eq!(commit(groups, None), INVALID_TXN_STATE);
    let first_guard = guard(&partition);
    assert_eq!(commit(groups, Some(first_guard)), 0);
    assert_eq!(commit(groups, None), 0, "the transaction is open");
    assert_eq!(abort(groups, None), Ok(()));
    assert_eq!(commit(groups, Some(first_guard)), INVALID_TXN_STATE);
    let offsets = partition.offsets();
    assert_eq!(offsets.last_stable, offsets.high_watermark);
}

#[test]
fn marker_of_the_last_transaction_does_not_end_the_offsets_of_this_one() {
    let partition = partition();
    let groups = &mut Groups::load(&partition);
    let (guard, new_epoch) = (guard(&partition), Some(VerificationGuard::NEW_EPOCH));
    assert_eq!(abort(groups, new_epoch), Ok(()));
    assert_eq!(commit(groups, Some(guard)), 0);
    let late = abort(groups, new_epoch);
    assert_eq!(late, Err(ResponseError::InvalidProducerEpoch));
    let offsets = partition.offsets();
    assert!(offsets.last_stable < offsets.high_watermark);
}

#[test]
fn batches_have_the_configured_codec_if_they_can_be_loaded_again() {
    const KEY: &str = "offsets.topic.compression.codec";
    for (id, max_content, expected) in [
        ("0", usize::MAX, Compression::None),
        ("1", usize::MAX, Compression::Gzip),
        ("2", usize::MAX, Compression::Snappy),
        ("3", usize::MAX, Compression::Lz4),
        ("4", usize::MAX, Compression::Zstd),
        ("5", usize::MAX, Compression::None),
        ("4", 10, Compression::None),
    ] {
        let config = BrokerConfig::with_overrides([(KEY, id)]).unwrap();
        let codec = internal_topic::codec(KEY, config.groups.offsets_topic_compression_codec);
        let partition = partition();
        let groups = &mut Groups::load_with_codec(&partition, codec, max_content);
        assert_eq!(commit(groups, Some(guard(&partition))), 0);
        let reader = partition.reader();
        let start = partition.offsets().log_start;
        let slice = reader.read(start, reader.log_end_offset(), 1 << 20, true);
        let bytes = loader::read_range(&slice.unwrap().ranges[0]).unwrap();
        let (header, _) = loader::batches(bytes).last().unwrap().unwrap();
        assert_eq!(header.codec_id(), expected.id(), "{id}");
        Groups::load_with_codec(&partition, codec, max_content);
    }
}

/// Responds with the number of requests since it was loaded; request 13 makes it panic.
#[derive(Default)]
struct PanickingShard {
    requests: usize,
    responses: VecDeque<(ReplyTo, usize)>,
}

impl Shard for PanickingShard {
    type Request = u8;
    type Response = usize;
    type Record = crate::group::records::GroupRecord;
    type AfterAppend = ();
    type Task = Infallible;
    const KIND: &'static str = "panicking shards";

    fn handle_request(&mut self, _: Now, request: u8, reply_to: ReplyTo) {
        assert_ne!(request, 13, "panic on purpose");
        self.requests += 1;
        self.responses.push_back((reply_to, self.requests));
    }

    fn handle_timeout(&mut self, _: Now) {}

    fn handle_append(&mut self, _: Now, (): (), _: Result<(), AppendFailure>) {}

    fn handle_loaded(&mut self, _: Now) {}

    fn replay(&mut self, _: RecordOrigin, _: Self::Record) {}

    fn replay_end_transaction(&mut self, _: ProducerId, _: bool) {}

    fn entry_count(&self) -> usize {
        0
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        None
    }

    fn poll_effect(&mut self) -> Option<Effect<Self::Record, (), usize>> {
        let (to, response) = self.responses.pop_front()?;
        Some(Effect::Reply { to, response })
    }
}

#[tokio::test]
async fn shard_is_reloaded_after_a_panic() {
    let partition = partition();
    let new_shard_task = move || new_task(PanickingShard::default(), Arc::clone(&partition));
    let (mailbox, calls) = mpsc::channel(8);
    let status = Status::default();
    let load_permits = Semaphore::new(1);
    let runtime = serve(new_shard_task, calls, &load_permits, &status);
    let client = async {
        let ask = async |request| {
            let (reply, response) = oneshot::channel();
            mailbox
                .send(Call::Request(request, None, reply))
                .await
                .unwrap();
            response.await.ok().map(Result::unwrap)
        };
        let responses = [ask(1).await, ask(1).await, ask(13).await, ask(1).await];
        assert_eq!(responses, [Some(1), Some(2), None, Some(1)]);
        assert_eq!(status.stage(), ACTIVE);
        drop(mailbox);
    };
    tokio::join!(runtime, client);
}

/// A read error that can go away, as when the broker ran out of file descriptors.
#[tokio::test(start_paused = true)]
async fn shard_load_is_retried_until_the_log_is_readable() {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let partition = partition_on(&fs);
    let batch = EndTxnMarker {
        committed: true,
        coordinator_epoch: 0,
    };
    let batch = batch.batch(PRODUCER.0, PRODUCER.1, Timestamp(0)).unwrap();
    (partition.append(
        batch,
        AppendOrigin::Coordinator,
        LeaderEpoch(0),
        Timestamp(0),
    ))
    .unwrap();
    partition.log().flush().unwrap();
    partition.log().lock().close_idle_files();
    let dir = Path::new("/data/__consumer_offsets-0");
    let (segment, moved) = (dir.join("00000000000000000000.log"), dir.join("moved"));
    fs.rename(&segment, &moved).unwrap();

    let new_shard_task = move || new_task(PanickingShard::default(), Arc::clone(&partition));
    let (mailbox, calls) = mpsc::channel(8);
    let status = Status::default();
    let load_permits = Semaphore::new(1);
    let runtime = serve(new_shard_task, calls, &load_permits, &status);
    let client = async {
        while status.stage() != FAILED {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        fs.rename(&moved, &segment).unwrap();
        let (reply, response) = oneshot::channel();
        mailbox.send(Call::Request(1, None, reply)).await.unwrap();
        assert_eq!(response.await, Ok(Ok(1)));
        assert_eq!(status.stage(), ACTIVE);
        drop(mailbox);
    };
    tokio::join!(runtime, client);
}
