//! The lines about consumer groups that need attention. Each group is in one line at most. No I/O.

use ottla_protocol::declared::ottla_status::GroupStatus;

use super::events::Events;
use super::units::{counted, duration, signed};
use super::verdict::Line;
use crate::cluster_health::Severity;
use crate::coordinator::group::group_type::GroupType;
use crate::telemetry::events::{Action, Event, is_of_group};

/// A group is behind if it has not read a record for this long, ms.
const BEHIND_MS: i64 = 60_000;
/// Older events do not show that something keeps happening, ms.
const RECENT_MS: i64 = 30 * 60_000;
/// Something counts as going on for at least this long after it has last happened, ms.
const QUIET_MS: i64 = 60_000;
/// Number of groups that get a line of their own.
const OWN_LINES: usize = 5;

/// The lines for these groups. `offsets` of a group must have only the partitions in which it is stalled.
pub(super) fn lines(groups: &[GroupStatus], events: &Events) -> Vec<Line> {
    let (mut lines, mut others, mut more) = (Vec::new(), Vec::new(), Vec::new());
    for group in groups {
        match of_group(group, events) {
            Some(line) if lines.len() < OWN_LINES => lines.push(line),
            Some(_) => more.push(group),
            None => others.push(group),
        }
    }
    let mut add = |groups: &[&GroupStatus],
                   is_wanted: fn(&GroupStatus) -> bool,
                   [one, many, rest, advice]: [&str; 4]| {
        let wanted = groups.iter().filter(|group| is_wanted(group));
        let ids: Vec<_> = wanted.map(|group| group.id.clone()).collect();
        if !ids.is_empty() {
            let what = format!("{} {rest}:", counted(ids.len() as u64, one, many));
            lines.push(Line::new(Severity::Warning, what, advice).naming(ids));
        }
    };
    add(
        &more,
        |_| true,
        [
            "more group is",
            "more groups are",
            "stuck or rebalancing",
            "Their pages say why.",
        ],
    );
    add(
        &others,
        |group| group.is_stuck && group.behind_ms >= BEHIND_MS,
        [
            "group does",
            "groups do",
            "not catch up",
            "Its consumers read more slowly than producers write, or not at all. Add consumers, or look for one that is stuck.",
        ],
    );
    add(
        &others,
        |group| group.member_count == 0 && group.lag > 0,
        [
            "group has",
            "groups have",
            "no consumers, but records to read",
            "Start its consumers, or delete the group if it is no longer needed.",
        ],
    );
    lines
}

/// The line for the groups whose lag is unknown, if there are any.
pub(super) fn unknown_lags(groups: &[GroupStatus]) -> Option<Line> {
    // The coordinator never knows the lag of a share group.
    let unknown = groups
        .iter()
        .filter(|it| !it.is_lag_complete && GroupType::parse(&it.protocol) != GroupType::Share);
    let ids: Vec<_> = unknown.map(|group| group.id.clone()).collect();
    let what = counted(ids.len() as u64, "group has", "groups have") + " a lag that is unknown:";
    let advice = "The leader of a partition has not told it yet.";
    (!ids.is_empty()).then(|| Line::new(Severity::Unknown, what, advice).naming(ids))
}

