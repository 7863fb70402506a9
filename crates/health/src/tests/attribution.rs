//! Which cause a finding is listed under, and what the first line then says.

use ottla_telemetry::problem::{Kind, Problem, Subject};

use crate::*;

/// Three brokers, and the topics `a` and `b` with one partition each, which broker 1 leads.
fn cluster() -> ClusterState {
    let broker = |id| BrokerState {
        id,
        ..BrokerState::default()
    };
    let topic = |name: &str| TopicState {
        name: name.to_owned(),
        min_in_sync: 2,
        is_tiered: false,
        partitions: vec![PartitionState {
            index: 0,
            leader: 1,
            replicas: vec![1, 2, 3],
            in_sync: vec![1, 2, 3],
            factor: 3,
        }],
    };
    ClusterState {
        brokers: (1..=3).map(broker).collect(),
        topics: vec![topic("a"), topic("b")],
        ..ClusterState::default()
    }
}

fn report(state: &mut ClusterState, broker: usize, kind: Kind, subject: Subject) {
    let text = format!("{} of {broker}", kind.name());
    (state.brokers[broker - 1].problems).push(Problem::new(kind, subject, text));
}

fn topic(name: &str) -> Subject {
    Subject::Topic(name.to_owned())
}

/// The kind of each cause, with the number of its consequences.
fn causes(state: &ClusterState) -> Vec<(Kind, usize)> {
    let all = explain(state).into_iter();
    all.map(|it| (it.problem.kind, it.consequences.len()))
        .collect()
}

#[test]
fn failing_requests_change_the_first_line_although_no_cause_is_known() {
    let mut state = cluster();
    report(&mut state, 1, Kind::WritesFailing, topic("a"));
    report(&mut state, 2, Kind::ReadsFailing, topic("b"));
    assert_eq!(
        state.impact().text,
        "clients keep failing to write to a, and keep failing to read b"
    );
    state.controllers = Controllers::Inactive(None);
    assert!(!state.impact().text.contains("can read and write"));
}

#[test]
fn failing_writes_follow_only_a_cause_that_harms_their_topic() {
    let mut state = cluster();
    state.brokers[1].standing = Standing::Down;
    state.brokers[2].standing = Standing::Down;
    state.topics[0].partitions[0].in_sync = vec![1];
    report(&mut state, 1, Kind::WritesFailing, topic("a"));
    state.brokers[0].problems[0].evidence = vec!["client shop".to_owned()];
    report(&mut state, 1, Kind::WritesFailing, topic("b"));
    assert_eq!(
        causes(&state),
        [(Kind::BrokerDown, 4), (Kind::WritesFailing, 0)]
    );
    assert_eq!(explain(&state)[0].problem.evidence, ["client shop"]);
}

#[test]
fn a_full_disk_explains_only_the_failing_writes_of_its_broker() {
    let mut state = cluster();
    report(&mut state, 1, Kind::DiskFull, Subject::Node);
    report(&mut state, 1, Kind::WritesFailing, topic("a"));
    report(&mut state, 1, Kind::ReadsFailing, topic("a"));
    report(&mut state, 2, Kind::WritesFailing, topic("b"));
    let expected = [
        (Kind::DiskFull, 1),
        (Kind::WritesFailing, 0),
        (Kind::ReadsFailing, 0),
    ];
    assert_eq!(causes(&state), expected);
}

#[test]
fn a_follower_that_cannot_fetch_stalls_writes_until_it_leaves_the_isr() {
    let mut state = cluster();
    report(&mut state, 3, Kind::ReplicationFailing, Subject::Broker(1));
    assert!(
        state
            .impact()
            .text
            .contains("acks=all and transactions may wait or fail")
    );
    for topic in &mut state.topics {
        topic.partitions[0].in_sync.pop();
    }
    assert_eq!(state.impact().text, "clients can read and write");
    assert_eq!(causes(&state), [(Kind::ReplicationFailing, 2)]);
    state.brokers[0].standing = Standing::Unreachable("it hangs".to_owned());
    let of_outage = &explain(&state)[0];
    assert_eq!(of_outage.problem.kind, Kind::BrokerSilent);
    assert_eq!(of_outage.consequences, ["replication_failing of 3"]);
}

#[test]
fn a_throttle_explains_only_the_follower_that_it_holds_back() {
    let mut state = cluster();
    state.topics[0].partitions[0].in_sync = vec![1, 2];
    state.topics[1].partitions[0].in_sync = vec![1, 3];
    report(
        &mut state,
        1,
        Kind::ReplicationThrottled,
        Subject::Broker(3),
    );
    assert_eq!(
        causes(&state),
        [(Kind::UnderReplicated, 1), (Kind::ReplicationThrottled, 1)]
    );
    assert_eq!(explain(&state)[1].problem.severity, Severity::Problem);
}

