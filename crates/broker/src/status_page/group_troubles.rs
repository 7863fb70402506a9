//! The problems of consumer groups. No I/O.

use std::collections::{BTreeMap, HashMap};
use std::iter::once;
use std::ops::Range;
use std::sync::Arc;

use ottla_protocol::declared::ottla_status::GroupStatus;

use super::falling_behind;
use super::stuck_group::{Obstacles, stalled};
use super::table::ROWS;
use crate::telemetry::events::words::{counted, rough_span, shortened};
use crate::telemetry::events::{Action, Event, PER_GROUP};
use crate::telemetry::problem::streak::ISOLATED_FOR;
use crate::telemetry::problem::{Kind, Problem, Problems, Severity, Subject, named};

/// Samples over which the lag of a group must not shrink before it counts as behind: five minutes.
const BEHIND_SAMPLES: usize = 60;
/// Older events do not show that something keeps happening, ms.
pub(super) const RECENT_MS: i64 = 30 * 60_000;
/// Something counts as going on for at least this long after it has last happened, ms.
const QUIET_MS: i64 = 60_000;
/// A group keeps rebalancing if it has done so at least this often, and was never stable for [`QUIET_MS`] in between.
const REBALANCES: usize = 6;
/// A rolling restart of an application causes up to this many rebalances for each member: one when it leaves, and two when
/// it joins with a cooperative assignor.
const REBALANCES_PER_RESTART: usize = 3;
/// Rebalances that go on for longer are reported even if a rolling restart explains their number, ms.
const RESTART_MS: i64 = 10 * 60_000;
/// A rebalance that takes this long has not waited for any member, ms.
const INSTANT_MS: Range<i64> = 0..100;
/// A rebalance gets a warning after this time, ms. Waiting for the session of a killed member takes 45 s by default.
const LONG_REBALANCE_MS: i64 = 60_000;
/// A rebalance that takes this long helps to explain a lag, ms.
const SLOW_REBALANCE_MS: i64 = 10_000;
/// A group gets a note if it has had no members for this long, ms. A restart is over sooner.
const ABANDONED_MS: Range<i64> = 30_000..330_000;
/// A single unusual event is noted for this long, ms.
const ISOLATED_MS: i64 = ISOLATED_FOR.as_millis() as i64;
/// A group keeps committing wrong offsets if there are this many events of that.
const WRONG_COMMITS: usize = 4;
/// A consumer keeps rejoining if there are this many events of that.
const REJOINS: usize = 3;
/// Maximum number of offsets in a problem.
const EVIDENCE: usize = 20;
const AFTER_EVICTION: &str = "Records that they have not committed are processed again. If they miss heartbeats, raise \
    session.timeout.ms above their longest pause, and to at least three times heartbeat.interval.ms. Some libraries, such \
    as KafkaJS, send none while a handler runs or a fetch waits for records. If they miss a rebalance, raise \
    max.poll.interval.ms, which some libraries call the rebalance timeout, or lower max.poll.records. If several members \
    drop out together, check their network first.";
const IF_STUCK: &str = "The group also makes no progress. If the log of a consumer shows that it hangs on a record or keeps \
    retrying it, correct that first, because longer timeouts do not help then.";
const AFTER_SLOW_REBALANCE: &str = "It has recently lost time in a slow rebalance. If that recurs, look at the logs of \
    its members, and at what they do when their partitions are revoked.";
const OF_JOB: &str = "Its only consumer keeps leaving and joining. That is normal for a job that runs again and again. \
    Otherwise look at the log of that client. It may exit after an error, or after exceeding its max.poll.interval.ms.";
const AFTER_REJOINS: &str = "Each time, the whole group rebalances. Either the application unsubscribes and subscribes \
    again, or its library leaves after an error or an assignment that it rejects. Look at its log, and check that all \
    members with this group.id subscribe to the same topics.";

/// Whether the lag of a group has not shrunk for five minutes. `lags` are its samples, the latest last.
pub(super) fn is_stuck(lags: &[f32]) -> bool {
    let start = lags.len().saturating_sub(BEHIND_SAMPLES);
    match &lags[start..] {
        lags @ [first, .., last] if lags.len() == BEHIND_SAMPLES => {
            last >= first && lags.iter().all(|lag| *lag > 0.0)
        }
        _ => false,
    }
}

