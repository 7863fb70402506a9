//! Migration of groups with members between the two protocols.

use super::consumer_client::*;
use super::harness::*;
use super::mixed_client::*;
use crate::group::config::{GroupConfig, MigrationPolicy};
use crate::group::consumer_protocol::decode_assignment;
use crate::group::kind::Group;
use crate::group::message::GroupRequest;
use crate::shard::AppendFailure;

const PARTITIONS: i32 = 6;

pub(super) fn with_policy(migration_policy: MigrationPolicy) -> Harness {
    let h = Harness::new(GroupConfig {
        migration_policy,
        ..GroupConfig::default()
    });
    h.topics.set("t", PARTITIONS);
    h
}

/// Let all clients run until the group has converged.
pub(super) fn run(h: &mut Harness, classic: &mut [ClassicClient], consumers: &mut [Client]) {
    for _ in 0..40 {
        h.sleep(500);
        for client in classic.iter_mut() {
            client.step(h, PARTITIONS);
        }
        for client in consumers.iter_mut() {
            assert_eq!(client.heartbeat(h), 0, "{}", client.id);
        }
        assert_single_owners_in_group(h, classic, consumers);
    }
    let owned: usize = classic.iter().map(|client| client.owned.len()).sum();
    let consumed: usize = consumers.iter().map(Client::partition_count).sum();
    assert_eq!(
        owned + consumed,
        PARTITIONS as usize,
        "all partitions are assigned"
    );
}

pub(super) fn is_classic(h: &Harness) -> bool {
    matches!(h.shard.groups.get("g"), Some(Group::Classic(_)))
}

#[test]
fn group_migrates_member_by_member_in_both_directions() {
    for is_cooperative in [false, true] {
        let mut h = with_policy(MigrationPolicy::Bidirectional);
        h.commit_offset(7, commit_request("", -1, 41));
        let new = || ClassicClient::new(is_cooperative);
        let mut classic = vec![new(), new()];
        let mut consumers = Vec::new();
        run(&mut h, &mut classic, &mut consumers);
        assert!(is_classic(&h));
        // A consumer protocol member joins: the classic members rebalance after their next heartbeat.
        consumers.push(Client::new("a", &["t"]));
        run(&mut h, &mut classic, &mut consumers);
        assert!(!is_classic(&h));
        assert_eq!(
            (consumers[0].partition_count(), state(&mut h)),
            (2, "Stable".to_owned())
        );
        h.restart();
        run(&mut h, &mut classic, &mut consumers);
        let leaving = classic.remove(0);
        h.leave(&[(&leaving.id, None)]);
        run(&mut h, &mut classic, &mut consumers);
        let leaving = classic.remove(0);
        h.leave(&[(&leaving.id, None)]);
        run(&mut h, &mut classic, &mut consumers);
        assert_eq!((is_classic(&h), consumers[0].partition_count()), (false, 6));
        // The group is downgraded when its last consumer protocol member leaves.
        classic.push(new());
        run(&mut h, &mut classic, &mut consumers);
        assert_eq!((is_classic(&h), consumers[0].partition_count()), (false, 3));
        assert_eq!(consumers.remove(0).leave(&mut h, -1), 0);
        assert!(is_classic(&h));
        run(&mut h, &mut classic, &mut consumers);
        assert_eq!(
            (h.state(), classic[0].owned.len()),
            ("Stable".to_owned(), 6)
        );
        h.restart();
        run(&mut h, &mut classic, &mut consumers);
        assert_eq!(h.fetch_offset().0, 41);
    }
}

#[test]
fn session_timeout_of_the_last_consumer_downgrades_the_group() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let mut classic = vec![ClassicClient::new(true)];
    let mut consumers = vec![];
    run(&mut h, &mut classic, &mut consumers);
    consumers.push(Client::new("a", &["t"]));
    run(&mut h, &mut classic, &mut consumers);
    consumers.clear();
    for _ in 0..100 {
        h.sleep(500);
        classic[0].step(&mut h, PARTITIONS);
    }
    assert!(is_classic(&h));
    assert_eq!(classic[0].owned.len(), 6);
}

