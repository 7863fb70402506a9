//! The problems that the events of a group show, and which problem of a group is reported. No I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_telemetry::events::words::{counted, rough_span};
use ottla_telemetry::events::{Action, Event};
use ottla_telemetry::problem::streak::ISOLATED_FOR;
use ottla_telemetry::problem::{Kind, Problem, Severity, Text};

/// Number of topics that a problem lists.
const MAX_TOPICS: usize = 100;
/// Older events do not show that something keeps happening, ms.
pub(super) const RECENT_MS: i64 = 30 * 60_000;
/// Something counts as going on for at least this long after it has last happened, ms.
const QUIET_MS: i64 = 60_000;
/// A rebalance is reported after this time, ms. Waiting for the session of a killed member takes 45 s by default.
const LONG_REBALANCE_MS: i64 = 60_000;
/// Number of events that a problem quotes.
const QUOTED: usize = 3;

/// An action, how many of its events are too many, and the problem with its text and its advice.
type Recurring = (Action, usize, Kind, Severity, &'static str, &'static str);

/// Each can cause the later ones. Healthy groups also rejoin and rebalance, so those are notes.
const RECURRING: [Recurring; 6] = [
    (
        Action::OffsetsRewound,
        4,
        Kind::ClientLooping,
        Severity::Warning,
        "keeps having its committed offsets moved backwards",
        "Check whether that client commits out of order, or shares its group.id with another application.",
    ),
    (
        Action::OffsetsUnsubscribed,
        4,
        Kind::ClientLooping,
        Severity::Warning,
        "keeps committing offsets of a topic that it does not read",
        "Let the application commit each offset with the topic of the record that it has consumed.",
    ),
    (
        Action::ConsumerReturned,
        2,
        Kind::GroupPollsSlowly,
        Severity::Warning,
        "has a consumer that polls too slowly, and drops out",
        "Raise max.poll.interval.ms, lower max.poll.records, or make the processing faster.",
    ),
    (
        Action::ConsumerEvicted,
        2,
        Kind::GroupPollsSlowly,
        Severity::Warning,
        "keeps removing consumers that are still running",
        "Raise session.timeout.ms and max.poll.interval.ms above their longest pause, or check their network.",
    ),
    (
        Action::ConsumerRejoined,
        3,
        Kind::ClientLooping,
        Severity::Note,
        "has a consumer that keeps leaving and rejoining",
        "If its log says that it has exceeded max.poll.interval.ms, raise that or lower max.poll.records.",
    ),
    (
        Action::Rebalanced,
        6,
        Kind::GroupRebalancing,
        Severity::Note,
        "keeps rebalancing",
        "Look at the logs of the clients that `ottla cluster events` names as the cause.",
    ),
];

/// The most severe problem of a group, and of those the one that explains most. `of_progress` is that of its commits. The
/// newest of its `events` comes first.
pub(crate) fn problem(
    group: &str,
    events: &[&Event],
    is_rebalancing: bool,
    of_progress: Option<Problem>,
    now_ms: i64,
) -> Option<Problem> {
    let recurring = RECURRING
        .iter()
        .filter_map(|it| recurring(group, events, it, now_ms));
    // A long rebalance stalls the partitions of every member, so their owners are not to blame.
    let unfinished = unfinished_rebalance(group, events, now_ms).filter(|_| is_rebalancing);
    let of_progress = of_progress.map(|mut problem| {
        let recent = events.iter().filter(|it| age(it, now_ms) < RECENT_MS);
        problem
            .evidence
            .extend(recent.take(QUOTED).map(|it| dated(it, now_ms)));
        problem
    });
    let all = recurring
        .chain(unfinished)
        .chain(of_progress)
        .chain(isolated(group, events, now_ms));
    all.min_by_key(|it| it.severity)
}

