//! Keeps the log of a removed replica as a stray, and reads where such a log ends.
//!
//! The stray gets the file `ottla.high-watermark`, in the format of Kafka's offset checkpoints and with one entry. It says
//! which of the records are known to be committed, after the checkpoint of the data directory has forgotten the replica.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::{LeaderEpoch, Offset, TopicPartition};

use super::LogManager;
use crate::checkpoint::{Offsets, partition_metadata, read_offsets, write_offsets};
use crate::fs::{OpenMode, remove_if_exists};
use crate::lock::order::Rank;
use crate::lock::{lock, unpoisoned};
use crate::log::kept_tail::TailKind;
use crate::log::recovery::files::is_of_a_log;
use crate::log_dir::STRAY_SUFFIX;
use crate::own_files::HIGH_WATERMARK;
use crate::segment::batch_scan::BatchScan;
use crate::segment::{LOG_SUFFIX, parse_offset};

/// The records in a stray.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StrayRecords {
    /// The leader epoch of the last batch and the log end offset; `None` if the log is empty.
    pub end: Option<(LeaderEpoch, Offset)>,
    /// The most serious kind of records that truncations have kept in files.
    pub truncated: Option<TailKind>,
}

impl LogManager {
    /// As [`Self::delete`], but the directory becomes a stray. Returns its path, and the high watermark that it records:
    /// the given one, or else the checkpointed one. `None` if there is no such log.
    pub fn keep_removed(
        &self,
        partition: &TopicPartition,
        high_watermark: Option<Offset>,
    ) -> io::Result<Option<(PathBuf, Option<Offset>)>> {
        let rename = |dir: usize| {
            let noted = self.note_high_watermark(partition, dir, high_watermark);
            let path = self.rename_dir(partition, dir, STRAY_SUFFIX)?;
            io::Result::Ok(path.map(|path| (path, noted)))
        };
        let (dir, kept) = if let Some(found) = self.unopened.take(partition) {
            self.end_move_of(partition);
            let path = self.dirs[found.dir].path_of(partition);
            if let Err(error) = self.journals[found.dir].replay_for(partition, &path) {
                tracing::warn!(%partition, %error, "cannot replay the journal for a removed replica");
            }
            lock(&self.dirs[found.dir].checkpoints)
                .unopened
                .remove(partition);
            (found.dir, rename(found.dir)?)
        } else {
            let Some(removed) = self.get(partition) else {
                return Ok(None);
            };
            // The journal does not restore the records of a stray.
            if let Err(error) = removed.flush() {
                tracing::warn!(%partition, %error, "cannot flush the log of a removed replica");
            }
            unpoisoned(self.logs.write()).remove(partition);
            self.end_move_of(partition);
            let _names = removed.hold_names();
            let _no_flush = Rank::Flush.lock(&removed.flushing);
            let mut log = removed.lock();
            let kept = rename(removed.dir_index())?;
            if let Some((path, _)) = &kept {
                log.set_dir(path);
            }
            log.retire();
            (removed.dir_index(), kept)
        };
        self.sync_data_dir(dir).map(|()| kept)
    }

    /// Write the high watermark into the directory of a log that becomes a stray, and return it. A failure must not keep
    /// the log from being renamed, because the disk may be full.
    pub(super) fn note_high_watermark(
        &self,
        partition: &TopicPartition,
        dir: usize,
        known: Option<Offset>,
    ) -> Option<Offset> {
        let offset = known.or_else(|| self.dirs[dir].checkpointed_high_watermark(partition))?;
        let path = self.dirs[dir].path_of(partition);
        let entry = Offsets::from([(partition.clone(), offset)]);
        if let Err(error) = write_offsets(&*self.fs, &path, HIGH_WATERMARK, &entry) {
            tracing::warn!(%partition, %error, "cannot save the high watermark of a stray");
        }
        Some(offset)
    }

    /// The partition and the high watermark that a stray records, if it does.
    pub fn stray_high_watermark(&self, stray: &Path) -> Option<(TopicPartition, Offset)> {
        let entry = read_offsets(&*self.fs, stray, HIGH_WATERMARK);
        entry.ok()?.pop_first()
    }

    /// Read what a stray has. This reads the batch headers of its last segment.
    pub fn stray_records(&self, stray: &Path) -> io::Result<StrayRecords> {
        let entries = self.fs.list(stray)?;
        let truncated = entries
            .iter()
            .filter_map(|it| TailKind::from_name(&it.name))
            .max();
        let mut segments = Vec::new();
        for entry in &entries {
            if let Some(base) = entry.name.strip_suffix(LOG_SUFFIX).and_then(parse_offset) {
                segments.push((base, stray.join(&entry.name)));
            }
        }
        segments.sort();
        let mut end = None;
        while let Some((base, path)) = segments.pop().filter(|_| end.is_none()) {
            let file = self.fs.open(&path, OpenMode::Read)?;
            let mut scan = BatchScan::headers(&*file, 0, file.len()?).not_below(base);
            while let Some(batch) = scan.next()? {
                end = Some((batch.header.leader_epoch(), batch.header.next_offset()));
            }
        }
        Ok(StrayRecords { end, truncated })
    }

    /// Delete the segments of a stray. The files that truncations have kept stay.
    pub fn delete_stray_segments(&self, stray: &Path) -> io::Result<()> {
        for entry in self.fs.list(stray)? {
            if is_of_a_log(&entry.name) && entry.name != partition_metadata::FILE_NAME {
                remove_if_exists(&*self.fs, &stray.join(&entry.name))?;
            }
        }
        Ok(())
    }
}
