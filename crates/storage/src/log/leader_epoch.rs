//! The start offset of each leader epoch (`LeaderEpochFileCache.java`), stored in `leader-epoch-checkpoint`:
//!
//! ```text
//! 0                      version
//! 2                      number of following lines
//! 0 0                    epoch, start offset
//! 3 1042
//! ```
//!
//! Epochs and start offsets are both ascending.
//!
//! One wrong bit would make followers truncate committed records, and hide remote segments. The format has no room for a
//! checksum, so the CRC-32C of the file is in its extended attribute `user.ottla.crc`. Apache Kafka replaces the file, and
//! the attribute with it. A file without one is taken as it is.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::record::batch::crc32c;

use crate::checkpoint::{CheckpointError, format_checkpoint, parse_checkpoint};
use crate::fs::{File, Fs, OpenMode, read_small, temporary, write_all_at};

/// File name in the log's directory.
pub const FILE_NAME: &str = "leader-epoch-checkpoint";
/// Larger files are rejected. This is enough for 1.6 million leader changes.
const MAX_FILE: usize = 64 << 20;
const CRC_ATTRIBUTE: &str = "user.ottla.crc";

/// The first offset of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// Offset of the first record in this epoch.
    pub start_offset: Offset,
}

/// The leader epochs of one log, ascending.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochs {
    entries: Vec<EpochEntry>,
}