fn recurring(group: &str, events: &[&Event], rule: &Recurring, now_ms: i64) -> Option<Problem> {
    let &(action, least, kind, severity, state, advice) = rule;
    let own = going_on(events, action, least, now_ms)?;
    // The event of a rebalance is a warning if that has changed neither the members nor their assignments.
    let is_needless = own.iter().take(least).all(|it| it.is_warning);
    let time = rough_span(age(own.last()?, own[0].time_ms));
    Some(Problem {
        severity: if is_needless {
            Severity::Warning
        } else {
            severity
        },
        evidence: own
            .iter()
            .take(QUOTED)
            .map(|it| dated(it, now_ms))
            .collect(),
        ..Problem::for_group(kind, group, state)
            .with_detail(format!("{} times in {time}", own.len()))
            .with_advice(advice)
    })
}

fn unfinished_rebalance(group: &str, events: &[&Event], now_ms: i64) -> Option<Problem> {
    let mut since_last = events
        .iter()
        .take_while(|it| it.action != Action::Rebalanced.name());
    let delay = since_last.find(|it| it.action == Action::RebalanceDelayed.name())?;
    let time_ms = age(delay, now_ms).saturating_add(delay.duration_ms.max(0));
    (time_ms >= LONG_REBALANCE_MS).then(|| Problem {
        evidence: vec![dated(delay, now_ms)],
        ..Problem::for_group(
            Kind::GroupRebalancing,
            group,
            "does not complete its rebalance",
        )
        .with_detail(format!("it began {} ago", rough_span(time_ms)))
        .with_advice(
            "Look at the log of the member that it waits for, which `ottla cluster events` names.",
        )
    })
}

/// The note for the latest event that would be a warning if it recurred. One is enough to stop some consumers for good.
fn isolated(group: &str, events: &[&Event], now_ms: i64) -> Option<Problem> {
    let mut recent = events
        .iter()
        .take_while(|it| age(it, now_ms) <= ISOLATED_FOR.as_millis() as i64);
    recent.find_map(|event| {
        let is = |action: Action| event.action == action.name();
        let (kind, state) = if is(Action::ConsumerEvicted) || is(Action::ConsumerReturned) {
            (
                Kind::GroupPollsSlowly,
                "has recently lost a member that was still running",
            )
        } else if is(Action::OffsetsRewound) {
            (
                Kind::ClientLooping,
                "has recently had a committed offset moved backwards",
            )
        } else {
            return None;
        };
        Some(Problem {
            severity: Severity::Note,
            evidence: vec![dated(event, now_ms)],
            ..Problem::for_group(kind, group, state)
        })
    })
}

/// The problem of a group that has missed this many offsets in each topic.
pub(crate) fn missed(group: &str, missed: &BTreeMap<Arc<str>, i64>) -> Option<Problem> {
    let topics = missed.iter().take(MAX_TOPICS).map(|(topic, offsets)| {
        let offsets = counted(usize::try_from(*offsets).unwrap_or(0), "offset");
        Text::words(offsets) + " of " + Text::topic(topic)
    });
    (!missed.is_empty()).then(|| {
        let state = "has missed " + Text::list(topics);
        Problem::for_group(Kind::GroupMissedRecords, group, state)
            .with_detail("retention or DeleteRecords has overtaken its committed offset")
    })
}

/// The problem of a group that has recently come back after its offsets had expired. The newest of `events` comes first.
pub(super) fn returned_after_expiry(
    group: &str,
    events: &[&Event],
    now_ms: i64,
) -> Option<Problem> {
    let expiry = events
        .iter()
        .position(|it| it.action == Action::OffsetsExpired.name())?;
    let first_since = events[..expiry].last()?;
    (age(first_since, now_ms) <= RECENT_MS).then(|| Problem {
        evidence: vec![events[expiry].text.clone(), first_since.text.clone()],
        ..Problem::for_group(Kind::GroupMissedRecords, group, "has come back without its committed offsets")
            .with_detail(format!("they expired {} ago", rough_span(age(events[expiry], now_ms))))
            .with_advice("Check its position with `ottla group describe`, and raise offsets.retention.minutes above its longest pause.")
    })
}

