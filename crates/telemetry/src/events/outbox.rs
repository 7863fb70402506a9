//! The events that wait to be written to `__ottla_events`. No I/O.
//!
//! Each partition of the topic has a queue of limited size, so a flood pushes out only events of its own sort.

use std::collections::VecDeque;
use std::ops::Range;

use super::{Event, Kind};

/// Changes of topics, configs, security and nodes.
pub const CHANGES: usize = 0;
/// What happens to groups, nodes and replicas. Any consumer can cause many of these events.
pub const ACTIVITY: usize = 1;
/// Reads, writes and denials.
pub(super) const ACCESS: usize = 2;
pub const PARTITIONS: usize = 3;

/// Maximum size of a queue.
const QUEUE_BYTES: usize = 8 << 20;
/// A batch ends with the event that exceeds this size.
const BATCH_BYTES: usize = 256 << 10;
/// Counts for the fields of an event other than its text and its data.
const FIXED_BYTES: usize = 500;

/// Roughly the memory that an event takes.
pub fn size(event: &Event) -> usize {
    FIXED_BYTES + event.text.len() + event.data.as_ref().map_or(0, |it| it.0.len())
}

pub(super) fn partition_for(event: &Event) -> usize {
    match Kind::from_event(event) {
        Kind::Change if event.group.is_none() => CHANGES,
        Kind::Access => ACCESS,
        _ => ACTIVITY,
    }
}

#[derive(Debug, Default)]
struct Queue {
    /// Each with its position among those of all queues.
    events: VecDeque<(i64, Event)>,
    bytes: usize,
}

impl Queue {
    fn pop(&mut self) {
        self.bytes -= self.events.pop_front().map_or(0, |(_, event)| size(&event));
    }
}

#[derive(Debug, Default)]
pub struct Outbox {
    queues: [Queue; PARTITIONS],
    next: i64,
    /// Requests wait for the events before this position.
    awaited: i64,
    /// Whether a client has caused an event. A cluster that nobody uses needs no topic.
    pub has_seen_clients: bool,
    /// Number of events that a full queue has lost.
    pub(super) dropped: u64,
    /// Those of them that no event has reported yet.
    pub(super) unreported: u64,
}

/// The oldest events of some partitions.
#[derive(Debug, Default)]
pub struct Batch {
    pub events: Vec<Event>,
    /// The position after them.
    pub next: i64,
}

impl Outbox {
    pub(super) fn push(&mut self, event: Event) {
        self.has_seen_clients |= Kind::from_event(&event) != Kind::Cluster;
        let queue = &mut self.queues[partition_for(&event)];
        queue.bytes += size(&event);
        queue.events.push_back((self.next, event));
        self.next += 1;
        while queue.bytes > QUEUE_BYTES {
            queue.pop();
            self.dropped += 1;
            self.unreported += 1;
        }
    }

    /// Number of events that wait for these partitions.
    pub fn count(&self, partitions: Range<usize>) -> usize {
        let queues = self.queues[partitions].iter();
        queues.map(|queue| queue.events.len()).sum()
    }

    /// A request waits for all events so far. Returns the position after them.
    pub(super) fn await_all(&mut self) -> i64 {
        self.awaited = self.next;
        self.next
    }

    /// Whether a request waits for an event of this partition.
    pub fn is_awaited(&self, partition: usize) -> bool {
        self.has_any_before(partition, self.awaited)
    }

    /// Whether an event before the position `end` waits for this partition.
    pub(super) fn has_any_before(&self, partition: usize, end: i64) -> bool {
        let oldest = self.queues[partition].events.front();
        oldest.is_some_and(|(position, _)| *position < end)
    }

    /// The events stay until they are removed.
    pub fn batch(&self, partitions: Range<usize>) -> Batch {
        let most = BATCH_BYTES / FIXED_BYTES + 1;
        let queues = self.queues[partitions].iter();
        let mut oldest = Vec::from_iter(queues.flat_map(|queue| queue.events.iter().take(most)));
        oldest.sort_by_key(|(position, _)| *position);
        let mut batch = Batch::default();
        let mut bytes = 0;
        for (position, event) in oldest {
            batch.events.push(event.clone());
            batch.next = position + 1;
            bytes += size(event);
            if bytes > BATCH_BYTES {
                break;
            }
        }
        batch
    }

    /// Forget the events of these partitions before the position `next`.
    pub(super) fn remove(&mut self, partitions: Range<usize>, next: i64) {
        for queue in &mut self.queues[partitions] {
            while queue.events.front().is_some_and(|(at, _)| *at < next) {
                queue.pop();
            }
            if queue.events.is_empty() {
                queue.events.shrink_to_fit();
            }
        }
    }

    /// All events of a partition, the newest first.
    pub fn newest(&self, partition: usize) -> impl Iterator<Item = &Event> {
        let events = self.queues[partition].events.iter();
        events.rev().map(|(_, event)| event)
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::events::{Action, NewEvent};

    const ACTIONS: [Action; 3] = [Action::TopicDeleted, Action::Rebalanced, Action::Denied];

    fn event(action: Action, number: i64) -> Event {
        Event {
            number,
            ..NewEvent::new(action, "").event
        }
    }

    #[test]
    fn a_flood_pushes_out_only_its_like_and_is_counted() {
        let mut outbox = Outbox::default();
        outbox.push(event(Action::TopicDeleted, 0));
        for number in 1..=50_000 {
            outbox.push(event(Action::Denied, number));
        }
        let kept = QUEUE_BYTES / FIXED_BYTES;
        assert_eq!(outbox.count(0..PARTITIONS), 1 + kept);
        assert_eq!(outbox.dropped, 50_000 - kept as u64);
        assert_eq!(outbox.newest(CHANGES).count(), 1);
        assert_eq!(outbox.newest(ACCESS).next().unwrap().number, 50_000);
    }

    #[test]
    fn only_the_events_before_a_wait_are_awaited() {
        let mut outbox = Outbox::default();
        outbox.push(event(Action::Rebalanced, 0));
        assert!(!outbox.is_awaited(ACTIVITY));
        let end = outbox.await_all();
        outbox.push(event(Action::Rebalanced, 1));
        assert!(outbox.is_awaited(ACTIVITY) && !outbox.is_awaited(CHANGES));
        outbox.remove(0..PARTITIONS, end);
        assert!(!outbox.is_awaited(ACTIVITY));
    }

    #[test]
    fn batches_have_each_event_once_and_in_order() {
        for seed in seeds(10) {
            let mut random = Random(seed);
            let mut outbox = Outbox::default();
            let mut taken = Vec::new();
            let mut take = |outbox: &mut Outbox| {
                let batch = outbox.batch(0..PARTITIONS);
                taken.extend(batch.events.iter().map(|it| it.number));
                outbox.remove(0..PARTITIONS, batch.next);
            };
            for number in 0..5000 {
                outbox.push(event(random.one_of(&ACTIONS), number));
                if random.index(1500) == 0 {
                    take(&mut outbox);
                }
            }
            while outbox.count(0..PARTITIONS) > 0 {
                take(&mut outbox);
            }
            assert!(taken.into_iter().eq(0..5000), "seed {seed}");
        }
    }
}
