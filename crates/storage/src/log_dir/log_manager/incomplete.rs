//! The list of replicas that are known to lack records, in the file `ottla.incomplete-replicas` of each data directory.
//!
//! A start that finds no log for a replica creates an empty one, which the next start could not tell from a complete one.
//! The file has the format of a checkpoint, with the offset 0 in each line. It is deleted when the list is empty.

use std::collections::BTreeSet;
use std::io;

use ottla_protocol::ids::{Offset, TopicPartition};

use super::{Dir, LogManager};
use crate::checkpoint::Offsets;
use crate::fs::remove_if_exists;

const FILE_NAME: &str = "ottla.incomplete-replicas";

impl LogManager {
    /// The partitions that any data directory lists.
    pub fn incomplete_replicas(&self) -> io::Result<BTreeSet<TopicPartition>> {
        let mut listed = BTreeSet::new();
        for dir in self.online_dirs() {
            listed.extend(dir.log_dir.read_checkpoint(FILE_NAME)?.into_keys());
        }
        Ok(listed)
    }

    /// Replace the list in all data directories that work. It is on disk when this returns, unless it is empty.
    pub fn save_incomplete_replicas(&self, listed: &BTreeSet<TopicPartition>) -> io::Result<()> {
        let lines: Offsets = listed.iter().map(|id| (id.clone(), Offset(0))).collect();
        let save = |dir: &Dir| match lines.is_empty() {
            true => remove_if_exists(&*self.fs, &dir.log_dir.path().join(FILE_NAME)),
            false => dir.log_dir.write_checkpoint(FILE_NAME, &lines),
        };
        // A full disk must not keep the list from the others.
        let saved: Vec<_> = self.online_dirs().map(save).collect();
        saved.into_iter().collect()
    }

    fn online_dirs(&self) -> impl Iterator<Item = &Dir> {
        self.dirs.iter().filter(|dir| dir.failure.error().is_none())
    }
}