/// Whether a group has completed a rebalance in the last `ms`.
pub(super) fn has_rebalanced(events: &[&Event], ms: i64, now_ms: i64) -> bool {
    let mut recent = events.iter().take_while(|it| age(it, now_ms) <= ms);
    recent.any(|it| it.action == Action::Rebalanced.name())
}

fn dated(event: &Event, now_ms: i64) -> String {
    format!("{} ago: {}", rough_span(age(event, now_ms)), event.text)
}

const fn age(event: &Event, now_ms: i64) -> i64 {
    now_ms.saturating_sub(event.time_ms)
}

/// The recent events with this action, if there are at least so many and the next one is not overdue. The newest comes first.
pub(super) fn going_on<'a>(
    events: &[&'a Event],
    action: Action,
    least: usize,
    now_ms: i64,
) -> Option<Vec<&'a Event>> {
    let mut events = events.to_vec();
    events.retain(|it| it.action == action.name() && age(it, now_ms) < RECENT_MS);
    let newest = *events.first()?;
    let interval = age(events.get(least - 1)?, newest.time_ms) / (least as i64 - 1);
    (age(newest, now_ms) < QUIET_MS.max(3 * interval)).then_some(events)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The events of a group at these seconds, the newest first.
    fn events_of(past: &[(Action, i64)]) -> Vec<Event> {
        let events = past.iter().rev().map(|(action, second)| Event {
            action: action.name().to_owned(),
            time_ms: second * 1000,
            ..Event::default()
        });
        events.collect()
    }

    /// The severity and the text of the group's problem, or an empty text.
    fn said(events: &[Event], is_stuck: bool, now_s: i64) -> String {
        let stuck = is_stuck.then(|| Problem::for_group(Kind::GroupStuck, "g", "is stuck"));
        let found = problem("g", &Vec::from_iter(events), true, stuck, now_s * 1000);
        found.map_or_else(String::new, |it| {
            format!("{}: {}", it.severity.name(), it.text)
        })
    }

    #[test]
    fn one_eviction_is_noted_for_five_minutes_and_two_explain_a_stall() {
        let events = events_of(&[0, 20].map(|second| (Action::ConsumerEvicted, second)));
        assert!(said(&events[1..], false, 300).starts_with("note: group g has recently lost"));
        assert_eq!(said(&events[1..], false, 301), "");
        assert!(said(&events[1..], true, 30).ends_with("is stuck"));
        assert!(said(&events, true, 30).starts_with("warning: group g keeps removing"));
    }

    #[test]
    fn rebalances_are_a_warning_only_if_they_change_nothing() {
        let mut events =
            events_of(&[0, 5, 10, 20, 30, 40].map(|second| (Action::Rebalanced, second)));
        assert_eq!(said(&events, false, 50), "note: group g keeps rebalancing");
        assert_eq!(said(&events, true, 50), "warning: group g is stuck");
        assert_eq!(
            [said(&events[1..], false, 50), said(&events, false, 100)],
            ["", ""]
        );
        events.iter_mut().for_each(|it| it.is_warning = true);
        assert_eq!(
            said(&events, false, 50),
            "warning: group g keeps rebalancing"
        );
    }

    #[test]
    fn a_long_rebalance_explains_a_stall_until_it_ends() {
        let events = events_of(&[(Action::RebalanceDelayed, 0), (Action::Rebalanced, 70)]);
        assert_eq!(
            [said(&events[1..], false, 59), said(&events, false, 80)],
            ["", ""]
        );
        assert!(said(&events[1..], true, 60).contains("does not complete its rebalance"));
    }

    #[test]
    fn expired_offsets_are_named_only_if_their_group_comes_back() {
        let events = events_of(&[
            (Action::Rebalanced, 0),
            (Action::OffsetsExpired, 100),
            (Action::Rebalanced, 9000),
        ]);
        let events = Vec::from_iter(&events);
        let is_named = |events: &[&Event], now_s: i64| {
            returned_after_expiry("g", events, now_s * 1000).is_some()
        };
        assert!(is_named(&events, 9010));
        assert!(!is_named(&events[1..], 110) && !is_named(&events, 11_000));
    }
}
