//! The decisions of formation, on plain data.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_protocol::ids::BrokerId;

use super::{group, member, member_record, peer};
use crate::formation::changes::{addition, next_change, next_leader, removal};
use crate::formation::founding::{Step, next_step};
use crate::formation::report::{Answer, Joined, Report, Standing};
use crate::formation::view::{Progress, View};
use crate::{CallError, ChangeError, Group, KafkaLog, MemberId, Origin, Problem};

fn alone(node: i32, origin: Origin) -> Report {
    Report {
        id: member(node, 0),
        contact: member_record(node).contact,
        listed: (1..=3).map(peer).collect(),
        standing: Standing::Alone(origin),
    }
}

fn empty(node: i32) -> Report {
    alone(node, Origin::Empty)
}

fn joined(id: MemberId, group: Group, leader: Option<i32>, was_voter: bool) -> Report {
    let standing = Standing::Joined(Joined {
        group,
        was_voter,
        leader: leader.map(peer),
        members: None,
    });
    Report {
        id,
        standing,
        ..empty(id.node_id.0)
    }
}

fn answer(report: Report) -> Answer {
    Answer {
        peer: peer(report.id.node_id.0),
        report: Ok(report),
    }
}

fn failure(node: i32, error: CallError) -> Answer {
    Answer {
        peer: peer(node),
        report: Err(error),
    }
}

#[test]
fn all_nodes_agree_on_one_founder_or_on_none() {
    let id = |text: &str| text.to_owned();
    let origins = [
        Origin::Empty,
        Origin::Formatted(id("a")),
        Origin::Metadata(id("a")),
        Origin::Formatted(id("b")),
    ];
    for case in 0..64 {
        let kinds = [case % 4, case / 4 % 4, case / 16];
        let report = |node: i32| alone(node, origins[kinds[node as usize - 1]].clone());
        let first = |kind| (1..=3).find(|node| kinds[*node as usize - 1] == kind);
        let has_two_clusters = first(3).is_some() && first(1).or(first(2)).is_some();
        let has_two_founders = kinds.iter().filter(|kind| **kind == 2).count() > 1;
        let founder = first(2).or(first(1)).or(first(3)).unwrap_or(1);
        for node in 1..=3 {
            let others = (1..=3).filter(|other| *other != node);
            let answers: Vec<_> = others.map(report).map(answer).collect();
            match next_step(&report(node), &answers) {
                Step::Wait(Problem::TwoClusters { .. }) if has_two_clusters => {}
                step if has_two_clusters => panic!("{kinds:?}: {step:?}"),
                Step::Wait(Problem::SeveralFounders(_)) if has_two_founders => {}
                step if has_two_founders => panic!("{kinds:?}: {step:?}"),
                Step::Found(member_records) => {
                    assert_eq!((node, member_records.len()), (founder, 3))
                }
                step => {
                    assert_ne!(node, founder);
                    assert_eq!(step, Step::Wait(Problem::OtherFounder(BrokerId(founder))));
                }
            }
        }
    }
}

#[test]
fn the_longest_log_of_kafka_is_taken_over_once_all_its_voters_have_brought_theirs() {
    let after_kafka = |node, end, epoch| Report {
        standing: Standing::AfterKafka(KafkaLog {
            cluster_id: "a".to_owned(),
            end,
            epoch,
            voters: (1..=3).map(BrokerId).collect(),
        }),
        ..empty(node)
    };
    let longer = after_kafka(1, (4, 90), 4);
    let later = after_kafka(2, (5, 80), 5);
    let latest_vote = after_kafka(3, (5, 70), 7);
    let step =
        |own: &Report, others: [&Report; 2]| next_step(own, &others.map(|it| answer(it.clone())));
    let taken = step(&later, [&longer, &latest_vote]);
    assert!(matches!(taken, Step::TakeOver(member_records, 7) if member_records.len() == 3));
    let waiting = Step::Wait(Problem::OtherFounder(BrokerId(2)));
    assert_eq!(step(&longer, [&later, &latest_vote]), waiting);
    let refused = step(&later, [&longer, &empty(3)]);
    assert!(matches!(refused, Step::Refuse(reason) if reason.starts_with("node 3 ")));
    let down = failure(3, CallError::Failed("refused".to_owned()));
    let waiting = Step::Wait(Problem::NoAnswer(vec![peer(3)]));
    assert_eq!(next_step(&later, &[answer(longer), down]), waiting);
}

#[test]
fn a_node_joins_only_the_one_group_that_has_a_leader() {
    let of =
        |node, number, leader| answer(joined(member(node, 0), group("a", number), leader, true));
    let down = failure(3, CallError::Failed("refused".to_owned()));
    let step = |answers: &[Answer]| next_step(&empty(1), answers);
    let led = [of(2, 1, Some(2)), down.clone()];
    assert_eq!(step(&led), Step::Join(group("a", 1)));
    let waiting = Step::Wait(Problem::NoLeader(vec![peer(3)]));
    assert_eq!(step(&[of(2, 1, None), down]), waiting);
    let waiting = Step::Wait(Problem::NoLeader(Vec::new()));
    assert_eq!(step(&[of(2, 1, None), answer(empty(3))]), waiting);
    let recovered = [of(2, 1, None), of(3, 2, Some(3))];
    assert_eq!(step(&recovered), Step::Join(group("a", 2)));
    let split = Step::Wait(Problem::TwoGroups(BrokerId(2), BrokerId(3)));
    assert_eq!(step(&[of(2, 1, Some(2)), of(3, 2, Some(3))]), split);
    let foreign = next_step(&alone(1, Origin::Metadata("b".to_owned())), &led);
    assert!(matches!(foreign, Step::Wait(Problem::TwoClusters { .. })));
}

