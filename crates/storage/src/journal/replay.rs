//! Reads the journal after a crash, and writes its batches to their segments again.
//!
//! A replay writes the bytes that the broker had written, to the same places, and creates no segment. It can be repeated
//! after any interruption, because the journal is emptied only once all segments are synced. Batches that a segment seems
//! to have are written, too: after a kill they may only be in the page cache, and after a failed sync the kernel no longer
//! knows that.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{Offset, TopicId, TopicPartition};
use ottla_protocol::record::BatchHeader;

use super::FILE_NAME;
use super::format::{
    BLOCKS, Entry, FRAME_HEADER_LEN, HEADER_LEN, Header, NoHeader, entries_of, peek_frame,
};
use crate::checkpoint::{RECOVERY_POINT_FILE, partition_metadata, read_offsets};
use crate::error::ReadError;
use crate::fs::{File, Fs, OpenMode, Source, read_up_to, remove_if_exists, write_all_at};
use crate::lock::{lock, unpoisoned};
use crate::log::dir_name::DirName;
use crate::log::journal_mark::{Generation, random_bits};
use crate::log::recovery::files::check_present;
use crate::log::recovery::removed::unused_path;
use crate::segment::lazy_file::LogPath;
use crate::segment::{LOG_SUFFIX, Segment, file_name};

/// The entries of a journal that were not replayed yet.
pub(crate) struct Replay {
    dir: PathBuf,
    file: Arc<dyn File>,
    /// `None` if it is damaged.
    header: Option<Header>,
    has_frames: bool,
    segments: BTreeMap<Generation, Journaled>,
}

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
    at: u64,
    len: u32,
}

