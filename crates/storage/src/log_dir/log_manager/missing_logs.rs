//! Notices that the whole directory of a log is missing. The checkpoints of the data directory still say that it had records.
//!
//! They also say that of a log that was deleted or moved since they were written. Such a log leaves a renamed directory for a
//! while, so a log counts as missing only if there is no such directory either.

use std::collections::HashSet;
use std::io;
use std::path::Path;

use ottla_protocol::ids::{Offset, PartitionIndex, TopicPartition};

use super::LogManager;
use crate::checkpoint::Offsets;
use crate::fs::Fs;
use crate::lock::lock;
use crate::log_dir::DirName;

/// The name of a renamed directory has at least this much of a long topic name.
const KEPT_OF_TOPIC: usize = 190;

/// The partitions that have a directory, also one that was renamed as deleted, as a stray or as a future log.
pub(crate) struct PartitionDirs(HashSet<(String, PartitionIndex)>);

impl PartitionDirs {
    pub(crate) fn list<'a>(
        fs: &dyn Fs,
        data_dirs: impl IntoIterator<Item = &'a Path>,
    ) -> io::Result<Self> {
        let mut found = HashSet::new();
        for dir in data_dirs {
            let entries = fs.list(dir)?;
            let partitions = entries.iter().filter_map(|entry| partition_of(&entry.name));
            found.extend(partitions.map(|partition| key(&partition)));
        }
        Ok(Self(found))
    }

    pub(crate) fn contains(&self, partition: &TopicPartition) -> bool {
        self.0.contains(&key(partition))
    }
}

fn key(partition: &TopicPartition) -> (String, PartitionIndex) {
    let topic = partition.topic.chars().take(KEPT_OF_TOPIC).collect();
    (topic, partition.partition)
}

fn partition_of(dir_name: &str) -> Option<TopicPartition> {
    let log = |name| match DirName::parse(name) {
        DirName::Log(partition) => Some(partition),
        DirName::Deleted | DirName::Other => None,
    };
    log(dir_name).or_else(|| log(dir_name.rsplit_once('.')?.0))
}

/// The recovery points of the logs that had records on disk, according to the two checkpoints.
pub(crate) fn with_records<'a>(
    recovery_points: &'a Offsets,
    starts: &'a Offsets,
) -> impl Iterator<Item = (&'a TopicPartition, &'a Offset)> {
    let start_of = |partition| starts.get(partition).copied().unwrap_or(Offset(0));
    (recovery_points.iter()).filter(move |(partition, point)| **point > start_of(*partition))
}

impl LogManager {
    /// Report lost records for each log that had records on disk, has no directory now, and for which `is_expected` returns
    /// true. Call this before the first [`Self::create`], which removes the evidence. While a data directory has failed,
    /// nothing is reported, because the log may be there.
    pub fn note_missing_logs(
        &self,
        is_expected: &dyn Fn(&TopicPartition) -> bool,
    ) -> io::Result<()> {
        if self.dirs.iter().any(|dir| dir.failure.error().is_some()) {
            return Ok(());
        }
        let mut missing = Vec::new();
        for (index, dir) in self.dirs.iter().enumerate() {
            let checkpoints = lock(&dir.checkpoints);
            let unfound = with_records(&checkpoints.recovery_points, &checkpoints.starts)
                .filter(|(partition, _)| !checkpoints.unopened.contains(partition));
            missing.extend(unfound.map(|(partition, point)| (index, partition.clone(), *point)));
        }
        missing.retain(|(_, partition, _)| is_expected(partition));
        if missing.is_empty() {
            return Ok(());
        }
        let present = PartitionDirs::list(&*self.fs, self.dirs().map(|dir| dir.path()))?;
        missing.retain(|(_, partition, _)| !present.contains(partition));
        let mut outcome = Ok(());
        for (dir, partition, durable) in missing {
            tracing::error!(%partition, %durable, "the directory of the log is missing, although it had records on disk: acknowledged records are lost");
            let reason =
                format!("{partition} was on disk up to offset {durable}, but has no directory");
            outcome = outcome.and(self.note_lost_records(dir, &reason));
        }
        outcome
    }
}
