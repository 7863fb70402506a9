//! The requests of one group for one coordinator, and which of them go into the next call.

use std::collections::{HashSet, VecDeque};
use std::mem::discriminant;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use tokio::sync::oneshot;

use crate::share::message::{ShareRequest, ShareResponse};

/// The most calls in flight. With several, the members of a group seldom wait for each other's writes.
const MAX_CALLS: usize = 8;
/// The most partitions in a call.
const MAX_PARTITIONS: usize = 256;
/// A call takes no further partition once it has this many state batches, of about 20 bytes each.
const MAX_STATE_BATCHES: usize = 16_384;

/// A request for one partition.
pub(super) struct Asked {
    pub(super) partition: (TopicId, i32),
    pub(super) request: ShareRequest,
    pub(super) reply: oneshot::Sender<Result<ShareResponse, ResponseError>>,
}

#[derive(Default)]
pub(super) struct Queue {
    waiting: VecDeque<Asked>,
    calls: usize,
    /// The partitions in these calls.
    in_flight: HashSet<(TopicId, i32)>,
}

impl Queue {
    pub(super) fn push(&mut self, asked: Asked) {
        self.waiting.push_back(asked);
    }

    /// Requests of one kind, for different partitions. No request overtakes an earlier one for its partition.
    /// [`Self::answered`] must follow.
    pub(super) fn next_call(&mut self) -> Option<Vec<Asked>> {
        if self.calls == MAX_CALLS {
            return None;
        }
        let mut call = Vec::<Asked>::new();
        let mut state_batches = 0;
        let mut skipped = Vec::new();
        let mut held_back = HashSet::new();
        while call.len() < MAX_PARTITIONS
            && state_batches < MAX_STATE_BATCHES
            && let Some(asked) = self.waiting.pop_front()
        {
            // Nobody waits for it, and it could pile up while the coordinator hangs.
            if asked.reply.is_closed() {
                continue;
            }
            let kind = discriminant(&asked.request);
            let fits = (call.first()).is_none_or(|first| discriminant(&first.request) == kind);
            if fits
                && !held_back.contains(&asked.partition)
                && self.in_flight.insert(asked.partition)
            {
                if let ShareRequest::Write(_, update) = &asked.request {
                    state_batches += update.batches.len();
                }
                call.push(asked);
            } else {
                held_back.insert(asked.partition);
                skipped.push(asked);
            }
        }
        for asked in skipped.into_iter().rev() {
            self.waiting.push_front(asked);
        }
        if call.is_empty() {
            return None;
        }
        self.calls += 1;
        Some(call)
    }

    pub(super) fn answered(&mut self, call: &[Asked]) {
        self.calls -= 1;
        for asked in call {
            self.in_flight.remove(&asked.partition);
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.calls == 0 && self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share::message::SharePartitionKey;

    const READ: fn(SharePartitionKey) -> ShareRequest = |key| ShareRequest::Read(key, 0);
    const DELETE: fn(SharePartitionKey) -> ShareRequest = |key| ShareRequest::Delete(key, 0);

    /// The request counts as given up when the result is dropped.
    fn push(
        queue: &mut Queue,
        partition: i32,
        request: fn(SharePartitionKey) -> ShareRequest,
    ) -> oneshot::Receiver<Result<ShareResponse, ResponseError>> {
        let (reply, response) = oneshot::channel();
        let key = SharePartitionKey {
            group: "g".into(),
            topic_id: TopicId::ZERO,
            partition,
        };
        queue.push(Asked {
            partition: (key.topic_id, partition),
            request: request(key),
            reply,
        });
        response
    }

    fn partitions(call: &[Asked]) -> Vec<i32> {
        call.iter().map(|asked| asked.partition.1).collect()
    }

    #[test]
    fn requests_that_wait_together_share_calls_of_limited_size() {
        let mut queue = Queue::default();
        let _waiting = Vec::from_iter((0..3000).map(|index| push(&mut queue, index, READ)));
        let calls = Vec::from_iter(std::iter::from_fn(|| queue.next_call()));
        let sizes = Vec::from_iter(calls.iter().map(Vec::len));
        assert_eq!(sizes, [MAX_PARTITIONS; MAX_CALLS]);
        calls.iter().for_each(|call| queue.answered(call));
        let rest = Vec::from_iter(std::iter::from_fn(|| queue.next_call()));
        assert_eq!(rest.iter().flatten().count(), 3000 - 2048);
        rest.iter().for_each(|call| queue.answered(call));
        assert!(queue.is_idle());
    }

    #[test]
    fn the_requests_for_a_partition_keep_their_order() {
        let mut queue = Queue::default();
        let _waiting = [(0, READ), (1, DELETE), (1, READ), (0, READ), (2, READ)]
            .map(|(index, request)| push(&mut queue, index, request));
        let reads = queue.next_call().unwrap();
        let deletions = queue.next_call().unwrap();
        assert_eq!(partitions(&reads), [0, 2]);
        assert!(matches!(&deletions[..], [it] if matches!(it.request, ShareRequest::Delete(..))));
        assert!(queue.next_call().is_none());
        queue.answered(&deletions);
        assert_eq!(partitions(&queue.next_call().unwrap()), [1]);
        queue.answered(&reads);
        assert_eq!(partitions(&queue.next_call().unwrap()), [0]);
    }

    #[test]
    fn a_request_that_was_given_up_is_not_sent() {
        let mut queue = Queue::default();
        drop(push(&mut queue, 0, DELETE));
        assert!(queue.next_call().is_none() && queue.is_idle());
    }
}
