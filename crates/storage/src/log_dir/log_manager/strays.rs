//! Strays: the directories of logs that were renamed with the suffix `-stray`, because no partition uses them. Retention
//! does not apply to them, so they take their space until somebody deletes them.

use std::path::PathBuf;

use ottla_protocol::ids::{PartitionIndex, Timestamp, TopicId};

use super::{LogManager, PendingDelete};
use crate::checkpoint::partition_metadata;
use crate::fs::size_of_dir;
use crate::lock::lock;
use crate::log::dir_name::{index_of_stray, is_stray};

/// The directory of a stray.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stray {
    pub path: PathBuf,
    /// The topic that it has belonged to, if it says so.
    pub topic_id: Option<TopicId>,
    /// The size of its files.
    pub bytes: u64,
}

impl Stray {
    /// The index of the partition that it has belonged to, according to its name.
    pub fn partition_index(&self) -> Option<PartitionIndex> {
        index_of_stray(self.path.file_name()?.to_str()?)
    }
}

impl LogManager {
    /// The strays in the data directories that work, except those that are being deleted.
    pub fn strays(&self) -> Vec<Stray> {
        let mut paths = Vec::new();
        for dir in self.online_dirs().map(|dir| &dir.log_dir) {
            let entries = dir.subdirs().unwrap_or_default().into_iter();
            let strays = entries.filter(|entry| is_stray(&entry.name));
            paths.extend(strays.map(|entry| dir.path().join(entry.name)));
        }
        paths.sort();
        for deleted in lock(&self.pending_deletes).iter() {
            if let Ok(position) = paths.binary_search(&deleted.path) {
                paths.remove(position);
            }
        }
        let stray = |path: PathBuf| Stray {
            topic_id: partition_metadata::read(&*self.fs, &path).ok().flatten(),
            bytes: size_of_dir(&*self.fs, &path),
            path,
        };
        paths.into_iter().map(stray).collect()
    }

    /// Have the next [`Self::housekeeping`] delete a stray.
    pub fn delete_stray(&self, stray: Stray, now: Timestamp) {
        lock(&self.pending_deletes).push(PendingDelete {
            path: stray.path,
            due: now,
        });
    }
}
