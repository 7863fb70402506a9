use ottla_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState, TopicData};
use ottla_protocol::messages::{BrokerId, DescribeQuorumResponse};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::TailKind;
use ottla_telemetry::problem::log_dirs::{kept_tail_problems, offline_directory};

use super::*;

mod attribution;

/// A topic with one partition, whose replicas are on the first brokers and in sync.
fn topic(name: &str, factor: usize) -> TopicState {
    let replicas: Vec<i32> = (1..).take(factor).collect();
    TopicState {
        name: name.to_owned(),
        min_in_sync: 2,
        is_tiered: false,
        partitions: vec![PartitionState {
            index: 0,
            leader: 1,
            in_sync: replicas.clone(),
            replicas,
            factor,
        }],
    }
}

fn cluster(brokers: i32, topics: Vec<TopicState>) -> ClusterState {
    let broker = |id| BrokerState {
        id,
        ..BrokerState::default()
    };
    ClusterState {
        brokers: (1..=brokers).map(broker).collect(),
        topics,
        ..ClusterState::default()
    }
}

fn lines(cluster: &ClusterState) -> Vec<String> {
    let findings = assess(cluster).into_iter();
    let lines =
        findings.map(|finding| format!("{:?}: {}", finding.problem.severity, finding.problem.text));
    lines.collect()
}

#[test]
fn a_node_that_only_votes_is_not_said_to_hang() {
    for is_behind in [false, true] {
        let mut state = cluster(3, vec![topic("t", 3)]);
        state.brokers[2].standing = Standing::Down;
        state.controllers = Controllers::Active(vec![Voter {
            id: 3,
            is_behind,
            ..Voter::default()
        }]);
        assert_eq!(
            assess(&state)[0].problem.advice.contains("process.roles"),
            !is_behind
        );
    }
}

#[test]
fn a_broker_may_be_unregistered_only_if_no_topic_is_hidden() {
    for may_lack_topics in [false, true] {
        let mut state = cluster(3, Vec::new());
        state.brokers[2].standing = Standing::Down;
        state.may_lack_topics = may_lack_topics;
        let causes = format!("{:?}", explain(&state));
        assert_eq!(causes.contains("unregister"), !may_lack_topics, "{causes}");
        assert_eq!(causes.contains("start it"), may_lack_topics, "{causes}");
    }
}

#[test]
fn an_imbalance_is_noted_unless_it_is_small_or_being_corrected() {
    let with = |brokers, leaders: &[i32], moving| {
        let topics = leaders.iter().cycle().take(20).map(|leader| {
            let mut topic = topic("t", 3);
            topic.partitions[0].replicas.swap(0, *leader as usize - 1);
            topic
        });
        let state = ClusterState {
            moving,
            ..cluster(brokers, topics.collect())
        };
        lines(&state).concat()
    };
    assert_eq!(
        with(3, &[1, 1, 1, 2], 0),
        "Note: broker 1 is the preferred leader of 15 of 20 partitions"
    );
    assert_eq!(with(3, &[1, 2], 0), "", "broker 3 may be demoted");
    assert_eq!(
        with(4, &[1, 2, 3], 0),
        "Note: no partition has a replica on broker 4"
    );
    assert_eq!(with(4, &[1, 2, 3], 1), "Note: 1 partition is moving");
}

#[test]
fn brokers_come_first_and_then_the_worst_topics() {
    let mut state = cluster(5, vec![topic("a", 3), topic("b", 2), topic("c", 3)]);
    assert_eq!(lines(&state), [""; 0]);
    state.brokers[0].problems.push(offline_directory("/data"));
    state.brokers[2].standing = Standing::Down;
    state.brokers[3].standing = Standing::Down;
    state.brokers[4].standing = Standing::Unreachable("it hangs".to_owned());
    state.topics[0].partitions[0].in_sync.pop();
    state.topics[1].partitions[0].in_sync.pop();
    state.topics[2].partitions[0].leader = -1;
    state.controllers = Controllers::Inactive(None);
    state.unchecked.push("disks: no permission".to_owned());
    assert_eq!(
        lines(&state),
        [
            "Problem: broker 3 is not running or not reachable",
            "Problem: broker 4 is not running; if it has left for good: `ottla cluster unregister 4`",
            "Problem: broker 5 does not answer: it hangs",
            "Problem: broker 1: directory /data is offline",
            "Problem: no controller is active",
            "Problem: topic c has no leader in partitions 0",
            "Problem: topic b has fewer replicas in sync than min.insync.replicas in partitions 0",
            "Problem: topic a has replicas that are not in sync in partitions 0",
            "Unknown: not checked: disks: no permission",
        ]
    );
}

