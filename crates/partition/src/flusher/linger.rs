//! Decides whether a group commit waits for the producers that the last one has answered.
//!
//! A producer with a full window sends its next requests as soon as it has the responses. If a group commit began with the first
//! of them, the others would miss it and wait for two group commits, and a small group commit costs the same however little it writes.
//! So the next group commit waits for as many requests as were answered, but no longer than a group commit takes. Where they do not come
//! in time, because producers are far away or send at their own pace, it is tried less and less often.
//!
//! While the workers are saturated, the CPU is the limit, and each group commit takes some of it from them. So group commits are
//! then spaced out, as far as the workers have other requests to handle meanwhile.

use std::mem::replace;
use std::time::Duration;

/// The longest wait, however slow the disk is.
const MAX_WAIT: Duration = Duration::from_millis(1);
/// The shortest and the longest delay for saturated workers.
const MIN_DELAY: Duration = Duration::from_micros(500);
const MAX_DELAY: Duration = Duration::from_millis(5);
/// The workers are saturated if they are idle for less than the time divided by this.
const IDLE_DIVISOR: u32 = 8;
/// The delay grows by the time of saturation divided by this, so that a short burst is not delayed.
const GROWTH_DIVISOR: u32 = 8;
/// A larger group commit takes its time for the bytes, and producers should prepare the next one meanwhile.
const SMALL_GROUP_COMMIT: u64 = 512 << 10;
/// The most group commits without a wait after one that was in vain.
const MAX_PAUSE: u32 = 64;

/// What earlier waits have brought.
#[derive(Debug, Default)]
pub(super) struct Linger {
    /// Length of a pause in group commits. A wait in vain doubles it, and any other one halves it.
    pause: u32,
    /// What is left of the current pause.
    left: u32,
}

/// A group commit that has just written the journal.
#[derive(Clone, Copy, Debug)]
pub(super) struct EndedGroupCommit {
    /// Number of its requests.
    pub(super) served: usize,
    /// Number of requests that have come too late for it.
    pub(super) waiting: usize,
    pub(super) bytes: u64,
    pub(super) took: Duration,
}

/// How saturated the workers have been lately.
#[derive(Debug, Default)]
pub(super) struct Saturation {
    /// When the last group commit ended.
    last_end: Duration,
    /// The idle time of the workers then.
    last_idle: Duration,
    delay: Duration,
}

impl Saturation {
    /// How long the group commit after `ended` is delayed. `idle` is the total idle time of the workers, unless one is idle now.
    pub(super) fn delay(
        &mut self,
        ended: &EndedGroupCommit,
        now: Duration,
        idle: Option<Duration>,
    ) -> Option<Duration> {
        let period = now.saturating_sub(replace(&mut self.last_end, now));
        let idle = idle.map(|total| total.saturating_sub(replace(&mut self.last_idle, total)));
        let is_saturated = idle.is_some_and(|idle| idle < period / IDLE_DIVISOR);
        if !is_saturated || ended.bytes > SMALL_GROUP_COMMIT {
            self.delay /= 2;
            return None;
        }
        self.delay = MAX_DELAY.min(self.delay + period / GROWTH_DIVISOR);
        (self.delay >= MIN_DELAY).then_some(self.delay)
    }
}

/// The next group commit begins when it has this many requests, or after `limit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) requests: usize,
    pub(super) limit: Duration,
}

impl Linger {
    /// What the next group commit waits for, if anything. [`Self::learn`] follows the wait.
    pub(super) fn plan(&mut self, ended: &EndedGroupCommit) -> Option<Plan> {
        let requests = ended.served + ended.waiting;
        if ended.served == 0 || requests < 2 || ended.bytes > SMALL_GROUP_COMMIT {
            return None;
        }
        if self.left > 0 {
            self.left -= 1;
            return None;
        }
        let limit = ended.took.min(MAX_WAIT);
        Some(Plan { requests, limit })
    }

    /// During the wait after `ended`, this many requests `came`.
    pub(super) fn learn(&mut self, ended: &EndedGroupCommit, came: usize) {
        if 2 * came >= ended.served {
            self.pause /= 2;
        } else {
            self.pause = (2 * self.pause).clamp(1, MAX_PAUSE);
            self.left = self.pause;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP_COMMIT: EndedGroupCommit = EndedGroupCommit {
        served: 4,
        waiting: 1,
        bytes: 64 << 10,
        took: Duration::from_micros(400),
    };

    fn first_plan(ended: EndedGroupCommit) -> Option<(usize, u128)> {
        let plan = Linger::default().plan(&ended)?;
        Some((plan.requests, plan.limit.as_micros()))
    }

    /// Number of waits in `group_commits` group commits, if that many requests come during each.
    fn waits(linger: &mut Linger, group_commits: usize, came: usize) -> usize {
        let waits = |_: &usize| {
            let plan = linger.plan(&GROUP_COMMIT);
            plan.map(|_| linger.learn(&GROUP_COMMIT, came)).is_some()
        };
        (0..group_commits).filter(waits).count()
    }

    #[test]
    fn a_round_waits_for_the_whole_window_but_no_longer_than_it_takes() {
        assert_eq!(first_plan(GROUP_COMMIT), Some((5, 400)));
        let took = Duration::from_secs(3);
        assert_eq!(
            first_plan(EndedGroupCommit {
                took,
                ..GROUP_COMMIT
            }),
            Some((5, 1000))
        );
    }

    #[test]
    fn a_single_request_and_a_large_round_are_followed_by_no_wait() {
        let (served, waiting, bytes) = (1, 0, 1 << 20);
        let single = EndedGroupCommit {
            served,
            waiting,
            ..GROUP_COMMIT
        };
        assert_eq!(first_plan(single), None);
        assert_eq!(
            first_plan(EndedGroupCommit {
                bytes,
                ..GROUP_COMMIT
            }),
            None
        );
    }

    #[test]
    fn only_lasting_saturation_delays_group_commits() {
        let mut saturation = Saturation::default();
        let mut now = Duration::ZERO;
        let mut idle = Duration::ZERO;
        // The delay after each of some group commits that are 1 ms apart.
        let mut delays = |count: usize, idle_us: u64| {
            let next = |_| {
                now += Duration::from_millis(1);
                idle += Duration::from_micros(idle_us);
                saturation.delay(&GROUP_COMMIT, now, Some(idle))
            };
            Vec::from_iter((0..count).map(next))
        };
        assert_eq!(delays(3, 0), [None; 3], "a burst");
        assert_eq!(delays(20, 300), [None; 20]);
        let saturated = delays(50, 50);
        assert!(saturated.is_sorted() && saturated[49] == Some(MAX_DELAY));
        assert_eq!(delays(1, 300), [None]);
        assert!(delays(1, 0)[0] < Some(MAX_DELAY));
        assert_eq!(saturation.delay(&GROUP_COMMIT, 2 * now, None), None);
    }

    #[test]
    fn waits_in_vain_become_rare_and_resume_once_they_pay() {
        let mut linger = Linger::default();
        assert_eq!(waits(&mut linger, 100, 2), 100);
        assert!(waits(&mut linger, 1000, 1) < 25);
        assert!(waits(&mut linger, 100, 4) >= 100 - MAX_PAUSE as usize);
    }
}
