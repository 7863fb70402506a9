//! Decides whether a stalled group is stuck, and says why. No I/O.

use std::time::Duration;

use ottla_partition::consumer_positions::Fetching;
use ottla_protocol::declared::ottla_diagnosis::{
    FETCHES_AGAIN, FETCHES_IN_VAIN, FETCHES_NEVER, FETCHES_NO_MORE, FETCHES_ON, FETCHES_OTHERS,
    FETCHES_TOO_LITTLE, StalledConsumer,
};
use ottla_protocol::declared::ottla_problems::{
    NEXT_COMPACTED, NEXT_DELETED, NEXT_NOTHING, NEXT_RECORD, OpenTransaction, StalledPartition,
};
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_telemetry::events::words::{counted, rough_span};
use ottla_telemetry::problem::{Kind, Problem, Severity, Text, argument, named};

use super::group_progress::Rhythm;

/// How long a group may go without a commit if its fetches do not show that it is stuck.
const TIMEOUT: Duration = Duration::from_mins(30);
/// Maximum number of offsets in a problem.
const OFFSETS: usize = 20;

/// What the leader and the transaction coordinators say about a committed offset.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    pub led: Option<StalledPartition>,
    pub consumer: Option<StalledConsumer>,
    pub transaction: Option<OpenTransaction>,
}

/// A partition in which a group has missed several of its usual commits.
#[derive(Clone, Debug, Default)]
pub struct Stall {
    /// It has no client if the members of the group keep coming and going.
    pub at: OffsetStatus,
    pub waited: Duration,
    pub(super) is_beyond_end: bool,
    /// Its consumer still commits other partitions.
    pub(super) is_alone: bool,
    pub answer: Answer,
}

/// Why a group does not get past an offset. The first explains most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    Transaction,
    Damage,
    BeyondEnd,
    Deleted,
    Consumer,
    /// The consumer has stopped reading only this partition.
    Pause,
}

impl Stall {
    fn fetching(&self) -> Option<Fetching> {
        match self.answer.consumer.as_ref()?.behavior {
            FETCHES_ON => Some(Fetching::Advancing),
            FETCHES_AGAIN => Some(Fetching::Repeating),
            FETCHES_NO_MORE | FETCHES_NEVER | FETCHES_OTHERS | FETCHES_IN_VAIN
            | FETCHES_TOO_LITTLE => Some(Fetching::Stopped),
            _ => None,
        }
    }

    /// `None` if the group is not stuck here.
    fn obstacle(&self, rhythm: Rhythm) -> Option<Obstacle> {
        if self.is_beyond_end {
            return Some(Obstacle::BeyondEnd);
        }
        let led = self.answer.led.as_ref()?;
        if led.next == NEXT_NOTHING {
            return (led.first_open_offset >= 0).then_some(Obstacle::Transaction);
        }
        let is_stuck = match self.fetching() {
            Some(Fetching::Repeating | Fetching::Stopped) => true,
            // A consumer that commits the offset of its last record always has a lag of one.
            _ if self.at.lag <= 1 && self.at.client_id.is_some() => false,
            Some(Fetching::Advancing) => rhythm.is_known && self.waited >= TIMEOUT,
            None => rhythm.is_known || self.waited >= TIMEOUT || self.at.client_id.is_none(),
        };
        is_stuck.then(|| match self.fetching() {
            _ if led.is_damaged => Obstacle::Damage,
            _ if led.next == NEXT_DELETED => Obstacle::Deleted,
            Some(Fetching::Stopped) | None if self.is_alone => Obstacle::Pause,
            _ => Obstacle::Consumer,
        })
    }

    fn consumer_in_words(&self) -> String {
        let Some(client) = self.at.client_id.as_deref().map(named) else {
            return "its consumers keep joining and leaving".to_owned();
        };
        match self.fetching() {
            Some(Fetching::Advancing) => {
                format!("client {client} fetches later records, but commits none")
            }
            Some(Fetching::Repeating) => format!("client {client} keeps getting the same records"),
            Some(Fetching::Stopped) => format!("client {client} does not fetch it"),
            None => format!("its consumer is client {client}"),
        }
    }

