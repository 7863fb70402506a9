//! The remote tier of a broker: the store, what is known to be in it, and the cache. See [`crate::reader`] for reads.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use std::time::Duration;

use crate::catalog::{Catalog, RemoteSegments};
use crate::chunk_cache::ChunkCache;
use crate::host::Clock;
use crate::lock::{lock, unpoisoned};
use crate::manager::{RemoteLogManager, Status};
use crate::reader::open_segments::OpenSegments;
use crate::segment::PartitionId;
use crate::settings::Settings;
use crate::store::{Store, StoreError};

/// How often failed reads are logged, and how long one is reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// The remote tier of a broker.
pub struct Tier {
    pub(crate) settings: Settings,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cache: Arc<ChunkCache>,
    pub(crate) open: Arc<OpenSegments>,
    pub(crate) counters: Arc<Counters>,
    /// A read has missed a segment.
    pub(crate) wants_metadata: AtomicBool,
    /// Each job of [`Self::submit`] has a clone until it starts.
    pub(crate) submitted: Arc<()>,
    pub(crate) manager: OnceLock<Weak<RemoteLogManager>>,
    known: RwLock<Known>,
}

/// What was read from the metadata topic.
#[derive(Debug, Default)]
pub(crate) struct Known {
    pub(crate) catalog: Catalog,
    /// For each partition of the topic, whether it was read to its end once. Empty if there is no topic, `None` before the
    /// first look.
    pub(crate) loaded: Option<Vec<bool>>,
    /// Why the last attempt to read it has failed.
    pub(crate) error: Option<String>,
}

impl Known {
    /// The segments of a partition, if all are known.
    pub(crate) fn of(&self, partition: PartitionId) -> Option<&RemoteSegments> {
        let loaded = self.loaded.as_ref()?;
        let is_loaded = loaded.is_empty() || loaded[partition.metadata_partition(loaded.len())];
        is_loaded.then(|| self.catalog.of(partition))
    }
}

/// Counts since the start.
#[derive(Debug, Default)]
pub struct Counters {
    /// Segments whose copy was started.
    pub copy_requests: AtomicU64,
    /// Those of them that have failed.
    pub copy_errors: AtomicU64,
    /// Size of the segments that were copied.
    pub copy_bytes: AtomicU64,
    /// Downloads of chunks and manifests, and searches.
    pub fetch_requests: AtomicU64,
    /// Those of them that have failed.
    pub fetch_errors: AtomicU64,
    /// Size of the chunks that were downloaded.
    pub fetch_bytes: AtomicU64,
    /// Segments whose objects were to be deleted.
    pub delete_requests: AtomicU64,
    /// Those of them for which that has failed.
    pub delete_errors: AtomicU64,
    /// Records of the metadata topic that could not be understood.
    pub invalid_records: AtomicU64,
    /// The last failed read that was logged, and when.
    read_error: Mutex<Option<(String, Duration)>>,
}

impl Counters {
    /// Count a download, and report its error.
    pub(crate) fn count_fetch(&self, error: Option<&StoreError>, now: Duration) {
        self.fetch_requests.fetch_add(1, Ordering::Relaxed);
        if let Some(error) = error.filter(|error| **error != StoreError::Closed) {
            self.fail_read(error, now);
        }
    }

    pub(crate) fn fail_read(&self, error: &dyn std::fmt::Display, now: Duration) {
        self.fetch_errors.fetch_add(1, Ordering::Relaxed);
        let mut last = lock(&self.read_error);
        if (last.as_ref()).is_none_or(|(_, at)| *at + REPORT_INTERVAL <= now) {
            tracing::error!(%error, "cannot read from the remote tier");
            *last = Some((error.to_string(), now));
        }
    }
}

impl Tier {
    /// The tier in `store`. It knows no segments until a [`RemoteLogManager`] has read the metadata.
    pub fn new(settings: Settings, store: Arc<dyn Store>, clock: Arc<dyn Clock>) -> Arc<Self> {
        let counters = Arc::<Counters>::default();
        let cache = ChunkCache::new(&settings, Arc::clone(&clock), Arc::clone(&counters));
        Arc::new(Self {
            settings,
            store,
            clock,
            cache: Arc::new(cache),
            open: Arc::default(),
            counters,
            wants_metadata: AtomicBool::new(false),
            submitted: Arc::default(),
            manager: OnceLock::new(),
            known: RwLock::default(),
        })
    }

    /// Its settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Its counters.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The state of its background work, while it has a manager.
    pub fn status(&self) -> Option<Status> {
        Some(self.manager.get()?.upgrade()?.status())
    }

    /// Bytes and files in the cache.
    pub fn cache_usage(&self) -> (u64, u64) {
        let usage = self.cache.usage();
        (usage.bytes, usage.files)
    }

    /// Number and size of the remote segments of a partition, once they are known.
    pub fn size_of(&self, partition: PartitionId) -> Option<(usize, u64)> {
        let known = self.known();
        let segments = known.of(partition)?;
        Some((segments.copied().len(), segments.bytes()))
    }

    /// False only if the metadata topic was read to its end, and has no segment in any state.
    pub fn may_have_segments(&self) -> bool {
        let known = self.known();
        let is_loaded = (known.loaded.as_ref()).is_some_and(|all| !all.contains(&false));
        !is_loaded || known.catalog.has_segments()
    }

    /// Why a read has failed within the last minute.
    pub(crate) fn read_error(&self) -> Option<String> {
        let (error, at) = lock(&self.counters.read_error).clone()?;
        (at + REPORTED_FOR > self.clock.monotonic()).then_some(error)
    }

    pub(crate) fn known(&self) -> RwLockReadGuard<'_, Known> {
        unpoisoned(self.known.read())
    }

    pub(crate) fn known_mut(&self) -> RwLockWriteGuard<'_, Known> {
        unpoisoned(self.known.write())
    }
}

impl std::fmt::Debug for Tier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tier({})", self.settings.storage)
    }
}