#[test]
fn topics_with_fewer_replicas_than_the_default_are_a_warning() {
    let topics = vec![
        topic("__consumer_offsets", 1),
        topic("__transaction_state", 1),
        topic("new", 3),
        topic("old", 1),
    ];
    let with = |brokers| {
        let mut state = cluster(brokers, topics.clone());
        state.default_replicas.add([3, 1, 1, 1]);
        state.default_replicas.add([1, 2, 1, 1]);
        state
    };
    let warning = |old| {
        format!(
            "Warning: 2 topics have fewer replicas than the cluster's default: __consumer_offsets (1 of 2), \
             old (1 of {old}); `ottla cluster replicate` adds the missing replicas"
        )
    };
    assert_eq!(lines(&with(4)), [warning(3)]);
    let mut drained = with(3);
    drained.brokers[2].standing = Standing::Cordoned;
    assert_eq!(lines(&drained), [warning(2)]);
    assert_eq!(lines(&with(1)), [""; 0], "one broker has no room for more");
    assert_eq!(lines(&cluster(3, topics)), [""; 0], "no default is known");
}

#[test]
fn replicas_that_a_move_adds_need_not_be_in_sync() {
    let mut state = cluster(3, vec![topic("t", 2)]);
    state.topics[0].partitions[0].replicas.push(3);
    state.moving = 1;
    assert_eq!(lines(&state), ["Note: 1 partition is moving"]);
}

#[test]
fn the_map_of_the_tier_needs_the_replicas_of_tiered_topics() {
    let mut state = cluster(4, vec![topic(TIER_MAP, 1), topic("t", 4)]);
    assert_eq!(lines(&state), [""; 0]);
    state.topics[1].is_tiered = true;
    assert!(lines(&state)[0].contains("fewer replicas (1) than the tiered topic t,"));
    state.topics[0] = topic(TIER_MAP, 3);
    assert_eq!(lines(&state), [""; 0]);
}

#[test]
fn only_removed_records_that_were_committed_are_a_problem() {
    let mut tails = vec![("d-0".to_owned(), TailKind::Doubtful)];
    tails.extend((0..12).map(|index| (format!("c-{index}"), TailKind::Committed)));
    let mut state = cluster(1, Vec::new());
    state.brokers[0].problems = kept_tail_problems(&tails);
    let lines = lines(&state);
    assert!(lines[0].starts_with("Problem: broker 1 has removed committed records from c-0, "));
    assert!(lines[0].contains("c-9 and 2 more, because"), "{lines:?}");
    assert!(lines[1].starts_with("Note: ") && lines[1].contains("from d-0, because"));
}

#[test]
fn a_voter_is_behind_by_the_clock_of_the_leader() {
    let voter = |id, caught_up, end| {
        ReplicaState::default()
            .with_replica_id(BrokerId(id))
            .with_last_caught_up_timestamp(caught_up)
            .with_log_end_offset(end)
    };
    let voters = vec![voter(3, 999, -1), voter(2, 6000, 9), voter(1, 1000, 7)];
    let log = PartitionData::default()
        .with_leader_id(BrokerId(2))
        .with_high_watermark(9)
        .with_current_voters(voters);
    let topic = TopicData::default().with_partitions(vec![log]);
    let mut state = cluster(0, Vec::new());
    let response = DescribeQuorumResponse::default();
    assert_eq!(
        Controllers::from_quorum(&response),
        Controllers::Inactive(None)
    );
    state.controllers = Controllers::from_quorum(&response.with_topics(vec![topic]));
    let Controllers::Active(voters) = &state.controllers else {
        panic!("{state:?}");
    };
    let rows: Vec<_> = voters.iter().map(|it| (it.word(), it.lag)).collect();
    assert_eq!(
        rows,
        [("standby", Some(2)), ("active", Some(0)), ("behind", None)]
    );
    assert_eq!(lines(&state), ["Problem: controller 3 is down or behind"]);
}

