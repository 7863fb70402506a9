//! Recognises timestamps that were probably not given in milliseconds, which is Kafka's unit. No I/O.

use ottla_protocol::ids::Timestamp;

/// In seconds this is March 1973. Smaller numbers are made up, as in tests, and have no unit.
const MADE_UP: i64 = 100_000_000;
/// In milliseconds this is March 1973. In seconds, every time up to the year 5000 is less.
const TOO_EARLY: i64 = 100_000_000_000;
/// In milliseconds this is after the year 5000. In microseconds, every time since March 1973 is more.
const TOO_LATE: i64 = 1000 * TOO_EARLY;

/// The unit that a timestamp seems to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WrongUnit {
    Seconds,
    MicrosecondsOrLess,
}

impl WrongUnit {
    /// `None` for a plausible time, and for a small number.
    pub(super) fn from_timestamp(timestamp: Timestamp) -> Option<Self> {
        match timestamp.0 {
            MADE_UP..TOO_EARLY => Some(Self::Seconds),
            TOO_LATE.. => Some(Self::MicrosecondsOrLess),
            _ => None,
        }
    }

    /// What `timestamp` is taken for, and how to correct it.
    pub(super) fn explain(self, timestamp: Timestamp) -> String {
        const YEAR: i64 = 31_556_952_000;
        let year = 1970 + timestamp.0 / YEAR;
        let advice = match self {
            Self::Seconds => "If it is in seconds, multiply it by 1000",
            Self::MicrosecondsOrLess => "If it is in microseconds or nanoseconds, convert it",
        };
        format!("timestamps are in milliseconds, so {timestamp} is in the year {year}. {advice}")
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn only_milliseconds_are_plausible() {
        const DAY: i64 = 86_400;
        for seed in seeds(200) {
            // From 1975 to 2250.
            let seconds = (2000 + Random(seed).index(100_000) as i64) * DAY;
            let units = [1, 1000, 1_000_000, 1_000_000_000];
            let fine = Some(WrongUnit::MicrosecondsOrLess);
            assert_eq!(
                units.map(|unit| WrongUnit::from_timestamp(Timestamp(seconds * unit))),
                [Some(WrongUnit::Seconds), None, fine, fine],
                "seed {seed}"
            );
        }
        assert_eq!(
            [-1, 0, 5].map(|it| WrongUnit::from_timestamp(Timestamp(it))),
            [None; 3]
        );
    }
}
