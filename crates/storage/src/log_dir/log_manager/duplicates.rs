//! Detects partitions with several log directories.
//!
//! A partition can have a log in two data directories if one of them was offline while the topic was deleted and
//! created again. The old log is then a stray, which its topic id shows. If both logs belong to the topic, the broker
//! does not start, as in Apache Kafka, unless it knows that one has replaced the other while a disk was away. If the broker
//! was killed at the end of a move between two data directories, the old log is deleted.

use std::io;

use ottla_protocol::ids::{Timestamp, TopicPartition};

use super::load::{Decide, has_no_files};
use super::{Disposition, LogManager};
use crate::checkpoint::partition_metadata;
use crate::error::OpenError;
use crate::lock::lock;
use crate::log::recovery::files::check_present;
use crate::log_dir::STRAY_SUFFIX;

impl LogManager {
    /// If a partition has several logs, keep the one that `decide` would open and rename the others as strays. Must be
    /// called before [`Self::load`]. `is_replaced` gets a partition and two data directories, and says whether the log in
    /// the second has taken the place of that in the first, which is then a stray.
    ///
    /// # Errors
    /// Two logs of a partition belong to its current topic.
    pub fn resolve_duplicates(
        &self,
        decide: &Decide<'_>,
        is_replaced: &dyn Fn(&TopicPartition, usize, usize) -> bool,
    ) -> io::Result<()> {
        let duplicates = std::mem::take(&mut *lock(&self.duplicates));
        for (partition, other) in duplicates {
            let Some(first) = self.unopened.get(&partition) else {
                continue;
            };
            if super::future_log::has_moved_from(
                &*self.fs,
                &partition,
                &self.dirs[first.dir].path_of(&partition),
            )? {
                self.unopened.replace(&partition, other);
                self.delete_moved(&partition, first.dir)?;
                continue;
            }
            if super::future_log::has_moved_from(
                &*self.fs,
                &partition,
                &self.dirs[other.dir].path_of(&partition),
            )? {
                self.delete_moved(&partition, other.dir)?;
                continue;
            }
            let stray = match (
                self.belongs_to_topic(&partition, first.dir, decide)?,
                self.belongs_to_topic(&partition, other.dir, decide)?,
            ) {
                (true, true) if is_replaced(&partition, other.dir, first.dir) => other,
                (true, true) if !is_replaced(&partition, first.dir, other.dir) => {
                    let [one, two] =
                        [first, other].map(|found| self.dirs[found.dir].path_of(&partition));
                    let what = format!(
                        "duplicate log directories found for partition {partition}: {} and {}; remove the one that is out of date",
                        one.display(),
                        two.display()
                    );
                    return Err(io::Error::new(io::ErrorKind::InvalidData, what));
                }
                (_, true) => {
                    self.unopened.replace(&partition, other);
                    first
                }
                (_, false) => other,
            };
            lock(&self.dirs[stray.dir].checkpoints)
                .unopened
                .remove(&partition);
            let renamed = self.rename_dir(&partition, stray.dir, STRAY_SUFFIX)?;
            self.sync_data_dir(stray.dir)?;
            if let Some(to) = renamed {
                tracing::warn!(%partition, dir = %to.display(), "found a second log of the partition, which is out of date: renamed as a stray");
            }
        }
        Ok(())
    }

    /// Delete the directory from which a log was moved.
    fn delete_moved(&self, partition: &TopicPartition, dir: usize) -> io::Result<()> {
        lock(&self.dirs[dir].checkpoints).unopened.remove(partition);
        self.schedule_delete(partition, dir, Timestamp(0))?;
        self.sync_data_dir(dir)
    }

    /// Whether the log in the data directory belongs to the partition's current topic. A log whose topic id cannot be
    /// parsed counts as belonging to it.
    fn belongs_to_topic(
        &self,
        partition: &TopicPartition,
        dir: usize,
        decide: &Decide<'_>,
    ) -> io::Result<bool> {
        let fs = &*self.fs;
        let path = self.dirs[dir].path_of(partition);
        let id = match partition_metadata::read(fs, &path) {
            Ok(id) => id,
            Err(OpenError::Io { error, .. }) => {
                return Err(self.dirs[dir].failure.report_error(error));
            }
            Err(_) => return Ok(true),
        };
        let flushed = self.dirs[dir].recovery_point_of(partition);
        // If the directory of a deleted log could not be renamed, it is still there, but empty.
        if id.is_none() && check_present(fs, &path, flushed).is_ok() && has_no_files(fs, &path)? {
            return Ok(false);
        }
        Ok(matches!(decide(partition, id), Disposition::Open(..)))
    }

    /// Return an error if a log that was found in a data directory no longer exists.
    pub(super) fn check_present(
        &self,
        partition: &TopicPartition,
        dir: usize,
    ) -> Result<(), OpenError> {
        let fs = &*self.fs;
        let path = self.dirs[dir].path_of(partition);
        if partition_metadata::read(fs, &path)?.is_some() {
            return Ok(());
        }
        check_present(fs, &path, self.dirs[dir].recovery_point_of(partition))
            .map_err(|error| OpenError::Io { dir: path, error })
    }
}
