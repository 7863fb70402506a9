//! Reads a topic from its beginning with read_committed, one request at a time, with the limits that the Java client and
//! librdkafka have by default.

use std::time::Duration;

use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::record::BatchHeader;

use crate::client::{Client, check_error_code};
use crate::clock::now;
use crate::error::{BenchError, Result};
use crate::request::{FETCH_VERSION, topic_name};

const PARTITION_MAX_BYTES: i32 = 1 << 20;
const MAX_BYTES: i32 = 50 << 20;
const TIMEOUT: Duration = Duration::from_secs(600);

/// Fetches until it has received `bytes` of data batches.
pub(super) fn consume(
    client: &mut Client,
    topic: &str,
    partitions: usize,
    bytes: usize,
) -> Result<()> {
    let mut offsets = vec![0; partitions];
    let mut order = Vec::from_iter(0..partitions);
    let mut received = 0;
    let start = now();
    while received < bytes {
        if now() - start > TIMEOUT {
            return Err(BenchError::Server(format!(
                "only {received} of {bytes} bytes were fetched in {TIMEOUT:?}"
            )));
        }
        let response = client.call(FETCH_VERSION, &request(topic, &order, &offsets))?;
        check_error_code("Fetch", response.error_code)?;
        let mut is_served = vec![false; partitions];
        for data in response.responses.iter().flat_map(|it| &it.partitions) {
            check_error_code("Fetch", data.error_code)?;
            let index = data.partition_index as usize;
            let unknown = || BenchError::Malformed(format!("partition {index}"));
            let offset = offsets.get_mut(index).ok_or_else(unknown)?;
            let mut rest = data.records.as_deref().unwrap_or_default();
            // Apache Kafka cuts off the last batch.
            while let Some(header) = BatchHeader::read(rest)
                && let Some(len) = header.size().filter(|len| *len <= rest.len())
            {
                received += if header.is_control() { 0 } else { len };
                *offset = header.next_offset().0;
                is_served[index] = true;
                rest = &rest[len..];
            }
        }
        // As in the Java client, the partitions that had records go to the end.
        order.sort_by_key(|index| is_served[*index]);
    }
    Ok(())
}

fn request(topic: &str, order: &[usize], offsets: &[i64]) -> FetchRequest {
    let partitions = order.iter().map(|index| {
        FetchPartition::default()
            .with_partition(*index as i32)
            .with_fetch_offset(offsets[*index])
            .with_partition_max_bytes(PARTITION_MAX_BYTES)
    });
    let topic = FetchTopic::default()
        .with_topic(topic_name(topic))
        .with_partitions(partitions.collect());
    FetchRequest::default()
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_max_bytes(MAX_BYTES)
        .with_isolation_level(1)
        .with_topics(vec![topic])
}
