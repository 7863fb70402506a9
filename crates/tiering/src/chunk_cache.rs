//! The cache from which remote batches are sent: ranges of objects, each in an unnamed file of its own.
//!
//! Closing a file evicts it, and a crash leaves nothing behind. A file is never changed or used again, because `sendfile`
//! may still refer to its pages. A chunk begins where a reader needs it, and the chunks of an object do not overlap. An
//! object on a local disk needs no other file: its chunks are ranges of it in the page cache.
//!
//! Room is reserved before a download. A chunk is *busy*, and cannot be evicted, while it is downloaded or sent, and until
//! the read that asked for it has come back. A read may need several chunks, so the further it has got, the more of the
//! cache it may make busy ([`Need`]): reads that have begun can always end, however many others wait.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use ottla_storage::lock::lock;
use ottla_storage::{File, platform};
use uuid::Uuid;

use crate::counters::Counters;
use crate::host::Clock;
use crate::object_key::ObjectKind;
use crate::pool::Pool;
use crate::remote_object::RemoteObject;
use crate::settings::Settings;
use crate::store::{Sink, StoreError};
use crate::throttle::Throttle;

/// Size of a chunk of batches, and that while there are more readers than room.
const CHUNK: u64 = 4 << 20;
const SMALL_CHUNK: u64 = 1 << 20;
/// Size of a chunk of indexes. These are aligned.
const INDEX_CHUNK: u64 = 64 << 10;
/// Size of the cache while its disk is nearly full.
const TIGHT_BYTES: u64 = 16 << 20;
/// Chunks that were read to their end are kept up to this size, for readers close behind. The others are closed before
/// the kernel has written them to the disk.
const PASSED_BYTES: u64 = 64 << 20;
/// Maximum number of chunks that are downloaded ahead of a reader.
const MAX_READ_AHEAD: u8 = 8;
/// How long a new chunk waits for its reader.
const WANTED_FOR: Duration = Duration::from_secs(5);
/// How long read-ahead leaves a chunk to a slow reader.
const READ_FOR: Duration = Duration::from_secs(60);
/// How long chunks stay small after a read has found no room.
const CROWDED_FOR: Duration = Duration::from_secs(10);
/// When a read that has found no room tries again.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(20);
/// How long the error of a download is the answer to all who need it.
pub(crate) const FAILED_FOR: Duration = Duration::from_millis(500);

type ObjectId = (Uuid, ObjectKind);

/// Why a chunk is needed. The value is how many eighths of the cache may be busy with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// Nobody waits for it yet.
    ReadAhead = 4,
    /// The index in which a read looks for its first batch.
    Index = 5,
    /// The header of that batch.
    FirstBatch = 6,
    /// The rest of it.
    RestOfBatch = 7,
    /// What is needed to answer with batches that are there.
    Completion = 8,
}

/// Why a read cannot go on now.
#[derive(Clone, Debug)]
pub(crate) enum Blocked {
    /// The waker is woken when a download has ended.
    Downloading,
    /// Try again after this time.
    RetryAfter(Duration),
    /// The download has failed a moment ago.
    Failed(StoreError),
}

/// A range of an object in a file. It stays in the cache while this exists.
#[derive(Clone)]
pub(crate) struct Chunk {
    pub(crate) range: Range<u64>,
    pub(crate) file: Arc<dyn File>,
    /// The position in the object at which the file begins.
    pub(crate) file_start: u64,
}

/// The cache, with the threads that fill it.
pub(crate) struct ChunkCache {
    pub(crate) pool: Pool,
    pub(crate) throttle: Throttle,
    dir: PathBuf,
    max_bytes: u64,
    clock: Arc<dyn Clock>,
    counters: Arc<Counters>,
    state: Mutex<State>,
}

struct State {
    /// The entries of each object, ascending.
    objects: HashMap<ObjectId, Vec<Entry>>,
    limit: Usage,
    crowded_until: Duration,
    /// This need and lesser ones have found no room, and are refused without another search until this time.
    refused: Option<(Need, Duration)>,
}

struct Entry {
    range: Range<u64>,
    content: Content,
    used_at: Duration,
    wanted_until: Duration,
    is_passed: bool,
    /// Its file is the whole object.
    is_in_place: bool,
    /// How many chunks to download ahead of its reader.
    read_ahead: u8,
}

enum Content {
    Downloading(Vec<Waker>),
    Ready(Arc<dyn File>),
    Failed(StoreError, Duration),
}

/// Bytes and files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) bytes: u64,
    pub(crate) files: u64,
}

impl Usage {
    fn from_entries<'a>(entries: impl Iterator<Item = &'a Entry>) -> Self {
        let with_file = entries.filter(|entry| !matches!(entry.content, Content::Failed(..)));
        with_file.fold(Self::default(), |sum, entry| Self {
            bytes: sum.bytes + entry.len(),
            files: sum.files + 1,
        })
    }
}