impl Replay {
    /// Read the journal of the data directory `dir`, if it has one. Nothing is opened for writing.
    pub(crate) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(FILE_NAME);
        let file = match fs.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut replay = Self {
            dir: dir.to_owned(),
            file,
            header: None,
            has_frames: false,
            segments: BTreeMap::new(),
        };
        let named = |error: io::Error| {
            let what = format!("{}: {error}", path.display());
            io::Error::new(error.kind(), what)
        };
        replay.read_frames().map_err(named)?;
        Ok(Some(replay))
    }

    fn read_frames(&mut self) -> io::Result<()> {
        let mut bytes = [0; HEADER_LEN];
        read_up_to(&*self.file, &mut bytes, 0)?;
        match Header::decode(&bytes) {
            Ok(header) => self.follow(header),
            Err(NoHeader::Damaged) => self.search(),
            Err(NoHeader::Version(version)) => {
                let what = format!(
                    "a later release has written this journal (version {version}): start that release once, and stop it cleanly"
                );
                Err(io::Error::new(io::ErrorKind::InvalidData, what))
            }
        }
    }

    /// Read the frames from the oldest one that is needed to the first that was not written completely.
    fn follow(&mut self, header: Header) -> io::Result<()> {
        self.header = Some(header);
        let (mut at, mut sequence, mut frame) = (header.position, header.sequence, Vec::new());
        loop {
            if !self.read_frame(at, Some(sequence), &mut frame)? {
                at = header.block as u64;
                if !self.read_frame(at, Some(sequence), &mut frame)? {
                    return Ok(());
                }
            }
            at += frame.len().next_multiple_of(header.block) as u64;
            sequence = sequence.wrapping_add(1);
        }
    }

    /// Read all frames in the file. Those that are no longer needed do no harm.
    fn search(&mut self) -> io::Result<()> {
        let mut frame = Vec::new();
        for at in (0..self.file.len()?).step_by(BLOCKS[0]) {
            self.read_frame(at, None, &mut frame)?;
        }
        Ok(())
    }

    /// Read the frame at position `at` into `frame`, and add its entries. False if there is none with this sequence number.
    fn read_frame(
        &mut self,
        at: u64,
        sequence: Option<u64>,
        frame: &mut Vec<u8>,
    ) -> io::Result<bool> {
        let mut head = [0; FRAME_HEADER_LEN];
        if i64::try_from(at).is_ok() {
            read_up_to(&*self.file, &mut head, at)?;
        }
        let is_next = |(_, found): &(usize, u64)| sequence.is_none_or(|next| next == *found);
        let Some((len, _)) = peek_frame(&head).filter(is_next) else {
            return Ok(false);
        };
        frame.resize(len, 0);
        let read = read_up_to(&*self.file, frame, at)?;
        let Some(mut entries) = entries_of(&frame[..read]) else {
            return Ok(false);
        };
        while let Some(entry) = Entry::decode(&mut entries) {
            let end = at + (read - entries.len()) as u64;
            self.add(&entry, end - u64::from(entry.len));
        }
        self.has_frames = true;
        Ok(true)
    }

    /// Add an entry whose batches are at position `at` of the journal.
    fn add(&mut self, entry: &Entry<'_>, at: u64) {
        let generation = entry.generation;
        let segment = self
            .segments
            .entry(generation)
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
        let new = Piece { at, len: entry.len };
        let piece = segment.pieces.entry(entry.position).or_insert(new);
        if new.len > piece.len {
            *piece = new;
        }
    }

    /// Whether the header could not be read.
    pub(crate) fn is_damaged(&self) -> bool {
        self.header.is_none()
    }

    /// Whether all entries were replayed.
    pub(crate) fn is_done(&self) -> bool {
        self.segments.is_empty()
    }

    /// The partitions whose segments lack batches of the journal, with the size of these in bytes.
    pub(crate) fn missing(&self, fs: &dyn Fs) -> io::Result<Vec<(TopicPartition, u64)>> {
        let mut missing = Vec::new();
        let (mut bytes, mut found) = (Vec::new(), Vec::new());
        for segment in self.segments.values() {
            let Some(file) = self.open_segment(fs, segment, OpenMode::Read)? else {
                continue;
            };
            let mut size = 0;
            for (position, piece) in &segment.pieces {
                self.read_piece(*piece, &mut bytes)?;
                if !holds(&*file, *position, &bytes, &mut found)? {
                    size += u64::from(piece.len);
                }
            }
            if size > 0 {
                missing.push((segment.partition.clone(), size));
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
        let (left, outcomes) = (Mutex::new(wanted.iter()), Mutex::new(Vec::new()));
        let next = || lock(&left).next();
        let work = || {
            while let Some(segment) = next() {
                let outcome = self.replay(fs, segment);
                lock(&outcomes).push((segment.generation, outcome));
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..threads.min(wanted.len()) {
                scope.spawn(work);
            }
            work();
        });
        let mut first_error = Ok(());
        for (generation, outcome) in unpoisoned(outcomes.into_inner()) {
            if outcome.is_ok() {
                self.segments.remove(&generation);
            }
            first_error = first_error.and(outcome);
        }
        first_error
    }

    /// Empty the journal, once [all entries were replayed](Self::is_done).
    pub(crate) fn finish(&self, fs: &dyn Fs) -> io::Result<()> {
        let path = self.dir.join(FILE_NAME);
        let Some(header) = self.header else {
            tracing::warn!(path = %path.display(), "the header of the journal is damaged: replayed all entries that were found, and deleting it");
            remove_if_exists(fs, &path)?;
            return fs.sync_dir(&self.dir);
        };
        if !self.has_frames {
            return Ok(());
        }
        let sequence = random_bits();
        let file = fs.open(&path, OpenMode::Write)?;
        write_all_at(&*file, &[&Header { sequence, ..header }.encode()], 0)?;
        file.sync_data()
    }

    fn replay(&self, fs: &Arc<dyn Fs>, segment: &Journaled) -> io::Result<()> {
        let Some(file) = self.open_segment(&**fs, segment, OpenMode::Write)? else {
            return Ok(());
        };
        let (mut bytes, mut found, mut restored) = (Vec::new(), Vec::new(), 0);
        for (index, (position, piece)) in segment.pieces.iter().enumerate() {
            self.read_piece(*piece, &mut bytes)?;
            if !holds(&*file, *position, &bytes, &mut found)? {
                if index == 0 && !self.follows(fs, segment, *position, &bytes)? {
                    return self.set_aside(&**fs, segment, *position);
                }
                restored += bytes.len();
            }
            write_all_at(&*file, &[&bytes], (*position).into())?;
        }
        file.sync_data()?;
        if restored > 0 {
            tracing::info!(partition = %segment.partition, bytes = restored, "restored batches from the journal");
        }
        Ok(())
    }

    fn log_dir(&self, segment: &Journaled) -> PathBuf {
        self.dir.join(segment.partition.to_string())
    }

    /// Open the file of a segment. `None` if its entries no longer count.
    fn open_segment(
        &self,
        fs: &dyn Fs,
        segment: &Journaled,
        mode: OpenMode,
    ) -> io::Result<Option<Arc<dyn File>>> {
        let (partition, dir) = (&segment.partition, self.log_dir(segment));
        let is_log = matches!(DirName::parse(&partition.to_string()), DirName::Log(_));
        if !is_log || !fs.stat(&dir)?.is_some_and(|stat| stat.is_dir) {
            return Ok(None);
        }
        let mark = dir.join(segment.generation.file_name());
        if fs.stat(&mark)?.is_none() {
            // The mark may be on a disk that is not mounted.
            if fs.stat(&dir.join(partition_metadata::FILE_NAME))?.is_none() {
                let points = read_offsets(fs, &self.dir, RECOVERY_POINT_FILE).unwrap_or_default();
                check_present(fs, &dir, points.get(partition).copied())?;
            }
            return Ok(None);
        }
        // A topic id that cannot be read is reported when the log is opened.
        let found = partition_metadata::read(fs, &dir).ok().flatten();
        if found.is_some_and(|found| found != segment.topic_id && !segment.topic_id.0.is_nil()) {
            return Ok(None);
        }
        match fs.open(&dir.join(file_name(segment.base, LOG_SUFFIX)), mode) {
            // Retention has deleted it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => file.map(Some),
        }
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
        let path = unused_path(fs, &dir, segment.base, position.into())?;
        let out = fs.open(&path, OpenMode::Truncate)?;
        let keep = || {
            let (mut bytes, mut at) = (Vec::new(), 0);
            for piece in segment.pieces.values() {
                self.read_piece(*piece, &mut bytes)?;
                write_all_at(&*out, &[&bytes], at)?;
                at += u64::from(piece.len);
            }
            out.sync_data()?;
            fs.sync_dir(&dir)
        };
        keep().inspect_err(|_| drop(fs.remove_file(&path)))?;
        tracing::error!(partition = %segment.partition, base = %segment.base, position, kept = %path.display(), "the segment is damaged before batches in the journal; these are kept in a file");
        Ok(())
    }

    fn read_piece(&self, piece: Piece, bytes: &mut Vec<u8>) -> io::Result<()> {
        bytes.resize(piece.len as usize, 0);
        match read_up_to(&*self.file, bytes, piece.at)? == bytes.len() {
            true => Ok(()),
            false => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

/// Whether `file` has `bytes` at `position`. They are read into `found`.
fn holds(file: &dyn File, position: u32, bytes: &[u8], found: &mut Vec<u8>) -> io::Result<bool> {
    found.resize(bytes.len(), 0);
    let read = read_up_to(file, found, position.into())?;
    Ok(found[..read] == *bytes)
}
