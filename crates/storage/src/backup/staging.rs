//! Takes the image of a running broker.
//!
//! All files are linked to a staging directory first. Then all logs are held for a moment to note where they end. A log
//! that has rolled, expired or been compacted in between is linked again while it is held; if there are many, they are
//! linked again without holding anything, and the next attempt follows.
//!
//! The staging directories have names of deleted logs, so that the next start, also of Apache Kafka, removes what a
//! killed broker leaves.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp, TopicPartition};
use uuid::Uuid;

use super::files::{data_dir_files, is_of_no_segment};
use super::{DirImage, Image, LogImage, read_error};
use crate::fs::{EntryKind, Fs, Source, remove_if_exists};
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::producer_state::snapshot;
use crate::log::read::LogReader;
use crate::log_dir::log_manager::{LogManager, PartitionLog};
use crate::log_dir::{DELETE_SUFFIX, DirName, meta_properties};
use crate::segment::segment_set::SegmentSet;
use crate::segment::{LOG_SUFFIX, SUFFIXES, Segment, TXN_INDEX_SUFFIX, file_name};

/// Maximum time for locking all logs in one attempt. Appends wait at most this long, plus the time for noting the
/// offsets.
const HOLD_LIMIT: Duration = Duration::from_millis(50);
/// Number of attempts, and the pause between them.
const ATTEMPTS: usize = 1000;
const PAUSE: Duration = Duration::from_millis(10);
/// Number of logs that are linked again while all logs are held.
const FEW: usize = 32;
/// The last segment of a log is split before a backup if it has at least this many bytes and this fraction of the log,
/// so that the backup can link it instead of copying it. A log gets no more than about 32 segments through this.
const MIN_SPLIT: u64 = 1 << 20;
const SPLIT_RATIO: u64 = 32;

/// The metadata log, which the log manager does not know.
#[derive(Clone)]
pub struct MetadataLogFiles {
    /// Its directory.
    pub dir: PathBuf,
    /// Its reader.
    pub reader: Arc<LogReader>,
}

/// The linked files of an image. They are removed when this is dropped.
pub struct Staging {
    fs: Arc<dyn Fs>,
    /// One for each data directory.
    dirs: Vec<PathBuf>,
    logs: HashMap<TopicPartition, StagedLog>,
    metadata: StagedLog,
}

impl Staging {
    /// Take an image of all logs. `monotonic` returns the time. This may take seconds with many logs; appends are only
    /// held for a moment.
    ///
    /// # Errors
    /// A file cannot be linked, or the logs were never all free at the same time.
    pub fn take(
        fs: &Arc<dyn Fs>,
        manager: &LogManager,
        metadata: &MetadataLogFiles,
        now: Timestamp,
        monotonic: &dyn Fn() -> Duration,
    ) -> io::Result<(Self, Image)> {
        let data_dirs: Vec<_> = manager.dirs().map(|dir| dir.path().to_owned()).collect();
        let (mut staging, of_metadata) = Self::create(fs, &data_dirs, metadata)?;
        split_large(manager, now);
        for _ in 0..ATTEMPTS {
            let logs = manager.list();
            if staging.update(&logs)?
                && let Some(moment) = staging.note(manager, &logs, monotonic)
            {
                let image = staging.image(moment, of_metadata)?;
                // The segments that backups share are then below the recovery points on disk, so that the recovery after
                // a kill does not write to them.
                manager.checkpoint()?;
                return Ok((staging, image));
            }
            std::thread::sleep(PAUSE);
        }
        let what = "the logs were never all free at the same time: try again";
        Err(io::Error::new(io::ErrorKind::TimedOut, what))
    }

    /// Take the image of a node that is only a controller, whose only log is the metadata log.
    ///
    /// # Errors
    /// A file cannot be linked, or the segments changed during each attempt.
    pub fn take_of_controller(
        fs: &Arc<dyn Fs>,
        data_dirs: &[PathBuf],
        metadata: &MetadataLogFiles,
    ) -> io::Result<(Self, Image)> {
        let (mut staging, of_metadata) = Self::create(fs, data_dirs, metadata)?;
        for _ in 0..ATTEMPTS {
            if staging.update(&[])?
                && let Some(offsets) = staging.note_metadata()
            {
                let moment = OffsetsSnapshot {
                    logs: Vec::new(),
                    offsets: vec![offsets],
                    held: Duration::ZERO,
                };
                let image = staging.image(moment, of_metadata)?;
                return Ok((staging, image));
            }
            std::thread::sleep(PAUSE);
        }
        let what = "the segments of the metadata log kept changing: try again";
        Err(io::Error::new(io::ErrorKind::TimedOut, what))
    }

