//! The last defence against a leader that lacks records: a follower keeps what it has to truncate, unless that cannot have
//! been committed. The broker reports the files until they are deleted.

use std::collections::BTreeMap;
use std::sync::Mutex;

use ottla_protocol::ids::{LeaderEpoch, Offset, TopicPartition};
use ottla_storage::lock::lock;
use ottla_storage::{LogManager, TailKind};

/// The name of a topic, which none can have, whose configs list the partitions with such files.
pub const LISTING: &str = "ottla:truncated";

/// What a follower knows when it is told to truncate its log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Divergence {
    /// The first offset to remove.
    pub(super) from: Offset,
    pub(super) end: Offset,
    /// It may be too low: a follower learns it after the leader, and after a crash it is that of the last checkpoint.
    pub(super) high_watermark: Offset,
    /// The epoch of the last record.
    pub(super) last_epoch: Option<LeaderEpoch>,
    /// The epoch of the present leader.
    pub(super) leader_epoch: LeaderEpoch,
    /// `unclean.leader.election.enable`.
    pub(super) allows_unclean: bool,
    /// The controllers may have taken the leader from a stale ELR (`metadata/image/stale_elr.rs`).
    pub(super) may_be_stale: bool,
}

impl Divergence {
    /// Why the records have to be kept, if they do.
    ///
    /// A leader that has directly followed the one that wrote them was in the ISR, so it has all that was committed. After
    /// any other sequence of elections, the follower does not know how the leader was chosen.
    pub(super) fn tail_kind(self) -> Option<TailKind> {
        let is_direct = (self.last_epoch).is_some_and(|it| self.leader_epoch.0 - it.0 <= 1);
        if self.from >= self.end {
            None
        } else if self.from < self.high_watermark {
            Some(TailKind::Committed)
        } else {
            (!is_direct || self.allows_unclean || self.may_be_stale).then_some(TailKind::Doubtful)
        }
    }
}

/// The partitions whose directories have such files.
#[derive(Debug, Default)]
pub(super) struct KeptTails(Mutex<BTreeMap<TopicPartition, TailKind>>);

impl KeptTails {
    /// Look for kept records in the directories of all replicas.
    pub(super) fn find(&self, logs: &LogManager) {
        for log in logs.list() {
            self.look_at(logs, log.topic_partition());
        }
    }

    /// Forget the files that were deleted.
    pub(super) fn check(&self, logs: &LogManager) {
        for (partition, _) in self.list() {
            self.look_at(logs, &partition);
        }
    }

    pub(super) fn look_at(&self, logs: &LogManager, partition: &TopicPartition) {
        let found = logs.get(partition).map(|log| logs.kept_tail(&log));
        // A directory that cannot be listed keeps what is known of it.
        if let Ok(kind) = found.transpose() {
            self.set(partition, kind.flatten());
        }
    }

    fn set(&self, partition: &TopicPartition, kind: Option<TailKind>) {
        match kind {
            Some(kind) => lock(&self.0).insert(partition.clone(), kind),
            None => lock(&self.0).remove(partition),
        };
    }

    pub(super) fn list(&self) -> Vec<(TopicPartition, TailKind)> {
        lock(&self.0).clone().into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tail_of_a_leader_that_was_followed_by_one_in_sync_is_dropped() {
        use TailKind::{Committed, Doubtful};
        for (from, leader_epoch, allows_unclean, expected) in [
            (7, 4, false, None),
            (7, 5, false, Some(Doubtful)),
            (7, 4, true, Some(Doubtful)),
            (6, 4, false, Some(Committed)),
            (10, 9, true, None),
        ] {
            let divergence = Divergence {
                from: Offset(from),
                end: Offset(10),
                high_watermark: Offset(7),
                last_epoch: Some(LeaderEpoch(3)),
                leader_epoch: LeaderEpoch(leader_epoch),
                allows_unclean,
                may_be_stale: false,
            };
            assert_eq!(divergence.tail_kind(), expected, "{divergence:?}");
            let stale = Divergence {
                may_be_stale: true,
                ..divergence
            };
            assert_eq!(stale.tail_kind().is_some(), from < 10, "{stale:?}");
        }
    }
}
