//! Judges the progress of a group by its own rhythm, as Burrow does. No I/O.
//!
//! | A group | when |
//! |---|---|
//! | is *stalled* in a partition | records have waited there for three of its usual pauses between commits |
//! | is *behind* | it commits, but its lag has not shrunk for five minutes |
//! | is *deserted* | it has lag, but has had neither members nor commits for five minutes |
//!
//! A stalled group is not necessarily stuck. `stuck_group.rs` decides that by the fetches of its consumers.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Every group may take this long to commit. Kafka Connect commits only once a minute.
const LEAST_LIMIT: Duration = Duration::from_secs(70);
/// A group is stalled after it has missed this many of its usual commits.
const MISSED_COMMITS: u32 = 3;
/// Number of commits that make up the rhythm.
const COMMITS: usize = 10;
/// A lag has to last this long, and so has the absence of consumers.
const LASTING: Duration = Duration::from_secs(300);
/// A group whose consumers have run this long without a break is expected to keep running.
const STEADY: Duration = Duration::from_secs(3600);
/// All offsets beyond the end of a log count as this one, because a commit that stays out there is no progress.
const BEYOND_END: i64 = i64::MAX;

/// A topic and the index of a partition.
pub(crate) type Place = (Arc<str>, i32);

/// A committed offset.
#[derive(Clone, Debug)]
pub(crate) struct Committed {
    pub place: Place,
    pub offset: i64,
    /// `None` if the leader has not told.
    pub lag: Option<i64>,
    pub(super) is_beyond_end: bool,
}

/// How long a group may take to commit.
#[derive(Clone, Copy, Debug)]
pub struct Rhythm {
    pub limit: Duration,
    /// Whether enough commits have been seen to tell.
    pub(super) is_known: bool,
}

/// What the samples so far say about one group. Times are those of the monotonic clock.
#[derive(Debug)]
pub(crate) struct Progress {
    sampled_at: Duration,
    /// It changes with every commit that moves an offset.
    sum_of_offsets: i64,
    committed_at: Option<Duration>,
    /// Empty while the group has no consumers.
    standings: HashMap<Place, Standing>,
    /// How long records had waited for each of the last commits.
    pauses: VecDeque<Duration>,
    /// The lag at the commits of the last minutes, without the stalled partitions. Empty if it has caught up since.
    lags: VecDeque<(Duration, i64)>,
    /// From when to when its consumers have last run without a break.
    run: (Duration, Duration),
    /// The length of the break before that.
    last_break: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Standing {
    offset: i64,
    /// How long records have waited at this offset while the group had consumers; `None` if none are waiting.
    waited: Option<Duration>,
    moved_at: Option<Duration>,
}

fn sum_of(offsets: &[Committed]) -> i64 {
    offsets
        .iter()
        .fold(0, |sum, it| sum.wrapping_add(it.offset))
}

impl Progress {
    pub(crate) fn new(offsets: &[Committed], now: Duration) -> Self {
        Self {
            sampled_at: now,
            sum_of_offsets: sum_of(offsets),
            committed_at: None,
            standings: HashMap::new(),
            pauses: VecDeque::new(),
            lags: VecDeque::new(),
            run: (now, now),
            last_break: Duration::ZERO,
        }
    }

