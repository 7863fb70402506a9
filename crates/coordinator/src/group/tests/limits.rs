//! The limits on memory, and changes that are too large for a batch.

use ottla_protocol::ResponseError;
use ottla_protocol::declared::share_group_heartbeat::ShareGroupHeartbeatRequest;
use ottla_protocol::declared::streams_group_heartbeat::{Subtopology, Topology};
use ottla_protocol::ids::{Offset, ProducerEpoch, ProducerId};
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};

use super::bad_input::code;
use super::consumer_client::Client;
use super::harness::*;
use super::streams_client::Thread;
use super::{consumer_client, streams_client};
use crate::group::assignor::Assignor;
use crate::group::memory::GroupLimits;
use crate::group::message::{GroupRequest, GroupResponse};
use crate::group::records::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use crate::shard::{AppendFailure, RecordOrigin, Shard, TransactionalProducer};

const FULL: i16 = 81;
const NO_ROOM: i16 = 28;
const TOO_LARGE: i16 = -1;
const ANY: i64 = i64::MAX;

/// A shard in a cluster with the topics of all test clients.
fn limited(members: i64, offsets: i64) -> Harness {
    let mut h = streams_client::harness();
    h.configs
        .change_streams(|settings| settings.initial_rebalance_delay_ms = 0);
    restart_with(&mut h, members, offsets);
    h
}

fn restart_with(h: &mut Harness, members: i64, offsets: i64) {
    h.limits = GroupLimits::new(members, offsets);
    h.restart();
}

/// The first request of a member of each kind of group, which reads topic `t`.
const JOINS: [fn(&str, &str) -> GroupRequest; 4] = [
    |group, _| {
        let request = join_request("").with_group_id(text(group).into());
        GroupRequest::JoinGroup(origin(), request)
    },
    |group, member| {
        let request = Client::new(member, &["t"]).request();
        GroupRequest::ConsumerGroupHeartbeat(
            origin_of(1),
            request.with_group_id(text(group).into()),
        )
    },
    |group, member| {
        let mut request = Thread::new("p", member).request();
        request.group_id = group.to_owned();
        GroupRequest::StreamsGroupHeartbeat(origin_of(1), request)
    },
    |group, member| {
        let request = ShareGroupHeartbeatRequest {
            group_id: group.to_owned(),
            member_id: member.to_owned(),
            subscribed_topic_names: Some(vec!["t".to_owned()]),
            ..Default::default()
        };
        GroupRequest::ShareGroupHeartbeat(origin_of(1), request)
    },
];

fn is_admitted(response: &GroupResponse) -> bool {
    [0, ResponseError::MemberIdRequired.code()].contains(&code(response))
}

/// The message of a heartbeat's response; `None` for other responses.
fn message(response: &GroupResponse) -> Option<String> {
    let message = match response {
        GroupResponse::ConsumerGroupHeartbeat(of) => of.error_message.as_deref(),
        GroupResponse::StreamsGroupHeartbeat(of) => of.response.error_message.as_deref(),
        GroupResponse::ShareGroupHeartbeat(of, _) => of.error_message.as_deref(),
        _ => return None,
    };
    Some(message.unwrap_or_default().to_owned())
}

/// Send requests until one is refused, and return its response.
fn fill(h: &mut Harness, request: impl Fn(&str) -> GroupRequest) -> GroupResponse {
    let mut responses = (0..200).map(|number| h.ask(request(&format!("n{number}"))));
    assert!(responses.next().is_some_and(|first| is_admitted(&first)));
    let refused = responses.find(|response| !is_admitted(response));
    refused.expect("a refusal")
}

/// A commit for these partitions of topic `t`, without a member.
fn commit(group: &str, partitions: std::ops::Range<i32>) -> OffsetCommitRequest {
    let mut request = commit_request("", -1, 7).with_group_id(text(group).into());
    let first = request.topics[0].partitions[0].clone();
    let partitions = partitions.map(|index| first.clone().with_partition_index(index));
    request.topics[0].partitions = partitions.collect();
    request
}

fn commit_errors(h: &mut Harness, request: OffsetCommitRequest) -> Vec<i16> {
    let GroupResponse::OffsetCommit(response) =
        h.ask(GroupRequest::OffsetCommit(origin(), request))
    else {
        panic!("another response");
    };
    let partitions = response.topics[0].partitions.iter();
    partitions.map(|partition| partition.error_code).collect()
}

