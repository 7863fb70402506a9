//! A node with many partitions is killed right after each of them was written, and started again.

use std::time::Duration;

use super::cluster::{Cluster, NODES, Topic};
use super::wide_writes::write_everywhere;
use crate::client::Client;
use crate::clock::now;
use crate::error::{BenchError, Result};
use crate::testbed::timestamp_ms;
use crate::versus::controllers::FIRST_ID;

const PARTITIONS_OF_TOPIC: usize = 1000;
/// The last one, so that the indexes of the others stay.
const KILLED: usize = NODES - 1;
const TIMEOUT: Duration = Duration::from_secs(900);
const POLL: Duration = Duration::from_millis(100);

/// The result of one side, in words.
pub(super) fn measure(cluster: &mut Cluster, is_quick: bool) -> Result<String> {
    let create = |index| cluster.create_topic(&format!("many-{index}"), PARTITIONS_OF_TOPIC, &[]);
    let topics = (0..if is_quick { 1 } else { 10 }).map(create);
    let topics = topics.collect::<Result<Vec<_>>>()?;
    for topic in topics.iter().chain(&topics) {
        write_everywhere(cluster, topic, timestamp_ms())?;
    }
    let mut watch = Watch {
        client: cluster.client(0)?,
        topics: &topics,
        has_seen_fenced: false,
    };
    cluster.kill_last()?;
    watch.until_in_sync(NODES - 1)?;
    let start = now();
    std::thread::scope(|scope| {
        let watcher = scope.spawn(|| watch.until_in_sync(NODES));
        cluster.start_last()?;
        (watcher.join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    Ok(format!(
        "{} partitions are in sync {:.1} s after the start; {} healthy node was fenced",
        topics.len() * PARTITIONS_OF_TOPIC,
        (now() - start).as_secs_f64(),
        if watch.has_seen_fenced { "A" } else { "no" }
    ))
}

/// Reads the metadata from a healthy node.
struct Watch<'a> {
    client: Client,
    topics: &'a [Topic],
    /// A healthy node was missing from an answer.
    has_seen_fenced: bool,
}

impl Watch<'_> {
    /// Waits until each partition has had this many in-sync replicas.
    fn until_in_sync(&mut self, replicas: usize) -> Result<()> {
        let start = now();
        for topic in self.topics {
            while !self.is_in_sync(topic, replicas)? {
                if now() - start > TIMEOUT {
                    return Err(BenchError::Server(format!(
                        "not {replicas} replicas in sync after {TIMEOUT:?}"
                    )));
                }
                std::thread::sleep(POLL);
            }
        }
        Ok(())
    }

    fn is_in_sync(&mut self, topic: &Topic, replicas: usize) -> Result<bool> {
        let answer = self.client.look_up(&topic.name)?;
        let ids = answer.brokers.iter().map(|it| it.node_id.0 as usize);
        self.has_seen_fenced |= ids.filter(|id| *id != FIRST_ID + KILLED).count() < NODES - 1;
        let partitions = answer.topics.iter().flat_map(|it| &it.partitions);
        let in_sync = partitions.filter(|it| it.isr_nodes.len() == replicas);
        Ok(in_sync.count() == PARTITIONS_OF_TOPIC)
    }
}