    fn last_fetch(&self) -> Option<String> {
        let last = self.answer.consumer.as_ref()?;
        let ago = rough_span(last.idle_ms);
        (self.fetching().is_some() && last.behavior != FETCHES_NEVER)
            .then(|| format!("its last fetch was {ago} ago, at offset {}", last.offset))
    }

    /// Skipping a record loses it, so that is offered only if the consumer keeps getting an intact one.
    fn advice_on_consumer(&self, group: &str, led: &StalledPartition) -> String {
        let OffsetStatus {
            topic,
            partition,
            committed,
            ..
        } = &self.at;
        let returns_to_it = self.fetching() == Some(Fetching::Repeating)
            && self
                .answer
                .consumer
                .as_ref()
                .is_some_and(|it| it.offset == *committed);
        if *committed < led.local_start_offset {
            "Check that the remote tier works, because the record is no longer on the leader's disk.".to_owned()
        } else if led.next == NEXT_COMPACTED {
            "Look at the consumer's log, and upgrade its library if it cannot pass the gap that compaction has left.".to_owned()
        } else if led.next == NEXT_RECORD && returns_to_it {
            format!(
                "Look at the consumer's log. To give that record up, stop the group and run \
                 `ottla group reset-offsets {} --topic {topic}:{partition} --shift-by 1 --execute`.",
                argument(group, "GROUP")
            )
        } else {
            "Look at the consumer's log, and at a thread dump.".to_owned()
        }
    }
}

/// The problem of a group, if it is stuck at any of its `stalls`.
pub fn problem(group: &str, stalls: &[Stall], rhythm: Rhythm) -> Option<Problem> {
    let stuck = stalls
        .iter()
        .filter_map(|it| Some((it.obstacle(rhythm)?, it)));
    let mut stuck = Vec::from_iter(stuck);
    stuck.sort_by_key(|(obstacle, it)| (*obstacle, it.fetching() != Some(Fetching::Repeating)));
    let &(obstacle, stall) = stuck.first()?;
    let at = &stall.at;
    let mut place = Text::words(format_args!(" at offset {} of ", at.committed))
        + Text::topic(&at.topic)
        + "-"
        + Text::words(at.partition);
    if let more @ 1.. = stuck.len() - 1 {
        place = place + ", and in " + Text::words(counted(more, "other partition"));
    }
    let said = |state: &'static str| Problem {
        evidence: Vec::from_iter(stall.last_fetch()),
        offsets: stuck
            .iter()
            .take(OFFSETS)
            .map(|(_, it)| it.at.clone())
            .collect(),
        ..Problem::for_group(Kind::GroupStuck, group, state + place.clone())
            .with_detail(stall.consumer_in_words())
    };
    Some(match obstacle {
        Obstacle::Transaction => with_transaction(said("waits for an open transaction"), &stall.answer)?,
        Obstacle::Damage => said("is stuck")
            .with_detail("the leader's replica is damaged")
            .with_advice("Do not skip the record: the broker repairs it if another replica has a copy."),
        Obstacle::BeyondEnd => said("is out of range")
            .with_detail(format!("the log ends at {}", at.end))
            .with_advice("Stop the group, and choose its position with `ottla group reset-offsets`."),
        Obstacle::Deleted => said("is stuck")
            .with_detail("retention or DeleteRecords has removed that offset")
            .with_advice("Set auto.offset.reset in the consumer, or move the group with `ottla group reset-offsets`."),
        Obstacle::Consumer => said("is stuck").with_advice(stall.advice_on_consumer(group, stall.answer.led.as_ref()?)),
        Obstacle::Pause => said("has paused").with_severity(Severity::Note),
    })
}

