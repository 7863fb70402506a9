//! Groups of the consumer protocol (KIP-848).

use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;

use super::consumer_client::*;
use super::harness::*;
use crate::group::config::GroupConfig;
use crate::shard::AppendFailure;

#[test]
fn single_member_receives_all_partitions_immediately() {
    let mut h = harness();
    let mut a = Client::new("a", &["t", "unknown"]);
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!((a.epoch, a.partition_count()), (2, 6));
    assert_eq!(state(&mut h), "Stable");
    let before = h.log.len();
    let unchanged = send(&mut h, a.request().with_topic_partitions(None));
    assert_eq!((unchanged.member_epoch, unchanged.assignment), (2, None));
    assert_eq!(
        h.log.len(),
        before,
        "a heartbeat that changes nothing writes nothing"
    );
}

#[test]
fn partition_is_reassigned_only_after_its_owner_revoked_it() {
    let mut h = harness();
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    assert_eq!(b.heartbeat(&mut h), 0);
    assert_eq!(
        (b.epoch, b.partition_count()),
        (3, 0),
        "all partitions have an owner"
    );
    // a has to revoke three partitions, but has not confirmed it yet.
    let revoking = send(&mut h, a.request());
    assert_eq!(
        revoking.member_epoch, 2,
        "the epoch does not change while revoking"
    );
    assert_eq!(state(&mut h), "Reconciling");
    b.heartbeat(&mut h);
    assert_eq!(b.partition_count(), 0);
    a.apply(&revoking);
    assert_eq!(a.partition_count(), 3);
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!(a.epoch, 3);
    b.heartbeat(&mut h);
    assert_eq!(b.partition_count(), 3);
    assert_single_owners([&a, &b].into_iter());
    assert_eq!(state(&mut h), "Stable");
}

#[test]
fn assignments_are_at_least_the_interval_apart() {
    let mut h = harness();
    h.configs.set_assignment_interval("g", 1_000);
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    h.sleep(999);
    b.heartbeat(&mut h);
    assert_eq!(b.epoch, a.epoch, "the last assignment is still in force");
    a.heartbeat(&mut h);
    assert_eq!((a.partition_count(), b.partition_count()), (6, 0));
    h.sleep(1);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!((a.partition_count(), b.partition_count()), (3, 3));
}

#[test]
fn member_that_does_not_revoke_in_time_is_removed() {
    let mut h = harness();
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    b.heartbeat(&mut h);
    let not_revoking = a.request();
    for _ in 0..6 {
        assert_eq!(send(&mut h, not_revoking.clone()).error_code, 0);
        assert_eq!(b.heartbeat(&mut h), 0);
        h.sleep(5_000);
    }
    assert_eq!(send(&mut h, not_revoking).error_code, 25);
    b.heartbeat(&mut h);
    assert_eq!(b.partition_count(), 6);
}

#[test]
fn group_config_changes_apply_from_the_next_heartbeat() {
    let mut h = harness();
    let mut a = Client::new("a", &["t"]);
    a.heartbeat(&mut h);
    h.configs.set("other", 50_000, 6_000);
    assert_eq!(send(&mut h, a.request()).heartbeat_interval_ms, 5_000);
    h.configs.set("g", 60_000, 15_000);
    h.sleep(44_999);
    assert_eq!(send(&mut h, a.request()).heartbeat_interval_ms, 15_000);
    h.sleep(59_999);
    let mut full = a.request();
    full.rebalance_timeout_ms = 20_000;
    assert_eq!(send(&mut h, full).heartbeat_interval_ms, 15_000);
    h.sleep(60_000);
    assert_eq!(a.heartbeat(&mut h), 25);
}

#[test]
fn member_is_removed_after_its_session_timeout() {
    let mut h = harness();
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    h.sleep(44_999);
    b.heartbeat(&mut h);
    h.sleep(1);
    assert_eq!(a.heartbeat(&mut h), 25);
    b.heartbeat(&mut h);
    assert_eq!(b.partition_count(), 6);
}