#[test]
fn a_wrong_node_id_or_a_list_without_this_node_founds_nothing() {
    let wrong = Answer {
        peer: peer(2),
        report: Ok(empty(1)),
    };
    let Step::Wait(problem) = next_step(&empty(1), &[wrong, answer(empty(3))]) else {
        panic!("founded");
    };
    assert_eq!(
        problem.to_string(),
        "node2:9093 should be node 2, but is node 1: correct node.id there, or the address"
    );
    let listed = [1, 2, 3].map(empty).map(answer);
    assert_eq!(
        next_step(&empty(0), &listed),
        Step::Wait(Problem::NotListed)
    );
}

/// The view of the leader 1, in which all members have all 100 entries.
fn view(voters: i32, learners: &[MemberId]) -> View {
    let voters: BTreeSet<_> = (1..=voters).map(|node| member(node, 0)).collect();
    let all = || voters.iter().chain(learners).copied();
    let progress = Progress {
        matched_index: Some(100),
        last_heard: Some(Duration::ZERO),
        is_silent: false,
    };
    View {
        is_leading: true,
        member_records: all().map(|id| (id, member_record(id.node_id.0))).collect(),
        progress: all().map(|id| (id, progress)).collect(),
        members_index: Some(50),
        committed_index: Some(100),
        voters: voters.clone(),
        ..View::default()
    }
}

fn progress(view: &mut View, id: MemberId) -> &mut Progress {
    view.progress.get_mut(&id).unwrap()
}

fn greeting(id: MemberId, was_voter: bool) -> Report {
    joined(id, group("a", 1), None, was_voter)
}

#[test]
fn only_a_new_node_with_the_id_of_a_silent_member_is_taken_in() {
    let mut view = view(3, &[]);
    let new = greeting(member(3, 1), false);
    assert_eq!(next_change(&view, &new), None);
    progress(&mut view, member(3, 0)).is_silent = true;
    assert_eq!(next_change(&view, &greeting(member(3, 1), true)), None);
    assert_eq!(next_change(&view, &greeting(member(4, 0), false)), None);
    let change = next_change(&view, &new).unwrap();
    assert_eq!(change.voters, view.voters);
    assert_eq!(change.seated, Some((member(3, 1), member_record(3))));
    view.members_index = Some(101);
    assert_eq!(next_change(&view, &new), None);
}

#[test]
fn a_successor_is_swapped_in_when_it_has_caught_up_and_its_predecessor_is_silent() {
    let (old, new) = (member(3, 0), member(3, 1));
    let mut view = view(3, &[new]);
    let own = greeting(member(1, 0), true);
    assert_eq!(next_change(&view, &own), None);
    progress(&mut view, old).is_silent = true;
    progress(&mut view, new).matched_index = Some(60);
    assert_eq!(next_change(&view, &own), None);
    progress(&mut view, new).matched_index = Some(95);
    let voters = next_change(&view, &own).unwrap().voters;
    assert_eq!(voters, [member(1, 0), member(2, 0), new].into());
    // Its removal takes the successor along, which would otherwise be promoted.
    assert_eq!(removal(&view, BrokerId(3)).unwrap().dismissed, [new].into());
}

#[test]
fn changes_that_cannot_work_are_refused() {
    let own = greeting(member(1, 0), true);
    let add = |view: &View, answer| addition(view, &own, &answer).map(drop);
    let fit = |node| answer(greeting(member(node, 0), false));
    let mut three = view(3, &[]);
    assert_eq!(add(&three, fit(4)), Ok(()));
    let duplicate = ChangeError::Duplicate(BrokerId(2));
    assert_eq!(add(&three, fit(2)), Err(duplicate));
    assert_eq!(add(&view(15, &[]), fit(16)), Err(ChangeError::TooMany));
    let not_joined = ChangeError::NotJoined(peer(4));
    assert_eq!(add(&three, answer(empty(4))), Err(not_joined));
    let apache = ChangeError::Unfit(Problem::NotOttla(peer(4)));
    assert_eq!(add(&three, failure(4, CallError::NotOttla)), Err(apache));
    let foreign = answer(joined(member(4, 0), group("b", 1), None, false));
    assert!(matches!(add(&three, foreign), Err(ChangeError::Unfit(_))));

    let remove = |view: &View, node| removal(view, BrokerId(node)).map(drop);
    assert_eq!(remove(&three, 4), Err(ChangeError::NotFound(BrokerId(4))));
    progress(&mut three, member(3, 0)).is_silent = true;
    assert_eq!(remove(&three, 2), Err(ChangeError::NoMajority(BrokerId(2))));
    assert_eq!(remove(&three, 3), Ok(()));
    assert_eq!(next_leader(&three, member(1, 0)), Some(member(2, 0)));
    three.outgoing = Some(three.voters.clone());
    assert_eq!(remove(&three, 3), Err(ChangeError::Busy));
    three.is_leading = false;
    assert_eq!(add(&three, fit(4)), Err(ChangeError::NotLeader));
}
