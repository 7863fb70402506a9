//! Decides whether a round waits for the producers that the last one has answered.
//!
//! A producer with a full window sends its next requests as soon as it has the responses. If a round began with the first
//! of them, the others would miss it and wait for two rounds, and a small round costs the same however little it writes.
//! So the next round waits for as many requests as were answered, but no longer than a round takes. Where they do not come
//! in time, because producers are far away or send at their own pace, it is tried less and less often.

use std::time::Duration;

/// The longest wait, however slow the disk is.
const MAX_WAIT: Duration = Duration::from_millis(1);
/// A larger round takes its time for the bytes, and producers should prepare the next one meanwhile.
const SMALL_ROUND: u64 = 512 << 10;
/// The most rounds without a wait after one that was in vain.
const MAX_PAUSE: u32 = 64;

/// What earlier waits have brought.
#[derive(Debug, Default)]
pub(super) struct Gathering {
    /// Length of a pause in rounds. A wait in vain doubles it, and any other one halves it.
    pause: u32,
    /// What is left of the current pause.
    left: u32,
}

/// A round that has just written the journal.
#[derive(Clone, Copy, Debug)]
pub(super) struct EndedRound {
    /// Number of its requests.
    pub(super) served: usize,
    /// Number of requests that have come too late for it.
    pub(super) waiting: usize,
    pub(super) bytes: u64,
    pub(super) took: Duration,
}

/// The next round begins when it has this many requests, or after `limit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) requests: usize,
    pub(super) limit: Duration,
}

impl Gathering {
    /// What the next round waits for, if anything. [`Self::learn`] follows the wait.
    pub(super) fn plan(&mut self, ended: &EndedRound) -> Option<Plan> {
        let requests = ended.served + ended.waiting;
        if ended.served == 0 || requests < 2 || ended.bytes > SMALL_ROUND {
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
    pub(super) fn learn(&mut self, ended: &EndedRound, came: usize) {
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

    const ROUND: EndedRound = EndedRound {
        served: 4,
        waiting: 1,
        bytes: 64 << 10,
        took: Duration::from_micros(400),
    };

    fn first_plan(ended: EndedRound) -> Option<(usize, u128)> {
        let plan = Gathering::default().plan(&ended)?;
        Some((plan.requests, plan.limit.as_micros()))
    }

    /// Number of waits in `rounds` rounds, if that many requests come during each.
    fn waits(gathering: &mut Gathering, rounds: usize, came: usize) -> usize {
        let waits = |_: &usize| {
            let plan = gathering.plan(&ROUND);
            plan.map(|_| gathering.learn(&ROUND, came)).is_some()
        };
        (0..rounds).filter(waits).count()
    }

    #[test]
    fn a_round_waits_for_the_whole_window_but_no_longer_than_it_takes() {
        assert_eq!(first_plan(ROUND), Some((5, 400)));
        let took = Duration::from_secs(3);
        assert_eq!(first_plan(EndedRound { took, ..ROUND }), Some((5, 1000)));
    }

    #[test]
    fn a_single_request_and_a_large_round_are_followed_by_no_wait() {
        let (served, waiting, bytes) = (1, 0, 1 << 20);
        let single = EndedRound {
            served,
            waiting,
            ..ROUND
        };
        assert_eq!(first_plan(single), None);
        assert_eq!(first_plan(EndedRound { bytes, ..ROUND }), None);
    }

    #[test]
    fn waits_in_vain_become_rare_and_resume_once_they_pay() {
        let mut gathering = Gathering::default();
        assert_eq!(waits(&mut gathering, 100, 2), 100);
        assert!(waits(&mut gathering, 1000, 1) < 25);
        assert!(waits(&mut gathering, 100, 4) >= 100 - MAX_PAUSE as usize);
    }
}