/// The rebalance that reassigns the last consumer's partitions is not in the log.
#[test]
fn all_partitions_are_assigned_after_a_crash_right_after_a_downgrade() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let mut classic = [ClassicClient::new(false), ClassicClient::new(false)];
    let mut consumers = vec![Client::new("a", &["t"])];
    run(&mut h, &mut [], &mut consumers);
    run(&mut h, &mut classic, &mut consumers);
    assert_eq!(consumers.remove(0).leave(&mut h, -1), 0);
    assert!(is_classic(&h));
    h.restart();
    run(&mut h, &mut classic, &mut []);
}

#[test]
fn classic_member_that_does_not_rejoin_is_removed() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let mut classic = vec![ClassicClient::new(true)];
    run(&mut h, &mut classic, &mut []);
    let mut a = Client::new("a", &["t"]);
    assert_eq!(a.heartbeat(&mut h), 0);
    // It keeps sending heartbeats, but never rejoins.
    for _ in 0..61 {
        h.sleep(500);
        classic[0].phase = Phase::Joined;
        if is_member(&h, &classic[0].id) {
            classic[0].step(&mut h, PARTITIONS);
        }
        assert_eq!(a.heartbeat(&mut h), 0);
    }
    assert!(!is_member(&h, &classic[0].id));
    assert_eq!(a.partition_count(), 6);
}

/// Its partitions may have been reassigned, and only this error makes the client drop them.
#[test]
fn removed_classic_member_cannot_rejoin_with_its_old_partitions() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let mut classic = [ClassicClient::new(true)];
    let mut consumers = [Client::new("a", &["t"])];
    run(&mut h, &mut [], &mut consumers);
    run(&mut h, &mut classic, &mut consumers);
    // The member pauses for longer than its session timeout, and then rejoins as if nothing had happened.
    for _ in 0..30 {
        h.sleep(500);
        assert_eq!(consumers[0].heartbeat(&mut h), 0);
    }
    assert!(!is_member(&h, &classic[0].id));
    assert_eq!(
        (consumers[0].partition_count(), classic[0].owned.len()),
        (6, 3)
    );
    let ticket = h.join(classic[0].join_request());
    assert_eq!(h.join_response(ticket).error_code, 25);
    run(&mut h, &mut classic, &mut consumers);
    assert_eq!(
        (consumers[0].partition_count(), classic[0].owned.len()),
        (3, 3)
    );
}

/// The target assignment of a member can differ from what it owns: here a consumer joins and leaves, and another one
/// joins, before the classic member has received any of these assignments.
#[test]
fn downgrade_and_immediate_upgrade_keep_partition_owners() {
    for is_cooperative in [false, true] {
        let mut h = with_policy(MigrationPolicy::Bidirectional);
        let mut classic = [ClassicClient::new(is_cooperative)];
        run(&mut h, &mut classic, &mut []);
        let mut a = Client::new("a", &["t"]);
        assert_eq!((a.heartbeat(&mut h), a.partition_count()), (0, 0));
        assert_eq!(a.leave(&mut h, -1), 0);
        assert!(is_classic(&h));
        let mut consumers = [Client::new("b", &["t"])];
        assert_eq!(consumers[0].heartbeat(&mut h), 0);
        assert!(!is_classic(&h));
        assert_single_owners_in_group(&h, &classic, &consumers);
        run(&mut h, &mut classic, &mut consumers);
    }
}

