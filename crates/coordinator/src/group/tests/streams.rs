//! Streams groups: topology, tasks, statuses, offsets, and their relation to classic groups.

use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_heartbeat::{
    Endpoint, KeyValue, StreamsGroupHeartbeatRequest, Topology,
};

use super::bad_input::code;
use super::harness::*;
use super::streams_client::*;
use crate::group::config::GroupConfig;
use crate::group::message::{GroupFilter, GroupRequest, GroupResponse, StreamsHeartbeat};

/// The codes of the statuses in a response.
fn statuses(heartbeat: &StreamsHeartbeat) -> Vec<i8> {
    let statuses = heartbeat.response.status.iter().flatten();
    statuses.map(|status| status.status_code).collect()
}

fn active(thread: &Thread) -> usize {
    thread.owned[0].len()
}

#[test]
fn internal_topics_are_requested_and_tasks_follow() {
    let mut h = Harness::new(GroupConfig::default());
    let mut thread = Thread::new("p", "a");
    let first = thread.heartbeat(&mut h);
    assert_eq!(
        statuses(&first),
        [5, 1],
        "delayed, and the source topic is missing"
    );
    assert_eq!(first.response.member_epoch, 1);
    assert_eq!(describe(&mut h).group_state, "NotReady");

    h.topics.set("t", 3);
    h.sleep(5_000);
    let second = thread.heartbeat(&mut h);
    assert_eq!(statuses(&second), [3]);
    let missing = second.missing_topics.iter();
    let missing: Vec<_> = missing
        .map(|topic| (&*topic.name, topic.partitions))
        .collect();
    assert_eq!(missing, [("counts", 3), ("words", 3)]);

    h.topics.set("words", 3);
    h.topics.set("counts", 3);
    h.sleep(5_000);
    let third = thread.heartbeat(&mut h);
    assert_eq!((statuses(&third), active(&thread)), (vec![], 6));
    assert_eq!(describe(&mut h).group_state, "Stable");
    let fourth = thread.heartbeat(&mut h);
    assert_eq!(fourth.response.active_tasks, None, "unchanged");
}

#[test]
fn the_first_assignment_waits_for_more_members() {
    let mut h = harness();
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    assert_eq!(statuses(&a.heartbeat(&mut h)), [5]);
    h.sleep(2_000);
    assert_eq!(statuses(&b.heartbeat(&mut h)), [5]);
    assert_eq!((active(&a), active(&b)), (0, 0));
    h.sleep(1_000);
    a.heartbeat(&mut h);
    b.heartbeat(&mut h);
    assert_eq!((active(&a), active(&b)), (3, 3));
    assert_eq!(describe(&mut h).group_state, "Stable");
}

#[test]
fn an_assignment_waits_for_the_interval_since_the_last_one() {
    let mut h = harness();
    h.configs
        .change_streams(|settings| settings.initial_rebalance_delay_ms = 0);
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    assert!(statuses(&a.heartbeat(&mut h)).is_empty());
    assert_eq!(active(&a), 6);
    assert_eq!(statuses(&b.heartbeat(&mut h)), [5]);
    h.sleep(1_000);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!((active(&a), active(&b)), (3, 3));
    // The clock is set back.
    h.now.wall.0 -= 3_600_000;
    let mut c = Thread::new("r", "c");
    assert!(statuses(&c.heartbeat(&mut h)).is_empty());
}

#[test]
fn missed_tasks_are_sent_again_after_an_imminent_assignment() {
    let mut h = harness();
    let mut a = Thread::new("p", "a");
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    a.owned = Roles::default();
    a.heartbeat(&mut h);
    assert_eq!(active(&a), 6);
    // The first change is assigned at once, and the second waits for the interval. Neither changes the tasks.
    for replicas in [1, 2] {
        h.configs
            .change_streams(|settings| settings.num_standby_replicas = replicas);
        a.heartbeat(&mut h);
    }
    a.owned = Roles::default();
    a.heartbeat(&mut h);
    assert_eq!(active(&a), 0);
    h.sleep(1_000);
    assert_eq!(a.request().active_tasks, None, "it reports them only once");
    a.heartbeat(&mut h);
    assert_eq!(active(&a), 6);
}

#[test]
fn tasks_are_revoked_before_others_get_them() {
    let mut h = harness();
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    a.is_slow = true;
    b.heartbeat(&mut h);
    h.sleep(1_000);
    b.heartbeat(&mut h);
    a.heartbeat(&mut h);
    assert_eq!((active(&a), active(&b)), (6, 0), "a still closes tasks");
    b.heartbeat(&mut h);
    assert_eq!(active(&b), 0);
    a.complete_closing();
    a.heartbeat(&mut h);
    b.heartbeat(&mut h);
    assert_eq!((active(&a), active(&b)), (3, 3));

    // A member that does not revoke its tasks in time is removed.
    let mut c = Thread::new("r", "c");
    c.heartbeat(&mut h);
    h.sleep(1_000);
    c.heartbeat(&mut h);
    for _ in 0..7 {
        a.heartbeat(&mut h);
        h.sleep(4_900);
    }
    let error = a.heartbeat(&mut h).response.error_code;
    assert_eq!(error, ResponseError::UnknownMemberId.code());
}