    /// Remove the staging directories that a killed controller has left in `data_dir`. On a broker, the log manager does so.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub fn remove_leftovers(fs: &dyn Fs, data_dir: &Path) -> io::Result<()> {
        let prefix = format!("{}.", placeholder());
        for entry in fs.list(data_dir)? {
            let path = data_dir.join(&entry.name);
            // A deleted log of a topic with the same name has no `meta.properties`.
            if entry.name.starts_with(&prefix)
                && entry.name.ends_with(DELETE_SUFFIX)
                && fs.stat(&path.join(meta_properties::FILE_NAME))?.is_some()
            {
                fs.remove_dir(&path)?;
            }
        }
        Ok(())
    }

    /// Create a staging directory in each of `data_dirs`. Also returns the index of the one for the metadata log.
    fn create(
        fs: &Arc<dyn Fs>,
        data_dirs: &[PathBuf],
        metadata: &MetadataLogFiles,
    ) -> io::Result<(Self, usize)> {
        let name = DirName::with_suffix(&placeholder(), Uuid::new_v4(), DELETE_SUFFIX);
        // The command that stores the image may run in another directory.
        let dirs = data_dirs
            .iter()
            .map(|dir| Ok(fs.canonicalize(dir)?.join(&name)));
        let dirs: Vec<PathBuf> = dirs.collect::<io::Result<_>>()?;
        let parent = metadata.dir.parent().unwrap_or(Path::new(""));
        let of_metadata = data_dirs.iter().position(|dir| dir == parent).unwrap_or(0);
        let to = dirs[of_metadata].join(metadata.dir.file_name().unwrap_or_default());
        let staging = Self {
            fs: Arc::clone(fs),
            dirs,
            logs: HashMap::new(),
            metadata: StagedLog::new(Arc::clone(&metadata.reader), metadata.dir.clone(), to),
        };
        staging.link_dirs(data_dirs)?;
        Ok((staging, of_metadata))
    }

    /// Where the metadata log ends. `None` if its segments have changed since they were linked.
    fn note_metadata(&self) -> Option<Offsets> {
        let set = self.metadata.reader.segment_set();
        let is_linked = self.metadata.has_linked(&set);
        is_linked.then(|| Offsets::from_log(&self.metadata.reader, &set))
    }

    /// Link the files of the data directories themselves.
    fn link_dirs(&self, data_dirs: &[PathBuf]) -> io::Result<()> {
        for (from, to) in data_dirs.iter().zip(&self.dirs) {
            self.fs.create_dir(to)?;
            for name in data_dir_files() {
                let linked = link_if_exists(&*self.fs, &from.join(name), &to.join(name));
                linked.map_err(|error| match error.kind() {
                    io::ErrorKind::Unsupported => no_links(from),
                    _ => error,
                })?;
            }
        }
        Ok(())
    }

    /// Link what is new in `logs`, which are all open logs. False if a log has changed in the meantime.
    fn update(&mut self, logs: &[Arc<PartitionLog>]) -> io::Result<bool> {
        let fs = &*self.fs;
        let mut known = std::mem::take(&mut self.logs);
        let mut is_complete = self.metadata.update_all(fs)?;
        for log in logs {
            let of = log.topic_partition();
            let (from, dir) = {
                let locked = log.lock();
                (locked.dir(), log.dir_index())
            };
            let staged = known.remove(of);
            let mut staged = match staged {
                Some(staged)
                    if Arc::ptr_eq(&staged.reader, log.reader()) && staged.from == *from =>
                {
                    staged
                }
                old => {
                    // A log that has moved to another data directory has links in the wrong place.
                    old.map_or(Ok(()), |old| old.remove(fs))?;
                    let to = self.dirs[dir].join(of.to_string());
                    StagedLog::new(Arc::clone(log.reader()), from.to_path_buf(), to)
                }
            };
            // Compaction renames files with this lock held.
            let names = log.hold_names();
            is_complete &= staged.update_all(fs)?;
            drop(names);
            self.logs.insert(of.clone(), staged);
        }
        // The rest are logs that were deleted.
        known.values().try_for_each(|staged| staged.remove(fs))?;
        Ok(is_complete)
    }

    /// Hold all logs and note where each one ends, in the order of `logs` and then for the metadata log. `None` if the
    /// logs are not free, or if too much has changed since they were linked.
    fn note(
        &mut self,
        manager: &LogManager,
        logs: &[Arc<PartitionLog>],
        monotonic: &dyn Fn() -> Duration,
    ) -> Option<OffsetsSnapshot> {
        let mut offsets = Vec::with_capacity(logs.len() + 1);
        // Nothing is looked up while the logs are held.
        let (mut names, mut staged) = (Vec::new(), Vec::new());
        for log in logs {
            let (name, log) = self.logs.remove_entry(log.topic_partition())?;
            names.push(name);
            staged.push(log);
        }
        let work = || {
            let mut changed = 0;
            for log in &mut staged {
                let mut set = log.reader.segment_set();
                if !log.has_linked(&set) {
                    changed += 1;
                    let linked = changed <= FEW && log.update(&*self.fs).is_ok();
                    linked.then_some(())?;
                    set = log.reader.segment_set();
                }
                offsets.push(Offsets::from_log(&log.reader, &set));
            }
            // Nobody appends records that depend on later metadata while the logs are held.
            offsets.push(self.note_metadata()?);
            Some(())
        };
        let held = manager.while_held(logs, HOLD_LIMIT, monotonic, work);
        self.logs.extend(names.into_iter().zip(staged));
        let (done, held) = held?;
        done?;
        let partitions = logs
            .iter()
            .map(|log| (log.topic_partition().clone(), log.dir_index()));
        Some(OffsetsSnapshot {
            logs: partitions.collect(),
            offsets,
            held,
        })
    }

    fn image(&self, moment: OffsetsSnapshot, of_metadata: usize) -> io::Result<Image> {
        let mut dirs: Vec<DirImage> = (self.dirs.iter())
            .map(|files| DirImage {
                dir: files.parent().unwrap_or(Path::new("/")).to_owned(),
                files: files.clone(),
                logs: Vec::new(),
            })
            .collect();
        let logs = moment.logs.iter().map(|(of, dir)| (&self.logs[of], *dir));
        let all = logs.chain([(&self.metadata, of_metadata)]);
        for ((staged, dir), offsets) in all.zip(moment.offsets) {
            let (size, end) = offsets.size_and_end?;
            let name = staged.to.file_name().unwrap_or_default();
            dirs[dir].logs.push(LogImage {
                name: name.to_string_lossy().into_owned(),
                files: staged.files().to_owned(),
                start: offsets.start,
                end,
                size,
                epochs: LeaderEpochs::clone(&offsets.epochs),
            });
        }
        let held_us = u64::try_from(moment.held.as_micros()).unwrap_or(u64::MAX);
        Ok(Image { dirs, held_us })
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        let elsewhere = self.logs.values().chain([&self.metadata]);
        let elsewhere = elsewhere.filter_map(|staged| staged.elsewhere.as_ref());
        for dir in self.dirs.iter().chain(elsewhere) {
            match self.fs.remove_dir(dir) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(%error, "cannot remove the linked files of a backup before the next start");
                }
                _ => {}
            }
        }
    }
}

