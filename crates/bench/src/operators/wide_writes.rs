//! Writes that reach all partitions of a topic at once: their first write, a plain one, and one at which all of them roll.
//! Meanwhile single records are written to another topic.

use std::time::Duration;

use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};

use super::cluster::{Cluster, NODES, Topic};
use super::producer;
use super::syncs::SyncCounter;
use crate::batch;
use crate::clock::now;
use crate::error::Result;
use crate::markdown::short;
use crate::report::aligned;
use crate::request::{PRODUCE_VERSION, topic_name};
use crate::testbed::timestamp_ms;

const PARTITIONS: [usize; 2] = [100, 1000];
const REPEATS: usize = 5;
const BATCH_LEN: usize = 200;
const SEGMENT_MS: i64 = 60_000;
/// Each write, and by how much its timestamp is after that of the first.
const WRITES: [(&str, i64); 3] = [("first", 0), ("plain", 0), ("rolls", 2 * SEGMENT_MS)];
/// Lets the brokers finish what the previous step has left for the background.
const PAUSE: Duration = Duration::from_secs(3);
/// Between two records for the other topic.
const PROBE_PAUSE: Duration = Duration::from_millis(2);
/// Enough flushes for Ottla to create its journals.
const WARM_UP_WRITES: usize = 300;

/// What the repeats of one kind of write have shown.
#[derive(Default)]
struct Samples {
    syncs: Vec<u64>,
    answers: Vec<Duration>,
    /// The latencies of the other topic.
    others: Vec<Duration>,
}

/// The table of one side.
pub(super) fn measure(cluster: &Cluster) -> Result<String> {
    let other = cluster.create_topic("other", 1, &[])?;
    let (mut client, one) = (
        cluster.client(other.leaders[0])?,
        batch::sized(BATCH_LEN, timestamp_ms())?,
    );
    let mut probe = || -> Result<Duration> {
        std::thread::sleep(PROBE_PAUSE);
        let start = now();
        producer::send(&mut client, &other, 0, one.clone())?;
        producer::receive(&mut client).map(|()| now() - start)
    };
    (0..WARM_UP_WRITES).try_for_each(|_| probe().map(drop))?;
    let mut rows = Vec::new();
    for partitions in PARTITIONS {
        let mut samples: [Samples; 3] = Default::default();
        for repeat in 0..REPEATS {
            let name = format!("wide-{partitions}-{repeat}");
            let configs = [("segment.ms", SEGMENT_MS.to_string())];
            let topic = cluster.create_topic(&name, partitions, &configs)?;
            let first = timestamp_ms() - 10 * SEGMENT_MS;
            for ((_, later), samples) in WRITES.iter().zip(&mut samples) {
                std::thread::sleep(PAUSE);
                samples.add(cluster, &topic, first + later, &mut probe)?;
            }
            cluster.client(0)?.delete_topic(&name)?;
        }
        let writes = WRITES.iter().zip(samples);
        rows.extend(writes.map(|((write, _), samples)| samples.row(partitions, write)));
    }
    let head = [
        "partitions",
        "write",
        "syncs",
        "answer ms",
        "other topic: p99 ms",
        "its writes",
    ];
    Ok(format!("\n{}", aligned(&head, &rows)))
}

impl Samples {
    fn add(
        &mut self,
        cluster: &Cluster,
        topic: &Topic,
        timestamp: i64,
        probe: &mut dyn FnMut() -> Result<Duration>,
    ) -> Result<()> {
        let counter = SyncCounter::start(cluster);
        let answer = std::thread::scope(|scope| {
            let writer = scope.spawn(|| write_everywhere(cluster, topic, timestamp));
            while !writer.is_finished() {
                self.others.push(probe()?);
            }
            (writer.join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        self.syncs.extend(counter.stop()?);
        self.answers.push(answer?);
        Ok(())
    }

    /// Medians of the repeats, and p99 of all of them together.
    fn row(mut self, partitions: usize, write: &str) -> Vec<String> {
        self.syncs.sort_unstable();
        self.answers.sort_unstable();
        self.others.sort_unstable();
        let millis = |time: Option<&Duration>| time.map(|it| short(it.as_secs_f64() * 1e3));
        let cells = [
            Some(partitions.to_string()),
            Some(write.to_owned()),
            self.syncs.get(self.syncs.len() / 2).map(u64::to_string),
            millis(self.answers.get(self.answers.len() / 2)),
            millis(self.others.iter().nth_back(self.others.len() / 100)),
            Some(self.others.len().to_string()),
        ];
        Vec::from(cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())))
    }
}

/// Writes a batch to each partition, with one request to each node. Returns the time until the last answer.
pub(super) fn write_everywhere(
    cluster: &Cluster,
    topic: &Topic,
    timestamp: i64,
) -> Result<Duration> {
    let batch = batch::sized(BATCH_LEN, timestamp)?;
    let (start, mut clients) = (now(), Vec::new());
    for node in 0..NODES {
        let led = (0..topic.leaders.len()).filter(|index| topic.leaders[*index] == node);
        let partitions = led.map(|index| {
            PartitionProduceData::default()
                .with_index(index as i32)
                .with_records(Some(batch.clone()))
        });
        let data = TopicProduceData::default()
            .with_name(topic_name(&topic.name))
            .with_partition_data(partitions.collect());
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(60_000)
            .with_topic_data(vec![data]);
        let mut client = cluster.client(node)?;
        client.send(PRODUCE_VERSION, &request)?;
        clients.push(client);
    }
    clients.iter_mut().try_for_each(producer::receive)?;
    Ok(now() - start)
}
