//! Decides when failures are more than an accident. The same rules apply to a node's clients and to its own work. No I/O.
//!
//! A *streak* is a series of failures of the same thing. Failures within a second are one *attempt*, because pipelined
//! requests fail together. Attempts without a long pause between them are one *run*.

use std::time::Duration;

/// Failures that are closer than this are one attempt.
const ATTEMPT: Duration = Duration::from_secs(1);
/// A longer pause ends a run. Clients back off for at most 10 s.
const RUN_PAUSE: Duration = Duration::from_secs(12);
/// A refusal has to last this long. A new topic or ACL reaches all nodes sooner.
const REFUSED_FOR: Duration = Duration::from_secs(10);
/// A run of retries has to last this long. A failover or a rebalance is over sooner.
pub const RETRIED_FOR: Duration = Duration::from_secs(20);
/// An isolated refusal is mentioned for this long.
pub const ISOLATED_FOR: Duration = Duration::from_secs(300);

/// How an error behaves, which decides when it is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Pattern {
    /// It does not occur in a healthy system: three attempts over 10 s are enough.
    Refused,
    /// The same, but it occurs once when an application is replaced, so the attempts must be within minutes.
    Fenced,
    /// It occurs in a healthy system, but a retry succeeds: a run of 20 s or four runs, without a success.
    Retried,
    /// It sends the client to another node, so one connection should not get it again: a dense run of 20 s, or three runs
    /// about a minute apart or less, as from an exporter that fails in each scrape.
    Redirected,
    /// It is normal now and then, and this node may see no success in between: only a dense run of 20 s counts.
    Occasional,
}

impl Pattern {
    /// Whether a success ends a client's streak. Otherwise some of its requests may well succeed.
    pub const fn ends_with_success(self) -> bool {
        matches!(self, Self::Retried | Self::Redirected | Self::Occasional)
    }

    /// A pause of this length ends a streak. Kubernetes restarts a failing program every five minutes.
    const fn max_pause(self) -> Duration {
        match self {
            Self::Refused => Duration::from_secs(600),
            Self::Retried => Duration::from_secs(330),
            Self::Fenced => Duration::from_secs(120),
            Self::Redirected => Duration::from_secs(65),
            Self::Occasional => RUN_PAUSE,
        }
    }

    /// A streak is reported for at least this long after its last failure.
    const fn least_quiet(self) -> Duration {
        match self {
            Self::Refused | Self::Fenced => Duration::from_secs(30),
            Self::Retried | Self::Redirected | Self::Occasional => RUN_PAUSE,
        }
    }
}

/// When the failures of a streak have happened, on the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Streak {
    pattern: Pattern,
    first: Duration,
    last: Duration,
    last_attempt: Duration,
    run_began: Duration,
    longest_pause: Duration,
    attempts: u32,
    attempts_of_run: u32,
    runs: u32,
    /// It has met the rule of its pattern.
    is_established: bool,
}

impl Streak {
    /// A streak of one failure.
    pub const fn new(pattern: Pattern, now: Duration) -> Self {
        Self {
            pattern,
            first: now,
            last: now,
            last_attempt: now,
            run_began: now,
            longest_pause: Duration::ZERO,
            attempts: 1,
            attempts_of_run: 1,
            runs: 1,
            is_established: false,
        }
    }

    /// Add a failure. If the streak has ended, this begins a new one.
    pub fn add(&mut self, pattern: Pattern, now: Duration) {
        self.pattern = pattern;
        if self.has_ended(now) {
            *self = Self::new(pattern, now);
            return;
        }
        let pause = now.saturating_sub(self.last);
        self.longest_pause = self.longest_pause.max(pause);
        self.last = self.last.max(now);
        if pause > RUN_PAUSE {
            self.runs = self.runs.saturating_add(1);
            self.run_began = now;
            self.attempts_of_run = 0;
        }
        if now >= self.last_attempt + ATTEMPT {
            self.last_attempt = now;
            self.attempts = self.attempts.saturating_add(1);
            self.attempts_of_run = self.attempts_of_run.saturating_add(1);
        }
        let is_long_run = self.last >= self.run_began + RETRIED_FOR;
        let is_dense_run = is_long_run && self.attempts_of_run >= 5;
        self.is_established |= match pattern {
            Pattern::Refused | Pattern::Fenced => self.attempts >= 3 && self.span() >= REFUSED_FOR,
            Pattern::Retried => is_long_run || self.runs >= 4,
            Pattern::Redirected => is_dense_run || self.runs >= 3,
            Pattern::Occasional => is_dense_run,
        };
    }

