use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_diagnosis::{
    FETCHES_AGAIN, FETCHES_IN_VAIN, FETCHES_NEVER, FETCHES_OTHERS, StalledConsumer,
};
use ottla_protocol::declared::ottla_problems::{
    NEXT_COMPACTED, NEXT_NOTHING, NEXT_RECORD, NEXT_UNKNOWN, OpenTransaction, StalledPartition,
};
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::testing::{Random, seeds};

use super::*;
use crate::client_usage::failing::Failing;
use crate::client_usage::refusal::Cause;
use crate::metadata::topic_name::OFFSETS_TOPIC;
use crate::telemetry::problem::Purpose;

fn group(stalled_at: &[i64]) -> GroupStatus {
    let stalls = (0..)
        .zip(stalled_at)
        .map(|(partition, committed)| OffsetStatus {
            topic: "t".to_owned(),
            partition,
            committed: *committed,
            end: 100,
            ..OffsetStatus::default()
        });
    GroupStatus {
        id: "g".to_owned(),
        member_count: 1,
        offsets: stalls.collect(),
        ..GroupStatus::default()
    }
}

/// The events of the group at these seconds, the newest first.
fn events_of(past: &[(Action, i64)]) -> Vec<Event> {
    let events = past.iter().rev().map(|(action, second)| Event {
        action: action.name().to_owned(),
        group: Some("g".to_owned()),
        time_ms: second * 1000,
        ..Event::default()
    });
    events.collect()
}

/// The problem of a group with its advice, or an empty text.
fn said(group: GroupStatus, past: &[(Action, i64)], obstacles: &Obstacles, now_s: i64) -> String {
    let mut found = Problems::new(Purpose::Report, Timestamp(now_s * 1000), Duration::ZERO);
    find(&[group], &[], &events_of(past), obstacles, &mut found);
    let problem = found.into_list().pop();
    problem.map_or_else(String::new, |it| format!("{}. {}", it.line(), it.advice))
}

#[test]
fn a_single_eviction_is_noted_for_five_minutes() {
    let past = [(Action::ConsumerEvicted, 0), (Action::Rebalanced, 1)];
    let after = |second| said(group(&[]), &past, &Obstacles::default(), second);
    assert!(after(300).contains("has recently lost a member") && after(301).is_empty());
}

#[test]
fn a_group_is_named_for_its_first_cause_while_that_lasts() {
    let said = |stalls: &[i64], past: &[(Action, i64)], now_s| {
        said(group(stalls), past, &Obstacles::default(), now_s)
    };
    let rebalances = [0, 5, 10, 20, 30, 40, 50].map(|second| (Action::Rebalanced, second));
    assert!(said(&[], &rebalances, 60).contains("keeps rebalancing: 7 times in 50"));
    assert_eq!(
        [said(&[], &rebalances[1..], 60), said(&[], &rebalances, 120)],
        ["", ""]
    );
    assert!(said(&[7], &rebalances, 60).contains("at offset 7 of t-0"));
    let scaling = rebalances.map(|(action, second)| (action, 7 * second));
    assert_eq!(said(&[], &scaling, 350), "");
    let returns = [0, 400].map(|second| (Action::ConsumerReturned, second));
    assert!(said(&[7], &returns, 900).contains("poll too slowly"));
    assert_eq!(said(&[], &returns, 1700), "");
}

#[test]
fn a_job_that_keeps_starting_is_told_from_a_member_that_interrupts_others() {
    let past = [0, 5, 10, 20, 30, 40, 50].map(|second| (Action::Rebalanced, second));
    let events = events_of(&past);
    let severity = |duration_ms, member_count| {
        let timed = events.iter().map(|it| Event {
            duration_ms,
            ..it.clone()
        });
        let timed = Vec::from_iter(timed);
        let events = Vec::from_iter(&timed);
        let group = GroupStatus {
            member_count,
            ..group(&[])
        };
        trouble(&group, &events, &Obstacles::default(), 60_000).map(|it| it.severity)
    };
    assert_eq!([severity(3, 1), severity(3, 0)], [Some(Severity::Note); 2]);
    assert_eq!(severity(1500, 1), Some(Severity::Warning));
}

#[test]
fn repeated_evictions_explain_a_stall() {
    let past = [0, 20].map(|second| (Action::ConsumerEvicted, second));
    let after = |past| said(group(&[7]), past, &Obstacles::default(), 30);
    assert!(after(&past).contains("session.timeout.ms") && after(&past[1..]).contains("stuck"));
}

