//! Records, manifests and keys.

use std::path::PathBuf;

use ottla_protocol::ids::{BrokerId, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::testing::{Random, add_to_corpus, seeds};
use ottla_tiering::catalog::Catalog;
use ottla_tiering::manifest::{Manifest, ManifestError, SegmentIndexes};
use ottla_tiering::object_key::{ObjectKind, is_plain, object_key};
use ottla_tiering::record::{MetadataRecord, SegmentState};
use ottla_tiering::{PartitionId, RemoteSegment};
use uuid::Uuid;

use crate::catalog::segment;

fn indexes() -> SegmentIndexes {
    SegmentIndexes {
        offset: 0..8,
        timestamp: 8..20,
        producer_snapshot: 20..30,
        leader_epoch: 30..38,
        transaction: Some(38..72),
    }
}

#[test]
fn a_partition_has_the_metadata_partition_that_apache_kafka_gives_it() {
    let partition = PartitionId {
        topic: TopicId(Uuid::from_u128(0x6e3d_a184_ff03_434b_9d57_3eab_1d2a_680d)),
        index: PartitionIndex(0),
    };
    assert_eq!(partition.metadata_partition(50), 38);
}

#[test]
fn records_and_manifests_come_back_and_damaged_ones_do_no_harm() {
    for seed in seeds(300) {
        let random = &mut Random(seed);
        let start = random.below_i64(1 << 50);
        let segment = RemoteSegment {
            size: random.below(1 << 31) as u32,
            has_no_aborts: random.chance(50),
            ..segment(
                random.bits().into(),
                (start, start + 9),
                &[(2, start), (10, start + 3)],
            )
        };
        let text = Manifest::encode(&segment, Timestamp(7), 4096, &indexes());
        let manifest = Manifest::parse(text.as_bytes()).unwrap();
        assert_eq!(manifest.segment, Some((segment.clone(), Timestamp(7))));
        assert_eq!(manifest.indexes, indexes());
        let finished = segment.update(SegmentState::CopyFinished, BrokerId(3), Timestamp(8));
        let mut catalog = Catalog::default();
        let records = [segment.copy_started(Timestamp(7)), finished];
        let [first, second] = records.each_ref().map(|it| it.encode().unwrap());
        add_to_corpus("remote_log_metadata", &[&first, b"--", &second]);
        add_to_corpus("manifest", &[text.as_bytes()]);
        for record in records {
            let mut value = record.encode().unwrap();
            assert_eq!(MetadataRecord::decode(&value), Ok(Some(record)));
            assert!(MetadataRecord::decode(&value[..random.index(value.len())]).is_err());
            let at = random.index(value.len());
            value[at] = random.bits() as u8;
            if let Ok(Some(damaged)) = MetadataRecord::decode(&value) {
                catalog.apply(damaged);
            }
        }
        let (mut damaged, at) = (text.into_bytes(), random.index(400));
        damaged[at] = random.one_of(b"-9\"}x");
        drop(Manifest::parse(&damaged));
    }
}

#[test]
fn unknown_types_and_tags_are_tolerated_but_not_unknown_versions() {
    let record = segment(1, (0, 5), &[(0, 0)]).update(
        SegmentState::DeleteStarted,
        BrokerId(1),
        Timestamp(1),
    );
    let mut value = record.encode().unwrap();
    value.splice(value.len() - 1.., [1, 9, 2, 0xAB, 0xCD]);
    assert_eq!(MetadataRecord::decode(&value), Ok(Some(record)));
    assert_eq!(MetadataRecord::decode(&[1, 7, 0, 1, 2, 3]), Ok(None));
    value[2] = 1;
    assert!(MetadataRecord::decode(&value).is_err());
}

#[test]
fn the_last_chunk_is_whole_if_the_size_divides_and_encryption_is_recognized() {
    let text = Manifest::encode(&segment(1, (0, 5), &[(0, 0)]), Timestamp(1), 50, &indexes());
    assert!(
        text.contains(r#""finalTransformedChunkSize":50}"#),
        "{text}"
    );
    let encrypted = text.replace(r#""compression""#, r#""encryption":{},"compression""#);
    assert_eq!(
        Manifest::parse(encrypted.as_bytes()),
        Err(ManifestError::Encrypted)
    );
}

#[test]
fn keys_follow_the_custom_metadata() {
    let key = |custom: Option<&[u8]>| {
        let segment = RemoteSegment {
            custom_metadata: custom.map(Into::into),
            ..segment(1, (42, 50), &[(0, 42)])
        };
        object_key("new/", &segment, ObjectKind::Log)
    };
    let path = "t-AAAAAAAAAAAAAAAAAAAATQ/0/00000000000000000042-AAAAAAAAAAAAAAAAAAAAAQ.log";
    assert_eq!(key(None), format!("new/{path}"));
    assert_eq!(key(Some(b"")), format!("new/{path}"));
    assert_eq!(
        key(Some(b"\x02\x00\x01\x09\x01\x05\x05old/")),
        format!("old/{path}")
    );
    assert_eq!(key(Some(b"\x01\x02\x04\x04a/b")), "new/a/b.log");
    assert!(is_plain(path) && !["/a", "a//b", "a/../b", "a\n"].into_iter().any(is_plain));
}

/// `OTTLA_PLUGIN_SAMPLES` names a directory with `remote_log_metadata.txt` (partition, offset and value in hex on each
/// line) and `bucket`, which Aiven's plugin has written with the prefix `k/`.
#[test]
#[ignore = "needs files of Aiven's plugin"]
fn the_files_of_the_plugin_encode_back_byte_for_byte() {
    let dir = PathBuf::from(std::env::var_os("OTTLA_PLUGIN_SAMPLES").unwrap());
    let (text, mut count) = (
        std::fs::read_to_string(dir.join("remote_log_metadata.txt")).unwrap(),
        0,
    );
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let fields: Vec<&str> = line.split(' ').collect();
        let byte = |at| u8::from_str_radix(&fields[2][at..at + 2], 16).unwrap();
        let value: Vec<u8> = (0..fields[2].len()).step_by(2).map(byte).collect();
        let record = MetadataRecord::decode(&value).unwrap().unwrap();
        assert_eq!(record.encode().unwrap(), value);
        let MetadataRecord::Segment(record) = record else {
            continue;
        };
        let (started, segment) = (
            record.event_timestamp_ms,
            RemoteSegment::from_record(record).unwrap(),
        );
        assert_eq!(segment.copy_started(started).encode().unwrap(), value);
        assert_eq!(
            segment.partition.metadata_partition(50).to_string(),
            fields[0]
        );
        let read = |kind| {
            std::fs::read(dir.join("bucket").join(object_key("k/", &segment, kind))).unwrap()
        };
        let [log, indexes, bytes] = ObjectKind::ALL.map(read);
        let manifest = Manifest::parse(&bytes).unwrap();
        let encoded = Manifest::encode(&segment, started, manifest.chunk_size, &manifest.indexes);
        assert_eq!(encoded.as_bytes(), bytes);
        assert_eq!(
            (log.len() as u64, indexes.len() as u64),
            (manifest.stored_size(), manifest.indexes.end())
        );
        assert_eq!(manifest.segment, Some((segment, started)));
        count += 1;
    }
    assert!(count > 0);
}