/// The offsets of all logs at one moment.
struct OffsetsSnapshot {
    logs: Vec<(TopicPartition, usize)>,
    offsets: Vec<Offsets>,
    held: Duration,
}

/// The offsets of a log.
struct Offsets {
    start: Offset,
    /// Size of the last segment, and the log end offset.
    size_and_end: io::Result<(u32, Offset)>,
    epochs: Arc<LeaderEpochs>,
}

impl Offsets {
    fn from_log(reader: &LogReader, set: &SegmentSet) -> Self {
        Self {
            start: reader.log_start_offset(),
            // The end of the last segment is always in memory.
            size_and_end: set.active().end(Source::PageCache).map_err(read_error),
            epochs: reader.leader_epochs(),
        }
    }
}

/// The files of one log under second names.
struct StagedLog {
    reader: Arc<LogReader>,
    from: PathBuf,
    /// Its place in the staging directory.
    to: PathBuf,
    /// Its place if the log is on another disk than its data directory: a subdirectory of the log's own directory, which
    /// also has the name of a deleted log.
    elsewhere: Option<PathBuf>,
    /// The segments that are linked. `None` before the first attempt and after a failed one.
    linked: Option<Arc<SegmentSet>>,
    /// The last segment had a transaction index when it was linked.
    has_txn_index: bool,
}