    /// The last attempt has waited for `time` before it failed. A long wait counts like a run of retries.
    pub fn add_wait(&mut self, time: Duration) {
        if time >= RETRIED_FOR {
            self.is_established = true;
            self.longest_pause = self.longest_pause.max(time);
        }
    }

    /// Judge it by another pattern from now on.
    pub const fn set_pattern(&mut self, pattern: Pattern) {
        self.pattern = pattern;
    }

    /// Whether it can be forgotten.
    pub fn has_ended(&self, now: Duration) -> bool {
        now >= self.last + self.pattern.max_pause()
    }

    /// Whether it is to be reported. A client that tries all the time counts as repaired soon after it has stopped. One
    /// that tries seldom gets twice its longest pause, so that its warning does not come and go.
    pub fn is_lasting(&self, now: Duration) -> bool {
        let quiet = self.pattern.least_quiet().max(2 * self.longest_pause);
        self.is_established && now <= self.last + quiet && !self.has_ended(now)
    }

    /// Whether it is of an error that no healthy system has, but is too short to be reported as lasting.
    pub fn is_isolated(&self, now: Duration) -> bool {
        self.pattern == Pattern::Refused && !self.is_established && now <= self.last + ISOLATED_FOR
    }

    /// Whether the retries of such a streak have stopped a short while ago, and it is not reported as lasting.
    pub fn is_given_up(&self, now: Duration) -> bool {
        now >= self.last + RUN_PAUSE && self.is_recent_but_not_lasting(now)
    }

    /// Whether its last failure was in the last minutes, and it is not reported as lasting.
    pub fn is_recent_but_not_lasting(&self, now: Duration) -> bool {
        now <= self.last + ISOLATED_FOR && !self.is_lasting(now)
    }

    /// The time from the first failure to the last.
    pub fn span(&self) -> Duration {
        self.last.saturating_sub(self.first)
    }

    /// The time of the last failure.
    pub const fn last(&self) -> Duration {
        self.last
    }

    /// The number of attempts that have failed.
    pub const fn attempts(&self) -> u32 {
        self.attempts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_lasting(pattern: Pattern, failed_at: &[u64], second: u64) -> bool {
        let mut streak = Streak::new(pattern, Duration::from_secs(failed_at[0]));
        for at in &failed_at[1..] {
            streak.add(pattern, Duration::from_secs(*at));
        }
        streak.is_lasting(Duration::from_secs(second))
    }

    #[test]
    fn a_burst_or_an_accident_is_not_lasting() {
        assert!(!is_lasting(Pattern::Refused, &[0, 0, 1, 2, 3, 9], 20));
        assert!(!is_lasting(Pattern::Refused, &[0, 0, 0, 100], 100));
        assert!(!is_lasting(Pattern::Refused, &[0, 5, 700], 700));
        assert!(is_lasting(Pattern::Refused, &[0, 5, 10], 10));
    }

    #[test]
    fn the_warning_ends_sooner_for_a_client_that_tried_often() {
        let refused = |failed_at, second| is_lasting(Pattern::Refused, failed_at, second);
        assert!(refused(&[0, 5, 10], 40) && !refused(&[0, 5, 10], 41));
        assert!(refused(&[0, 300, 600], 1199) && !refused(&[0, 300, 600], 1200));
    }

    #[test]
    fn deployments_that_fence_their_predecessors_are_not_lasting() {
        assert!(!is_lasting(Pattern::Fenced, &[0, 180, 360, 540], 540));
        assert!(is_lasting(Pattern::Fenced, &[0, 10, 30], 30));
    }

    #[test]
    fn failovers_are_not_lasting_but_endless_retries_are() {
        let failovers = Vec::from_iter((0..15).chain(60..75).chain(120..135));
        let endless = Vec::from_iter(0..=20);
        for pattern in [Pattern::Retried, Pattern::Occasional] {
            assert!(!is_lasting(pattern, &failovers, 135));
            assert!(is_lasting(pattern, &endless, 20));
            assert!(!is_lasting(pattern, &endless, 33));
        }
    }

    #[test]
    fn one_long_timeout_lasts_until_the_next_is_overdue() {
        for (waited, is_lasting) in [(5, false), (30, true)] {
            let mut streak = Streak::new(Pattern::Retried, Duration::ZERO);
            streak.add_wait(Duration::from_secs(waited));
            assert_eq!(streak.is_lasting(Duration::from_secs(45)), is_lasting);
        }
    }

    #[test]
    fn a_crash_loop_is_lasting_unless_it_is_only_occasional() {
        assert!(is_lasting(Pattern::Retried, &[0, 30, 60, 90], 140));
        assert!(!is_lasting(Pattern::Occasional, &[0, 30, 60, 90], 90));
        assert!(!is_lasting(Pattern::Occasional, &[0, 10, 20], 20));
    }
}
