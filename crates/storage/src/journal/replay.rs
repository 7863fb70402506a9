//! Reads the journal after a crash, and writes its batches to their segments again.
//!
//! A replay writes the bytes that the broker had written, to the same places. It creates a segment only if the mark of the
//! log says that its name may not have been on disk. It can be repeated after any interruption, because the journal is
//! emptied only once all segments are synced. Batches that a segment seems to have are written, too: after a kill they may
//! only be in the page cache, and after a failed sync the kernel no longer knows that.
//!
//! Of a damaged journal all whole frames are replayed. Batches that would leave a hole in their segment are kept in a file
//! instead, and so is the journal itself. Batches whose segment is missing are kept in a file, too, unless retention may have
//! deleted it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use ottla_protocol::ids::{Offset, TopicId, TopicPartition};
use ottla_protocol::record::BatchHeader;
use ottla_protocol::record::stored::split_stored;

use super::FILE_NAME;
use super::format::{Entry, Header, Version};
use super::frames::{self, Damage, Summary};
use super::side_files::{self, PendingWriter};
use crate::checkpoint::{
    LOG_START_FILE, Offsets, RECOVERY_POINT_FILE, lost_records, partition_metadata, read_offsets,
};
use crate::error::ReadError;
use crate::fs::{
    File, FileSystemSync, Fs, OpenMode, Source, open_if_exists, read_up_to, remove_if_exists,
    write_all_at,
};
use crate::lock::{lock, unpoisoned};
use crate::log::dir_name::DirName;
use crate::log::journal_mark::{Generation, MarkName, random_bits};
use crate::log::recovery::files::{check_present, unused_path};
use crate::segment::lazy_file::LogPath;
use crate::segment::{
    INDEX_SUFFIX, LOG_SUFFIX, Segment, TIME_INDEX_SUFFIX, file_name, parse_offset,
};

/// The entries of a journal that were not replayed yet.
pub(crate) struct Replay {
    dir: PathBuf,
    /// The journal and the files with pending entries.
    files: Vec<JournalFile>,
    segments: BTreeMap<Key, Journaled>,
    /// For the logs that were replayed: everything below this offset was durable.
    durable_ends: Vec<(TopicPartition, Offset)>,
    /// The checkpointed log start offsets, once they are needed. That of a log does not change before its replay.
    starts: OnceLock<Offsets>,
    /// Held while lost records are noted.
    noting: Mutex<()>,
}

struct JournalFile {
    path: PathBuf,
    file: Arc<dyn File>,
    summary: Summary,
    /// No later start replays it.
    is_finished: bool,
}

/// The generation of some entries, and the base offset of their segment.
type Key = (Generation, Offset);

/// The entries for one segment.
struct Journaled {
    generation: Generation,
    partition: TopicPartition,
    topic_id: TopicId,
    base: Offset,
    /// By their position in the segment.
    pieces: BTreeMap<u32, Piece>,
}

/// Where the batches of an entry are in the journal.
#[derive(Clone, Copy)]
struct Piece {
    /// Index of the file.
    file: usize,
    at: u64,
    len: u32,
}

/// Batches of the journal that their segment lacks.
pub(crate) struct MissingBatches {
    pub(crate) partition: TopicPartition,
    pub(crate) bytes: u64,
    /// The whole segment is missing, so a replay cannot restore them.
    pub(crate) is_segment_lost: bool,
}

/// What has become of the segment of some entries.
enum Target {
    File(Arc<dyn File>),
    /// A roll has created it, and its name may not be on disk. `None` if a power failure has taken it.
    Rolled(Option<Arc<dyn File>>),
    /// The entries no longer count.
    Obsolete,
    /// The entries count, but the file is missing.
    Lost,
}

impl Replay {
    /// Read the journal of the data directory `dir` and its pending entries, if it has any. Nothing is opened for writing.
    pub(crate) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Self>> {
        let mut paths = side_files::pending(fs, dir)?;
        paths.push(dir.join(FILE_NAME));
        let replay = Self::read_files(fs, dir, paths)?;
        Ok((!replay.files.is_empty()).then_some(replay))
    }