#[test]
fn new_groups_are_refused_before_new_members() {
    for join in JOINS {
        let mut h = limited(100_000, ANY);
        let refused = fill(&mut h, |group| join(group, "a"));
        assert_eq!(code(&refused), FULL, "{refused:?}");
        let key = "ottla.group.members.memory.bytes is 100000";
        assert!(message(&refused).is_none_or(|message| message.contains(key)));
        assert!(h.limits.members.used() <= 75_000);
        let stored = h.log.len();
        assert_eq!(code(&h.ask(join("one more", "a"))), FULL);
        assert_eq!(h.log.len(), stored);

        assert_eq!(code(&fill(&mut h, |member| join("n0", member))), FULL);
        assert!(h.limits.members.used() <= 100_000);
        // The sessions end, and groups without offsets expire.
        h.sleep(600_000);
        assert!(is_admitted(&h.ask(join("one more", "a"))));
    }
}

#[test]
fn groups_beyond_the_limit_load_and_go_on() {
    let mut h = limited(ANY, ANY);
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    consumer_client::heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    let commit = |client: &Client| commit_request(&client.id, client.epoch, 7);
    assert_eq!(h.commit_offset(9, commit(&a)), 0);
    restart_with(&mut h, 100, 100);
    assert_eq!(h.commit_offset(9, commit(&a)), 0);
    // One member takes the place of another.
    let mut c = Client::new("c", &["t"]);
    assert_eq!(c.heartbeat(&mut h), FULL);
    assert_eq!(b.leave(&mut h, -1), 0);
    consumer_client::heartbeat_until_stable(&mut h, &mut [&mut a, &mut c]);
    assert_eq!(a.partition_count() + c.partition_count(), 3);
    // New partitions wait for room, and the members keep theirs.
    h.topics.set("t", 100);
    assert_eq!((a.heartbeat(&mut h), c.heartbeat(&mut h)), (0, 0));
    assert_eq!(a.partition_count() + c.partition_count(), 3);
    restart_with(&mut h, ANY, ANY);
    consumer_client::heartbeat_until_stable(&mut h, &mut [&mut a, &mut c]);
    assert_eq!(a.partition_count() + c.partition_count(), 100);
}

#[test]
fn a_classic_group_beyond_the_limit_rebalances() {
    let mut h = limited(ANY, ANY);
    let (ids, generation) = h.stable_group(1);
    restart_with(&mut h, 100, 100);
    let join = h.join(join_request(&ids[0]));
    assert_eq!(h.join_response(join).generation_id, generation + 1);
    let large = sync_request(&ids[0], generation + 1, &[(&ids[0], &[0; 5_000])]);
    let sync = h.sync(large);
    let retry = ResponseError::CoordinatorNotAvailable.code();
    assert_eq!(h.sync_response(sync).error_code, retry);
    let join = h.join(join_request(&ids[0]));
    assert_eq!(h.join_response(join).error_code, 0);
    let sync = h.sync(sync_request(&ids[0], generation + 2, &[(&ids[0], b"new")]));
    assert_eq!(h.sync_response(sync).assignment, b"new"[..]);
}

#[test]
fn only_offsets_that_need_memory_are_refused() {
    let mut h = limited(ANY, 40_000);
    let refused = fill(&mut h, |group| {
        GroupRequest::OffsetCommit(origin(), commit(group, 0..1))
    });
    assert_eq!(code(&refused), NO_ROOM);
    assert!(h.limits.offsets.used() <= 30_000);
    assert_eq!(commit_errors(&mut h, commit("n0", 0..2)), [0, 0]);
    let errors = commit_errors(&mut h, commit("n0", 0..100));
    assert_eq!(
        (&errors[..2], &errors[2..]),
        (&[0; 2][..], &[NO_ROOM; 98][..])
    );
    assert_eq!(h.shard.offsets().for_group("n0").unwrap()["t"].len(), 2);

    restart_with(&mut h, ANY, 100);
    let mut longer = commit("n0", 0..2);
    longer.topics[0].partitions[0].committed_metadata = Some(text(&"m".repeat(4_000)));
    assert_eq!(commit_errors(&mut h, longer), [NO_ROOM, 0]);
    h.sleep(8 * 24 * 3_600_000);
    assert_eq!(h.limits.offsets.used(), 0);
}

#[test]
fn at_the_limit_one_transaction_at_a_time_replaces_an_offset() {
    let mut h = limited(ANY, ANY);
    assert_eq!(commit_errors(&mut h, commit("g", 0..1)), [0]);
    restart_with(&mut h, ANY, 100);
    let admit = |h: &mut Harness, id, partition| {
        let producer = TransactionalProducer {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            guard: None,
        };
        let partition = TxnOffsetCommitRequestPartition::default().with_partition_index(partition);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text("t").into())
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_group_id(text("g").into())
            .with_topics(vec![topic]);
        h.shard.admit_transactional(producer, &request).is_ok()
    };
    assert!(admit(&mut h, 1, 0) && !admit(&mut h, 1, 1));
    let before = h.shard.offsets.bytes();
    let key = OffsetCommitKey {
        group: "g".to_owned(),
        topic: "t".to_owned(),
        partition: 0,
    };
    let origin = RecordOrigin {
        producer_id: ProducerId(1),
        ..RecordOrigin::at(Offset(9))
    };
    let pending = GroupRecord::OffsetCommit(key, Some(OffsetCommitValue::default()));
    h.shard.replay(origin, pending);
    assert_eq!(h.shard.offsets.bytes(), 2 * before);
    assert!(admit(&mut h, 1, 0) && !admit(&mut h, 2, 0));
    h.shard.replay_end_transaction(ProducerId(1), true);
    assert_eq!(h.shard.offsets.bytes(), before);
    assert!(admit(&mut h, 2, 0));
}