    /// Time without consumers does not count as waiting. A short break does not restart the count either, because a
    /// consumer may crash at the same record again and again.
    pub(crate) fn sample(&mut self, offsets: &[Committed], has_members: bool, now: Duration) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.sampled_at, now));
        let sum = sum_of(offsets);
        let has_committed = std::mem::replace(&mut self.sum_of_offsets, sum) != sum;
        if has_committed {
            self.committed_at = Some(now);
        }
        // Consumers that assign their own partitions are no members.
        if !has_members && self.committed_at.is_none_or(|at| now >= at + LEAST_LIMIT) {
            if self.is_deserted() {
                self.standings = HashMap::new();
                self.lags = VecDeque::new();
            }
            return;
        }
        if self.is_deserted() {
            self.last_break = self.absence();
            self.run.0 = now;
        }
        self.run.1 = now;
        if let Some(pause) = self.move_standings(offsets, elapsed) {
            if self.pauses.len() == COMMITS {
                self.pauses.pop_front();
            }
            self.pauses.push_back(pause);
        }
        if offsets.iter().any(|it| it.lag.is_none()) {
            return;
        }
        let lag = self
            .moving(offsets)
            .filter_map(|it| it.lag)
            .fold(0, i64::saturating_add);
        if lag == 0 {
            self.lags.clear();
        } else if has_committed {
            self.lags.push_back((now, lag));
            while self.lags.get(1).is_some_and(|(at, _)| now >= *at + LASTING) {
                self.lags.pop_front();
            }
        }
    }

    /// Returns the longest time for which records had waited at an offset that has moved.
    fn move_standings(&mut self, offsets: &[Committed], elapsed: Duration) -> Option<Duration> {
        let known = std::mem::take(&mut self.standings);
        let mut pause = None;
        for committed in offsets {
            let offset = if committed.is_beyond_end {
                BEYOND_END
            } else {
                committed.offset
            };
            let new = Standing {
                offset,
                ..Standing::default()
            };
            let mut standing = known.get(&committed.place).copied().unwrap_or(new);
            standing.waited = standing.waited.map(|it| it + elapsed);
            if standing.offset != offset {
                pause = pause.max(Some(standing.waited.unwrap_or_default()));
                standing = Standing {
                    moved_at: Some(self.sampled_at),
                    ..new
                };
            }
            if let Some(lag) = committed.lag {
                let is_waiting = lag > 0 || committed.is_beyond_end;
                standing.waited = is_waiting.then(|| standing.waited.unwrap_or_default());
            }
            self.standings.insert(committed.place.clone(), standing);
        }
        pause
    }

    /// The median pause counts, so that one incident does not make the next one look normal.
    pub(super) fn rhythm(&self) -> Rhythm {
        let mut pauses = Vec::from_iter(self.pauses.iter().copied());
        pauses.sort_unstable();
        let usual = pauses.get(pauses.len() / 2).copied().unwrap_or_default();
        Rhythm {
            limit: LEAST_LIMIT.max(MISSED_COMMITS * usual),
            is_known: pauses.len() >= MISSED_COMMITS as usize,
        }
    }

    fn waited(&self, committed: &Committed) -> Duration {
        let standing = self.standings.get(&committed.place);
        standing.and_then(|it| it.waited).unwrap_or_default()
    }

    /// The offsets at which it is stalled, each with how long records have waited there.
    pub(super) fn stalled<'a>(&self, offsets: &'a [Committed]) -> Vec<(&'a Committed, Duration)> {
        let limit = self.rhythm().limit;
        let all = offsets.iter().map(|it| (it, self.waited(it)));
        all.filter(|(_, waited)| *waited >= limit).collect()
    }

    /// The other offsets.
    pub(crate) fn moving<'a>(
        &self,
        offsets: &'a [Committed],
    ) -> impl Iterator<Item = &'a Committed> {
        let limit = self.rhythm().limit;
        offsets.iter().filter(move |it| self.waited(it) < limit)
    }

    /// The partitions in which it has committed within its limit.
    pub(super) fn advancing(&self) -> impl Iterator<Item = &Place> {
        let since = self.sampled_at.saturating_sub(self.rhythm().limit);
        let all = self.standings.iter();
        all.filter_map(move |(place, it)| (it.moved_at? >= since).then_some(place))
    }

    pub(crate) fn is_behind(&self) -> bool {
        let ends = self.lags.front().zip(self.lags.back());
        ends.is_some_and(|(first, last)| last.0 >= first.0 + LASTING && last.1 >= first.1)
    }

    fn absence(&self) -> Duration {
        self.sampled_at.saturating_sub(self.run.1)
    }

    /// Whether it has had no consumers for some minutes.
    pub(super) fn is_deserted(&self) -> bool {
        self.absence() >= LASTING
    }

    /// Whether its last run was long, and longer than the break before it. That of a periodic job is not.
    pub(super) fn was_steady(&self) -> bool {
        self.run.1.saturating_sub(self.run.0) >= STEADY.max(self.last_break)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group in a topic whose partitions get a record each second.
    struct Timeline {
        progress: Progress,
        offsets: Vec<Committed>,
        second: i64,
    }

    impl Timeline {
        fn new() -> Self {
            Self {
                progress: Progress::new(&[], Duration::ZERO),
                offsets: Vec::new(),
                second: 0,
            }
        }

        /// `committed` gives the offsets at a second.
        fn run(&mut self, seconds: i64, has_members: bool, committed: impl Fn(i64) -> Vec<i64>) {
            for _ in 0..seconds / 5 {
                self.second += 5;
                let offsets = (0..)
                    .zip(committed(self.second))
                    .map(|(index, offset)| Committed {
                        place: ("t".into(), index),
                        offset,
                        lag: Some(self.second - offset),
                        is_beyond_end: false,
                    });
                self.offsets = offsets.collect();
                let now = Duration::from_secs(self.second.unsigned_abs());
                self.progress.sample(&self.offsets, has_members, now);
            }
        }

        fn stalled(&self) -> Vec<i32> {
            let stalled = self.progress.stalled(&self.offsets).into_iter();
            stalled.map(|(it, _)| it.place.1).collect()
        }
    }

    #[test]
    fn a_group_is_stalled_after_three_of_its_usual_pauses() {
        for (pause, limit) in [(5, 70), (600, 1800)] {
            let mut group = Timeline::new();
            group.run(6000, true, |second| vec![second / pause * pause - 1]);
            group.run(limit - 5, true, |_| vec![5999]);
            assert!(group.stalled().is_empty(), "{pause}");
            group.run(5, true, |_| vec![5999]);
            assert_eq!(group.stalled(), [0], "{pause}");
        }
    }

    #[test]
    fn one_long_stall_does_not_change_the_rhythm() {
        let mut group = Timeline::new();
        group.run(100, true, |second| vec![second - 1]);
        group.run(3600, true, |_| vec![99]);
        group.run(75, true, |_| vec![100]);
        assert_eq!(group.stalled(), [0]);
    }

    #[test]
    fn a_short_break_neither_counts_nor_restarts_the_count() {
        let mut group = Timeline::new();
        group.run(60, true, |_| vec![0]);
        group.run(200, false, |_| vec![0]);
        assert!(group.stalled().is_empty());
        group.run(15, true, |_| vec![0]);
        assert_eq!(group.stalled(), [0]);
    }

    #[test]
    fn a_slow_group_is_behind_until_its_lag_shrinks() {
        let mut group = Timeline::new();
        group.run(300, true, |second| vec![second / 2]);
        assert!(!group.progress.is_behind());
        group.run(100, true, |second| vec![second / 2]);
        assert!(group.progress.is_behind());
        group.run(150, true, |second| vec![2 * second - 600]);
        assert!(!group.progress.is_behind());
    }

    #[test]
    fn a_paused_partition_does_not_put_a_group_behind() {
        let mut group = Timeline::new();
        group.run(900, true, |second| vec![second, 0]);
        assert!(group.stalled() == [1] && !group.progress.is_behind());
        assert_eq!(
            Vec::from_iter(group.progress.advancing().map(|it| it.1)),
            [0]
        );
    }

    #[test]
    fn only_a_group_that_runs_longer_than_it_pauses_is_expected_to_keep_running() {
        let mut group = Timeline::new();
        let mut cycle = |run, pause| {
            group.run(run, true, |second| vec![second]);
            let last = group.second;
            group.run(pause, false, |_| vec![last]);
            assert!(group.progress.is_deserted() && group.progress.standings.is_empty());
            group.progress.was_steady()
        };
        let verdicts = [cycle(600, 80_000), cycle(7200, 400), cycle(7200, 400)];
        assert_eq!(verdicts, [false, false, true]);
    }
}