#[test]
fn migration_policy_is_enforced() {
    for (policy, allows_upgrade, allows_downgrade) in [
        (MigrationPolicy::Disabled, false, false),
        (MigrationPolicy::Upgrade, true, false),
        (MigrationPolicy::Downgrade, false, true),
    ] {
        let mut h = with_policy(policy);
        let mut classic = vec![ClassicClient::new(true)];
        run(&mut h, &mut classic, &mut []);
        let mut a = Client::new("a", &["t"]);
        assert_eq!(
            a.heartbeat(&mut h),
            if allows_upgrade { 0 } else { 69 },
            "{policy:?}"
        );
        assert_eq!(is_classic(&h), !allows_upgrade);
        // An empty group can be migrated under any policy. Classic members may join it, unless migration is disabled.
        h.leave(&[(&classic[0].id, None)]);
        classic[0] = ClassicClient::new(true);
        let mut consumers = vec![a];
        if !allows_upgrade {
            consumers[0].epoch = 0;
        }
        if policy == MigrationPolicy::Disabled {
            run(&mut h, &mut [], &mut consumers);
            let ticket = h.join(classic[0].join_request());
            assert_eq!(h.join_response(ticket).error_code, 23);
            continue;
        }
        run(&mut h, &mut classic, &mut consumers);
        assert!(!is_classic(&h), "{policy:?}");
        assert_eq!(consumers.remove(0).leave(&mut h, -1), 0);
        assert_eq!(is_classic(&h), allows_downgrade, "{policy:?}");
        run(&mut h, &mut classic, &mut consumers);
    }
}

#[test]
fn static_member_can_change_its_protocol() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let new = || {
        let mut client = ClassicClient::new(true);
        client.instance = Some("i".to_owned());
        client
    };
    let mut classic = vec![new()];
    run(&mut h, &mut classic, &mut []);
    let mut a = Client::new("a", &["t"]);
    a.instance = Some("i".to_owned());
    let mut consumers = [a];
    assert_eq!(consumers[0].heartbeat(&mut h), 0);
    assert_eq!((is_classic(&h), consumers[0].partition_count()), (false, 6));
    let mut old = classic.remove(0);
    old.step(&mut h, PARTITIONS);
    assert_eq!(
        (old.phase, &*old.id),
        (Phase::Unjoined, ""),
        "the old instance is fenced"
    );
    // When the instance switches back, the group is downgraded immediately.
    classic.push(new());
    classic[0].step(&mut h, PARTITIONS);
    assert!(is_classic(&h));
    assert_eq!(consumers[0].heartbeat(&mut h), 69);
    run(&mut h, &mut classic, &mut []);
}

#[test]
fn group_with_malformed_assignments_is_not_upgraded() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let (ids, generation) = h.stable_group(2);
    let before = h.log.len();
    let mut a = Client::new("a", &["t"]);
    assert_eq!(a.heartbeat(&mut h), 69, "the assignments cannot be parsed");
    assert_eq!((h.log.len(), h.heartbeat(&ids[0], generation)), (before, 0));
}

#[test]
fn failed_append_leaves_the_group_unchanged() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let mut classic = vec![ClassicClient::new(true)];
    run(&mut h, &mut classic, &mut []);
    h.append_failure = Some(AppendFailure::NotEnoughReplicas);
    let mut a = Client::new("a", &["t"]);
    assert_eq!(a.heartbeat(&mut h), 15);
    assert!(is_classic(&h));
    h.append_failure = None;
    run(&mut h, &mut classic, &mut []);
    let mut consumers = vec![a];
    run(&mut h, &mut classic, &mut consumers);
    h.append_failure = Some(AppendFailure::Storage);
    assert_eq!(consumers[0].leave(&mut h, -1), 16);
    h.append_failure = None;
    run(&mut h, &mut classic, &mut consumers);
    assert!(!is_classic(&h));
}