#[test]
fn the_progress_of_share_groups_counts_as_offsets() {
    let mut h = limited(ANY, 100_000);
    let refused = fill(&mut h, |group| JOINS[3](group, "a"));
    assert_eq!(code(&refused), FULL);
    let key = "ottla.group.offsets.memory.bytes";
    assert!(message(&refused).unwrap().contains(key));
}

#[test]
fn assignments_that_cannot_be_stored_are_not_computed() {
    for join in &JOINS[1..] {
        let mut h = limited(ANY, ANY);
        for topic in ["t", "words", "counts"] {
            h.topics.set(topic, 300_000);
        }
        let refused = h.ask(join("g", "a"));
        assert_eq!(code(&refused), TOO_LARGE, "{refused:?}");
        assert!(message(&refused).unwrap().contains("max.message.bytes"));
        assert_eq!(h.log.len(), 0);
    }
}

#[test]
fn records_that_the_log_finds_too_large_are_explained() {
    for join in &JOINS[1..] {
        let mut h = limited(ANY, ANY);
        let idle = h.shard.poll_timeout();
        h.append_failure = Some(AppendFailure::TooLarge);
        let refused = h.ask(join("g", "a"));
        assert_eq!(code(&refused), TOO_LARGE);
        assert!(message(&refused).unwrap().contains("max.message.bytes"));
        assert_eq!(h.shard.poll_timeout(), idle, "no timers are left");
    }
}

#[test]
fn a_commit_that_repeats_a_long_group_id_is_refused_before_its_records_are_made() {
    let mut h = limited(ANY, ANY);
    let errors = commit_errors(&mut h, commit(&"g".repeat(30_000), 0..100_000));
    assert!(errors.iter().all(|error| *error == TOO_LARGE));
}

#[test]
fn a_topology_with_too_many_topic_names_is_refused() {
    let mut h = limited(ANY, ANY);
    let mut thread = Thread::new("p", "a");
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into(); 20_001],
        ..Subtopology::default()
    };
    thread.topology = Topology {
        epoch: 0,
        subtopologies: vec![subtopology],
    };
    let response = thread.heartbeat(&mut h).response;
    assert_eq!(
        response.error_code,
        ResponseError::StreamsInvalidTopology.code()
    );
    assert!(response.error_message.unwrap().contains("too large"));
    thread.topology.subtopologies[0].source_topics.pop();
    assert_eq!(thread.heartbeat(&mut h).response.error_code, 0);
}

#[test]
fn long_patterns_work_and_too_large_ones_are_called_so() {
    let mut h = limited(ANY, ANY);
    h.topics.set("tenant-799.orders", 2);
    let prefixes: Vec<_> = (0..800).map(|at| format!("(^tenant-{at}[.].*)")).collect();
    let mut a = Client::new("a", &[]);
    a.regex = Some(prefixes.join("|"));
    consumer_client::heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert_eq!(a.partition_count(), 2);
    for (pattern, expected) in [
        ("(((a{99}){99}){99}){99}", "is too large"),
        ("(", "is not a valid"),
    ] {
        let mut b = Client::new("b", &[]);
        b.regex = Some(pattern.to_owned());
        let response = consumer_client::send(&mut h, b.request());
        assert_eq!(
            response.error_code,
            ResponseError::InvalidRegularExpression.code()
        );
        assert!(response.error_message.unwrap().contains(expected));
    }
}

#[test]
fn the_first_configured_assignor_is_the_default_and_others_are_refused() {
    let mut h = limited(ANY, ANY);
    let class = "org.apache.kafka.coordinator.group.assignor.RangeAssignor".to_owned();
    h.shard.shard.assignors = Assignor::configured(&[class]);
    let (mut a, mut b) = (
        Client::new("a", &["t", "words"]),
        Client::new("b", &["t", "words"]),
    );
    consumer_client::heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!((a.partition_count(), b.partition_count()), (4, 2));
    let uniform = a.request().with_server_assignor(Some(text("uniform")));
    let message = consumer_client::send(&mut h, uniform)
        .error_message
        .unwrap();
    assert!(message.ends_with("Supported assignors: range."));
}