#[test]
fn leaving_releases_partitions_and_the_last_member_leaves_the_group_empty() {
    let mut h = harness();
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!(a.leave(&mut h, -1), 0);
    heartbeat_until_stable(&mut h, &mut [&mut b]);
    assert_eq!(b.partition_count(), 6);
    assert_eq!(b.leave(&mut h, -1), 0);
    assert_eq!(state(&mut h), "Empty");
    assert_eq!(b.leave(&mut h, -1), 25);
}

#[test]
fn members_with_a_wrong_epoch_are_fenced() {
    let mut h = harness();
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!(
        send(&mut h, a.request().with_member_epoch(a.epoch + 1)).error_code,
        110
    );
    // The response with the new epoch was lost.
    let late = a.request().with_member_epoch(a.epoch - 1);
    let response = send(&mut h, late.clone());
    assert_eq!((response.error_code, response.member_epoch), (0, a.epoch));
    let assigned = &response.assignment.unwrap().topic_partitions[0].partitions;
    assert_eq!(assigned.len(), 3, "the assignment is sent again");
    let mut too_much = late;
    let owned = &mut too_much.topic_partitions.as_mut().unwrap()[0];
    owned.partitions = (0..6).collect();
    assert_eq!(
        send(&mut h, too_much).error_code,
        110,
        "it reports partitions that may belong to others"
    );
    // The owned partitions of a delayed request are ignored: a may have received others since.
    let mut c = Client::new("c", &["t"]);
    c.heartbeat(&mut h);
    let mut late = a.request().with_member_epoch(a.epoch - 1);
    late.topic_partitions = Some(Vec::new());
    assert_eq!(send(&mut h, late).error_code, 0);
    c.heartbeat(&mut h);
    assert_single_owners([&a, &b, &c].into_iter());
    assert_eq!(c.partition_count(), 0);
    // A member that lost its state rejoins.
    a.epoch = 0;
    a.owned.clear();
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!(a.partition_count(), 2);
}

#[test]
fn new_topics_and_partitions_are_assigned() {
    let mut h = harness();
    let (mut a, mut b) = (Client::new("a", &["t", "late"]), Client::new("b", &["t"]));
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    h.topics.set("t", 10);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!((a.partition_count(), b.partition_count()), (5, 5));
    h.topics.set("late", 2);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    assert_eq!(a.partition_count() + b.partition_count(), 12);
    assert!(!b.owned.contains_key(&TestTopics::id("late")));
}

#[test]
fn regular_expressions_match_new_topics() {
    let mut h = harness();
    h.topics.set("orders-eu", 2);
    let mut a = Client::new("a", &[]);
    a.regex = Some("orders-.*".to_owned());
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert_eq!(
        a.owned.keys().collect::<Vec<_>>(),
        [&TestTopics::id("orders-eu")]
    );
    h.topics.set("orders-us", 3);
    h.topics.set("my-orders-us", 3);
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert_eq!(
        a.partition_count(),
        5,
        "the expression has to match the whole name"
    );
    h.restart();
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert_eq!(a.partition_count(), 5);
}

#[test]
fn offsets_do_not_expire_while_a_regex_is_not_resolved() {
    let mut h = Harness::new(GroupConfig {
        offsets_retention_ms: 0,
        ..GroupConfig::default()
    });
    h.commit_offset(7, commit_request("", -1, 5));
    let mut a = Client::new("a", &[]);
    a.regex = Some("t.*".to_owned());
    assert_eq!(a.heartbeat(&mut h), 0);
    h.shard.expire_offsets();
    h.sleep(0);
    assert_eq!(h.fetch_offset().0, 5);
}

#[test]
fn topics_subscribed_by_name_are_assigned_before_the_regex_is_resolved() {
    let mut h = harness();
    h.topics.set("orders-eu", 2);
    let mut a = Client::new("a", &["t"]);
    a.regex = Some("orders-.*".to_owned());
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!(a.partition_count(), 6, "only the topic subscribed by name");
    h.sleep(0);
    assert_eq!(state(&mut h), "Assigning");
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!(a.partition_count(), 8);
    // The heartbeat after a topic was created only schedules the resolution.
    h.topics.set("orders-us", 3);
    let epoch = a.epoch;
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!((a.partition_count(), a.epoch), (8, epoch));
    h.sleep(0);
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!((a.partition_count(), a.epoch), (11, epoch + 1));
    // A topic that does not match does not change the epoch.
    h.topics.set("others", 3);
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert_eq!((a.partition_count(), a.epoch), (11, epoch + 1));
}

