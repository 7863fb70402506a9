//! A follower as its leader sees it (`Replica.java`, `ReplicaState.java`).
//!
//! A follower is caught up if it has everything that the leader has, or had everything within the last
//! `replica.lag.time.max.ms`. As it may always be a few records behind a busy leader, it also counts as caught up when it
//! reaches the end that the leader's log had at its previous fetch.

use std::time::Duration;

use ottla_protocol::ids::{LeaderEpoch, Offset};

/// What a follower's fetch tells its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetch {
    /// Offset of the first record that the follower wants: it has everything below.
    pub offset: Offset,
    /// The follower's log start offset.
    pub log_start: Offset,
    /// Epoch of the follower's registration, or -1 if the request has none.
    pub broker_epoch: i64,
    /// The leader epoch in which the request was processed.
    pub leader_epoch: LeaderEpoch,
    /// The leader's log end offset before it read the records for the response.
    pub leader_end: Offset,
    /// When the request was processed.
    pub at: Duration,
}

/// The progress of one follower, as of its last fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The end of its log, as far as that is on its disk if it has to be; -1 until the first fetch.
    pub end: Offset,
    /// The log end offset. It is above `end` while the follower's disk is late.
    pub(super) appended: Offset,
    /// The log start offset; -1 until the first fetch.
    pub log_start: Offset,
    /// The broker epoch of the last fetch.
    pub broker_epoch: Option<i64>,
    /// When it last had everything that the leader had.
    caught_up_at: Option<Duration>,
    /// The time of the last fetch, and the leader's log end offset at that time.
    last_fetch: Option<(Duration, Offset)>,
    /// How far behind it was when it last made progress.
    delay: Duration,
}

impl Replica {
    /// A follower that has not fetched from this leader yet. It gets some time if it is in the ISR.
    pub(super) fn new(is_in_sync: bool, now: Duration) -> Self {
        Self {
            end: Offset(-1),
            appended: Offset(-1),
            log_start: Offset(-1),
            broker_epoch: None,
            caught_up_at: is_in_sync.then_some(now),
            last_fetch: None,
            delay: Duration::ZERO,
        }
    }

    /// The same leader begins a new epoch, with the log end offset `leader_end`.
    pub(super) fn enter_epoch(&mut self, is_in_sync: bool, leader_end: Offset, now: Duration) {
        self.caught_up_at = is_in_sync.then_some(now);
        self.last_fetch = is_in_sync.then_some((now, leader_end));
    }

    /// The follower had everything that the leader had at `now`.
    pub(super) fn was_caught_up(&mut self, now: Duration) {
        self.caught_up_at = self.caught_up_at.max(Some(now));
    }

    /// When it last had everything that the leader had.
    pub fn caught_up_at(&self) -> Option<Duration> {
        self.caught_up_at
    }

    /// How long it has needed for the latest records that it has confirmed.
    pub const fn delay(&self) -> Duration {
        self.delay
    }

    /// The follower has fetched.
    pub(super) fn fetched(&mut self, fetch: &ReplicaFetch) {
        let caught_up_at = match self.last_fetch {
            _ if fetch.offset >= fetch.leader_end => Some(fetch.at),
            Some((at, leader_end)) if fetch.offset >= leader_end => Some(at),
            _ => None,
        };
        let leader_end = self
            .last_fetch
            .map_or(Offset(0), |(_, leader_end)| leader_end);
        let has_progressed = self.end.0 >= 0 && fetch.offset > self.appended;
        let behind_since = self.caught_up_at.filter(|_| has_progressed);
        *self = Self {
            delay: behind_since.map_or(self.delay, |it| fetch.at.saturating_sub(it)),
            end: fetch.offset,
            appended: fetch.offset,
            log_start: fetch.log_start,
            broker_epoch: Some(fetch.broker_epoch),
            caught_up_at: self.caught_up_at.max(caught_up_at),
            last_fetch: Some((fetch.at, fetch.leader_end.max(leader_end))),
        };
    }

    /// Whether it is caught up at `now`.
    pub(super) fn is_caught_up(
        &self,
        leader_end: Offset,
        now: Duration,
        max_lag: Duration,
    ) -> bool {
        let is_recent = |at: Duration| now.saturating_sub(at) <= max_lag;
        self.end == leader_end || self.caught_up_at.is_some_and(is_recent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_secs(30);

    fn fetch(replica: &mut Replica, second: u64, offset: i64, leader_end: i64) {
        replica.fetched(&ReplicaFetch {
            offset: Offset(offset),
            log_start: Offset(0),
            broker_epoch: 1,
            leader_epoch: LeaderEpoch(0),
            leader_end: Offset(leader_end),
            at: Duration::from_secs(second),
        });
    }

    #[test]
    fn a_follower_that_is_always_a_little_behind_is_caught_up() {
        let mut replica = Replica::new(false, Duration::ZERO);
        let is_caught_up = |replica: &Replica, second, end| {
            replica.is_caught_up(Offset(end), Duration::from_secs(second), LAG)
        };
        assert!(!is_caught_up(&replica, 0, 10));
        for second in 1..100 {
            // It has what the leader had a second ago.
            let end = second as i64 * 10;
            fetch(&mut replica, second, end - 10, end);
        }
        assert!(is_caught_up(&replica, 99, 991));
        assert!(is_caught_up(&replica, 98 + 30, 2000));
        assert!(!is_caught_up(&replica, 98 + 31, 2000));
        assert!(is_caught_up(&replica, 1000, 980), "it has everything");
        // It stops reaching the previous end.
        for second in 100..200 {
            fetch(&mut replica, second, 981, second as i64 * 10);
        }
        assert!(!is_caught_up(&replica, 199, 2000));
    }

    #[test]
    fn its_delay_runs_from_an_append_to_the_fetch_that_confirms_it() {
        let mut replica = Replica::new(true, Duration::ZERO);
        fetch(&mut replica, 5, 7, 7);
        assert_eq!(replica.delay(), Duration::ZERO);
        replica.was_caught_up(Duration::from_secs(10));
        for (second, offset) in [(10, 7), (12, 8), (20, 8)] {
            fetch(&mut replica, second, offset, 8);
        }
        assert_eq!(replica.delay(), Duration::from_secs(2));
    }

    #[test]
    fn only_a_member_of_the_isr_has_time_at_the_start_of_an_epoch() {
        let now = Duration::from_secs(5);
        assert!(Replica::new(true, now).is_caught_up(Offset(7), now + LAG, LAG));
        assert!(!Replica::new(false, now).is_caught_up(Offset(7), now, LAG));
        let mut replica = Replica::new(true, now);
        fetch(&mut replica, 6, 7, 7);
        replica.enter_epoch(false, Offset(9), now);
        assert!(!replica.is_caught_up(Offset(9), now, LAG));
        assert_eq!(replica.end, Offset(7));
    }
}
