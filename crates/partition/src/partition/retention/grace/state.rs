//! What the mode `grace` remembers of a replica between two checks. No I/O.

use std::collections::VecDeque;

use ottla_protocol::ids::{Offset, Timestamp};

/// The longest grace period, in ms.
const MAX_GRACE_MS: i64 = 3_600_000;
/// Stands for all offsets, in a log that may still get more inherited records.
pub(super) const WHOLE_LOG: Offset = Offset(i64::MAX);
/// The answers of one grace period are merged into this many entries.
const ANSWERS_PER_GRACE: i64 = 8;

/// The lowest offset at which readers were told to begin during some time.
#[derive(Clone, Copy, Debug)]
struct Answer {
    offset: Offset,
    first: Timestamp,
    last: Timestamp,
}

/// `retention.ms` was lowered recently, perhaps to empty the topic.
#[derive(Clone, Copy, Debug)]
struct Purge {
    /// The log end offset at that time.
    below: Offset,
    began: Timestamp,
}

/// How `retention.ms` has changed since the last check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// It is less than half as long, so the operator wants the records or their disk space gone.
    Purge,
    /// It is the same, or a little shorter.
    Slight,
    Longer,
}

#[derive(Debug, Default)]
pub(in crate::partition) struct GraceState {
    /// The segments that begin below this offset have records that were written under Apache Kafka's retention, or that of a
    /// mirror's source. They are not rolled early, and expire only as a whole.
    pub(super) inherited_below: Offset,
    /// The `retention.ms` of the last check, if a change of it is up to this broker.
    pub(super) checked_ms: Option<i64>,
    /// The answers of the last grace period, the oldest first.
    answers: VecDeque<Answer>,
    purge: Option<Purge>,
}

/// How long an offset stays readable after a reader was told to begin there, in ms.
pub(super) fn grace_ms(retention_ms: i64) -> i64 {
    (retention_ms / 10).clamp(0, MAX_GRACE_MS)
}

/// Orders values of `retention.ms`, where a negative one is the longest.
fn length(retention_ms: i64) -> u64 {
    u64::try_from(retention_ms).unwrap_or(u64::MAX)
}

impl GraceState {
    /// Note whether the records that follow offset `end` are inherited.
    pub(super) fn set_inheriting(&mut self, is_inheriting: bool, end: Offset, retention_ms: i64) {
        if is_inheriting {
            (self.inherited_below, self.checked_ms, self.purge) = (WHOLE_LOG, None, None);
        } else {
            self.inherited_below = self.inherited_below.min(end);
            self.checked_ms.get_or_insert(retention_ms);
        }
    }

    /// A reader was told to begin at `offset` or later.
    pub(super) fn record_answer(&mut self, offset: Offset, grace_ms: i64, now: Timestamp) {
        self.forget_answers(grace_ms, now);
        match self.answers.back_mut() {
            Some(answer)
                if answer.offset == offset
                    || now.0.saturating_sub(answer.first.0) <= grace_ms / ANSWERS_PER_GRACE =>
            {
                (answer.offset, answer.last) = (answer.offset.min(offset), now);
            }
            _ => self.answers.push_back(Answer {
                offset,
                first: now,
                last: now,
            }),
        }
    }

    /// The lowest offset that has to stay readable because of an answer.
    pub(super) fn lowest_answer(&mut self, grace_ms: i64, now: Timestamp) -> Offset {
        self.forget_answers(grace_ms, now);
        let offsets = self.answers.iter().map(|answer| answer.offset);
        offsets.min().unwrap_or(WHOLE_LOG)
    }

    /// Answers from the far future go too, so that a clock that was set back does not stop retention.
    fn forget_answers(&mut self, grace_ms: i64, now: Timestamp) {
        (self.answers).retain(|answer| now.0.abs_diff(answer.last.0) <= grace_ms.unsigned_abs());
    }

    /// The oldest answer and when it was last given.
    pub(super) fn oldest_answer(&self) -> Option<(Offset, Timestamp)> {
        (self.answers.front()).map(|answer| (answer.offset, answer.last))
    }

    /// How `retention_ms` compares with that of the last check.
    pub(super) fn change(&self, retention_ms: i64) -> Change {
        let before = length(self.checked_ms.unwrap_or(retention_ms));
        match length(retention_ms) {
            now if now > before => Change::Longer,
            now if now < before / 2 => Change::Purge,
            _ => Change::Slight,
        }
    }

    /// A check has applied `retention_ms`.
    pub(super) fn record_check(&mut self, retention_ms: i64) {
        if self.change(retention_ms) == Change::Longer {
            self.purge = None;
        }
        self.checked_ms = self.checked_ms.map(|_| retention_ms);
    }

    /// The retention was lowered while the log ended at `end`. That order outranks all reasons to keep records.
    pub(super) fn begin_purge(&mut self, end: Offset, now: Timestamp) {
        self.inherited_below = Offset(0);
        self.answers.clear();
        self.purge = Some(Purge {
            below: end,
            began: now,
        });
    }

    /// The end of the records that a recent purge was meant for, if new readers begin at `earliest` and so see none of them.
    pub(super) fn purged_below(&self, earliest: Offset, now: Timestamp) -> Option<Offset> {
        let purge = self.purge?;
        let is_recent = now.0.saturating_sub(purge.began.0) <= MAX_GRACE_MS;
        (is_recent && earliest >= purge.below).then_some(purge.below)
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn few_entries_keep_each_answer_for_the_grace_period_and_not_much_longer() {
        const GRACE: i64 = 800;
        for seed in seeds(20) {
            let mut random = Random(seed);
            let mut state = GraceState::default();
            let (mut now, mut offset, mut all) = (0, 0, Vec::new());
            for _ in 0..300 {
                now += random.below_i64(40);
                offset += random.below_i64(3);
                state.record_answer(Offset(offset), GRACE, Timestamp(now));
                all.push((now, offset));
                let within = |ms: i64| all.iter().find(|(at, _)| now - at <= ms).unwrap().1;
                let lowest = state.lowest_answer(GRACE, Timestamp(now)).0;
                assert!(
                    (within(GRACE + 100)..=within(GRACE)).contains(&lowest),
                    "seed {seed}"
                );
                assert!(state.answers.len() <= 10, "seed {seed}");
            }
            assert_eq!(
                state.lowest_answer(GRACE, Timestamp(now + GRACE + 1)),
                WHOLE_LOG
            );
        }
    }
}