#[test]
fn there_is_a_problem_exactly_if_something_was_broken() {
    for seed in seeds(200) {
        let mut random = Random(seed);
        let topics = (0..5).map(|number| topic(&format!("t{number}"), 1 + random.index(3)));
        let mut state = cluster(3, topics.collect());
        state.default_replicas.add([1 + random.index(4)]);
        let faults = random.index(3);
        for _ in 0..faults {
            let partition = &mut state.topics[random.index(5)].partitions[0];
            match random.index(3) {
                0 => partition.leader = -1,
                1 => _ = partition.in_sync.pop(),
                _ => state.brokers[random.index(3)].standing = Standing::Down,
            }
        }
        let findings = assess(&state);
        let problems = findings
            .iter()
            .filter(|it| it.problem.severity == Severity::Problem);
        let problems = problems.count();
        assert!((faults.min(1)..=faults).contains(&problems), "{findings:?}");
    }
}

#[test]
fn running_brokers_with_one_address_are_a_problem() {
    let mut state = cluster(3, Vec::new());
    for (broker, address) in state.brokers.iter_mut().zip(["a:1", "b:1", "a:1"]) {
        broker.address = Some(address.to_owned());
    }
    let found = lines(&state).join("\n");
    assert!(
        found.starts_with("Problem: brokers 1, 3 advertise the same address a:1"),
        "{found}"
    );
    state.brokers[2].standing = Standing::Down;
    assert!(!lines(&state).join("\n").contains("same address"));
}

/// Takes a broker out of all partitions, as the controller does.
fn fence(state: &mut ClusterState, id: i32) {
    state.brokers[id as usize - 1].standing = Standing::Down;
    for partition in state.topics.iter_mut().flat_map(|it| &mut it.partitions) {
        partition.in_sync.retain(|other| *other != id);
        partition.leader = partition.in_sync.first().copied().unwrap_or(-1);
    }
}

#[test]
fn a_node_that_is_down_is_one_cause_and_urgent_only_if_clients_notice() {
    let mut state = cluster(3, (0..12).map(|it| topic(&format!("t{it}"), 3)).collect());
    state.controllers = Controllers::Active(vec![Voter {
        id: 3,
        is_behind: true,
        ..Voter::default()
    }]);
    fence(&mut state, 3);
    let [cause] = &explain(&state)[..] else {
        panic!("{state:?}")
    };
    assert_eq!(
        (&*cause.problem.text, cause.problem.is_urgent),
        ("broker 3 is not running or not reachable", false)
    );
    assert_eq!(
        cause.effect,
        "12 partitions with replicas that are not in sync"
    );
    assert_eq!(cause.consequences.len(), 13);
    assert_eq!(state.impact().text, "clients can read and write");

    fence(&mut state, 2);
    let [cause] = &explain(&state)[..] else {
        panic!("{state:?}")
    };
    assert_eq!(
        (&*cause.problem.text, cause.problem.is_urgent),
        ("brokers 2,3 are not running or not reachable", true)
    );
    assert_eq!(
        state.impact().text,
        "clients cannot write with acks=all to 12 partitions (t0, t1, t2 and 9 more)"
    );
}

#[test]
fn what_a_user_cannot_see_is_not_said_to_work() {
    let mut state = cluster(3, Vec::new());
    state.brokers[0].standing = Standing::Down;
    assert!(state.impact().text.starts_with("no topic is seen"));
    state.is_hidden = true;
    assert!(state.impact().text.contains("is unknown"));
}

#[test]
fn without_a_quorum_the_metadata_is_not_taken_at_its_word() {
    let mut state = cluster(3, vec![topic("a", 3), topic("b", 3), topic("c", 1)]);
    state.topics[1].partitions[0].leader = 2;
    state.controllers = Controllers::Inactive(None);
    assert!(state.impact().text.contains("can read and write for now"));
    for broker in &mut state.brokers[1..] {
        broker.standing = Standing::Unreachable("refused".to_owned());
    }
    assert_eq!(
        state.impact().text,
        "clients can neither read nor write 1 partition (b), and cannot write with acks=all to 1 partition (a)"
    );
    let causes = explain(&state).into_iter().map(|it| it.problem.text);
    assert_eq!(
        Vec::from_iter(causes),
        ["the quorum is lost, so no controller is active, and brokers 2,3 do not answer"]
    );
}