#[test]
fn a_record_is_to_be_skipped_only_if_its_consumer_has_got_it() {
    let with = |behavior| {
        let mut group = group(&[7]);
        group.offsets[0].client_id = Some("app".to_owned());
        let mut obstacles = Obstacles::default();
        obstacles.partitions.push(StalledPartition {
            topic: "t".to_owned(),
            committed: 7,
            next: NEXT_RECORD,
            ..StalledPartition::default()
        });
        obstacles.consumers.push(StalledConsumer {
            topic: "t".to_owned(),
            client_id: "app".to_owned(),
            behavior,
            ..StalledConsumer::default()
        });
        said(group, &[], &obstacles, 0).contains("--shift-by")
    };
    assert!(with(FETCHES_AGAIN) && !with(FETCHES_IN_VAIN) && !with(FETCHES_NEVER));
    assert!(with(FETCHES_OTHERS));
}

#[test]
fn consumers_that_come_and_go_are_named_only_if_they_never_commit() {
    let past = [0, 1, 4, 5, 8, 9].map(|second| (Action::Rebalanced, second));
    let with = |lacks_offsets| {
        let group = GroupStatus {
            member_count: 0,
            lacks_offsets,
            ..group(&[])
        };
        said(group, &past, &Obstacles::default(), 10)
    };
    assert!(with(true).contains("keeps rebalancing"));
    assert_eq!(with(false), "");
}

#[test]
fn expired_offsets_are_named_only_if_their_group_comes_back() {
    let past = [
        (Action::Rebalanced, 0),
        (Action::OffsetsExpired, 100),
        (Action::Rebalanced, 9000),
    ];
    let after = |past, now_s| said(group(&[]), past, &Obstacles::default(), now_s);
    assert!(after(&past, 9010).starts_with("group g has come back without its committed offsets"));
    assert_eq!([after(&past[..2], 110), after(&past, 11_000)], ["", ""]);
}

#[test]
fn a_future_leader_epoch_is_dropped_without_skipping_a_record() {
    let obstacles = Obstacles {
        with_wrong_epochs: vec!["g".to_owned()],
        ..Obstacles::default()
    };
    assert!(said(group(&[7]), &[], &obstacles, 0).contains("--topic t --shift-by 0"));
}

#[test]
fn a_group_whose_commits_fail_is_not_told_to_skip_a_record() {
    let obstacles = Obstacles {
        with_failing_commits: vec!["g".to_owned()],
        ..Obstacles::default()
    };
    assert!(said(group(&[7]), &[], &obstacles, 0).contains("Its commits keep failing"));
}

#[test]
fn a_group_with_lag_is_noted_soon_after_its_last_member_has_left() {
    let is_noted = |member_count, lag, now_s| {
        let group = GroupStatus {
            member_count,
            lag,
            ..group(&[])
        };
        let past = [(Action::Rebalanced, 0)];
        let mut obstacles = Obstacles::default();
        obstacles.unattended.insert("g".into());
        said(group, &past, &obstacles, now_s).contains("lost its last consumer")
    };
    assert!(is_noted(0, 1, 30));
    assert!(!is_noted(0, 1, 29) && !is_noted(0, 0, 30) && !is_noted(1, 1, 30));
}

#[test]
fn a_group_that_has_lost_its_consumer_quotes_its_failed_commit() {
    let group = GroupStatus {
        member_count: 0,
        lag: 1,
        ..group(&[])
    };
    let commit = |group| Failing {
        answer: Some(("OffsetCommit", ResponseError::IllegalGeneration)),
        ..Failing::in_topic(Cause::Request, group)
    };
    let events = events_of(&[(Action::Rebalanced, 0)]);
    let evidence = |last_commits| {
        let obstacles = Obstacles {
            last_commits,
            ..Obstacles::default()
        };
        let problem = abandoned(&group, &[&events[0]], &obstacles, 30_000);
        problem.unwrap().evidence.concat()
    };
    assert!(evidence(vec![commit("g")]).contains("OffsetCommit fails with ILLEGAL_GENERATION"));
    assert_eq!(evidence(vec![commit("other")]), "");
}

#[test]
fn only_repeated_rewinds_are_named_and_they_explain_a_stall() {
    let past = [0, 5, 10, 15].map(|second| (Action::OffsetsRewound, second));
    let after = |past, now_s| said(group(&[7]), past, &Obstacles::default(), now_s);
    assert!(after(&past, 20).contains("moved backwards"));
    assert!(after(&past[1..], 20).contains("stuck") && after(&past, 80).contains("stuck"));
}

#[test]
fn a_group_is_not_told_to_skip_a_record_that_compaction_has_removed() {
    let mut obstacles = Obstacles::default();
    obstacles.partitions.push(StalledPartition {
        topic: "t".to_owned(),
        committed: 7,
        next: NEXT_COMPACTED,
        ..StalledPartition::default()
    });
    let text = said(group(&[7]), &[], &obstacles, 0);
    assert!(text.contains("Compaction") && !text.contains("--shift-by"));
}

