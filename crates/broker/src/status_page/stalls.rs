//! Finds the partitions in which a group has members and records to read, but does not get further. No I/O.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::Offset;

/// A group that has committed nothing new for this long is stalled. Kafka Connect commits only once a minute.
const LIMIT: Duration = Duration::from_secs(70);
/// Maximum number of positions that are followed.
pub(super) const MAX_POSITIONS: usize = 20_000;

/// A committed offset with records after it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Position {
    pub(super) group: Arc<str>,
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    pub(super) offset: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Stalls {
    /// How long each has stood with members until the last sample, and whether it had any then.
    positions: HashMap<Position, (Duration, bool)>,
    sampled_at: Duration,
}

impl Stalls {
    /// Take all positions at `now`, and whether their groups have members. Time without members does not count, and does
    /// not begin the count anew either: a consumer may crash at the same record again and again.
    pub(super) fn sample(&mut self, now: Duration, positions: Vec<(Position, bool)>) {
        let positions = positions.into_iter();
        let positions = positions.map(|(at, has_members)| {
            let stood = self.stood(&at, now);
            (at, (stood, has_members))
        });
        (self.positions, self.sampled_at) = (positions.collect(), now);
    }

    pub(super) fn is_stalled(&self, position: &Position, now: Duration) -> bool {
        self.stood(position, now) >= LIMIT
    }

    fn stood(&self, position: &Position, now: Duration) -> Duration {
        match self.positions.get(position) {
            Some((stood, true)) => *stood + now.saturating_sub(self.sampled_at),
            Some((stood, false)) => *stood,
            None => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_with_members_at_one_offset_counts() {
        let at = |offset| Position {
            group: "g".into(),
            topic: "t".into(),
            partition: 0,
            offset: Offset(offset),
        };
        let mut stalls = Stalls::default();
        let mut after = |seconds, offset, has_members| {
            let now = Duration::from_secs(seconds);
            stalls.sample(now, vec![(at(offset), has_members)]);
            stalls.is_stalled(&at(offset), now)
        };
        assert!(!after(0, 7, false) && !after(1000, 7, true) && !after(1060, 7, false));
        assert!(!after(2000, 7, true) && after(2010, 7, true));
        assert!(!after(2015, 8, true));
    }
}
