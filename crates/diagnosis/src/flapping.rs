//! Finds the faults that keep coming back, but are over whenever somebody looks. Only the events show them. No I/O.

use ottla_telemetry::events::words::rough_span;
use ottla_telemetry::events::{Action, Event};
use ottla_telemetry::problem::{Kind, Problem, Subject};

use super::group_troubles::going_on;

/// Events that are closer than this are one episode, ms.
const EPISODE_MS: i64 = 5_000;
/// Episodes that are further apart have nothing to do with each other, ms.
const PAUSE_MS: i64 = 120_000;
/// An election this soon after a clean shutdown belongs to a restart, ms.
const HANDOVER_MS: i64 = 30_000;
/// Number of events that a problem quotes.
const QUOTED: usize = 3;

/// An action, the number of episodes that is too many, the text and the advice.
const FAULTS: [(Action, usize, &str, &str); 2] = [
    (
        Action::OutOfSync,
        3,
        "replicas keep dropping out of the ISR",
        "Writes with acks=all stall each time. If it is always the same broker, check its load, its disk and its network, \
         and any replication throttle. Otherwise check their leader, and whether replica.lag.time.max.ms is too low.",
    ),
    (
        Action::ControllerElected,
        // Dedicated controllers report no shutdown, and a rolling restart of five may cause five.
        7,
        "the active controller keeps changing",
        "Changes of topics and leaders stall each time. Unless the controllers are being restarted, check their machines \
         for pauses and slow disks, and the network between them.",
    ),
];

/// Whether [`problems`] needs this event.
pub fn is_evidence(event: &Event) -> bool {
    is_shutdown(event) || FAULTS.iter().any(|(it, ..)| it.name() == event.action)
}

fn is_shutdown(event: &Event) -> bool {
    event.action == Action::BrokerStopped.name()
}

/// Whether `event` is an election that one of the shutdowns among `events` explains.
fn is_handover(event: &Event, events: &[Event]) -> bool {
    let mut shutdowns = events.iter().filter(|it| is_shutdown(it));
    event.action == Action::ControllerElected.name()
        && shutdowns.any(|it| (0..HANDOVER_MS).contains(&event.time_ms.saturating_sub(it.time_ms)))
}

/// The newest of `events` comes first.
pub fn problems(events: &[Event], now_ms: i64) -> impl Iterator<Item = Problem> {
    FAULTS
        .into_iter()
        .filter_map(move |(action, least, text, advice)| {
            let mut episodes =
                Vec::from_iter(events.iter().filter(|it| it.action == action.name()));
            episodes.retain(|it| !is_handover(it, events));
            episodes.dedup_by(|earlier, later| {
                later.time_ms.saturating_sub(earlier.time_ms) < EPISODE_MS
            });
            let mut series = episodes.chunk_by(|later, earlier| {
                later.time_ms.saturating_sub(earlier.time_ms) <= PAUSE_MS
            });
            let latest = going_on(series.next()?, action, least, now_ms)?;
            let time = rough_span(latest[0].time_ms.saturating_sub(latest.last()?.time_ms));
            let mut evidence = Vec::from_iter(latest.iter().take(QUOTED).map(|it| it.text.clone()));
            evidence.dedup();
            let problem = Problem::new(Kind::BrokerFlapping, Subject::Cluster, text);
            Some(Problem {
                evidence,
                ..problem
                    .with_detail(format!("{} times in {time}", latest.len()))
                    .with_advice(advice)
            })
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_after_clean_shutdowns_are_no_flapping() {
        let is_reported = |before: Action| {
            let events = (0..8).rev().flat_map(|minute| {
                [(Action::ControllerElected, 2), (before, 0)].map(|(action, second)| Event {
                    action: action.name().to_owned(),
                    time_ms: (60 * minute + second) * 1000,
                    ..Event::default()
                })
            });
            problems(&Vec::from_iter(events.filter(is_evidence)), 430_000).count() == 1
        };
        assert!(is_reported(Action::BrokerFenced) && !is_reported(Action::BrokerStopped));
    }

    #[test]
    fn only_separate_episodes_that_go_on_are_reported() {
        let is_reported = |seconds: &[i64], now_s: i64| {
            let events = seconds.iter().rev().map(|second| Event {
                action: Action::OutOfSync.name().to_owned(),
                time_ms: second * 1000,
                ..Event::default()
            });
            problems(&Vec::from_iter(events), now_s * 1000).count() == 1
        };
        assert!(is_reported(&[0, 20, 40], 50));
        assert!(!is_reported(&[0, 20, 40], 110));
        assert!(!is_reported(&[0, 1, 2, 3, 40], 50));
        assert!(!is_reported(&[0, 200, 400], 410));
    }
}