#[test]
fn a_member_revokes_an_unsubscribed_topic_before_the_next_assignment() {
    let mut h = harness();
    h.topics.set("u", 2);
    let mut a = Client::new("a", &["t", "u"]);
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    h.configs.set_assignment_interval("g", 3_600_000);
    let epoch = a.epoch;
    for (topics, partitions) in [(vec!["u".to_owned()], 2), (Vec::new(), 0)] {
        a.topics = topics;
        a.response_lost = true;
        assert_eq!(a.heartbeat(&mut h), 0);
        assert_eq!((a.partition_count(), a.epoch), (partitions, epoch));
    }
    h.configs.set_assignment_interval("g", 0);
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert_eq!(a.partition_count(), 0);
}

#[test]
fn regex_resolution_is_retried_after_a_failed_append() {
    let mut h = harness();
    let mut a = Client::new("a", &[]);
    a.regex = Some("t+".to_owned());
    assert_eq!(a.heartbeat(&mut h), 0);
    h.append_failure = Some(AppendFailure::Storage);
    h.sleep(0);
    h.append_failure = None;
    assert_eq!((a.heartbeat(&mut h), a.partition_count()), (0, 0));
    h.sleep(0);
    assert_eq!((a.heartbeat(&mut h), a.partition_count()), (0, 6));
}

#[test]
fn static_member_keeps_its_partitions_when_it_returns() {
    let mut h = harness();
    let mut a = Client::new("a", &["t"]);
    a.instance = Some("i".to_owned());
    let mut b = Client::new("b", &["t"]);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    let mut again = Client::new("a2", &["t"]);
    again.instance = Some("i".to_owned());
    assert_eq!(
        again.heartbeat(&mut h),
        111,
        "the first instance is still active"
    );
    assert_eq!(a.leave(&mut h, -2), 0);
    b.heartbeat(&mut h);
    assert_eq!(b.partition_count(), 3, "its partitions are kept for it");
    let epoch = b.epoch;
    assert_eq!(again.heartbeat(&mut h), 0);
    assert_eq!((again.owned.clone(), again.epoch), (a.owned.clone(), epoch));
    assert_eq!(a.heartbeat(&mut h), 82, "fenced");
    heartbeat_until_stable(&mut h, &mut [&mut again, &mut b]);
}

#[test]
fn groups_are_restored_after_a_restart() {
    let mut h = harness();
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    b.heartbeat(&mut h);
    h.restart();
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    h.restart();
    h.sleep(45_000);
    assert_eq!(a.heartbeat(&mut h), 25, "sessions restart after loading");
    assert_eq!(state(&mut h), "Empty");
}

#[test]
fn an_older_epoch_commits_only_partitions_that_the_member_has_had_since() {
    let mut h = harness();
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    let old = a.epoch;
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    let [kept, moved] = [&a, &b].map(|client| *client.owned.values().flatten().next().unwrap());
    let commit = |h: &mut Harness, epoch| {
        [kept, moved].map(|partition| {
            let mut request = commit_request("a", epoch, 1);
            request.topics[0].partitions[0].partition_index = partition;
            h.commit_offset(9, request)
        })
    };
    assert_eq!(commit(&mut h, old), [0, 113]);
    assert_eq!(commit(&mut h, old - 1), [113, 113]);
    b.leave(&mut h, -1);
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    h.restart();
    assert_eq!(commit(&mut h, old), [0, 113], "b had it in between");
    assert_eq!(commit(&mut h, a.epoch), [0, 0]);
}