impl Entry {
    fn len(&self) -> u64 {
        self.range.end - self.range.start
    }

    fn is_busy(&self, now: Duration) -> bool {
        match &self.content {
            Content::Downloading(_) => true,
            Content::Ready(file) => Arc::strong_count(file) > 1 || self.wanted_until > now,
            Content::Failed(..) => false,
        }
    }

    /// Whether a chunk for `need` must not take its place.
    fn is_kept(&self, kind: ObjectKind, need: Need, now: Duration) -> bool {
        let is_read = kind == ObjectKind::Log && !self.is_passed && self.used_at + READ_FOR > now;
        self.is_busy(now) || need == Need::ReadAhead && is_read
    }

    fn chunk(&self) -> Option<Chunk> {
        let Content::Ready(file) = &self.content else {
            return None;
        };
        let (range, file) = (self.range.clone(), Arc::clone(file));
        let file_start = if self.is_in_place { 0 } else { range.start };
        Some(Chunk {
            range,
            file,
            file_start,
        })
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if let (Content::Ready(file), true) = (&self.content, self.is_in_place)
            && let Some(fd) = file.fd()
        {
            platform::current().drop_pages(fd, self.range.start, NonZeroU64::new(self.len()));
        }
    }
}

impl State {
    fn entries(&self) -> impl Iterator<Item = (ObjectId, &Entry)> {
        (self.objects.iter()).flat_map(|(id, entries)| entries.iter().map(|entry| (*id, entry)))
    }

    /// The entries of an object that end after `position`.
    fn after(&mut self, object: ObjectId, position: u64) -> &mut [Entry] {
        let entries = self.objects.get_mut(&object);
        let entries = entries.map(Vec::as_mut_slice).unwrap_or_default();
        let first = entries.partition_point(|entry| entry.range.end <= position);
        &mut entries[first..]
    }

    fn at(&mut self, object: ObjectId, position: u64) -> Option<&mut Entry> {
        (self.after(object, position).first_mut()).filter(|entry| entry.range.start <= position)
    }

    fn remove(&mut self, object: ObjectId, start: u64) -> Option<Entry> {
        let entries = self.objects.get_mut(&object)?;
        let entry = entries.remove(entries.iter().position(|e| e.range.start == start)?);
        if entries.is_empty() {
            self.objects.remove(&object);
        }
        Some(entry)
    }

    /// Whether `len` more bytes may be busy. A batch that is too large for the rule counts as an eighth of the cache, which
    /// may then be exceeded by the rest of it.
    fn has_room(&mut self, len: u64, need: Need, now: Duration) -> bool {
        if (self.refused).is_some_and(|(refused, until)| need <= refused && now < until) {
            return false;
        }
        let kept = (self.entries()).filter(|(id, entry)| entry.is_kept(id.1, need, now));
        let (kept, limit) = (
            Usage::from_entries(kept.map(|(_, entry)| entry)),
            self.limit,
        );
        let has_room = kept.bytes + len.min(limit.bytes / 8) <= limit.bytes / 8 * need as u64
            && kept.files < limit.files / 8 * need as u64;
        if !has_room {
            self.refused = Some((need, now + RETRY_AFTER / 4));
        }
        if !has_room && need != Need::ReadAhead {
            self.crowded_until = now + CROWDED_FOR;
        }
        has_room
    }

    /// Evict what has to go for a file with `len` more bytes. The caller closes the files, which takes time.
    fn evict(&mut self, len: u64, now: Duration) -> Vec<Entry> {
        self.objects.retain(|_, entries| {
            entries.retain(|e| !matches!(e.content, Content::Failed(_, until) if until <= now));
            !entries.is_empty()
        });
        let mut used = Usage::from_entries(self.entries().map(|(_, entry)| entry));
        let is_idle = |entry: &Entry| !entry.is_busy(now) && entry.chunk().is_some();
        let passed = self.entries().map(|(_, entry)| entry);
        let mut passed =
            Usage::from_entries(passed.filter(|entry| entry.is_passed && is_idle(entry))).bytes;
        let mut evicted = Vec::new();
        while used.bytes + len > self.limit.bytes
            || used.files >= self.limit.files
            || passed > PASSED_BYTES
        {
            let idle = self.entries().filter(|(_, entry)| is_idle(entry));
            let first = idle.min_by_key(|(_, entry)| (!entry.is_passed, entry.used_at));
            let first = first.map(|(id, entry)| (id, entry.range.start));
            let Some(entry) = first.and_then(|(id, start)| self.remove(id, start)) else {
                break;
            };
            (used.bytes, used.files) = (used.bytes - entry.len(), used.files - 1);
            // Senders drop their chunks at any time, so it may not have been counted.
            passed = passed.saturating_sub(u64::from(entry.is_passed) * entry.len());
            evicted.push(entry);
        }
        evicted
    }