#[test]
fn every_finding_is_shown_once_and_harm_to_clients_is_urgent() {
    for seed in seeds(300) {
        let mut random = Random(seed);
        let topics = (0..4).map(|number| topic(&format!("t{number}"), 1 + random.index(3)));
        let mut state = cluster(3, topics.collect());
        for _ in 0..random.index(4) {
            let id = 1 + random.index(3);
            match random.index(5) {
                0 => fence(&mut state, id as i32),
                1 => state.brokers[id - 1].standing = Standing::Unreachable("it hangs".to_owned()),
                2 => {
                    state.brokers[id - 1].problems = vec![Problem::new(
                        Kind::DiskSlow,
                        Subject::Node,
                        "its disk is slow",
                    )]
                }
                3 => _ = state.topics[id].partitions[0].in_sync.pop(),
                _ => state.controllers = Controllers::Inactive(None),
            }
        }
        let causes = explain(&state);
        for finding in assess(&state) {
            let texts = causes
                .iter()
                .flat_map(|it| it.consequences.iter().chain([&it.problem.text]));
            assert_eq!(
                texts.filter(|it| **it == finding.problem.text).count(),
                1,
                "seed {seed}: {causes:?}"
            );
        }
        let is_urgent = causes.iter().any(|it| it.problem.is_urgent);
        assert!(
            is_urgent || !state.impact().is_affected,
            "seed {seed}: {state:?}"
        );
    }
}

#[test]
fn equal_problems_of_several_brokers_are_one_line() {
    let mut state = cluster(3, Vec::new());
    let report = |state: &mut ClusterState, details: [&str; 3]| {
        for (broker, detail) in state.brokers.iter_mut().zip(details) {
            let problem = Problem::new(Kind::DiskLow, Subject::Directory("/a".into()), "low");
            broker.problems = vec![problem.with_detail(detail)];
        }
    };
    report(&mut state, ["8 GB"; 3]);
    assert_eq!(lines(&state), ["Warning: brokers 1,2,3: low: 8 GB"]);
    report(&mut state, ["8 GB", "7 GB", "8 GB"]);
    state.brokers[2].problems[0].subject = Subject::Directory("/b".into());
    assert_eq!(
        lines(&state),
        ["Warning: brokers 1,2: low", "Warning: broker 3: low: 8 GB"]
    );
    assert_eq!(
        assess(&state)[0].problem.evidence,
        ["broker 1: 8 GB", "broker 2: 7 GB"]
    );
}

#[test]
fn many_problems_of_a_kind_are_one_cause() {
    const OWN: usize = 3;
    let mut state = cluster(1, Vec::new());
    let deserted =
        |id: usize| Problem::new(Kind::GroupDeserted, Subject::Group(format!("g{id}")), "");
    state.brokers[0].problems = (0..OWN).map(deserted).collect();
    assert_eq!(explain(&state).len(), OWN);
    state.brokers[0].problems.push(deserted(OWN));
    let [cause] = &explain(&state)[..] else {
        panic!("{state:?}")
    };
    assert!(
        cause.problem.text.ends_with("to read: g0, g1, g2, g3"),
        "{cause:?}"
    );
    assert_eq!(cause.consequences.len(), 4);
}

#[test]
fn a_folded_cause_has_only_the_advice_that_its_problems_share() {
    let mut state = cluster(1, Vec::new());
    let skipped = |id: usize| {
        Problem::new(
            Kind::GroupMissedRecords,
            Subject::Client(format!("c{id}")),
            "jumps",
        )
        .with_advice("Go back.")
    };
    state.brokers[0].problems = (0..11).map(skipped).collect();
    let cause = explain(&state).remove(0);
    assert_eq!(cause.problem.advice, "Go back.");
    assert!(cause.consequences.iter().all(|it| it.ends_with("jumps")));
    state.brokers[0].problems[0].advice = "Wait.".to_owned();
    let cause = explain(&state).remove(0);
    assert!(cause.problem.advice.contains("--verbose"));
    assert!(cause.consequences[0].ends_with("jumps. Wait"));
}

#[test]
fn only_a_node_that_fetches_after_the_first_answer_is_proven_to_run() {
    let answer = |times: [i64; 3]| {
        let voters = (1..).zip(times).map(|(id, time)| {
            ReplicaState::default()
                .with_replica_id(BrokerId(id))
                .with_last_caught_up_timestamp(time)
        });
        let log = PartitionData::default()
            .with_leader_id(BrokerId(1))
            .with_current_voters(voters.collect());
        let topic = TopicData::default().with_partitions(vec![log]);
        DescribeQuorumResponse::default().with_topics(vec![topic])
    };
    let (before, after) = (answer([1000, 900, 900]), answer([3000, 2600, 1400]));
    assert_eq!(Controllers::heard_between(&before, &after), [1, 2]);
}
