//! The groups whose members read, but more slowly than producers write. No I/O.

use std::collections::BTreeSet;

use ottla_protocol::declared::ottla_status::{GroupStatus, OffsetStatus};

use crate::telemetry::events::words::{counted, first_of, rough_span};
use crate::telemetry::problem::{Kind, Problem, Severity, Subject, named};

/// Samples over which the lag must grow for a note: 70 s, because Kafka Connect commits only once a minute.
pub(super) const GROWING_SAMPLES: usize = 14;
/// A group gets a note if its oldest unread record has waited for this long, ms.
pub(super) const NOTED_MS: i64 = 30_000;
/// It gets a warning after this time, if its lag has not shrunk for five minutes, ms.
pub(super) const BEHIND_MS: i64 = 60_000;
/// Number of topics or clients that a problem names.
const NAMED: usize = 3;

/// Whether a lag has grown, and was never lower than at first. `lags` are its samples, the latest last.
pub(super) fn is_growing(lags: &[f32]) -> bool {
    match lags {
        [first, .., last] => *first > 0.0 && last > first && lags.iter().all(|it| it >= first),
        _ => false,
    }
}

/// Whether a group is behind for long enough for a warning.
pub(super) const fn is_behind(group: &GroupStatus) -> bool {
    group.is_stuck && group.behind_ms >= BEHIND_MS
}

/// The problem of a group whose lag grows. If `group` has its `offsets`, the advice says how the lag is spread.
pub(super) fn problem(group: &GroupStatus) -> Option<Problem> {
    let (state, severity) = if is_behind(group) {
        ("does not catch up", Severity::Warning)
    } else if group.behind_ms >= NOTED_MS {
        ("is falling behind", Severity::Note)
    } else {
        return None;
    };
    let text = format!("group {} {state}", named(&group.id));
    let mut problem = Problem::new(Kind::GroupBehind, Subject::Group(group.id.clone()), text);
    problem.severity = severity;
    problem.detail = format!(
        "its lag is {}, and the oldest has waited for {}",
        counted(usize::try_from(group.lag).unwrap_or(0), "record"),
        rough_span(group.behind_ms)
    );
    if let Some((topics, lag)) = unread_topics(group) {
        problem.evidence = vec![format!(
            "{lag} of these are in partitions of {topics} that are assigned to no member"
        )];
        let advice = if group.offsets.iter().any(|it| it.client_id.is_some()) {
            "Its members do not read these partitions, so check their subscriptions. If they have stopped reading a topic \
             on purpose, remove its offsets with `ottla group delete-offsets`."
        } else {
            "Its members have none of the group's partitions, so look at their logs. They may subscribe to other topics, or \
             their assignor may have failed. Kafka Streams also assigns nothing after one instance has hit a fatal error."
        };
        advice.clone_into(&mut problem.advice);
    } else if let Some(spread) = uneven_spread(group) {
        problem.evidence = vec![spread];
        problem.advice = "If the members subscribe to the same topics, their assignor is the cause: range, the usual default, \
            gives the first partitions of every topic to the same members. Use roundrobin, cooperative-sticky or uniform."
            .to_owned();
    } else if let Some(unused) = unused_partitions(group) {
        problem.evidence = vec![unused];
        problem.advice = "The producers use only some partitions, which limits how many consumers can share the work. They \
            may have few different keys, a partitioner that skips partitions, or not know of added ones. \
            `ottla cluster clients` shows who writes to the topic. Otherwise speed up the processing."
            .to_owned();
    } else if let Some(hot) = hot_partition(group)
        && let Some(client) = &hot.client_id
    {
        problem.evidence = vec![format!(
            "{} of these are in {}-{}, which is assigned to client {}",
            hot.lag,
            hot.topic,
            hot.partition,
            named(client)
        )];
        problem.advice = "Compare the end offsets in `ottla group describe`. If that partition gets most of the records, \
            spread the keys, because only one consumer can read it. `ottla cluster clients` shows the producers. If the \
            application is not busy, check its fetch sizes and backoffs, such as max.partition.fetch.bytes and fetch.max.bytes. \
            Otherwise that consumer is slow or has stopped."
            .to_owned();
    } else {
        let lagging = group.offsets.iter().filter(|it| it.lag > 0);
        let clients =
            BTreeSet::from_iter(lagging.filter_map(|it| it.client_id.as_deref()).map(named));
        let clients = first_of(&Vec::from_iter(clients), NAMED);
        problem.evidence.extend(
            (!clients.is_empty()).then(|| format!("the partitions with lag are read by {clients}")),
        );
    }
    Some(problem)
}

/// The topics and the lag of the partitions that no member reads, if these have most of the lag.
fn unread_topics(group: &GroupStatus) -> Option<(String, i64)> {
    let unread = (group.offsets.iter()).filter(|it| it.client_id.is_none() && it.lag > 0);
    let lag = unread.clone().fold(0, |sum, it| it.lag.saturating_add(sum));
    let mut topics = Vec::from_iter(unread.map(|it| it.topic.clone()));
    topics.dedup();
    (group.state == "Stable" && is_most(lag, group)).then(|| (first_of(&topics, NAMED), lag))
}