    fn chunk_size(&self, now: Duration) -> u64 {
        let size = match now < self.crowded_until {
            true => SMALL_CHUNK,
            false => CHUNK,
        };
        size.min(self.limit.bytes / 16)
    }
}

impl ChunkCache {
    pub(crate) fn new(settings: &Settings, clock: Arc<dyn Clock>, counters: Arc<Counters>) -> Self {
        let threads = settings.reader_threads;
        Self {
            pool: Pool::new("remote-read", threads, settings.prepare_thread),
            throttle: Throttle::new(),
            dir: settings.cache_dir.clone(),
            max_bytes: settings.cache_bytes,
            clock,
            counters,
            state: Mutex::new(State {
                objects: HashMap::new(),
                limit: Usage {
                    bytes: settings.cache_bytes,
                    files: settings.cache_files as u64,
                },
                crowded_until: Duration::ZERO,
                refused: None,
            }),
        }
    }

    /// What the cache has, with the room for downloads.
    pub(crate) fn usage(&self) -> Usage {
        Usage::from_entries(lock(&self.state).entries().map(|(_, entry)| entry))
    }

    /// Shrink the cache while its disk is nearly full, and close the files that nobody has read for a while.
    pub(crate) fn tidy(&self, is_disk_tight: bool) {
        let (now, mut state) = (self.clock.monotonic(), lock(&self.state));
        state.limit.bytes = match is_disk_tight {
            true => self.max_bytes.min(TIGHT_BYTES),
            false => self.max_bytes,
        };
        let mut evicted = Vec::new();
        let is_stale = |entry: &mut Entry| {
            // An open object keeps all its disk space after its deletion, and is cheap to open again.
            let kept_for = READ_FOR * if entry.is_in_place { 1 } else { 10 };
            !entry.is_busy(now) && entry.used_at + kept_for < now
        };
        for entries in state.objects.values_mut() {
            evicted.extend(entries.extract_if(.., is_stale));
        }
        evicted.append(&mut state.evict(0, now));
        drop(state);
        drop(evicted);
    }

    /// The chunk with the byte at `position`.
    pub(crate) fn chunk_at(&self, object: &RemoteObject, position: u64) -> Option<Chunk> {
        let (now, mut state) = (self.clock.monotonic(), lock(&self.state));
        let entry = state.at(object.id, position)?;
        entry.used_at = now;
        entry.chunk()
    }

    /// The chunks with the first bytes of `range`, as far as they follow each other.
    pub(crate) fn chunks(&self, object: &RemoteObject, range: Range<u64>) -> Vec<Chunk> {
        let (mut state, mut next) = (lock(&self.state), range.start);
        let follows = |entry: &Entry| {
            let follows = entry.range.start <= next && next < range.end;
            next = entry.range.end;
            entry.chunk().filter(|_| follows)
        };
        let entries = state.after(object.id, range.start).iter();
        entries.map_while(follows).collect()
    }

    /// A read has sent this range of batches, so the chunks that waited for it no longer do. Returns how many chunks to
    /// download ahead of it.
    pub(crate) fn served(&self, log: &RemoteObject, range: Range<u64>) -> u8 {
        let (now, mut state) = (self.clock.monotonic(), lock(&self.state));
        let mut read_ahead = 0;
        let entries = state.after(log.id, range.start).iter_mut();
        for entry in entries.take_while(|entry| entry.range.start < range.end) {
            (entry.used_at, entry.wanted_until) = (now, Duration::ZERO);
            entry.is_passed = entry.range.end <= range.end;
            read_ahead = read_ahead.max(entry.read_ahead);
        }
        state.refused = None;
        read_ahead * u8::from(now >= state.crowded_until)
    }

    /// A read no longer needs the indexes of a segment.
    pub(crate) fn release(&self, indexes: &RemoteObject) {
        for entry in lock(&self.state).after(indexes.id, 0) {
            entry.wanted_until = Duration::ZERO;
        }
    }

    /// Have the first bytes of `wanted` downloaded, and as many more as make a chunk. The download goes on if the reader
    /// goes away.
    pub(crate) fn request(
        self: &Arc<Self>,
        object: &Arc<RemoteObject>,
        wanted: Range<u64>,
        need: Need,
        waker: &Waker,
    ) -> Blocked {
        let (now, mut state) = (self.clock.monotonic(), lock(&self.state));
        if let Some(entry) = state.at(object.id, wanted.start)
            && matches!(entry.content, Content::Failed(_, until) if until <= now)
        {
            let start = entry.range.start;
            state.remove(object.id, start);
        }
        if state.at(object.id, wanted.start).is_none()
            && let Err(wait) = self.start(&mut state, object, wanted.clone(), (need, 1), now)
        {
            return Blocked::RetryAfter(wait);
        }
        match state.at(object.id, wanted.start).map(|e| &mut e.content) {
            Some(Content::Downloading(wakers)) => {
                add_waker(wakers, waker);
                Blocked::Downloading
            }
            Some(Content::Failed(error, _)) => Blocked::Failed(error.clone()),
            // It has arrived since the read.
            _ => Blocked::RetryAfter(Duration::ZERO),
        }
    }