#[test]
fn standby_tasks_are_on_other_processes_and_take_over() {
    let mut h = harness();
    h.configs
        .change_streams(|settings| settings.num_standby_replicas = 1);
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!(
        a.owned[1].len() + b.owned[1].len(),
        3,
        "only subtopology 1 has state"
    );
    let copies = b.owned[1].clone();
    assert_eq!(a.leave(&mut h, -1), 0);
    heartbeat_until_stable(&mut h, &mut [&mut b]);
    assert!(copies.is_subset(&b.owned[0]));
    assert!(b.owned[1].is_empty());
}

#[test]
fn a_copy_that_is_becoming_active_is_not_given_to_another_thread() {
    let mut h = harness();
    h.configs
        .change_streams(|settings| settings.num_standby_replicas = 1);
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    a.leave(&mut h, -1);
    b.is_slow = true;
    let mut threads = vec![b];
    for id in ["c", "d", "e", "f", "g", "h"] {
        h.sleep(1_500);
        threads
            .iter_mut()
            .for_each(|thread| drop(thread.heartbeat(&mut h)));
        check_holders(threads.iter());
        // It has closed the active tasks that it was told to, but has not yet changed the role of any copy.
        let told = threads[0].closing.clone().unwrap();
        threads[0].owned[0].retain(|task| told[0].contains(task));
        threads.push(Thread::new("q", id));
    }
}

#[test]
fn changed_configs_and_topics_lead_to_a_new_assignment() {
    let mut h = harness();
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!(a.owned[1].len() + b.owned[1].len(), 0);
    h.configs
        .change_streams(|settings| settings.num_standby_replicas = 1);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!(a.owned[1].len() + b.owned[1].len(), 3);
    h.topics.set("t", 4);
    let heartbeat = a.heartbeat(&mut h);
    assert_eq!(
        statuses(&heartbeat),
        [2],
        "the repartition topic has too few partitions"
    );
}

#[test]
fn members_with_another_topology_are_told() {
    let mut h = harness();
    let mut a = Thread::new("p", "a");
    a.topology.epoch = 2;
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    let mut old = Thread::new("q", "old");
    old.topology.epoch = 1;
    old.topology.subtopologies.truncate(1);
    assert!(statuses(&old.heartbeat(&mut h)).contains(&0));
    let mut changed = Thread::new("r", "changed");
    changed.topology.epoch = 2;
    changed.topology.subtopologies.truncate(1);
    let response = changed.heartbeat(&mut h).response;
    assert_eq!(response.error_code, ResponseError::InvalidRequest.code());
    let mut reordered = Thread::new("r", "reordered");
    reordered.topology.epoch = 2;
    reordered.topology.subtopologies.reverse();
    assert_eq!(reordered.heartbeat(&mut h).response.error_code, 0);
}

#[test]
fn static_members_keep_their_tasks_while_they_restart() {
    let mut h = harness();
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    a.instance = Some("i".into());
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    let owned = a.owned.clone();

    let mut successor = Thread::new("p", "a2");
    successor.instance = Some("i".into());
    let error = successor.heartbeat(&mut h).response.error_code;
    assert_eq!(error, ResponseError::UnreleasedInstanceId.code());
    assert_eq!(a.leave(&mut h, -2), 0);
    let epoch = describe(&mut h).group_epoch;
    successor.heartbeat(&mut h);
    assert_eq!(successor.owned, owned);
    assert_eq!(describe(&mut h).group_epoch, epoch, "no rebalance");
    let error = a.heartbeat(&mut h).response.error_code;
    assert_eq!(error, ResponseError::FencedInstanceId.code());

    assert_eq!(successor.leave(&mut h, -2), 0);
    for _ in 0..10 {
        h.sleep(5_000);
        b.heartbeat(&mut h);
    }
    assert_eq!(active(&b), 6, "it did not return in time");
}

