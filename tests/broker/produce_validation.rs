//! With `ottla.produce.validation=header` a log may have batches whose records are garbage. The broker goes on.

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::record::batch::{CRC_AT, CRC_START, HEADER_LEN, crc32c};
use ottla_protocol::record::{BatchBuilder, RecordReader};
use ottla_tests::TestBroker;
use ottla_tests::client::Client;
use ottla_tests::records::{self, Codec};

const HEADER: (&str, &str) = ("ottla.produce.validation", "header");

/// The batch with a right CRC after `change` of its records.
fn altered(batch: &[u8], change: impl FnOnce(&mut [u8])) -> Bytes {
    let mut bytes = batch.to_vec();
    change(&mut bytes[HEADER_LEN..]);
    let crc = crc32c(&bytes[CRC_START..]);
    bytes[CRC_AT..CRC_START].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

/// Two records that cannot be read.
fn garbage(codec: Codec, at: i64) -> Bytes {
    let batch = records::compressed_at(codec, &[(at, "a"), (at + 1, "b")]);
    altered(&batch, |body| body.fill(0xff))
}

async fn error_of(client: &mut Client, topic: &str, batch: Bytes) -> Option<ResponseError> {
    ResponseError::try_from_code(client.produce(topic, 0, batch).await.error_code)
}

#[tokio::test]
async fn a_listener_has_its_own_validation() {
    for (of_broker, of_listener) in [("records", "header"), ("header", "records")] {
        let broker = TestBroker::start_with(&[
            ("listeners", "PLAINTEXT://127.0.0.1:0,OWN://127.0.0.1:0"),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,OWN:PLAINTEXT",
            ),
            ("ottla.produce.validation", of_broker),
            ("listener.name.own.ottla.produce.validation", of_listener),
        ])
        .await;
        broker.client().await.create_topic("t", 1, &[]).await;
        for (addr, validation) in broker.addresses().into_iter().zip([of_broker, of_listener]) {
            let mut client = Client::connect(addr).await;
            let error = error_of(&mut client, "t", garbage(Codec::Zstd, 1000)).await;
            let expected = (validation == "records").then_some(ResponseError::InvalidRecord);
            assert_eq!(error, expected, "{validation}");
        }
    }
}

#[tokio::test]
async fn records_are_read_where_the_topic_needs_them() {
    let broker = TestBroker::start_with(&[HEADER]).await;
    let mut client = broker.client().await;
    for config in [
        ("cleanup.policy", "compact"),
        ("compression.type", "gzip"),
        ("max.decompressed.message.bytes", "100000"),
        ("message.timestamp.before.max.ms", "86400000"),
    ] {
        client.create_topic(config.0, 1, &[config]).await;
        let batch = garbage(Codec::Lz4, records::now_ms());
        let error = error_of(&mut client, config.0, batch).await;
        assert_eq!(error, Some(ResponseError::InvalidRecord), "{config:?}");
    }
}

#[tokio::test]
async fn garbage_is_served_and_searched_by_time_also_after_a_restart() {
    let mut broker = TestBroker::start_with(&[HEADER]).await;
    let mut client = broker.client().await;
    let forever = ("retention.ms", "-1");
    client.create_topic("t", 1, &[forever]).await;
    let delayed = [
        ("message.timestamp.type", "LogAppendTime"),
        ("ottla.delivery.delay.ms", "1"),
    ];
    client.create_topic("delayed", 1, &delayed).await;
    for (codec, at) in Codec::ALL.into_iter().zip(1..) {
        for topic in ["t", "delayed"] {
            let batch = garbage(codec, 1000 * at);
            assert_eq!(error_of(&mut client, topic, batch).await, None);
        }
    }
    let good = records::at(&[(9000, "a"), (9010, "b")]);
    assert_eq!(error_of(&mut client, "t", good).await, None);
    broker.restart().await;
    let mut client = broker.client().await;
    for (time, offset) in [(0, 0), (2001, 2), (2002, 4), (9005, 11), (-3, 11)] {
        let found = client.list_offset("t", 0, time).await;
        assert_eq!((found.error_code, found.offset), (0, offset), "{time}");
    }
    while client.list_offset("delayed", 0, -1).await.offset < 10 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    for (topic, batches) in [("t", 6), ("delayed", 5)] {
        let fetched = client.fetch(topic, 0, 0, 1 << 20).await.records.unwrap();
        assert!(records::crc_is_right(&fetched));
        assert_eq!(records::batches(&fetched).len(), batches);
    }
}

fn record(key: &str, value: Option<&str>) -> Bytes {
    let mut builder = BatchBuilder::new();
    let now = Timestamp(records::now_ms());
    builder.append(now, Some(key.as_bytes()), value.map(str::as_bytes));
    builder.build().expect("a batch").to_bytes()
}

#[tokio::test]
async fn compaction_keeps_garbage_and_removes_nothing_because_of_it() {
    let broker = TestBroker::start_with(&[HEADER, ("log.cleaner.backoff.ms", "20")]).await;
    let mut client = broker.client().await;
    let configs = [
        ("segment.bytes", "1048576"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    client.create_topic("t", 1, &configs).await;
    // The fourth byte of this record is its offset delta.
    let beyond = altered(&record("late", Some("false")), |body| body[3] = 2 * 60);
    let two = records::keyed(&[("early", "false"), ("x", "y")]);
    let half = altered(&two, |body| *body.last_mut().unwrap() = 0xff);
    let filler = "x".repeat(600_000);
    let batches = [
        record("early", Some("true")),
        record("twice", Some("false")),
        garbage(Codec::Lz4, records::now_ms()),
        half,
        beyond,
        record("late", Some("true")),
        record("twice", Some("true")),
        record("filler", Some(&filler)),
        record("filler", Some(&filler)),
    ];
    for batch in batches {
        assert_eq!(error_of(&mut client, "t", batch).await, None);
    }
    let compact = [("cleanup.policy", "compact")];
    client.alter_topic("t", &compact).await;
    let compacted = async {
        loop {
            let fetched = client.fetch("t", 0, 0, 10_000).await.records.unwrap();
            let batches = records::batches(&fetched);
            let offsets = batches.iter().map(|(header, _)| header.base_offset().0);
            let offsets: Vec<_> = offsets.take(6).collect();
            if !offsets.contains(&1) {
                let (header, bytes) = batches[1];
                let reader = RecordReader::new(&header, &bytes[HEADER_LEN..], 1 << 20);
                assert!(!reader.is_ok_and(|mut reader| reader.next().is_ok()));
                return offsets;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let offsets = tokio::time::timeout(Duration::from_secs(60), compacted).await;
    assert_eq!(offsets.unwrap(), [0, 2, 4, 6, 7, 8]);
}
