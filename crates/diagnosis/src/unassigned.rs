//! Finds the partitions that a classic group subscribes to, but has assigned to none of its members, or to several. Its
//! leader makes the assignment, and may lack a topic or its new partitions. Nobody gets an error, and without offsets there
//! is no lag. No I/O.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use ottla_coordinator::group::consumer_protocol::{
    PROTOCOL_TYPE, decode_assignment, subscribed_topics,
};
use ottla_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use ottla_telemetry::problem::broker_ids::listed;
use ottla_telemetry::problem::{Kind, Problem, Severity, Text, named};

/// Clients refresh their metadata every five minutes by default. Until then, new partitions are only a note.
const REFRESHED_AFTER: Duration = Duration::from_secs(360);
/// The assignors of the stock clients. A custom one may leave partitions out on purpose.
const COMPLETE_ASSIGNORS: [&str; 5] = [
    "range",
    "roundrobin",
    "sticky",
    "cooperative-sticky",
    "RoundRobinAssigner",
];

const DIFFERENT_SUBSCRIPTIONS: &str =
    "Let all members subscribe to the same topics, and give each application its own group.id.";
const STATIC_MEMBER: &str =
    "Add or remove a member to rebalance, because a static member keeps its old assignment.";
const ASSIGNED_TWICE: &str =
    "Restart a consumer to rebalance, and upgrade the client library or change the assignor.";
const MALFORMED: &str = "Upgrade the library of the member that leads the group.";

/// When each problem was first found, by its text.
#[derive(Debug, Default)]
pub(super) struct Unassigned(HashMap<String, Duration>);

impl Unassigned {
    /// At most one problem for each group. `partitions` is the partition count of a topic, or 0 if it is missing.
    pub(crate) fn find(
        &mut self,
        groups: &[DescribedGroup],
        partitions: &dyn Fn(&str) -> usize,
        now: Duration,
    ) -> Vec<Problem> {
        let known = std::mem::take(&mut self.0);
        let mut problems =
            Vec::from_iter(groups.iter().filter_map(|it| group_problem(it, partitions)));
        for problem in &mut problems {
            let since = known.get(&problem.text).copied().unwrap_or(now);
            self.0.insert(problem.text.clone(), since);
            if now < since + REFRESHED_AFTER {
                problem.severity = Severity::Note;
            }
        }
        problems
    }
}

fn group_problem(group: &DescribedGroup, partitions: &dyn Fn(&str) -> usize) -> Option<Problem> {
    if *group.protocol_type != *PROTOCOL_TYPE
        || !COMPLETE_ASSIGNORS.contains(&&*group.protocol_data)
    {
        return None;
    }
    let problem = |state: Text| Problem::for_group(Kind::GroupUnassigned, &group.group_id, state);
    let client = |it: &DescribedGroupMember| "client " + Text::name(&it.client_id);
    // Each topic with one of its subscribers.
    let mut subscribed = BTreeMap::new();
    let mut assigned = HashMap::<_, HashMap<_, _>>::new();
    for member in &group.members {
        let topics = BTreeSet::from_iter(subscribed_topics(&member.member_metadata)?);
        // Some clients send no bytes for an empty assignment.
        if !member.member_assignment.is_empty() {
            let Some((assignment, _)) = decode_assignment(&member.member_assignment) else {
                let state = "has a malformed assignment for " + client(member);
                return Some(
                    problem(state)
                        .with_advice(MALFORMED)
                        .with_severity(Severity::Note),
                );
            };
            for (topic, indexes) in assignment {
                if !indexes.is_empty() && !topics.contains(&*topic) {
                    let state = "has assigned partitions of topic "
                        + Text::topic(&topic)
                        + " to "
                        + client(member)
                        + ", which does not subscribe to it";
                    let advice = if member.group_instance_id.is_some() {
                        STATIC_MEMBER
                    } else {
                        DIFFERENT_SUBSCRIPTIONS
                    };
                    return Some(problem(state).with_advice(advice));
                }
                let owners = assigned.entry(topic.clone()).or_default();
                for index in indexes {
                    let other = owners.insert(index, member);
                    if let Some(other) = other.filter(|it| it.member_id != member.member_id) {
                        let state = "has assigned partition "
                            + Text::words(index)
                            + " of topic "
                            + Text::topic(&topic)
                            + " to both "
                            + client(other)
                            + " and "
                            + client(member);
                        return Some(problem(state).with_advice(ASSIGNED_TWICE));
                    }
                }
            }
        }
        subscribed.extend(topics.into_iter().map(|topic| (topic, member)));
    }
    subscribed.iter().find_map(|(topic, member)| {
        let owned = assigned.get(topic);
        let all = (0..).take(partitions(topic));
        let missing =
            Vec::from_iter(all.filter(|index| owned.is_none_or(|it| !it.contains_key(index))));
        let advice = if owned.is_some_and(|it| !it.is_empty()) {
            "Restart a consumer to rebalance, or wait until they refresh their metadata."
        } else if member.group_instance_id.is_some() {
            STATIC_MEMBER
        } else {
            "Restart a consumer, and check that all members have the same subscription and ACLs."
        };
        let state = "has no consumer for partitions "
            + Text::words(listed(&missing))
            + " of topic "
            + Text::topic(topic);
        let detail = format!("client {} subscribes to it", named(&member.client_id));
        (!missing.is_empty()).then(|| problem(state).with_detail(detail).with_advice(advice))
    })
}