#[test]
fn the_partitions_of_endpoints_are_sent_when_they_change() {
    let mut h = harness();
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    let endpoint = Endpoint {
        host: "a.example".into(),
        port: 8080,
    };
    let mut join = a.request();
    join.user_endpoint = Some(endpoint.clone());
    let response = send(&mut h, join).response;
    a.apply(&response);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    let response = b.heartbeat(&mut h).response;
    let epoch = response.endpoint_information_epoch;
    assert!(epoch > 0);
    let endpoints = response.partitions_by_user_endpoint.unwrap();
    assert_eq!(endpoints.len(), 1);
    assert_eq!(endpoints[0].user_endpoint, endpoint);
    let partitions = endpoints[0].active_partitions.iter();
    let partitions: usize = partitions.map(|topic| topic.partitions.len()).sum();
    assert_eq!(partitions, active(&a));

    let request = StreamsGroupHeartbeatRequest {
        endpoint_information_epoch: epoch,
        ..b.request()
    };
    assert_eq!(
        send(&mut h, request).response.partitions_by_user_endpoint,
        None
    );
}

#[test]
fn one_member_can_shut_down_the_application() {
    let mut h = harness();
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    let request = StreamsGroupHeartbeatRequest {
        shutdown_application: true,
        ..a.request()
    };
    assert_eq!(statuses(&send(&mut h, request)), [4]);
    assert_eq!(statuses(&b.heartbeat(&mut h)), [4]);
    assert_eq!((a.leave(&mut h, -1), b.leave(&mut h, -1)), (0, 0));
    assert!(!statuses(&Thread::new("p", "c").heartbeat(&mut h)).contains(&4));
}

