//! What the tier has copied, fetched and deleted, for the metrics.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_storage::lock::lock;

use crate::store::StoreError;

/// How often failed reads are logged, and how long one is reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const REPORTED_FOR: Duration = Duration::from_secs(60);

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

    /// Why a read has failed within the last minute.
    pub(crate) fn read_error(&self, now: Duration) -> Option<String> {
        let (error, at) = lock(&self.read_error).clone()?;
        (at + REPORTED_FOR > now).then_some(error)
    }
}