    fn read_files(fs: &dyn Fs, dir: &Path, paths: Vec<PathBuf>) -> io::Result<Self> {
        let mut replay = Self {
            dir: dir.to_owned(),
            files: Vec::new(),
            segments: BTreeMap::new(),
            durable_ends: Vec::new(),
            starts: OnceLock::new(),
            noting: Mutex::default(),
        };
        for path in paths {
            let Some(file) = open_if_exists(fs, &path, OpenMode::Read)? else {
                continue;
            };
            let summary = frames::read(&*file, &mut |entry, at| replay.add(entry, at));
            let summary = summary.map_err(|error| {
                let what = format!("{}: {error}", path.display());
                io::Error::new(error.kind(), what)
            })?;
            replay.files.push(JournalFile {
                path,
                file,
                summary,
                is_finished: false,
            });
        }
        Ok(replay)
    }

    /// Copy the entries of these partitions from the journal of `dir` to a file of pending entries, whose path is returned.
    /// The journal must not be written meanwhile.
    pub(crate) fn save_pending(
        fs: &dyn Fs,
        dir: &Path,
        partitions: &[TopicPartition],
    ) -> io::Result<PathBuf> {
        let mut replay = Self::read_files(fs, dir, vec![dir.join(FILE_NAME)])?;
        (replay.segments).retain(|_, segment| partitions.contains(&segment.partition));
        replay.write_pending(fs)
    }

    /// Rewrite the files of pending entries in `dir` without those that no longer count, or delete them if none is left. The
    /// entries of a partition that `may_wait` for a replay stay, because its directory may only be away.
    pub(crate) fn erase_pending(
        fs: &dyn Fs,
        dir: &Path,
        may_wait: &dyn Fn(&TopicPartition) -> bool,
    ) -> io::Result<()> {
        for path in side_files::pending(fs, dir)? {
            let mut replay = Self::read_files(fs, dir, vec![path.clone()])?;
            let mut obsolete = Vec::new();
            for (key, segment) in &replay.segments {
                if !may_wait(&segment.partition)
                    && let Target::Obsolete = replay.open_segment(fs, segment, OpenMode::Read)?
                {
                    obsolete.push(*key);
                }
            }
            if obsolete.is_empty() || replay.damage().next().is_some() {
                continue;
            }
            replay.segments.retain(|key, _| !obsolete.contains(key));
            if !replay.is_done() {
                replay.write_pending(fs)?;
            }
            fs.remove_file(&path)?;
            fs.sync_dir(dir)?;
        }
        Ok(())
    }

    fn write_pending(&self, fs: &dyn Fs) -> io::Result<PathBuf> {
        PendingWriter::write(fs, &self.dir, &|writer| {
            let mut bytes = Vec::new();
            for segment in self.segments.values() {
                for (position, piece) in &segment.pieces {
                    self.read_piece(*piece, &mut bytes)?;
                    let entry = Entry {
                        generation: segment.generation,
                        topic_id: segment.topic_id,
                        topic: &segment.partition.topic,
                        partition: segment.partition.partition,
                        segment: segment.base,
                        position: *position,
                        len: piece.len,
                    };
                    writer.add(&entry, &bytes)?;
                }
            }
            Ok(())
        })
    }

    /// Move the entries that could not be replayed to a file of their own, and empty the journal for the other logs.
    pub(crate) fn leave_ring(&mut self, fs: &dyn Fs) -> io::Result<()> {
        let pending = Self::read_files(fs, &self.dir, vec![self.write_pending(fs)?])?;
        self.finish(fs)?;
        (self.files, self.segments) = (pending.files, pending.segments);
        Ok(())
    }

    /// Whether the file of the ring has entries for this replay, so that it must not be written.
    pub(crate) fn needs_ring(&self) -> bool {
        self.files.iter().any(JournalFile::is_ring)
    }