#[test]
fn a_lag_of_one_in_several_partitions_points_to_the_commits() {
    let is_off_by_one = |stalls: &[i64]| {
        let mut obstacles = Obstacles::default();
        for (partition, &committed) in (0..).zip(stalls) {
            obstacles.partitions.push(StalledPartition {
                topic: "t".to_owned(),
                partition,
                committed,
                next: NEXT_RECORD,
                ..StalledPartition::default()
            });
        }
        said(group(stalls), &[], &obstacles, 0).contains("has to add 1")
    };
    assert!(is_off_by_one(&[99, 99]));
    assert!(!is_off_by_one(&[99]) && !is_off_by_one(&[99, 7]));
}

#[test]
fn a_long_rebalance_is_named_until_it_ends_and_is_a_warning_after_a_minute() {
    let past = [(Action::RebalanceDelayed, 0), (Action::Rebalanced, 70)];
    let after = |past, now_s| said(group(&[]), past, &Obstacles::default(), now_s);
    assert_eq!(after(&past, 80), "");
    assert!(after(&past[..1], 60).contains("does not complete its rebalance"));
    let delay = Event {
        action: Action::RebalanceDelayed.name().to_owned(),
        ..Event::default()
    };
    for (now_ms, severity) in [(59_000, Severity::Note), (60_000, Severity::Warning)] {
        let problem = unfinished_rebalance(&group(&[]), &[&delay], now_ms).unwrap();
        assert_eq!(problem.severity, severity);
    }
}

#[test]
fn a_stuck_group_quotes_its_last_rewind_and_its_unfinished_rebalance() {
    let past = [(Action::OffsetsRewound, 0), (Action::RebalanceDelayed, 30)];
    let events = events_of(&past);
    let events = Vec::from_iter(&events);
    let found = trouble(&group(&[7]), &events, &Obstacles::default(), 50_000).unwrap();
    assert_eq!(found.kind, Kind::GroupStuck);
    assert_eq!(found.evidence, ["50 s ago: ", "20 s ago: "]);
}

#[test]
fn a_long_rebalance_is_not_blamed_on_the_owner_of_a_stalled_partition() {
    let mut group = group(&[7]);
    group.offsets[0].client_id = Some("bystander".to_owned());
    let past = [(Action::RebalanceDelayed, 0)];
    let text = said(group, &past, &Obstacles::default(), 70);
    assert!(text.contains("does not complete its rebalance") && !text.contains("bystander"));
}

#[test]
fn a_group_that_is_stuck_in_a_rebalance_is_not_told_to_restart_its_consumer() {
    let group = GroupStatus {
        state: "PreparingRebalance".to_owned(),
        ..group(&[7])
    };
    assert!(said(group, &[], &Obstacles::default(), 0).contains("waits for a member to rejoin"));
}

#[test]
fn a_rolling_restart_of_an_application_is_no_problem_unless_it_goes_on() {
    let is_named = |member_count, seconds: Vec<i64>| {
        let group = GroupStatus {
            member_count,
            ..group(&[])
        };
        let past = Vec::from_iter(seconds.iter().map(|it| (Action::Rebalanced, *it)));
        let now_s = seconds[seconds.len() - 1];
        !said(group, &past, &Obstacles::default(), now_s).is_empty()
    };
    assert!(!is_named(3, (0..9).collect()));
    assert!(!is_named(3, (0..9).chain(100..109).collect()));
    assert!(!is_named(2, (0..9).collect()), "one of three is restarting");
    assert!(is_named(3, (0..13).collect()));
    assert!(!is_named(100, (0..600).step_by(10).collect()));
    assert!(is_named(100, (0..700).step_by(10).collect()));
}

#[test]
fn a_group_is_behind_or_deserted_only_after_some_minutes() {
    let with = |member_count, behind_ms, is_stuck| {
        let group = GroupStatus {
            member_count,
            behind_ms,
            lag: 1,
            is_stuck,
            ..group(&[])
        };
        said(group, &[], &Obstacles::default(), 0)
    };
    assert!(with(2, 60_000, true).starts_with("group g does not catch up"));
    assert_eq!(with(2, 59_999, true), "");
    assert!(with(0, -1, true).starts_with("group g has no consumers"));
    assert!(with(0, 60_000, true).starts_with("group g has no consumers"));
    assert_eq!(with(0, 60_000, false), "");
}

#[test]
fn a_group_whose_standalone_consumers_commit_is_not_said_to_have_none() {
    let group = GroupStatus {
        member_count: 0,
        is_stuck: true,
        ..group(&[])
    };
    let obstacles = Obstacles {
        with_standalone_consumers: ["g".to_owned()].into(),
        ..Obstacles::default()
    };
    let said = said(group, &[], &obstacles, 0);
    assert!(
        said.starts_with("group g has not advanced in some"),
        "{said}"
    );
}