/// Whether [`find`] needs this event.
pub(super) fn is_evidence(event: &Event) -> bool {
    [
        Action::ConsumerEvicted,
        Action::ConsumerRejoined,
        Action::ConsumerReturned,
        Action::Rebalanced,
        Action::RebalanceDelayed,
        Action::OffsetsExpired,
        Action::OffsetsRewound,
        Action::OffsetsUnsubscribed,
    ]
    .iter()
    .any(|it| it.name() == event.action)
}

/// Add the problems of each group. Its `offsets` must have only the partitions in which it is stalled. The newest of
/// `events` comes first. `growing` has all partitions of some groups whose lag grows.
pub(super) fn find(
    groups: &[GroupStatus],
    growing: &[GroupStatus],
    events: &[Event],
    obstacles: &Obstacles,
    found: &mut Problems,
) {
    let mut by_group = HashMap::<&str, Vec<&Event>>::new();
    for event in events {
        if let Some(group) = &event.group {
            by_group.entry(group.as_str()).or_default().push(event);
        }
    }
    for group in groups {
        let events = by_group
            .get(&*shortened(&group.id))
            .map_or(&[][..], Vec::as_slice);
        found.extend(returned_after_expiry(&group.id, events, found.now.0));
        let trouble = wrong_commits(&group.id, events, found.now.0)
            .or_else(|| trouble(group, events, obstacles, found.now.0));
        let with_change = |mut problem: Problem| {
            (problem.evidence).extend(obstacles.standalone_clients.get(&group.id).cloned());
            (problem.evidence).extend(obstacles.changes.get(&group.id).cloned());
            problem
        };
        if trouble.is_none() {
            found.extend(isolated(&group.id, events, found.now.0).map(with_change));
        }
        if let Some(problem) = trouble {
            found.add(with_change(problem));
        } else if group.is_stuck && group.member_count == 0 {
            found.add_with(Kind::GroupDeserted, || {
                with_change(deserted(group, obstacles))
            });
        } else if obstacles.unattended.contains(&*group.id)
            && let Some(problem) = abandoned(group, events, obstacles, found.now.0)
        {
            found.add(with_change(problem));
        } else if obstacles.unattended.contains(&*group.id)
            && obstacles
                .with_stopped_standalone_consumers
                .contains(&group.id)
        {
            found.add(with_change(no_longer_commits(group, obstacles)));
        } else {
            let detailed = growing.iter().find(|it| it.id == group.id);
            let behind = detailed.or(falling_behind::is_behind(group).then_some(group));
            let problem = behind.and_then(falling_behind::problem);
            let problem = problem.map(|it| with_slow_rebalances(it, events, found.now.0));
            found.extend(problem.map(with_change));
        }
    }
}

/// Add the recent rebalances that have kept a group from reading for a while. The newest of `events` comes first.
fn with_slow_rebalances(mut problem: Problem, events: &[&Event], now_ms: i64) -> Problem {
    let slow = events.iter().filter(|it| {
        it.action == Action::Rebalanced.name()
            && it.duration_ms >= SLOW_REBALANCE_MS
            && age(it.time_ms, now_ms) <= QUIET_MS
    });
    let slow = Vec::from_iter(slow.take(REBALANCES).map(|it| dated(it, now_ms)));
    if !slow.is_empty() {
        problem.evidence.extend(slow);
        problem.advice = format!("{AFTER_SLOW_REBALANCE} {}", problem.advice);
    }
    problem
}

/// The problem of a group that has missed this many offsets in each topic.
pub(super) fn missed(group: &str, missed: &BTreeMap<Arc<str>, i64>) -> Option<Problem> {
    let topics = missed.iter().take(ROWS).map(|(topic, offsets)| {
        format!(
            "{} of {topic}",
            counted(usize::try_from(*offsets).unwrap_or(0), "offset")
        )
    });
    let topics = topics.collect::<Vec<_>>().join(", ");
    (!missed.is_empty()).then(|| {
        problem(
            Kind::GroupMissedRecords,
            group,
            &format!("has missed {topics}"),
        )
        .with_detail("retention or DeleteRecords has overtaken its committed offset")
    })
}

/// The problem of a group that has recently come back after its offsets had expired. The newest of `events` comes first.
fn returned_after_expiry(group: &str, events: &[&Event], now_ms: i64) -> Option<Problem> {
    let expiry = events
        .iter()
        .position(|it| it.action == Action::OffsetsExpired.name())?;
    let first_since = events[..expiry].last()?;
    let advice = "Its consumers have started at their auto.offset.reset, so they may have skipped or repeated records. Raise \
        that retention above the group's longest pause. `ottla group reset-offsets` moves it back.";
    let ago = rough_span(age(events[expiry].time_ms, now_ms));
    (age(first_since.time_ms, now_ms) <= RECENT_MS).then(|| Problem {
        evidence: vec![events[expiry].text.clone(), first_since.text.clone()],
        ..problem(
            Kind::GroupMissedRecords,
            group,
            "has come back without its committed offsets",
        )
        .with_detail(format!("they expired {ago} ago"))
        .with_advice(advice)
    })
}