#[test]
fn members_without_the_required_tags_are_told() {
    let mut h = harness();
    let tags = vec!["zone".to_owned(), "rack".to_owned()];
    h.configs
        .change_streams(|settings| settings.rack_aware_assignment_tags = tags);
    let mut request = Thread::new("p", "a").request();
    request.client_tags = Some(vec![KeyValue {
        key: "zone".into(),
        value: "1".into(),
    }]);
    let heartbeat = send(&mut h, request.clone());
    let status = heartbeat.response.status.as_ref().unwrap();
    let missing = status
        .iter()
        .find(|status| status.status_code == 6)
        .unwrap();
    assert!(missing.status_detail.contains("[rack]"), "{missing:?}");
    match h.ask(GroupRequest::StreamsGroupHeartbeat(origin_of(0), request)) {
        GroupResponse::StreamsGroupHeartbeat(heartbeat) => {
            assert!(
                !statuses(&heartbeat).contains(&6),
                "version 0 does not know this status"
            );
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn offsets_are_committed_with_the_member_epoch() {
    let mut h = harness();
    let (mut a, mut b) = (Thread::new("p", "a"), Thread::new("q", "b"));
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    let old = a.epoch;
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    let kept = a.owned[0]
        .iter()
        .find(|(subtopology, _)| subtopology == "0");
    let (_, kept) = kept.cloned().unwrap();
    let moved = b.owned[0]
        .iter()
        .find(|(subtopology, _)| subtopology == "0");
    let (_, moved) = moved.cloned().unwrap();
    let mut commit = |member: &str, epoch: i32, partition: i32, version: i16| {
        let mut request = commit_request(member, epoch, 1);
        request.topics[0].partitions[0].partition_index = partition;
        code(&h.ask(GroupRequest::OffsetCommit(origin_of(version), request)))
    };
    assert_eq!(commit("a", a.epoch, kept, 9), 0);
    assert_eq!(
        commit("a", old, kept, 9),
        0,
        "it has had the task since then"
    );
    assert_eq!(
        commit("a", old, moved, 9),
        ResponseError::StaleMemberEpoch.code()
    );
    assert_eq!(
        commit("a", a.epoch + 1, kept, 9),
        ResponseError::StaleMemberEpoch.code()
    );
    assert_eq!(
        commit("x", a.epoch, kept, 9),
        ResponseError::UnknownMemberId.code()
    );
    assert_eq!(
        commit("a", a.epoch, kept, 8),
        ResponseError::UnsupportedVersion.code()
    );
}

#[test]
fn only_empty_groups_change_their_type() {
    let mut h = harness();
    // An application that used the classic protocol has left, and keeps its offsets.
    let commit = commit_request("", -1, 7);
    assert_eq!(
        code(&h.ask(GroupRequest::OffsetCommit(origin(), commit))),
        0
    );
    let mut thread = Thread::new("p", "a");
    heartbeat_until_stable(&mut h, &mut [&mut thread]);
    assert_eq!(h.shard.offsets().partitions("g").len(), 1);

    let join = || GroupRequest::JoinGroup(origin(), join_request(""));
    assert_eq!(
        code(&h.ask(join())),
        ResponseError::InconsistentGroupProtocol.code()
    );
    let filter = GroupFilter::default().into();
    match h.ask(GroupRequest::ListGroups(filter)) {
        GroupResponse::ListGroups(response) => {
            let group = &response.groups[0];
            assert_eq!(
                (&*group.group_type, &*group.protocol_type),
                ("streams", "streams")
            );
            assert_eq!(&*group.group_state, "Stable");
        }
        other => panic!("{other:?}"),
    }
    let delete = || GroupRequest::DeleteGroups(vec!["g".into()]);
    assert_eq!(code(&h.ask(delete())), ResponseError::NonEmptyGroup.code());
    assert_eq!(thread.leave(&mut h, -1), 0);
    assert_eq!(code(&h.ask(join())), ResponseError::MemberIdRequired.code());
    assert_eq!(
        describe(&mut h).error_code,
        ResponseError::GroupIdNotFound.code()
    );
    thread.reset();
    let error = thread.heartbeat(&mut h).response.error_code;
    assert!([0, ResponseError::GroupIdNotFound.code()].contains(&error));
}

#[test]
fn empty_groups_are_deleted_with_their_topology() {
    let mut h = harness();
    let mut thread = Thread::new("p", "a");
    heartbeat_until_stable(&mut h, &mut [&mut thread]);
    assert_eq!(thread.leave(&mut h, -1), 0);
    assert_eq!(describe(&mut h).group_state, "Empty");
    let delete = GroupRequest::DeleteGroups(vec!["g".into()]);
    assert_eq!(code(&h.ask(delete)), 0);
    assert_eq!(
        describe(&mut h).error_code,
        ResponseError::GroupIdNotFound.code()
    );
    // The application may come back with another topology.
    thread.reset();
    thread.topology.subtopologies.truncate(1);
    heartbeat_until_stable(&mut h, &mut [&mut thread]);
    assert_eq!(active(&thread), 3);
}

#[test]
fn invalid_heartbeats_are_rejected() {
    let mut h = harness();
    let mut thread = Thread::new("p", "a");
    let join = thread.request();
    heartbeat_until_stable(&mut h, &mut [&mut thread]);
    let stay = thread.request();
    let invalid = ResponseError::InvalidRequest.code();
    let bad_topology = ResponseError::StreamsInvalidTopology.code();
    type Change = fn(&mut StreamsGroupHeartbeatRequest);
    fn topology(request: &mut StreamsGroupHeartbeatRequest) -> &mut Topology {
        request.topology.as_mut().unwrap()
    }
    let joins: [(Change, i16); 12] = [
        (|r| r.member_id.clear(), invalid),
        (|r| r.group_id = " ".into(), invalid),
        (|r| r.instance_id = Some(String::new()), invalid),
        (|r| r.rack_id = Some(String::new()), invalid),
        (|r| r.rebalance_timeout_ms = -1, invalid),
        (|r| r.active_tasks = None, invalid),
        (|r| r.topology = None, invalid),
        (
            |r| topology(r).subtopologies[0].source_topic_regex = vec!["x".into()],
            invalid,
        ),
        (|r| topology(r).epoch = -1, bad_topology),
        (
            |r| topology(r).subtopologies[1].state_changelog_topics[0].partitions = 1,
            bad_topology,
        ),
        (|r| r.member_epoch = -3, invalid),
        (|r| r.member_epoch = -2, invalid),
    ];
    let stays: [(Change, i16); 6] = [
        (|r| r.topology = Some(word_count()), invalid),
        (|r| r.active_tasks = Some(Vec::new()), invalid),
        (
            |r| r.member_epoch += 1,
            ResponseError::FencedMemberEpoch.code(),
        ),
        (
            |r| r.member_epoch = 1,
            ResponseError::FencedMemberEpoch.code(),
        ),
        (
            |r| r.member_id = "x".into(),
            ResponseError::UnknownMemberId.code(),
        ),
        (
            |r| r.group_id = "other".into(),
            ResponseError::GroupIdNotFound.code(),
        ),
    ];
    let joins = joins
        .into_iter()
        .map(|(change, code)| (&join, change, code));
    let stays = stays
        .into_iter()
        .map(|(change, code)| (&stay, change, code));
    for (at, (request, change, expected)) in joins.chain(stays).enumerate() {
        let mut request = request.clone();
        change(&mut request);
        let response = send(&mut h, request).response;
        assert_eq!(
            response.error_code, expected,
            "{at}: {:?}",
            response.error_message
        );
    }
}

#[test]
fn a_static_member_that_missed_the_response_to_its_join_can_join_again() {
    let mut h = harness();
    let thread = || {
        let mut thread = Thread::new("p", "a");
        thread.instance = Some("i".into());
        thread
    };
    let (mut first, mut again) = (thread(), thread());
    heartbeat_until_stable(&mut h, &mut [&mut first]);
    assert_eq!(again.heartbeat(&mut h).response.error_code, 0);
    assert_eq!(again.owned, first.owned);
    assert_eq!(again.leave(&mut h, -2), 0);
    let mut returned = thread();
    assert_eq!(returned.heartbeat(&mut h).response.error_code, 0);
    assert_eq!(returned.owned, first.owned);
}
