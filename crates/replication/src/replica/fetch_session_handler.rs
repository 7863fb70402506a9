//! The follower's side of a fetch session (KIP-227, `FetchSessionHandler`): the first request lists all partitions, the next
//! ones only what has changed. The leader remembers the rest.

use std::collections::HashMap;

use ottla_partition::fetch_session::{INITIAL_EPOCH, NO_SESSION, next_epoch};
use ottla_partition::follower::LogPosition;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, PartitionIndex, TopicId};
use ottla_protocol::replica_fields::FollowerProgress;

/// Topic id and partition index.
pub(crate) type PartitionKey = (TopicId, PartitionIndex);

/// What the follower wants from a partition: the records after this position, from the leader of this epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchPosition {
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) position: LogPosition,
    pub(crate) progress: FollowerProgress,
}

/// The follower's copy of a fetch session, from which it builds incremental requests.
#[derive(Debug)]
pub(crate) struct FetchSessionHandler {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    /// What the leader knows.
    wanted: HashMap<PartitionKey, FetchPosition>,
}

/// What the next request tells the leader.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SessionChanges {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// Partitions that are new in the session or have changed, in the order of the arguments.
    pub(crate) wanted: Vec<(PartitionKey, FetchPosition)>,
    /// Partitions that are no longer wanted.
    pub(crate) forgotten: Vec<PartitionKey>,
}

impl FetchSessionHandler {
    pub(crate) fn new() -> Self {
        Self {
            id: NO_SESSION,
            epoch: INITIAL_EPOCH,
            wanted: HashMap::new(),
        }
    }

    /// Whether the next request lists all partitions.
    pub(crate) fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    /// What the last request wanted from a partition, directly or by the session.
    pub(crate) fn wanted(&self, partition: &PartitionKey) -> Option<FetchPosition> {
        self.wanted.get(partition).copied()
    }

    /// The next request, after these partitions may have changed: all of them if the session is new. `None` if nothing is
    /// wanted any more; the next session then ends this one.
    pub(crate) fn next(
        &mut self,
        partitions: impl IntoIterator<Item = (PartitionKey, Option<FetchPosition>)>,
    ) -> Option<SessionChanges> {
        if self.is_new() {
            self.wanted.clear();
        }
        let mut changes = SessionChanges {
            id: self.id,
            epoch: self.epoch,
            wanted: Vec::new(),
            forgotten: Vec::new(),
        };
        for (key, wanted) in partitions {
            match wanted {
                Some(wanted) if self.wanted.insert(key, wanted) != Some(wanted) => {
                    changes.wanted.push((key, wanted));
                }
                Some(_) => {}
                None if self.wanted.remove(&key).is_some() => changes.forgotten.push(key),
                None => {}
            }
        }
        if self.wanted.is_empty() {
            self.begin_again();
            return None;
        }
        Some(changes)
    }

    /// Note the answer to the request: the session id, or an error of the whole request.
    pub(crate) fn answered(&mut self, answer: Result<i32, ResponseError>) {
        match answer {
            Err(ResponseError::FetchSessionIdNotFound) | Ok(NO_SESSION) => {
                self.id = NO_SESSION;
                self.begin_again();
            }
            Ok(id) if self.is_new() || id == self.id => {
                self.id = id;
                self.epoch = next_epoch(self.epoch);
            }
            Ok(_) | Err(_) => self.begin_again(),
        }
    }

    /// It is unknown what the leader knows: the next request ends the session and begins another one.
    pub(crate) fn begin_again(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Offset;
    use uuid::Uuid;

    use super::*;

    fn key(index: i32) -> PartitionKey {
        (TopicId(Uuid::from_u128(1)), PartitionIndex(index))
    }

    fn at(end: i64) -> FetchPosition {
        FetchPosition {
            leader_epoch: LeaderEpoch(3),
            progress: FollowerProgress::default(),
            position: LogPosition {
                start: Offset(0),
                end: Offset(end),
                latest_epoch: LeaderEpoch(2),
            },
        }
    }

    fn changes(
        id: i32,
        epoch: i32,
        wanted: &[(i32, i64)],
        forgotten: &[i32],
    ) -> Option<SessionChanges> {
        let wanted = wanted.iter().map(|(index, end)| (key(*index), at(*end)));
        Some(SessionChanges {
            id,
            epoch,
            wanted: wanted.collect(),
            forgotten: forgotten.iter().copied().map(key).collect(),
        })
    }

    #[test]
    fn only_changes_are_sent_until_the_session_is_lost() {
        let mut session = FetchSessionHandler::new();
        let all = [(key(2), Some(at(0))), (key(1), Some(at(5)))];
        assert_eq!(session.next(all), changes(0, 0, &[(2, 0), (1, 5)], &[]));
        session.answered(Ok(77));
        assert_eq!(session.next([]), changes(77, 1, &[], &[]));
        session.answered(Ok(77));
        let changed = [
            (key(1), Some(at(6))),
            (key(2), None),
            (key(3), Some(at(1))),
            (key(4), None),
        ];
        assert_eq!(
            session.next(changed),
            changes(77, 2, &[(1, 6), (3, 1)], &[2])
        );
        assert_eq!(session.wanted(&key(1)), Some(at(6)));
        assert_eq!(session.wanted(&key(2)), None);
        session.answered(Err(ResponseError::FetchSessionIdNotFound));
        assert!(session.is_new());
        assert_eq!(
            session.next([(key(3), Some(at(1)))]),
            changes(0, 0, &[(3, 1)], &[])
        );
    }

    #[test]
    fn a_session_in_doubt_is_replaced() {
        let mut session = FetchSessionHandler::new();
        let all = || [(key(1), Some(at(0)))];
        let full = |id| changes(id, 0, &[(1, 0)], &[]);
        session.next(all());
        session.answered(Ok(5));
        session.begin_again();
        assert_eq!(session.next(all()), full(5), "no answer");
        session.answered(Ok(6));
        session.next([]);
        session.answered(Err(ResponseError::InvalidFetchSessionEpoch));
        assert_eq!(session.next(all()), full(6));
        session.answered(Ok(7));
        session.next([]);
        session.answered(Ok(8));
        assert_eq!(session.next(all()), full(7), "the answer to another one");
    }

    #[test]
    fn without_a_session_all_partitions_are_listed_again() {
        let mut session = FetchSessionHandler::new();
        for _ in 0..2 {
            let all = [(key(1), Some(at(0)))];
            assert_eq!(session.next(all), changes(0, 0, &[(1, 0)], &[]));
            session.answered(Ok(0));
            assert_eq!(session.wanted(&key(1)), Some(at(0)), "for the response");
        }
        session.next([(key(1), Some(at(0)))]);
        session.answered(Ok(9));
        assert_eq!(session.next([(key(1), None)]), None);
        assert!(session.is_new());
    }
}