    /// Add an entry whose batches are at position `at` of the file that is being read.
    fn add(&mut self, entry: &Entry<'_>, at: u64) {
        let generation = entry.generation;
        let segment = self
            .segments
            .entry((generation, entry.segment))
            .or_insert_with(|| Journaled {
                generation,
                partition: TopicPartition {
                    topic: entry.topic.to_owned(),
                    partition: entry.partition,
                },
                topic_id: entry.topic_id,
                base: entry.segment,
                pieces: BTreeMap::new(),
            });
        let (file, len) = (self.files.len(), entry.len);
        let new = Piece { file, at, len };
        let piece = segment.pieces.entry(entry.position).or_insert(new);
        if new.len > piece.len {
            *piece = new;
        }
    }

    /// The damaged files, and what is wrong with them.
    pub(crate) fn damage(&self) -> impl Iterator<Item = (&Path, Damage)> {
        let files = self.files.iter();
        files.filter_map(|file| Some((&*file.path, file.summary.damage?)))
    }

    /// For the logs that were replayed since the last call: everything below this offset was durable.
    pub(crate) fn take_durable_ends(&mut self) -> Vec<(TopicPartition, Offset)> {
        std::mem::take(&mut self.durable_ends)
    }

    /// Whether all entries were replayed.
    pub(crate) fn is_done(&self) -> bool {
        self.segments.is_empty()
    }

    /// What the segments lack of the journal.
    pub(crate) fn missing(&self, fs: &dyn Fs) -> io::Result<Vec<MissingBatches>> {
        let mut missing = Vec::new();
        let (mut bytes, mut found) = (Vec::new(), Vec::new());
        for segment in self.segments.values() {
            let (file, is_segment_lost) = match self.open_segment(fs, segment, OpenMode::Read)? {
                Target::File(file) => (Some(file), false),
                Target::Rolled(file) => (file, false),
                Target::Obsolete => continue,
                Target::Lost => (None, true),
            };
            let mut size = 0;
            for (position, piece) in &segment.pieces {
                self.read_piece(*piece, &mut bytes)?;
                let is_held = match &file {
                    Some(file) => holds(&**file, *position, &bytes, &mut found)?,
                    None => false,
                };
                if !is_held {
                    size += u64::from(piece.len);
                }
            }
            if size > 0 {
                missing.push(MissingBatches {
                    partition: segment.partition.clone(),
                    bytes: size,
                    is_segment_lost,
                });
            }
        }
        Ok(missing)
    }

    /// Replay the entries of one partition, or of all with `threads` at a time. Those of a segment for which this fails are
    /// kept for the next call; the first error is returned.
    pub(crate) fn run(
        &mut self,
        fs: &Arc<dyn Fs>,
        only: Option<&TopicPartition>,
        threads: usize,
    ) -> io::Result<()> {
        let is_wanted = |segment: &&Journaled| only.is_none_or(|only| segment.partition == *only);
        let wanted: Vec<&Journaled> = self.segments.values().filter(is_wanted).collect();
        let file_system = FileSystemSync::open(&**fs, &self.dir);
        let shared = Some(&file_system).filter(|it| it.is_worth(wanted.len()));
        let mut outcomes = self.replay_all(fs, &wanted, shared, threads);
        if shared.is_some_and(|it| !it.sync()) {
            outcomes = self.replay_all(fs, &wanted, None, threads);
        }
        let mut first_error = Ok(());
        for (key, outcome) in outcomes {
            if let Ok(end) = &outcome
                && let Some(segment) = self.segments.remove(&key)
            {
                (self.durable_ends).extend(end.map(|end| (segment.partition, end)));
            }
            first_error = first_error.and(outcome.map(drop));
        }
        first_error
    }

