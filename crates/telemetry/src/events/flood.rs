//! Limits the log lines of events that can happen many times a second, and sums up those that it has left out. No I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Event;

/// The time for which lines are counted.
const WINDOW: Duration = Duration::from_secs(60);
/// Lines in that time with the same action and group.
const PER_SOURCE: usize = 10;
/// Lines in that time in all.
const IN_ALL: usize = 500;

/// An action and a group.
type Source = (String, Option<String>);

#[derive(Debug, Default)]
pub(super) struct Flood {
    /// When the first line of the window was written.
    since: Option<Duration>,
    written: BTreeMap<Source, usize>,
    written_in_all: usize,
    /// The number of lines that were left out, and the last of them. Groups without any line count together.
    left_out: BTreeMap<Source, (u64, Event)>,
}

impl Flood {
    /// Whether `event` gets a line of its own.
    pub(super) fn admits(&mut self, event: &Event, now: Duration) -> bool {
        self.since.get_or_insert(now);
        let mut source = (event.action.clone(), event.group.clone());
        let written = self.written.get(&source).copied().unwrap_or(0);
        if written < PER_SOURCE && self.written_in_all < IN_ALL {
            self.written.insert(source, written + 1);
            self.written_in_all += 1;
            return true;
        }
        if written == 0 {
            source.1 = None;
        }
        let (count, last) = self.left_out.entry(source).or_default();
        (*count, *last) = (*count + 1, event.clone());
        false
    }

    /// Once the window is over, a line for each source of which some were left out.
    pub(super) fn summaries(&mut self, now: Duration) -> Vec<Event> {
        if self.since.is_none_or(|since| now < since + WINDOW) {
            return Vec::new();
        }
        let left_out = std::mem::take(self).left_out.into_values();
        let summaries = left_out.map(|(count, last)| Event {
            text: format!(
                "{count} more within a minute, the last of them: {}",
                last.text
            ),
            ..last
        });
        summaries.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event_for(group: impl ToString) -> Event {
        Event {
            group: Some(group.to_string()),
            text: group.to_string(),
            ..Event::default()
        }
    }

    #[test]
    fn what_is_left_out_is_counted() {
        let (mut flood, start) = (Flood::default(), Duration::ZERO);
        let wild = (0..25).filter(|_| flood.admits(&event_for("wild"), start));
        assert_eq!(wild.count(), PER_SOURCE);
        let others = (0..1000).filter(|group| flood.admits(&event_for(group), start));
        assert_eq!(others.count(), IN_ALL - PER_SOURCE);
        assert!(flood.summaries(WINDOW / 2).is_empty());
        let summaries = flood.summaries(WINDOW).into_iter().map(|it| it.text);
        assert_eq!(
            Vec::from_iter(summaries),
            [
                "510 more within a minute, the last of them: 999",
                "15 more within a minute, the last of them: wild"
            ]
        );
        assert!(flood.admits(&event_for("wild"), WINDOW));
    }
}