/// Describes a group in which members are idle although another one has several partitions.
fn uneven_spread(group: &GroupStatus) -> Option<String> {
    let idle = group.members.iter().filter(|it| it.partitions == 0).count();
    let busiest = group.members.iter().max_by_key(|it| it.partitions)?;
    (group.state == "Stable"
        && idle > 0
        && busiest.partitions > 1
        && hot_partition(group).is_none())
    .then(|| {
        format!(
            "client {} has {} partitions, and {idle} of the {} members have none",
            named(&busiest.client_id),
            busiest.partitions,
            group.members.len()
        )
    })
}

/// Describes a topic with lag, of whose partitions at least a third have never had a record.
fn unused_partitions(group: &GroupStatus) -> Option<String> {
    let mut topics = group.offsets.chunk_by(|one, next| one.topic == next.topic);
    topics.find_map(|all| {
        let unused = all.iter().filter(|it| it.end == 0).count();
        let lag = all
            .iter()
            .fold(0, |sum, it| it.lag.max(0).saturating_add(sum));
        (3 * unused >= all.len() && is_most(lag, group)).then(|| {
            let topic = &all[0].topic;
            format!(
                "{unused} of the {} partitions of {topic} have never had a record",
                all.len()
            )
        })
    })
}

/// The one of several partitions that has most of the lag.
fn hot_partition(group: &GroupStatus) -> Option<&OffsetStatus> {
    let hottest = group.offsets.iter().max_by_key(|it| it.lag)?;
    (group.offsets.len() > 1 && is_most(hottest.lag, group)).then_some(hottest)
}

/// Whether `lag` is at least four fifths of the group's.
const fn is_most(lag: i64, group: &GroupStatus) -> bool {
    lag > 0 && lag >= group.lag - group.lag / 5
}

#[cfg(test)]
mod tests {
    use ottla_protocol::declared::ottla_status::MemberStatus;

    use super::*;

    #[test]
    fn a_lag_that_drops_at_each_commit_does_not_grow() {
        assert!(is_growing(&[5.0, 9.0, 8.0, 12.0]));
        assert!(
            !is_growing(&[5.0, 9.0, 1.0, 12.0])
                && !is_growing(&[0.0, 9.0])
                && !is_growing(&[5.0, 5.0])
        );
    }

    #[test]
    fn lag_in_a_topic_that_no_member_reads_is_not_blamed_on_slow_consumers() {
        let offsets = [("old", None, 95), ("t", Some("worker"), 5)];
        let offsets = offsets.map(|(topic, client, lag)| OffsetStatus {
            topic: topic.to_owned(),
            lag,
            client_id: client.map(str::to_owned),
            ..OffsetStatus::default()
        });
        let evidence = |state: &str| {
            let group = GroupStatus {
                state: state.to_owned(),
                lag: 100,
                behind_ms: 30_000,
                offsets: offsets.to_vec(),
                ..GroupStatus::default()
            };
            problem(&group).unwrap().evidence.concat()
        };
        assert!(evidence("Stable").starts_with("95 of these are in partitions of old that"));
        assert_eq!(
            evidence("PreparingRebalance"),
            "the partitions with lag are read by worker"
        );
    }

    #[test]
    fn empty_partitions_point_to_the_producers() {
        let unused = |ends: [i64; 3]| {
            let offsets = ends.map(|end| OffsetStatus {
                topic: "t".to_owned(),
                end,
                lag: end,
                ..OffsetStatus::default()
            });
            unused_partitions(&GroupStatus {
                lag: ends.iter().sum(),
                offsets: offsets.to_vec(),
                ..GroupStatus::default()
            })
        };
        assert!(
            unused([9, 0, 9])
                .unwrap()
                .starts_with("1 of the 3 partitions of t")
        );
        assert_eq!(unused([9, 1, 9]), None);
    }

    #[test]
    fn the_assignor_is_blamed_only_if_it_could_have_used_an_idle_member() {
        let is_uneven = |counts: [i64; 2]| {
            let members = counts.map(|partitions| MemberStatus {
                partitions,
                ..MemberStatus::default()
            });
            let group = GroupStatus {
                state: "Stable".to_owned(),
                members: members.to_vec(),
                ..GroupStatus::default()
            };
            uneven_spread(&group).is_some()
        };
        assert!(is_uneven([2, 0]) && !is_uneven([1, 0]) && !is_uneven([2, 1]));
    }

    #[test]
    fn a_partition_is_named_only_if_it_has_most_of_the_lag() {
        let with = |lags: [i64; 2], behind_ms| {
            let offsets = (0..).zip(lags).map(|(partition, lag)| OffsetStatus {
                topic: "t".to_owned(),
                partition,
                lag,
                client_id: Some("worker".to_owned()),
                ..OffsetStatus::default()
            });
            let group = GroupStatus {
                lag: lags.iter().sum(),
                behind_ms,
                offsets: offsets.collect(),
                ..GroupStatus::default()
            };
            problem(&group).map(|it| (it.severity, it.evidence.concat()))
        };
        let named = "90 of these are in t-1, which is assigned to client worker".to_owned();
        assert_eq!(with([10, 90], 30_000), Some((Severity::Note, named)));
        assert_eq!(
            with([40, 60], 90_000),
            Some((
                Severity::Note,
                "the partitions with lag are read by worker".to_owned()
            ))
        );
        assert_eq!(with([10, 90], 29_999), None);
    }
}