    /// Replay these segments, `threads` at a time. Those on `shared` are not synced.
    fn replay_all(
        &self,
        fs: &Arc<dyn Fs>,
        segments: &[&Journaled],
        shared: Option<&FileSystemSync>,
        threads: usize,
    ) -> Vec<(Key, io::Result<Option<Offset>>)> {
        let (left, outcomes) = (Mutex::new(segments.iter()), Mutex::new(Vec::new()));
        let next = || lock(&left).next();
        let work = || {
            while let Some(segment) = next() {
                let outcome = self.replay(fs, segment, shared);
                lock(&outcomes).push(((segment.generation, segment.base), outcome));
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..threads.min(segments.len()) {
                scope.spawn(work);
            }
            work();
        });
        unpoisoned(outcomes.into_inner())
    }

    /// Empty the journal and delete the pending entries, once [all entries were replayed](Self::is_done). A damaged file
    /// is kept under another name.
    pub(crate) fn finish(&mut self, fs: &dyn Fs) -> io::Result<()> {
        for file in self.files.iter_mut().filter(|file| !file.is_finished) {
            file.finish(fs, &self.dir)?;
            file.is_finished = true;
        }
        Ok(())
    }

    /// Write the batches of one segment, and sync it unless it is on `shared`. Returns their end offset, or `None` if they
    /// no longer count.
    fn replay(
        &self,
        fs: &Arc<dyn Fs>,
        segment: &Journaled,
        shared: Option<&FileSystemSync>,
    ) -> io::Result<Option<Offset>> {
        let dir = self.log_dir(segment);
        let path = |suffix| dir.join(file_name(segment.base, suffix));
        let (file, is_new) = match self.open_segment(&**fs, segment, OpenMode::Write)? {
            Target::File(file) => (file, false),
            Target::Rolled(_) => {
                // Recovery fills the indexes. It would take missing ones for damage.
                fs.open(&path(INDEX_SUFFIX), OpenMode::Create)?;
                fs.open(&path(TIME_INDEX_SUFFIX), OpenMode::Create)?;
                (fs.open(&path(LOG_SUFFIX), OpenMode::Create)?, true)
            }
            Target::Obsolete => return Ok(None),
            Target::Lost => {
                let first = segment.pieces.keys().next().copied();
                self.set_aside(&**fs, segment, first.unwrap_or(0))?;
                return self.end_of(segment);
            }
        };
        let (mut bytes, mut found, mut restored) = (Vec::new(), Vec::new(), 0);
        let mut written_to = None;
        for (position, piece) in &segment.pieces {
            self.read_piece(*piece, &mut bytes)?;
            if !holds(&*file, *position, &bytes, &mut found)? {
                // What is between two entries was flushed, or was in a damaged frame.
                let is_after_gap = written_to.is_none_or(|end| end < *position);
                if is_after_gap && !self.follows(fs, segment, *position, &bytes)? {
                    self.set_aside(&**fs, segment, *position)?;
                    break;
                }
                restored += bytes.len();
            }
            write_all_at(&*file, &[&bytes], (*position).into())?;
            written_to = written_to.max(Some(position + piece.len));
        }
        let is_shared = |path: &Path| shared.is_some_and(|it| it.holds(path));
        if !is_shared(&path(LOG_SUFFIX)) {
            file.sync_data()?;
        }
        if is_new && !is_shared(&dir) {
            fs.sync_dir(&dir)?;
        }
        if restored > 0 {
            tracing::info!(partition = %segment.partition, bytes = restored, "restored batches from the journal");
        }
        self.end_of(segment)
    }

    /// The offset after the last batch of these entries.
    fn end_of(&self, segment: &Journaled) -> io::Result<Option<Offset>> {
        let mut bytes = Vec::new();
        if let Some(last) = segment.pieces.values().next_back() {
            self.read_piece(*last, &mut bytes)?;
        }
        Ok(end_offset(&bytes))
    }

    fn log_dir(&self, segment: &Journaled) -> PathBuf {
        self.dir.join(segment.partition.to_string())
    }

