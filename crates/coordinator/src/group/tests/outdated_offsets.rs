//! Offsets of a topic whose deletion the shard has not been told.

use std::sync::Arc;

use ottla_metadata::response_budget::ResponseBudget;
use ottla_protocol::ids::{Offset, ProducerEpoch, ProducerId, TopicId};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

use super::harness::*;
use crate::group::config::GroupConfig;
use crate::group::message::{GroupRequest, GroupResponse};
use crate::group::records::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use crate::group::sample::SampleScope;
use crate::shard::{AppendFailure, RecordOrigin, Shard};

const CHECK_MS: u64 = 60_000;

/// A shard in which a group has the offset 10 in the topic `t`, for this id.
fn with_offset(id: TopicId) -> Harness {
    let mut h = Harness::new(GroupConfig {
        offsets_retention_check_interval_ms: 60_000,
        ..GroupConfig::default()
    });
    commit(&mut h, id, 10);
    h.restart();
    h
}

fn commit(h: &mut Harness, id: TopicId, offset: i64) {
    let mut request = commit_request("", -1, offset);
    request.topics[0].topic_id = id.0;
    assert_eq!(h.commit_offset(9, request), 0);
}

fn predecessor() -> TopicId {
    TestTopics::id("its predecessor")
}

/// The offset that the group has. All ways to ask for it must agree.
fn shown(h: &mut Harness) -> Option<i64> {
    let by_name = Some(h.fetch_offset().0).filter(|offset| *offset >= 0);
    let all = OffsetFetchRequestGroup::default()
        .with_group_id(text("g").into())
        .with_topics(None);
    let all = GroupRequest::OffsetFetch(all, false, ResponseBudget::default());
    let GroupResponse::OffsetFetch(all) = h.ask(all) else {
        panic!("another response");
    };
    let listed = all.topics.first();
    assert_eq!(listed.map(|it| it.partitions[0].committed_offset), by_name);
    let sample = h.shard.sample(&SampleScope::default());
    let sampled = sample.groups.iter().flat_map(|group| &group.offsets).next();
    assert_eq!(sampled.map(|(_, _, offset)| offset.0), by_name);
    by_name
}

/// A record of the offset 3 in the topic that has the name `t` now.
fn current_record() -> GroupRecord {
    let key = OffsetCommitKey {
        group: "g".into(),
        topic: "t".into(),
        partition: 0,
    };
    let value = OffsetCommitValue {
        offset: 3,
        commit_timestamp: START.0,
        topic_id: TestTopics::id("t"),
        ..OffsetCommitValue::default()
    };
    GroupRecord::OffsetCommit(key, Some(value))
}

#[test]
fn an_offset_of_an_earlier_topic_is_hidden_without_a_write_and_deleted_later() {
    let mut h = with_offset(predecessor());
    h.append_failure = Some(AppendFailure::NotEnoughReplicas);
    h.topics.set("t", 1);
    assert_eq!(shown(&mut h), None);
    h.sleep(CHECK_MS);
    assert_eq!(h.shard.offsets().len(), 1);
    h.append_failure = None;
    h.sleep(CHECK_MS);
    assert!(h.shard.offsets().is_empty());
}

#[test]
fn an_offset_is_hidden_once_the_broker_has_seen_the_deletion_of_its_topic() {
    let mut h = with_offset(TestTopics::id("t"));
    h.topics.set("t", 1);
    h.topics.remove("t");
    assert_eq!(shown(&mut h), None);
    h.topics.set("t", 1);
    assert_eq!(shown(&mut h), Some(10), "the topic is back with its id");
}

#[test]
fn a_sample_has_only_the_groups_and_offsets_in_its_scope() {
    let mut h = with_offset(TestTopics::id("t"));
    let mut offsets = |group: Option<&str>, topic: Option<&str>| {
        let request = GroupRequest::Sample(SampleScope {
            groups: group.map(|id| vec![id.into()]),
            topic: topic.map(Arc::from),
        });
        let GroupResponse::Sample(sample) = h.ask(request) else {
            panic!("another response");
        };
        sample.groups.first().map(|it| it.offsets.len())
    };
    assert_eq!(offsets(Some("g"), None), Some(1));
    assert_eq!(offsets(Some("other"), None), None);
    assert_eq!(offsets(None, Some("t")), Some(1));
    assert_eq!(offsets(None, Some("other")), None);
    assert_eq!(offsets(Some("g"), Some("other")), Some(0));
}