impl LeaderEpochs {
    /// Read the checkpoint of the log in `dir`. The result is empty if the file does not exist. A corrupt file is an
    /// error of kind `InvalidData`; the caller then rebuilds the epochs from the batches.
    pub(crate) fn load(fs: &dyn Fs, dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        let Some(bytes) = read_small(fs, &path, MAX_FILE)? else {
            return Ok(Self::default());
        };
        let mut crc = [0; 4];
        let found = (fs.open(&path, OpenMode::Read)?).read_attribute(CRC_ATTRIBUTE, &mut crc);
        if found.is_ok() && crc != crc32c(&bytes).to_be_bytes() {
            let what = format!("{} has a wrong checksum", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        Self::parse(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Replace the checkpoint of the log in `dir` atomically, and sync it.
    pub(crate) fn save(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        self.write_temporary(fs, dir)?.sync_data()?;
        Self::rename_temporary(fs, dir)?;
        fs.sync_dir(dir)
    }

    /// Write the checkpoint to a temporary file, without a sync. Once that is on disk, [`Self::rename_temporary`] renames
    /// it.
    pub(crate) fn write_temporary(&self, fs: &dyn Fs, dir: &Path) -> io::Result<Arc<dyn File>> {
        let file = fs.open(&temporary(&dir.join(FILE_NAME)), OpenMode::Truncate)?;
        let bytes = self.format();
        write_all_at(&*file, &[&bytes], 0)?;
        // Not every file system has extended attributes.
        let _optional = file.write_attribute(CRC_ATTRIBUTE, &crc32c(&bytes).to_be_bytes());
        Ok(file)
    }

    /// Rename the file of [`Self::write_temporary`] to its final name. The caller syncs the directory.
    pub(crate) fn rename_temporary(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        let path = dir.join(FILE_NAME);
        fs.rename(&temporary(&path), &path)
    }

    /// The content of the file.
    pub(crate) fn format(&self) -> Vec<u8> {
        let entries = self.entries.iter();
        format_checkpoint(entries.map(|entry| format!("{} {}", entry.epoch, entry.start_offset)))
    }

    /// Parse a checkpoint file.
    pub fn parse(bytes: &[u8]) -> Result<Self, CheckpointError> {
        let mut epochs = Self::default();
        for line in parse_checkpoint(bytes)? {
            let (epoch, start) = line.text.split_once(' ').ok_or_else(|| line.broken())?;
            let epoch: i32 = epoch.parse().map_err(|_| line.broken())?;
            let start: i64 = start.trim_end().parse().map_err(|_| line.broken())?;
            if epoch < 0 || start < 0 {
                return Err(line.broken());
            }
            epochs.assign(LeaderEpoch(epoch), Offset(start));
        }
        Ok(epochs)
    }

    /// All epochs, ascending.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// The latest epoch.
    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// Add `epoch` with a record at offset `start`. Contradicting entries are removed: epochs at or above `epoch`, and
    /// those that start at or above `start`. True if the entries have changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        let known = self
            .latest()
            .is_some_and(|last| last.epoch == epoch && start >= last.start_offset);
        if known || epoch.0 < 0 {
            return false;
        }
        while self
            .latest()
            .is_some_and(|last| last.epoch >= epoch || last.start_offset >= start)
        {
            self.entries.pop();
        }
        self.entries.push(EpochEntry {
            epoch,
            start_offset: start,
        });
        true
    }

    /// Make the entries agree with a batch of `epoch` from offset `base` to `last`, in a log that starts at `log_start`.
    /// Recovery passes the batches in order, up to the end of the log. True if the entries have changed.
    ///
    /// The file may be older than a truncation, and name epochs whose records were replaced since. The batches are right:
    /// an entry that contradicts one is removed with all later ones, which the following batches bring back.
    pub(crate) fn recover(
        &mut self,
        epoch: LeaderEpoch,
        base: Offset,
        last: Offset,
        log_start: Offset,
    ) -> bool {
        // The epochs of deleted records were removed on purpose.
        let is_deleted = last < log_start && self.latest().is_some_and(|it| it.epoch >= epoch);
        let agrees = |offset| self.epoch_at(offset) == Some(epoch);
        // The first entry starts within the batch if the log does.
        let starts_well = agrees(base) || self.epoch_at(base).is_none();
        if epoch.0 < 0 || is_deleted || starts_well && agrees(last) {
            return false;
        }
        self.entries
            .retain(|entry| entry.start_offset < base && entry.epoch <= epoch);
        self.assign(epoch, base);
        true
    }

    /// Remove the epochs that start at or above `end`. True if there were any.
    pub(crate) fn truncate_from_end(&mut self, end: Offset) -> bool {
        let count = self.entries.partition_point(|e| e.start_offset < end);
        let changed = count < self.entries.len();
        self.entries.truncate(count);
        changed
    }

    /// Remove the epochs that end at or below `start`, and set the start offset of the epoch that contains `start` to
    /// it. True if anything has changed.
    pub(crate) fn truncate_from_start(&mut self, start: Offset) -> bool {
        let count = self.entries.partition_point(|e| e.start_offset <= start);
        let Some(last) = count.checked_sub(1) else {
            return false;
        };
        if last == 0 && self.entries[0].start_offset == start {
            return false;
        }
        self.entries.drain(..last);
        self.entries[0].start_offset = start;
        true
    }

    /// The largest epoch not above `epoch` and its end offset, which is the start offset of the next epoch, or
    /// `log_end` for the latest one. `None` if `epoch` is -1 or above the latest epoch. If `epoch` is below all
    /// entries, its records were deleted, so the result is `epoch` itself and the start offset of the first entry.
    pub fn end_offset(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        if epoch == LeaderEpoch::NONE {
            return None;
        }
        if self.latest()?.epoch == epoch {
            return Some((epoch, log_end));
        }
        let above = self.entries.partition_point(|e| e.epoch <= epoch);
        let end = self.entries.get(above)?.start_offset;
        let floor = above.checked_sub(1).map(|slot| self.entries[slot].epoch);
        Some((floor.unwrap_or(epoch), end))
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let above = self.entries.partition_point(|e| e.start_offset <= offset);
        above.checked_sub(1).map(|slot| self.entries[slot].epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        for &(epoch, start) in entries {
            assert!(epochs.assign(LeaderEpoch(epoch), Offset(start)));
        }
        epochs
    }

    fn list(epochs: &LeaderEpochs) -> Vec<(i32, i64)> {
        let entries = epochs.entries().iter();
        entries.map(|e| (e.epoch.0, e.start_offset.0)).collect()
    }

    #[test]
    fn an_epoch_is_assigned_once_and_contradicting_entries_are_removed() {
        let mut cache = epochs(&[(1, 0), (2, 10)]);
        assert!(!cache.assign(LeaderEpoch(2), Offset(11)));
        assert!(!cache.assign(LeaderEpoch(-1), Offset(12)));
        assert!(cache.assign(LeaderEpoch(4), Offset(20)));
        assert_eq!(list(&cache), [(1, 0), (2, 10), (4, 20)]);
        assert!(cache.assign(LeaderEpoch(5), Offset(10)));
        assert_eq!(list(&cache), [(1, 0), (5, 10)]);
        assert!(cache.assign(LeaderEpoch(1), Offset(12)));
        assert_eq!(list(&cache), [(1, 12)]);
    }

    #[test]
    fn no_wrong_bit_goes_unnoticed() {
        let dir = tempfile::tempdir().unwrap();
        let fs = crate::fs::OsFs;
        let saved = epochs(&[(1, 0), (3, 1042)]);
        saved.save(&fs, dir.path()).unwrap();
        assert_eq!(LeaderEpochs::load(&fs, dir.path()).unwrap(), saved);
        for bit in 0..saved.format().len() * 8 {
            let mut damaged = saved.format();
            damaged[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(dir.path().join(FILE_NAME), damaged).unwrap();
            let error = LeaderEpochs::load(&fs, dir.path()).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "bit {bit}");
        }
    }

    #[test]
    fn recovery_believes_the_batches() {
        type Entries<'a> = &'a [(i32, i64)];
        // The file, the epoch and base offset of batches with five records, and the result.
        let table: [(Entries<'_>, Entries<'_>, Entries<'_>); 9] = [
            (&[(1, 0), (3, 10)], &[(1, 5), (3, 10)], &[(1, 0), (3, 10)]),
            (&[(1, 0)], &[(1, 5), (3, 10)], &[(1, 0), (3, 10)]),
            (&[(1, 0), (3, 10)], &[(1, 5), (1, 10)], &[(1, 0)]),
            (&[(1, 0), (3, 12)], &[(1, 10)], &[(1, 0)]),
            (&[(1, 0), (3, 10)], &[(2, 10)], &[(1, 0), (2, 10)]),
            (&[(1, 0), (3, 10)], &[(1, 10), (3, 15)], &[(1, 0), (3, 15)]),
            (&[(1, 0), (3, 12)], &[(3, 10)], &[(1, 0), (3, 10)]),
            (&[(1, 0), (3, 7), (4, 9)], &[(1, 20)], &[(1, 0)]),
            (&[(3, 10)], &[(-1, 5), (3, 10)], &[(3, 10)]),
        ];
        for (file, batches, expected) in table {
            let mut cache = epochs(file);
            let mut changed = false;
            for &(epoch, base) in batches {
                let (base, last) = (Offset(base), Offset(base + 4));
                changed |= cache.recover(LeaderEpoch(epoch), base, last, Offset(0));
            }
            assert_eq!(list(&cache), expected, "{file:?} {batches:?}");
            assert_eq!(changed, file != expected, "{file:?} {batches:?}");
        }
        // The log starts within the second batch.
        let mut cache = epochs(&[(3, 12), (4, 15)]);
        assert!(!cache.recover(LeaderEpoch(1), Offset(5), Offset(9), Offset(12)));
        assert!(!cache.recover(LeaderEpoch(3), Offset(10), Offset(14), Offset(12)));
        // All records are deleted, and the file was never written.
        let mut cache = epochs(&[]);
        cache.recover(LeaderEpoch(1), Offset(5), Offset(9), Offset(15));
        cache.recover(LeaderEpoch(3), Offset(10), Offset(14), Offset(15));
        cache.truncate_from_start(Offset(15));
        assert_eq!(list(&cache), [(3, 15)]);
    }

    #[test]
    fn end_offsets_of_epochs() {
        let cache = epochs(&[(2, 10), (4, 20), (7, 30)]);
        let table = [
            (-1, None),
            (0, Some((0, 10))),
            (2, Some((2, 20))),
            (3, Some((2, 20))),
            (5, Some((4, 30))),
            (7, Some((7, 42))),
            (8, None),
        ];
        for (epoch, expected) in table {
            let found = cache.end_offset(LeaderEpoch(epoch), Offset(42));
            assert_eq!(found.map(|(e, o)| (e.0, o.0)), expected, "epoch {epoch}");
        }
        assert_eq!(
            LeaderEpochs::default().end_offset(LeaderEpoch(0), Offset(9)),
            None
        );
    }

    #[test]
    fn truncation_from_both_ends() {
        let full = epochs(&[(2, 10), (4, 20), (7, 30)]);
        for (end, expected) in [(31, 3), (30, 2), (20, 1), (10, 0)] {
            let mut cache = full.clone();
            assert_eq!(cache.truncate_from_end(Offset(end)), expected < 3);
            assert_eq!(cache.entries().len(), expected);
        }
        type Row<'a> = (i64, &'a [(i32, i64)], bool);
        let table: [Row<'_>; 5] = [
            (5, &[(2, 10), (4, 20), (7, 30)], false),
            (10, &[(2, 10), (4, 20), (7, 30)], false),
            (11, &[(2, 11), (4, 20), (7, 30)], true),
            (20, &[(4, 20), (7, 30)], true),
            (50, &[(7, 50)], true),
        ];
        for (start, expected, changed) in table {
            let mut cache = full.clone();
            assert_eq!(cache.truncate_from_start(Offset(start)), changed, "{start}");
            assert_eq!(list(&cache), expected, "{start}");
        }
    }

    #[test]
    fn the_file_has_the_format_of_kafka() {
        let dir = tempfile::tempdir().unwrap();
        let fs = crate::fs::OsFs;
        assert_eq!(
            LeaderEpochs::load(&fs, dir.path()).unwrap(),
            LeaderEpochs::default()
        );
        let cache = epochs(&[(0, 0), (3, 1042)]);
        cache.save(&fs, dir.path()).unwrap();
        let text = std::fs::read_to_string(dir.path().join(FILE_NAME)).unwrap();
        assert_eq!(text, "0\n2\n0 0\n3 1042\n");
        assert_eq!(LeaderEpochs::load(&fs, dir.path()).unwrap(), cache);
        assert_eq!(LeaderEpochs::parse(b""), Ok(LeaderEpochs::default()));
        for broken in [
            "1\n0\n",
            "0\n1\n",
            "0\n1\nx 1\n",
            "0\n1\n1\n",
            "0\n1\n-1 1\n",
        ] {
            assert!(
                LeaderEpochs::parse(broken.as_bytes()).is_err(),
                "{broken:?}"
            );
        }
    }
}