#[test]
fn a_missing_token_is_the_cause_of_all_that_nodes_cannot_do() {
    let mut state = cluster();
    state.controllers = Controllers::Inactive(None);
    report(&mut state, 3, Kind::TokenNotRenewed, Subject::Node);
    let problem = &mut state.brokers[2].problems[0];
    (problem.severity, problem.is_urgent) = (Severity::Problem, true);
    assert!(!state.impact().text.contains("can read and write"));
    report(&mut state, 3, Kind::CutOff, Subject::Node);
    report(&mut state, 3, Kind::ReplicationFailing, Subject::Broker(1));
    assert_eq!(causes(&state), [(Kind::TokenNotRenewed, 3)]);
}

#[test]
fn a_broker_that_has_taken_the_address_of_a_missing_one_is_named() {
    let mut state = cluster();
    state.brokers[2].standing = Standing::Down;
    for (index, is_named) in [(2, false), (0, true)] {
        state.brokers[index].address = Some("kafka:9092".to_owned());
        let advice = &explain(&state)[0].problem.advice;
        assert_eq!(advice.contains("Broker 1 now has its address"), is_named);
    }
}

#[test]
fn a_fenced_broker_that_answers_is_not_called_stopped() {
    let mut state = cluster();
    state.brokers[2].standing = Standing::Down;
    for topic in &mut state.topics {
        topic.partitions[0].in_sync.pop();
    }
    let own = [Kind::CutOff, Kind::NotReady].map(|kind| Problem::new(kind, Subject::Node, "so"));
    let stale = Problem::new(Kind::NoLeader, topic("a"), "stale");
    state.brokers[2].add_problems_of_fenced(own.into_iter().chain([stale]).collect());
    assert_eq!(causes(&state), [(Kind::BrokerDown, 4)]);
    let text = &explain(&state)[0].problem.text;
    assert_eq!(text, "broker 3 runs, but the controllers have fenced it");
    assert_eq!(state.impact().text, "clients can read and write");
    let failing = Problem::new(Kind::WritesFailing, topic("a"), "timeouts");
    state.brokers[2].add_problems_of_fenced(vec![failing]);
    assert_eq!(state.impact().text, "clients keep failing to write to a");
}

#[test]
fn a_cluster_whose_brokers_are_all_cut_off_is_not_healthy() {
    let mut state = cluster();
    for broker in 1..=3 {
        report(&mut state, broker, Kind::CutOff, Subject::Broker(9));
    }
    for broker in 1..=3 {
        assert_eq!(state.impact().text, "clients can read and write");
        let findings = assess(&state);
        assert!(
            findings
                .iter()
                .all(|it| it.problem.severity != Severity::Problem)
        );
        report(&mut state, broker, Kind::CutOff, Subject::Node);
    }
    assert!(state.impact().text.contains("no leader replaced"));
    assert_eq!(assess(&state)[0].problem.severity, Severity::Problem);
}

#[test]
fn an_address_that_closes_connections_is_not_also_called_wrong() {
    let mut state = cluster();
    state.brokers[2].standing = Standing::Misdirected("closed".to_owned());
    report(&mut state, 3, Kind::AddressUnreachable, Subject::Node);
    let texts = Vec::from_iter(assess(&state).into_iter().map(|it| it.problem.text));
    assert_eq!(texts, ["broker 3: address_unreachable of 3"]);
    assert!(state.impact().text.contains("cannot reach broker 3"));
}

#[test]
fn the_first_line_makes_an_exception_for_clients_that_keep_failing() {
    let mut state = cluster();
    let client = Subject::Client("shop".to_owned());
    report(&mut state, 1, Kind::TransactionOpen, client.clone());
    assert_eq!(state.impact().text, "clients can read and write");
    report(&mut state, 2, Kind::AccessDenied, client);
    let impact = state.impact();
    assert!(impact.text.contains("except for those") && !impact.is_affected);
}

#[test]
fn a_leader_that_only_the_controllers_hear_is_not_taken_for_lost() {
    let mut state = cluster();
    state.brokers[0].standing = Standing::Unreachable("it hangs".to_owned());
    assert_eq!(
        state.impact().text,
        "clients may be unable to read or write 2 partitions (a, b)"
    );
}

#[test]
fn many_notes_are_folded_apart_from_the_warnings_of_their_kind() {
    let mut state = cluster();
    for number in 0..20 {
        report(
            &mut state,
            1,
            Kind::AccessDenied,
            Subject::Client(number.to_string()),
        );
    }
    let notes = state.brokers[0].problems.iter_mut().skip(1);
    notes.for_each(|it| it.severity = Severity::Note);
    assert_eq!(
        causes(&state),
        [(Kind::AccessDenied, 0), (Kind::AccessDenied, 19)]
    );
    assert_eq!(explain(&state)[1].problem.severity, Severity::Note);
}