/// The problem of a group without members that has not advanced in some partition for minutes.
fn deserted(group: &GroupStatus, obstacles: &Obstacles) -> Problem {
    let lag = counted(usize::try_from(group.lag).unwrap_or(0), "record");
    let said = |state| {
        problem(Kind::GroupDeserted, &group.id, state).with_detail(format!("its lag is {lag}"))
    };
    if !obstacles.with_standalone_consumers.contains(&group.id) {
        return said("has no consumers, but records to read");
    }
    said("has not advanced in some of its partitions for over five minutes").with_advice(
        "Its consumers assign their own partitions, and still commit. `ottla group describe` shows the partitions with \
         lag. Check that a consumer has them assigned, and look at its log. If the group no longer reads that topic, use \
         `ottla group delete-offsets`.",
    )
}

/// The note for a group with lag that has lost its last member, until it counts as deserted. The newest of `events` comes
/// first.
fn abandoned(
    group: &GroupStatus,
    events: &[&Event],
    obstacles: &Obstacles,
    now_ms: i64,
) -> Option<Problem> {
    let last = events
        .iter()
        .find(|it| it.action == Action::Rebalanced.name())?;
    let time_ms = age(last.time_ms, now_ms);
    let advice = "If its consumers were not stopped on purpose, look at the log of the last one. For Kafka Connect, check \
        the status of the connector's tasks.";
    let failed_commit = obstacles.failed_commit(&group.id);
    let evidence = once(last.text.clone()).chain(failed_commit);
    (group.member_count == 0 && group.lag > 0 && ABANDONED_MS.contains(&time_ms)).then(|| Problem {
        severity: Severity::Note,
        evidence: evidence.collect(),
        ..problem(
            Kind::GroupDeserted,
            &group.id,
            "has lost its last consumer, and has records to read",
        )
        .with_advice(advice)
    })
}

/// The note for a group with lag whose consumers assign their own partitions, and have stopped committing.
fn no_longer_commits(group: &GroupStatus, obstacles: &Obstacles) -> Problem {
    let advice = "Unless that client was stopped on purpose, look at its log. It may have crashed, hang, have stopped \
        polling or fetching, or fail to commit, for example because its checkpoints fail.";
    let failed_commit = obstacles.failed_commit(&group.id);
    let lag = counted(usize::try_from(group.lag).unwrap_or(0), "record");
    Problem {
        severity: Severity::Note,
        evidence: Vec::from_iter(failed_commit),
        ..problem(
            Kind::GroupDeserted,
            &group.id,
            "no longer gets commits, and has records to read",
        )
        .with_detail(format!("its lag is {lag}"))
        .with_advice(advice)
    }
}

/// The problem of a group whose consumers keep committing wrong offsets. The newest of `events` comes first.
fn wrong_commits(group: &str, events: &[&Event], now_ms: i64) -> Option<Problem> {
    let repeated = |action: Action, state: &str, advice: &str| {
        let own = going_on(events, action, WRONG_COMMITS, now_ms)?;
        Some(Problem {
            evidence: latest_texts(&own, WRONG_COMMITS),
            ..problem(Kind::ClientLooping, group, state).with_advice(advice)
        })
    };
    let rewinding = repeated(
        Action::OffsetsRewound,
        "keeps having its committed offsets moved backwards",
        "After a restart or a rebalance, the records in between are processed again. Find out why that client \
         commits these offsets. For example, it may seek back, commit out of order, or commit partitions that another \
         consumer with the same group.id reads.",
    );
    rewinding.or_else(|| {
        repeated(
            Action::OffsetsUnsubscribed,
            "keeps committing offsets of a topic that it does not read",
            "These commits do not save its position, so it may repeat or skip records after a restart. Let the application \
             commit each offset with the topic of the record that it has consumed.",
        )
    })
}