/// The line of a group that polls too slowly, is stalled, or keeps rebalancing. Each of these can cause the later ones.
pub(super) fn of_group(group: &GroupStatus, events: &Events) -> Option<Line> {
    let repeated = |action: Action, least| {
        let own = (events.all.iter())
            .filter(|it| it.action == action.name() && is_of_group(it, &group.id));
        going_on(own.collect(), least, events.now.0)
    };
    let line = |what: String, advice: &str| {
        Line::new(Severity::Warning, what, advice).naming(vec![group.id.clone()])
    };
    let times = |events: &[&Event]| {
        let since = events.last().map_or(0, |first| first.time_ms);
        format!(
            "{} times in {}",
            events.len(),
            duration(age(since, events[0].time_ms))
        )
    };
    let mut found = if let Some(returns) = repeated(Action::ConsumerReturned, 2) {
        let advice =
            "Raise max.poll.interval.ms, lower max.poll.records, or make the processing faster.";
        let what = format!(
            "A consumer seems to poll too slowly, and has dropped out of its group {}:",
            times(&returns)
        );
        line(what, advice).with_details(
            "Each time, the group rebalances",
            returns.iter().map(|it| it.text.clone()),
        )
    } else if let Some(first) = group.offsets.first() {
        let (topic, partition) = (&first.topic, first.partition);
        let (what, place) = match group.offsets.len() {
            1 => (
                format!(
                    "A consumer has been stuck at offset {} of {topic}-{partition}",
                    signed(first.committed)
                ),
                format!("{topic}:{partition}"),
            ),
            count => (
                format!("Consumers have been stuck in {count} partitions"),
                "TOPIC:PARTITION".to_owned(),
            ),
        };
        let what = format!("{what} for over a minute, in the group");
        let advice = format!(
            "The application fails or hangs at a record near the committed offset, or waits for an open transaction. With \
             automatic commits it may be the record before, which a restart skips. So restart the consumer first. If it gets \
             stuck at the same offset again, stop it and skip one record: \
             `ottla group reset-offsets GROUP --topic {place} --shift-by 1 --execute`."
        );
        line(what, &advice)
    } else {
        let rebalances = repeated(Action::Rebalanced, 6)?;
        let advice = "Its consumers pause each time. Look at the members that the causes name.";
        let what = format!("A group keeps rebalancing, {}:", times(&rebalances));
        line(what, advice).with_details("The causes", rebalances.iter().map(|it| it.text.clone()))
    };
    found.records = group.offsets.clone();
    Some(found)
}

fn age(time_ms: i64, now_ms: i64) -> i64 {
    now_ms.saturating_sub(time_ms)
}

/// The recent ones of these events, if there are at least so many and the next one is not overdue. The newest comes first.
fn going_on(mut events: Vec<&Event>, least: usize, now_ms: i64) -> Option<Vec<&Event>> {
    events.retain(|it| age(it.time_ms, now_ms) < RECENT_MS);
    let (newest, earlier) = (events.first()?.time_ms, events.get(least - 1)?.time_ms);
    let interval = age(earlier, newest) / (least as i64 - 1);
    (age(newest, now_ms) < QUIET_MS.max(3 * interval)).then_some(events)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::declared::ottla_status::OffsetStatus;
    use ottla_protocol::ids::Timestamp;

    use super::*;

    #[test]
    fn a_group_is_named_for_its_first_cause_while_that_lasts() {
        let said = |is_stalled: bool, past: &[(Action, i64)], now_s: i64| {
            let stall = OffsetStatus {
                topic: "t".to_owned(),
                committed: 7,
                ..OffsetStatus::default()
            };
            let group = GroupStatus {
                id: "g".to_owned(),
                offsets: Vec::from_iter(is_stalled.then_some(stall)),
                ..GroupStatus::default()
            };
            let events = past.iter().rev().map(|(action, second)| Event {
                action: action.name().to_owned(),
                group: Some("g".to_owned()),
                time_ms: second * 1000,
                ..Event::default()
            });
            let events = Events::new(events.collect(), Timestamp(now_s * 1000), true);
            of_group(&group, &events)
                .map(|it| it.what)
                .unwrap_or_default()
        };
        let rebalances = [0, 10, 20, 30, 40, 50].map(|second| (Action::Rebalanced, second));
        assert!(said(false, &rebalances, 60).contains("keeps rebalancing, 6 times in 50"));
        assert_eq!(
            [
                said(false, &rebalances[1..], 60),
                said(false, &rebalances, 120)
            ],
            ["", ""]
        );
        assert!(said(true, &rebalances, 60).contains("stuck at offset 7 of t-0"));
        let returns = [0, 400].map(|second| (Action::ConsumerReturned, second));
        assert!(said(true, &returns, 900).contains("poll too slowly"));
        assert_eq!(said(false, &returns, 1700), "");
    }
}
