//! Many partitions, and many segments of one.

use std::ops::Range;
use std::thread::sleep;

use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{FetchRequest, ProduceRequest};
use ottla_protocol::record::BatchBuilder;

use super::Run;
use crate::client::{Client, check_error_code};
use crate::error::{BenchError, Context, Result};
use crate::operators::Cluster;
use crate::request::{topic_name, unencodable};
use crate::testbed::timestamp_ms;
use crate::versus::eventually;

/// The most partitions of one topic.
const TOPIC_SIZE: usize = 100;
/// Each batch with a later timestamp starts a segment.
const SMALL_SEGMENTS: (&str, &str) = ("segment.ms", "1");
/// Number of fetches in a sample.
const FETCHES: usize = 1000;

/// Names and sizes of topics that have this many partitions together.
pub(super) fn topics(partitions: usize) -> impl Iterator<Item = (String, usize)> {
    let firsts = (0..partitions).step_by(TOPIC_SIZE);
    firsts.map(move |first| {
        (
            format!("bench-costs-{first}"),
            TOPIC_SIZE.min(partitions - first),
        )
    })
}

/// Appends a segment with two records of the same key to each partition, for each of these numbers.
fn append_segments(
    client: &mut Client,
    (topic, partitions): (&str, usize),
    numbers: Range<usize>,
) -> Result<()> {
    let first = timestamp_ms() - 3_600_000;
    for number in numbers {
        let mut batch = BatchBuilder::new();
        for value in [b"old", b"new"] {
            batch.append(
                Timestamp(first + 10 * number as i64),
                Some(b"key"),
                Some(value),
            );
        }
        let batch = batch.build().map_err(unencodable)?.to_bytes();
        let data = (0..partitions as i32).map(|index| {
            PartitionProduceData::default()
                .with_index(index)
                .with_records(Some(batch.clone()))
        });
        let data = TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(data.collect());
        let request = ProduceRequest::default()
            .with_acks(1)
            .with_timeout_ms(60_000)
            .with_topic_data(vec![data]);
        let responses = client.call(9, &request)?.responses;
        let mut results = responses.iter().flat_map(|it| &it.partition_responses);
        results.try_for_each(|it| check_error_code("Produce", it.error_code))?;
    }
    Ok(())
}

/// All partitions become due for compaction at once. This is measured once, and without a warm-up.
pub(super) fn compaction(run: &Run<'_>) -> Result<Vec<f64>> {
    let node = run.start()?;
    let mut client = node.client()?;
    for (topic, partitions) in topics(run.size) {
        client.create_topic_with(&topic, partitions, &[SMALL_SEGMENTS], &[])?;
        append_segments(&mut client, (&topic, partitions), 0..2)?;
    }
    let checkpoint = node.data.join("cleaner-offset-checkpoint");
    let count_compacted = || {
        let text = std::fs::read_to_string(&checkpoint).unwrap_or_default();
        let entries = text.lines().filter(|line| !line.contains("##"));
        entries
            .filter(|line| line.starts_with("bench-costs-"))
            .count()
    };
    let cpu = node.cpu(|| {
        for (topic, _) in topics(run.size) {
            client.configure(&topic, "cleanup.policy", "compact")?;
        }
        let mut compacted = 0;
        while compacted < run.size {
            let more = || Ok(Some(count_compacted()).filter(|count| *count > compacted));
            compacted = eventually("more compacted partitions", more)?;
        }
        Ok(())
    })?;
    Ok(vec![cpu / run.size as f64])
}

/// A fetch from the first segment of a log without aborted transactions.
pub(super) fn read_committed(run: &Run<'_>) -> Result<Vec<f64>> {
    const TOPIC: &str = "bench-costs";
    let node = run.start()?;
    let mut client = node.client()?;
    client.create_topic_with(TOPIC, 1, &[SMALL_SEGMENTS], &[])?;
    append_segments(&mut client, (TOPIC, 1), 0..run.size)?;
    let files = std::fs::read_dir(node.data.join(format!("{TOPIC}-0"))).context("listing a log")?;
    let is_segment = |name: &std::ffi::OsStr| name.to_string_lossy().ends_with(".log");
    let segments = files
        .flatten()
        .filter(|it| is_segment(&it.file_name()))
        .count();
    if segments < run.size {
        return Err(BenchError::Server(format!(
            "the log has only {segments} segments"
        )));
    }
    let topic = FetchTopic::default()
        .with_topic(topic_name(TOPIC))
        .with_partitions(vec![FetchPartition::default().with_partition_max_bytes(1)]);
    let request = FetchRequest::default()
        .with_isolation_level(1)
        .with_topics(vec![topic]);
    let mut fetch = || {
        let responses = client.call(12, &request)?.responses;
        let mut partitions = responses.iter().flat_map(|topic| &topic.partitions);
        match partitions.any(|it| it.records.as_ref().is_some_and(|it| !it.is_empty())) {
            true => Ok(()),
            false => Err(BenchError::Server("a fetch has no records".into())),
        }
    };
    run.medians(|| Ok([node.cpu(|| (0..FETCHES).try_for_each(|_| fetch()))? / FETCHES as f64]))
}

/// Three nodes without clients, each with a replica of every partition.
pub(super) fn idle_cluster(run: &Run<'_>) -> Result<Vec<f64>> {
    let cluster = Cluster::start_with(run.side, &run.site, run.site.scratch, &[])?;
    for (topic, partitions) in topics(run.size) {
        cluster.create_topic(&topic, partitions, &[])?;
    }
    let cpu = || {
        let each = cluster
            .nodes
            .iter()
            .map(|node| Ok(node.clock.read()?.as_secs_f64()));
        each.sum::<Result<f64>>()
    };
    // Five seconds in a full run, so that each sample has all frequent jobs.
    let time = 25 * run.settings.slice;
    let replicas = cluster.nodes.len() * run.size;
    run.medians(|| {
        let before = cpu()?;
        sleep(time);
        Ok([(cpu()? - before) / time.as_secs_f64() / replicas as f64])
    })
}