/// Invalid requests of the classic protocol to a consumer group with one member of each protocol.
#[test]
fn invalid_classic_requests_return_an_error_and_change_nothing() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let mut classic = vec![ClassicClient::new(true)];
    let mut consumers = vec![Client::new("a", &["t"])];
    run(&mut h, &mut [], &mut consumers);
    run(&mut h, &mut classic, &mut consumers);
    let (id, generation) = (classic[0].id.clone(), classic[0].generation);
    let before = h.log.clone();
    assert_eq!(h.heartbeat(&id, generation - 1), 22);
    assert_eq!(h.heartbeat("nobody", generation), 25);
    assert_eq!(
        h.heartbeat("a", consumers[0].epoch),
        25,
        "not a classic member"
    );
    assert_eq!(
        h.commit_offset(7, commit_request(&id, generation - 1, 5)),
        22
    );
    for (code, request) in [
        (22, sync_request(&id, generation - 1, &[])),
        (25, sync_request("nobody", generation, &[])),
        (25, sync_request("a", consumers[0].epoch, &[])),
        (
            23,
            sync_request(&id, generation, &[]).with_protocol_name(Some(text("sticky"))),
        ),
        (
            23,
            sync_request(&id, generation, &[]).with_protocol_type(Some(text("connect"))),
        ),
    ] {
        let ticket = h.sync(request);
        assert_eq!(h.sync_response(ticket).error_code, code);
    }
    let join = || classic[0].join_request();
    for (code, version, request) in [
        (23, 9, join().with_protocol_type(text("connect"))),
        (
            23,
            9,
            join().with_protocols(vec![protocol("sticky", &["t"])]),
        ),
        (23, 9, join().with_protocols(vec![])),
        (26, 9, join().with_session_timeout_ms(1)),
        (79, 9, join().with_member_id(text(""))),
        (25, 9, join().with_group_instance_id(Some(text("i")))),
        (23, 9, {
            let mut malformed = protocol("range", &["t"]);
            malformed.metadata = b"\0".to_vec().into();
            join().with_protocols(vec![malformed])
        }),
    ] {
        let ticket = h.send(GroupRequest::JoinGroup(origin_of(version), request));
        assert_eq!(h.join_response(ticket).error_code, code);
    }
    assert_eq!(h.leave(&[("nobody", None)]).members[0].error_code, 25);
    assert_eq!(h.log, before);
}

#[test]
fn removal_of_the_last_consumers_by_an_administrator_downgrades_the_group() {
    for (policy, downgrades) in [
        (MigrationPolicy::Bidirectional, true),
        (MigrationPolicy::Upgrade, false),
    ] {
        let mut h = with_policy(policy);
        let mut classic = vec![ClassicClient::new(true), ClassicClient::new(true)];
        run(&mut h, &mut classic, &mut []);
        let mut consumers = [Client::new("a", &["t"]), Client::new("b", &["t"])];
        run(&mut h, &mut classic, &mut consumers);
        let leaving = classic.remove(0);
        let response = h.leave(&[("a", None), (&leaving.id, None), ("b", None)]);
        assert!(response.members.iter().all(|member| member.error_code == 0));
        assert_eq!(is_classic(&h), downgrades);
        run(&mut h, &mut classic, &mut []);
    }
}

/// Java's consumer would ignore an assignment with the old topic, and rejoin again and again.
#[test]
fn a_classic_member_that_unsubscribes_during_a_revocation_loses_the_topic_at_once() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    h.topics.set("u", 1);
    let mut classic = [ClassicClient::new(true)];
    run(&mut h, &mut classic, &mut []);
    assert_eq!(Client::new("a", &["t"]).heartbeat(&mut h), 0);
    let mut assigned_after = |request| {
        let ticket = h.join(request);
        let generation = h.join_response(ticket).generation_id;
        let ticket = h.sync(sync_request(&classic[0].id, generation, &[]));
        let response = h.sync_response(ticket);
        decode_assignment(&response.assignment).unwrap().0
    };
    let mut request = classic[0].join_request();
    assert_eq!(assigned_after(request.clone())[0].1.len(), 3);
    // It still owns all partitions of `t`, but now subscribes to `u`.
    let mut subscription = request.protocols[0].metadata.to_vec();
    subscription[8] = b'u';
    request.protocols[0].metadata = subscription.into();
    assert!(assigned_after(request).is_empty());
}

