//! Notices that the whole directory of a log is missing. The checkpoints of the data directory still say that it had records.
//!
//! They may also say that of a log that was deleted since they were written. Such a log leaves a renamed directory, which is
//! removed only after its recovery point. So a log counts as missing only if there is no such directory either.

use std::collections::HashSet;
use std::io;

use ottla_protocol::ids::{Offset, TopicPartition};

use super::LogManager;
use crate::checkpoint::{Offsets, RECOVERY_POINT_FILE};
use crate::lock::lock;
use crate::log::dir_name::{DELETE_SUFFIX, DirName, FUTURE_SUFFIX, STRAY_SUFFIX};

/// The name of a renamed directory has at least this much of a long topic name.
const KEPT_OF_TOPIC: usize = 190;

/// A log that had records on disk, and has no directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingLog {
    /// Its partition.
    pub partition: TopicPartition,
    /// Index of the data directory that had it.
    pub dir: usize,
    /// Its checkpointed recovery point.
    pub durable: Offset,
}

/// The partitions that have a directory, also one that was renamed as deleted, as a stray or as a future log.
#[derive(Default)]
pub(crate) struct PartitionDirs {
    logs: HashSet<TopicPartition>,
    /// With shortened topic names.
    renamed: HashSet<TopicPartition>,
}

impl PartitionDirs {
    /// Add an entry of a data directory.
    pub(crate) fn add(&mut self, name: &str) {
        let log = |name| match DirName::parse(name) {
            DirName::Log(partition) => Some(partition),
            DirName::Deleted | DirName::Other => None,
        };
        let suffixes = [DELETE_SUFFIX, STRAY_SUFFIX, FUTURE_SUFFIX];
        if suffixes.iter().any(|suffix| name.ends_with(suffix)) {
            let partition = name.rsplit_once('.').and_then(|(before, _)| log(before));
            self.renamed.extend(partition.as_ref().map(shortened));
        } else {
            self.logs.extend(log(name));
        }
    }

    pub(crate) fn contains(&self, partition: &TopicPartition) -> bool {
        self.logs.contains(partition) || self.renamed.contains(&shortened(partition))
    }
}

fn shortened(of: &TopicPartition) -> TopicPartition {
    TopicPartition {
        topic: of.topic.chars().take(KEPT_OF_TOPIC).collect(),
        partition: of.partition,
    }
}

/// Whether a log with this recovery point had records on disk.
pub(crate) fn had_records(partition: &TopicPartition, point: Offset, starts: &Offsets) -> bool {
    point > starts.get(partition).copied().unwrap_or(Offset(0))
}

impl LogManager {
    /// The logs that had records on disk, and are in no data directory now. Call this before the first [`Self::create`], which
    /// removes the evidence. While a data directory has failed, there are none, because they may be in it.
    pub fn missing_logs(&self) -> io::Result<Vec<MissingLog>> {
        let mut missing = Vec::new();
        for (index, dir) in self.dirs.iter().enumerate() {
            if dir.failure.error().is_some() {
                return Ok(Vec::new());
            }
            let checkpoints = lock(&dir.checkpoints);
            for (partition, point) in &checkpoints.recovery_points {
                if !checkpoints.unopened.contains(partition)
                    && had_records(partition, *point, &checkpoints.starts)
                {
                    missing.push(MissingLog {
                        partition: partition.clone(),
                        dir: index,
                        durable: *point,
                    });
                }
            }
        }
        if !missing.is_empty() {
            let mut present = PartitionDirs::default();
            for dir in self.dirs() {
                let entries = self.fs.list(dir.path())?;
                entries.iter().for_each(|entry| present.add(&entry.name));
            }
            missing.retain(|log| !present.contains(&log.partition));
        }
        Ok(missing)
    }

    /// Remove the recovery points of deleted logs from the checkpoints, so that their directories can go. A directory is
    /// removed even if this fails, because that may be what makes room on a full disk.
    pub(super) fn forget_deleted_logs(&self) {
        let _no_new_log = lock(&self.creating);
        for dir in self.dirs.iter().filter(|dir| dir.failure.error().is_none()) {
            let mut checkpoints = lock(&dir.checkpoints);
            let mut kept = checkpoints.recovery_points.clone();
            kept.retain(|log, _| checkpoints.unopened.contains(log) || self.get(log).is_some());
            if kept.len() < checkpoints.recovery_points.len() {
                match dir.log_dir.write_checkpoint(RECOVERY_POINT_FILE, &kept) {
                    Ok(()) => checkpoints.recovery_points = kept,
                    Err(error) => drop(dir.failure.report_error(error)),
                }
            }
        }
    }
}