fn with_transaction(problem: Problem, answer: &Answer) -> Option<Problem> {
    let producer = answer.led.as_ref()?.producer_id;
    let Some(open) = &answer.transaction else {
        let detail =
            format!("producer id {producer} has begun it, and no coordinator has named it");
        let advice = "Look for it with `ottla transaction list --hanging`.";
        return Some(problem.with_detail(detail).with_advice(advice));
    };
    let client = if open.client.is_empty() {
        String::new()
    } else {
        format!("{}, ", open.client)
    };
    let detail = format!(
        "transaction {} ({client}producer id {producer}) has been open for {}",
        named(&open.id),
        rough_span(open.open_ms)
    );
    let advice = format!(
        "Look at its producer. If that is gone and you cannot wait for the timeout of {}, discard its records with \
         `ottla transaction abort {}`.",
        rough_span(open.timeout_ms.into()),
        argument(&open.id, "ID")
    );
    Some(problem.with_detail(detail).with_advice(advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A consumer with this behavior has been at offset 7 for ten minutes, and the leader has `next` there.
    fn stall(behavior: i8, next: i8) -> Stall {
        Stall {
            at: OffsetStatus {
                committed: 7,
                lag: 9,
                client_id: Some("app".to_owned()),
                ..OffsetStatus::default()
            },
            waited: Duration::from_mins(10),
            answer: Answer {
                led: Some(StalledPartition {
                    next,
                    ..StalledPartition::default()
                }),
                consumer: Some(StalledConsumer {
                    behavior,
                    offset: 7,
                    ..StalledConsumer::default()
                }),
                transaction: None,
            },
            ..Stall::default()
        }
    }

    fn judged(stalls: &[Stall], is_known: bool) -> Option<Problem> {
        problem(
            "g",
            stalls,
            Rhythm {
                limit: Duration::from_secs(70),
                is_known,
            },
        )
    }

    #[test]
    fn a_group_is_stuck_if_its_fetches_stop_or_repeat() {
        let is_stuck =
            |behavior, is_known| judged(&[stall(behavior, NEXT_RECORD)], is_known).is_some();
        assert!(
            is_stuck(FETCHES_AGAIN, false)
                && is_stuck(FETCHES_NO_MORE, false)
                && is_stuck(FETCHES_NEVER, false)
        );
        assert!(!is_stuck(FETCHES_ON, false) && !is_stuck(FETCHES_ON, true));
        assert!(
            !is_stuck(0, false) && is_stuck(0, true),
            "the leader cannot tell"
        );
    }

    #[test]
    fn a_consumer_that_reads_on_is_stuck_only_long_after_its_regular_commits_have_ended() {
        let late = [Stall {
            waited: TIMEOUT,
            ..stall(FETCHES_ON, NEXT_RECORD)
        }];
        assert!(judged(&late, true).is_some() && judged(&late, false).is_none());
    }

    #[test]
    fn a_paused_partition_is_a_note_but_a_poison_record_is_not() {
        let severity = |behavior| {
            let alone = Stall {
                is_alone: true,
                ..stall(behavior, NEXT_RECORD)
            };
            judged(&[alone], true).unwrap().severity
        };
        assert_eq!(
            [FETCHES_NO_MORE, FETCHES_AGAIN].map(severity),
            [Severity::Note, Severity::Warning]
        );
    }

    #[test]
    fn a_skip_is_offered_only_for_an_intact_record_that_keeps_being_fetched() {
        let offers_skip =
            |stalls: &[Stall]| judged(stalls, true).unwrap().advice.contains("--shift-by");
        let poison = || stall(FETCHES_AGAIN, NEXT_RECORD);
        assert!(offers_skip(&[poison()]));
        assert!(!offers_skip(&[stall(FETCHES_NO_MORE, NEXT_RECORD)]));
        for next in [NEXT_COMPACTED, NEXT_DELETED] {
            assert!(!offers_skip(&[stall(FETCHES_AGAIN, next)]), "{next}");
        }
        let mut damaged = poison();
        damaged.answer.led.as_mut().unwrap().is_damaged = true;
        assert!(!offers_skip(&[poison(), damaged]));
        assert!(!offers_skip(&[
            poison(),
            Stall {
                is_beyond_end: true,
                ..poison()
            }
        ]));
    }

    #[test]
    fn only_an_open_transaction_holds_back_a_group_without_readable_records() {
        let mut waiting = stall(FETCHES_ON, NEXT_NOTHING);
        assert_eq!(judged(std::slice::from_ref(&waiting), true), None);
        waiting.answer.led.as_mut().unwrap().first_open_offset = 7;
        waiting.answer.transaction = Some(OpenTransaction {
            id: "refunds".to_owned(),
            ..OpenTransaction::default()
        });
        let problem = judged(&[stall(FETCHES_AGAIN, NEXT_RECORD), waiting], false).unwrap();
        assert!(
            problem.advice.contains("`ottla transaction abort refunds`"),
            "{problem:?}"
        );
    }
}