#[test]
fn offset_commits_are_validated_against_the_member_epoch() {
    let mut h = harness();
    let mut a = Client::new("a", &["t"]);
    a.heartbeat(&mut h);
    assert_eq!(h.commit_offset(9, commit_request("a", 2, 5)), 0);
    assert_eq!(h.commit_offset(9, commit_request("a", 3, 6)), 113);
    assert_eq!(h.commit_offset(9, commit_request("x", 2, 6)), 25);
    assert_eq!(h.commit_offset(8, commit_request("a", 2, 6)), 35);
    assert_eq!(h.commit_offset(9, commit_request("", -1, 6)), 25);
    assert_eq!(h.fetch_offset().0, 5);
    a.leave(&mut h, -1);
    assert_eq!(h.commit_offset(9, commit_request("", -1, 7)), 0);
}

#[test]
fn empty_group_can_change_its_protocol_and_keeps_its_offsets() {
    let mut h = harness();
    h.commit_offset(7, commit_request("", -1, 41));
    let mut a = Client::new("a", &["t"]);
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!(h.fetch_offset().0, 41);
    let other = join_request("").with_protocol_type(text("connect"));
    let join = h.join(other);
    assert_eq!(
        h.join_response(join).error_code,
        23,
        "the group has members"
    );
    a.leave(&mut h, -1);
    let (ids, _) = h.stable_group(1);
    assert_eq!((h.fetch_offset().0, state(&mut h)), (41, "69".to_owned()));
    a.epoch = 1;
    assert_eq!(a.heartbeat(&mut h), 69, "it is a classic group now");
    h.leave(&[(&ids[0], None)]);
    a.epoch = 0;
    a.owned.clear();
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!(h.fetch_offset().0, 41);
}

#[test]
fn full_group_rejects_new_members() {
    let mut h = Harness::new(GroupConfig {
        consumer_max_size: 1,
        ..GroupConfig::default()
    });
    let mut a = Client::new("a", &["t"]);
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!(Client::new("b", &["t"]).heartbeat(&mut h), 81);
    assert_eq!(a.heartbeat(&mut h), 0);
}

#[test]
fn invalid_requests_return_an_error_and_change_nothing() {
    let mut h = harness();
    let mut a = Client::new("a", &["t"]);
    a.heartbeat(&mut h);
    let join = || Client::new("b", &["t"]).request();
    let known = a.request();
    let mut with_partitions = join();
    with_partitions.topic_partitions = Some(vec![TopicPartitions::default()]);
    let table = [
        ("no group id", join().with_group_id(text("").into()), 42),
        (
            "blank instance",
            join().with_instance_id(Some(text(" "))),
            42,
        ),
        ("blank rack", join().with_rack_id(Some(text(""))), 42),
        ("no member id", join().with_member_id(text("")), 42),
        (
            "no rebalance timeout",
            join().with_rebalance_timeout_ms(-1),
            42,
        ),
        ("owned partitions when joining", with_partitions, 42),
        (
            "no list of owned partitions when joining",
            join().with_topic_partitions(None),
            42,
        ),
        (
            "no subscription",
            join().with_subscribed_topic_names(None),
            42,
        ),
        ("invalid epoch", join().with_member_epoch(-3), 42),
        (
            "static leave without an instance id",
            known.clone().with_member_epoch(-2),
            42,
        ),
        (
            "unknown assignor",
            join().with_server_assignor(Some(text("sticky"))),
            112,
        ),
        (
            "invalid regular expression",
            join().with_subscribed_topic_regex(Some(text("["))),
            128,
        ),
        (
            "too large regular expression",
            join().with_subscribed_topic_regex(Some(text("(a{1000}){1000}"))),
            128,
        ),
        (
            "unknown member",
            known.clone().with_member_id(text("x")),
            25,
        ),
        (
            "unknown group",
            known.clone().with_group_id(text("h").into()),
            69,
        ),
        (
            "unknown instance",
            known.clone().with_instance_id(Some(text("i"))),
            25,
        ),
        ("future epoch", known.clone().with_member_epoch(9), 110),
        (
            "leave of an unknown member",
            known.with_member_id(text("x")).with_member_epoch(-1),
            25,
        ),
    ];
    let before = h.log.clone();
    for (description, request, code) in table {
        let response = send(&mut h, request);
        assert_eq!(response.error_code, code, "{description}: {response:?}");
        assert!(response.error_message.is_some(), "{description}");
    }
    assert_eq!(h.log, before);
}

