//! The remote tier of a broker: the store, what is known to be in it, and the cache. See [`crate::reader`] for reads.

use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};

use crate::catalog::{Catalog, RemoteSegments};
use crate::chunk_cache::ChunkCache;
pub(crate) use crate::counters::Counters;
use crate::host::Clock;
use crate::open_segments::OpenSegments;
use crate::segment::PartitionId;
use crate::settings::Settings;
use crate::store::Store;
use ottla_storage::lock::unpoisoned;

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
    pub(crate) manager: OnceLock<Weak<dyn Manager>>,
    known: RwLock<Known>,
}

/// What the tier asks of its [`RemoteLogManager`](crate::RemoteLogManager).
pub(crate) trait Manager: Send + Sync {
    fn status(&self) -> Status;

    /// Read the metadata of a partition to its end.
    fn refresh(&self, partition: PartitionId) -> io::Result<()>;
}

/// The state of the tier, for metrics and health checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Closed segments of the partitions that this broker leads that are not copied yet.
    pub lag_segments: u64,
    /// Their size.
    pub lag_bytes: u64,
    /// Remote segments of the partitions that this broker has.
    pub segments: u64,
    /// Their size.
    pub bytes: u64,
    /// Partitions whose last turn has failed, or whose metadata cannot be loaded.
    pub failing_partitions: u64,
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
    pub(crate) fn for_partition(&self, partition: PartitionId) -> Option<&RemoteSegments> {
        let loaded = self.loaded.as_ref()?;
        let is_loaded = loaded.is_empty() || loaded[partition.metadata_partition(loaded.len())];
        is_loaded.then(|| self.catalog.for_partition(partition))
    }
}

impl Tier {
    /// The tier in `store`. It knows no segments until a [`RemoteLogManager`](crate::RemoteLogManager) has read the metadata.
    pub fn new(settings: Settings, store: Arc<dyn Store>, clock: Arc<dyn Clock>) -> Arc<Self> {
        let counters = Arc::<Counters>::default();
        let cache = Arc::new(ChunkCache::new(
            &settings,
            Arc::clone(&clock),
            Arc::clone(&counters),
        ));
        let open = Arc::new(OpenSegments {
            store: Arc::clone(&store),
            prefix: settings.storage.prefix.clone(),
            cache: Arc::clone(&cache),
            clock: Arc::clone(&clock),
            counters: Arc::clone(&counters),
            by_id: Default::default(),
        });
        Arc::new(Self {
            settings,
            store,
            clock,
            cache,
            open,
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
        let segments = known.for_partition(partition)?;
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
        self.counters.read_error(self.clock.monotonic())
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
