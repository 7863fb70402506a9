//! Notices that the first segments of a replica are missing, although nothing has deleted their records.
//!
//! A log without them would start at its first segment. As a leader it would hand that offset to its followers, and they
//! would delete their intact copies. So such a replica gets an empty segment at its start offset, which the scrubber fills
//! from the other replicas. A log without other replicas starts at its first segment, as in Apache Kafka.

use std::collections::HashSet;
use std::path::Path;

use ottla_protocol::ids::TopicPartition;

use super::{LogManager, Opening};
use crate::error::OpenError;
use crate::lock::lock;
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::recovery::files::{CLEANED_SUFFIX, SWAP_SUFFIX};
use crate::segment::{LOG_SUFFIX, create_empty_files, file_name, parse_offset};

impl LogManager {
    /// Name the logs that have other replicas and all their segments on this disk, before they are opened.
    pub fn set_replicated(&self, partitions: HashSet<TopicPartition>) {
        *lock(&self.replicated) = partitions;
    }

    /// Create an empty first segment if both the checkpoint and the leader epochs say that the log in `dir` has records before its first
    /// segment. Apache Kafka leaves a log out of the checkpoint if it starts with a segment, so that alone says nothing.
    pub(super) fn keep_start(
        &self,
        partition: &TopicPartition,
        dir: &Path,
        opening: &Opening,
    ) -> Result<(), OpenError> {
        if !lock(&self.replicated).contains(partition) {
            return Ok(());
        }
        // What cannot be read here is reported when the log is opened.
        let entries = self.fs.list(dir).unwrap_or_default();
        let names = entries.iter().map(|entry| &entry.name);
        // The start completes the replacement of a segment, unless one of its files is still being written.
        let is_unfinished = |base: &str| {
            let mut names = names.clone();
            names.any(|name| name.starts_with(base) && name.ends_with(CLEANED_SUFFIX))
        };
        let bases = names
            .clone()
            .filter_map(|name| match name.strip_suffix(SWAP_SUFFIX) {
                Some(name) => name
                    .strip_suffix(LOG_SUFFIX)
                    .filter(|it| !is_unfinished(it)),
                None => name.strip_suffix(LOG_SUFFIX),
            });
        let bases = bases.filter_map(parse_offset);
        let Some(first) = bases.min().filter(|base| *base > opening.log_start_offset) else {
            return Ok(());
        };
        let epochs = LeaderEpochs::load(&*self.fs, dir).unwrap_or_default();
        let start = epochs.entries().first().map_or(first, |it| it.start_offset);
        // A follower that begins its log again creates an empty segment before it changes the two files.
        let stat = self.fs.stat(&dir.join(file_name(first, LOG_SUFFIX)));
        if start >= first || !stat.is_ok_and(|it| it.is_some_and(|stat| stat.len > 0)) {
            return Ok(());
        }
        let start = start.max(opening.log_start_offset);
        tracing::warn!(%partition, %start, below = %first, "the first segments of the log are missing, although their records were not deleted");
        create_empty_files(&*self.fs, dir, start).map_err(|error| OpenError::Io {
            dir: dir.to_owned(),
            error,
        })
    }
}