#[test]
fn an_offset_stays_without_evidence() {
    let current = TestTopics::id("t");
    for (id, exists) in [(current, true), (current, false), (TopicId::ZERO, true)] {
        let mut h = with_offset(id);
        if exists {
            h.topics.set("t", 1);
        }
        h.sleep(CHECK_MS);
        assert_eq!(shown(&mut h), Some(10), "{id} {exists}");
    }
}

#[test]
fn offsets_wait_while_their_topic_is_in_the_trash() {
    let id = TestTopics::id("t");
    for is_told in [true, false] {
        let mut h = with_offset(id);
        let follow = |h: &mut Harness| {
            if is_told {
                tell(h);
            } else {
                h.sleep(CHECK_MS);
            }
        };
        h.topics.keep(id, true);
        h.topics.remove("t");
        assert_eq!(shown(&mut h), None);
        follow(&mut h);
        assert_eq!(shown(&mut h), None);
        // A topic that had the name meanwhile.
        commit(&mut h, predecessor(), 4);
        h.topics.set("t", 1);
        follow(&mut h);
        assert_eq!(shown(&mut h), Some(10));

        h.topics.remove("t");
        follow(&mut h);
        assert_eq!(h.shard.offsets.len(), 1);
        h.topics.keep(id, false);
        follow(&mut h);
        assert!(h.shard.offsets.is_empty(), "purged");
    }
}

/// A shard with the parked offset 10 of the topic `t`, which is undeleted. The shard has not been told.
fn undeleted() -> Harness {
    let id = TestTopics::id("t");
    let mut h = with_offset(id);
    h.topics.keep(id, true);
    tell(&mut h);
    h.topics.set("t", 1);
    h
}

fn tell(h: &mut Harness) {
    let topics = Arc::new([("t".into(), TestTopics::id("t"))]);
    h.ask(GroupRequest::TrashChanged(topics));
}

#[test]
fn a_consumer_gets_the_offset_of_an_undeleted_topic_while_the_shard_cannot_write() {
    let mut h = undeleted();
    h.append_failure = Some(AppendFailure::NotEnoughReplicas);
    tell(&mut h);
    h.sleep(10_000);
    assert_eq!(h.fetch_offset().0, 10);
    assert_eq!(h.shard.offsets.get("g", "t", 0), None);
    h.append_failure = None;
    h.sleep(2000);
    assert_eq!(shown(&mut h), Some(10));
}

#[test]
fn an_undeleted_offset_does_not_replace_that_of_an_open_transaction() {
    let mut h = undeleted();
    let origin = RecordOrigin {
        offset: Offset(100),
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
    };
    h.shard.replay(origin, current_record());
    h.shard.catch_up_with_trash();
    assert!(h.shard.poll_effect().is_none());
    h.shard.replay_end_transaction(ProducerId(1), false);
    h.sleep(CHECK_MS);
    assert_eq!(shown(&mut h), Some(10));
}

#[test]
fn a_commit_replaces_an_outdated_offset() {
    let mut h = with_offset(predecessor());
    h.topics.set("t", 1);
    commit(&mut h, TestTopics::id("t"), 4);
    h.sleep(CHECK_MS);
    assert_eq!(shown(&mut h), Some(4));
}

#[test]
fn an_open_transaction_keeps_its_offset_for_the_new_topic() {
    let mut h = with_offset(predecessor());
    h.topics.set("t", 1);
    let origin = RecordOrigin {
        offset: Offset(100),
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
    };
    h.shard.replay(origin, current_record());
    h.shard.delete_outdated_offsets();
    assert!(h.shard.poll_effect().is_none());
}
