//! The copy of a log in another directory, which replaces the log once it has caught up.
//!
//! [`LogCopy::advance`] copies while the log is read and written, without its lock: the batches of a segment never change,
//! they only become more. [`LogCopy::finish`] copies the rest with the log locked, and [`Log::continue_in`] then uses the
//! copies.
//!
//! The copy is a valid log at any time, also for Apache Kafka: whole segments with their indexes, from the first one on, the
//! state of the producers at its end, and the leader epochs. Until a segment is complete, its `.log` file has the suffix
//! `.cleaned`, with which every start deletes it.

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use ottla_protocol::ids::Offset;

use super::Log;
use crate::checkpoint::partition_metadata;
use crate::error::ReadError;
use crate::fs::{
    EntryKind, File, Fs, OpenMode, Source, open_if_exists, read_small, read_up_to,
    remove_if_exists, temporary, write_all_at, write_atomically,
};
use crate::log::leader_epoch::{self, LeaderEpochs};
use crate::log::producer_state::snapshot;
use crate::log::read::LogReader;
use crate::log::recovery::files::{CLEANED_SUFFIX, is_removed, remove_segment};
use crate::log::writeback::UnsyncedCopy;
use crate::own_files;
use crate::segment::lazy_file::LogPath;
use crate::segment::segment_set::SegmentSet;
use crate::segment::{
    INDEX_SUFFIX, LOG_SUFFIX, Segment, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, file_name, parse_offset,
};

/// Number of bytes that are copied at once.
const CHUNK: usize = 1 << 20;

/// A piece of the work, with its size in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Written to the copy.
    Copied(u64),
    /// Compared with what an earlier attempt has written.
    Compared(u64),
}

/// Called after each piece. It may block to limit the rate; an error ends the copying.
pub type Pace<'a> = dyn Fn(Piece) -> io::Result<()> + 'a;

/// How much of a log is copied.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Size of the copied batches in bytes.
    pub(crate) size: AtomicU64,
    /// End offset of the copied batches.
    pub(crate) end: AtomicI64,
}

/// A copy of a log that is being made in another data directory.
pub(crate) struct LogCopy {
    fs: Arc<dyn Fs>,
    /// The directory of the log.
    from: Arc<LogPath>,
    dir: PathBuf,
    progress: Arc<Progress>,
    /// Generation of the log's reader when the copy began. It changes when the log is truncated.
    generation: Option<u64>,
    /// The segments that are complete in the copy.
    complete: Vec<Arc<Segment>>,
    /// The next segment, and the number of its bytes that are copied.
    partial: Option<(Arc<Segment>, u32)>,
    /// Offsets of the producer snapshots that are copied.
    snapshots: BTreeSet<Offset>,
    /// The leader epochs that are saved.
    epochs: LeaderEpochs,
}

impl LogCopy {
    /// A copy of the log in `from`. `dir` exists and may contain the result of an earlier attempt.
    pub(crate) fn new(
        fs: &Arc<dyn Fs>,
        from: Arc<LogPath>,
        dir: &Path,
        progress: &Arc<Progress>,
    ) -> Self {
        Self {
            fs: Arc::clone(fs),
            from,
            dir: dir.to_owned(),
            progress: Arc::clone(progress),
            generation: None,
            complete: Vec::new(),
            partial: None,
            snapshots: BTreeSet::new(),
            epochs: LeaderEpochs::default(),
        }
    }

    /// The directory of the copy was renamed.
    pub(crate) fn set_dir(&mut self, dir: &Path) {
        self.dir = dir.to_owned();
    }

    /// Copy everything that is in the log now, except the indexes of the active segment.
    pub(crate) fn advance(&mut self, reader: &LogReader, pace: &Pace<'_>) -> io::Result<()> {
        loop {
            let (generation, set) = (reader.generation(), reader.segment_set());
            match self.extend(reader, generation, &set, pace) {
                // Retention has deleted a segment, compaction has replaced it, or the log was truncated.
                Err(_)
                    if generation != reader.generation()
                        || !Arc::ptr_eq(&set, &reader.segment_set()) => {}
                done => return done,
            }
            pace(Piece::Copied(0))?;
        }
    }