    /// Have `count` chunks from `position` on downloaded, for a reader that has `read_ahead` in all. Returns how many are
    /// left at the end of the object; none if there is no free room.
    pub(crate) fn read_ahead(
        self: &Arc<Self>,
        object: &Arc<RemoteObject>,
        from: u64,
        mut count: u8,
        read_ahead: u8,
    ) -> u8 {
        let (now, mut state) = (self.clock.monotonic(), lock(&self.state));
        let need = (Need::ReadAhead, (2 * read_ahead).min(MAX_READ_AHEAD));
        let mut position = from;
        while count > 0 && position < object.size {
            if state.at(object.id, position).is_none() {
                let _no_room = self.start(&mut state, object, position..position + 1, need, now);
            }
            let Some(entry) = state.at(object.id, position) else {
                return 0;
            };
            count -= u8::from(entry.range.start >= from);
            position = entry.range.end;
        }
        count
    }

    /// Reserve room and start a download, or return when to try again.
    fn start(
        self: &Arc<Self>,
        state: &mut State,
        object: &Arc<RemoteObject>,
        wanted: Range<u64>,
        (need, read_ahead): (Need, u8),
        now: Duration,
    ) -> Result<(), Duration> {
        let (from, len) = match object.id.1 {
            ObjectKind::Log => (wanted.start, state.chunk_size(now)),
            _ => (wanted.start - wanted.start % INDEX_CHUNK, INDEX_CHUNK),
        };
        let next = state.after(object.id, from).first();
        let next = next.map_or(u64::MAX, |next| next.range.start);
        let range = object.align(from..wanted.end.max(from + len).min(next));
        let len = range.end.saturating_sub(range.start);
        if len == 0 || !state.has_room(len, need, now) {
            return Err(RETRY_AFTER);
        }
        self.throttle.take(len, now)?;
        let evicted = state.evict(len, now);
        let entries = state.objects.entry(object.id).or_default();
        let place = entries.partition_point(|entry| entry.range.start < range.start);
        let entry = Entry {
            range: range.clone(),
            content: Content::Downloading(Vec::new()),
            used_at: now,
            wanted_until: Duration::ZERO,
            is_passed: false,
            is_in_place: false,
            read_ahead,
        };
        entries.insert(place, entry);
        let (cache, object) = (Arc::clone(self), Arc::clone(object));
        let job = move || {
            drop(evicted);
            cache.download(&object, range);
        };
        self.pool.run(need != Need::ReadAhead, Box::new(job));
        Ok(())
    }

    fn download_to_file(
        &self,
        object: &RemoteObject,
        range: Range<u64>,
    ) -> Result<std::fs::File, StoreError> {
        let file = tempfile::tempfile_in(&self.dir).map_err(|error| {
            let dir = self.dir.display();
            StoreError::Failed(format!(
                "cannot create a file of the cache in {dir}: {error}"
            ))
        })?;
        object.download(range, &mut Sink::File(&file))?;
        Ok(file)
    }

    fn download(&self, object: &RemoteObject, range: Range<u64>) {
        let in_place = object.load_in_place(range.clone());
        let is_in_place = in_place.is_some();
        let file = in_place.map_or_else(|| self.download_to_file(object, range.clone()), Ok);
        let now = self.clock.monotonic();
        self.counters.count_fetch(file.as_ref().err(), now);
        let content = match file {
            Ok(file) => {
                let len = range.end - range.start;
                self.counters.fetch_bytes.fetch_add(len, Ordering::Relaxed);
                Content::Ready(ottla_storage::fs::os::from_std(file))
            }
            Err(error) => Content::Failed(error, now + FAILED_FOR),
        };
        let mut state = lock(&self.state);
        let Some(entry) = state.at(object.id, range.start) else {
            return;
        };
        (entry.used_at, entry.wanted_until) = (now, now + WANTED_FOR);
        entry.is_in_place = is_in_place;
        let before = std::mem::replace(&mut entry.content, content);
        drop(state);
        if let Content::Downloading(wakers) = before {
            wakers.into_iter().for_each(Waker::wake);
        }
    }
}

/// Add a waker unless it is there.
pub(crate) fn add_waker(wakers: &mut Vec<Waker>, waker: &Waker) {
    if !wakers.iter().any(|other| other.will_wake(waker)) {
        wakers.push(waker.clone());
    }
}