/// Load the group from its log as the cleaner could leave it while the load is under way. The harness compares the result
/// with the whole log.
fn load_during_compaction(h: &mut Harness) {
    let log = h.log.clone();
    let is_replaced = |at: usize| log[at + 1..].iter().any(|later| later.key == log[at].key);
    for already_read in 0..log.len() {
        let kept = (0..log.len()).filter(|at| *at < already_read || !is_replaced(*at));
        h.log = kept.map(|at| log[at].clone()).collect();
        h.restart();
    }
    h.log = log;
}

/// KAFKA-21117
#[test]
fn a_group_that_has_migrated_loads_while_its_log_is_compacted() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let mut classic = [ClassicClient::new(true)];
    run(&mut h, &mut classic, &mut []);
    for id in ["a", "b"] {
        let mut consumers = [Client::new(id, &["t"])];
        run(&mut h, &mut classic, &mut consumers);
        load_during_compaction(&mut h);
        assert!(!is_classic(&h));
        assert_eq!(consumers[0].leave(&mut h, -1), 0);
        run(&mut h, &mut classic, &mut []);
        load_during_compaction(&mut h);
        assert!(is_classic(&h));
    }
}

/// KAFKA-21303.
#[test]
fn classic_member_keeps_its_own_session_timeout_after_a_restart() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    let mut classic = [ClassicClient::new(true)];
    run(&mut h, &mut classic, &mut [Client::new("a", &["t"])]);
    h.restart();
    h.sleep(join_request("").session_timeout_ms as u64 + 1);
    assert_eq!(
        [&*classic[0].id, "a"].map(|id| is_member(&h, id)),
        [false, true]
    );
}

fn static_classic() -> ClassicClient {
    let mut client = ClassicClient::new(true);
    client.instance = Some("i".to_owned());
    client
}

fn static_consumer() -> Client {
    let mut client = Client::new("a", &["t"]);
    client.instance = Some("i".to_owned());
    client
}

/// The number of partitions of a classic member that is alone, a while after its topic has got two more.
fn owned_after_growth(h: &mut Harness, client: &mut ClassicClient) -> usize {
    h.topics.set("t", PARTITIONS + 2);
    for _ in 0..40 {
        h.sleep(500);
        client.step(h, PARTITIONS + 2);
    }
    client.owned.len()
}

/// KAFKA-21458
#[test]
fn classic_members_of_a_consumer_group_get_new_partitions() {
    let mut h = with_policy(MigrationPolicy::Upgrade);
    let mut classic = [ClassicClient::new(true)];
    let mut consumers = [Client::new("a", &["t"])];
    run(&mut h, &mut classic, &mut consumers);
    assert_eq!(consumers[0].leave(&mut h, -1), 0);
    run(&mut h, &mut classic, &mut []);
    assert!(!is_classic(&h));
    assert_eq!(owned_after_growth(&mut h, &mut classic[0]), 8);
}

#[test]
fn a_group_that_was_downgraded_without_a_rebalance_gets_new_partitions() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    run(&mut h, &mut [], &mut [static_consumer()]);
    let mut classic = [static_classic()];
    run(&mut h, &mut classic, &mut []);
    assert!(is_classic(&h));
    let generation = classic[0].generation;
    h.topics.set("unrelated", 1);
    run(&mut h, &mut classic, &mut []);
    assert_eq!(classic[0].generation, generation);
    assert_eq!(owned_after_growth(&mut h, &mut classic[0]), 8);
}

#[test]
fn an_upgrade_assigns_partitions_that_the_leader_had_not_noticed() {
    let mut h = with_policy(MigrationPolicy::Bidirectional);
    run(&mut h, &mut [static_classic()], &mut []);
    h.topics.set("t", PARTITIONS + 2);
    let mut a = static_consumer();
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    assert_eq!(a.partition_count(), 8);
}
