//! The data directories that were chosen for logs which do not exist yet (`LogManager.preferredLogDirs`). A
//! reassignment names the directory before the broker gets the replica, so that it is not copied twice. A restart
//! forgets them.

use std::collections::BTreeMap;
use std::sync::Mutex;

use ottla_protocol::ids::TopicPartition;

use super::LogManager;
use crate::lock::lock;

/// Maximum number of choices. The logs of others may never be created, so a new choice displaces one of them.
const MAX_CHOICES: usize = 10_000;

/// The index of the data directory for each partition.
#[derive(Default)]
pub(super) struct PreferredDirs(Mutex<BTreeMap<TopicPartition, usize>>);

impl PreferredDirs {
    fn set(&self, partition: &TopicPartition, dir: usize) {
        let mut dirs = lock(&self.0);
        if dirs.len() >= MAX_CHOICES && !dirs.contains_key(partition) {
            dirs.pop_first();
        }
        dirs.insert(partition.clone(), dir);
    }

    /// The choice for a log that is being created. It counts only once.
    pub(super) fn take(&self, partition: &TopicPartition) -> Option<usize> {
        lock(&self.0).remove(partition)
    }
}

impl LogManager {
    /// Create the log of a partition in this data directory, unless that has failed or is cordoned by then. Has no effect
    /// if the log exists.
    pub fn prefer_dir(&self, partition: &TopicPartition, dir: usize) {
        if self.get(partition).is_none() && self.unopened.get(partition).is_none() {
            self.preferred_dirs.set(partition, dir);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::PartitionIndex;

    use super::*;

    #[test]
    fn the_latest_choice_counts_once_and_their_number_is_limited() {
        let partition = |index| TopicPartition {
            topic: "t".to_owned(),
            partition: PartitionIndex(index),
        };
        let dirs = PreferredDirs::default();
        (0..20_000).for_each(|index| dirs.set(&partition(index), 0));
        dirs.set(&partition(19_999), 1);
        assert_eq!(lock(&dirs.0).len(), MAX_CHOICES);
        assert_eq!(dirs.take(&partition(19_999)), Some(1));
        assert_eq!(dirs.take(&partition(19_999)), None);
    }
}
