//! Each rebalance is one event, with its causes and its duration.

use std::sync::Arc;

use ottla_protocol::ids::BrokerId;
use ottla_runtime::clock::SystemClock;
use ottla_telemetry::events::EventLog;

use super::consumer_client::{Client, harness, heartbeat_until_stable};
use super::harness::*;
use super::streams_client::Thread;
use super::{share, streams_client};
use crate::group::config::GroupConfig;
use crate::group::message::GroupRequest;
use crate::group::rebalances::Rebalances;

/// Returns a function that checks that there is one new event, with these words.
fn watch(h: &mut Harness) -> impl FnMut(&[&str]) + use<> {
    let log = Arc::new(EventLog::new(BrokerId(1), Arc::new(SystemClock)));
    h.shard.shard.rebalances = Rebalances::reporting_to(Arc::clone(&log));
    let mut seen = 0;
    move |words| {
        let new = log.list(&|event| event.number > seen);
        seen += 1;
        let is_right = matches!(&new[..], [it] if words.iter().all(|word| it.text.contains(word)));
        assert!(is_right, "{words:?}: {new:#?}");
    }
}

#[test]
fn classic_members_join_leave_and_time_out() {
    let mut h = Harness::new(GroupConfig::default());
    let mut expect = watch(&mut h);
    let (members, _) = h.stable_group(2);
    expect(&[
        "group g has rebalanced in",
        "to 2 members",
        "joined; ",
        "joined",
    ]);
    let mut request = leave_request(&[(&members[1], None)]);
    request.members[0].reason = Some(text("consumer poll timeout has expired."));
    h.ask(GroupRequest::LeaveGroup(origin_of(5), request));
    h.sleep(600_000);
    expect(&[
        "to 0 members",
        "left, saying \"consumer poll timeout has expired.\"; ",
        "timed out, because it sent no heartbeats for",
    ]);
}

#[test]
fn a_rebalance_that_takes_long_says_for_whom_it_waits() {
    let mut h = harness();
    let mut expect = watch(&mut h);
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    expect(&["in 0 ms to 1 member", "(member …a) joined"]);
    b.heartbeat(&mut h);
    super::consumer_client::send(&mut h, a.request());
    h.now.monotonic.0 += 30_000;
    b.heartbeat(&mut h);
    expect(&[
        "has been rebalancing for 30 s",
        "(member …a) to poll",
        "(member …b) joined",
    ]);
}

#[test]
fn a_client_that_removes_other_members_is_named() {
    let mut h = Harness::new(GroupConfig::default());
    let mut expect = watch(&mut h);
    let (members, _) = h.stable_group(1);
    expect(&["to 1 member"]);
    let mut origin = origin_of(5);
    origin.client_id = "cleanup".into();
    let request = leave_request(&[(&members[0], None)]);
    h.ask(GroupRequest::LeaveGroup(origin, request));
    h.sleep(1);
    expect(&["was removed by client cleanup at 127.0.0.1"]);
}

#[test]
fn a_static_member_that_has_stopped_is_not_expected_to_poll() {
    let mut h = Harness::new(GroupConfig::default());
    let mut expect = watch(&mut h);
    let request = |instance| {
        join_request("")
            .with_group_instance_id(Some(text(instance)))
            .with_session_timeout_ms(300_000)
            .with_rebalance_timeout_ms(300_000)
    };
    let ticket = h.join(request("old"));
    h.sleep(3_000);
    let id = h.join_response(ticket).member_id.to_string();
    h.sync(sync_request(&id, 1, &[]));
    expect(&["to 1 member"]);
    h.join(request("new"));
    h.now.monotonic.0 += 30_000;
    h.ask(GroupRequest::Sample(Default::default()));
    expect(&["no heartbeat for 30 s", "its group.instance.id old"]);
    h.now.monotonic.0 += 30_000;
    h.ask(GroupRequest::Sample(Default::default()));
    expect(&["rebalancing for 60 s", "no heartbeat for 60 s"]);
}

#[test]
fn a_rebalance_is_reported_as_long_although_its_members_send_nothing() {
    let mut h = harness();
    let mut expect = watch(&mut h);
    Client::new("a", &["t"]).heartbeat(&mut h);
    expect(&["to 1 member"]);
    Client::new("b", &["t"]).heartbeat(&mut h);
    h.now.monotonic.0 += 30_000;
    h.ask(GroupRequest::Sample(Default::default()));
    expect(&["has been rebalancing for 30 s", "(member …b) joined"]);
}

#[test]
fn the_records_of_a_consumer_group_tell_the_cause() {
    let mut h = harness();
    let mut expect = watch(&mut h);
    let (mut a, mut b) = (Client::new("a", &["t"]), Client::new("b", &["t"]));
    a.heartbeat(&mut h);
    expect(&["(member …a) joined"]);
    heartbeat_until_stable(&mut h, &mut [&mut b, &mut a]);
    expect(&["to 2 members", "(member …b) joined"]);
    h.topics.set("t", 8);
    heartbeat_until_stable(&mut h, &mut [&mut a, &mut b]);
    expect(&["their partitions"]);
    b.leave(&mut h, -1);
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    expect(&["to 1 member", "(member …b) left"]);
    h.sleep(600_000);
    expect(&["to 0 members", "(member …a) timed out"]);
}

#[test]
fn share_and_streams_groups_report_too() {
    let mut h = harness();
    let mut expect = watch(&mut h);
    share::heartbeat(&mut h, share::request("a", 0, Some(&["t"])));
    expect(&["(member …a) joined"]);
    h.sleep(600_000);
    expect(&["(member …a) timed out"]);

    let mut h = streams_client::harness();
    let mut expect = watch(&mut h);
    let mut thread = Thread::new("p", "a");
    thread.heartbeat(&mut h);
    h.sleep(3_000);
    thread.heartbeat(&mut h);
    expect(&["in 3 s to 1 member", "joined"]);
}

#[test]
fn a_consumer_that_commits_backwards_is_reported_but_a_reset_is_not() {
    let mut h = Harness::new(GroupConfig::default());
    let mut expect = watch(&mut h);
    for offset in [50, 50, 70, 20, 80, 30] {
        assert_eq!(h.commit_offset(8, commit_request("", -1, offset)), 0);
    }
    expect(&["has moved group g back from offset 70 to 20 of t-0"]);
    h.sleep(5_000);
    let mut reset = commit_request("", -1, 25);
    reset.topics[0].partitions[0].committed_leader_epoch = -1;
    h.commit_offset(8, reset);
    h.commit_offset(8, commit_request("", -1, 10));
    expect(&["from offset 25 to 10"]);
}
