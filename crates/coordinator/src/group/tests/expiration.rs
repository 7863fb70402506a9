//! Expiration of committed offsets (KIP-211).

use super::consumer_client::{Client, heartbeat_until_stable, state};
use super::harness::*;
use crate::group::config::GroupConfig;
use crate::group::message::AfterAppend;
use crate::group::records::{ConsumerGroupKey, ConsumerGroupPartitionMetadataValue, GroupRecord};

const HOUR: u64 = 3_600_000;

fn harness() -> Harness {
    Harness::new(GroupConfig {
        offsets_retention_ms: 3_600_000,
        offsets_retention_check_interval_ms: 60_000,
        ..GroupConfig::default()
    })
}

#[test]
fn offsets_of_a_group_without_members_expire_after_the_commit() {
    let mut h = harness();
    h.commit_offset(7, commit_request("", -1, 1));
    h.sleep(HOUR - 60_000);
    assert_eq!(h.fetch_offset().0, 1);
    h.sleep(120_000);
    assert_eq!(h.fetch_offset().0, -1);
    assert_eq!(h.state(), "Dead");
    h.restart();
    assert_eq!(h.shard.group_count(), 0, "the group was deleted");
}

#[test]
fn offsets_expire_after_the_group_became_empty() {
    let mut h = harness();
    let (ids, generation) = h.stable_group(1);
    h.commit_offset(7, commit_request(&ids[0], generation, 1));
    for _ in 0..2 * HOUR / 9_000 {
        h.sleep(9_000);
        assert_eq!(h.heartbeat(&ids[0], generation), 0);
    }
    assert_eq!(h.fetch_offset().0, 1, "subscribed topics do not expire");
    h.leave(&[(&ids[0], None)]);
    h.sleep(HOUR - 60_000);
    h.restart();
    assert_eq!(h.fetch_offset().0, 1);
    h.sleep(120_000);
    assert_eq!(h.fetch_offset().0, -1);
    assert_eq!(h.state(), "Dead");
}

#[test]
fn offsets_of_unsubscribed_topics_expire_in_a_stable_group() {
    let mut h = harness();
    let (ids, generation) = h.stable_group(1);
    h.commit_offset(7, commit_request(&ids[0], generation, 1));
    let mut old = commit_request(&ids[0], generation, 2);
    old.topics[0].name = text("old").into();
    h.commit_offset(7, old);
    for _ in 0..(HOUR + 120_000) / 9_000 {
        h.sleep(9_000);
        h.heartbeat(&ids[0], generation);
    }
    assert_eq!(h.fetch_offset().0, 1);
    assert_eq!(h.shard.offsets().len(), 1);
    assert_eq!(h.state(), "Stable");
}

#[test]
fn retention_time_of_the_request_is_used() {
    let mut h = harness();
    h.commit_offset(2, commit_request("", -1, 1).with_retention_time_ms(120_000));
    h.restart();
    h.sleep(60_000);
    assert_eq!(h.fetch_offset().0, 1);
    h.sleep(120_000);
    assert_eq!(h.fetch_offset().0, -1);
}

#[test]
fn offsets_do_not_expire_while_a_non_consumer_group_has_members() {
    let mut h = harness();
    let request = join_request("").with_protocol_type(text("connect"));
    let (id, join) = h.join_new_as(request);
    h.sleep(3_000);
    h.join_response(join);
    let sync = h.sync(sync_request(&id, 1, &[]));
    h.sync_response(sync);
    h.commit_offset(7, commit_request(&id, 1, 1));
    for _ in 0..2 * HOUR / 9_000 {
        h.sleep(9_000);
        h.heartbeat(&id, 1);
    }
    assert_eq!(h.fetch_offset().0, 1);
}

#[test]
fn empty_group_without_offsets_is_deleted() {
    let mut h = harness();
    let (ids, _) = h.stable_group(1);
    h.leave(&[(&ids[0], None)]);
    h.sleep(60_000);
    assert_eq!(h.state(), "Dead");
}

/// librdkafka sends an empty regular expression with its topics, and Java's consumer when it gives one up.
#[test]
fn offsets_of_unsubscribed_topics_expire_in_a_consumer_group() {
    for (topics, regex) in [(&["t"][..], None), (&["t"], Some("")), (&[], Some("t.*"))] {
        for is_restarted in [false, true] {
            let mut h = harness();
            h.topics.set("t", 1);
            h.topics.set("old", 1);
            let mut a = Client::new("a", topics);
            a.regex = regex.map(str::to_owned);
            heartbeat_until_stable(&mut h, &mut [&mut a]);
            for topic in ["t", "old"] {
                let mut request = commit_request("a", a.epoch, 1);
                request.topics[0].name = text(topic).into();
                assert_eq!(h.commit_offset(9, request), 0);
            }
            if is_restarted {
                h.restart();
            }
            for (ms, offsets) in [(HOUR - 60_000, 2), (120_000, 1)] {
                for _ in 0..ms / 30_000 {
                    h.sleep(30_000);
                    assert_eq!(a.heartbeat(&mut h), 0);
                }
                assert_eq!(h.shard.offsets().len(), offsets, "{regex:?}");
            }
            assert_eq!(h.fetch_offset().0, 1);
        }
    }
}

#[test]
fn an_expired_group_of_kafka_4_0_does_not_return_after_compaction() {
    let mut h = harness();
    let key = ConsumerGroupKey {
        group_id: "g".to_owned(),
    };
    let value = ConsumerGroupPartitionMetadataValue::default();
    let record = GroupRecord::ConsumerGroupPartitionMetadata(key, Some(value));
    h.shard.shard.append(vec![record], AfterAppend::Nothing);
    // The next request executes the append.
    h.fetch_offset();
    assert_eq!(state(&mut h), "Empty");
    h.sleep(60_000);
    // Only the latest value of each key survives, and no tombstone.
    let log = std::mem::take(&mut h.log);
    for (at, record) in log.iter().enumerate() {
        if record.value.is_some() && log[at + 1..].iter().all(|later| later.key != record.key) {
            h.log.push(record.clone());
        }
    }
    h.restart();
    assert_eq!(h.shard.group_count(), 0);
}
