//! The expected bytes were generated with Apache Kafka 4.4.0's own classes (`MessageUtil.toVersionPrefixedByteBuffer`).

use ottla_protocol::ids::TopicId;
use uuid::Uuid;

use crate::record::{CoordinatorRecord, EncodedRecord};
use crate::share::records::*;

fn bytes(hex: &str) -> Vec<u8> {
    hex::decode(hex).unwrap()
}

#[test]
fn records_are_those_of_apache_kafka() {
    let key = ShareStateKey {
        group_id: "g".into(),
        topic_id: TopicId(Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10)),
        partition: 7,
    };
    let batch = |first_offset, last_offset, delivery_state, delivery_count| {
        vec![StateBatch {
            first_offset,
            last_offset,
            delivery_state,
            delivery_count,
        }]
    };
    let snapshot = |delivery_complete_count| ShareSnapshotValue {
        snapshot_epoch: 3,
        state_epoch: 2,
        leader_epoch: 5,
        start_offset: 42,
        delivery_complete_count,
        create_timestamp: 1_700_000_000_000,
        write_timestamp: 1_700_000_000_001,
        state_batches: batch(42, 49, 2, 3),
    };
    let update = |delivery_complete_count| ShareUpdateValue {
        snapshot_epoch: 3,
        leader_epoch: 5,
        start_offset: -1,
        delivery_complete_count,
        state_batches: batch(50, 51, 0, 1),
    };
    let snapshot_of = |value| ShareRecord::Snapshot(key.clone(), value);
    let update_of = |value| ShareRecord::Update(key.clone(), value);
    let table = [
        (snapshot_of(None), None),
        (
            snapshot_of(Some(snapshot(-1))),
            Some(
                "0000000000030000000200000005000000000000002a0000018bcfe568000000018bcfe5680102000000000000002a00000000000000310200030000",
            ),
        ),
        (
            snapshot_of(Some(snapshot(8))),
            Some(
                "0000000000030000000200000005000000000000002a0000018bcfe568000000018bcfe5680102000000000000002a00000000000000310200030001000400000008",
            ),
        ),
        (
            update_of(update(-1)),
            Some(
                "00000000000300000005ffffffffffffffff02000000000000003200000000000000330000010000",
            ),
        ),
        (
            update_of(update(8)),
            Some(
                "00000000000300000005ffffffffffffffff02000000000000003200000000000000330000010001000400000008",
            ),
        ),
    ];
    for (record, value) in table {
        let kind = match record {
            ShareRecord::Snapshot(..) => "0000",
            ShareRecord::Update(..) => "0001",
        };
        let expected = EncodedRecord {
            key: bytes(&format!(
                "{kind}0001670102030405060708090a0b0c0d0e0f1000000007"
            )),
            value: value.map(bytes),
        };
        assert_eq!(record.encode().unwrap(), expected);
        let decoded = ShareRecord::decode(&expected.key, expected.value.as_deref());
        assert_eq!(decoded.unwrap(), record);
    }
}