    /// Open the file of a segment, if its entries still count.
    fn open_segment(&self, fs: &dyn Fs, segment: &Journaled, mode: OpenMode) -> io::Result<Target> {
        let (partition, dir) = (&segment.partition, self.log_dir(segment));
        let is_log = matches!(DirName::parse(&partition.to_string()), DirName::Log(_));
        if !is_log || !fs.stat(&dir)?.is_some_and(|stat| stat.is_dir) {
            return Ok(Target::Obsolete);
        }
        let marks = fs.list(&dir)?.into_iter();
        let marks = marks.filter_map(|entry| MarkName::parse(&entry.name));
        // A power failure may leave both names of a mark that was renamed.
        let marks = marks.filter(|mark| mark.generation == segment.generation);
        let Some(first) = marks.map(|mark| mark.first.unwrap_or(segment.base)).max() else {
            // The mark may be on a disk that is not mounted.
            if fs.stat(&dir.join(partition_metadata::FILE_NAME))?.is_none() {
                let points = read_offsets(fs, &self.dir, RECOVERY_POINT_FILE).unwrap_or_default();
                check_present(fs, &dir, points.get(partition).copied())?;
            }
            return Ok(Target::Obsolete);
        };
        if segment.base < first {
            return Ok(Target::Obsolete);
        }
        // A topic id that cannot be read is reported when the log is opened.
        let found = partition_metadata::read(fs, &dir).ok().flatten();
        if found.is_some_and(|found| !partition_metadata::belongs_to(found, segment.topic_id))
            && !segment.topic_id.0.is_nil()
        {
            return Ok(Target::Obsolete);
        }
        // Its name is synced before the journal gives up its first batch.
        let is_rolled = segment.base > first && segment.pieces.contains_key(&0);
        match fs.open(&dir.join(file_name(segment.base, LOG_SUFFIX)), mode) {
            Ok(file) if is_rolled => Ok(Target::Rolled(Some(file))),
            Ok(file) => Ok(Target::File(file)),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Err(_) if self.is_below_start(fs, segment)? => Ok(Target::Obsolete),
            Err(_) if is_rolled => Ok(Target::Rolled(None)),
            // Retention may have deleted it. It deletes the last one only after the log start offset has passed it.
            Err(_) if self.has_later_segment(fs, segment)? => Ok(Target::Obsolete),
            Err(_) => Ok(Target::Lost),
        }
    }

    fn has_later_segment(&self, fs: &dyn Fs, segment: &Journaled) -> io::Result<bool> {
        let files = fs.list(&self.log_dir(segment))?;
        let mut bases =
            (files.iter()).filter_map(|it| parse_offset(it.name.strip_suffix(LOG_SUFFIX)?));
        Ok(bases.any(|base| base > segment.base))
    }

    /// Whether the checkpointed log start offset has passed all these entries.
    fn is_below_start(&self, fs: &dyn Fs, segment: &Journaled) -> io::Result<bool> {
        // Thousands of segments may ask.
        let starts = match self.starts.get() {
            Some(starts) => starts,
            None => {
                let starts = read_offsets(fs, &self.dir, LOG_START_FILE)?;
                self.starts.get_or_init(|| starts)
            }
        };
        let start = starts.get(&segment.partition).copied();
        Ok(start.is_some() && start >= self.end_of(segment)?)
    }