    fn extend(
        &mut self,
        reader: &LogReader,
        generation: u64,
        set: &Arc<SegmentSet>,
        pace: &Pace<'_>,
    ) -> io::Result<()> {
        self.drop_deleted(set)?;
        let segments = set.all();
        if !self.follows(generation, set) {
            self.restart(generation, set, pace)?;
            for next in segments.iter().skip(1).take(self.complete.len()) {
                self.copy_state(next.base(), reader)?;
            }
        }
        self.copy_removed(pace)?;
        for index in self.complete.len()..segments.len() {
            self.copy_batches(&segments[index], pace)?;
            if let Some(next) = segments.get(index + 1) {
                self.copy_state(next.base(), reader)?;
                self.complete_segment(&segments[index], pace)?;
            }
        }
        Ok(())
    }

    /// Copy the files in which recovery or a repair has kept what it removed. They do not change while the log is open.
    fn copy_removed(&self, pace: &Pace<'_>) -> io::Result<()> {
        let entries = self.fs.list(&self.from.get())?;
        let files = entries.iter().filter(|entry| entry.kind == EntryKind::File);
        for entry in files.filter(|entry| is_removed(&entry.name)) {
            let to = self.dir.join(&entry.name);
            if self.fs.stat(&to)?.is_none() {
                let file = self.fs.open(&self.from.join(&entry.name), OpenMode::Read)?;
                let copy = self.fs.open(&temporary(&to), OpenMode::Truncate)?;
                copy_range(&*file, &*copy, 0, file.len()?, pace)?;
                self.fs.rename(&temporary(&to), &to)?;
            }
        }
        Ok(())
    }

    /// Copy what a log that ends at this offset needs besides its segments.
    fn copy_state(&mut self, end: Offset, reader: &LogReader) -> io::Result<()> {
        self.copy_snapshot(end)?;
        self.save_epochs(&reader.leader_epochs())?;
        self.fs.sync_dir(&self.dir)
    }

    /// Copy the state of the producers at this offset. False if the log has no snapshot there.
    fn copy_snapshot(&mut self, at: Offset) -> io::Result<bool> {
        if self.snapshots.contains(&at) {
            return Ok(true);
        }
        let name = snapshot::file_name(at);
        let Some(file) = open_if_exists(&*self.fs, &self.from.join(&name), OpenMode::Read)? else {
            return Ok(false);
        };
        let copy = self.fs.open(&self.dir.join(&name), OpenMode::Truncate)?;
        copy_range(&*file, &*copy, 0, file.len()?, &|_| Ok(()))?;
        self.snapshots.insert(at);
        Ok(true)
    }

    fn save_epochs(&mut self, epochs: &LeaderEpochs) -> io::Result<()> {
        if self.epochs != *epochs {
            epochs.save(&*self.fs, &self.dir)?;
            self.epochs = epochs.clone();
        }
        Ok(())
    }

