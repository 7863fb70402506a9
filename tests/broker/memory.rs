//! A broker stays within its memory and its descriptors, and goes on serving.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::path::Path;

use ottla_tests::client::{Client, fetch_request, produce_request};
use ottla_tests::process::BrokerProcess;
use ottla_tests::{TestBroker, records};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
const MAX_TIMESTAMP: i64 = -3;

#[tokio::test]
async fn no_search_or_read_uses_up_the_descriptors() {
    const SEGMENTS: i64 = 40;
    const PARTITIONS: i32 = 4;
    let first = records::now_ms() - 100_000;
    let mut broker = TestBroker::start().await;
    let mut client = broker.client().await;
    (client.create_topic("t", PARTITIONS, &[("segment.ms", "1")])).await;
    client.create_topic("other", 1, &[]).await;
    for segment in 0..SEGMENTS {
        for partition in 0..PARTITIONS {
            let batch = records::at(&[(first + 10 * segment, "x")]);
            client
                .call(9, &produce_request("t", partition, batch, 1))
                .await;
        }
    }
    broker.stop().await;

    let limited = BrokerProcess::start_limited(Path::new(OTTLA), broker.data_dir(), 160);
    let mut client = Client::connect(limited.addr()).await;
    for partition in 0..PARTITIONS {
        let late = first + 10 * (SEGMENTS - 2);
        for (timestamp, offset) in [(late, SEGMENTS - 2), (MAX_TIMESTAMP, SEGMENTS - 1)] {
            let found = client.list_offset("t", partition, timestamp).await;
            assert_eq!((found.error_code, found.offset), (0, offset));
        }
    }
    let mut positions: Vec<_> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
    while positions.iter().any(|(_, offset)| *offset < SEGMENTS) {
        let before = positions.clone();
        let response = (client.call(12, &fetch_request("t", &positions, 1 << 20))).await;
        for read in &response.responses[0].partitions {
            assert_eq!(read.error_code, 0);
            let (_, next) = &mut positions[read.partition_index as usize];
            for offset in records::offsets(read.records.as_deref().unwrap_or_default()) {
                assert_eq!(offset, *next);
                *next += 1;
            }
        }
        assert_ne!(positions, before);
    }
    let mut newcomer = Client::connect(limited.addr()).await;
    let written = newcomer.produce("other", 0, records::batch(&["x"])).await;
    assert_eq!(written.error_code, 0);
}
