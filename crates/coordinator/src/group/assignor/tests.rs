use ottla_protocol::testing::{Random, seeds};
use uuid::Uuid;

use super::*;
use crate::group::steps::STEPS;

mod member_by_member;

fn topic(number: u128) -> TopicId {
    TopicId(Uuid::from_u128(number))
}

fn member(topics: &[u128], previous: &[(u128, &[i32])]) -> AssignorMember {
    AssignorMember {
        topics: topics.iter().map(|number| topic(*number)).collect(),
        previous: (previous.iter())
            .map(|(number, partitions)| (topic(*number), partitions.iter().copied().collect()))
            .collect(),
    }
}

fn members(list: &[(&str, AssignorMember)]) -> AssignorMembers {
    list.iter()
        .map(|(id, member)| (Arc::from(*id), member.clone()))
        .collect()
}

fn assign(
    assignor: Assignor,
    list: &[(&str, AssignorMember)],
    sizes: &[(u128, i32)],
) -> BTreeMap<Arc<str>, Assignment> {
    let sizes = sizes
        .iter()
        .map(|(number, size)| (topic(*number), *size))
        .collect();
    assignor.assign(&members(list), &sizes)
}

fn count(assignment: &Assignment) -> usize {
    assignment.values().map(BTreeSet::len).sum()
}

#[test]
fn range_assigns_each_topic_in_contiguous_ranges() {
    let list = ["a", "b", "c"].map(|id| (id, member(&[1, 2], &[])));
    let assigned = assign(Assignor::Range, &list, &[(1, 4), (2, 3)]);
    let of = |id: &str, number| {
        assigned[id]
            .get(&topic(number))
            .cloned()
            .unwrap_or_default()
    };
    assert_eq!(of("a", 1), BTreeSet::from([0, 1]));
    assert_eq!(of("b", 1), BTreeSet::from([2]));
    assert_eq!(of("c", 1), BTreeSet::from([3]));
    assert_eq!(of("a", 2), BTreeSet::from([0]));
    assert_eq!(of("c", 2), BTreeSet::from([2]));
}

#[test]
fn range_assigns_topics_only_to_their_subscribers() {
    let list = [("a", member(&[1], &[])), ("b", member(&[2], &[]))];
    let assigned = assign(Assignor::Range, &list, &[(1, 2), (2, 1), (3, 5)]);
    assert_eq!(
        assigned["a"],
        Assignment::from([(topic(1), BTreeSet::from([0, 1]))])
    );
    assert_eq!(
        assigned["b"],
        Assignment::from([(topic(2), BTreeSet::from([0]))])
    );
}

#[test]
fn uniform_keeps_existing_assignments_when_a_member_joins() {
    let first = assign(Assignor::Uniform, &[("a", member(&[1], &[]))], &[(1, 6)]);
    assert_eq!(count(&first["a"]), 6);
    let a = member(&[1], &[(1, &[0, 1, 2, 3, 4, 5])]);
    let second = assign(
        Assignor::Uniform,
        &[("a", a), ("b", member(&[1], &[]))],
        &[(1, 6)],
    );
    assert_eq!((count(&second["a"]), count(&second["b"])), (3, 3));
    assert_eq!(second["a"][&topic(1)], BTreeSet::from([0, 1, 2]));
}

/// For any subscriptions, each subscribed partition has exactly one owner, which subscribes to its topic; no member has
/// two partitions more than another subscriber of one of its topics; and assigning again changes nothing.
#[test]
fn uniform_is_complete_balanced_and_stable() {
    for seed in seeds(200) {
        let mut random = Random(seed);
        let mut next = |limit| random.below(limit);
        let sizes: BTreeMap<TopicId, i32> = (1..=4)
            .map(|number| (topic(number), next(9) as i32))
            .collect();
        let mut list: AssignorMembers = (0..=next(6))
            .map(|number| {
                let topics = (1..=4).filter(|_| next(3) > 0).map(topic).collect();
                let previous = sizes
                    .iter()
                    .map(|(topic, size)| (*topic, (0..*size).filter(|_| next(3) == 0).collect()));
                let previous = previous.collect();
                (
                    Arc::from(format!("m{number}")),
                    AssignorMember { topics, previous },
                )
            })
            .collect();
        let assigned = Assignor::Uniform.assign(&list, &sizes);
        for (topic, size) in &sizes {
            let subscribed = list.values().any(|member| member.topics.contains(topic));
            for index in 0..*size {
                let owners = assigned.iter().filter(|(_, assignment)| {
                    assignment
                        .get(topic)
                        .is_some_and(|partitions| partitions.contains(&index))
                });
                assert_eq!(owners.count(), usize::from(subscribed));
            }
        }
        for (from, assignment) in &assigned {
            for topic in assignment.keys() {
                assert!(list[from].topics.contains(topic));
                for (to, other) in &assigned {
                    let subscribes = list[to].topics.contains(topic);
                    assert!(!subscribes || count(other) + 1 >= count(assignment));
                }
            }
        }
        for (id, assignment) in &assigned {
            list.get_mut(id).unwrap().previous = assignment.clone();
        }
        assert_eq!(Assignor::Uniform.assign(&list, &sizes), assigned);
    }
}

#[test]
fn members_with_equal_subscriptions_get_what_they_would_get_one_by_one() {
    for seed in seeds(300) {
        let mut random = Random(seed);
        let mut next = |limit| random.below(limit);
        let sizes = BTreeMap::from_iter((1..=4).map(|number| (topic(number), next(30) as i32)));
        // There is no topic 5.
        let subscriptions = Vec::from_iter(
            (0..=next(4)).map(|_| BTreeSet::from_iter((1..=5).filter(|_| next(3) > 0).map(topic))),
        );
        let list = AssignorMembers::from_iter((0..next(14)).map(|number| {
            let topics = subscriptions[next(subscriptions.len() as u64) as usize].clone();
            let rarity = 1 + next(20);
            let previous = (1..=5).map(|number| {
                (
                    topic(number),
                    (0..32).filter(|_| next(rarity) == 0).collect(),
                )
            });
            let previous = previous.collect();
            let id = Arc::from(format!("m{number}"));
            (id, AssignorMember { topics, previous })
        }));
        let (uniform, range) = (Assignor::Uniform, Assignor::Range);
        let expected = member_by_member::uniform(&list, &sizes);
        assert_eq!(uniform.assign(&list, &sizes), expected, "seed {seed}");
        let expected = member_by_member::range(&list, &sizes);
        assert_eq!(range.assign(&list, &sizes), expected, "seed {seed}");
    }
}

#[test]
fn uniform_moves_a_partition_without_looking_at_all_members() {
    let all = Vec::from_iter(0..1_000);
    let first = (Arc::from("first"), member(&[1], &[(1, &all)]));
    let others = (1..200).map(|number| (Arc::from(format!("m{number}")), member(&[1], &[])));
    let list = AssignorMembers::from_iter(others.chain([first]));
    STEPS.set(0);
    let assigned = Assignor::Uniform.assign(&list, &BTreeMap::from([(topic(1), 1_000)]));
    assert!(assigned.values().all(|assignment| count(assignment) == 5));
    // One for each move, and one for each member that has nothing to give away.
    assert!(STEPS.get() <= 1_000 + 200, "{} steps", STEPS.get());
}

#[test]
fn assignors_are_found_by_name() {
    for assignor in Assignor::ALL {
        assert_eq!(Assignor::by_name(assignor.name()), Some(assignor));
    }
    assert_eq!(Assignor::by_name("sticky"), None);
}
