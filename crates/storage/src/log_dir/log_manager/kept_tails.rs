//! Truncations of followers that keep what they remove (`log/kept_tail.rs`).

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{Offset, Timestamp};

use super::{LogManager, PartitionLog};
use crate::error::AppendError;
use crate::log::kept_tail::TailKind;

impl LogManager {
    /// As [`Self::truncate_to`], but the removed batches are first kept in files, whose paths are returned. If they cannot
    /// be kept, the log stays as it is.
    pub fn truncate_and_keep(
        &self,
        log: &Arc<PartitionLog>,
        to: Offset,
        kind: TailKind,
        now: Timestamp,
    ) -> Result<Vec<PathBuf>, AppendError> {
        let mut kept = Vec::new();
        self.truncate(log, |locked| {
            log.may_have_removed_files.store(true, Ordering::Relaxed);
            kept = locked.keep_tail(to, kind)?;
            locked.truncate_to(to, now).map(|()| true)
        })?;
        Ok(kept)
    }

    /// The most serious kind of truncated batches that the directory of a log has.
    pub fn kept_tail(&self, log: &PartitionLog) -> io::Result<Option<TailKind>> {
        let dir = self.dirs[log.dir_index()].path_of(log.topic_partition());
        let entries = self.fs.list(&dir)?;
        Ok(entries
            .iter()
            .filter_map(|it| TailKind::from_name(&it.name))
            .max())
    }
}
