//! Consumers of records that are not in the page cache: what they get, and how often the disk is read for them.

use std::fs::File;
use std::os::fd::AsFd;
use std::time::Duration;

use ottla_protocol::testing::skip;
use ottla_storage::platform::{self, FileSystem};
use ottla_tests::client::fetch_request;
use ottla_tests::{TestBroker, records};

const VALUE_LEN: usize = 100_000;

/// A restarted broker whose topic `t` has `batches` records in each partition, none of them in the page cache. `None` if
/// the file system does not report what is cached.
async fn cold_broker(partitions: i32, batches: i64) -> Option<TestBroker> {
    let mut broker = TestBroker::start_with(&[("ottla.scrub.bytes.per.second", "0")]).await;
    let dir = File::open(broker.data_dir()).expect("the data directory");
    if platform::current().file_system(&dir) != FileSystem::Local {
        return None;
    }
    let mut client = broker.client().await;
    client.create_topic("t", partitions, &[]).await;
    let batch = records::batch(&[&"x".repeat(VALUE_LEN)]);
    for partition in 0..partitions {
        for _ in 0..batches {
            let produced = client.produce("t", partition, batch.clone()).await;
            assert_eq!(produced.error_code, 0);
        }
    }
    broker.restart().await;
    for partition in 0..partitions {
        let dir = broker.data_dir().join(format!("t-{partition}"));
        for entry in std::fs::read_dir(dir).expect("the partition's directory") {
            let file = File::open(entry.expect("an entry").path()).expect("an open file");
            file.sync_all().expect("a synced file");
            platform::current().drop_pages(file.as_fd(), 0, None);
        }
    }
    Some(broker)
}

/// Reads all of `t` with read_committed, in responses of at most `max_bytes`, and checks that each record arrives once.
/// Returns the number of responses.
async fn consume(broker: &TestBroker, partitions: i32, batches: i64, max_bytes: i32) -> usize {
    let mut client = broker.client().await;
    let mut positions = Vec::from_iter((0..partitions).map(|partition| (partition, 0)));
    let mut responses = 0;
    while positions.iter().any(|(_, next)| *next < batches) {
        let request = fetch_request("t", &positions, 1 << 20)
            .with_max_bytes(max_bytes)
            .with_isolation_level(1);
        let response = client.call(12, &request).await;
        let mut bytes = 0;
        for data in &response.responses[0].partitions {
            assert_eq!(data.error_code, 0);
            let batch = data.records.as_deref().unwrap_or_default();
            bytes += batch.len();
            let next = &mut positions[data.partition_index as usize].1;
            for offset in records::offsets(batch) {
                assert_eq!(offset, *next);
                *next += 1;
            }
        }
        assert!((1..=max_bytes as usize).contains(&bytes), "{bytes}");
        responses += 1;
    }
    // The bytes of a response are counted before the connection reads the next request.
    client.call(12, &fetch_request("t", &positions, 1)).await;
    responses
}

async fn fetched_bytes(broker: &TestBroker, kind: &str) -> f64 {
    let series = format!("ottla_fetch_page_cache_{kind}_bytes_total");
    broker.metric(&series).await.expect("the metric")
}

#[tokio::test]
async fn five_consumers_of_the_same_old_records_read_the_disk_at_most_twice() {
    let Some(broker) = cold_broker(2, 150).await else {
        return skip("a file system that reports what is cached");
    };
    let size = (300 * VALUE_LEN) as f64;
    consume(&broker, 2, 150, 50 << 20).await;
    let first = fetched_bytes(&broker, "miss").await;
    // A fast disk turns some misses into hits, because the broker's probe starts the read.
    assert!(first > 0.2 * size, "{first} of {size}");
    for _ in 0..4 {
        consume(&broker, 2, 150, 50 << 20).await;
    }
    let misses = fetched_bytes(&broker, "miss").await;
    assert!(misses < 2.1 * size, "{misses} of {size}");
    let sent = broker
        .metric("ottla_sendfile_bytes_total{tls=\"false\"}")
        .await;
    assert_eq!(Some(fetched_bytes(&broker, "hit").await + misses), sent);
}

#[tokio::test]
async fn cold_responses_for_many_partitions_are_full_and_skip_nothing() {
    let Some(broker) = cold_broker(100, 3).await else {
        return skip("a file system that reports what is cached");
    };
    // Twenty batches fit into a response.
    assert_eq!(consume(&broker, 100, 3, 2 << 20).await, 15);
}

/// Whether one fetch of many cold partitions leads to more reads than its own response needs.
async fn reads_ahead(broker: &TestBroker, partitions: i32) -> bool {
    let mut client = broker.client().await;
    let positions = Vec::from_iter((0..partitions).map(|partition| (partition, 0)));
    // Five partitions fit, and each takes one read.
    let request = fetch_request("t", &positions, 1 << 20).with_max_bytes(2 << 20);
    client.call(12, &request).await;
    let has_read_ahead = async {
        while broker.metric("ottla_page_cache_miss_reads_total").await < Some(15.0) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(10), has_read_ahead).await;
    waited.is_ok()
}

#[tokio::test]
async fn partitions_that_get_no_room_in_a_cold_response_are_read_ahead() {
    // On a busy machine, a fast disk can answer before the broker notices that it has missed the page cache.
    for _ in 0..8 {
        let Some(broker) = cold_broker(60, 4).await else {
            return skip("a file system that reports what is cached");
        };
        if reads_ahead(&broker, 60).await {
            return;
        }
    }
    panic!("no reads without another fetch");
}