#[test]
fn a_skip_is_mentioned_only_if_every_leader_shows_that_nothing_is_in_the_way() {
    for seed in seeds(300) {
        let (mut random, mut obstacles) = (Random(seed), Obstacles::default());
        let (count, mut is_free, mut is_held) = (1 + random.index(3), true, false);
        for partition in (0..).take(count) {
            let mut led = StalledPartition {
                topic: "t".to_owned(),
                partition,
                producer_id: partition.into(),
                ..StalledPartition::default()
            };
            // The group is at offset 7. A transaction may begin there, after markers, or after records.
            let (first, next) = match random.index(8) {
                0 => (7, NEXT_NOTHING),
                1 => (9, NEXT_NOTHING),
                2 => (9, NEXT_RECORD),
                3 => (-1, NEXT_UNKNOWN),
                _ => (-1, NEXT_RECORD),
            };
            (led.committed, led.first_open_offset, led.next) = (7, first, next);
            obstacles.transactions.push(OpenTransaction {
                id: "refunds-7".to_owned(),
                producer_id: led.producer_id,
                ..OpenTransaction::default()
            });
            let fault = random.index(10);
            (led.is_damaged, led.local_start_offset) = (fault == 0, 7 + i64::from(fault == 1));
            obstacles.partitions.extend((fault != 2).then_some(led));
            is_free &= next == NEXT_RECORD && fault > 2;
            is_held |= next == NEXT_NOTHING && fault != 2;
        }
        let text = said(group(&vec![7; count]), &[], &obstacles, 0);
        assert_eq!(text.contains("--shift-by"), is_free, "seed {seed}: {text}");
        assert_eq!(
            text.contains("transaction refunds-7"),
            is_held,
            "seed {seed}: {text}"
        );
    }
}

#[test]
fn a_group_is_not_told_to_skip_if_its_offsets_are_pending_or_beyond_the_end() {
    let mut obstacles = Obstacles::default();
    for (topic, committed) in [("t", 7), (OFFSETS_TOPIC, i64::MAX)] {
        obstacles.partitions.push(StalledPartition {
            topic: topic.to_owned(),
            committed,
            next: NEXT_RECORD,
            producer_id: 5,
            ..StalledPartition::default()
        });
    }
    for (open_ms, words) in [(100, "--shift-by"), (70_000, "transaction abort ledger")] {
        obstacles.transactions = vec![OpenTransaction {
            id: "ledger".to_owned(),
            producer_id: 5,
            open_ms,
            ..OpenTransaction::default()
        }];
        assert!(said(group(&[7]), &[], &obstacles, 0).contains(words));
    }
    assert!(said(group(&[101]), &[], &obstacles, 0).contains("beyond the end of the log, 100"));
}

#[test]
fn a_group_with_only_aborted_records_left_is_not_stuck() {
    let mut obstacles = Obstacles::default();
    obstacles.partitions.push(StalledPartition {
        topic: "t".to_owned(),
        committed: 7,
        next: NEXT_NOTHING,
        ..StalledPartition::default()
    });
    assert_eq!(said(group(&[7]), &[], &obstacles, 0), "");
}

#[test]
fn a_group_is_stuck_if_its_lag_does_not_shrink_for_five_minutes() {
    assert!(is_stuck(&[7.0; 60]));
    assert!(!is_stuck(&[7.0; 59]), "too short a time");
    let falling: Vec<_> = (1..=120).rev().map(|lag| lag as f32).collect();
    assert!(!is_stuck(&falling));
    let mut caught_up = [7.0; 120];
    caught_up[90] = 0.0;
    assert!(!is_stuck(&caught_up));
}

#[test]
fn needless_rebalances_of_a_large_group_are_no_rolling_restart() {
    let large = GroupStatus {
        member_count: 50,
        ..group(&[])
    };
    let mut events = events_of(&Vec::from_iter(
        (0..20).map(|it| (Action::Rebalanced, 3 * it)),
    ));
    assert!(!keeps_rebalancing(&large, &Vec::from_iter(&events)));
    events.iter_mut().for_each(|it| it.is_warning = true);
    assert!(keeps_rebalancing(&large, &Vec::from_iter(&events)));
}

#[test]
fn only_a_recent_slow_rebalance_is_quoted_for_a_lag() {
    let quoted = |duration_ms, now_s: i64| {
        let event = Event {
            duration_ms,
            ..events_of(&[(Action::Rebalanced, 0)]).remove(0)
        };
        let behind = problem(Kind::GroupBehind, "g", "is falling behind");
        with_slow_rebalances(behind, &[&event], now_s * 1000)
            .evidence
            .len()
    };
    assert_eq!(
        [quoted(20_000, 30), quoted(3_000, 30), quoted(20_000, 90)],
        [1, 0, 0]
    );
}