    /// Whether the segment has whole batches up to `position`, all below those in `bytes`. It has not if the disk has
    /// damaged it, or if a program has changed it without opening the log.
    fn follows(
        &self,
        fs: &Arc<dyn Fs>,
        segment: &Journaled,
        position: u32,
        bytes: &[u8],
    ) -> io::Result<bool> {
        let Some(first) = BatchHeader::read_stored(bytes) else {
            return Ok(false);
        };
        let dir = LogPath::new(&self.log_dir(segment));
        let before = Segment::new(fs, &dir, segment.base, position, 0);
        if before.log.len()? < u64::from(position) {
            return Ok(false);
        }
        // The index may have an entry for `first`, which would be of no use.
        let previous = Offset(first.base_offset().0.saturating_sub(1)).max(segment.base);
        match before.find(previous, position, Source::Disk) {
            Ok(None) => Ok(true),
            Ok(Some(last)) => {
                Ok(last.end() == u64::from(position) && last.header.last_offset() == previous)
            }
            Err(ReadError::Io(error)) => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// Keep batches that cannot be put in their place, which is from `position` on, like those that recovery removes.
    fn set_aside(&self, fs: &dyn Fs, segment: &Journaled, position: u32) -> io::Result<()> {
        let dir = self.log_dir(segment);
        let reason = format!(
            "{} lacks batches before those in the journal",
            segment.partition
        );
        // Several segments are replayed at a time.
        let one_at_a_time = lock(&self.noting);
        lost_records::note(fs, &self.dir, &reason)?;
        drop(one_at_a_time);
        let path = unused_path(fs, &dir, segment.base, position.into())?;
        let out = fs.open(&path, OpenMode::Truncate)?;
        let keep = || {
            let (mut bytes, mut at) = (Vec::new(), 0);
            for (_, piece) in segment.pieces.range(position..) {
                self.read_piece(*piece, &mut bytes)?;
                write_all_at(&*out, &[&bytes], at)?;
                at += u64::from(piece.len);
            }
            out.sync_data()?;
            fs.sync_dir(&dir)
        };
        keep().inspect_err(|_| drop(fs.remove_file(&path)))?;
        tracing::error!(partition = %segment.partition, base = %segment.base, position, kept = %path.display(), "the segment is missing, or damaged before batches in the journal; these are kept in a file");
        Ok(())
    }

    fn read_piece(&self, piece: Piece, bytes: &mut Vec<u8>) -> io::Result<()> {
        bytes.resize(piece.len as usize, 0);
        match read_up_to(&*self.files[piece.file].file, bytes, piece.at)? == bytes.len() {
            true => Ok(()),
            false => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

impl JournalFile {
    fn is_ring(&self) -> bool {
        self.path.ends_with(FILE_NAME)
    }

    /// Make sure that no later start replays this file.
    fn finish(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        match (self.summary.damage, self.summary.header) {
            (Some(damage), _) => {
                let reason = format!("{}: {damage}", self.path.display());
                lost_records::note(fs, dir, &reason)?;
                let kept = side_files::keep_damaged(fs, dir, &self.path)?;
                tracing::error!(path = %self.path.display(), %damage, kept = %kept.display(), "the journal is damaged, so acknowledged records may be missing: its whole frames were replayed, and the file is kept");
                fs.sync_dir(dir)
            }
            (
                None,
                Some(Header {
                    version: Version::First,
                    ..
                }),
            ) if self.is_ring() && !self.summary.has_frames => Ok(()),
            (None, Some(header)) if self.is_ring() => {
                let empty = Header {
                    version: Version::First,
                    sequence: random_bits(),
                    ..header
                };
                let file = fs.open(&self.path, OpenMode::Write)?;
                write_all_at(&*file, &[&empty.encode()], 0)?;
                file.sync_data()
            }
            (None, _) => {
                remove_if_exists(fs, &self.path)?;
                fs.sync_dir(dir)
            }
        }
    }
}

/// The offset after the last of these batches.
fn end_offset(mut batches: &[u8]) -> Option<Offset> {
    let mut end = None;
    while let Some((header, _, rest)) = split_stored(batches) {
        (end, batches) = (Some(header.next_offset()), rest);
    }
    end
}

/// Whether `file` has `bytes` at `position`. They are read into `found`.
fn holds(file: &dyn File, position: u32, bytes: &[u8], found: &mut Vec<u8>) -> io::Result<bool> {
    found.resize(bytes.len(), 0);
    let read = read_up_to(file, found, position.into())?;
    Ok(found[..read] == *bytes)
}