/// The note for the latest event that would be a warning if it recurred. One is enough to stop some consumers for good. The
/// newest of `events` comes first.
fn isolated(group: &str, events: &[&Event], now_ms: i64) -> Option<Problem> {
    let mut recent = events
        .iter()
        .take_while(|it| age(it.time_ms, now_ms) <= ISOLATED_MS);
    recent.find_map(|event| {
        let is = |action: Action| event.action == action.name();
        let (kind, state) = if is(Action::ConsumerEvicted) || is(Action::ConsumerReturned) {
            (Kind::GroupPollsSlowly, "has recently lost a member that was still running")
        } else if is(Action::OffsetsRewound) {
            (Kind::ClientLooping, "has recently had a committed offset moved backwards")
        } else {
            return None;
        };
        let advice = "Some records may be processed twice. If the application has stopped or misbehaves since, look at the \
            log of that client.";
        Some(Problem {
            severity: Severity::Note,
            evidence: vec![dated(event, now_ms)],
            ..problem(kind, group, state).with_advice(advice)
        })
    })
}

fn problem(kind: Kind, group: &str, state: &str) -> Problem {
    let text = format!("group {} {state}", named(group));
    Problem::new(kind, Subject::Group(group.to_owned()), text)
}

/// The problem of a group that polls too slowly, is stalled, or keeps rebalancing. Each of these can cause the later ones.
fn trouble(
    group: &GroupStatus,
    events: &[&Event],
    obstacles: &Obstacles,
    now_ms: i64,
) -> Option<Problem> {
    let repeated = |action: Action, least, kind, state: &str| {
        let own = going_on(events, action, least, now_ms)?;
        let time = rough_span(age(own.last()?.time_ms, own[0].time_ms));
        let at_least = if own.len() < PER_GROUP {
            ""
        } else {
            "at least "
        };
        Some(Problem {
            evidence: latest_texts(&own, REBALANCES),
            ..problem(kind, &group.id, state)
                .with_detail(format!("{at_least}{} times in {time}", own.len()))
        })
    };
    let is_unsettled = keeps_rebalancing(group, events)
        && events
            .first()
            .is_some_and(|it| age(it.time_ms, now_ms) <= QUIET_MS);
    let slow = "has a consumer that seems to poll too slowly, and drops out";
    let unfinished = unfinished_rebalance(group, events, now_ms);
    let mut found = repeated(Action::ConsumerReturned, 2, Kind::GroupPollsSlowly, slow)
        .or_else(|| {
            let state = "keeps removing consumers that are still running";
            let found = repeated(Action::ConsumerEvicted, 2, Kind::GroupPollsSlowly, state)?;
            Some(found.with_advice(AFTER_EVICTION))
        })
        .or_else(|| {
            let state = "has a consumer that keeps leaving and rejoining";
            let found = repeated(
                Action::ConsumerRejoined,
                REJOINS,
                Kind::ClientLooping,
                state,
            )?;
            Some(found.with_advice(AFTER_REJOINS))
        })
        // A long rebalance stalls the partitions of every member, so their owners are not to blame.
        .or_else(|| {
            unfinished
                .clone()
                .filter(|it| it.severity != Severity::Note)
        })
        .or_else(|| stalled(group, obstacles, is_unsettled))
        .or_else(|| {
            repeated(
                Action::Rebalanced,
                REBALANCES,
                Kind::GroupRebalancing,
                "keeps rebalancing",
            )
            // Each run of a short program joins and leaves too, but it commits.
            .filter(|_| {
                group.member_count > 0 || group.lacks_offsets || is_repeated_job(group, events)
            })
            .filter(|_| keeps_rebalancing(group, events))
            .map(|problem| {
                if !is_repeated_job(group, events) {
                    return problem;
                }
                problem.with_advice(OF_JOB).with_severity(Severity::Note)
            })
        })
        .or_else(|| unfinished.clone())?;
    if found.kind == Kind::GroupStuck && (group.member_count == 0 || is_unsettled) {
        // Only the events name a consumer that is gone at the moment, and have the reasons for rebalancing.
        found.evidence = latest_texts(events, REBALANCES);
    } else if found.kind == Kind::GroupStuck {
        let rewind = events.iter().find(|it| {
            it.action == Action::OffsetsRewound.name() && age(it.time_ms, now_ms) < RECENT_MS
        });
        found.evidence.extend(rewind.map(|it| dated(it, now_ms)));
        found
            .evidence
            .extend(unfinished.into_iter().flat_map(|it| it.evidence));
    } else if found.kind == Kind::GroupPollsSlowly
        && let Some(stuck) = stalled(group, obstacles, is_unsettled)
    {
        found.evidence.insert(0, stuck.text);
        found.advice = format!("{IF_STUCK} {}", found.advice);
    }
    if found.kind != Kind::GroupRebalancing {
        found.evidence.extend(obstacles.batch_of(group));
    }
    found.offsets = group.offsets.iter().take(EVIDENCE).cloned().collect();
    Some(found)
}

