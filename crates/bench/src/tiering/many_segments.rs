//! The start of a broker whose topic `__remote_log_metadata` describes many segments. Their objects do not exist, because
//! a start reads none.

use std::path::{Path as FilePath, PathBuf};

use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::record::BatchBuilder;
use ottla_storage::EpochEntry;
use ottla_tiering::record::{SegmentState, TOPIC};
use ottla_tiering::{PartitionId, RemoteSegment};
use uuid::Uuid;

use super::{LATEST_TIERED, in_directory, ottla};
use crate::case::{Case, Measure};
use crate::clock::now;
use crate::drive::Conversation;
use crate::error::{BenchError, Context, Result};
use crate::produce::ToBroker;
use crate::request::{Template, unencodable};
use crate::sample::{Metric, Sample, Target};
use crate::server::Server;
use crate::testbed::{Testbed, timestamp_ms};
use crate::versus::eventually;

const NAME: &str = "bench-many-segments";
const PARTITIONS: usize = 100;
const METADATA_PARTITIONS: usize = 50;
const OFFSETS_IN_SEGMENT: i64 = 1_000_000;

/// 100,000 segments against a tenth of that.
pub(super) fn case<'a>(like: &'a Testbed, program: &'a FilePath) -> Case<'a> {
    let side = |segments: usize| -> Measure<'a> {
        let data = like.scratch.join(format!("segments-{segments}"));
        Box::new(move || {
            let end = (segments / PARTITIONS) as i64 * OFFSETS_IN_SEGMENT;
            if !data.exists() {
                describe(&start(like, program, &data)?, segments / PARTITIONS)?;
                begin_logs_at(&data, end).context("moving the local start of the logs")?;
            }
            let began = now();
            let broker = start(like, program, &data)?;
            let mut client = crate::client::Client::connect(broker.address)?;
            eventually("all remote segments", || {
                let found = client.offsets(NAME, PARTITIONS, LATEST_TIERED)?;
                Ok((found == [end - 1; PARTITIONS]).then_some(()))
            })?;
            broker.with_usage(Sample {
                wall: now() - began,
                ..Sample::default()
            })
        })
    };
    let sides = [("10,000", side(10_000)), ("100,000", side(100_000))];
    let targets = [Metric::Millis, Metric::Rss].map(|it| Target::AtMostTimesFirst(it, 10.0));
    super::case("start with remote segments", sides, targets.into())
}

fn start(like: &Testbed, program: &FilePath, data: &FilePath) -> Result<Server> {
    let root: PathBuf = data.with_extension("tier");
    ottla(like, program, data, in_directory(&root))
}

/// Creates both topics, and writes the records of `count` segments for each partition, each in a batch of its own.
fn describe(broker: &Server, count: usize) -> Result<()> {
    let mut client = crate::client::Client::connect(broker.address)?;
    let for_ever = ("retention.ms", "-1");
    client.create_topic_with(TOPIC, METADATA_PARTITIONS, &[for_ever], &[])?;
    let tiered = [for_ever, ("remote.storage.enable", "true")];
    client.create_topic_with(NAME, PARTITIONS, &tiered, &[])?;
    let described = client.look_up(NAME)?;
    let topic = described.topics.first().map(|it| TopicId(it.topic_id));
    let topic = topic.ok_or_else(|| BenchError::Malformed("no topic is described".into()))?;
    let (time, mut producer) = (Timestamp(timestamp_ms()), None);
    for (index, number) in (0..PARTITIONS).flat_map(|it| (0..count).map(move |n| (it, n))) {
        let index = PartitionIndex(index as i32);
        let segment = segment(PartitionId { topic, index }, number as i64, time);
        let place = segment.partition.metadata_partition(METADATA_PARTITIONS);
        let finished = segment.update(SegmentState::CopyFinished, segment.broker, time);
        for record in [segment.copy_started(time), finished] {
            let mut builder = BatchBuilder::new();
            builder.append(time, None, Some(&record.encode().map_err(unencodable)?));
            let batch = builder.build().map_err(unencodable)?.to_bytes();
            let mut template = Template::produce_to(TOPIC, place..place + 1, &batch, 1)?;
            let producer: &mut ToBroker = match &mut producer {
                Some(producer) => producer,
                none => none.insert(ToBroker::one_at_a_time_to(
                    broker.address,
                    template.clone(),
                )?),
            };
            producer.turn_with(&mut template)?;
        }
    }
    producer.map_or(Ok(()), |mut it| it.finish())
}

/// Makes the empty logs of a stopped broker look as if all their records before `offset` had left the local disk.
fn begin_logs_at(data: &FilePath, offset: i64) -> std::io::Result<()> {
    for index in 0..PARTITIONS {
        let dir = data.join(format!("{NAME}-{index}"));
        for entry in std::fs::read_dir(&dir)? {
            let path = entry?.path();
            if !path.ends_with("partition.metadata") {
                std::fs::remove_file(path)?;
            }
        }
        std::fs::write(dir.join(format!("{offset:020}.log")), "")?;
        std::fs::write(dir.join("leader-epoch-checkpoint"), "0\n1\n0 0\n")?;
    }
    Ok(())
}

fn segment(partition: PartitionId, number: i64, time: Timestamp) -> RemoteSegment {
    let start = Offset(number * OFFSETS_IN_SEGMENT);
    let epoch = EpochEntry {
        epoch: LeaderEpoch(0),
        start_offset: start,
    };
    RemoteSegment {
        id: Uuid::new_v4(),
        topic: NAME.into(),
        partition,
        start,
        end: start.plus(OFFSETS_IN_SEGMENT),
        max_timestamp: time,
        size: 1 << 30,
        epochs: [epoch].into(),
        broker: BrokerId(1),
        custom_metadata: None,
        has_no_aborts: true,
    }
}
