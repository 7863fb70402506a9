//! What a broker knows about the consumer of a partition in which a group is stuck: whether and where it still fetches.

use std::time::Duration;

use ottla_protocol::declared::ottla_diagnosis::{
    FETCHES_AGAIN, FETCHES_IN_VAIN, FETCHES_NEVER, FETCHES_NO_MORE, FETCHES_ON, FETCHES_OTHERS,
    FETCHES_REFUSED, FETCHES_TOO_LITTLE, StalledConsumer,
};
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_protocol::ids::PartitionIndex;

use super::Broker;
use super::stalled_partitions::MAX_CHECKED;
use crate::client_usage::failing::Failing;
use crate::client_usage::warning::contents_of;
use crate::partition::consumer_positions::{ConsumerPosition, FetchOutcome, Seen};
use crate::partition::topic::Topic;

/// A consumer that has not fetched, or not advanced, for this long has stopped doing so.
const STOPPED: Duration = Duration::from_secs(30);

impl Broker {
    /// The first consumers of `stalls` of which this broker knows something. May block.
    pub(crate) fn stalled_consumers(&self, stalls: &[OffsetStatus]) -> Vec<StalledConsumer> {
        let now = self.clock().monotonic();
        let failing = self.usage.lasting(&|name| self.has_topic(name));
        let entry = |stall: &OffsetStatus, behavior| {
            Some(StalledConsumer {
                broker: self.metadata().node_id().0,
                topic: stall.topic.clone(),
                partition: stall.partition,
                client_id: stall.client_id.clone()?,
                behavior,
                ..StalledConsumer::default()
            })
        };
        let known = stalls.iter().filter_map(|stall| {
            let client_id = stall.client_id.as_deref()?;
            let mut consumer = entry(stall, FETCHES_NEVER)?;
            let is_own = |it: &Failing| it.is_of_reads(&stall.topic, client_id);
            if failing.iter().any(is_own) {
                consumer.behavior = FETCHES_REFUSED;
                return Some(consumer);
            }
            let topic = self.partitions().topic(&stall.topic)?;
            let partition = topic.partition(PartitionIndex(stall.partition)).ok()?;
            let client = self.usage.hash(client_id);
            let batch = self.batch_at(stall);
            consumer.batch = batch.as_ref().map(contents_of).unwrap_or_default();
            match partition.consumer_positions.of(client) {
                Seen::Unknown => return None,
                Seen::Never => {}
                Seen::At(position) => {
                    let end = partition.offsets().last_stable.0;
                    consumer.behavior = behavior(&position, stall.committed, end, now)?;
                    if consumer.behavior == FETCHES_NO_MORE && fetches_any(&topic, client, now) {
                        consumer.behavior = FETCHES_OTHERS;
                    }
                    let size = batch.and_then(|it| it.size()).unwrap_or(0);
                    if consumer.behavior == FETCHES_IN_VAIN
                        && i64::from(position.last.max_bytes) < size as i64
                    {
                        consumer.behavior = FETCHES_TOO_LITTLE;
                    }
                    consumer.offset = position.last.offset;
                    consumer.idle_ms =
                        i64::try_from(now.saturating_sub(position.last.time).as_millis()).ok()?;
                }
            }
            Some(consumer)
        });
        known.take(MAX_CHECKED).collect()
    }
}

/// Whether the client with this hash still fetches some partition of `topic`. It may have reconnected in a rebalance.
fn fetches_any(topic: &Topic, client: u64, now: Duration) -> bool {
    topic.partitions().any(|partition| {
        matches!(partition.consumer_positions.of(client), Seen::At(it) if now < it.last.time + STOPPED)
    })
}

/// `end` is the last stable offset.
fn behavior(position: &ConsumerPosition, committed: i64, end: i64, now: Duration) -> Option<i8> {
    let last = position.last;
    let goes_on = (last.offset > committed).then_some(FETCHES_ON);
    match last.outcome {
        FetchOutcome::Unknown => None,
        // A fetch session does not read a partition again until it has new records.
        _ if last.offset >= end => goes_on,
        _ if now >= last.time + STOPPED => Some(FETCHES_NO_MORE),
        _ if now < position.advanced + STOPPED => goes_on,
        FetchOutcome::Records => Some(FETCHES_AGAIN),
        FetchOutcome::NoRoom => Some(FETCHES_IN_VAIN),
        FetchOutcome::Empty => goes_on,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::consumer_positions::{ConsumerFetch, ConsumerPositions};

    #[test]
    fn the_last_two_fetches_tell_what_a_consumer_does() {
        use FetchOutcome as O;
        // The group has committed offset 5 of 100, and the first fetch was from there, a minute ago.
        for (offset, outcome, second, expected) in [
            (50, O::Records, 59, Some(FETCHES_ON)),
            (100, O::Empty, 1, Some(FETCHES_ON)),
            (50, O::Records, 1, Some(FETCHES_NO_MORE)),
            (50, O::Empty, 1, Some(FETCHES_NO_MORE)),
            (5, O::Records, 59, Some(FETCHES_AGAIN)),
            (5, O::NoRoom, 59, Some(FETCHES_IN_VAIN)),
            (5, O::Unknown, 1, None),
        ] {
            let positions = ConsumerPositions::default();
            for (offset, second) in [(5, 0), (offset, second)] {
                positions.record(ConsumerFetch {
                    client: 0,
                    port: 0,
                    offset,
                    max_bytes: 1,
                    outcome,
                    time: Duration::from_secs(second),
                });
            }
            let Seen::At(position) = positions.of(0) else {
                panic!("{positions:?}");
            };
            assert_eq!(
                behavior(&position, 5, 100, Duration::from_secs(60)),
                expected,
                "{position:?}"
            );
        }
    }
}