/// The problem of a group whose rebalance takes too long. The newest of `events` comes first.
fn unfinished_rebalance(group: &GroupStatus, events: &[&Event], now_ms: i64) -> Option<Problem> {
    let mut rebalances = events.iter().filter(|it| {
        [Action::Rebalanced, Action::RebalanceDelayed]
            .map(Action::name)
            .contains(&&*it.action)
    });
    let delay = rebalances
        .next()
        .filter(|it| it.action == Action::RebalanceDelayed.name())?;
    let time_ms = age(delay.time_ms, now_ms).saturating_add(delay.duration_ms.max(0));
    if group.member_count == 0 || group.state == "Stable" {
        return None;
    }
    let advice = "Some or all of its partitions are not read meanwhile. If it waits for a member, and no other entry says \
        why, look at the log of that one. A member that is gone without leaving stays until its session has timed out.";
    let severity = if time_ms < LONG_REBALANCE_MS {
        Severity::Note
    } else {
        Severity::Warning
    };
    let problem = problem(
        Kind::GroupRebalancing,
        &group.id,
        "does not complete its rebalance",
    )
    .with_detail(format!("it began {} ago", rough_span(time_ms)))
    .with_advice(advice);
    Some(Problem {
        severity,
        evidence: vec![dated(delay, now_ms)],
        ..problem
    })
}

/// Whether the latest series of rebalances is more than scaling or a rolling restart. The newest of `events` comes first.
fn keeps_rebalancing(group: &GroupStatus, events: &[&Event]) -> bool {
    let is_rebalance = |it: &&&Event| it.action == Action::Rebalanced.name();
    let rebalances = Vec::from_iter(events.iter().filter(is_rebalance));
    let mut series = rebalances.chunk_by(|later, earlier| {
        age(earlier.time_ms, later.time_ms) - later.duration_ms.max(0) <= QUIET_MS
    });
    let Some(latest @ [last, .., first]) = series.next() else {
        return false;
    };
    // The member that is being restarted may be missing.
    let members = usize::try_from(group.member_count).unwrap_or(0) + 1;
    // A rebalance is a warning if it has changed neither the members nor their assignments.
    let needless = latest.iter().filter(|it| it.is_warning).count();
    let is_restart = latest.len() <= REBALANCES_PER_RESTART * members
        && needless < REBALANCES
        && age(first.time_ms, last.time_ms) <= RESTART_MS;
    latest.len() >= REBALANCES && !is_restart
}

/// Whether a group that commits keeps losing its only member. Such a rebalance ends at once, because it waits for nobody.
fn is_repeated_job(group: &GroupStatus, events: &[&Event]) -> bool {
    let rebalances = events
        .iter()
        .filter(|it| it.action == Action::Rebalanced.name());
    let latest = rebalances.take(REBALANCES);
    let instant = latest.filter(|it| INSTANT_MS.contains(&it.duration_ms));
    group.member_count <= 1 && !group.lacks_offsets && 2 * instant.count() >= REBALANCES
}

/// The texts of the first events, without repetitions.
fn latest_texts(events: &[&Event], count: usize) -> Vec<String> {
    let mut texts = Vec::from_iter(events.iter().take(count).map(|it| it.text.clone()));
    texts.dedup();
    texts
}

fn dated(event: &Event, now_ms: i64) -> String {
    format!(
        "{} ago: {}",
        rough_span(age(event.time_ms, now_ms)),
        event.text
    )
}

fn age(time_ms: i64, now_ms: i64) -> i64 {
    now_ms.saturating_sub(time_ms)
}

/// The recent events with this action, if there are at least so many and the next one is not overdue. The newest comes first.
pub(super) fn going_on<'a>(
    events: &[&'a Event],
    action: Action,
    least: usize,
    now_ms: i64,
) -> Option<Vec<&'a Event>> {
    let mut events = events.to_vec();
    events.retain(|it| it.action == action.name() && age(it.time_ms, now_ms) < RECENT_MS);
    let (newest, earlier) = (events.first()?.time_ms, events.get(least - 1)?.time_ms);
    let interval = age(earlier, newest) / (least as i64 - 1);
    (age(newest, now_ms) < QUIET_MS.max(3 * interval)).then_some(events)
}

#[cfg(test)]
mod tests;