#[cfg(test)]
mod tests {

    use ottla_protocol::kafka_protocol::protocol::StrBytes;

    use super::*;
    use ottla_coordinator::group::consumer_protocol::encode_assignment;

    const OF_T: &[u8] = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff";
    const OF_NOTHING: &[u8] = b"\0\0\0\0\0\0\xff\xff\xff\xff";

    fn group(
        assignor: &'static str,
        subscription: &'static [u8],
        owned: &[&[i32]],
    ) -> DescribedGroup {
        let members = owned.iter().enumerate().map(|(number, indexes)| {
            let assignment = encode_assignment(0, &[("t".to_owned(), indexes.to_vec())]);
            DescribedGroupMember::default()
                .with_member_id(number.to_string().into())
                .with_member_metadata(subscription.into())
                .with_member_assignment(assignment.into())
        });
        DescribedGroup::default()
            .with_group_id(StrBytes::from("g").into())
            .with_protocol_type(PROTOCOL_TYPE.into())
            .with_protocol_data(assignor.into())
            .with_members(members.collect())
    }

    #[test]
    fn partitions_without_a_consumer_are_a_warning_once_the_metadata_should_be_refreshed() {
        let mut unassigned = Unassigned::default();
        let mut at = |seconds, group| {
            let lines = unassigned
                .find(&[group], &|_| 4, Duration::from_secs(seconds))
                .into_iter()
                .map(|it| format!("{}: {}", it.severity.name(), it.text));
            lines.collect::<String>()
        };
        let stale = || group("range", OF_T, &[&[0], &[1]]);
        let text = "group g has no consumer for partitions 2,3 of topic t";
        assert_eq!(at(0, stale()), format!("note: {text}"));
        assert_eq!(at(400, stale()), format!("warning: {text}"));
        assert_eq!(at(410, group("range", OF_T, &[&[0, 2], &[1, 3], &[]])), "");
        assert_eq!(at(420, stale()), format!("note: {text}"));
        assert_eq!(at(430, group("stream", OF_T, &[&[0]])), "");
        let mixed = at(435, group("RoundRobinAssigner", OF_NOTHING, &[&[0]]));
        assert!(mixed.ends_with("which does not subscribe to it"), "{mixed}");
        let twice = at(437, group("range", OF_T, &[&[0, 1, 1], &[2, 3, 0]]));
        assert!(twice.contains("partition 0 of topic t to both"), "{twice}");
    }

    #[test]
    fn a_malformed_assignment_and_a_static_member_get_their_own_advice() {
        let mut group = group("range", OF_T, &[&[]]);
        group.members[0].group_instance_id = Some("a".into());
        assert!(
            group_problem(&group, &|_| 1)
                .unwrap()
                .advice
                .contains("static member")
        );
        let assignment = &mut group.members[0].member_assignment;
        assignment.truncate(assignment.len() - 4);
        assert_eq!(group_problem(&group, &|_| 1).unwrap().advice, MALFORMED);
    }
}
