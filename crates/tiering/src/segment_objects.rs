//! The objects of a segment as files, so that the code of local segments reads them.
//!
//! A file either reads from the [cache](crate::chunk_cache) and fails with [`Missing`] where that has nothing, or it
//! waits for the store and keeps only its last download in memory.

use std::io;
use std::io::IoSlice;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::{Arc, Mutex};

use ottla_storage::fs::Source;
use ottla_storage::lock::lock;
use ottla_storage::{DetachedSegment, File, SegmentFiles};

use crate::chunk_cache::ChunkCache;
use crate::manifest::{MAX_MANIFEST, Manifest, SegmentIndexes};
use crate::object_key::{ObjectKind, object_key};
use crate::remote_object::RemoteObject;
use crate::segment::RemoteSegment;
use crate::store::{Sink, Store, StoreError};

/// Bytes of the first direct download from an object. Those that follow each other double.
const MIN_WINDOW: u64 = 128 << 10;
const MAX_WINDOW: u64 = 4 << 20;

/// The objects of a segment whose manifest was read.
pub(crate) struct SegmentObjects {
    pub(crate) log: Arc<RemoteObject>,
    pub(crate) indexes: Arc<RemoteObject>,
    pub(crate) places: SegmentIndexes,
}

impl SegmentObjects {
    /// Download the manifest.
    pub(crate) fn find(
        store: &Arc<dyn Store>,
        prefix: &str,
        segment: &RemoteSegment,
    ) -> Result<Self, StoreError> {
        let key = object_key(prefix, segment, ObjectKind::Manifest);
        let manifest = Manifest::parse(&store.get_small(&key, MAX_MANIFEST)?);
        let manifest = manifest.map_err(|error| StoreError::Invalid(format!("{key}: {error}")))?;
        if manifest.size != segment.size {
            let what = format!("{key} has another size than the metadata of the segment");
            return Err(StoreError::Invalid(what));
        }
        let object = |kind, size, compressed| {
            Arc::new(RemoteObject {
                id: (segment.id, kind),
                size,
                key: object_key(prefix, segment, kind),
                compressed,
                store: Arc::clone(store),
            })
        };
        Ok(Self {
            log: object(ObjectKind::Log, manifest.size.into(), manifest.compressed),
            indexes: object(ObjectKind::Indexes, manifest.indexes.end(), None),
            places: manifest.indexes,
        })
    }

    /// The segment, which reads from `cache`, or without one from the store.
    pub(crate) fn open(
        &self,
        segment: &RemoteSegment,
        cache: Option<&Arc<ChunkCache>>,
    ) -> Result<DetachedSegment, StoreError> {
        let file = |object: &Arc<RemoteObject>, part: &Range<u64>| -> Arc<dyn File> {
            Arc::new(RemoteFile {
                object: Arc::clone(object),
                part: part.clone(),
                cache: cache.cloned(),
                window: Mutex::default(),
            })
        };
        let index = |part| file(&self.indexes, part);
        let files = SegmentFiles {
            log: file(&self.log, &(0..self.log.size)),
            offset_index: index(&self.places.offset),
            time_index: index(&self.places.timestamp),
            txn_index: self.places.transaction.as_ref().map(index),
        };
        let key = &self.log.key;
        DetachedSegment::new(Path::new(key), &segment.meta(), files)
            .ok_or_else(|| StoreError::Invalid(format!("{key} has too many offsets")))
    }

    /// Find out whether the objects are there, and long enough.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        [&self.log, &self.indexes]
            .into_iter()
            .try_for_each(|object| {
                let first = object.align(0..1);
                object.download(first, &mut Sink::Memory(&mut Vec::new()))
            })
    }

    /// Download one of the indexes.
    pub(crate) fn index(&self, part: &Range<u64>) -> Result<Vec<u8>, StoreError> {
        let mut bytes = Vec::new();
        (self.indexes).download(part.clone(), &mut Sink::Memory(&mut bytes))?;
        Ok(bytes)
    }
}

/// The error of a file whose bytes are not in the cache.
#[derive(thiserror::Error)]
#[error("{} is not in the cache", object.key)]
pub(crate) struct Missing {
    pub(crate) object: Arc<RemoteObject>,
    pub(crate) position: u64,
}

impl std::fmt::Debug for Missing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// A part of an object.
struct RemoteFile {
    object: Arc<RemoteObject>,
    part: Range<u64>,
    cache: Option<Arc<ChunkCache>>,
    /// Without a cache, position and bytes of the last download.
    window: Mutex<(u64, Vec<u8>)>,
}

impl RemoteFile {
    fn read_via(&self, source: Source, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let position = self.part.start.saturating_add(at);
        let len = (self.part.end.saturating_sub(position)).min(buf.len() as u64);
        let buf = &mut buf[..len as usize];
        if buf.is_empty() {
            return Ok(0);
        }
        let Some(cache) = &self.cache else {
            return match source {
                Source::Disk => self.read_directly(buf, position),
                Source::PageCache => Err(io::ErrorKind::WouldBlock.into()),
            };
        };
        let Some(chunk) = cache.chunk_at(&self.object, position) else {
            let object = Arc::clone(&self.object);
            return Err(io::Error::other(Missing { object, position }));
        };
        match source {
            Source::Disk => chunk.file.read_at(buf, position - chunk.file_start),
            Source::PageCache => chunk.file.read_cached_at(buf, position - chunk.file_start),
        }
    }

    fn read_directly(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut window = lock(&self.window);
        let (start, len) = (window.0, window.1.len() as u64);
        if !(start..start + len).contains(&position) {
            let (from, len) = match self.object.id.1 {
                ObjectKind::Log if (start..start + 2 * len).contains(&position) => {
                    (position, (2 * len).min(MAX_WINDOW))
                }
                ObjectKind::Log => (position, MIN_WINDOW),
                // A binary search goes both ways.
                _ => (
                    position - (position - self.part.start) % MIN_WINDOW,
                    MIN_WINDOW,
                ),
            };
            let end = (from + len).max(position + buf.len() as u64);
            let (range, mut bytes) = (self.object.align(from..end.min(self.part.end)), Vec::new());
            (self.object).download(range.clone(), &mut Sink::Memory(&mut bytes))?;
            *window = (range.start, bytes);
        }
        let held = window.1.get((position - window.0) as usize..);
        io::Read::read(&mut held.unwrap_or_default(), buf)
    }
}

impl File for RemoteFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.read_via(Source::Disk, buf, at)
    }

    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.read_via(Source::PageCache, buf, at)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.part.end - self.part.start)
    }

    fn write_vectored_at(&self, _bufs: &[IoSlice<'_>], _at: u64) -> io::Result<usize> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn reserve(&self, _at: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