#[test]
fn static_member_can_join_again_with_its_own_id() {
    for has_left in [false, true] {
        let mut h = harness();
        let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
        a.instance = Some("i".to_owned());
        heartbeat_until_stable(&mut h, &mut [&mut a]);
        // It has to give up partitions when it is back.
        h.sleep(1_000);
        b.heartbeat(&mut h);
        a.heartbeat(&mut h);
        if has_left {
            assert_eq!(a.leave(&mut h, -2), 0);
        }
        a.reset();
        assert_eq!((a.heartbeat(&mut h), a.epoch > 0), (0, true));
        heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
        assert_eq!((a.partition_count(), b.partition_count()), (3, 3));
    }
}

#[test]
fn administrator_removes_members_by_member_id_or_instance_id() {
    let mut h = harness();
    let [mut a, mut b, mut c, mut d] = ["a", "b", "c", "d"].map(|id| Client::new(id, &["t"]));
    (b.instance, c.instance) = (Some("i".to_owned()), Some("j".to_owned()));
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b, &mut c, &mut d]);
    // Its partitions would be kept until its session times out.
    assert_eq!(c.leave(&mut h, -2), 0);
    let asked = [
        ("a", None),
        ("a", None),
        ("", Some("j")),
        ("b", Some("i")),
        ("d", Some("i")),
        ("", Some("unknown")),
        ("unknown", None),
        ("", None),
    ];
    let response = h.leave(&asked);
    let codes: Vec<_> = response.members.iter().map(|it| it.error_code).collect();
    assert_eq!(
        (response.error_code, codes),
        (0, vec![0, 0, 0, 0, 82, 25, 25, 25])
    );
    // Java's admin client finds each result by the identity that it has sent.
    let identities =
        (response.members.iter()).map(|it| (&*it.member_id, it.group_instance_id.as_deref()));
    assert_eq!(identities.collect::<Vec<_>>(), asked);
    assert_eq!((a.heartbeat(&mut h), b.heartbeat(&mut h)), (25, 25));
    heartbeat_until_stable(&mut h, &mut [&mut d]);
    assert_eq!(d.partition_count(), 6);
    h.leave(&[("d", None)]);
    h.restart();
    assert_eq!(state(&mut h), "Empty");
}

/// KAFKA-20601
#[test]
fn static_member_returns_to_a_full_group_with_either_protocol() {
    let mut h = Harness::new(GroupConfig {
        consumer_max_size: 1,
        ..GroupConfig::default()
    });
    let instance = |id, instance: &str| {
        let mut client = Client::new(id, &["t"]);
        client.instance = Some(instance.to_owned());
        client
    };
    let mut a = instance("a", "i");
    assert_eq!(a.heartbeat(&mut h), 0);
    assert_eq!(a.leave(&mut h, -2), 0);
    assert_eq!(instance("b", "other").heartbeat(&mut h), 81);
    assert_eq!(instance("a2", "i").heartbeat(&mut h), 0);
    for (instance, code) in [("other", 81), ("i", 0)] {
        let ticket = h.join(join_request("").with_group_instance_id(Some(text(instance))));
        assert_eq!(h.join_response(ticket).error_code, code, "{instance}");
    }
}

#[test]
fn a_partition_is_described_as_its_owners_until_it_is_revoked() {
    let mut h = harness();
    let mut a = Client::new("a", &["t"]);
    a.heartbeat(&mut h);
    Client::new("b", &["t"]).heartbeat(&mut h);
    let described = |h: &mut Harness| {
        let group = &h
            .shard
            .describe_consumers(&["g".into()], Default::default())
            .groups[0];
        group.members[0].assignment.topic_partitions[0]
            .partitions
            .len()
    };
    a.heartbeat(&mut h);
    assert_eq!((a.partition_count(), described(&mut h)), (3, 6));
    a.heartbeat(&mut h);
    assert_eq!(described(&mut h), 3);
}