    /// Delete the copies of segments that retention has deleted from the log.
    fn drop_deleted(&mut self, set: &SegmentSet) -> io::Result<()> {
        let first = set.first().base();
        let deleted = self
            .complete
            .partition_point(|segment| segment.base() < first);
        for segment in self.complete.drain(..deleted) {
            remove_segment(&*self.fs, &self.dir, segment.base())?;
            let size = segment.size().into();
            self.progress.size.fetch_sub(size, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether the copy is the beginning of a log with these segments.
    fn follows(&self, generation: u64, set: &SegmentSet) -> bool {
        let partial = self.partial.as_ref().map(|(segment, _)| segment);
        let mut copied = self.complete.iter().chain(partial);
        let mut segments = set.all().iter();
        self.generation == Some(generation)
            && copied.all(|copy| segments.next().is_some_and(|one| Arc::ptr_eq(one, copy)))
    }

    /// Keep the segments at the beginning of the copy that are equal to those of the log, and delete all others.
    fn restart(&mut self, generation: u64, set: &SegmentSet, pace: &Pace<'_>) -> io::Result<()> {
        (self.generation, self.partial) = (None, None);
        self.complete.clear();
        self.snapshots.clear();
        self.epochs = LeaderEpochs::default();
        self.report(0, set.first().base());
        let (_, inactive) = set
            .all()
            .split_last()
            .expect("invariant: a log has a segment");
        for (segment, next) in inactive.iter().zip(&set.all()[1..]) {
            if !self.has_equal(segment, pace)? {
                break;
            }
            self.complete.push(Arc::clone(segment));
            let size = self.progress.size.load(Ordering::Relaxed);
            self.report(size + u64::from(segment.size()), next.base());
        }
        let kept: HashSet<Offset> = self.complete.iter().map(|segment| segment.base()).collect();
        let entries = self.fs.list(&self.dir)?;
        let base = |name: &str| parse_offset(name.get(..20)?);
        let is_kept = |name: &str| base(name).is_some_and(|base| kept.contains(&base));
        let others = entries.iter().map(|entry| &*entry.name);
        let others = others.filter(|name| !is_kept(name) && *name != partition_metadata::FILE_NAME);
        let others: Vec<&str> = others.collect();
        // From the end, so that there is never a gap.
        let bases: BTreeSet<Offset> = others.iter().filter_map(|name| base(name)).collect();
        for base in bases.iter().rev() {
            remove_segment(&*self.fs, &self.dir, *base)?;
        }
        for name in others {
            remove_if_exists(&*self.fs, &self.dir.join(name))?;
        }
        self.fs.sync_dir(&self.dir)?;
        self.generation = Some(generation);
        Ok(())
    }

    fn report(&self, size: u64, end: Offset) {
        self.progress.size.store(size, Ordering::Relaxed);
        self.progress.end.store(end.0, Ordering::Relaxed);
    }

    /// Whether the copy has all files of an inactive segment, with the same content.
    fn has_equal(&self, segment: &Segment, pace: &Pace<'_>) -> io::Result<bool> {
        for (suffix, file) in files_of(segment)? {
            let path = self.dir.join(file_name(segment.base(), suffix));
            let Some(copy) = open_if_exists(&*self.fs, &path, OpenMode::Read)? else {
                return Ok(false);
            };
            let len = match suffix {
                LOG_SUFFIX => segment.size().into(),
                _ => file.len()?,
            };
            if copy.len()? != len || !is_equal(&*file, &*copy, len, pace)? {
                return Ok(false);
            }
            // Whoever has written it may have left that to the kernel.
            copy.sync_data()?;
        }
        let txn_index = self.dir.join(file_name(segment.base(), TXN_INDEX_SUFFIX));
        Ok(!segment.txn_index.is_empty()? || self.fs.stat(&txn_index)?.is_none())
    }

    /// Copy the batches of the next segment that are not copied yet.
    fn copy_batches(&mut self, segment: &Arc<Segment>, pace: &Pace<'_>) -> io::Result<()> {
        let (size, end) = segment.end(Source::Disk).map_err(io_error)?;
        let copied = match &self.partial {
            Some((partial, copied)) if Arc::ptr_eq(partial, segment) => Some(*copied),
            _ => None,
        };
        let from = copied.unwrap_or(0);
        if copied.is_none() || from < size {
            let mode = match copied {
                Some(_) => OpenMode::Write,
                None => OpenMode::Truncate,
            };
            let copy = self.fs.open(&self.unfinished(segment.base()), mode)?;
            copy_range(&*segment.log.get()?, &*copy, from.into(), size.into(), pace)?;
        }
        self.partial = Some((Arc::clone(segment), size));
        let before = self.progress.size.load(Ordering::Relaxed);
        self.report(before + u64::from(size - from), end);
        Ok(())
    }

    /// Copy the indexes of the partial segment, which does not change any more, and give its batches their final name.
    fn complete_segment(&mut self, segment: &Arc<Segment>, pace: &Pace<'_>) -> io::Result<()> {
        for (suffix, file) in files_of(segment)? {
            if suffix != LOG_SUFFIX {
                let path = self.dir.join(file_name(segment.base(), suffix));
                let copy = self.fs.open(&path, OpenMode::Truncate)?;
                copy_range(&*file, &*copy, 0, file.len()?, pace)?;
            }
        }
        let path = self.dir.join(file_name(segment.base(), LOG_SUFFIX));
        let unfinished = self.unfinished(segment.base());
        // Records without timestamps expire by this time.
        if segment.size() > 0 && segment.max_timestamp()?.timestamp.0 < 0 {
            let copy = self.fs.open(&unfinished, OpenMode::Write)?;
            copy.set_modified(segment.log.modified()?)?;
        }
        self.fs.rename(&unfinished, &path)?;
        self.fs.sync_dir(&self.dir)?;
        self.partial = None;
        self.complete.push(Arc::clone(segment));
        Ok(())
    }

    fn unfinished(&self, base: Offset) -> PathBuf {
        let name = file_name(base, LOG_SUFFIX) + CLEANED_SUFFIX;
        self.dir.join(name)
    }

    /// Copy the rest of the log, which is locked, and all files that belong to no segment. False if more than `limit` bytes
    /// are missing. The caller must not use the copy again if this fails.
    pub(crate) fn finish(&mut self, log: &Log, limit: u32) -> io::Result<bool> {
        let (generation, set) = (log.reader.generation(), log.reader.segment_set());
        let active = set.active();
        let copied = match &self.partial {
            Some((partial, copied)) if Arc::ptr_eq(partial, active) => *copied,
            _ => return Ok(false),
        };
        if !self.follows(generation, &set) || active.size() - copied > limit {
            return Ok(false);
        }
        self.copy_batches(active, &|_| Ok(()))?;
        self.complete_segment(active, &|_| Ok(()))?;
        let mut names = HashSet::new();
        for segment in set.all() {
            let mut suffixes = vec![LOG_SUFFIX, INDEX_SUFFIX, TIME_INDEX_SUFFIX];
            if !segment.txn_index.is_empty()? {
                suffixes.push(TXN_INDEX_SUFFIX);
            }
            names.extend(
                suffixes
                    .iter()
                    .map(|suffix| file_name(segment.base(), suffix)),
            );
        }
        for at in &log.snapshots {
            if self.copy_snapshot(*at)? {
                names.insert(snapshot::file_name(*at));
            }
        }
        self.save_epochs(&log.epochs)?;
        names.insert(leader_epoch::FILE_NAME.to_owned());
        if let Some(id) = log.topic_id {
            let found = partition_metadata::read(&*self.fs, &self.dir).map_err(io::Error::other)?;
            if found != Some(id) {
                let path = self.dir.join(partition_metadata::FILE_NAME);
                write_atomically(&*self.fs, &path, partition_metadata::format(id).as_bytes())?;
            }
            names.insert(partition_metadata::FILE_NAME.to_owned());
        }
        for name in [own_files::SPLITS, own_files::DIRTY] {
            if let Some(bytes) = read_small(&*self.fs, &log.dir.join(name), super::split::MAX_FILE)?
            {
                write_atomically(&*self.fs, &self.dir.join(name), &bytes)?;
                names.insert(name.to_owned());
            }
        }
        for entry in self.fs.list(&self.dir)? {
            if !names.contains(&entry.name) && !is_removed(&entry.name) {
                remove_if_exists(&*self.fs, &self.dir.join(&entry.name))?;
            }
        }
        self.fs.sync_dir(&self.dir)?;
        Ok(true)
    }
}

impl Log {
    /// Use the files in `dir`, to which everything was copied while the log was locked. Readers may continue with the old
    /// files; their directory is returned, because it is about to be renamed.
    pub(crate) fn continue_in(&mut self, dir: &Path) -> Arc<LogPath> {
        let path = LogPath::new(dir);
        let set = self.reader.segments.load_full();
        let copies = set.all().iter();
        let copies = copies.map(|segment| Arc::new(segment.copied_to(&self.fs, &path)));
        let set = SegmentSet::new(copies.collect());
        self.active = Arc::clone(set.active());
        self.reader.segments.store(Arc::new(set));
        // As after a truncation: positions in the old files are useless, and compaction of these gives up.
        self.reader.newest.clear();
        self.reader.cursors.clear();
        self.reader.remembered.clear();
        self.hidden.clear();
        self.disk.all_synced(self.end);
        self.mark = None;
        self.disk.flush_conflicts += 1;
        self.reserved = 0;
        self.linked = false;
        self.disk.changed = true;
        std::mem::replace(&mut self.dir, path)
    }
}

/// Make the batches of the last segment a part of an unfinished copy, because the log itself is lost.
pub(crate) fn keep_unfinished(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    for entry in fs.list(dir)? {
        let batches = entry.name.strip_suffix(CLEANED_SUFFIX);
        if let Some(name) = batches.filter(|name| name.ends_with(LOG_SUFFIX)) {
            fs.rename(&dir.join(&entry.name), &dir.join(name))?;
        }
    }
    fs.sync_dir(dir)
}

/// The files of a segment. Buffered entries of its indexes are written to them first.
fn files_of(segment: &Segment) -> io::Result<Vec<(&'static str, Arc<dyn File>)>> {
    segment.offset_index.write_out()?;
    segment.time_index.write_out()?;
    let mut files = vec![
        (LOG_SUFFIX, segment.log.get()?),
        (INDEX_SUFFIX, segment.offset_index.file().get()?),
        (TIME_INDEX_SUFFIX, segment.time_index.file().get()?),
    ];
    if !segment.txn_index.is_empty()? {
        files.push((TXN_INDEX_SUFFIX, segment.txn_index.file().get()?));
    }
    Ok(files)
}

/// Copy the bytes of a file from position `from` to `to`, and sync the copy.
fn copy_range(
    file: &dyn File,
    copy: &dyn File,
    from: u64,
    to: u64,
    pace: &Pace<'_>,
) -> io::Result<()> {
    let mut buffer = vec![0; chunk(to - from)];
    let (mut at, mut unsynced) = (from, UnsyncedCopy::default());
    while at < to {
        let bytes = &mut buffer[..chunk(to - at)];
        read_exactly(file, bytes, at)?;
        write_all_at(copy, &[bytes], at)?;
        at += bytes.len() as u64;
        unsynced.add(copy, bytes.len() as u64)?;
        pace(Piece::Copied(bytes.len() as u64))?;
    }
    copy.sync_data()
}

fn is_equal(file: &dyn File, copy: &dyn File, len: u64, pace: &Pace<'_>) -> io::Result<bool> {
    let (mut one, mut other) = (vec![0; chunk(len)], vec![0; chunk(len)]);
    let mut at = 0;
    while at < len {
        let size = chunk(len - at);
        read_exactly(file, &mut one[..size], at)?;
        read_exactly(copy, &mut other[..size], at)?;
        if one[..size] != other[..size] {
            return Ok(false);
        }
        at += size as u64;
        pace(Piece::Compared(size as u64))?;
    }
    Ok(true)
}

fn chunk(left: u64) -> usize {
    usize::try_from(left).map_or(CHUNK, |left| left.min(CHUNK))
}

fn read_exactly(file: &dyn File, bytes: &mut [u8], at: u64) -> io::Result<()> {
    match read_up_to(file, bytes, at)? {
        read if read == bytes.len() => Ok(()),
        _ => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn io_error(error: ReadError) -> io::Error {
    match error {
        ReadError::Io(error) => error,
        error => io::Error::new(io::ErrorKind::InvalidData, error.to_string()),
    }
}
