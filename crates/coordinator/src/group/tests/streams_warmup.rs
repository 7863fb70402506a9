//! Warm-up tasks of streams groups.

use super::harness::*;
use super::streams_client::*;
use crate::group::config::GroupConfig;

const FAR_BEHIND: i64 = 1_000_000;

/// Thread `a` runs six tasks with state and six without. Thread `b` of another process has not joined yet.
fn one_thread(warmup_replicas: usize) -> (Harness, Thread, Thread) {
    let mut h = Harness::new(GroupConfig::default());
    for topic in ["t", "words", "counts"] {
        h.topics.set(topic, 6);
    }
    h.configs.set_warmup_replicas(warmup_replicas);
    let mut a = Thread::new("p", "a");
    heartbeat_until_stable(&mut h, &mut [&mut a]);
    let mut b = Thread::new("q", "b");
    b.lag = Some(FAR_BEHIND);
    (h, a, b)
}

/// Numbers of active tasks with state, standby tasks and warm-up tasks.
fn stateful(thread: &Thread) -> [usize; 3] {
    let roles = thread.owned.each_ref();
    roles.map(|tasks| tasks.iter().filter(|task| task.0 == "1").count())
}

/// Heartbeats for 15 seconds.
fn run(h: &mut Harness, a: &mut Thread, b: &mut Thread) {
    heartbeat_until_stable(h, &mut [a, b]);
}

#[test]
fn a_task_with_state_moves_once_its_next_owner_has_caught_up() {
    let (mut h, mut a, mut b) = one_thread(2);
    run(&mut h, &mut a, &mut b);
    assert_eq!([stateful(&a), stateful(&b)], [[6, 0, 0], [0, 0, 2]]);
    assert_eq!(b.owned[0].len(), 3, "tasks without state move at once");
    b.lag = Some(10_001);
    run(&mut h, &mut a, &mut b);
    assert_eq!(stateful(&b), [0, 0, 2]);
    b.lag = Some(10_000);
    run(&mut h, &mut a, &mut b);
    assert_eq!([stateful(&a), stateful(&b)], [[3, 0, 0]; 2]);
}

#[test]
fn tasks_move_at_once_by_default_within_a_process_and_to_old_clients() {
    for (replicas, process, lag) in [
        (0, "q", Some(FAR_BEHIND)),
        (2, "p", Some(FAR_BEHIND)),
        (2, "q", None),
    ] {
        let (mut h, mut a, _) = one_thread(replicas);
        let mut b = Thread::new(process, "b");
        b.lag = lag;
        run(&mut h, &mut a, &mut b);
        assert_eq!(stateful(&b), [3, 0, 0], "{replicas} {process} {lag:?}");
    }
}

#[test]
fn a_warmup_task_lasts_only_as_long_as_its_lag_shrinks() {
    let (mut h, mut a, mut b) = one_thread(3);
    for round in 0..12 {
        b.lag = Some(FAR_BEHIND - round);
        run(&mut h, &mut a, &mut b);
    }
    for _ in 0..6 {
        run(&mut h, &mut a, &mut b);
    }
    assert_eq!(stateful(&b), [0, 0, 3]);
    for _ in 0..2 {
        run(&mut h, &mut a, &mut b);
    }
    assert_eq!(stateful(&b), [3, 0, 0]);
}

#[test]
fn a_member_that_stops_reporting_gets_its_tasks_from_a_new_coordinator() {
    let (mut h, mut a, mut b) = one_thread(1);
    run(&mut h, &mut a, &mut b);
    b.lag = None;
    h.restart();
    run(&mut h, &mut a, &mut b);
    assert_eq!(stateful(&b), [0, 0, 1]);
    for _ in 0..3 * 9 {
        for _ in 0..10 {
            a.heartbeat(&mut h);
            b.heartbeat(&mut h);
            h.sleep(1_500);
        }
    }
    assert_eq!(stateful(&b), [3, 0, 0]);
}

#[test]
fn warmup_ends_when_it_is_turned_off_or_the_owner_leaves() {
    let (mut h, mut a, mut b) = one_thread(1);
    run(&mut h, &mut a, &mut b);
    h.configs.set_warmup_replicas(0);
    run(&mut h, &mut a, &mut b);
    assert_eq!(stateful(&b), [3, 0, 0]);

    let (mut h, mut a, mut b) = one_thread(1);
    run(&mut h, &mut a, &mut b);
    assert_eq!(a.leave(&mut h, -1), 0);
    heartbeat_until_stable(&mut h, &mut [&mut b]);
    assert_eq!(stateful(&b), [6, 0, 0]);
}

#[test]
fn tasks_keep_a_copy_while_they_wait() {
    let (mut h, mut a, mut b) = one_thread(1);
    h.configs
        .change_streams(|settings| settings.num_standby_replicas = 1);
    run(&mut h, &mut a, &mut b);
    assert_eq!([stateful(&a), stateful(&b)], [[6, 0, 0], [0, 5, 1]]);
    b.lag = Some(0);
    run(&mut h, &mut a, &mut b);
    assert_eq!([stateful(&a), stateful(&b)], [[3, 3, 0]; 2]);
}
