use ottla_protocol::testing::{Random, seeds};

use super::*;
use crate::group::streams::tasks::each;

type Members = BTreeMap<Arc<str>, AssignorMember>;
type Subtopologies = BTreeMap<Arc<str>, AssignorSubtopology>;

fn subtopologies(of: &[(&str, i32, bool)]) -> Subtopologies {
    let of = of.iter().map(|(id, tasks, is_stateful)| {
        let subtopology = AssignorSubtopology {
            tasks: *tasks,
            is_stateful: *is_stateful,
        };
        (Arc::from(*id), subtopology)
    });
    of.collect()
}

fn member(process: &str) -> AssignorMember {
    AssignorMember {
        process: process.into(),
        ..AssignorMember::default()
    }
}

/// The members after they have received their tasks.
fn after(members: &Members, assignment: &BTreeMap<Arc<str>, Tasks>) -> Members {
    let members = members.iter().map(|(id, member)| {
        let tasks = assignment.get(id).cloned().unwrap_or_default();
        let member = AssignorMember {
            active: tasks.active,
            standby: tasks.standby,
            ..member.clone()
        };
        (id.clone(), member)
    });
    members.collect()
}

fn count(tasks: &TaskSet) -> usize {
    each(tasks).count()
}

/// Every task is active once, has as many copies as there are other processes for them, and no process has it twice.
fn check(
    members: &Members,
    subtopologies: &Subtopologies,
    replicas: usize,
    result: &BTreeMap<Arc<str>, Tasks>,
) {
    assert!(result.keys().eq(members.keys()));
    let processes: BTreeSet<_> = members.values().map(|member| &member.process).collect();
    for (subtopology, of) in subtopologies {
        for partition in 0..of.tasks {
            let with = |role: fn(&Tasks) -> &TaskSet| -> Vec<&Arc<str>> {
                let holders = result
                    .iter()
                    .filter(|(_, tasks)| tasks::has(role(tasks), subtopology, partition));
                holders.map(|(id, _)| &members[id].process).collect()
            };
            let (active, standby) = (with(|tasks| &tasks.active), with(|tasks| &tasks.standby));
            assert_eq!(active.len(), 1, "{subtopology}-{partition}");
            let copies = match of.is_stateful {
                true => replicas.min(processes.len() - 1),
                false => 0,
            };
            assert_eq!(standby.len(), copies, "{subtopology}-{partition}");
            let distinct: BTreeSet<_> = active.iter().chain(&standby).collect();
            assert_eq!(distinct.len(), 1 + copies, "{subtopology}-{partition}");
        }
    }
    let all: usize = subtopologies.values().map(|of| of.tasks as usize).sum();
    let assigned: usize = result.values().map(|tasks| count(&tasks.active)).sum();
    assert_eq!(assigned, all);
}

#[test]
fn random_groups_are_assigned_completely_and_evenly() {
    for seed in seeds(400) {
        let mut random = Random(seed);
        let ids = ["a", "b", "c", "d"];
        let of: Vec<_> = ids[..1 + random.index(4)]
            .iter()
            .map(|id| (*id, 1 + random.index(12) as i32, random.index(2) == 0))
            .collect();
        let subtopologies = subtopologies(&of);
        let replicas = random.index(3);
        // All processes have the same number of threads, so that all members can have the same number of tasks.
        let (processes, threads) = (1 + random.index(5), 1 + random.index(3));
        let mut members = Members::new();
        for process in 0..processes {
            for thread in 0..threads {
                let id = format!("p{process}-{thread}");
                members.insert(id.into(), member(&format!("p{process}")));
            }
        }
        for _ in 0..6 {
            let result = assign(&members, &subtopologies, replicas);
            check(&members, &subtopologies, replicas, &result);
            let counts: Vec<usize> = result.values().map(|tasks| count(&tasks.active)).collect();
            let total: usize = counts.iter().sum();
            let most = counts.iter().max().copied().unwrap();
            assert!(
                most <= total.div_ceil(members.len()) + 1,
                "seed {seed}: {counts:?}"
            );
            // A group that does not change any more soon keeps its active tasks.
            members = after(&members, &result);
            members = after(&members, &assign(&members, &subtopologies, replicas));
            let third = assign(&members, &subtopologies, replicas);
            members = after(&members, &third);
            let fourth = assign(&members, &subtopologies, replicas);
            assert_eq!(active_only(&fourth), active_only(&third), "seed {seed}");
            // A process leaves, or a new one joins.
            match random.index(2) {
                0 if members.len() > threads => {
                    let process = members.values().next().unwrap().process.clone();
                    members.retain(|_, member| member.process != process);
                }
                _ => {
                    let process = format!("q{}", random.index(1_000_000));
                    for thread in 0..threads {
                        members.insert(format!("{process}-{thread}").into(), member(&process));
                    }
                }
            }
        }
    }
}

fn active_only(assignment: &BTreeMap<Arc<str>, Tasks>) -> Vec<&TaskSet> {
    assignment.values().map(|tasks| &tasks.active).collect()
}

#[test]
fn only_the_tasks_of_a_lost_member_move_and_copies_take_over() {
    let subtopologies = subtopologies(&[("s", 6, true)]);
    let names = ["a", "b", "c"];
    let members: Members = names.map(|id| (Arc::from(id), member(id))).into();
    let first = assign(&members, &subtopologies, 1);
    let mut members = after(&members, &first);
    members.remove("a");
    let second = assign(&members, &subtopologies, 1);
    let mut with_copy = 0;
    for id in ["b", "c"] {
        let kept = &first[id].active;
        assert!(each(kept).all(|(sub, at)| tasks::has(&second[id].active, sub, at)));
        let new = each(&second[id].active).filter(|(sub, at)| !tasks::has(kept, sub, *at));
        with_copy += new
            .filter(|(sub, at)| tasks::has(&first[id].standby, sub, *at))
            .count();
    }
    assert!(with_copy > 0);
}

#[test]
fn state_on_disk_attracts_a_task() {
    let subtopologies = subtopologies(&[("s", 2, true)]);
    let mut members: Members = ["a", "b"].map(|id| (Arc::from(id), member(id))).into();
    let offsets = |at: i32, offset: i64| BTreeMap::from([((Arc::from("s"), at), offset)]);
    members.get_mut("a").unwrap().offsets = offsets(1, 500);
    members.get_mut("b").unwrap().offsets = offsets(0, 7);
    let result = assign(&members, &subtopologies, 0);
    assert!(tasks::has(&result["a"].active, "s", 1));
    assert!(tasks::has(&result["b"].active, "s", 0));
}

#[test]
fn a_process_with_more_threads_gets_more_tasks() {
    let subtopologies = subtopologies(&[("s", 9, false)]);
    let members: Members = [("a1", "a"), ("a2", "a"), ("b1", "b")]
        .map(|(id, process)| (Arc::from(id), member(process)))
        .into();
    let result = assign(&members, &subtopologies, 1);
    assert!(result.values().all(|tasks| count(&tasks.active) == 3));
    assert!(result.values().all(|tasks| tasks.standby.is_empty()));
}

#[test]
fn without_members_or_tasks_nothing_is_assigned() {
    let subtopologies = subtopologies(&[("s", 9, false)]);
    assert!(assign(&Members::new(), &subtopologies, 1).is_empty());
    let members: Members = [(Arc::from("a"), member("a"))].into();
    let result = assign(&members, &Subtopologies::new(), 1);
    assert_eq!(result["a"], Tasks::default());
}