impl StagedLog {
    fn new(reader: Arc<LogReader>, from: PathBuf, to: PathBuf) -> Self {
        Self {
            reader,
            from,
            to,
            elsewhere: None,
            linked: None,
            has_txn_index: false,
        }
    }

    fn files(&self) -> &Path {
        self.elsewhere.as_ref().unwrap_or(&self.to)
    }

    /// Whether all files are linked.
    fn is_current(&self) -> bool {
        self.has_linked(&self.reader.segment_set())
    }

    /// Whether all files of these segments are linked.
    fn has_linked(&self, set: &Arc<SegmentSet>) -> bool {
        let is_linked = |linked: &Arc<SegmentSet>| Arc::ptr_eq(linked, set);
        self.linked.as_ref().is_some_and(is_linked)
            && (self.has_txn_index || set.active().txn_index.is_empty().unwrap_or(false))
    }

    /// As [`Self::update`], including the files of no segment. False if files were deleted meanwhile.
    fn update_all(&mut self, fs: &dyn Fs) -> io::Result<bool> {
        if self.is_current() {
            return Ok(true);
        }
        match self.try_update_all(fs) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error)
                if error.kind() == io::ErrorKind::CrossesDevices && self.elsewhere.is_none() =>
            {
                self.remove(fs)?;
                let name = DirName::with_suffix(&placeholder(), Uuid::new_v4(), DELETE_SUFFIX);
                self.elsewhere = Some(fs.canonicalize(&self.from)?.join(name));
                self.update_all(fs)
            }
            updated => updated.map(|()| true),
        }
    }

    fn try_update_all(&mut self, fs: &dyn Fs) -> io::Result<()> {
        self.update(fs)?;
        // Snapshots of the metadata log come after its segments: the log must begin before the end of a snapshot.
        for entry in fs.list(&self.from)? {
            if entry.kind == EntryKind::File && is_of_no_segment(&entry.name) {
                let to = self.files().join(&entry.name);
                remove_if_exists(fs, &to)?;
                fs.hard_link(&self.from.join(&entry.name), &to)?;
            }
        }
        Ok(())
    }

    /// Link the files of new segments, and remove those of segments that are gone.
    fn update(&mut self, fs: &dyn Fs) -> io::Result<()> {
        let set = self.reader.segment_set();
        let known = self.linked.take();
        if known.is_none() {
            self.remove(fs)?;
            fs.create_dir(self.files())?;
        }
        let old = known.as_deref().map_or(&[][..], SegmentSet::all);
        for gone in old.iter().filter(|segment| !holds(&set, segment)) {
            let names = SUFFIXES.map(|suffix| file_name(gone.base(), suffix));
            for name in names.into_iter().chain([snapshot::file_name(gone.base())]) {
                remove_if_exists(fs, &self.files().join(name))?;
            }
        }
        let is_known =
            |segment: &Arc<Segment>| known.as_deref().is_some_and(|known| holds(known, segment));
        for new in set.all().iter().filter(|segment| !is_known(segment)) {
            self.link_segment(fs, new)?;
        }
        // The last segment may have received its first aborted transaction since.
        if let Some(last) = old
            .last()
            .filter(|last| holds(&set, last) && !self.has_txn_index)
        {
            let index = last.txn_index.file().path();
            link_if_exists(
                fs,
                &index,
                &self.files().join(index.file_name().unwrap_or_default()),
            )?;
        }
        let active = set.active();
        // The first call may read the file; later ones, when the log is held, do not.
        active.txn_index.is_empty()?;
        let txn_index = self
            .files()
            .join(file_name(active.base(), TXN_INDEX_SUFFIX));
        self.has_txn_index = fs.stat(&txn_index)?.is_some();
        self.linked = Some(set);
        Ok(())
    }

    /// Link the files of a segment. All but the batches are optional.
    fn link_segment(&self, fs: &dyn Fs, segment: &Segment) -> io::Result<()> {
        let log = segment.log.path();
        fs.hard_link(
            &log,
            &self.files().join(file_name(segment.base(), LOG_SUFFIX)),
        )?;
        let indexes = SUFFIXES.iter().filter(|suffix| **suffix != LOG_SUFFIX);
        let names = indexes.map(|suffix| file_name(segment.base(), suffix));
        for name in names.chain([snapshot::file_name(segment.base())]) {
            link_if_exists(fs, &log.with_file_name(&name), &self.files().join(&name))?;
        }
        Ok(())
    }

    fn remove(&self, fs: &dyn Fs) -> io::Result<()> {
        match fs.remove_dir(self.files()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

fn holds(set: &SegmentSet, segment: &Arc<Segment>) -> bool {
    let found = set.from(segment.base()).first();
    found.is_some_and(|found| Arc::ptr_eq(found, segment))
}

fn link_if_exists(fs: &dyn Fs, from: &Path, to: &Path) -> io::Result<()> {
    match fs.hard_link(from, to) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        linked => linked,
    }
}

fn no_links(dir: &Path) -> io::Error {
    let what = format!(
        "the file system of {} has no hard links, which the backup of a running broker needs: stop the broker first",
        dir.display()
    );
    io::Error::new(io::ErrorKind::Unsupported, what)
}

/// The partition in the names of staging directories.
fn placeholder() -> TopicPartition {
    TopicPartition {
        topic: "backup".to_owned(),
        partition: PartitionIndex(0),
    }
}

/// Split the last segments that are so large that linking them is better than copying them.
fn split_large(manager: &LogManager, now: Timestamp) {
    for log in manager.list() {
        let reader = log.reader();
        let active = u64::from(reader.segment_set().active().size());
        if is_worth_splitting(active, reader.size()) {
            // If this fails, the segment is copied.
            let _copied = log.lock().split(now);
        }
    }
}

fn is_worth_splitting(active: u64, log: u64) -> bool {
    active >= MIN_SPLIT && active >= log / SPLIT_RATIO
}

#[cfg(test)]
mod tests {
    use super::super::tests::Logs;
    use super::*;

    #[test]
    fn logs_that_change_while_they_are_linked_are_linked_again() {
        let home = tempfile::tempdir().unwrap();
        let logs = Logs::open(&home.path().join("data"));
        logs.append(0, 5, 400_000);
        let (mut staging, _) = logs.take();
        let log = logs.log(0);
        let names = |staging: &Staging| {
            let files = staging.logs[log.topic_partition()].files();
            let entries = logs.fs.list(files).unwrap().into_iter();
            let logs =
                entries.filter_map(|entry| Some(entry.name.strip_suffix(".log")?.parse().unwrap()));
            let mut bases: Vec<i64> = logs.collect();
            bases.sort_unstable();
            bases
        };
        assert_eq!(names(&staging), [0, 2, 4]);
        logs.append(0, 2, 400_000);
        log.lock().delete_before(Offset(3)).unwrap();
        let all = logs.manager.list();
        let moment = staging
            .note(&logs.manager, &all, &|| Duration::ZERO)
            .unwrap();
        assert_eq!(names(&staging), [2, 4, 6]);
        let (_, end) = moment.offsets[0].size_and_end.as_ref().unwrap();
        assert_eq!((moment.offsets[0].start, *end), (Offset(3), Offset(7)));

        // A new log is not known yet.
        logs.append(1, 1, 10);
        assert!(
            staging
                .note(&logs.manager, &all, &|| Duration::ZERO)
                .is_none()
        );
        let all = logs.manager.list();
        assert!(
            staging
                .note(&logs.manager, &all, &|| Duration::ZERO)
                .is_none()
        );
        assert!(staging.update(&all).unwrap());
        assert!(
            staging
                .note(&logs.manager, &all, &|| Duration::ZERO)
                .is_some()
        );
        // A deleted one is forgotten.
        logs.manager
            .delete(logs.log(1).topic_partition(), Timestamp(0))
            .unwrap();
        assert!(staging.update(&logs.manager.list()).unwrap());
        assert_eq!(staging.logs.len(), 1);
    }

    #[test]
    fn only_large_segments_are_split() {
        for (active, log, expected) in [
            (MIN_SPLIT - 1, MIN_SPLIT - 1, false),
            (MIN_SPLIT, MIN_SPLIT, true),
            (MIN_SPLIT, 32 * MIN_SPLIT, true),
            (MIN_SPLIT, 33 * MIN_SPLIT, false),
        ] {
            assert_eq!(
                is_worth_splitting(active, log),
                expected,
                "{active} of {log}"
            );
        }
    }
}
